//! Decides which of the source's topics and configs this cluster can have.

use std::collections::BTreeMap;

use client::wire::KafkaMigrationReport;
use kafka::messages::{DescribeConfigs, DescribedConfig, Resource};
use machine::kafka::{Code, Config};
use machine::migration::model::kafka_import::{KafkaSource, TopicDefinition};
use machine::{Catalog, Feature, limits};

use super::connection::accept;
use super::partition::is_purged;
use super::source::Source;

const TOPIC_RESOURCE: i8 = 2;
/// The origin of a value that was set on the topic itself.
const SET_ON_TOPIC: i8 = 1;
const DESCRIBED_MAX: usize = 200;
/// The configs for which this cluster's default could delete records that the source retains.
const RETENTION: [Config; 3] = [Config::POLICY, Config::RETENTION_MS, Config::RETENTION_BYTES];
/// The other configs that are copied even if the topic inherits them from the brokers.
const INHERITED: [Config; 8] = [
    Config::COMPACTION_LAG_MS,
    Config::COMPACTION_LAG_MS_MAX,
    Config::TOMBSTONE_MS,
    Config::BATCH_BYTES,
    Config::TIMESTAMP_TYPE,
    Config::AHEAD_MS,
    Config::BEHIND_MS,
    Config::SKEW_MS,
];

#[derive(Default)]
pub(super) struct Inventory {
    /// The topics that can be copied, by the name of the copy.
    pub topics: BTreeMap<String, TopicDefinition>,
    /// The other selected topics, by their source names.
    pub problems: BTreeMap<String, String>,
    /// The findings about configs.
    pub report: KafkaMigrationReport,
}

impl Inventory {
    pub async fn read(source: &mut Source, planned: &KafkaSource, catalog: &Catalog) -> Result<Inventory, String> {
        let is_selected = |name: &&String| planned.target_of(name).is_some();
        let names: Vec<String> = source.topics.keys().filter(is_selected).cloned().collect();
        let (mut inventory, used) = (
            Inventory::default(),
            catalog.topics.values().map(|topic| topic.partitions).sum(),
        );
        let mut free = limits::PARTITIONS_MAX.saturating_sub(used);
        for names in names.chunks(DESCRIBED_MAX) {
            for (name, configs) in names.iter().zip(inventory.describe(source, names).await?) {
                let (Some(target), Some(topic)) = (planned.target_of(name), source.topics.get(name)) else {
                    continue;
                };
                let added = configs.and_then(|configs| {
                    let definition = TopicDefinition {
                        source_name: name.clone(),
                        source_id: u128::from_be_bytes(topic.id.0),
                        partitions: topic.partitions.len() as u32,
                        configs: inventory.accept_configs(catalog, name, configs)?,
                    };
                    inventory.add(catalog, target, definition, &mut free)
                });
                inventory
                    .problems
                    .extend(added.err().map(|reason| (name.clone(), reason)));
            }
        }
        for name in names.iter().filter(|name| is_purged(name)) {
            let warning = "Kafka Streams purges such topics, so the copy skips the records that the source has deleted";
            inventory
                .report
                .warnings
                .insert(format!("topic:{name}"), warning.to_owned());
        }
        for name in planned.renamed.keys().filter(|name| !is_selected(name)) {
            inventory
                .report
                .warnings
                .insert(format!("topic:{name}"), "it is renamed, but not selected".to_owned());
        }
        let named = planned
            .included
            .iter()
            .chain(planned.renamed.keys())
            .filter(|name| !name.ends_with('*'));
        let copied = catalog
            .running_kafka_import()
            .into_iter()
            .flat_map(|(.., import)| import.topics.values())
            .map(|it| &it.source_name);
        for name in named
            .chain(copied)
            .filter(is_selected)
            .filter(|name| !source.topics.contains_key(*name))
        {
            inventory.problems.insert(
                name.clone(),
                "the source does not list it. Grant Describe on it, or exclude it".to_owned(),
            );
        }
        Ok(inventory)
    }

