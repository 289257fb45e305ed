//! Consumer group membership, using Kafka's classic protocol. A generation begins when all members have joined, and one
//! of them then assigns the partitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::code::Code;
use crate::{TimeMs, numbered, record};

/// A consumer group. Its offsets are the named consumers that have the group's name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// The group's phase in the rebalance protocol.
    pub phase: Phase,
    /// The number of rebalances so far.
    pub generation: u32,
    /// The type of the members, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The assignment protocol that the members have agreed on.
    pub protocol: String,
    /// The id of the member that assigns partitions.
    pub leader: String,
    /// The members, by id.
    pub members: BTreeMap<String, Member>,
    /// The metadata that was committed with the offsets, by stream.
    pub metadata: BTreeMap<String, String>,
    /// The application streams in which the group created its named consumer. Those consumers expire with the group.
    pub(crate) issued: BTreeSet<String>,
    /// The log time of the group's last change, such as a member joining or leaving.
    pub(crate) changed: TimeMs,
    /// The log time of the next expiry check.
    pub(crate) due: TimeMs,
}
record!(Group {
    phase,
    generation,
    protocol_type,
    protocol,
    leader,
    members,
    metadata,
    issued,
    changed,
    due
});

/// The phase of a group in the rebalance protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    /// The group has no members.
    #[default]
    Empty,
    /// The first member has joined. The group waits briefly for others that start at the same time.
    Gathering,
    /// The group waits for all members to rejoin.
    Joining,
    /// The group waits for its leader's assignments.
    Assigning,
    /// Each member has its assignment.
    Stable,
}
numbered!(Phase { Empty = 1, Gathering = 2, Joining = 3, Assigning = 4, Stable = 5 });

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// The instance id of a static member, which retains its assignment across a restart.
    pub instance: Option<String>,
    /// The client id, for display only.
    pub client: String,
    /// The client's host, for display only.
    pub host: String,
    /// The session timeout: the maximum time without a heartbeat.
    pub session_ms: u32,
    /// The rebalance timeout: the maximum time to rejoin.
    pub rebalance_ms: u32,
    /// The supported protocols in order of preference, each with its subscription.
    pub protocols: Vec<(String, Bytes)>,
    /// The assignment from the group's leader.
    pub assignment: Bytes,
    /// Whether the member has joined and is waiting for the next generation.
    pub has_joined: bool,
}
record!(Member {
    instance,
    client,
    host,
    session_ms,
    rebalance_ms,
    protocols,
    assignment,
    has_joined
});

impl Member {
    /// Returns the member's subscription for `protocol`, if it supports that protocol.
    #[must_use]
    pub fn subscription(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols
            .iter()
            .find(|(name, _)| name == protocol)
            .map(|(_, bytes)| bytes)
    }

    /// Returns the topics in a consumer's subscription, or `None` if it is malformed. The rest of a subscription, such as
    /// the partitions that the consumer owns, changes with every restart.
    fn topics(&self, protocol: &str) -> Option<BTreeSet<&[u8]>> {
        let after_version = self.subscription(protocol)?.get(2..)?;
        let (count, mut rest) = after_version.split_first_chunk()?;
        let topics = (0..u32::from_be_bytes(*count)).map(|_| {
            let (length, after) = rest.split_first_chunk()?;
            let (topic, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
            rest = after;
            Some(topic)
        });
        topics.collect()
    }
}

/// The identity that a client presents as a group member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The member's id.
    pub id: String,
    /// See [`Member::instance`].
    pub instance: Option<String>,
    /// The generation that the client believes to be current.
    pub generation: u32,
}
record!(Identity {
    id,
    instance,
    generation
});

impl Group {
    /// Returns whether the group is waiting for members to join.
    #[must_use]
    pub fn is_joining(&self) -> bool {
        matches!(self.phase, Phase::Gathering | Phase::Joining)
    }

    /// Returns the member with the given id.
    ///
    /// # Errors
    /// Fails if the member does not exist, or if another process has taken over its instance id.
    pub fn member(&self, id: &str, instance: &Option<String>) -> Result<&Member, Code> {
        match self.holder(instance) {
            Some(holder) if holder != id => Err(Code::FENCED_INSTANCE_ID),
            Some(_) | None => self.members.get(id).ok_or(Code::UNKNOWN_MEMBER_ID),
        }
    }

    /// Returns the member, if its generation is the current one.
    ///
    /// # Errors
    /// Fails like [`Group::member`], or if the member presents a different generation.
    pub fn current(&self, who: &Identity) -> Result<&Member, Code> {
        let member = self.member(&who.id, &who.instance)?;
        (who.generation == self.generation)
            .then_some(member)
            .ok_or(Code::ILLEGAL_GENERATION)
    }

