//! OffsetCommit, OffsetFetch and OffsetDelete. A group's offset in a partition is stored as a named consumer of the
//! partition's stream.

use std::collections::{BTreeMap, BTreeSet};

use kafka::limits::OFFSET_METADATA_BYTES_MAX;
use kafka::messages::{
    ByTopic, GroupOffset, GroupOffsets, GroupQuery, OffsetCommit, OffsetCommitResponse, OffsetDelete,
    OffsetDeleteResponse, OffsetFetch, OffsetFetchResponse, Subscription,
};
use kafka::{Reader, Version, Wire};
use machine::kafka::{Code, Committed, GroupStep, Identity, KafkaError, group_deletion_permission, group_permission};
use machine::{AclOperation, AclResource, Catalog, Consumers, Offset};

use super::coordinator::as_coordinator;
use super::membership::identity;
use crate::kafka::connection::{Connection, find};
use crate::kafka::{add, map_partitions};

/// A partition with the offset and metadata to store for it, or with the error that prevents the update.
pub(in crate::kafka) type OffsetUpdate = (u32, Result<(Option<Offset>, String), Code>);

impl Connection {
    pub(in crate::kafka) async fn offset_commit(&self, request: OffsetCommit) -> OffsetCommitResponse {
        let by = (request.generation >= 0).then(|| identity(request.member, request.instance, request.generation));
        // Reject non-members here. Apply treats a negative offset as a deletion, which does not require membership.
        let is_outsider = by.is_none()
            && self.broker.ensure_coordinator().await.is_ok()
            && self.broker.topics.state().1.has_members(&request.group);
        let update = map_partitions(request.topics, |_, commit| {
            let update = match commit.metadata.len() <= OFFSET_METADATA_BYTES_MAX {
                _ if is_outsider => Err(Code::UNKNOWN_MEMBER_ID),
                true => Ok((commit.offset.try_into().ok().map(Offset), commit.metadata)),
                false => Err(Code::OFFSET_METADATA_TOO_LARGE),
            };
            (commit.partition, update)
        });
        OffsetCommitResponse {
            throttle_ms: 0,
            topics: self.commit(&request.group, by, update).await,
        }
    }

    pub(in crate::kafka) async fn offset_delete(&self, request: OffsetDelete) -> OffsetDeleteResponse {
        let mut response = OffsetDeleteResponse::default();
        match self.subscribed(&request.group).await {
            Ok(subscribed) => {
                let update = map_partitions(request.topics, |topic, partition| {
                    if subscribed.contains(topic) {
                        (partition, Err(Code::GROUP_SUBSCRIBED_TO_TOPIC))
                    } else {
                        (partition, Ok((None, String::new())))
                    }
                });
                response.topics = self.commit(&request.group, None, update).await;
            }
            Err(error) => response.code = error.code,
        }
        response
    }

    /// Returns the topics that the group's members subscribe to.
    async fn subscribed(&self, name: &str) -> Result<BTreeSet<String>, KafkaError> {
        self.require(&group_deletion_permission(name), Code::GROUP_AUTHORIZATION_FAILED)?;
        self.broker.ensure_coordinator().await?;
        let group = self.broker.group(name).ok_or(Code::GROUP_ID_NOT_FOUND)?;
        let mut topics = BTreeSet::new();
        if let Some(group) = self.broker.topics.state().1.consumer_groups.get(name) {
            topics.extend(group.topics.keys().cloned());
        }
        for (_, bytes) in group.members.values().flat_map(|member| &member.protocols) {
            let subscription = Subscription::read(&mut Reader::new(bytes.clone()), Version::FIXED).ok();
            let subscription = subscription.filter(|_| group.protocol_type == "consumer");
            topics.extend(subscription.ok_or(Code::NON_EMPTY_GROUP)?.topics);
        }
        Ok(topics)
    }

