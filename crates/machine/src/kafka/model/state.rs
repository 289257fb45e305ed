//! The in-memory state of groups and partitions.

use std::sync::Arc;

use super::brokers::Brokers;
use super::consumer_group::ConsumerGroup;
use super::group::Group;
use super::time_index::TimeIndex;
use super::transaction::{PartitionTransactions, Transaction};
use crate::{Index, Offset, SharedMap, TimeMs, record};

/// The precision of the upper bounds. A bound exceeds the true append time by at most the record's age divided by this
/// value, or by the length of a new window.
pub(crate) const PRECISION: u64 = 16;

/// Upper bounds on the append times of one partition's records. Records appended below level 3 have none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppendTimes {
    /// Invariant: `start` and `until` both increase from each window to the next.
    pub(crate) windows: Vec<Window>,
}
record!(AppendTimes { windows });

/// The records from `start` up to the next window. They were appended after the previous window's `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Window {
    start: Offset,
    /// None of the records was appended after this log time.
    pub(crate) until: TimeMs,
}
record!(Window { start, until });

impl AppendTimes {
    /// Returns the first offset that may have been appended at or after `time`, or `None` if all records are older.
    #[must_use]
    pub fn first_since(&self, time: TimeMs) -> Option<Offset> {
        let older = self.windows.partition_point(|window| window.until < time);
        self.windows.get(older).map(|window| window.start)
    }

    /// Returns the bounds of the records from `offset` on, each with the first offset that it applies to.
    pub(crate) fn bounds_from(&self, offset: Offset) -> Vec<(Offset, TimeMs)> {
        let earlier = self.windows.partition_point(|window| window.start <= offset);
        let windows = self.windows[earlier.saturating_sub(1)..].iter();
        windows.map(|window| (window.start, window.until)).collect()
    }

    /// Returns the bounds with a new window for the records from `base` on. Windows before `partition_start` are
    /// dropped.
    pub(crate) fn with_window(
        &self,
        base: Offset,
        now: TimeMs,
        length_ms: u64,
        partition_start: Offset,
    ) -> AppendTimes {
        let trimmed = self.windows.partition_point(|window| window.start <= partition_start);
        let mut windows: Vec<Window> = Vec::with_capacity(self.windows.len() + 1);
        for window in &self.windows[trimmed.saturating_sub(1)..] {
            let tolerance_ms = now.0.saturating_sub(window.until.0) / PRECISION;
            match windows.as_mut_slice() {
                [.., before, last] if window.until.0.saturating_sub(before.until.0) <= tolerance_ms => {
                    last.until = window.until;
                }
                _ => windows.push(*window),
            }
        }
        let until = TimeMs(now.0.saturating_add(length_ms));
        windows.push(Window { start: base, until });
        AppendTimes { windows }
    }
}

/// The offset range, size and compaction progress of a compacted partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Extent {
    /// The name and id of the partition's topic.
    pub(crate) topic: (String, Index),
    /// The first offset that may be read.
    pub start: Offset,
    /// The offset that the next record will have.
    pub end: Offset,
    /// The total size of all keys, values and headers in bytes.
    pub bytes: u64,
    /// The oldest record, and the time from which its retention counts.
    pub(crate) oldest: Option<(Offset, TimeMs)>,
    /// The first record that has not been compacted, and its append time.
    pub(crate) dirty: Option<(Offset, TimeMs)>,
}
record!(Extent {
    topic,
    start,
    end,
    bytes,
    oldest,
    dirty
});

/// The digest of a compacted partition's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PartitionDigest {
    /// The XOR of the records' hashes. Each hash includes the record's offset, so no two of them cancel out.
    pub(crate) hash: u128,
    /// The first offset that `hash` does not cover, or `None` if it covers all records.
    pub(crate) backfill_from: Option<Offset>,
}
record!(PartitionDigest { hash, backfill_from });

impl PartitionDigest {
    pub(crate) fn complete(&self) -> Option<u128> {
        self.backfill_from.is_none().then_some(self.hash)
    }
}

