//! Certificates for mutual TLS, which are the same for every system that uses TLS.

use std::path::{Path, PathBuf};

use credentials::{Authority, Files, Made, Plaintext, SecureNetwork, TlsReloader};
use environment::Environment;

/// A directory with `ca`, `node` and `client`, each as `.crt` and `.key`.
pub struct Tls(PathBuf);

impl Tls {
    pub fn make(place: &Path) -> anyhow::Result<Tls> {
        let tls = Tls(place.to_owned());
        let now_ms = environment::real::environment().clock.wall_ms();
        let write = |name: &str, made: Made| {
            std::fs::write(tls.file(&format!("{name}.crt")), made.certificate)?;
            std::fs::write(tls.file(&format!("{name}.key")), made.key)
        };
        write("ca", Authority::make("bench", 2, now_ms)?)?;
        let authority = Authority::open(&tls.file("ca.crt"), &tls.file("ca.key"), now_ms)?;
        let hosts = ["127.0.0.1", "node-0", "node-1", "node-2"].map(str::to_owned);
        write("node", authority.node("node", &hosts, 1)?)?;
        write("client", authority.client("client", &[], 1)?)?;
        Ok(tls)
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Returns the environment for a Seachange client that uses the client certificate.
    pub fn environment(&self) -> anyhow::Result<Environment> {
        let environment = environment::real::environment();
        let keeper = TlsReloader::open(&environment, Files::in_directory(&self.0, "client"))?;
        Ok(SecureNetwork::around(
            environment,
            Some(keeper),
            Plaintext::Refused,
            None,
        ))
    }
}
