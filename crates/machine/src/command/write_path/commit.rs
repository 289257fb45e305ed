//! Stores the writes of any cause in the state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::WritePath;
use super::stages::{Stage, Stages, WriteCause, WriteOrigin};
use crate::calls::model::rows::CALL_TABLE;
use crate::command::tables::Tables;
use crate::state::digested_rows::replace_row;
use crate::state::effects::{Effects, Writes};
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::tables::model::timers::next_due;
use crate::{
    EVENT_VERSION_FIRST, Feature, Machine, RowViolation, StateRead, StateTxn, StepStatus, Stop, TableId, TimeMs,
};

/// The granularity of a table's last-write time.
const HOUR_MS: u64 = 3_600_000;

/// Writes and events that have not reached the state.
pub(crate) struct PendingWrites {
    pub(crate) effects: Effects,
    /// Boxed because few commands have any.
    updates: Option<Box<Updates>>,
}

/// The changes to the catalog and to the machine's caches that accompany a set of writes.
struct Updates {
    /// Whether a changed row still awaits its index entries.
    has_unindexed_rows: bool,
    recreated: BTreeSet<(TableId, Bytes)>,
    has_changed_timers: bool,
    has_changed_calls: bool,
    has_emptied_store: bool,
    /// The tables in which an expiry time was set.
    expiring: Vec<TableId>,
    /// By the id of the step's store.
    steps: BTreeMap<TableId, StepStatus>,
    /// By the number of the move.
    moves: BTreeMap<usize, ViolationDelta>,
    /// By the id of the table that stores the index.
    indexes: BTreeMap<TableId, ViolationDelta>,
    /// By the id of the table that stores the check.
    checks: BTreeMap<TableId, ViolationDelta>,
    /// The copied rows that the active version cannot read, each with the id of its table.
    unreadable: Vec<(TableId, RowViolation)>,
}

impl WritePath<'_> {
    /// Takes the buffered writes. The path can still convert documents afterwards.
    #[inline]
    pub(crate) fn take_writes(&mut self) -> PendingWrites {
        let mut effects = Effects::default();
        self.buffer.swap_effects(&mut effects);
        let has_updates = !self.is_idle()
            || self.timers.has_changed()
            || self.calls.has_changed()
            || self.remainders.has_emptied_store()
            || self.expiry.has_set_times();
        PendingWrites {
            effects,
            updates: has_updates.then(|| self.take_updates()),
        }
    }

    fn take_updates(&mut self) -> Box<Updates> {
        Box::new(Updates {
            has_unindexed_rows: self.buffer.has_unindexed_rows(),
            recreated: self.buffer.take_recreated(),
            has_changed_timers: self.timers.has_changed(),
            has_changed_calls: self.calls.has_changed(),
            has_emptied_store: self.remainders.has_emptied_store(),
            expiring: self.expiry.take_tables(),
            steps: self.steps.take_statuses(),
            moves: self.moves.take_deltas(),
            indexes: self.indexes.take_deltas(),
            checks: self.checks.take_deltas(),
            unreadable: self.checks.take_unreadable(),
        })
    }
}

impl Machine {
    /// Stores finished writes and their events, and updates the digest and the catalog.
    pub(crate) fn commit(
        &mut self,
        writes: &mut PendingWrites,
        origin: &WriteOrigin<'_>,
        tables: &Tables<'_>,
        txn: &mut dyn StateTxn,
    ) -> Result<(), Stop> {
        let PendingWrites { effects, updates } = writes;
        let stages = origin.cause.stages(tables.catalog);
        debug_assert!(
            effects.events.is_empty() || matches!(origin.cause, WriteCause::Command(_)),
            "only commands emit events"
        );
        debug_assert!(
            !stages.has(Stage::Indexes) || updates.as_ref().is_none_or(|updates| !updates.has_unindexed_rows),
            "writes are finished before they are committed"
        );
        if self.watches_writes {
            self.observe_writes(effects, origin, tables, &*txn)?;
            self.outdate_repair(&tables.version.manifest.application, origin);
        }
        // A feed compares each write with the stored row, so this precedes the writes.
        let changes = if stages.has(Stage::Feeds) && !self.catalog.feeds.is_empty() {
            Some(self.row_changes(effects, tables, origin, txn)?)
        } else {
            None
        };
        let (until, recorded) = &self.recently_written;
        let is_recorded = self.position.time < *until && effects.writes.are_in(recorded);
        if !is_recorded && stages.has(Stage::TableUse) && self.catalog.has(Feature::TableUse) {
            self.record_written(&effects.writes);
        }
        let digest = &mut self.position.digest;
        if let Some(updates) = updates.as_ref().filter(|_| stages.has(Stage::Recreations)) {
            for (table, key) in &updates.recreated {
                replace_row(digest, txn, *table, key, None)?;
            }
        }
        effects.writes.take(|table, key, row| {
            // An imported row is history. Its calls have been sent by the source, or are still pending there.
            if self.is_importing && table == CALL_TABLE {
                return Ok(());
            }
            replace_row(digest, txn, table, key, row)
        })?;
        let contract = (!effects.events.is_empty()).then(|| tables.contract()).flatten();
        let promised = contract.map(|contract| &contract.events);
        for (position, (key, value)) in effects.events.iter() {
            let stream = &tables.version.manifest.streams[position];
            let version = promised.map_or(EVENT_VERSION_FIRST, |events| events.version_of(stream));
            self.emit(stream, (key, value), version, txn);
        }
        if let Some(changes) = changes {
            for (stream, key, value) in changes {
                self.emit(&stream, (Some(&key), &value), EVENT_VERSION_FIRST, txn);
            }
        }
        if let Some(mut updates) = updates.take() {
            let unreadable = std::mem::take(&mut updates.unreadable);
            self.apply_updates(*updates, stages, &tables.version.manifest.application, txn)?;
            self.record_unreadable_rows(tables, unreadable, txn)?;
        }
        txn.end_writes();
        Ok(())
    }

    fn apply_updates(
        &mut self,
        updates: Updates,
        stages: Stages,
        application: &str,
        state: &dyn StateRead,
    ) -> Result<(), Stop> {
        if updates.has_changed_timers {
            self.timer_next = next_due(state)?;
        }
        if updates.has_changed_calls {
            self.calls = crate::calls::model::State::load(state)?.into();
        }
        if updates.has_emptied_store && stages.has(Stage::StoreRemoval) {
            self.remove_idle_stores(application, state)?;
        }
        if !updates
            .expiring
            .iter()
            .all(|table| self.catalog.expiring.contains(table))
        {
            self.catalog_mut().expiring.extend(updates.expiring);
        }
        self.record_step_statuses(application, updates.steps);
        self.record_move_violations(application, updates.moves);
        self.record_index_violations(application, updates.indexes);
        self.record_check_violations(application, updates.checks);
        Ok(())
    }

    /// Records the hour of each table's last write in the catalog. `recently_written` only caches which tables are
    /// already recorded for this hour.
    #[cold]
    fn record_written(&mut self, writes: &Writes) {
        let hour = TimeMs(self.position.time.0 / HOUR_MS * HOUR_MS);
        if self.position.time >= self.recently_written.0 {
            self.recently_written = (TimeMs(hour.0 + HOUR_MS), Vec::new());
        }
        for table in writes.tables() {
            if self.recently_written.1.contains(&table) {
                continue;
            }
            self.recently_written.1.push(table);
            if self.catalog.written.get(&table) != Some(&hour) {
                self.catalog_mut().written.insert(table, hour);
            }
        }
    }
}
