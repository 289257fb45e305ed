//! Applies the cluster's TLS settings to this node, and reports its certificate.

pub(crate) mod certificate_report;
pub(crate) mod tls;
