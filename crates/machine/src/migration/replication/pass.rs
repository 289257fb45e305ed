//! The working copy of a migration's state while one page is applied.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::ledger::{Ledger, RowId};
use super::round_trip::Inverse;
use crate::log::codec::Codec;
use crate::migration::model::mapping::MappedTable;
use crate::migration::model::replication::{Origin, Replication, TargetState};
use crate::{Index, PlanMigration, TableProgress, TimeMs, limits};

/// A migration during the entry that applies a page. `state` and `progress` are stored at the end of the entry.
pub(super) struct Pass<'p> {
    pub(super) index: Index,
    pub(super) time: TimeMs,
    pub(super) plan: &'p PlanMigration,
    pub(super) origin: &'p Origin,
    /// The mapping of the opposite direction, if some rows must be checked against it.
    pub(super) inverse: Option<Inverse>,
    pub(super) ledger: Ledger,
    pub(super) state: Replication,
    pub(super) progress: Vec<TableProgress>,
    /// The number of rows that the entry may still process in addition to those in the page.
    pub(super) budget: usize,
    /// The number of unchanged source rows that the entry has mapped to find overlaps.
    pub(super) compared: usize,
    /// The number of batches that the entry has applied.
    pub(super) batches: usize,
    /// Whether all tables must be scanned again after this page.
    pub(super) needs_rescan: bool,
    /// See [`super::request::Running::retains_values`].
    pub(super) retains_values: bool,
    /// Whether a merged row gets the latest expiry time of its parts, instead of that of the last one written.
    pub(super) combines_expiry: bool,
    /// Whether the changes of an entry are merged command by command, instead of by their net effect.
    pub(super) replays_commands: bool,
    /// The positions of the tables whose scans need a list of the earlier source rows. See `unscanned.rs`.
    pub(super) listed: Vec<usize>,
}

impl Pass<'_> {
    /// Asserts the invariants that hold at the end of a page:
    ///
    /// - The previous page belongs to an earlier entry.
    /// - Each table of the plan has a state and a progress record.
    /// - The budget is within the limit for one entry.
    pub(super) fn debug_check(&self) {
        debug_assert!(self.state.last_page < self.index, "an entry applies at most one page");
        debug_assert!(
            self.state.sources.len() == self.plan.tables.len() && self.progress.len() == self.plan.tables.len(),
            "each planned table has a state and a progress record"
        );
        debug_assert!(
            self.budget <= limits::MIGRATION_WORK_ROWS_MAX,
            "the budget is within an entry's limit"
        );
    }

    pub(super) fn is_reverse(&self) -> bool {
        self.origin.is_reverse
    }

    /// Returns whether a forward migration copies the rows of an earlier version.
    pub(super) fn is_upgrade(&self) -> bool {
        !self.is_reverse() && self.state.versions.is_some_and(|(source, own)| source < own)
    }

    /// Returns whether local rows can have records. A reverse migration records only the rows whose main part is missing
    /// or has expired.
    pub(super) fn has_records(&self) -> bool {
        let mapping = &self.state.mapping;
        !self.is_reverse() || !mapping.moves.is_empty() || mapping.tables.iter().any(|rules| !rules.map.is_empty())
    }

    pub(super) fn table(&self, position: usize) -> MappedTable<'_> {
        MappedTable {
            mapping: &self.state.mapping,
            spec: &self.plan.tables[position],
            position,
            may_omit_fields: self.retains_values && self.is_reverse() && self.state.mapping.moves_backward,
        }
    }

    pub(super) fn has_command(&self, position: usize) -> bool {
        !self.plan.tables[position].command.is_empty()
    }

    pub(super) fn has_commands(&self) -> bool {
        self.plan.tables.iter().any(|spec| !spec.command.is_empty())
    }

    pub(super) fn source_id(&self, position: usize, key: &Bytes) -> RowId {
        (self.state.sources[position].space, key.clone())
    }

    /// Returns the position of the source table with this space, or `None` if only earlier migrations copied it.
    pub(super) fn position_of(&self, space: u64) -> Option<usize> {
        self.state.sources.iter().position(|source| source.space == space)
    }

    pub(super) fn position_named(&self, source_table: &str) -> Option<usize> {
        self.plan.tables.iter().position(|table| table.from == source_table)
    }

    pub(super) fn target(&self, space: u64) -> Option<&TargetState> {
        self.state.targets.get(self.origin.table_of(space))
    }

    /// Returns whether a source row is in its table's scope.
    pub(super) fn covers(&self, position: usize, key: &[u8]) -> bool {
        self.state.mapping.rules(position).covers(key)
    }

    pub(super) fn is_skipped(&self, position: usize, key: &Bytes) -> bool {
        let skips = &self.state.skips;
        !skips.is_empty() && skips.contains(&(position as u64, key.clone()))
    }

    pub(super) fn is_looked_up(&self, position: usize) -> bool {
        self.state.mapping.is_looked_up(&self.plan.tables[position].from)
    }

    /// Returns whether a table's source rows are stored, so that they can be looked up or mapped again.
    pub(super) fn retains_rows(&self, position: usize) -> bool {
        !self.state.mapping.rules(position).lookups.is_empty() || self.is_looked_up(position)
    }

    /// Returns whether a table looks up rows of a table that is still being scanned.
    pub(super) fn awaits_lookups(&self, position: usize) -> bool {
        let lookups = self.state.mapping.rules(position).lookups.iter();
        lookups
            .filter_map(|lookup| self.position_named(&lookup.table))
            .any(|other| self.state.sources[other].scan.is_some())
    }

    /// Returns a hash of everything that can make a skipped row of a table succeed, other than a change of the row.
    pub(super) fn rules_hash(&self, position: usize) -> u64 {
        let mut rules = self.plan.tables[position].to_bytes();
        self.state.mapping.rules(position).encode(&mut rules);
        self.state.versions.encode(&mut rules);
        self.state.options.overwrite.encode(&mut rules);
        xxh3_64(&rules)
    }
}
