//! `GET /v1/groups`: consumer groups with their members, offsets and lag.

use std::collections::BTreeMap;

use axum::Json;
use axum::response::{IntoResponse, Response};
use client::wire::{GroupList, GroupMember, GroupPartition, GroupRecord, GroupState, GroupType, GroupsParameters};
use kafka::messages::ByTopic;
use kafka::{Reader, Version, Wire};
use machine::kafka::{ConsumerGroup, Group, Member, Phase, State};
use machine::{Catalog, StreamStatus};

use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::BarrierProblems;
use crate::http::extract::{Parameters, UrlQuery};
use crate::service::Api;
use crate::streams::consumers::{self, TopicPartitions};

impl Parameters for GroupsParameters {
    const NAMES: &'static [&'static str] = &["name", "topic", "consistency"];
}

/// List consumer groups
///
/// Returns each Kafka consumer group with its members, and with its committed offset and lag in each partition. As in
/// the Kafka protocol, named consumers appear as groups without members. The metadata of commits is not included.
#[utoipa::path(
    get, path = "/v1/groups", tag = "streams", operation_id = "list_groups",
    params(GroupsParameters),
    responses((status = 200, description = "The groups, ordered by name.", body = GroupList), BarrierProblems),
)]
pub(crate) async fn list(api: Api, UrlQuery(parameters): UrlQuery<GroupsParameters>) -> Result<Response, ApiError> {
    let mut list = GroupList::default();
    list.index = api.read_barrier(consistency(parameters.consistency)).await?.0;
    // A cluster can have 50,000 offsets, and each group can have a megabyte of assignments to decode.
    let workers = api.workers.clone();
    let render = move || {
        list.groups = records(&api, &parameters);
        Json(list).into_response()
    };
    Ok(workers.run(render).await)
}

fn records(api: &Api, parameters: &GroupsParameters) -> Vec<GroupRecord> {
    let is_wanted = |name: &str| parameters.name.as_ref().is_none_or(|wanted| wanted == name);
    let state = api.topics.as_ref().map(|topics| topics.state().1).unwrap_or_default();
    // Read the consumers before the streams, so that no reported offset is beyond the reported end of its stream.
    let consumers = api.cluster.consumers();
    let catalog = api.cluster.catalog();
    let streams = crate::streams::earlier::readable_streams(&*api.cluster, &catalog);
    let plain = consumers::topic_partitions(&catalog);

    // The partitions of each group, by stream.
    let mut positions: BTreeMap<String, BTreeMap<String, GroupPartition>> = BTreeMap::new();
    for (stream, name, consumer) in consumers.iter().filter(|(_, name, _)| is_wanted(name)) {
        let status = streams.get(stream).copied().unwrap_or_default();
        let mut partition = partition(&plain, stream, status);
        if let Some(topic) = catalog
            .committed_topic(stream, name)
            .filter(|it| catalog.continued_topic(it).is_some())
        {
            partition.topic = topic;
        }
        partition.offset = Some(consumer.offset.0);
        partition.lag = Some(consumers::lag(consumer, status));
        partition.missed = status.start.0.saturating_sub(consumer.offset.0);
        partition.committed_ms = Some(consumer.committed.0);
        let partitions = positions.entry(name.to_owned()).or_default();
        partitions.insert(stream.to_owned(), partition);
    }
    for (name, group) in state.groups.iter().filter(|(name, _)| is_wanted(name)) {
        let partitions = positions.entry(name.clone()).or_default();
        let owners = match state.consumer_groups.get(name) {
            Some(group) => consumer_owners(group, &catalog),
            None => classic_owners(group, &catalog),
        };
        for (stream, id) in owners {
            let status = streams.get(&stream).copied().unwrap_or_default();
            let uncommitted = |stream: &String| partition(&plain, stream, status);
            partitions.entry(stream).or_insert_with_key(uncommitted).member = Some(id.clone());
        }
    }

    let records = positions
        .into_iter()
        .map(|(name, partitions)| record(name, &state, partitions.into_values().collect()));
    let reads = |group: &GroupRecord, topic: &str| group.partitions.iter().any(|partition| partition.topic == topic);
    records
        .filter(|group| parameters.topic.as_deref().is_none_or(|topic| reads(group, topic)))
        .collect()
}

