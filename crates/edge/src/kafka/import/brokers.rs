//! Reads the settings of the source's brokers that clients depend on, and the size of its topics.

use std::collections::BTreeMap;

use client::wire::KafkaMigrationReport;
use kafka::limits::{OFFSET_METADATA_BYTES_MAX, SESSION_MS};
use kafka::messages::{DescribeConfigs, DescribeLogDirs, DescribedConfig, Resource};
use machine::kafka::{BROKER_CONFIGS, Config, Topic};
use machine::{Catalog, Setting, limits};

use super::connection::accept;
use super::source::Source;
use crate::authenticator::MECHANISMS;
use crate::kafka::flat;

const BROKER_RESOURCE: i8 = 4;
/// The origin of a value that is not configured.
const DEFAULT: i8 = 5;
const MINUTE_MS: u64 = 60_000;

/// The settings that are fixed in this cluster, each with its value here and the effect of a higher one at the source.
const MAXIMUMS: [(&str, u64, &str); 6] = [
    (
        "offsets.retention.minutes",
        limits::GROUP_IDLE_MS_MAX / MINUTE_MS,
        "An idle group loses its offsets sooner",
    ),
    (
        "offset.metadata.max.bytes",
        OFFSET_METADATA_BYTES_MAX as u64,
        "A commit with more metadata fails",
    ),
    (
        "group.max.session.timeout.ms",
        *SESSION_MS.end() as u64,
        "A consumer with a longer timeout cannot join",
    ),
    (
        "transaction.max.timeout.ms",
        limits::TRANSACTION_MS_MAX as u64,
        "A producer with a longer timeout cannot start",
    ),
    (
        "transactional.id.expiration.ms",
        limits::TRANSACTIONAL_ID_IDLE_MS_MAX,
        "An idle transactional id expires sooner",
    ),
    (
        "producer.id.expiration.ms",
        limits::PRODUCER_IDLE_MS_MAX,
        "An idle producer is forgotten sooner",
    ),
];
/// The defaults that decide which records a new topic accepts and retains.
const TOPIC_DEFAULTS: [Config; 6] = [
    Config::POLICY,
    Config::RETENTION_MS,
    Config::RETENTION_BYTES,
    Config::TOMBSTONE_MS,
    Config::BATCH_BYTES,
    Config::TIMESTAMP_TYPE,
];

/// Warns of the settings of one broker that this cluster does not match.
pub(super) async fn compare_settings(source: &mut Source, catalog: &Catalog, report: &mut KafkaMigrationReport) {
    // The report already says that such a source's configs are unknown.
    if !source.supports::<DescribeConfigs>() {
        return;
    }
    match Settings::read(source).await {
        Ok(settings) => {
            let differences = settings.differences(catalog).into_iter();
            report
                .warnings
                .extend(differences.map(|(name, what)| (format!("broker:{name}"), what)));
        }
        Err(error) => {
            let warning =
                format!("their settings were not compared, because {error}. Grant DescribeConfigs on the cluster");
            report.warnings.insert("brokers".to_owned(), warning);
        }
    }
}

struct Settings(BTreeMap<String, DescribedConfig>);

impl Settings {
    async fn read(source: &mut Source) -> Result<Settings, String> {
        // Only the broker itself describes its settings.
        let preferred = source
            .brokers
            .iter()
            .find(|(_, address)| **address == source.any_broker());
        let (id, address) = preferred
            .or(source.brokers.first_key_value())
            .ok_or("the source lists no broker")?;
        let address = address.clone();
        let resource = Resource {
            kind: BROKER_RESOURCE,
            name: id.to_string(),
        };
        let request = DescribeConfigs {
            resources: vec![(resource, None)],
            ..DescribeConfigs::default()
        };
        let mut resources = source.call(&address, request).await?.resources.into_iter();
        let described = resources.find(|described| described.resource.kind == BROKER_RESOURCE);
        let described = described.ok_or("the source omitted them")?;
        accept(described.outcome.code)?;
        Ok(Settings(
            described
                .configs
                .into_iter()
                .map(|config| (config.name.clone(), config))
                .collect(),
        ))
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0
            .get(name)
            .map(|config| &*config.value)
            .filter(|value| !value.is_empty())
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    fn differences(&self, catalog: &Catalog) -> BTreeMap<&'static str, String> {
        let mut found = BTreeMap::new();
        for (name, own, effect) in MAXIMUMS {
            if let Some(value) = self.number(name).filter(|value| *value > own) {
                found.insert(name, format!("it is {value} at the source, and {own} here. {effect}"));
            }
        }
        let name = "group.min.session.timeout.ms";
        if let Some(value) = self
            .number(name)
            .filter(|value| *value < u64::from(*SESSION_MS.start()))
        {
            let effect = "A consumer with a shorter timeout cannot join";
            found.insert(
                name,
                format!("it is {value} at the source, and {} here. {effect}", SESSION_MS.start()),
            );
        }
        let name = "transaction.two.phase.commit.enable";
        if self.text(name) == Some("true") {
            found.insert(name, "this cluster does not support two-phase commits".to_owned());
        }
        found.extend(self.automatic_creation(catalog));
        found.extend(
            TOPIC_DEFAULTS
                .into_iter()
                .filter_map(|config| self.topic_default(catalog, config)),
        );
        found.extend(self.security());
        found
    }

