//! The settings with which a node connects to another Kafka cluster, in the format of librdkafka's property files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::{Environment, Network};

use crate::external_network::tls_network;
use crate::read_text;
use crate::scram::Mechanism;

const SUPPORTED: [&str; 7] = [
    "sasl.mechanism",
    "sasl.mechanisms",
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
];

/// A node's access to other Kafka clusters.
#[derive(Clone)]
pub struct KafkaSources {
    /// An environment that does not apply the node's own credentials.
    pub environment: Environment,
    /// The property file, which is read on each use.
    pub file: Option<PathBuf>,
}

/// The settings for the brokers of one cluster.
pub struct KafkaAccess {
    pub network: Arc<dyn Network>,
    pub sasl: Option<Sasl>,
}

/// SASL credentials.
pub struct Sasl {
    /// The mechanism's name.
    pub name: String,
    /// `None` for PLAIN.
    pub scram: Option<Mechanism>,
    pub user: String,
    pub password: String,
}

impl KafkaSources {
    /// Returns the settings for a cluster. The file must list all of `brokers`, so that no request can send its credentials elsewhere.
    ///
    /// # Errors
    /// Returns the reason why the file is unusable. It quotes no credentials.
    pub fn access(&self, brokers: &[String]) -> Result<KafkaAccess, String> {
        let Some(path) = &self.file else {
            return Ok(KafkaAccess {
                network: self.environment.network.clone(),
                sasl: None,
            });
        };
        self.read(path, brokers)
            .map_err(|reason| format!("cannot use the node's --kafka-source-file: {reason}"))
    }

    fn read(&self, path: &Path, brokers: &[String]) -> Result<KafkaAccess, String> {
        let text = read_text(path).map_err(|error| error.to_string())?;
        let properties = parse(&text)?;
        let get = |name: &str| {
            properties
                .get(name)
                .copied()
                .ok_or_else(|| format!("{name} is missing"))
        };
        let listed = get("bootstrap.servers")?
            .split(',')
            .filter_map(|it| it.trim().rsplit("://").next());
        if let Some(other) = brokers
            .iter()
            .find(|broker| !listed.clone().any(|it| it.eq_ignore_ascii_case(broker)))
        {
            return Err(format!(
                "bootstrap.servers does not list {other}: separate the addresses with commas, without quotation marks"
            ));
        }
        let protocol = get("security.protocol")?.to_ascii_uppercase();
        let file = |name| Some(path.parent()?.join(get(name).ok()?));
        let network = match &*protocol {
            "PLAINTEXT" | "SASL_PLAINTEXT" => self.environment.network.clone(),
            "SSL" | "SASL_SSL" => {
                let (certificate, key) = (file("ssl.certificate.location"), file("ssl.key.location"));
                if certificate.is_some() != key.is_some() {
                    return Err("specify both ssl.certificate.location and ssl.key.location".to_owned());
                }
                let identity = certificate.as_deref().zip(key.as_deref());
                tls_network(
                    &self.environment,
                    file("ssl.ca.location").as_deref(),
                    identity,
                    "ssl.ca.location",
                )
                .map_err(|error| error.to_string())?
            }
            _ => return Err("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned()),
        };
        if !protocol.starts_with("SASL") {
            return Ok(KafkaAccess { network, sasl: None });
        }
        let name = get("sasl.mechanisms").or(get("sasl.mechanism"))?.to_ascii_uppercase();
        let scram = match &*name {
            "PLAIN" => None,
            "SCRAM-SHA-256" => Some(Mechanism::Sha256),
            "SCRAM-SHA-512" => Some(Mechanism::Sha512),
            _ => return Err("sasl.mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512".to_owned()),
        };
        let (user, password) = (get("sasl.username")?.to_owned(), get("sasl.password")?.to_owned());
        Ok(KafkaAccess {
            network,
            sasl: Some(Sasl {
                name,
                scram,
                user,
                password,
            }),
        })
    }
}

fn parse(text: &str) -> Result<BTreeMap<&str, &str>, String> {
    let mut properties = BTreeMap::new();
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .flat_map(|line| line.split('\r'))
        .map(str::trim);
    for (number, line) in (1..)
        .zip(lines)
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let (name, value) = line
            .split_once('=')
            .ok_or_else(|| format!("line {number} must have the form NAME=VALUE"))?;
        let name = name.trim();
        if (name.starts_with("sasl.") || name.starts_with("ssl.")) && !SUPPORTED.contains(&name) {
            return Err(format!(
                "line {number} has an unsupported security setting: use only {}",
                SUPPORTED.join(", ")
            ));
        }
        properties.insert(name, value.trim());
    }
    Ok(properties)
}
