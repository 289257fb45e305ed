//! A member of the consumer group. It fetches from random brokers, commits after every fetch, and sometimes leaves or crashes.
//! The group alternates between the classic protocol and the consumer protocol.

mod consumer_protocol;
mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kafka::batch::Batch;
use kafka::messages::{
    Commit, Fetch, FetchPartition, FetchedPartition, Heartbeat, JoinGroup, JoinGroupResponse, LeaveGroup, Leaving,
    OffsetCommit, OffsetFetch, SyncGroup,
};
use machine::kafka::{Code, KafkaError};
use parking_lot::Mutex;

use self::consumer_protocol::Assignment;
pub(super) use self::owners::Owners;
use super::connection::{Connection, accept};
use super::model::{CONSUMED_ONCE, Model, READABLE, RecordId};
use super::{Failure, PARTITIONS, TOPIC, tolerate};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, TIMEOUT, ensure};

const GROUP: &str = "billing";
const SESSION_MS: u32 = 5000;
const REBALANCE_MS: u16 = 2000;
const FETCH_WAIT_MS: i32 = 100;
const FETCH_BYTES: i32 = 64 << 10;

/// The next offset to read in each assigned partition.
type Positions = BTreeMap<u32, i64>;
/// The offsets that one fetch returned for each partition.
type Fetched = BTreeMap<u32, Range<i64>>;

pub(super) struct Consumer<'w> {
    context: &'w Context,
    model: &'w Mutex<Model>,
    coordinator: Option<Connection>,
    broker: Option<Connection>,
    /// The member id. It is empty until the coordinator assigns one.
    member: String,
    generation: i32,
    /// `None` if the member must join the group again.
    positions: Option<Positions>,
    uses_consumer_protocol: bool,
    assignment: Assignment,
    /// Earlier member ids of the consumer protocol, which may still be in the group.
    abandoned: Vec<String>,
    /// The member's name in [`Owners`].
    owner: String,
}

impl<'w> Consumer<'w> {
    pub fn new(context: &'w Context, model: &'w Mutex<Model>) -> Self {
        Consumer {
            context,
            model,
            coordinator: None,
            broker: None,
            member: String::new(),
            generation: 0,
            positions: None,
            uses_consumer_protocol: false,
            assignment: Assignment::new(),
            abandoned: Vec::new(),
            owner: String::new(),
        }
    }

    pub async fn run(mut self) -> Result<(), Finding> {
        self.model.lock().uses_consumer_protocol = self.context.below(2) == 0;
        while !self.model.lock().is_drained() {
            self.context.pause().await;
            let uses_consumer_protocol = self.model.lock().uses_consumer_protocol;
            if self.uses_consumer_protocol != uses_consumer_protocol {
                self.leave().await;
                self.uses_consumer_protocol = uses_consumer_protocol;
            }
            tolerate(self.context, self.poll().await)?;
            match self.context.below(200) {
                // Simulate a crash, after which the coordinator must evict the old member.
                0 => self = Consumer::new(self.context, self.model),
                1 | 2 => self.leave().await,
                3 => self.model.lock().uses_consumer_protocol ^= true,
                4..40 => self.broker = None,
                _ => {}
            }
        }
        self.leave().await;
        Ok(())
    }

    async fn poll(&mut self) -> Result<(), Failure> {
        let mut coordinator = match self.coordinator.take() {
            Some(coordinator) => coordinator,
            None => Connection::to_coordinator(self.context, GROUP).await?,
        };
        self.remove_abandoned(&mut coordinator).await?;
        let positions = match self.positions.clone() {
            _ if self.uses_consumer_protocol => self.follow_assignment(&mut coordinator).await?,
            Some(positions) => {
                self.heartbeat(&mut coordinator).await?;
                positions
            }
            None => {
                self.hold(String::new(), BTreeSet::new());
                let joined = self.join(&mut coordinator).await?;
                let partitions = self.sync(&mut coordinator, &joined).await?;
                let owner = format!("{} in generation {}", self.member, self.generation);
                self.hold(owner, partitions.iter().copied().collect());
                let positions = self.resume(&mut coordinator, partitions).await?;
                self.positions.insert(positions).clone()
            }
        };
        let fetched = self.fetch(&positions).await?;
        if !fetched.is_empty() {
            self.commit(&mut coordinator, fetched).await?;
        }
        self.coordinator = Some(coordinator);
        Ok(())
    }

    /// Records the partitions that the client now consumes, and its name as their owner.
    fn hold(&mut self, owner: String, partitions: BTreeSet<u32>) {
        let owners = &mut self.model.lock().owners;
        if self.owner != owner {
            owners.hold(&self.owner, BTreeSet::new());
        }
        owners.hold(&owner, partitions);
        self.owner = owner;
    }

