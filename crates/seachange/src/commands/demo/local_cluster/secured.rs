//! Temporary certificates for a local cluster.

use std::path::Path;

use credentials::{Authority, Files, Plaintext, SecureNetwork, TlsReloader};
use environment::Environment;

use super::node;

/// Validity period of the certificates.
const DAYS: u32 = 2;

/// Creates a CA in `directory`, and one certificate that is valid for all `nodes` nodes. Returns the flags for the
/// nodes, and an environment in which clients connect only with TLS.
///
/// # Errors
/// The files could not be written.
pub fn certify(directory: &Path, nodes: usize, environment: Environment) -> anyhow::Result<(Vec<String>, Environment)> {
    let now_ms = environment.clock.wall_ms();
    let write = |name: &str, created: credentials::Made| -> std::io::Result<()> {
        std::fs::write(directory.join(format!("{name}.crt")), created.certificate)?;
        std::fs::write(directory.join(format!("{name}.key")), created.key)
    };
    write("ca", Authority::make("local", DAYS, now_ms)?)?;
    let authority = Authority::open(&directory.join("ca.crt"), &directory.join("ca.key"), now_ms)?;
    let names = (0..nodes).map(node::name_of).chain(["127.0.0.1".to_owned()]);
    write("node", authority.node("node", &names.collect::<Vec<_>>(), DAYS)?)?;
    let files = Files::in_directory(directory, "node");
    let path = |name: &str| directory.join(name).display().to_string();
    let flags = [
        "--ca".to_owned(),
        path("ca.crt"),
        "--certificate".to_owned(),
        path("node.crt"),
    ];
    let trusts = Files {
        authorities: files.authorities,
        ..Files::default()
    };
    let reloader = TlsReloader::open(&environment, trusts)?;
    let environment = SecureNetwork::around(environment, Some(reloader), Plaintext::Refused, None);
    Ok((flags.into(), environment))
}
