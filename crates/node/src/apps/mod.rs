//! Background work for application changes: loading modules, rehearsals and data verification.

pub(crate) mod garbage_collection;
pub(crate) mod module_cache;
pub(crate) mod modules;
pub(crate) mod rehearsal_duty;
pub(crate) mod rehearsal_task;
pub(crate) mod verification_duty;
pub(crate) mod verification_task;
