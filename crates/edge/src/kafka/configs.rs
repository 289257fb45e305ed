//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. Only plain topics and their defaults can be configured
//! through the Kafka protocol.

use std::collections::{BTreeMap, BTreeSet};

use kafka::messages::{
    AlterConfigs, AlterConfigsResponse, ConfigChange, DescribeConfigs, DescribeConfigsResponse, DescribedConfig,
    DescribedResource, IncrementalAlterConfigs, NewConfig, Resource, Synonym,
};
use machine::kafka::{BROKER_CONFIGS, CONFIGS, Code, Config, ConfigValues, KafkaError, Source, Topic, TopicStep};
use machine::{Acl, AclOperation, AclResource, Action, Body, Catalog, Feature, NodeId, Right, Setting, limits};

use super::connection::Connection;

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Config sources.
const SET_FOR_TOPIC: i8 = 1;
const SET_FOR_CLUSTER: i8 = 3;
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
        let fresh = self.broker.fresh_for_admin().await;
        let resources = request.resources.into_iter().map(|(resource, names)| {
            let found = fresh.clone().and_then(|catalog| {
                let (kind, name, code) = match resource.kind {
                    TOPIC => (AclResource::Topic, &*resource.name, Code::TOPIC_AUTHORIZATION_FAILED),
                    _ => (AclResource::Cluster, Acl::CLUSTER, Code::CLUSTER_AUTHORIZATION_FAILED),
                };
                self.require(
                    &Action::to(Right::See).or_acl(kind, name, &[AclOperation::DescribeConfigs]),
                    code,
                )?;
                configs_of(&catalog, &resource)
            });
            let (names, mut configs) = (names.unwrap_or_default(), found.clone().unwrap_or_default());
            configs.retain(|config| names.is_empty() || names.contains(&config.name));
            for config in configs.iter_mut().filter(|_| request.with_synonyms) {
                config.synonyms.push(Synonym {
                    name: config.name.clone(),
                    value: config.value.clone(),
                    source: config.source,
                });
            }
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
        let mut first = BTreeMap::new();
        let repeated = request
            .resources
            .iter()
            .filter(|(it, configs)| *first.entry(it).or_insert(configs) != configs);
        let conflicts = repeated.map(|(resource, _)| resource.clone()).collect();
        self.alter(request.resources, conflicts, request.validate_only, |topic, configs| {
            let set = |NewConfig { name, value }| ConfigChange {
                name,
                operation: SET,
                value,
            };
            let unset = topic.configs.keys().map(|name| (name.clone(), None));
            Ok(unset
                .chain(all_changed(topic, configs.into_iter().map(set).collect())?)
                .collect())
        })
        .await
    }

    pub(super) async fn incremental_alter_configs(&self, request: IncrementalAlterConfigs) -> AlterConfigsResponse {
        self.alter(request.resources, BTreeSet::new(), request.validate_only, all_changed)
            .await
    }

    async fn alter<T>(
        &self,
        resources: Vec<(Resource, T)>,
        conflicts: BTreeSet<Resource>,
        validate_only: bool,
        changes: fn(&Topic, T) -> Changes,
    ) -> AlterConfigsResponse {
        let mut response = AlterConfigsResponse::default();
        for (resource, requested) in resources {
            let done = async {
                if conflicts.contains(&resource) {
                    return Err(
                        Code::INVALID_REQUEST.with_reason("the request has two configurations for the resource")
                    );
                }
                let catalog = self.broker.fresh_for_admin().await?;
                if resource.kind == BROKER && resource.name.is_empty() {
                    let set = |(option, name): (&str, &str)| {
                        Some((name.to_owned(), catalog.topic_defaults.configs.get(option)?.clone()))
                    };
                    let defaults = Topic {
                        configs: BROKER_CONFIGS.into_iter().filter_map(set).collect(),
                        ..Topic::default()
                    };
                    return self
                        .set_defaults(&catalog, changes(&defaults, requested), validate_only)
                        .await;
                }
                if resource.kind != TOPIC {
                    let reason = "only topics and the defaults for all brokers can be configured";
                    return Err(Code::INVALID_REQUEST.with_reason(reason));
                }
                let topic = catalog.topics.get(&resource.name).cloned().unwrap_or_default();
                let alter = TopicStep::Alter {
                    partitions: None,
                    configs: changes(&topic, requested)?,
                };
                self.change_topic(&resource.name, alter, validate_only).await.map(drop)
            };
            response.resources.push((done.await.into(), resource));
        }
        response
    }

    async fn set_defaults(&self, catalog: &Catalog, requested: Changes, validate_only: bool) -> Result<(), KafkaError> {
        let mut changes = BTreeMap::new();
        for (name, value) in requested? {
            let unknown = || Code::INVALID_CONFIG.with_reason(format!("the broker config {name:?} cannot be changed"));
            let (option, _) = BROKER_CONFIGS.into_iter().find(|it| it.1 == name).ok_or_else(unknown)?;
            changes.insert(option.to_owned(), value);
        }
        let body = Body::SetTopicDefaults(changes.clone());
        self.require(&body.required_action(catalog), Code::CLUSTER_AUTHORIZATION_FAILED)?;
        if !catalog.has(Feature::TopicDefaults) {
            return Err(Code::INVALID_REQUEST.with_reason("defaults require cluster level 4: see `seachange level`"));
        }
        catalog.with_topic_defaults(&changes).map_err(super::topics::refusal)?;
        if validate_only {
            Ok(())
        } else {
            self.control(body).await
        }
    }
}

