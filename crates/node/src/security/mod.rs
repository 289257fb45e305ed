//! Applies the cluster's TLS settings to this node.

pub(crate) mod tls;