    fn automatic_creation(&self, catalog: &Catalog) -> Option<(&'static str, String)> {
        let name = "auto.create.topics.enable";
        let partitions = self.number("num.partitions").unwrap_or(1);
        let own = catalog.setting(Setting::TopicAutoPartitions).unwrap_or(0);
        let difference = format!(
            "the source creates topics automatically, with num.partitions={partitions}. If clients rely on that, run `seachange \
             settings set topic-auto-partitions {partitions}`"
        );
        (self.text(name)? == "true" && own != partitions).then_some((name, difference))
    }

    fn topic_default(&self, catalog: &Catalog, config: Config) -> Option<(&'static str, String)> {
        let (option, name) = BROKER_CONFIGS.into_iter().find(|(option, _)| *option == config.name)?;
        let in_ms =
            |(name, unit_ms): (&str, u64)| Some(self.text(name)?.parse::<i64>().ok()?.saturating_mul(unit_ms as i64));
        let value = match self.text(name) {
            Some(value) => value.to_owned(),
            None if option == Config::RETENTION_MS.name => {
                let coarser = [
                    ("log.retention.minutes", MINUTE_MS),
                    ("log.retention.hours", 60 * MINUTE_MS),
                ];
                coarser.into_iter().find_map(in_ms)?.to_string()
            }
            None => return None,
        };
        let value = if value.starts_with('-') { "-1" } else { &value };
        let defaults = Topic {
            configs: catalog.topic_defaults.configs.clone(),
            ..Topic::default()
        };
        let own = defaults.text(config);
        let difference = format!(
            "new topics have {option}={value} at the source, and {own} here. To match it, run `seachange topic defaults --config \
             {option}={value}` after the switch"
        );
        (value != own).then_some((name, difference))
    }

    fn security(&self) -> Vec<(&'static str, String)> {
        let mut found = Vec::new();
        // Kafka lists the settings of its authorizer, but hides their values.
        for name in ["super.users", "allow.everyone.if.no.acl.found"] {
            if self.0.contains_key(name) && self.text(name) != Some("false") {
                found.push((
                    name,
                    "it can permit requests that no ACL allows. Give those clients roles here".to_owned(),
                ));
            }
        }
        let configured = |name| {
            self.0
                .get(name)
                .filter(|config| config.source != DEFAULT)
                .and(self.text(name))
        };
        let name = "ssl.principal.mapping.rules";
        if configured(name).is_some_and(|rules| rules != "DEFAULT") {
            let advice =
                "this cluster names a certificate by its common name. Use --map-principal where the rules differ";
            found.push((name, advice.to_owned()));
        }
        let name = "sasl.enabled.mechanisms";
        let mut mechanisms = configured(name)
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim);
        if let Some(mechanism) = mechanisms.find(|mechanism| MECHANISMS.iter().all(|(own, _)| own != mechanism)) {
            found.push((name, format!("this cluster does not support {mechanism}")));
        }
        found
    }
}

/// Returns the size of the largest replica of each partition of `topics`, or `None` if the source does not report them all.
pub(super) async fn stored_bytes(source: &mut Source, topics: &BTreeMap<String, String>) -> Option<u64> {
    let partitions = |name: &String| {
        Some((
            name.clone(),
            Vec::from_iter(0..source.topics.get(name)?.partitions.len() as u32),
        ))
    };
    let requested: Vec<_> = topics.keys().filter_map(partitions).collect();
    let mut sizes = BTreeMap::<(String, u32), u64>::new();
    for broker in source.brokers.clone().into_values() {
        let request = DescribeLogDirs {
            topics: Some(requested.clone()),
        };
        for directory in source.call(&broker, request).await.ok()?.directories {
            for (topic, stored) in flat(&directory.topics)
                .into_iter()
                .filter(|(topic, _)| topics.contains_key(*topic))
            {
                let bytes = sizes.entry((topic.to_owned(), stored.partition)).or_default();
                *bytes = u64::try_from(stored.bytes).unwrap_or(0).max(*bytes);
            }
        }
    }
    let count: usize = requested.iter().map(|(_, partitions)| partitions.len()).sum();
    (sizes.len() >= count).then(|| sizes.into_values().fold(0, u64::saturating_add))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_harmful_differences_are_listed() {
        let config = |(name, value): (&str, &str)| DescribedConfig {
            name: name.to_owned(),
            value: value.to_owned(),
            ..DescribedConfig::default()
        };
        for (name, same, different, listed) in [
            ("auto.create.topics.enable", "false", "true", None),
            ("offsets.retention.minutes", "1440", "43200", None),
            ("group.min.session.timeout.ms", "6000", "10", None),
            ("log.retention.hours", "168", "-1", Some("log.retention.ms")),
            ("message.max.bytes", "1048588", "10485760", None),
            ("sasl.enabled.mechanisms", "PLAIN, SCRAM-SHA-512", "PLAIN,GSSAPI", None),
            ("allow.everyone.if.no.acl.found", "false", "", None),
        ] {
            let found = [same, different].map(|value| {
                let settings = Settings([(name.to_owned(), config((name, value)))].into());
                Vec::from_iter(settings.differences(&Catalog::default()).into_keys())
            });
            assert_eq!(found, [vec![], vec![listed.unwrap_or(name)]]);
        }
    }
}
