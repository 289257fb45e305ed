//! ConsumerGroupDescribe: the members and assignments of groups that use the consumer protocol.

use std::collections::BTreeMap;

use kafka::messages::{
    AssignedTopic, ConsumerGroupDescribe, ConsumerGroupDescribeResponse, DescribedAssignment, DescribedConsumer,
    DescribedConsumerGroup,
};
use kafka::{Nested, Uuid};
use machine::AclResource;
use machine::kafka::{Code, ConsumerGroup, KafkaError};

use super::consumer_protocol::by_topic;
use super::coordinator::as_coordinator;
use crate::kafka::connection::Connection;
use crate::kafka::{distinct, yield_now};

/// The member type of the consumer protocol (KIP-1099).
const CONSUMER_MEMBER: i8 = 1;
/// The member epoch of a static member that has stopped.
const SUSPENDED: i32 = -2;

impl Connection {
    pub(in crate::kafka) async fn describe_consumer_groups(
        &self,
        request: ConsumerGroupDescribe,
    ) -> ConsumerGroupDescribeResponse {
        let fresh = self.broker.fresh().await.map_err(as_coordinator);
        let mut response = ConsumerGroupDescribeResponse::default();
        for name in distinct(request.groups) {
            // A small request can name many large groups.
            yield_now().await;
            let described = fresh.clone().and_then(|_| self.describe_consumer_group(&name));
            let mut described = described.unwrap_or_else(|error| DescribedConsumerGroup {
                outcome: Err::<(), _>(error).into(),
                ..Default::default()
            });
            if request.with_operations && described.outcome.code == Code::NONE {
                described.operations = self.authorized_operations(AclResource::Group, &name);
            }
            described.group = name;
            response.groups.push(described);
        }
        response
    }

    fn describe_consumer_group(&self, name: &str) -> Result<DescribedConsumerGroup, KafkaError> {
        self.require_describe(AclResource::Group, name)?;
        let groups = self.broker.topics.state().1.consumer_groups;
        // After this error, clients try DescribeGroups.
        let missing = || Code::GROUP_ID_NOT_FOUND.with_reason("the group does not exist, or uses the classic protocol");
        let group = groups.get(name).ok_or_else(missing)?;
        let mut topics = group.topics.keys();
        if !topics.all(|topic| self.may_describe(AclResource::Topic, topic)) {
            let reason = "the group consumes a topic that the client may not describe";
            return Err(Code::TOPIC_AUTHORIZATION_FAILED.with_reason(reason));
        }
        Ok(describe(group))
    }
}

/// Returns Kafka's name of the group's state.
pub(super) fn state_of(group: &ConsumerGroup) -> &'static str {
    if group.members.is_empty() {
        "Empty"
    } else if group.is_stable() {
        "Stable"
    } else {
        "Reconciling"
    }
}

fn describe(group: &ConsumerGroup) -> DescribedConsumerGroup {
    let names = group
        .topics
        .iter()
        .map(|(name, topic)| (Uuid(topic.id.to_be_bytes()), name));
    let names: BTreeMap<_, _> = names.collect();
    let assignment = |topics: Vec<(Uuid, Vec<u32>)>| {
        let topics = topics.into_iter().filter_map(|(id, partitions)| {
            let name = (*names.get(&id)?).clone();
            Some(AssignedTopic { id, name, partitions })
        });
        Nested(DescribedAssignment {
            topics: topics.collect(),
        })
    };
    let members = group.members.iter().map(|(id, member)| DescribedConsumer {
        member: id.clone(),
        instance: member.instance.clone(),
        rack: member.profile.rack.clone(),
        member_epoch: if member.is_suspended {
            SUSPENDED
        } else {
            member.epoch.cast_signed()
        },
        client: member.profile.client.clone(),
        host: member.profile.host.clone(),
        topics: member.profile.topics.iter().cloned().collect(),
        topic_pattern: Some(member.profile.pattern.clone()),
        assignment: assignment(by_topic(member.assigned.keys())),
        target: assignment(by_topic(member.target.iter())),
        member_type: CONSUMER_MEMBER,
    });
    DescribedConsumerGroup {
        state: state_of(group).to_owned(),
        epoch: group.epoch.cast_signed(),
        assignment_epoch: group.epoch.cast_signed(),
        assignor: group.assignor.name().to_owned(),
        members: members.collect(),
        ..Default::default()
    }
}