    fn holder(&self, instance: &Option<String>) -> Option<&String> {
        instance.as_ref()?;
        self.members
            .iter()
            .find(|(_, member)| member.instance == *instance)
            .map(|(id, _)| id)
    }

    pub(crate) fn join(
        &mut self,
        id: String,
        is_new: bool,
        protocol_type: String,
        mut member: Member,
        compares_topics: bool,
    ) -> Result<(), Code> {
        if !is_new {
            self.member(&id, &member.instance)?;
        }
        let id_before = self.holder(&member.instance).unwrap_or(&id).clone();
        let before = self.members.remove(&id_before);
        let is_other_type = !self.members.is_empty() && protocol_type != self.protocol_type;
        if protocol_type.is_empty() || is_other_type || self.preferred(&member).is_none() {
            return Err(Code::INCONSISTENT_GROUP_PROTOCOL);
        }
        let changes_nothing = before.as_ref().is_some_and(|before| match self.phase {
            // A static member was restarted.
            Phase::Stable if id != id_before => {
                let is_consumer = compares_topics && protocol_type == "consumer";
                member.subscription(&self.protocol).is_some()
                    && (!is_consumer || before.topics(&self.protocol) == member.topics(&self.protocol))
            }
            // The leader rejoins to trigger a reassignment. Any other member rejoins because it lost a response.
            Phase::Stable => before.protocols == member.protocols && id != self.leader,
            Phase::Assigning => before.protocols == member.protocols && id == id_before,
            Phase::Empty | Phase::Gathering | Phase::Joining => false,
        });
        if self.leader == id_before || self.members.is_empty() {
            self.leader.clone_from(&id);
        }
        member.assignment = before.map(|before| before.assignment).unwrap_or_default();
        member.has_joined = !changes_nothing;
        self.protocol_type = protocol_type;
        self.members.insert(id, member);
        if !changes_nothing {
            self.rebalance();
        }
        Ok(())
    }

    pub(crate) fn assign(&mut self, by: &Identity, mut assignments: BTreeMap<String, Bytes>) -> Result<(), Code> {
        self.current(by)?;
        if self.phase == Phase::Assigning && by.id == self.leader {
            for (id, member) in &mut self.members {
                member.assignment = assignments.remove(id).unwrap_or_default();
            }
            self.phase = Phase::Stable;
        }
        Ok(())
    }

    pub(crate) fn leave(&mut self, id: String, instance: &Option<String>) -> Result<(), Code> {
        let id = self.holder(instance).filter(|_| id.is_empty()).cloned().unwrap_or(id);
        self.member(&id, instance)?;
        self.evict(&[id]);
        Ok(())
    }

    pub(crate) fn evict(&mut self, members: &[String]) {
        if members.iter().filter_map(|id| self.members.remove(id)).count() > 0 {
            self.rebalance();
        }
    }

    /// Ends the join phase and removes the members that have not joined. If any member has joined, static members are
    /// retained until their session expires.
    pub(crate) fn settle(&mut self, generation: u32) {
        if self.is_joining() && self.generation == generation {
            let has_any = self.members.values().any(|member| member.has_joined);
            self.members
                .retain(|_, member| member.has_joined || (has_any && member.instance.is_some()));
            self.begin_generation();
        }
    }

    fn rebalance(&mut self) {
        match self.phase {
            Phase::Empty | Phase::Gathering if !self.members.is_empty() => self.phase = Phase::Gathering,
            _ if self.members.values().all(|member| member.has_joined) => self.begin_generation(),
            _ => self.phase = Phase::Joining,
        }
    }

    fn begin_generation(&mut self) {
        self.generation = self.generation.saturating_add(1);
        let mut votes = BTreeMap::<&str, usize>::new();
        for protocol in self.members.values().filter_map(|member| self.preferred(member)) {
            *votes.entry(protocol).or_default() += 1;
        }
        let winner = votes.into_iter().max_by_key(|(_, votes)| *votes);
        self.protocol = winner.map(|(protocol, _)| protocol.to_owned()).unwrap_or_default();
        if !self.members.get(&self.leader).is_some_and(|leader| leader.has_joined) {
            let first = self.members.iter().find(|(_, member)| member.has_joined);
            self.leader = first.map(|(id, _)| id.clone()).unwrap_or_default();
        }
        for member in self.members.values_mut() {
            (member.has_joined, member.assignment) = (false, Bytes::new());
        }
        self.phase = if self.members.is_empty() {
            Phase::Empty
        } else {
            Phase::Assigning
        };
    }

    /// Returns the first of a member's protocols that all members support.
    fn preferred<'m>(&self, member: &'m Member) -> Option<&'m str> {
        let mut names = member.protocols.iter().map(|(name, _)| name.as_str());
        names.find(|name| self.members.values().all(|other| other.subscription(name).is_some()))
    }
}
