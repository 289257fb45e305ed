//! Opens a node's additional Kafka listeners, and its access to other Kafka clusters.

use std::collections::BTreeMap;

use credentials::kafka_source::KafkaSources;
use edge::KafkaListener;
use environment::Environment;
use machine::limits::ADDRESS_BYTES_MAX;

use super::config::{Address, Config, Kafka};
use super::error::Error;
use super::listener::listen;

/// The maximum number of additional listeners.
const LISTENERS_MAX: usize = 16;

pub(super) fn sources(kafka: &Kafka, environment: &Environment) -> KafkaSources {
    KafkaSources {
        environment: environment.clone(),
        file: kafka.source_file.clone(),
    }
}

/// Binds the configured listeners.
pub(super) async fn open(
    config: &Config,
    kafka: &Kafka,
    environment: &Environment,
) -> Result<Vec<KafkaListener>, Error> {
    let mut opened = Vec::new();
    for (name, (address, advertised)) in validated(config, kafka).map_err(Error::KafkaListeners)? {
        let listener = listen(environment, "kafka-listeners", &address).await?;
        let address = listener.local_addr();
        tracing::info!(target: log_target!(), name, %address, "opened an additional Kafka listener");
        opened.push(KafkaListener {
            name,
            listener,
            address: advertised.map_or(address.to_string(), |advertised| advertised.to_string()),
        });
    }
    Ok(opened)
}

/// Returns the listening address and the advertised address of each listener, by name.
fn validated(config: &Config, kafka: &Kafka) -> Result<BTreeMap<String, (Address, Option<Address>)>, String> {
    let listeners = parse("--kafka-listeners", kafka.listeners.as_deref())?;
    let mut advertised = parse("--advertise-kafka-listeners", kafka.advertised.as_deref())?;
    if let Some(name) = advertised.keys().find(|name| !listeners.contains_key(*name)) {
        return Err(format!(
            "{name} is advertised, but has no listening address: add it to --kafka-listeners"
        ));
    }
    if listeners.len() > LISTENERS_MAX {
        return Err(format!("--kafka-listeners accepts at most {LISTENERS_MAX} listeners"));
    }
    let checked = listeners.into_iter().map(|(name, address)| {
        let advertised = advertised.remove(&name);
        if config.kafka.is_none() {
            return Err("--kafka-listeners adds to the main Kafka port: also specify --kafka".to_owned());
        }
        if !address.is_loopback() && !config.is_closed() && !config.insecure_network {
            return Err(format!(
                "{address} is not a loopback address, but the node's other ports are, so it requires neither TLS nor \
                 credentials: use that address for --kafka and configure a certificate, or pass --insecure-network if \
                 the network is trusted"
            ));
        }
        if advertised.as_ref().unwrap_or(&address).is_unspecified() {
            return Err(format!(
                "listener {name} would advertise a wildcard address: specify a reachable one with \
                 --advertise-kafka-listeners {name}=HOST:PORT"
            ));
        }
        Ok((name, (address, advertised)))
    });
    checked.collect()
}

/// Parses a list of `NAME=HOST:PORT`. Names are not case-sensitive, as in Kafka.
fn parse(flag: &str, list: Option<&str>) -> Result<BTreeMap<String, Address>, String> {
    let mut parsed = BTreeMap::new();
    for item in list.into_iter().flat_map(|list| list.split(',')) {
        let (name, address) = item.split_once('=').unwrap_or_default();
        let name = name.trim().to_ascii_lowercase();
        let address = address
            .trim()
            .parse()
            .ok()
            .filter(|_| address.len() <= ADDRESS_BYTES_MAX);
        let Some(address) = address.filter(|_| machine::manifest::is_name(&name)) else {
            return Err(format!(
                "{item:?} in {flag} is invalid: use NAME=HOST:PORT, such as outside=127.0.0.1:9094"
            ));
        };
        if parsed.insert(name.clone(), address).is_some() {
            return Err(format!("{flag} has two listeners named {name}: give each its own name"));
        }
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Flags;

    #[test]
    fn unusable_listeners_are_rejected() {
        let flags = Flags {
            kafka: Some("127.0.0.1:0".into()),
            ..Flags::default()
        };
        let config = Config::load(&flags).unwrap();
        let check = |listeners: &str, advertised: Option<&str>| {
            let kafka = Kafka {
                listeners: Some(listeners.to_owned()),
                advertised: advertised.map(str::to_owned),
                source_file: None,
            };
            validated(&config, &kafka).map(|listeners| listeners.len())
        };
        assert_eq!(check("A=127.0.0.1:1, b=[::1]:2", Some("a=localhost:3")), Ok(2));
        for (listeners, advertised, expected) in [
            ("127.0.0.1:1", None, "NAME=HOST:PORT"),
            ("a=127.0.0.1:1,A=127.0.0.1:2", None, "two listeners"),
            ("a=127.0.0.1:1", Some("b=localhost:1"), "no listening address"),
            ("a=127.0.0.1:1", Some("a=0.0.0.0:1"), "wildcard"),
            ("a=0.0.0.0:1", Some("a=localhost:1"), "--insecure-network"),
        ] {
            let reason = check(listeners, advertised).unwrap_err();
            assert!(reason.contains(expected), "{reason}");
        }
    }
}
