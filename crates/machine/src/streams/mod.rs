//! Event streams and their named consumers.

pub(crate) mod apply;
pub(crate) mod model;
