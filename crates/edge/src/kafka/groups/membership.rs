//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the consumer group membership protocol.

use kafka::Header;
use kafka::limits::SESSION_MS;
use kafka::messages::{
    Heartbeat, HeartbeatResponse, JoinGroup, JoinGroupResponse, JoinedMember, LeaveGroup, LeaveGroupResponse,
    LeftMember, SyncGroup, SyncGroupResponse,
};
use machine::kafka::{Code, Group, GroupStep, Identity, KafkaError, Member, Phase};
use machine::limits::NAME_BYTES_MAX;

use crate::kafka::connection::Connection;

/// The maximum number of issued but unused member ids per connection.
const OFFERED_MAX: usize = 16;

pub(in crate::kafka) fn identity(id: String, instance: Option<String>, generation: i32) -> Identity {
    Identity {
        id,
        instance,
        generation: generation as u32,
    }
}

impl Connection {
    pub(in crate::kafka) async fn join_group(&mut self, header: &Header, mut request: JoinGroup) -> JoinGroupResponse {
        let requested_member = request.member.clone();
        let (code, member) = match self.join(header, &mut request).await.map_err(|error| error.code) {
            Ok(response) => return response,
            Err(code @ Code::MEMBER_ID_REQUIRED) => (code, request.member),
            Err(code) => (code, requested_member),
        };
        JoinGroupResponse {
            code,
            member,
            ..Default::default()
        }
    }

    async fn join(&mut self, header: &Header, request: &mut JoinGroup) -> Result<JoinGroupResponse, KafkaError> {
        self.require_group(&request.group)?;
        self.broker.ensure_coordinator().await?;
        if !SESSION_MS.contains(&request.session_ms) {
            return Err(Code::INVALID_SESSION_TIMEOUT.into());
        }
        let client = &header.client[..header.client.floor_char_boundary(NAME_BYTES_MAX)];
        let is_new = request.member.is_empty() || self.offered.contains(&request.member);
        self.offered.retain(|offered| *offered != request.member);
        if request.member.is_empty() {
            request.member = format!("{client}-{:016x}", self.broker.environment.chance.next_u64());
            // Make the client rejoin with a known id, so that a lost response does not leave a duplicate member
            // (KIP-394).
            if header.version >= 4 && request.instance.is_none() {
                self.offered.push_front(request.member.clone());
                self.offered.truncate(OFFERED_MAX);
                return Err(Code::MEMBER_ID_REQUIRED.into());
            }
        }
        let member = Member {
            instance: request.instance.clone(),
            client: client.to_owned(),
            host: format!("/{}", self.client.host),
            session_ms: request.session_ms,
            rebalance_ms: request.rebalance_ms.try_into().unwrap_or(request.session_ms),
            protocols: std::mem::take(&mut request.protocols),
            ..Member::default()
        };
        let (id, protocol_type) = (&request.member, request.protocol_type.clone());
        let join = GroupStep::Join {
            id: id.clone(),
            is_new,
            protocol_type,
            member,
        };
        loop {
            let generation = self.step(&request.group, join.clone()).await?;
            let has_started = |group: &Group| {
                group.member(id, &request.instance)?;
                let has_started = u64::from(group.generation) >= generation;
                Ok(has_started.then(|| (!group.is_joining()).then(|| joined(group, id))))
            };
            // `None` means that the next rebalance has already started, so the loop joins that one.
            if let Some(response) = self.broker.watch(&request.group, id, has_started).await? {
                return Ok(response);
            }
        }
    }

    pub(in crate::kafka) async fn sync_group(&self, request: SyncGroup) -> SyncGroupResponse {
        self.sync(request).await.unwrap_or_else(|error| SyncGroupResponse {
            code: error.code,
            ..Default::default()
        })
    }

    async fn sync(&self, request: SyncGroup) -> Result<SyncGroupResponse, KafkaError> {
        self.require_group(&request.group)?;
        let who = identity(request.member, request.instance, request.generation);
        let assigns = |group: &Group| Ok(Some(group.phase == Phase::Assigning && group.leader == who.id));
        if self.broker.watch(&request.group, &who.id, assigns).await? {
            let assignments = request.assignments.into_iter().collect();
            let by = who.clone();
            self.step(&request.group, GroupStep::Assign { by, assignments }).await?;
        }
        let assigned = |group: &Group| {
            let member = settled(group, &who)?;
            let differs = |presented: &Option<String>, own| presented.as_ref().is_some_and(|it| it != own);
            if differs(&request.protocol_type, &group.protocol_type) || differs(&request.protocol, &group.protocol) {
                return Err(Code::INCONSISTENT_GROUP_PROTOCOL);
            }
            Ok((group.phase == Phase::Stable).then(|| SyncGroupResponse {
                protocol_type: Some(group.protocol_type.clone()),
                protocol: Some(group.protocol.clone()),
                assignment: member.assignment.clone(),
                ..Default::default()
            }))
        };
        self.broker.watch(&request.group, &who.id, assigned).await
    }

    pub(in crate::kafka) async fn heartbeat(&self, request: Heartbeat) -> HeartbeatResponse {
        let who = identity(request.member, request.instance, request.generation);
        let heard = async {
            self.require_group(&request.group)?;
            // A partitioned coordinator must redirect its members before the new coordinator evicts them.
            self.broker.fresh().await.map_err(super::coordinator::as_coordinator)?;
            self.broker
                .watch(&request.group, &who.id, |group| settled(group, &who).map(|_| Some(())))
                .await
        };
        HeartbeatResponse {
            throttle_ms: 0,
            code: Code::of(&heard.await),
        }
    }

    pub(in crate::kafka) async fn leave_group(&self, request: LeaveGroup) -> LeaveGroupResponse {
        let mut response = LeaveGroupResponse::default();
        if request.members.is_empty() {
            let leave = GroupStep::Leave {
                id: request.member,
                instance: None,
            };
            response.code = Code::of(&self.step(&request.group, leave).await);
        }
        for leaving in request.members {
            let leave = GroupStep::Leave {
                id: leaving.member.clone(),
                instance: leaving.instance.clone(),
            };
            match Code::of(&self.step(&request.group, leave).await) {
                code @ (Code::NONE | Code::UNKNOWN_MEMBER_ID | Code::FENCED_INSTANCE_ID) => {
                    let (member, instance) = (leaving.member, leaving.instance);
                    response.members.push(LeftMember { member, instance, code });
                }
                code => {
                    return LeaveGroupResponse {
                        code,
                        ..Default::default()
                    };
                }
            }
        }
        response
    }
}

/// Returns the member if it belongs to the current generation and does not need to rejoin.
fn settled<'g>(group: &'g Group, who: &Identity) -> Result<&'g Member, Code> {
    let member = group.current(who)?;
    if group.is_joining() {
        Err(Code::REBALANCE_IN_PROGRESS)
    } else {
        Ok(member)
    }
}

/// Builds a JoinGroup response. Only the group leader receives the member list.
fn joined(group: &Group, id: &str) -> JoinGroupResponse {
    let members = group
        .members
        .iter()
        .filter(|_| id == group.leader)
        .map(|(id, member)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            subscription: member.subscription(&group.protocol).cloned().unwrap_or_default(),
        });
    JoinGroupResponse {
        generation: group.generation as i32,
        protocol_type: Some(group.protocol_type.clone()),
        protocol: group.protocol.clone(),
        // A static leader that has restarted retains the group's assignments.
        skips_assignment: id == group.leader && group.phase == Phase::Stable,
        leader: group.leader.clone(),
        member: id.to_owned(),
        members: members.collect(),
        ..Default::default()
    }
}
