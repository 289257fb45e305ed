//! Node certificates, renewed credentials, and the services that a secured node calls.

mod external;
mod nodes;
mod renewal;

use seachange::config::Flags;

use crate::signed::Certificates;

/// Returns the flags of an in-process node that presents `node.crt`.
fn flags(certificates: &Certificates, name: &str) -> Flags {
    let mut flags = Flags {
        name: Some(name.into()),
        data: Some(certificates.path(name)),
        http: Some("127.0.0.1:0".into()),
        peer: Some("127.0.0.1:0".into()),
        authorities: Some(certificates.path("ca.crt")),
        certificate: Some(certificates.path("node.crt")),
        ..Flags::default()
    };
    flags.limits.log_segment_bytes = Some(8 << 20);
    flags
}
