//! ListGroups, DescribeGroups and DeleteGroups. A named consumer appears as a group without members.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka::messages::{
    DeleteGroups, DeleteGroupsResponse, DescribeGroups, DescribeGroupsResponse, DescribedGroup, DescribedMember,
    ListGroupsResponse,
};
use machine::kafka::{Code, Group, GroupStep, Phase};

use super::connection::Connection;
use super::coordinator::as_coordinator;
use super::{Broker, distinct};

impl Broker {
    pub(super) fn group(&self, name: &str) -> Option<Arc<Group>> {
        let named = || self.cluster.consumers().named(name).next().map(|_| Arc::default());
        self.topics.state().1.groups.get(name).cloned().or_else(named)
    }
}

impl Connection {
    /// Lists groups only on the coordinator, because clients query every node and concatenate the results.
    pub(super) async fn list_groups(&self) -> ListGroupsResponse {
        let mut groups = BTreeMap::new();
        if self.broker.ensure_coordinator().await.is_ok() {
            let consumers = self.broker.cluster.consumers();
            groups.extend(consumers.iter().map(|(_, name, _)| (name.to_owned(), String::new())));
            for (name, group) in self.broker.topics.state().1.groups.iter() {
                groups.insert(name.clone(), group.protocol_type.clone());
            }
        }
        ListGroupsResponse {
            groups: groups.into_iter().collect(),
            ..Default::default()
        }
    }

    pub(super) async fn describe_groups(&self, request: DescribeGroups) -> DescribeGroupsResponse {
        let code = Code::of(&self.broker.fresh().await.map_err(as_coordinator));
        let groups = distinct(request.groups)
            .into_iter()
            .map(|name| match self.broker.group(&name) {
                Some(group) if code == Code::NONE => describe(name, &group),
                Some(_) | None => DescribedGroup {
                    code,
                    group: name,
                    state: "Dead".to_owned(),
                    ..Default::default()
                },
            });
        DescribeGroupsResponse {
            throttle_ms: 0,
            groups: groups.collect(),
        }
    }

    pub(super) async fn delete_groups(&self, request: DeleteGroups) -> DeleteGroupsResponse {
        let mut response = DeleteGroupsResponse::default();
        for name in request.groups {
            let code = Code::of(&self.step(&name, GroupStep::Delete).await);
            response.groups.push((name, code));
        }
        response
    }
}

fn describe(name: String, group: &Group) -> DescribedGroup {
    let state = match group.phase {
        Phase::Empty => "Empty",
        Phase::Gathering | Phase::Joining => "PreparingRebalance",
        Phase::Assigning => "CompletingRebalance",
        Phase::Stable => "Stable",
    };
    let members = group.members.iter().map(|(id, member)| DescribedMember {
        member: id.clone(),
        instance: member.instance.clone(),
        client: member.client.clone(),
        host: member.host.clone(),
        subscription: member.subscription(&group.protocol).cloned().unwrap_or_default(),
        assignment: member.assignment.clone(),
    });
    DescribedGroup {
        group: name,
        state: state.to_owned(),
        protocol_type: group.protocol_type.clone(),
        protocol: group.protocol.clone(),
        members: members.collect(),
        ..Default::default()
    }
}
