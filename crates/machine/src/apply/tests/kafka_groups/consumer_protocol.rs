//! Tests of groups that use the consumer protocol (KIP-848).

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::{Run, commit, identity, join};
use crate::kafka::*;
use crate::limits::*;
use crate::{Level, Offset};

const GROUP: &str = "G/1";
const TOPIC_ID: u128 = 7;

/// A client that follows its assignment at once, and reports it in the next heartbeat.
#[derive(Clone)]
pub(in crate::apply::tests) struct Client(ConsumerHeartbeat);

impl Client {
    pub fn new(id: &str, partitions: u32) -> Client {
        let profile = MemberProfile {
            topics: ["t".into()].into(),
            ..MemberProfile::default()
        };
        let mut heartbeat = ConsumerHeartbeat::new(identity(id, 0), profile);
        heartbeat.by.instance = id.split_once('@').map(|(_, instance)| instance.into());
        heartbeat.topics = [("t".into(), SubscribedTopic::new(TOPIC_ID, partitions))].into();
        heartbeat.owned = Some(BTreeSet::new());
        Client(heartbeat)
    }

    pub fn needs_entry(&self, run: &Run) -> Result<bool, Code> {
        let state = run.machine.kafka();
        state.is_changed_by(GROUP, &self.0).map_err(|error| error.code)
    }

    /// Applies a heartbeat, and returns whether the coordinator would have written it to the log.
    pub fn beat(&mut self, run: &mut Run) -> Result<bool, Code> {
        let before = run.machine.kafka().clone();
        let predicted = self.needs_entry(run);
        let heartbeat = self.0.clone();
        let applied = run.in_group(GroupStep::Heartbeat { heartbeat });
        if applied != Err(Code::GROUP_MAX_SIZE_REACHED) {
            assert_eq!(predicted, applied.map(|_| *run.machine.kafka() != before));
        }
        applied?;
        let member = &run.consumer_group().members[&self.0.by.id];
        self.0.by.generation = member.epoch;
        self.0.owned = Some(member.assigned.keys().copied().collect());
        predicted
    }

    fn partitions(&self) -> Vec<u32> {
        self.0.owned.iter().flatten().map(|(_, number)| *number).collect()
    }

    fn commit(&self, run: &mut Run, partition: u32) -> Code {
        let step = GroupStep::Commit {
            by: Some(self.0.by.clone()),
            offsets: vec![offset_in(partition)],
        };
        run.in_group(step).err().unwrap_or_default()
    }

    fn leave(&self, run: &mut Run) -> Result<u64, Code> {
        let Identity { id, instance, .. } = self.0.by.clone();
        run.in_group(match instance {
            Some(instance) => GroupStep::Suspend { id, instance },
            None => GroupStep::Leave { id, instance },
        })
    }
}

fn offset_in(partition: u32) -> Committed {
    Committed {
        topic: "t".into(),
        partition,
        offset: Some(Offset(3)),
        metadata: "note".into(),
    }
}

impl Run {
    fn with_consumers<const N: usize>(ids: [&str; N]) -> (Run, [Client; N]) {
        let mut run = Run::at(Level(5));
        run.create("t", 4, &[]);
        let mut clients = ids.map(|id| Client::new(id, 4));
        run.settle(&mut clients);
        (run, clients)
    }

    fn consumer_group(&self) -> &ConsumerGroup {
        &self.machine.kafka().consumer_groups[GROUP]
    }

    /// Sends enough heartbeats to complete a rebalance, and returns the number of entries.
    fn settle(&mut self, clients: &mut [Client]) -> usize {
        let turns = (0..5).flat_map(|_| 0..clients.len()).collect::<Vec<_>>();
        let entries = turns
            .into_iter()
            .filter(|turn| clients[*turn].beat(self).unwrap())
            .count();
        assert!(self.consumer_group().is_stable());
        entries
    }
}

#[test]
fn partition_moves_only_after_its_release() {
    let (mut run, [mut a]) = Run::with_consumers(["a"]);
    let mut b = Client::new("b", 4);
    assert_eq!((b.beat(&mut run), b.partitions()), (Ok(true), vec![]));
    let mut slow = a.clone();
    assert_eq!((a.beat(&mut run), a.partitions()), (Ok(true), vec![2, 3]));
    assert_eq!(slow.beat(&mut run), Ok(false), "it still reports all partitions");
    assert_eq!((b.beat(&mut run), b.partitions()), (Ok(false), vec![]));
    run.clean_after(GROUP_IDLE_MS_MAX);
    assert_eq!(a.beat(&mut run), Ok(true));
    assert_eq!((b.beat(&mut run), b.partitions()), (Ok(true), vec![0, 1]));
    assert_eq!(run.settle(&mut [a, b]), 0);
}