/// Returns the stream of each assigned partition, with the id of its member.
fn classic_owners<'g>(group: &'g Group, catalog: &Catalog) -> Vec<(String, &'g String)> {
    // Other protocols, such as that of Kafka Connect, do not assign partitions.
    let members = group.members.iter().filter(|_| group.protocol_type == "consumer");
    let owners = members.flat_map(|(id, member)| {
        let streams = assigned_streams(member, catalog);
        streams.into_iter().map(move |stream| (stream, id))
    });
    owners.collect()
}

/// Like [`classic_owners`]. A partition belongs to a member until that member has released it.
fn consumer_owners<'g>(group: &'g ConsumerGroup, catalog: &Catalog) -> Vec<(String, &'g String)> {
    let sources = group
        .topics
        .iter()
        .map(|(name, topic)| (topic.id, catalog.source(name)));
    let sources: BTreeMap<_, _> = sources.collect();
    let mut owners = Vec::new();
    for (id, member) in group.members.iter() {
        let streams = member
            .owned()
            .filter_map(|(topic, partition)| (*sources.get(topic)?)?.stream(*partition));
        owners.extend(streams.map(|stream| (stream, id)));
    }
    owners
}

/// Decodes a member's assignment. A client wrote it, so it may be malformed or name partitions that do not exist.
fn assigned_streams(member: &Member, catalog: &Catalog) -> Vec<String> {
    let assignment = <(i16, ByTopic<u32>)>::read(&mut Reader::new(member.assignment.clone()), Version::FIXED);
    let (_version, topics) = assignment.unwrap_or_default();
    let streams = topics.iter().flat_map(|(topic, partitions)| {
        let source = catalog.source(topic);
        partitions.iter().filter_map(move |number| source?.stream(*number))
    });
    streams.collect()
}

fn partition(plain: &TopicPartitions<'_>, stream: &str, status: StreamStatus) -> GroupPartition {
    let (topic, number) = plain.get(stream).copied().unwrap_or((stream, 0));
    let mut partition = GroupPartition::default();
    (partition.topic, partition.partition) = (topic.to_owned(), number);
    (partition.start, partition.end) = (status.start.0, status.end.0);
    stream.clone_into(&mut partition.stream);
    partition
}

fn record(name: String, state: &State, mut partitions: Vec<GroupPartition>) -> GroupRecord {
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let mut record = GroupRecord::default();
    let lags = partitions.iter().filter_map(|partition| partition.lag);
    record.lag = lags.fold(0, u64::saturating_add);
    (record.name, record.partitions) = (name, partitions);
    if let Some(group) = state.groups.get(&record.name) {
        record.group_type = Some(GroupType::Classic);
        record.state = Some(match group.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Gathering | Phase::Joining => GroupState::PreparingRebalance,
            Phase::Assigning => GroupState::CompletingRebalance,
            Phase::Stable => GroupState::Stable,
        });
        record.protocol_type.clone_from(&group.protocol_type);
        record.protocol.clone_from(&group.protocol);
        record.generation = group.generation;
        record.members = group.members.iter().map(|(id, one)| member(id, one)).collect();
    }
    if let Some(group) = state.consumer_groups.get(&record.name) {
        describe_consumer_group(&mut record, group);
    }
    record
}

fn describe_consumer_group(record: &mut GroupRecord, group: &ConsumerGroup) {
    record.group_type = Some(GroupType::Consumer);
    record.generation = group.epoch;
    if group.members.is_empty() {
        return;
    }
    // Released clients cannot decode any further state.
    record.state = Some(if group.is_stable() {
        GroupState::Stable
    } else {
        GroupState::CompletingRebalance
    });
    group.assignor.name().clone_into(&mut record.protocol);
    let members = group.members.iter().map(|(id, member)| {
        let mut record = GroupMember::default();
        record.id.clone_from(id);
        record.instance_id.clone_from(&member.instance);
        record.client_id.clone_from(&member.profile.client);
        record.host.clone_from(&member.profile.host);
        record
    });
    record.members = members.collect();
}

fn member(id: &str, member: &Member) -> GroupMember {
    let mut record = GroupMember::default();
    id.clone_into(&mut record.id);
    record.instance_id.clone_from(&member.instance);
    record.client_id.clone_from(&member.client);
    record.host.clone_from(&member.host);
    record
}
