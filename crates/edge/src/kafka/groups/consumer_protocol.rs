//! ConsumerGroupHeartbeat: the group membership protocol of KIP-848.

use std::sync::Arc;
use std::time::Duration;

use kafka::messages::{ConsumerGroupHeartbeat, ConsumerGroupHeartbeatResponse, MemberAssignment};
use kafka::{Header, Nested, Uuid};
use machine::kafka::{
    Assignor, Code, ConsumerHeartbeat, ConsumerMember, GroupStep, KafkaError, MemberProfile, PartitionId,
    SubscribedTopic,
};
use machine::limits::NAME_BYTES_MAX;
use machine::{AclResource, Catalog, Feature};

use super::consumer_timers::session_timeout;
use super::coordinator::as_coordinator;
use super::membership::identity;
use crate::kafka::connection::Connection;
use crate::kafka::topic_ids::id_of_topic;

/// The member epochs that have a special meaning.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const SUSPEND: i32 = -2;
/// The rebalance timeout of a heartbeat that does not change it.
const UNCHANGED: i32 = -1;
/// The maximum size of a member id, which is a part of a row's key.
const MEMBER_ID_BYTES_MAX: usize = 255;
/// The heartbeat interval, which also bounds the time until a member learns of a rebalance.
const INTERVAL: Duration = Duration::from_secs(3);
/// The heartbeat interval of a member that waits for others to release its partitions. It cannot be much shorter, because
/// librdkafka also uses it as the timeout of the next heartbeat.
const WAITING_INTERVAL: Duration = Duration::from_millis(1500);

impl Connection {
    pub(in crate::kafka) async fn consumer_heartbeat(
        &self,
        header: &Header,
        request: ConsumerGroupHeartbeat,
    ) -> ConsumerGroupHeartbeatResponse {
        let response = self.try_consumer_heartbeat(header, request).await;
        response.unwrap_or_else(|error| self.reject_heartbeat(error))
    }

    /// Rejects a share consumer. If the API were not advertised, librdkafka would wait for it without an error.
    pub(in crate::kafka) fn reject_share_group(&self) -> ConsumerGroupHeartbeatResponse {
        let reason = "share groups are not supported: use a consumer group";
        self.reject_heartbeat(Code::UNSUPPORTED_VERSION.with_reason(reason))
    }

    fn reject_heartbeat(&self, error: KafkaError) -> ConsumerGroupHeartbeatResponse {
        if let Some(reason) = &error.reason {
            self.broker.log_rejected(self.transport.peer, reason);
        }
        ConsumerGroupHeartbeatResponse {
            outcome: Err::<(), _>(error).into(),
            ..Default::default()
        }
    }

    async fn try_consumer_heartbeat(
        &self,
        header: &Header,
        mut request: ConsumerGroupHeartbeat,
    ) -> Result<ConsumerGroupHeartbeatResponse, KafkaError> {
        let broker = &self.broker;
        broker.ensure_coordinator().await?;
        // A partitioned coordinator must redirect its members before the new coordinator evicts them.
        let catalog = broker.fresh().await.map_err(as_coordinator)?;
        if !catalog.has(Feature::ConsumerProtocol) {
            let reason = "group.protocol=consumer requires cluster level 5: see `seachange level`, or set group.protocol=classic";
            return Err(Code::UNSUPPORTED_VERSION.with_reason(reason));
        }
        self.require_group(&request.group)?;
        for topic in request.topics.iter().flatten() {
            self.require_describe(AclResource::Topic, topic)?;
        }
        if request.member.is_empty() && request.member_epoch == JOIN && header.version == 0 {
            request.member = format!("{:016x}", broker.environment.chance.next_u64());
        }
        validate(&request).map_err(|reason| Code::INVALID_REQUEST.with_reason(reason))?;
        if request.member_epoch < JOIN {
            return self.leave_consumer_group(request).await;
        }
        let before = broker.consumer(&request.group, &request.member);
        let heartbeat = self.complete(header, &request, before.as_deref(), &catalog).await?;
        let needs_entry = broker.topics.state().1.is_changed_by(&request.group, &heartbeat)?;
        broker.record_consumer_heartbeat(&request.group, &request.member);
        if needs_entry {
            self.step(&request.group, GroupStep::Heartbeat { heartbeat }).await?;
            broker.fresh().await.map_err(as_coordinator)?;
        }
        let member = broker.consumer(&request.group, &request.member);
        let member = member.ok_or(Code::UNKNOWN_MEMBER_ID)?;
        Ok(response(request, &member, session_timeout(&catalog)))
    }