#[test]
fn new_member_pauses_only_moved_partitions() {
    let mut run = Run::at(Level(5));
    let mut clients = Vec::from_iter((0..100).map(|number| Client::new(&format!("{number:03}"), 1000)));
    run.settle(&mut clients);
    clients.push(Client::new("new", 1000));
    let owners = |clients: &[Client]| {
        let owned = clients.iter().map(Client::partitions).zip(0..);
        BTreeMap::from_iter(owned.flat_map(|(all, member)| all.into_iter().map(move |one| (one, member))))
    };
    let before: BTreeMap<u32, usize> = owners(&clients);
    let mut paused = BTreeSet::new();
    let mut entries = 0;
    for member in (0..clients.len()).rev().cycle().take(4 * clients.len()) {
        let owned = clients[member].partitions();
        entries += usize::from(clients[member].beat(&mut run).unwrap());
        paused.extend(
            owned
                .into_iter()
                .filter(|one| !clients[member].partitions().contains(one)),
        );
    }
    let after = owners(&clients);
    let moved = Vec::from_iter(before.keys().copied().filter(|one| before[one] != after[one]));
    assert_eq!((moved.len(), &moved), (9, &clients[100].partitions()));
    assert_eq!(Vec::from_iter(paused), moved);
    assert_eq!(entries, 1 + 2 * 9 + 1);
}

#[test]
fn lost_response_does_not_fence() {
    let (mut run, [mut a, b]) = Run::with_consumers(["a", "b"]);
    let mut delayed = a.clone();
    b.leave(&mut run).unwrap();
    assert_eq!(a.clone().beat(&mut run), Ok(true));
    Client::new("c", 4).beat(&mut run).unwrap();
    // The retry does not release the partitions that it omits, because it could be older than the client's assignment.
    assert_eq!((a.beat(&mut run), a.partitions().len()), (Ok(false), 4));
    assert_eq!(a.beat(&mut run), Ok(true));
    assert_eq!(delayed.beat(&mut run), Err(Code::FENCED_MEMBER_EPOCH));
    a.0.by.generation += 1;
    assert_eq!(a.beat(&mut run), Err(Code::FENCED_MEMBER_EPOCH));
    assert_eq!(b.clone().beat(&mut run), Err(Code::UNKNOWN_MEMBER_ID));
}

#[test]
fn old_epoch_commits_only_retained_partitions() {
    let (mut run, [old]) = Run::with_consumers(["a"]);
    let mut clients = [old.clone(), Client::new("b", 4)];
    run.settle(&mut clients);
    assert_eq!(old.commit(&mut run, 3), Code::NONE);
    assert_eq!(old.commit(&mut run, 0), Code::STALE_MEMBER_EPOCH);
    let by = run.init("x", None).unwrap();
    for (partition, expected) in [(3, Ok(0)), (0, Err(Code::ILLEGAL_GENERATION))] {
        let step = TransactionStep::CommitOffsets {
            by,
            group: GROUP.into(),
            member: Some(old.0.by.clone()),
            offsets: vec![offset_in(partition)],
            adds: true,
        };
        assert_eq!(run.operate(Operation::Transaction { id: "x".into(), step }), expected);
    }
    clients[1].leave(&mut run).unwrap();
    run.settle(&mut clients[..1]);
    assert_eq!(
        old.commit(&mut run, 0),
        Code::STALE_MEMBER_EPOCH,
        "another member owned it"
    );
    assert_eq!(clients[0].commit(&mut run, 0), Code::NONE);
    assert_eq!(clients[1].commit(&mut run, 0), Code::UNKNOWN_MEMBER_ID);
    assert_eq!(run.in_group(commit(None, "t", 1)), Err(Code::UNKNOWN_MEMBER_ID));
}

#[test]
fn static_member_restarts_without_rebalance() {
    let (mut run, [mut a, mut old]) = Run::with_consumers(["a", "old@box"]);
    let mut new = Client::new("new@box", 4);
    assert_eq!(new.beat(&mut run), Err(Code::UNRELEASED_INSTANCE_ID));
    old.leave(&mut run).unwrap();
    assert_eq!(old.commit(&mut run, 0), Code::STALE_MEMBER_EPOCH);
    assert_eq!(a.beat(&mut run), Ok(false));
    assert_eq!((new.beat(&mut run), new.partitions()), (Ok(true), old.partitions()));
    assert_eq!(a.beat(&mut run), Ok(false));
    assert_eq!(old.beat(&mut run), Err(Code::FENCED_INSTANCE_ID));
    let (id, instance) = (String::new(), Some("box".into()));
    run.in_group(GroupStep::Leave { id, instance }).unwrap();
    assert_eq!((a.beat(&mut run), a.partitions().len()), (Ok(true), 4));
}

