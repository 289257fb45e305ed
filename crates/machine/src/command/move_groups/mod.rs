//! The part of moves that acts at each write: their programs, their links, and the groups that retain the values of
//! reverted target rows. It writes no row of an application. `moves` does that at the end of the command.

mod directed;
mod expiry;
mod links;
mod programs;
mod round_trip;
mod storage;
mod updates;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::command::buffer::{RowBuffer, RowId};
use crate::command::expiry::RowExpiry;
use crate::command::remainders::Remainders;
use crate::command::tables::Tables;
use crate::command::timers::Timers;
use crate::tables::model::remainders::rows::Source;
use crate::{Misuse, RunningMoves, TableId};

pub(crate) use directed::DirectedMove;
pub(crate) use expiry::{derived_expiry, latest, part_expiries};
pub(crate) use links::{conflicting_row, linked_key, sources_of};
pub(crate) use programs::{is_echo, run_query};
pub(crate) use round_trip::RoundTrip;
pub(crate) use storage::{any_exists, group_at, group_from, group_of, group_store, holder_of, orphan, reverted_groups};
pub(crate) use updates::rebase_group;

/// The facts about a command's writes that moves need in order to maintain remainders.
#[derive(Default)]
pub(crate) struct GroupChanges {
    /// Boxed because few commands have any.
    work: Option<Box<ObservedWrites>>,
}

#[derive(Default)]
struct ObservedWrites {
    /// Rows that the command has deleted, even if it has created them again.
    deleted: BTreeSet<Source>,
    /// Source rows whose groups the command has updated.
    regrouped: BTreeSet<Source>,
    /// The documents that the command has written to a target row and then overwritten, in order.
    overwritten: BTreeMap<Source, Vec<Bytes>>,
}

impl GroupChanges {
    pub(crate) fn record_regrouped(&mut self, source: Source) {
        self.work.get_or_insert_default().regrouped.insert(source);
    }

    pub(crate) fn is_regrouped(&self, source: &Source) -> bool {
        self.work.as_ref().is_some_and(|work| work.regrouped.contains(source))
    }

    pub(crate) fn clear(&mut self) {
        self.work = None;
    }

    pub(crate) fn record_deletion(&mut self, buffer: &RowBuffer<'_>, at: RowId<'_>) {
        if buffer.tables.is_move_source(at.id) {
            let observed = self.work.get_or_insert_default();
            let row = (at.id, Bytes::copy_from_slice(at.key));
            observed.overwritten.remove(&row);
            observed.deleted.insert(row);
        }
    }

    /// Records the command's earlier write to a target row that it is about to write again. Only the last write is
    /// propagated, but each one can displace values.
    pub(crate) fn record_overwrite(&mut self, buffer: &RowBuffer<'_>, at: RowId<'_>) {
        let is_target = |moving: &RunningMoves| buffer.tables.propagates_back(moving) && moving.is_target(at.id);
        if buffer.tables.moving().is_some_and(is_target)
            && let Some(Some(row)) = buffer.writes().get(at.id, at.key)
        {
            let overwritten = &mut self.work.get_or_insert_default().overwritten;
            let documents = overwritten.entry((at.id, Bytes::copy_from_slice(at.key))).or_default();
            documents.push(row.document.clone());
        }
    }

    pub(crate) fn overwritten_documents(&self, table: TableId, key: &[u8]) -> Vec<Bytes> {
        let overwritten = self.work.as_ref().map(|it| &it.overwritten);
        let documents = overwritten.and_then(|it| it.get(&(table, Bytes::copy_from_slice(key))));
        documents.cloned().unwrap_or_default()
    }

    /// Returns whether the command has deleted a row and created it again, which ends its old values.
    pub(crate) fn is_recreated<'a>(
        &self,
        buffer: &RowBuffer<'a>,
        directed: DirectedMove<'a>,
        key: &[u8],
    ) -> Result<bool, Misuse> {
        let table = directed.sides().0.id;
        let mut deleted = self.work.iter().map(|it| &it.deleted);
        let was_deleted = deleted.any(|it| !it.is_empty() && it.contains(&(table, Bytes::copy_from_slice(key))));
        Ok(was_deleted && buffer.row(table, key)?.is_some())
    }
}

/// Runs the programs of moves, and updates their groups.
pub(crate) struct MoveGroups<'c, 'a> {
    tables: &'a Tables<'a>,
    buffer: &'c mut RowBuffer<'a>,
    timers: &'c mut Timers,
    expiry: &'c RowExpiry,
    remainders: &'c mut Remainders,
    group_changes: &'c mut GroupChanges,
}

impl<'c, 'a> MoveGroups<'c, 'a> {
    pub(crate) fn new(
        buffer: &'c mut RowBuffer<'a>,
        timers: &'c mut Timers,
        expiry: &'c RowExpiry,
        remainders: &'c mut Remainders,
        group_changes: &'c mut GroupChanges,
    ) -> Self {
        MoveGroups {
            tables: buffer.tables,
            buffer,
            timers,
            expiry,
            remainders,
            group_changes,
        }
    }
}