    async fn leave_consumer_group(
        &self,
        request: ConsumerGroupHeartbeat,
    ) -> Result<ConsumerGroupHeartbeatResponse, KafkaError> {
        // `GroupStep::Leave` would also remove a member of the classic protocol.
        let groups = self.broker.topics.state().1.consumer_groups;
        let group = groups.get(&request.group).ok_or(Code::UNKNOWN_MEMBER_ID)?;
        group.member(&request.member, &request.instance)?;
        self.broker.record_consumer_heartbeat(&request.group, &request.member);
        let id = request.member.clone();
        let step = match request.instance {
            Some(instance) if request.member_epoch == SUSPEND => GroupStep::Suspend { id, instance },
            instance => GroupStep::Leave { id, instance },
        };
        self.step(&request.group, step).await?;
        Ok(ConsumerGroupHeartbeatResponse {
            member: Some(request.member),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }

    /// Adds the fields that the client has omitted, and describes the subscribed topics.
    async fn complete(
        &self,
        header: &Header,
        request: &ConsumerGroupHeartbeat,
        member: Option<&ConsumerMember>,
        catalog: &Arc<Catalog>,
    ) -> Result<ConsumerHeartbeat, KafkaError> {
        let member = member.filter(|_| request.member_epoch != JOIN);
        let mut profile = member.map(|member| member.profile.clone()).unwrap_or_default();
        update_profile(&mut profile, request)?;
        header.client[..header.client.floor_char_boundary(NAME_BYTES_MAX)].clone_into(&mut profile.client);
        profile.host = format!("/{}", self.client.host);
        profile.matched.clear();
        if !profile.pattern.is_empty() {
            let matching = self.broker.topics_matching(catalog, &profile.pattern).await?;
            let listed = matching.iter().filter(|name| catalog.lists_topic(self.caller(), name));
            profile.matched.extend(listed.cloned());
        }
        let by = identity(request.member.clone(), request.instance.clone(), request.member_epoch);
        let mut heartbeat = ConsumerHeartbeat::new(by, profile);
        let topics = heartbeat.profile.subscribed().filter_map(|name| {
            let id = u128::from_be_bytes(id_of_topic(catalog, name)?.0);
            Some((
                name.clone(),
                SubscribedTopic::new(id, catalog.source(name)?.partitions()),
            ))
        });
        heartbeat.topics = topics.collect();
        heartbeat.owned = request.partitions.as_deref().map(|topics| flatten(topics).collect());
        // librdkafka repeats its join request, with no partitions, until it adopts an assignment. It can do so before
        // the response arrives, so this request releases only the partitions that the client was already told to release.
        if is_full(request) && member.is_some_and(|member| member.revoking.is_empty()) {
            heartbeat.owned.take_if(|owned| owned.is_empty());
        }
        Ok(heartbeat)
    }
}

fn validate(request: &ConsumerGroupHeartbeat) -> Result<(), &'static str> {
    let is_joining = request.member_epoch == JOIN;
    let is_empty = |text: &Option<String>| text.as_ref().is_some_and(String::is_empty);
    let problem = if request.group.is_empty() || request.member.is_empty() || is_empty(&request.instance) {
        "the group id, the member id and the instance id must not be empty"
    } else if request.member.len() > MEMBER_ID_BYTES_MAX {
        "the member id is longer than 255 bytes"
    } else if request.member_epoch < LEAVE && (request.member_epoch != SUSPEND || request.instance.is_none()) {
        "the member epoch must be at least -1, or -2 for a static member"
    } else if request.rebalance_ms < UNCHANGED || (is_joining && request.rebalance_ms == UNCHANGED) {
        "the rebalance timeout is missing or negative"
    } else if is_joining && request.topics.is_none() && request.topic_pattern.is_none() {
        "a member that joins must subscribe to topics or to a pattern"
    } else if is_joining && request.partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
        "a member that joins must report that it owns no partitions"
    } else {
        return Ok(());
    };
    Err(problem)
}

/// Returns whether a request has all fields, as it does when the client joins and after an error.
fn is_full(request: &ConsumerGroupHeartbeat) -> bool {
    request.rebalance_ms != UNCHANGED && request.partitions.is_some()
}

fn update_profile(profile: &mut MemberProfile, request: &ConsumerGroupHeartbeat) -> Result<(), KafkaError> {
    if let Some(name) = &request.assignor {
        let unsupported = || {
            let reason = format!("assignor {name:?} is not supported: set group.remote.assignor to uniform or range");
            Code::UNSUPPORTED_ASSIGNOR.with_reason(reason)
        };
        profile.assignor = Some(Assignor::named(name).ok_or_else(unsupported)?);
    }
    if let Some(topics) = &request.topics {
        profile.topics = topics.iter().cloned().collect();
    }
    if let Some(pattern) = &request.topic_pattern {
        profile.pattern.clone_from(pattern);
    }
    if request.rack.is_some() {
        profile.rack.clone_from(&request.rack);
    }
    profile.rebalance_ms = request.rebalance_ms.try_into().unwrap_or(profile.rebalance_ms);
    Ok(())
}

fn response(
    request: ConsumerGroupHeartbeat,
    member: &ConsumerMember,
    session: Duration,
) -> ConsumerGroupHeartbeatResponse {
    let epoch = member.epoch.cast_signed();
    // A changed assignment has a new epoch, or partitions to release.
    let needs_assignment = is_full(&request) || request.member_epoch != epoch || !member.revoking.is_empty();
    let assignment = needs_assignment.then(|| MemberAssignment {
        topics: by_topic(member.assigned.keys()),
    });
    let is_waiting = member.revoking.is_empty() && !member.is_reconciled();
    let interval = if is_waiting { WAITING_INTERVAL } else { INTERVAL };
    ConsumerGroupHeartbeatResponse {
        member: Some(request.member),
        member_epoch: epoch,
        interval_ms: interval.min(session / 3).as_millis() as i32,
        assignment: assignment.map(Nested),
        ..Default::default()
    }
}

fn flatten(topics: &[(Uuid, Vec<u32>)]) -> impl Iterator<Item = PartitionId> {
    topics.iter().flat_map(|(id, partitions)| {
        let id = u128::from_be_bytes(id.0);
        partitions.iter().map(move |partition| (id, *partition))
    })
}

/// Groups partitions, which must be in order, by topic.
pub(super) fn by_topic<'p>(partitions: impl Iterator<Item = &'p PartitionId>) -> Vec<(Uuid, Vec<u32>)> {
    let mut topics = Vec::new();
    for (id, partition) in partitions {
        crate::kafka::add(&mut topics, &Uuid(id.to_be_bytes()), *partition);
    }
    topics
}