#[test]
fn protocol_changes_only_while_empty() {
    let (mut run, [a]) = Run::with_consumers(["a"]);
    assert_eq!(a.commit(&mut run, 0), Code::NONE);
    let offsets = run.machine.consumers().clone();
    let classic = || join("classic", None, &["range"]);
    assert_eq!(run.in_group(classic()), Err(Code::INCONSISTENT_GROUP_PROTOCOL));
    assert_eq!(run.in_group(GroupStep::Delete), Err(Code::NON_EMPTY_GROUP));
    a.leave(&mut run).unwrap();
    assert_eq!(run.in_group(classic()), Ok(3));
    run.clean_after(0);
    let mut b = Client::new("b", 4);
    assert_eq!(b.beat(&mut run), Err(Code::GROUP_ID_NOT_FOUND));
    let members = vec!["classic".into()];
    run.in_group(GroupStep::Evict { members }).unwrap();
    assert_eq!((b.beat(&mut run), b.0.by.generation), (Ok(true), 4));
    assert_eq!(*run.machine.consumers(), offsets);
    assert_eq!(run.machine.kafka().groups[GROUP].metadata.len(), 1);
}

#[test]
fn idle_period_starts_when_last_member_leaves() {
    let (mut run, [a]) = Run::with_consumers(["a"]);
    assert_eq!(a.commit(&mut run, 0), Code::NONE);
    run.clean_after(2 * GROUP_IDLE_MS_MAX);
    a.leave(&mut run).unwrap();
    for expected in [1, 0] {
        run.clean_after(GROUP_IDLE_MS_MAX * 2 / 3);
        assert_eq!(run.machine.kafka().consumer_groups.size(), expected);
        assert_eq!(run.machine.consumers().named(GROUP).count(), expected);
    }
    run.clean_after(0);
}

#[test]
fn assignment_follows_topic_changes() {
    let (mut run, mut clients) = Run::with_consumers(["a", "b"]);
    for (topic, expected) in [(Some((TOPIC_ID, 6)), 3), (Some((8, 2)), 1), (None, 0)] {
        for client in &mut clients {
            let topic = topic.map(|(id, partitions)| ("t".into(), SubscribedTopic::new(id, partitions)));
            client.0.topics = topic.into_iter().collect();
        }
        run.settle(&mut clients);
        assert_eq!(
            clients.each_ref().map(|client| client.partitions().len()),
            [expected; 2]
        );
    }
}

#[test]
fn new_match_is_shared_at_once() {
    let (mut run, mut clients) = Run::with_consumers(["a", "b"]);
    clients
        .iter_mut()
        .for_each(|client| client.0.profile.pattern = "u.*".into());
    run.settle(&mut clients);
    clients[0].0.profile.matched.insert("u".into());
    clients[0].0.topics.insert("u".into(), SubscribedTopic::new(9, 2));
    clients[0].beat(&mut run).unwrap();
    assert_eq!(clients[0].partitions().len(), 3);
    // The other member may not see the topic.
    run.settle(&mut clients);
    assert!(clients[1].0.owned.iter().flatten().all(|(id, _)| *id == TOPIC_ID));
}

#[test]
fn majority_selects_the_assignor() {
    let (mut run, mut clients) = Run::with_consumers(["a", "b"]);
    clients[1].0.profile.assignor = Some(Assignor::Range);
    run.settle(&mut clients);
    assert_eq!(clients.each_ref().map(Client::partitions), [[0, 1], [2, 3]]);
    clients[0].0.profile.assignor = Some(Assignor::Uniform);
    run.settle(&mut clients);
    assert_eq!(run.consumer_group().assignor, Assignor::Uniform);
}

#[test]
fn oversized_member_is_rejected() {
    let (mut run, [mut a]) = Run::with_consumers(["a"]);
    let mut b = Client::new("b", 4);
    b.0.profile.client = "x".repeat(LARGE_GROUP_BYTES_MAX / 2);
    assert_eq!(b.beat(&mut run), Err(Code::GROUP_MAX_SIZE_REACHED));
    assert_eq!(a.beat(&mut run), Ok(false));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_partition_has_two_owners(steps in proptest::collection::vec((0..4_usize, 0..10_u8), 1..60)) {
        let ids = ["a", "b", "c@one", "d@two"];
        let (mut run, mut clients) = Run::with_consumers(ids);
        for (member, step) in steps {
            let client = &mut clients[member];
            match step {
                0 => {
                    let _ = client.leave(&mut run);
                    *client = Client::new(ids[member], 4);
                }
                1 => client.0.profile.assignor = client.0.profile.assignor.xor(Some(Assignor::Range)),
                // The response is lost.
                2 | 3 => prop_assert!(client.clone().beat(&mut run).is_ok()),
                _ => prop_assert!(client.beat(&mut run).is_ok()),
            }
            let owned = Vec::from_iter(clients.iter().flat_map(Client::partitions));
            prop_assert_eq!(BTreeSet::from_iter(&owned).len(), owned.len());
        }
        run.settle(&mut clients);
        prop_assert!(clients.iter().all(|client| client.partitions().len() == 1));
        run.clean_after(0);
    }
}