/// The frequently read Kafka state as of one index. Clones share the data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct State {
    /// The consumer groups, by name.
    pub groups: SharedMap<String, Arc<Group>>,
    /// The membership of the groups whose latest members used the consumer protocol. Each of them is also in `groups`.
    pub consumer_groups: SharedMap<String, Arc<ConsumerGroup>>,
    /// The compacted partitions that have been written to, by stream.
    pub extents: SharedMap<String, Extent>,
    /// The append times of the uncompacted partitions of plain topics, by stream.
    pub append_times: SharedMap<String, Arc<AppendTimes>>,
    /// The digests of the compacted partitions, by stream.
    pub(crate) digests: SharedMap<String, PartitionDigest>,
    /// The time indexes of the compacted partitions, by stream. Each covers the same records as the digest.
    pub(crate) time_indexes: SharedMap<Arc<str>, Arc<TimeIndex>>,
    /// The open transactions, by transactional id.
    pub open_transactions: SharedMap<Arc<str>, Arc<Transaction>>,
    /// The groups of the open transactions, each with the transactional id.
    pub(crate) staging: SharedMap<(String, String), ()>,
    /// The partitions that have open or aborted transactions, by stream.
    pub partition_transactions: SharedMap<Arc<str>, Arc<PartitionTransactions>>,
    pub brokers: Arc<Brokers>,
    pub(crate) expiry_next: Option<TimeMs>,
}

impl State {
    /// Returns whether a group has members of either protocol.
    #[must_use]
    pub fn has_members(&self, name: &str) -> bool {
        match self.consumer_groups.get(name) {
            Some(group) => !group.members.is_empty(),
            None => self.groups.get(name).is_some_and(|group| !group.members.is_empty()),
        }
    }

    /// Returns whether at least `count` groups have members.
    pub(crate) fn has_active_groups(&self, count: usize) -> bool {
        let classic = self.groups.values().filter(|group| !group.members.is_empty());
        let consumer = self.consumer_groups.values().filter(|group| !group.members.is_empty());
        self.groups.size() >= count && classic.count() + consumer.count() >= count
    }

    /// Returns the offsets that open transactions have sent for a group.
    pub fn staged_offsets<'s>(&'s self, group: &'s str) -> impl Iterator<Item = &'s super::transaction::StagedOffset> {
        self.transactions_of(group)
            .filter_map(move |(_, open)| open.offsets.get(group))
            .flatten()
    }

    pub(crate) fn transactions_of<'s>(
        &'s self,
        group: &'s str,
    ) -> impl Iterator<Item = (&'s Arc<str>, &'s Arc<Transaction>)> {
        let keys = self
            .staging
            .range((group.to_owned(), String::new())..)
            .map(|(key, ())| key);
        keys.take_while(move |(name, _)| name == group)
            .filter_map(|(_, id)| self.open_transactions.get_key_value(&**id))
    }

    pub(crate) fn staging_keys(id: &str, transaction: &Transaction) -> impl Iterator<Item = (String, String)> {
        transaction.offsets.keys().map(|group| (group.clone(), id.to_owned()))
    }

    /// Replaces or removes an open transaction.
    pub(crate) fn set_open_transaction(&mut self, id: &str, transaction: Option<Transaction>) {
        if let Some(before) = self.open_transactions.remove(id) {
            for key in State::staging_keys(id, &before) {
                self.staging.remove(&key);
            }
        }
        if let Some(transaction) = transaction {
            self.staging
                .extend(State::staging_keys(id, &transaction).map(|key| (key, ())));
            self.open_transactions.insert(id.into(), Arc::new(transaction));
        }
    }

    /// Returns an offset before which all records of a compacted partition are older than `time`.
    #[must_use]
    pub fn near(&self, stream: &str, time: TimeMs) -> Offset {
        self.time_indexes
            .get(stream)
            .map_or(Offset(0), |index| index.near(time))
    }
}
