//! Tests of Kafka transactions.

use std::ops::Range;

use super::Run;
use super::kafka::keyed;
use crate::kafka::*;
use crate::limits::*;
use crate::{Level, Offset};

pub(super) const TIMEOUT_MS: u32 = 60_000;
const COMPACT: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("min.compaction.lag.ms", "0"),
    ("delete.retention.ms", "0"),
];

impl Run {
    /// Creates a cluster with the compacted topics `a` and `b`, and a producer for the transactional id `x`.
    fn transactional() -> (Run, ProducerEpoch) {
        let mut run = Run::at(Level(3));
        assert_eq!(
            [run.create("a", 1, &COMPACT), run.create("b", 1, &COMPACT)],
            ["done"; 2]
        );
        let producer = run.init("x", None).unwrap();
        (run, producer)
    }

    fn in_transaction(&mut self, id: &str, step: TransactionStep) -> Result<u64, Code> {
        self.operate(Operation::Transaction { id: id.into(), step })
    }

    pub(super) fn init(&mut self, id: &str, current: Option<ProducerEpoch>) -> Result<ProducerEpoch, Code> {
        let timeout_ms = TIMEOUT_MS;
        let result = self.in_transaction(id, TransactionStep::Init { timeout_ms, current });
        result.map(ProducerEpoch::from_result)
    }

    /// Writes a record in the transaction of `x`, which begins if necessary.
    pub(super) fn write_in(&mut self, by: ProducerEpoch, first: u32, topic: &str, record: &str) -> Result<u64, Code> {
        self.in_transaction("x", write(by, first, topic, record, true))
    }

    pub(super) fn end(&mut self, by: ProducerEpoch, commits: bool, raises_epoch: bool) -> Result<ProducerEpoch, Code> {
        let end = TransactionStep::End {
            by,
            commits,
            raises_epoch,
        };
        self.in_transaction("x", end).map(ProducerEpoch::from_result)
    }

    fn stage_offset(
        &mut self,
        by: ProducerEpoch,
        member: Option<Identity>,
        offset: u64,
        metadata: String,
    ) -> Result<u64, Code> {
        let committed = Committed {
            topic: "a".into(),
            partition: 0,
            offset: Some(Offset(offset)),
            metadata,
        };
        let step = TransactionStep::CommitOffsets {
            by,
            group: "g".into(),
            member,
            offsets: vec![committed],
            adds: true,
        };
        self.in_transaction("x", step)
    }

    fn group_offset(&self) -> Option<u64> {
        let mut offsets = self.machine.consumers().named("g");
        offsets.next().map(|(_, consumer)| consumer.offset.0)
    }

    fn partition_of(&self, topic: &str) -> (String, Range<Offset>) {
        let stream = self.machine.catalog().topics[topic].stream(0);
        let extent = self.machine.kafka().extents.get(&stream);
        let extent = extent.map(|extent| extent.start..extent.end);
        (stream, extent.unwrap_or_default())
    }

    /// Formats what a `read_committed` consumer receives from a compacted topic. A skipped offset is a dot.
    pub(super) fn committed(&self, topic: &str) -> String {
        let (stream, extent) = self.partition_of(topic);
        let stable = self.machine.kafka().stable_end(&stream, &extent);
        let rows = records(&self.rows, &stream, Offset(0), 1 << 20).unwrap().into_iter();
        let value = |record: Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
        let stable = rows.filter(|(offset, _)| *offset < stable);
        stable.map(|(_, record)| record.map_or(".".into(), value)).collect()
    }
}

fn write(by: ProducerEpoch, first: u32, topic: &str, record: &str, adds: bool) -> TransactionStep {
    let (producer, epoch) = (by.id, by.epoch);
    let operation = keyed(topic, Some(Sequenced { producer, epoch, first }), &[record]);
    let produce = operation.batch().unwrap().clone();
    TransactionStep::Produce { produce, adds }
}

#[test]
fn commit_applies_records_and_offsets_together() {
    for (commits, records, offset) in [(true, ["13.", "2."], Some(7)), (false, [".3.", ".."], None)] {
        let (mut run, producer) = Run::transactional();
        assert_eq!(run.write_in(producer, 0, "a", "k=1"), Ok(0));
        assert_eq!(run.write_in(producer, 0, "b", "k=2"), Ok(0));
        assert_eq!(run.operate(keyed("a", None, &["other=3"])), Ok(1));
        assert_eq!(run.stage_offset(producer, None, 7, String::new()), Ok(0));
        run.clean_after(1);
        assert_eq!((run.committed("a"), run.group_offset()), (String::new(), None));
        for _ in ["request", "retry"] {
            assert_eq!(run.end(producer, commits, false), Ok(producer));
            assert_eq!([run.committed("a"), run.committed("b")], records);
            assert_eq!(run.group_offset(), offset);
        }
        assert_eq!(run.end(producer, !commits, false), Err(Code::INVALID_TXN_STATE));
    }
}

