//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. Only plain topics can be configured through the Kafka
//! protocol.

use std::collections::{BTreeMap, BTreeSet};

use kafka::messages::{
    AlterConfigs, AlterConfigsResponse, ConfigChange, DescribeConfigs, DescribeConfigsResponse, DescribedConfig,
    DescribedResource, IncrementalAlterConfigs, Resource,
};
use machine::kafka::{CONFIGS, Code, Config, KafkaError, Source, Topic, TopicStep};
use machine::{Catalog, NodeId, Setting};

use super::connection::Connection;

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Config sources.
const SET_FOR_TOPIC: i8 = 1;
const DEFAULT: i8 = 5;
/// Operations of an incremental change.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Changes = Result<BTreeMap<String, Option<String>>, KafkaError>;

impl Connection {
    pub(super) async fn describe_configs(&self, mut request: DescribeConfigs) -> DescribeConfigsResponse {
        let mut seen = BTreeSet::new();
        request
            .resources
            .retain(|(resource, _)| seen.insert((resource.kind, resource.name.clone())));
        let fresh = self.broker.fresh().await;
        let resources = request.resources.into_iter().map(|(resource, names)| {
            let found = fresh.clone().and_then(|catalog| configs_of(&catalog, &resource));
            let (names, mut configs) = (names.unwrap_or_default(), found.clone().unwrap_or_default());
            configs.retain(|config| names.is_empty() || names.contains(&config.name));
            DescribedResource {
                outcome: found.into(),
                resource,
                configs,
            }
        });
        DescribeConfigsResponse {
            throttle_ms: 0,
            resources: resources.collect(),
        }
    }

    /// Replaces a topic's configuration. Configs that the request omits are reset to their defaults.
    pub(super) async fn alter_configs(&self, request: AlterConfigs) -> AlterConfigsResponse {
        self.alter(request.resources, request.validate_only, |topic, configs| {
            let unset = topic.configs.keys().map(|name| (name.clone(), None));
            Ok(unset
                .chain(configs.into_iter().map(|config| (config.name, config.value)))
                .collect())
        })
        .await
    }

    pub(super) async fn incremental_alter_configs(&self, request: IncrementalAlterConfigs) -> AlterConfigsResponse {
        self.alter(request.resources, request.validate_only, |topic, changes| {
            changes.into_iter().map(|change| changed(topic, change)).collect()
        })
        .await
    }

    async fn alter<T>(
        &self,
        resources: Vec<(Resource, T)>,
        validate_only: bool,
        changes: fn(&Topic, T) -> Changes,
    ) -> AlterConfigsResponse {
        let mut response = AlterConfigsResponse::default();
        for (resource, requested) in resources {
            let done = async {
                if resource.kind != TOPIC {
                    return Err(Code::INVALID_REQUEST.with_reason(
                        "only topics can be configured through the Kafka protocol: use seachange settings for \
                             the cluster",
                    ));
                }
                let catalog = self.broker.fresh().await?;
                let topic = catalog.topics.get(&resource.name).cloned().unwrap_or_default();
                let alter = TopicStep::Alter {
                    partitions: None,
                    configs: changes(&topic, requested)?,
                };
                self.change_topic(&resource.name, alter, validate_only).await
            };
            response.resources.push((done.await.into(), resource));
        }
        response
    }
}

fn changed(
    topic: &Topic,
    ConfigChange { name, operation, value }: ConfigChange,
) -> Result<(String, Option<String>), KafkaError> {
    match operation {
        SET => Ok((name, value)),
        DELETE => Ok((name, None)),
        APPEND | SUBTRACT if name == Config::POLICY.name => {
            let named: Vec<&str> = value.iter().flat_map(|value| value.split(',')).collect();
            let mut words: Vec<&str> = topic
                .text(Config::POLICY)
                .split(',')
                .filter(|word| !named.contains(word))
                .collect();
            words.extend(named.iter().filter(|_| operation == APPEND));
            Ok((name, Some(words.join(","))))
        }
        _ => Err(Code::INVALID_CONFIG.with_reason(format!("{name:?} is not a list: use the set or delete operation"))),
    }
}

fn configs_of(catalog: &Catalog, resource: &Resource) -> Result<Vec<DescribedConfig>, KafkaError> {
    let config = |name: &str, value: &str, source, is_read_only| DescribedConfig {
        name: name.to_owned(),
        value: value.to_owned(),
        source,
        is_read_only,
        ..Default::default()
    };
    let fixed = |name, value: &dyn ToString| config(name, &value.to_string(), DEFAULT, true);
    let partitions = catalog.setting(Setting::TopicAutoPartitions).unwrap_or(0);
    let is_named = |node: &NodeId| node.0.to_string() == resource.name;
    match (resource.kind, catalog.source(&resource.name)) {
        (TOPIC, Some(Source::Plain(topic))) => {
            let unset = CONFIGS.iter().filter(|known| !topic.configs.contains_key(known.name));
            let set = topic
                .configs
                .iter()
                .map(|(name, value)| config(name, value, SET_FOR_TOPIC, false));
            Ok(set
                .chain(unset.map(|known| config(known.name, known.default, DEFAULT, false)))
                .collect())
        }
        (TOPIC, Some(Source::Stream { .. } | Source::Commands { .. })) => {
            Ok(vec![fixed(Config::POLICY.name, &Config::POLICY.default)])
        }
        (TOPIC, None) => Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
        (BROKER, _) if resource.name.is_empty() || catalog.cluster.nodes.keys().any(is_named) => Ok(vec![
            fixed("auto.create.topics.enable", &(partitions > 0)),
            fixed("default.replication.factor", &catalog.voters.len()),
            fixed("delete.topic.enable", &true),
            fixed("message.max.bytes", &Config::BATCH_BYTES.default),
            fixed("num.partitions", &partitions.max(1)),
        ]),
        _ => Err(Code::INVALID_REQUEST.with_reason("only topics and cluster members have configs")),
    }
}
