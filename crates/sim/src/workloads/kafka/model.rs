//! The observations of the Kafka clients, and the invariants that every new observation must satisfy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::PARTITIONS;
use super::consumer::Owners;
use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;

pub(super) const STORED_ONCE: &str = "Kafka records are stored once and in order";
pub(super) const READABLE: &str = "acknowledged Kafka records are readable";
pub(super) const OFFSETS: &str = "committed offsets never go back";
pub(super) const CONSUMED_ONCE: &str = "a group consumes each record once";
pub(super) const ONE_OWNER: &str = "no partition has two owners in a group";

/// Identifies a record within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    pub producer: u32,
    pub sequence: u32,
}

impl RecordId {
    pub fn encode(self) -> String {
        format!("{}-{}", self.producer, self.sequence)
    }

    pub fn decode(value: &[u8]) -> Option<RecordId> {
        let (producer, sequence) = std::str::from_utf8(value).ok()?.split_once('-')?;
        Some(RecordId {
            producer: producer.parse().ok()?,
            sequence: sequence.parse().ok()?,
        })
    }
}

#[derive(Default)]
pub(super) struct Model {
    pub partitions: [Partition; PARTITIONS as usize],
    /// The highest generation of the classic protocol that a member has joined.
    pub generation: i32,
    /// The protocol with which the members join. The others leave when it changes.
    pub uses_consumer_protocol: bool,
    pub owners: Owners,
    pub producers_stopped: bool,
}

impl Model {
    /// Returns whether the producers have stopped and the group has committed all of their records.
    pub fn is_drained(&self) -> bool {
        self.producers_stopped && self.partitions.iter().all(|it| it.committed == it.end())
    }
}

#[derive(Default)]
pub(super) struct Partition {
    /// Records that were acknowledged or fetched. The two maps are inverses of each other.
    records: BTreeMap<i64, RecordId>,
    offsets: BTreeMap<RecordId, i64>,
    /// The highest offset that the group is known to have committed.
    pub committed: i64,
    /// The highest offset that a member has tried to commit.
    pub commit_attempted: i64,
    /// Offsets covered by acknowledged commits.
    consumed: BTreeSet<i64>,
    /// The member to which each generation assigned the partition.
    owners: BTreeMap<i32, String>,
}

impl Partition {
    /// Returns the offset after the last known record.
    pub fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Records that a produce or fetch response placed `record` at `offset`.
    pub fn observe(&mut self, offset: i64, record: RecordId) -> Result<(), Finding> {
        let known = *self.records.entry(offset).or_insert(record);
        ensure(known == record, STORED_ONCE, || {
            format!("offset {offset} holds both {known:?} and {record:?}")
        })?;
        let known = *self.offsets.entry(record).or_insert(offset);
        ensure(known == offset, STORED_ONCE, || {
            format!("{record:?} is at offsets {known} and {offset}")
        })?;
        let neighbours = [
            self.offsets.range(..record).next_back(),
            self.offsets.range(record..).nth(1),
        ];
        for (other, at) in neighbours.into_iter().flatten() {
            let is_ordered = other.producer != record.producer || other.cmp(&record) == at.cmp(&offset);
            ensure(is_ordered, STORED_ONCE, || {
                format!("{record:?} is at offset {offset}, and {other:?} at {at}")
            })?;
        }
        Ok(())
    }

    pub fn assign(&mut self, generation: i32, member: &str) -> Result<(), Finding> {
        let owner = self.owners.entry(generation).or_insert_with(|| member.to_owned());
        ensure(owner == member, ONE_OWNER, || {
            format!("generation {generation} assigned a partition to {owner} and {member}")
        })
    }

    /// Records an OffsetFetch response. `expected` is the value of `committed` when the request was sent.
    pub fn resume(&mut self, offset: i64, expected: i64) -> Result<(), Finding> {
        ensure(offset >= expected, OFFSETS, || {
            format!("OffsetFetch returned {offset} after {expected} was committed")
        })?;
        ensure(offset <= self.commit_attempted, CONSUMED_ONCE, || {
            format!("OffsetFetch returned {offset}, which no member has committed")
        })?;
        self.committed = self.committed.max(offset);
        Ok(())
    }

    /// Records the acknowledged commit of a member that has read `range`.
    pub fn commit(&mut self, mut range: Range<i64>) -> Result<(), Finding> {
        self.committed = self.committed.max(range.end);
        range.try_for_each(|offset| {
            ensure(self.consumed.insert(offset), CONSUMED_ONCE, || {
                format!("offset {offset} was read and committed twice")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicated_and_reordered_records_are_reported() {
        let after_first = |offset, producer, sequence| {
            let mut partition = Partition::default();
            let first = RecordId {
                producer: 0,
                sequence: 5,
            };
            partition.observe(5, first).unwrap();
            partition.observe(offset, RecordId { producer, sequence }).is_ok()
        };
        assert!(after_first(5, 0, 5) && after_first(6, 0, 6) && after_first(4, 1, 9));
        assert!(!after_first(5, 1, 0), "overwritten");
        assert!(!after_first(6, 0, 5), "duplicated");
        assert!(!after_first(4, 0, 6) && !after_first(6, 0, 4), "reordered");
    }

    #[test]
    fn wrong_group_offsets_are_reported() {
        let mut partition = Partition {
            commit_attempted: 5,
            ..Partition::default()
        };
        assert_eq!(partition.commit(0..3), Ok(()));
        assert_eq!(partition.resume(5, 3), Ok(()));
        assert_eq!(partition.resume(2, 3).unwrap_err().0, OFFSETS);
        assert_eq!(partition.resume(6, 3).unwrap_err().0, CONSUMED_ONCE);
        assert_eq!(partition.commit(2..4).unwrap_err().0, CONSUMED_ONCE);
    }
}