#[test]
fn new_producer_fences_the_old_one() {
    let (mut run, old) = Run::transactional();
    run.write_in(old, 0, "a", "k=1").unwrap();
    let new = run.init("x", None).unwrap();
    assert_eq!((new.id, new.epoch, run.committed("a")), (old.id, 1, "..".into()));
    assert_eq!(run.write_in(old, 1, "a", "k=2"), Err(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(
        run.stage_offset(old, None, 1, String::new()),
        Err(Code::INVALID_PRODUCER_EPOCH)
    );
    assert_eq!(run.init("x", Some(old)), Err(Code::PRODUCER_FENCED));
    for (commits, raises_epoch) in [(true, false), (true, true), (false, true)] {
        assert_eq!(run.end(old, commits, raises_epoch), Err(Code::PRODUCER_FENCED));
    }
    let raised = run.init("x", Some(new)).unwrap();
    assert_eq!((raised.epoch, run.init("x", Some(new))), (2, Ok(raised)));
}

#[test]
fn lost_entries_fence_running_producers() {
    let (mut original, old) = Run::transactional();
    let idle = original.init("y", None).unwrap();
    original.write_in(old, 0, "a", "k=1").unwrap();
    let (mut recovered, mut restored) = (original.recovered(1), original.restored(1));
    let lost = original.init("x", None).unwrap();
    for run in [&mut recovered, &mut restored] {
        assert_eq!(run.write_in(old, 1, "a", "k=2"), Err(Code::INVALID_PRODUCER_EPOCH));
        assert_eq!(run.end(old, true, false), Err(Code::PRODUCER_FENCED));
        assert_eq!(run.init("y", Some(idle)), Err(Code::PRODUCER_FENCED));
        run.clean_after(0);
        assert!(run.machine.kafka().open_transactions.is_empty());
        assert_eq!(run.end(old, false, true), Err(Code::PRODUCER_FENCED));
        let new = run.init("x", None).unwrap();
        assert_ne!(new.id, lost.id);
        run.write_in(new, 0, "a", "k=3").unwrap();
        run.end(new, true, false).unwrap();
        assert_eq!(run.committed("a").trim_matches('.'), "3");
    }
}

#[test]
fn commit_never_replaces_a_later_offset() {
    let offsets = |offset: Option<u64>| {
        vec![Committed {
            topic: "a".into(),
            partition: 0,
            offset: offset.map(Offset),
            metadata: String::new(),
        }]
    };
    let commit = |offset| GroupStep::Commit {
        by: None,
        offsets: offsets(offset),
    };
    for (later, expected) in [
        (commit(Some(8)), Some(8)),
        (commit(None), None),
        (GroupStep::Delete, None),
    ] {
        let (mut run, producer) = Run::transactional();
        let in_group = |step| Operation::Group {
            group: "g".into(),
            step,
        };
        run.operate(in_group(commit(Some(1)))).unwrap();
        run.stage_offset(producer, None, 3, String::new()).unwrap();
        run.operate(in_group(later)).unwrap();
        run.end(producer, true, false).unwrap();
        assert_eq!(run.group_offset(), expected);
    }
    for (later_commits, later_ends_first) in [(true, true), (true, false), (false, true)] {
        let (mut run, earlier) = Run::transactional();
        let by = run.init("y", None).unwrap();
        run.stage_offset(earlier, None, 3, String::new()).unwrap();
        let stage = TransactionStep::CommitOffsets {
            by,
            group: "g".into(),
            member: None,
            offsets: offsets(Some(8)),
            adds: true,
        };
        run.in_transaction("y", stage).unwrap();
        let mut ends = [("x", earlier, true), ("y", by, later_commits)];
        ends.rotate_left(later_ends_first.into());
        for (id, by, commits) in ends {
            let end = TransactionStep::End {
                by,
                commits,
                raises_epoch: false,
            };
            run.in_transaction(id, end).unwrap();
        }
        assert_eq!(run.group_offset(), Some(if later_commits { 8 } else { 3 }));
    }
}

#[test]
fn group_with_only_staged_offsets_is_deleted() {
    let (mut run, producer) = Run::transactional();
    run.stage_offset(producer, None, 3, String::new()).unwrap();
    let (group, step) = ("g".into(), GroupStep::Delete);
    run.operate(Operation::Group { group, step }).unwrap();
    run.end(producer, true, false).unwrap();
    assert_eq!(run.group_offset(), None);
}

#[test]
fn raised_epoch_fences_delayed_requests() {
    let (mut run, first) = Run::transactional();
    run.write_in(first, 0, "a", "k=1").unwrap();
    let second = run.end(first, true, true).unwrap();
    assert_eq!((second.epoch, run.end(first, true, true)), (1, Ok(second)));
    assert_eq!(run.end(second, true, true), Err(Code::INVALID_TXN_STATE));
    run.write_in(second, 0, "a", "k=2").unwrap();
    assert_eq!(run.end(first, true, true), Err(Code::PRODUCER_FENCED));
    assert_eq!(run.committed("a"), "1.");
}

#[test]
fn exhausted_epoch_gets_a_new_id() {
    let (mut run, first) = Run::transactional();
    let aborts = (0..i16::MAX as u16 - 1).map(|epoch| Operation::Transaction {
        id: "x".into(),
        step: TransactionStep::End {
            by: ProducerEpoch { epoch, ..first },
            commits: false,
            raises_epoch: true,
        },
    });
    let producer = ProducerEpoch::from_result(run.operate_all(aborts).pop().unwrap().unwrap());
    run.write_in(producer, 0, "a", "k=1").unwrap();
    let next = run.end(producer, true, true).unwrap();
    assert!(producer.id == first.id && next.id != first.id && next.epoch == 0);
    assert_eq!(run.end(producer, true, true), Ok(next));
    assert_eq!(run.write_in(next, 0, "a", "k=2"), Ok(2));
}

#[test]
fn timeout_aborts_and_fences() {
    let (mut run, producer) = Run::transactional();
    run.write_in(producer, 0, "a", "k=1").unwrap();
    run.clean_after(u64::from(TIMEOUT_MS) / 2);
    assert_eq!(run.machine.kafka().open_transactions.size(), 1);
    run.time += u64::from(TIMEOUT_MS);
    assert_eq!(run.end(producer, true, false), Err(Code::PRODUCER_FENCED));
    run.clean_after(0);
    assert_eq!(
        (run.committed("a"), run.machine.kafka().open_transactions.size()),
        (".".into(), 0)
    );
    assert_eq!(run.end(producer, true, true), Err(Code::PRODUCER_FENCED));
    assert_eq!(run.end(producer, false, true).map(|it| it.epoch), Ok(1));

    run.clean_after(TRANSACTIONAL_ID_IDLE_MS_MAX + 1000);
    assert_eq!(run.end(producer, false, true), Err(Code::INVALID_PRODUCER_ID_MAPPING));
}

#[test]
fn aborted_record_never_replaces_a_committed_one() {
    let (mut run, producer) = Run::transactional();
    run.operate(keyed("a", None, &["k=1", "gone=2"])).unwrap();
    run.write_in(producer, 0, "a", "k=3").unwrap();
    run.write_in(producer, 1, "a", "gone").unwrap();
    run.clean_after(1);
    assert_eq!(run.committed("a"), "12");
    run.end(producer, false, false).unwrap();
    run.write_in(producer, 2, "a", "gone=4").unwrap();
    run.end(producer, true, false).unwrap();
    run.clean_after(1);
    assert_eq!(run.committed("a"), "14.");
    // The record of the abort outlives the records by one interval.
    let (stream, extent) = run.partition_of("a");
    for expected in [1, 1, 0] {
        assert_eq!(aborted(&run.rows, &stream, extent.clone()).unwrap().len(), expected);
        run.clean_after(11 * 60 * 1000);
    }
    assert!(run.machine.kafka().partition_transactions.is_empty());
}

#[test]
fn aborts_are_found_behind_later_ones() {
    let (mut run, long) = Run::transactional();
    let short = run.init("y", None).unwrap();
    run.write_in(long, 0, "a", "k=1").unwrap();
    for first in 0..2 {
        run.in_transaction("y", write(short, first, "a", "k=2", true)).unwrap();
        let (by, commits, raises_epoch) = (short, false, false);
        run.in_transaction(
            "y",
            TransactionStep::End {
                by,
                commits,
                raises_epoch,
            },
        )
        .unwrap();
    }
    run.end(long, false, false).unwrap();
    let (stream, _) = run.partition_of("a");
    for (from, to, firsts) in [(0, 1, vec![0]), (0, 2, vec![1, 0]), (3, 6, vec![3, 0]), (6, 7, vec![])] {
        let found = aborted(&run.rows, &stream, Offset(from)..Offset(to)).unwrap();
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.first.0)), firsts);
    }
}

