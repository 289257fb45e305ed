//! Access control and the cluster's TLS settings.

pub(crate) mod access;
pub(crate) mod backups;
pub(crate) mod certificates;
pub(crate) mod model;
pub(crate) mod tls;
