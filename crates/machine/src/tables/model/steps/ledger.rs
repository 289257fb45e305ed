//! The rows of a change's ledger, which records how the two layouts correspond. It is deleted when the change ends.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Name;
use super::spec::Layout;
use crate::log::codec::Codec;
use crate::{TableId, record};

/// The first byte of a key. The second is the step's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A [`Link`], by [`GroupKey`].
    Link = 1,
    /// The [`GroupKey`] of a new group, by its id. It is omitted if the old group has the same id.
    Owner = 2,
    /// A marker for each row of a table that is grouped by a field, by layout, group id and [`Name`].
    Member = 3,
    /// A marker for each group that depends on a row, by [`watch`] and [`GroupKey`].
    Watcher = 4,
    /// The [`Claims`] on a shared row, by table id and key. All steps use position 0.
    Shared = 5,
    /// The old id of a group, by its new id. It outlasts the group, because references to it can.
    OldKey = 6,
    /// The description of a problem, by [`Problem`] and [`GroupKey`].
    Problem = 7,
    /// A task: [`QUEUED_GROUP`] and a [`GroupKey`], or [`QUEUED_WATCH`] and a watch, whose value is the next watcher.
    Queue = 8,
    /// The step's status, of which the catalog has a copy.
    Status = 9,
    /// The number of groups that depend on a row of the new layout, by [`watch`].
    Dependents = 10,
    /// A row's contribution to an aggregate, by the aggregate's position and the row's key.
    Contribution = 11,
    /// The counts and the sum of an aggregate, by its position and bucket.
    Total = 12,
    /// A candidate for the result of an ordered aggregate, by its position, bucket, rank and the row's key.
    Ranked = 13,
    /// The aggregates that a group has looked up to produce a shared row, by table id and key.
    SharedAggregates = 14,
}

pub(crate) const QUEUED_GROUP: u8 = 0;
pub(crate) const QUEUED_WATCH: u8 = 1;

impl Kind {
    pub(crate) fn key(self, step: usize, parts: &[&[u8]]) -> Vec<u8> {
        // The position fits, because of `STEPS_MAX`.
        let mut key = vec![self as u8, u8::try_from(step).unwrap_or(u8::MAX)];
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }
}

pub(crate) fn members_prefix(step: usize, layout: Layout, id: &Bytes) -> Vec<u8> {
    Kind::Member.key(step, &[&[layout as u8], &id.to_bytes()])
}

/// Identifies a row that a function has read in `layout`. A collision only causes an unnecessary conversion.
pub(crate) fn watch(layout: Layout, table: TableId, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, table.0.into()) << 1 | layout as u64
}

pub(crate) fn is_of_new_row(watch: u64) -> bool {
    watch & 1 == Layout::New as u64
}

/// The identity of a group in both layouts: its old id, or its new id if it has no old rows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupKey(pub(crate) Bytes);

impl GroupKey {
    pub(crate) fn new(layout: Layout, id: &[u8]) -> GroupKey {
        GroupKey([&[layout as u8], id].concat().into())
    }

    pub(crate) fn id_in(&self, layout: Layout) -> Option<Bytes> {
        (self.0.first() == Some(&(layout as u8))).then(|| self.0.slice(1..))
    }
}

/// The reason why a group blocks the switch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    Failed = 0,
    RemovesRows = 1,
    /// The group is close to a limit, or too many groups look up a row, whose [`watch`] takes the place of the [`GroupKey`].
    PopularRow = 2,
}

/// The result of a group's last conversion.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Link {
    /// The id of the new group, if it has rows.
    pub(crate) new_id: Option<Bytes>,
    /// The shared rows that `up` produces.
    pub(crate) claims: BTreeSet<Name>,
    pub(crate) watches: BTreeSet<u64>,
    pub(crate) has_problem: bool,
}
record!(Link {
    new_id,
    claims,
    watches,
    has_problem
});

/// The groups that produce a shared row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Claims {
    pub(crate) count: u64,
    /// The hash of the document that they produce.
    pub(crate) hash: u128,
}
record!(Claims { count, hash });
