//! CreateTopics, CreatePartitions, DeleteTopics and DeleteRecords. Every member stores every partition, regardless of
//! the requested replication factor.

use std::collections::BTreeMap;

use kafka::messages::{
    CreatePartitions, CreatePartitionsResponse, CreateTopics, CreateTopicsResponse, CreatedConfig, CreatedTopic,
    DeleteRecords, DeleteRecordsResponse, DeleteTopics, DeleteTopicsResponse, DeletedTopic, Outcome, TopicToDelete,
    Trimmed,
};
use machine::kafka::{ChangeTopic, Code, Config, KafkaError, Topic, TopicStep};
use machine::{Body, Catalog, Decision, Index, Offset, Setting};

use super::configs::topic_configs;
use super::connection::{Connection, find};
use super::topic_ids::id_of_topic;
use super::{add, flat};

/// Converts the rejection of a control entry to a Kafka error.
pub(super) fn refusal(decision: Decision) -> KafkaError {
    let Decision::Refused { code, reason } = decision else {
        return Code::INVALID_REQUEST.with_reason(crate::codes::unexpected(&decision).0.detail);
    };
    let code = match code {
        "topic_exists" => Code::TOPIC_ALREADY_EXISTS,
        "topic_invalid" => Code::INVALID_TOPIC_EXCEPTION,
        "topic_config_invalid" => Code::INVALID_CONFIG,
        "topic_partitions_invalid" => Code::INVALID_PARTITIONS,
        "unknown_topic" | "unknown_stream" => Code::UNKNOWN_TOPIC_OR_PARTITION,
        "offset_past_end" => Code::OFFSET_OUT_OF_RANGE,
        "permission_denied" => Code::CLUSTER_AUTHORIZATION_FAILED,
        "not_serving" => Code::NOT_CONTROLLER,
        _ => Code::POLICY_VIOLATION,
    };
    code.with_reason(reason)
}

/// Logs the warnings about a change, and returns the change to propose.
pub(super) fn prepare(change: ChangeTopic, catalog: &Catalog) -> ChangeTopic {
    if Topic::is_name(&change.topic) {
        for warning in change.warnings(catalog.kafka_batch_bytes_max()) {
            tracing::warn!(topic = change.topic, "{warning}");
        }
    }
    change.without_ignored_values(catalog)
}

impl Connection {
    /// Proposes a control entry on behalf of the client, so that the audit log attributes it to that client.
    pub(super) async fn control(&self, body: Body) -> Result<(), KafkaError> {
        let leader = self.broker.cluster.status().leader.ok_or(Code::NOT_CONTROLLER)?;
        let body = body.requested_by(self.client.principal.clone());
        match self.broker.propose(body, leader).await {
            Ok(Decision::Done { .. }) => Ok(()),
            Ok(other) => Err(refusal(other)),
            // An admin client looks for another controller only after this error.
            Err(error) if error.code == Code::NOT_LEADER_OR_FOLLOWER => Err(KafkaError {
                code: Code::NOT_CONTROLLER,
                ..error
            }),
            Err(error) => Err(error),
        }
    }

