//! Test certificates and tokens, and CLI wrappers that authenticate with them.

use std::path::{Path, PathBuf};

use credentials::{Files, Plaintext, SecureNetwork, TlsReloader};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, CommandOutput, program, run, start_cluster};

/// A CA and its certificates, in a temporary directory.
pub struct Certificates(tempfile::TempDir);

impl Certificates {
    /// Creates a CA, one certificate for all nodes of a local cluster, a gateway certificate, and a client certificate
    /// for ada.
    pub fn new() -> Certificates {
        let certificates = Certificates(tempfile::tempdir().unwrap());
        certificates.make(&["create-ca"]);
        let hosts = ["a", "b", "c", "127.0.0.1"].map(|host| ["--host", host]).concat();
        certificates.make(&[&["create-node", "node"], &hosts[..]].concat());
        certificates.make(&["create-gateway", "front"]);
        certificates.make(&["create-client", "ada", "--group", "ops"]);
        certificates
    }

    /// Runs a `seachange cert` command in the certificates' directory.
    pub fn make(&self, arguments: &[&str]) {
        let mut command = std::process::Command::new(program());
        command
            .arg("cert")
            .args(arguments)
            .arg("--directory")
            .arg(self.0.path());
        let created = run(&mut command);
        assert_eq!(created.code, 0, "{created:?}");
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    pub fn text(&self, file: &str) -> String {
        self.path(file).display().to_string()
    }

    pub fn flags(&self) -> Vec<String> {
        let (ca, certificate) = (self.text("ca.crt"), self.text("node.crt"));
        vec!["--ca".into(), ca, "--certificate".into(), certificate]
    }

    /// Writes a file into the certificates' directory, and returns its path.
    pub fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Starts a cluster whose nodes use these certificates.
    pub async fn cluster(&self, nodes: usize, more: &[&str]) -> LocalCluster {
        let flags = self.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
        start_cluster(program(), nodes, &flags, &self.environment(None)).await
    }

    /// Creates the first administrator of a cluster, using the data directory of one of its nodes.
    pub fn administrator(&self, cluster: &LocalCluster, node: usize, name: &str) -> AuthenticatedCli {
        let ca = self.path("ca.crt");
        let (data, at) = (
            cluster.nodes()[node].data().display().to_string(),
            cluster.nodes()[node].http(),
        );
        let begin = ["access", "begin", "--data", data.as_str(), "--at", at];
        let token = AuthenticatedCli::new(cluster, &[("--ca", &ca)]).ok(&begin);
        AuthenticatedCli::new(cluster, &[("--ca", &ca), ("--token-file", &self.file(name, &token))])
    }

    /// Returns a client environment that trusts the CA, and presents the certificate `name` if one is given.
    pub fn environment(&self, name: Option<&str>) -> Environment {
        self.trusting("ca.crt", name)
    }

    /// Like `environment`, but trusts the CAs in the file `authorities`.
    pub fn trusting(&self, authorities: &str, name: Option<&str>) -> Environment {
        let environment = environment::real::environment();
        let mut files = name.map_or_else(Files::default, |name| Files::in_directory(self.0.path(), name));
        files.authorities = Some(self.path(authorities));
        let keeper = TlsReloader::open(&environment, files).unwrap();
        SecureNetwork::around(environment, Some(keeper), Plaintext::Refused, None)
    }
}

/// A CLI wrapper that passes credentials with every command.
pub struct AuthenticatedCli {
    pub line: CommandLine,
    flags: Vec<String>,
}

impl AuthenticatedCli {
    pub fn new(cluster: &LocalCluster, flags: &[(&str, &Path)]) -> AuthenticatedCli {
        let flags = flags
            .iter()
            .flat_map(|(flag, path)| [(*flag).to_owned(), path.display().to_string()]);
        AuthenticatedCli {
            line: CommandLine::of(cluster),
            flags: flags.collect(),
        }
    }

    /// Returns the credential flags.
    pub fn flags(&self) -> Vec<&str> {
        self.flags.iter().map(String::as_str).collect()
    }

    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.line.run(&[arguments, &self.flags()].concat())
    }

    pub fn ok(&self, arguments: &[&str]) -> String {
        let result = self.run(arguments);
        assert_eq!(result.code, 0, "{arguments:?}: {result:?}");
        result.out.trim_end().to_owned()
    }

    pub fn json(&self, arguments: &[&str]) -> serde_json::Value {
        self.line.json(&[arguments, &self.flags()].concat())
    }

    pub fn fails(&self, arguments: &[&str], expected: &str) {
        let result = self.run(arguments);
        assert!(
            result.code != 0 && result.err.contains(expected),
            "{arguments:?}: {result:?}"
        );
    }
}