    async fn join(&mut self, coordinator: &mut Connection) -> anyhow::Result<JoinGroupResponse> {
        loop {
            // A changed subscription forces a new generation, which fences any commit that is still in flight.
            let subscription = Bytes::from(self.context.below(u64::MAX).to_string());
            let request = JoinGroup {
                group: GROUP.to_owned(),
                session_ms: SESSION_MS,
                rebalance_ms: REBALANCE_MS.into(),
                member: self.member.clone(),
                instance: None,
                protocol_type: "simulator".to_owned(),
                protocols: vec![("round-robin".to_owned(), subscription)],
                ..JoinGroup::default()
            };
            coordinator.send(&request).await?;
            let limit = TIMEOUT + Duration::from_millis(REBALANCE_MS.into());
            let joined = coordinator.receive::<JoinGroup>(limit).await?;
            if joined.code == Code::MEMBER_ID_REQUIRED {
                self.member = joined.member;
                continue;
            }
            self.accept("JoinGroup", joined.code)?;
            self.generation = joined.generation;
            let mut model = self.model.lock();
            model.generation = model.generation.max(joined.generation);
            return Ok(joined);
        }
    }

    /// Returns the partitions that the group's leader assigned to this member.
    async fn sync(&mut self, coordinator: &mut Connection, joined: &JoinGroupResponse) -> Result<Vec<u32>, Failure> {
        // Only the group's leader receives the list of members. An assignment has one byte per partition.
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| {
            let partitions = (first..PARTITIONS).step_by(joined.members.len());
            (member.member.clone(), partitions.collect::<Bytes>())
        });
        let request = SyncGroup {
            group: GROUP.to_owned(),
            generation: self.generation,
            member: self.member.clone(),
            instance: None,
            assignments: assignments.collect(),
            ..SyncGroup::default()
        };
        let synced = coordinator.call(&request).await?;
        self.accept("SyncGroup", synced.code)?;
        for partition in &synced.assignment {
            self.model.lock().partitions[usize::from(*partition)].assign(self.generation, &self.member)?;
        }
        Ok(synced.assignment.into_iter().map(u32::from).collect())
    }

    async fn resume(&mut self, coordinator: &mut Connection, partitions: Vec<u32>) -> Result<Positions, Failure> {
        let expected = self.model.lock().partitions.each_ref().map(|it| it.committed);
        let request = OffsetFetch {
            group: GROUP.to_owned(),
            topics: Some(vec![(TOPIC.to_owned(), partitions)]),
            ..OffsetFetch::default()
        };
        let response = coordinator.call(&request).await?;
        accept("OffsetFetch", response.code)?;
        let mut positions = Positions::new();
        for committed in response.topics.into_iter().flat_map(|(_, partitions)| partitions) {
            // The offset is -1 before the first commit.
            let (index, offset) = (committed.partition as usize, committed.offset.max(0));
            self.model.lock().partitions[index].resume(offset, expected[index])?;
            positions.insert(committed.partition, offset);
        }
        Ok(positions)
    }

    async fn heartbeat(&mut self, coordinator: &mut Connection) -> Result<(), Failure> {
        let request = Heartbeat {
            group: GROUP.to_owned(),
            generation: self.generation,
            member: self.member.clone(),
            instance: None,
        };
        let sent = self.model.lock().owners.send_heartbeat();
        let code = coordinator.call(&request).await?.code;
        self.accept("Heartbeat", code)?;
        Ok(self.model.lock().owners.accept_heartbeat(&self.owner, sent)?)
    }

    async fn fetch(&mut self, positions: &Positions) -> Result<Fetched, Failure> {
        let mut broker = match self.broker.take() {
            Some(broker) => broker,
            // A cluster that has handed over serves no fetch, and names its successor's leader instead.
            None if self.context.successor.is_some() => Connection::to_leader(self.context).await?,
            None => Connection::to_any(self.context).await?,
        };
        let partitions = positions.iter().map(|(&partition, &offset)| FetchPartition {
            partition,
            offset,
            bytes_max: FETCH_BYTES,
            ..FetchPartition::default()
        });
        let request = Fetch {
            wait_ms_max: FETCH_WAIT_MS,
            bytes_min: 1,
            bytes_max: FETCH_BYTES,
            topics: vec![(TOPIC.into(), partitions.collect())],
            ..Fetch::default()
        };
        let ends = self.model.lock().partitions.each_ref().map(|it| it.end());
        let response = broker.call(&request).await?;
        accept("Fetch", response.code)?;
        let partitions: Vec<_> = response.topics.into_iter().flat_map(|(_, all)| all).collect();
        // A lagging broker may return old records, but must catch up before it returns an empty response.
        let is_empty = partitions.iter().all(|partition| partition.batches.is_empty());
        let mut fetched = Fetched::new();
        for partition in partitions {
            let (from, end) = (positions[&partition.partition], ends[partition.partition as usize]);
            let is_missing = match partition.code {
                Code::NONE => is_empty && partition.end < end,
                code => code == Code::OFFSET_OUT_OF_RANGE || code == Code::UNKNOWN_TOPIC_OR_PARTITION,
            };
            ensure(!is_missing, READABLE, || {
                format!("records below {end} exist, and a fetch from {from} returned {partition:?}")
            })?;
            accept("Fetch", partition.code)?;
            fetched.insert(partition.partition, from..self.read(partition, from)?);
        }
        fetched.retain(|_, range| !range.is_empty());
        self.broker = Some(broker);
        Ok(fetched)
    }

    /// Checks the fetched records from offset `next` on, and returns the offset after them.
    fn read(&mut self, mut fetched: FetchedPartition, mut next: i64) -> Result<i64, Finding> {
        let damaged = |refusal: KafkaError| (READABLE, format!("a fetched batch is damaged: {refusal:?}"));
        while !fetched.batches.is_empty() {
            let batch = Batch::take(&mut fetched.batches).map_err(damaged)?;
            for (offset, record) in batch.records().map_err(damaged)? {
                // Commits fall on batch boundaries, so no batch begins before the position.
                let id = record.value.as_deref().and_then(RecordId::decode);
                let Some(id) = id.filter(|_| offset.0.cast_signed() == next) else {
                    return Err((READABLE, format!("expected offset {next}, got {offset:?}: {record:?}")));
                };
                self.model.lock().partitions[fetched.partition as usize].observe(next, id)?;
                next += 1;
            }
        }
        Ok(next)
    }

    async fn commit(&mut self, coordinator: &mut Connection, fetched: Fetched) -> Result<(), Failure> {
        // Unless the commit is acknowledged, the member rejoins and asks for the group's offsets again.
        let mut positions = self.positions.take().unwrap_or_default();
        let commits = fetched.iter().map(|(&partition, range)| {
            let attempted = &mut self.model.lock().partitions[partition as usize].commit_attempted;
            *attempted = range.end.max(*attempted);
            Commit {
                partition,
                offset: range.end,
                ..Commit::default()
            }
        });
        let request = OffsetCommit {
            group: GROUP.to_owned(),
            generation: self.generation,
            member: self.member.clone(),
            topics: vec![(TOPIC.to_owned(), commits.collect())],
            ..OffsetCommit::default()
        };
        let newest = self.model.lock().generation;
        let response = coordinator.call(&request).await?;
        for (partition, code) in response.topics.into_iter().flat_map(|(_, partitions)| partitions) {
            self.accept("OffsetCommit", code)?;
            ensure(
                self.uses_consumer_protocol || self.generation >= newest,
                CONSUMED_ONCE,
                || format!("generation {} committed after {newest} had begun", self.generation),
            )?;
            self.model.lock().partitions[partition as usize].commit(fetched[&partition].clone())?;
            positions.insert(partition, fetched[&partition].end);
        }
        self.positions = Some(positions);
        self.context.complete();
        Ok(())
    }

    /// Leaves the group if the coordinator is reachable. Otherwise the member's session expires.
    async fn leave(&mut self) {
        if self.uses_consumer_protocol {
            self.abandon();
            if let Some(mut coordinator) = self.coordinator.take() {
                self.remove_abandoned(&mut coordinator).await.ok();
            }
            return;
        }
        self.hold(String::new(), BTreeSet::new());
        let leaving = Leaving {
            member: std::mem::take(&mut self.member),
            instance: None,
            reason: None,
        };
        let request = LeaveGroup {
            group: GROUP.to_owned(),
            members: vec![leaving],
            ..LeaveGroup::default()
        };
        self.positions = None;
        if let Some(mut coordinator) = self.coordinator.take() {
            coordinator.call(&request).await.ok();
        }
    }

    /// Handles a coordinator's error code. The member keeps its assignment if only the coordinator has changed.
    fn accept(&mut self, api: &str, code: Code) -> anyhow::Result<()> {
        if code == Code::UNKNOWN_MEMBER_ID {
            self.member.clear();
        }
        if [
            Code::UNKNOWN_MEMBER_ID,
            Code::ILLEGAL_GENERATION,
            Code::REBALANCE_IN_PROGRESS,
            Code::FENCED_MEMBER_EPOCH,
        ]
        .contains(&code)
        {
            self.positions = None;
        }
        accept(api, code)
    }
}
