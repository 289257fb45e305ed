//! Migration from another cluster: copying data, the cutover, and its rollback.

pub(crate) mod availability;
pub(crate) mod copy;
pub(crate) mod deadline_duty;
pub(crate) mod fence_duty;
#[cfg(test)]
pub(crate) mod mock_cluster;
pub(crate) mod ownership;
pub(crate) mod rollback;
pub(crate) mod takeover;