    /// Validates a change and, unless `validate_only` is set, applies it. Returns the topic after the change.
    pub(super) async fn change_topic(
        &self,
        name: &str,
        step: TopicStep,
        validate_only: bool,
    ) -> Result<Topic, KafkaError> {
        let change = ChangeTopic {
            topic: name.to_owned(),
            step,
        };
        self.require(&change.required_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
        let catalog = self.broker.fresh_for_admin().await?;
        let change = prepare(change, &catalog);
        change.precheck(&catalog).map_err(refusal)?;
        let topic = change.outcome(&catalog, Index(0)).map_err(refusal)?;
        if matches!(change.step, TopicStep::Trim { .. }) && !topic.text(Config::POLICY).contains("delete") {
            return Err(Code::POLICY_VIOLATION.with_reason("the topic's cleanup.policy does not include delete"));
        }
        ChangeTopic::check_policy(&catalog, &topic, |stream| self.broker.topics.extent(stream).end).map_err(refusal)?;
        if !validate_only {
            self.control(Body::ChangeTopic(change)).await?;
        }
        Ok(topic)
    }

    pub(super) async fn create_topics(&self, request: CreateTopics) -> CreateTopicsResponse {
        let configured = self.broker.cluster.catalog().setting(Setting::TopicAutoPartitions);
        let default_partitions = configured.unwrap_or(0).max(1);
        let mut response = CreateTopicsResponse::default();
        for topic in request.topics {
            let partitions = match (topic.partitions, topic.assignments.len()) {
                (-1, 0) => default_partitions as u32,
                (-1, assigned) => assigned as u32,
                (count, _) => count.try_into().unwrap_or(0),
            };
            let create = TopicStep::Create {
                partitions,
                configs: topic.configs.into_iter().collect(),
            };
            let done = self.change_topic(&topic.name, create, request.validate_only).await;
            response.topics.push(self.created(topic.name, done));
        }
        response
    }

    fn created(&self, name: String, result: Result<Topic, KafkaError>) -> CreatedTopic {
        let mut created = CreatedTopic::default();
        if let Ok(topic) = &result {
            let catalog = self.broker.cluster.catalog();
            created.id = id_of_topic(&catalog, &name).unwrap_or_default();
            (created.partitions, created.replicas) = (topic.partitions as i32, catalog.voters.len() as i16);
            let configs = topic_configs(&catalog, topic).map(|config| CreatedConfig {
                name: config.name,
                value: config.value,
                source: config.source,
                ..CreatedConfig::default()
            });
            created.configs = configs.collect();
        }
        let Outcome { code, message } = result.into();
        CreatedTopic {
            name,
            code,
            message,
            ..created
        }
    }

    pub(super) async fn create_partitions(&self, request: CreatePartitions) -> CreatePartitionsResponse {
        let mut response = CreatePartitionsResponse::default();
        for topic in request.topics {
            let grow = TopicStep::Alter {
                partitions: Some(topic.count.try_into().unwrap_or(0)),
                configs: BTreeMap::new(),
            };
            let done = self.change_topic(&topic.name, grow, request.validate_only).await;
            response.topics.push((topic.name, done.into()));
        }
        response
    }

    pub(super) async fn delete_topics(&self, request: DeleteTopics) -> DeleteTopicsResponse {
        let mut response = DeleteTopicsResponse::default();
        let named = request.names.into_iter().map(|name| TopicToDelete {
            name: Some(name),
            ..TopicToDelete::default()
        });
        for TopicToDelete { mut name, mut id } in named.chain(request.topics) {
            let deleted = async {
                let catalog = self.broker.fresh_for_admin().await?;
                let found = name
                    .clone()
                    .map_or_else(|| self.broker.topic_names.name(&catalog, id), Ok)?;
                self.require(
                    &machine::Action::to_describe(machine::AclResource::Topic, &found),
                    Code::TOPIC_AUTHORIZATION_FAILED,
                )?;
                let name = name.insert(found);
                let current = id_of_topic(&catalog, name).unwrap_or_default();
                if id != kafka::Uuid::default() && id != current {
                    return Err(Code::INVALID_REQUEST.with_reason("the topic of that name has another id"));
                }
                id = current;
                self.change_topic(name, TopicStep::Delete, false).await
            };
            let Outcome { code, message } = deleted.await.into();
            response.topics.push(DeletedTopic {
                name,
                id,
                code,
                message,
            });
        }
        response
    }

    pub(super) async fn delete_records(&self, request: DeleteRecords) -> DeleteRecordsResponse {
        let mut response = DeleteRecordsResponse::default();
        let requested = flat(&request.topics);
        // As in Kafka, only the last offset of a repeated partition counts.
        let last: BTreeMap<_, _> = requested.iter().map(|(topic, it)| ((*topic, it.0), it.1)).collect();
        for (topic, &(partition, _)) in requested {
            let before = last[&(topic, partition)];
            let start = self.trim(topic, partition, before).await;
            let trimmed = Trimmed {
                partition,
                code: Code::of(&start),
                start: start.map_or(-1, |start| start.0 as i64),
            };
            add(&mut response.topics, topic, trimmed);
        }
        response
    }

    /// Deletes the records before offset `before`, and returns the new start offset. -1 means the partition's end.
    async fn trim(&self, topic: &str, partition: u32, before: i64) -> Result<Offset, KafkaError> {
        let (_, stream) = find(&*self.broker.fresh().await?, topic, partition)?;
        let before = match before {
            -1 => self.broker.topics.extent(&stream).end,
            before => Offset(before.try_into().map_err(|_| Code::OFFSET_OUT_OF_RANGE)?),
        };
        let trimmed = self.change_topic(topic, TopicStep::Trim { partition, before }, false);
        // This request is sent to the partition's leader, not to the controller.
        trimmed.await.map_err(|error| match error.code {
            Code::NOT_CONTROLLER => Code::NOT_LEADER_OR_FOLLOWER.into(),
            _ => error,
        })?;
        Ok(self.broker.topics.extent(&stream).start)
    }
}