    async fn describe(
        &mut self,
        source: &mut Source,
        names: &[String],
    ) -> Result<Vec<Result<Vec<DescribedConfig>, String>>, String> {
        if !source.supports::<DescribeConfigs>() {
            self.report.losses.insert(
                "configs".to_owned(),
                "the source does not support DescribeConfigs, so the copies retain all records".to_owned(),
            );
            let unlimited = DescribedConfig {
                name: Config::RETENTION_MS.name.to_owned(),
                value: "-1".to_owned(),
                ..DescribedConfig::default()
            };
            return Ok(vec![Ok(vec![unlimited]); names.len()]);
        }
        let resources = names
            .iter()
            .map(|name| {
                (
                    Resource {
                        kind: TOPIC_RESOURCE,
                        name: name.clone(),
                    },
                    None,
                )
            })
            .collect();
        let response = source
            .call(
                &source.any_broker(),
                DescribeConfigs {
                    resources,
                    ..DescribeConfigs::default()
                },
            )
            .await?;
        let mut described: BTreeMap<_, _> = response
            .resources
            .into_iter()
            .map(|it| (it.resource.name, (it.outcome.code, it.configs)))
            .collect();
        let configs = |name| {
            let (code, configs) = described.remove(name).ok_or("the source omitted its configs")?;
            match accept(code) {
                Err(error) if matches!(code, Code::NOT_CONTROLLER | Code::NOT_LEADER_OR_FOLLOWER) => Err(error),
                result => Ok(result
                    .map(|()| configs)
                    .map_err(|error| format!("{error} for DescribeConfigs"))),
            }
        };
        names.iter().map(configs).collect()
    }

    fn accept_configs(
        &mut self,
        catalog: &Catalog,
        topic: &str,
        configs: Vec<DescribedConfig>,
    ) -> Result<BTreeMap<String, String>, String> {
        let mut accepted = BTreeMap::new();
        for DescribedConfig {
            name,
            mut value,
            source,
            ..
        } in configs
        {
            let is_retention = RETENTION.iter().any(|it| it.name == name);
            if is_retention && value.starts_with('-') {
                "-1".clone_into(&mut value);
            }
            // Kafka's default lag is 0, but it never compacts the active segment. This cluster's default has a similar effect.
            let differs = |it: &Config| {
                it.name == name && it.default != value && (it.name, &*value) != (Config::COMPACTION_LAG_MS.name, "0")
            };
            if source != SET_ON_TOPIC && !is_retention && !INHERITED.iter().any(differs) {
                continue;
            }
            let finding = format!("config:{topic}:{name}");
            match catalog.imported_config(&name, &value) {
                Ok(value) => {
                    self.report
                        .warnings
                        .extend(warning(catalog, &name, &value).map(|warning| (finding, warning)));
                    accepted.insert(name, value);
                }
                Err(reason) if is_retention => return Err(reason),
                Err(reason) => drop(self.report.losses.insert(finding, reason)),
            }
        }
        Ok(accepted)
    }

    /// `free` is the number of partitions that this cluster can still create.
    fn add(
        &mut self,
        catalog: &Catalog,
        target: &str,
        definition: TopicDefinition,
        free: &mut u32,
    ) -> Result<(), String> {
        if definition.partitions == 0 {
            return Err("the source lists no partition for it".to_owned());
        }
        if let Some(other) = self.topics.get(target) {
            return Err(format!(
                "the copy of {} already has the name {target}. Use --rename-topic",
                other.source_name
            ));
        }
        let topic = catalog.imported_topic(target, &definition)?;
        if topic.limits_compacted_bytes() && !catalog.has(Feature::ProducedBytes) {
            self.report.warnings.insert(
                format!("config:{}:{}", definition.source_name, Config::RETENTION_BYTES.name),
                "below cluster level 5, it counts a compacted topic's uncompressed bytes, and can delete more than Kafka".to_owned(),
            );
        }
        let added = topic
            .partitions
            .saturating_sub(catalog.topics.get(target).map_or(0, |it| it.partitions));
        *free = free
            .checked_sub(added)
            .ok_or_else(|| format!("this cluster is limited to {} partitions", limits::PARTITIONS_MAX))?;
        self.topics.insert(target.to_owned(), definition);
        Ok(())
    }

    /// Returns the topics whose copies are missing, or have other partitions or configs.
    pub fn undefined<'a>(&'a self, catalog: &'a Catalog) -> impl Iterator<Item = (&'a String, &'a TopicDefinition)> {
        self.topics.iter().filter(|(name, wanted)| {
            catalog
                .topics
                .get(*name)
                .is_none_or(|it| it.partitions != wanted.partitions || it.configs != wanted.configs)
        })
    }

    /// Returns the name of each source topic's copy, except for the topics with problems.
    pub fn targets(&self) -> BTreeMap<String, String> {
        let sound = self
            .topics
            .iter()
            .filter(|(_, it)| !self.problems.contains_key(&it.source_name));
        sound.map(|(name, it)| (it.source_name.clone(), name.clone())).collect()
    }
}

fn warning(catalog: &Catalog, name: &str, value: &str) -> Option<String> {
    let max = catalog.kafka_batch_bytes_max();
    match name {
        "max.message.bytes" if value.parse().ok() > Some(max) => {
            Some(format!("this cluster rejects batches of more than {max} bytes"))
        }
        "compression.type" if value != "producer" => {
            Some("this cluster stores new batches as the producers compress them".to_owned())
        }
        _ => None,
    }
}