fn all_changed(topic: &Topic, changes: Vec<ConfigChange>) -> Changes {
    let mut all = BTreeMap::new();
    for change in changes {
        let (name, value) = changed(topic, change)?;
        if *all.entry(name).or_insert(value.clone()) != value {
            return Err(Code::INVALID_REQUEST.with_reason("the request has two values for one config"));
        }
    }
    Ok(all)
}

fn changed(
    topic: &Topic,
    ConfigChange { name, operation, value }: ConfigChange,
) -> Result<(String, Option<String>), KafkaError> {
    match operation {
        SET if value.is_none() && topic.configs.contains_key(&name) => {
            Err(Code::INVALID_REQUEST.with_reason(format!("{name} cannot be null: delete it to restore the default")))
        }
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

fn described(name: &str, value: &str, source: i8) -> DescribedConfig {
    let known = CONFIGS.iter().find(|config| config.name == name);
    DescribedConfig {
        name: name.to_owned(),
        value: value.to_owned(),
        is_default: source == DEFAULT,
        source,
        // The numbers of Kafka's `ConfigType`.
        value_type: match known.map(|config| config.values) {
            None => 0,
            Some(ConfigValues::Boolean) => 1,
            Some(_) if name == Config::POLICY.name || name.ends_with(".throttled.replicas") => 7,
            Some(ConfigValues::OneOf(_) | ConfigValues::Text) => 2,
            Some(ConfigValues::Int(_)) => 3,
            Some(ConfigValues::Long(_)) => 5,
            Some(ConfigValues::Ratio) => 6,
        },
        ..Default::default()
    }
}

/// Describes every config that a plain topic can have.
pub(super) fn topic_configs(catalog: &Catalog, topic: &Topic) -> impl Iterator<Item = DescribedConfig> {
    let known = CONFIGS.iter().filter(|config| config.is_known(catalog));
    known.map(|config| {
        let source = match topic.configs.get(config.name) {
            None => DEFAULT,
            Some(_) if catalog.topic_defaults.is_inherited(&topic.name, config.name) => SET_FOR_CLUSTER,
            Some(_) => SET_FOR_TOPIC,
        };
        described(config.name, topic.text(*config), source)
    })
}

/// Describes the defaults of topic configs, under the names of broker configs.
fn default_configs(catalog: &Catalog) -> impl Iterator<Item = DescribedConfig> {
    BROKER_CONFIGS.into_iter().filter_map(|(option, name)| {
        let config = match catalog.topic_defaults.configs.get(option) {
            Some(value) => described(option, value, SET_FOR_CLUSTER),
            None => described(option, CONFIGS.iter().find(|it| it.name == option)?.default, DEFAULT),
        };
        Some(DescribedConfig {
            name: name.to_owned(),
            ..config
        })
    })
}

fn configs_of(catalog: &Catalog, resource: &Resource) -> Result<Vec<DescribedConfig>, KafkaError> {
    let fixed = |name, value: &dyn ToString| DescribedConfig {
        is_read_only: true,
        ..described(name, &value.to_string(), DEFAULT)
    };
    let partitions = catalog.setting(Setting::TopicAutoPartitions).unwrap_or(0);
    let is_named = |node: &NodeId| node.0.to_string() == resource.name;
    match (resource.kind, catalog.source(&resource.name)) {
        (TOPIC, Some(Source::Plain(topic))) => Ok(topic_configs(catalog, topic).collect()),
        (TOPIC, Some(Source::Stream { .. } | Source::Commands { .. })) => {
            Ok(vec![fixed(Config::POLICY.name, &Config::POLICY.default)])
        }
        (TOPIC, None) => Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
        (BROKER, _) if resource.name.is_empty() || catalog.cluster.nodes.keys().any(is_named) => Ok([
            fixed("auto.create.topics.enable", &(partitions > 0)),
            fixed("default.replication.factor", &catalog.voters.len()),
            fixed("delete.topic.enable", &true),
            fixed("num.partitions", &partitions.max(1)),
            fixed("offsets.retention.minutes", &(limits::GROUP_IDLE_MS_MAX / 60_000)),
            fixed("transaction.max.timeout.ms", &limits::TRANSACTION_MS_MAX),
        ]
        .into_iter()
        .chain(default_configs(catalog))
        .collect()),
        _ => Err(Code::INVALID_REQUEST.with_reason("only topics and cluster members have configs")),
    }
}
