//! Access control and the cluster's TLS settings.

pub(crate) mod access;
pub(crate) mod model;
pub(crate) mod tls;
