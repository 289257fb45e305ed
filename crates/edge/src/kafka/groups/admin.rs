//! ListGroups, DescribeGroups and DeleteGroups. A named consumer appears as a group without members.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka::Header;
use kafka::messages::{
    DeleteGroups, DeleteGroupsResponse, DescribeGroups, DescribeGroupsResponse, DescribedGroup, DescribedMember,
    ListGroups, ListGroupsResponse, ListedGroup,
};
use machine::kafka::{Code, Group, GroupStep, Phase};
use machine::{Acl, AclResource};

use super::consumer_describe;
use super::coordinator::as_coordinator;
use crate::kafka::connection::Connection;
use crate::kafka::{Broker, distinct};

/// The types of groups, which are named after their protocols.
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const STATES: [&str; 5] = [
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Reconciling",
    "Stable",
];
/// The first version of DescribeGroups that returns an error for an unknown group.
const NOT_FOUND_SINCE: i16 = 6;

impl Broker {
    pub(in crate::kafka) fn group(&self, name: &str) -> Option<Arc<Group>> {
        let named = || self.cluster.consumers().named(name).next().map(|_| Arc::default());
        self.topics.state().1.groups.get(name).cloned().or_else(named)
    }
}

impl Connection {
    pub(in crate::kafka) async fn list_groups(&self, request: ListGroups) -> ListGroupsResponse {
        let lists = self.broker.lists_as_coordinator().await;
        let passes = |filter: &[String], value: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
        };
        let mut groups = BTreeMap::new();
        let state = self.broker.topics.state().1;
        if lists == Ok(true) {
            let (consumers, empty) = (self.broker.cluster.consumers(), Arc::<Group>::default());
            groups.extend(consumers.iter().map(|(_, name, _)| (name.to_owned(), empty.clone())));
            groups.extend(state.groups.iter().map(|(name, group)| (name.clone(), group.clone())));
        }
        let states = Vec::from_iter(STATES.into_iter().filter(|state| passes(&request.states, state)));
        let types = Vec::from_iter(
            [CLASSIC, CONSUMER]
                .into_iter()
                .filter(|name| passes(&request.types, name)),
        );
        let sees_all = self.may_describe(AclResource::Cluster, Acl::CLUSTER);
        groups.retain(|name, _| sees_all || self.may_describe(AclResource::Group, name));
        let listed = groups.into_iter().filter_map(|(name, group)| {
            let (group_type, state) = match state.consumer_groups.get(&name) {
                Some(group) => (CONSUMER, consumer_describe::state_of(group)),
                None => (CLASSIC, state_of(group.phase)),
            };
            (types.contains(&group_type) && states.contains(&state)).then(|| ListedGroup {
                group: name,
                protocol_type: group.protocol_type.clone(),
                state: state.to_owned(),
                group_type: group_type.to_owned(),
            })
        });
        ListGroupsResponse {
            throttle_ms: 0,
            code: Code::of(&lists),
            groups: listed.collect(),
        }
    }

    pub(in crate::kafka) async fn describe_groups(
        &self,
        header: &Header,
        request: DescribeGroups,
    ) -> DescribeGroupsResponse {
        let fresh = self.broker.fresh().await.map_err(as_coordinator);
        let groups = distinct(request.groups).into_iter().map(|name| {
            let fresh = fresh.clone().and(self.require_describe(AclResource::Group, &name));
            let is_classic = !self.broker.topics.state().1.consumer_groups.contains_key(&name);
            let mut described = match self.broker.group(&name) {
                Some(group) if fresh.is_ok() && is_classic => describe(&group),
                Some(_) | None => DescribedGroup {
                    code: Code::of(&fresh),
                    state: "Dead".to_owned(),
                    ..Default::default()
                },
            };
            if described.state == "Dead" && fresh.is_ok() && header.version >= NOT_FOUND_SINCE {
                described.code = Code::GROUP_ID_NOT_FOUND;
                described.message = Some("the group does not exist, or uses the consumer protocol".into());
            }
            if request.with_operations {
                described.operations = self.authorized_operations(AclResource::Group, &name);
            }
            described.group = name;
            described
        });
        DescribeGroupsResponse {
            throttle_ms: 0,
            groups: groups.collect(),
        }
    }

    pub(in crate::kafka) async fn delete_groups(&self, request: DeleteGroups) -> DeleteGroupsResponse {
        let mut response = DeleteGroupsResponse::default();
        for name in request.groups {
            let code = Code::of(&self.step(&name, GroupStep::Delete).await);
            response.groups.push((name, code));
        }
        response
    }
}

fn state_of(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Gathering | Phase::Joining => "PreparingRebalance",
        Phase::Assigning => "CompletingRebalance",
        Phase::Stable => "Stable",
    }
}

fn describe(group: &Group) -> DescribedGroup {
    let members = group.members.iter().map(|(id, member)| DescribedMember {
        member: id.clone(),
        instance: member.instance.clone(),
        client: member.client.clone(),
        host: member.host.clone(),
        subscription: member.subscription(&group.protocol).cloned().unwrap_or_default(),
        assignment: member.assignment.clone(),
    });
    DescribedGroup {
        state: state_of(group.phase).to_owned(),
        protocol_type: group.protocol_type.clone(),
        protocol: group.protocol.clone(),
        members: members.collect(),
        ..Default::default()
    }
}