#[test]
fn writes_outside_the_transaction_are_rejected() {
    let (mut run, by) = Run::transactional();
    let invalid = Err(Code::INVALID_TXN_STATE);
    assert_eq!(run.in_transaction("x", write(by, 0, "a", "k=1", false)), invalid);
    let partitions = [("a".into(), [0].into())].into();
    run.in_transaction("x", TransactionStep::AddPartitions { by, partitions })
        .unwrap();
    assert_eq!(run.in_transaction("x", write(by, 0, "a", "k=1", false)), Ok(0));
    assert_eq!(run.in_transaction("x", write(by, 0, "b", "k=1", false)), invalid);
    let (producer, epoch, first) = (by.id, by.epoch, 1);
    assert_eq!(
        run.operate(keyed("a", Some(Sequenced { producer, epoch, first }), &["k=2"])),
        invalid
    );
    let stranger = Identity {
        id: "gone".into(),
        instance: None,
        generation: 1,
    };
    assert_eq!(
        run.stage_offset(by, Some(stranger), 1, String::new()),
        Err(Code::UNKNOWN_MEMBER_ID)
    );
    let (id, step) = ("x".into(), write(by, 0, "b", "k=1", true));
    let denied = Err(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    assert_eq!(run.request_as("eve", Operation::Transaction { id, step }), denied);
}

#[test]
fn deleted_topic_does_not_block_a_commit() {
    let (mut run, producer) = Run::transactional();
    run.write_in(producer, 0, "a", "k=1").unwrap();
    run.write_in(producer, 0, "b", "k=2").unwrap();
    run.stage_offset(producer, None, 1, String::new()).unwrap();
    assert_eq!(
        [run.topic("a", TopicStep::Delete), run.create("a", 1, &COMPACT)],
        ["done"; 2]
    );
    assert_eq!(run.end(producer, true, false), Ok(producer));
    assert_eq!((run.committed("b"), run.group_offset()), ("2.".into(), None));
    assert!(run.machine.kafka().partition_transactions.is_empty());
}

#[test]
fn transactions_are_bounded() {
    let (mut run, by) = Run::transactional();
    assert!(run.init(&"x".repeat(TRANSACTIONAL_ID_BYTES_MAX), None).is_ok());
    assert_eq!(
        run.init(&"x".repeat(TRANSACTIONAL_ID_BYTES_MAX + 1), None),
        Err(Code::INVALID_REQUEST)
    );
    for (timeout_ms, is_valid) in [(0, false), (TRANSACTION_MS_MAX, true), (TRANSACTION_MS_MAX + 1, false)] {
        let result = run.in_transaction(
            "y",
            TransactionStep::Init {
                timeout_ms,
                current: None,
            },
        );
        assert_eq!(result.err(), (!is_valid).then_some(Code::INVALID_TRANSACTION_TIMEOUT));
    }
    let metadata = "x".repeat(TRANSACTION_OFFSETS_BYTES_MAX);
    assert_eq!(
        run.stage_offset(by, None, 1, metadata),
        Err(Code::INVALID_COMMIT_OFFSET_SIZE)
    );
    let of = |(number, step): (usize, _)| Operation::Transaction {
        id: number.to_string(),
        step,
    };
    let init = TransactionStep::Init {
        timeout_ms: TIMEOUT_MS,
        current: None,
    };
    let producers = run.operate_all(std::iter::repeat_n(init, TRANSACTIONS_OPEN_MAX).enumerate().map(of));
    let begin = producers.into_iter().map(|producer| TransactionStep::AddGroup {
        by: ProducerEpoch::from_result(producer.unwrap()),
        group: "g".into(),
    });
    assert!(run.operate_all(begin.enumerate().map(of)).iter().all(Result::is_ok));
    assert_eq!(run.write_in(by, 0, "a", "k=1"), Err(Code::CONCURRENT_TRANSACTIONS));
}