    /// Validates the offset updates and commits the valid ones in a single operation.
    async fn commit(&self, group: &str, by: Option<Identity>, update: ByTopic<OffsetUpdate>) -> ByTopic<(u32, Code)> {
        let (checked, offsets) = self.check_offsets(group, update).await;
        if offsets.is_empty() {
            return checked;
        }
        if let Some(by) = &by {
            self.broker.record_heartbeat(group, &by.id);
        }
        let done = self.step(group, GroupStep::Commit { by, offsets }).await;
        with_outcome(checked, Code::of(&done))
    }

    /// Returns the result of validating each offset update, and the valid updates.
    pub(in crate::kafka) async fn check_offsets(
        &self,
        group: &str,
        update: ByTopic<OffsetUpdate>,
    ) -> (ByTopic<(u32, Code)>, Vec<Committed>) {
        let mut updates = update.iter().flat_map(|(_, partitions)| partitions);
        // The operation itself checks whether the client may delete offsets.
        let authorized = if updates.any(|(_, update)| matches!(update, Ok((Some(_), _)))) {
            self.require_group(group)
        } else {
            self.require_describe(AclResource::Group, group)
        };
        let authorized = authorized.and(self.broker.ensure_coordinator().await);
        let (catalog, mut offsets) = (self.broker.cluster.catalog(), Vec::new());
        let checked = map_partitions(update, |topic, (partition, update)| {
            let checked = authorized.clone().and_then(|()| {
                let (source, _) = find(&catalog, topic, partition)?;
                let (offset, metadata) = update?;
                let committed = Committed {
                    topic: topic.to_owned(),
                    partition,
                    offset,
                    metadata,
                };
                self.require(
                    &committed.required_permission(source, group),
                    Code::TOPIC_AUTHORIZATION_FAILED,
                )?;
                offsets.push(committed);
                Ok(())
            });
            (partition, Code::of(&checked))
        });
        (checked, offsets)
    }

    /// Returns the committed offsets of groups. Any client with the `See` right can read the offsets, but their metadata
    /// requires access to the group.
    pub(in crate::kafka) async fn offset_fetch(&self, request: OffsetFetch) -> OffsetFetchResponse {
        let fresh = self.broker.fresh().await.map_err(as_coordinator);
        let fetch = |query: GroupQuery| {
            let code = Code::of(
                &fresh
                    .clone()
                    .and(self.require_describe(AclResource::Group, &query.group))
                    .and_then(|()| Ok(self.check_member(&query)?)),
            );
            self.offsets_of(query, request.requires_stable, code)
        };
        if request.groups.is_empty() {
            let query = GroupQuery {
                group: request.group,
                topics: request.topics,
                ..GroupQuery::default()
            };
            let GroupOffsets { topics, code, .. } = fetch(query);
            return OffsetFetchResponse {
                topics,
                code,
                ..Default::default()
            };
        }
        let (mut seen, mut response) = (BTreeSet::new(), OffsetFetchResponse::default());
        let clock = &self.broker.environment.clock;
        let deadline = clock.now() + self.broker.limits.request_time_max;
        for query in request.groups.into_iter().filter(|it| seen.insert(it.group.clone())) {
            // A small request can name many groups.
            crate::kafka::yield_now().await;
            response.groups.push(if clock.now() <= deadline {
                fetch(query)
            } else {
                GroupOffsets {
                    group: query.group,
                    topics: Vec::new(),
                    code: Code::COORDINATOR_LOAD_IN_PROGRESS,
                }
            });
        }
        response
    }

    /// Checks the member that requests offsets, which only the consumer protocol names.
    fn check_member(&self, query: &GroupQuery) -> Result<(), Code> {
        let groups = self.broker.topics.state().1.consumer_groups;
        let id = query.member.as_deref().unwrap_or_default();
        let is_member = !id.is_empty() || query.member_epoch >= 0;
        let Some(group) = groups.get(&query.group).filter(|_| is_member) else {
            return Ok(());
        };
        let is_current = group.member(id, &None)?.epoch.cast_signed() == query.member_epoch;
        is_current.then_some(()).ok_or(Code::STALE_MEMBER_EPOCH)
    }

    fn offsets_of(&self, query: GroupQuery, requires_stable: bool, code: Code) -> GroupOffsets {
        let (broker, name) = (&self.broker, &query.group);
        // Read the open transactions first. If one of them commits in the meantime, the offsets then include it.
        let state = broker.topics.state().1;
        let staged = state.staged_offsets(name).filter(|_| requires_stable);
        let unstable: BTreeSet<_> = staged
            .map(|it| (it.committed.topic.as_str(), it.committed.partition))
            .collect();
        // Both must be of one index, because an entry that continues a topic moves its offsets.
        let (catalog, consumers) = loop {
            let (catalog, consumers) = (broker.cluster.catalog(), broker.cluster.consumers());
            if catalog.continued_topics == broker.cluster.catalog().continued_topics {
                break (catalog, consumers);
            }
        };
        let permission = group_permission(name).or_acl(AclResource::Group, name, &[AclOperation::Describe]);
        let may_read = |_: &_| broker.authenticator.is_still_allowed(&self.client, &permission);
        let group = broker.group(name).filter(may_read);
        let mut metadata: BTreeMap<_, _> = group.map(|group| group.metadata.clone()).unwrap_or_default();
        let requested = query.topics.unwrap_or_else(|| {
            let mut topics = committed_in(&catalog, &consumers, name);
            topics.retain(|(topic, _)| {
                code != Code::GROUP_AUTHORIZATION_FAILED && self.may_describe(AclResource::Topic, topic)
            });
            topics
        });
        let topics = map_partitions(requested, |topic, partition| {
            let mut found = GroupOffset {
                partition,
                code,
                ..Default::default()
            };
            if code == Code::NONE && !self.may_describe(AclResource::Topic, topic) {
                found.code = Code::TOPIC_AUTHORIZATION_FAILED;
            } else if code == Code::NONE && unstable.contains(&(topic, partition)) {
                found.code = Code::UNSTABLE_OFFSET_COMMIT;
            } else if let (Code::NONE, Ok((_, stream))) = (code, find(&catalog, topic, partition)) {
                found.offset = consumers.get(&stream, name).map_or(-1, |it| it.offset.0 as i64);
                // This is the epoch of the last consumed record, and every stored batch has epoch 0. With an epoch, a
                // client would take an offset past the end for a truncation, and ignore `auto.offset.reset`.
                let is_consumed = (0..=broker.topics.extent(&stream).end.0 as i64).contains(&found.offset);
                found.leader_epoch = if is_consumed { 0 } else { -1 };
                found.metadata = metadata.remove(&stream).unwrap_or_default();
            }
            found
        });
        GroupOffsets {
            group: query.group,
            topics,
            code,
        }
    }
}

/// Gives the partitions that passed validation the outcome of the operation.
pub(in crate::kafka) fn with_outcome(checked: ByTopic<(u32, Code)>, outcome: Code) -> ByTopic<(u32, Code)> {
    map_partitions(checked, |_, (partition, code)| {
        (partition, if code == Code::NONE { outcome } else { code })
    })
}

/// Returns the partitions in which `group` has a committed offset.
pub(in crate::kafka) fn committed_in(catalog: &Catalog, consumers: &Consumers, group: &str) -> ByTopic<u32> {
    let mut topics = ByTopic::new();
    for (stream, _) in consumers.named(group) {
        let versioned = catalog.committed_topic(stream, group);
        let (topic, partition) = catalog
            .partition_of(stream)
            .map_or((versioned.as_deref().unwrap_or(stream), 0), |(topic, partition)| {
                (&topic.name, partition)
            });
        add(&mut topics, topic, partition);
    }
    topics
}
