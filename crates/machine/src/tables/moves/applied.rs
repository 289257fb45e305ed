//! The record of applied moves, which decides whether a declared move is still due.
//!
//! Version numbers cannot decide that, because a hotfix has a high number and an old layout. The applied moves are those
//! that the active version declares, and those that finalized versions declared.

use crate::log::codec::Codec;
use crate::{Catalog, ChangeId, Digest, Feature, Manifest, RecordedMove, TableMove, Version};

/// The effect of a declared move on an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Due,
    Applied,
    /// The move has not been applied, and its source table belongs to a version that the upgrade skips.
    MissingSource,
    /// Neither the record nor the tables show whether the rows have been moved.
    Ambiguous,
}

impl RecordedMove {
    fn has_tables_of(&self, one: &TableMove) -> bool {
        self.from == one.from && self.to == one.to
    }
}

fn programs_of(one: &TableMove) -> Digest {
    Digest::of(&one.forward.to_bytes())
}

pub(crate) fn declared_by<'c>(catalog: &'c Catalog, name: &str, version: Version) -> &'c [TableMove] {
    catalog.contract(name, version).map_or(&[], |contract| &contract.moves)
}

/// Returns the last version that was finalized with a move into `table`. Every level records it.
pub(crate) fn last_filled(catalog: &Catalog, name: &str, table: &str) -> Option<Version> {
    catalog.moves.get(name)?.first.get(table).copied()
}

pub(crate) fn record(
    catalog: &mut Catalog,
    name: &str,
    moves: &[TableMove],
    is_reverted: bool,
    has_run: impl Fn(&TableMove) -> bool,
) {
    if !catalog.has(Feature::AppliedSteps) {
        return;
    }
    for one in moves {
        let records = catalog.recorded_moves.entry(name.to_owned()).or_default();
        let is_same = |it: &RecordedMove| it.has_tables_of(one) && it.since == one.since;
        // A move that has run supersedes the reverted attempts, which may have had another `since`.
        let is_superseded = |it: &RecordedMove| has_run(one) && it.is_reverted && it.has_tables_of(one);
        records.retain(|it| !is_same(it) && !is_superseded(it));
        records.push(RecordedMove {
            from: one.from.clone(),
            to: one.to.clone(),
            since: one.since,
            programs: programs_of(one),
            is_reverted,
        });
    }
}

/// Records the moves and steps of a version that is being installed or finalized, before its running moves end.
pub(crate) fn record_final(catalog: &mut Catalog, name: &str, change: ChangeId, version: Version) {
    let declared = declared_by(catalog, name, version).to_vec();
    let running = catalog.moving(name).filter(|it| it.change == change);
    let running = running.map(|it| it.moves.clone()).unwrap_or_default();
    let has_run = |one: &TableMove| running.iter().any(|it| it.spec.has_tables_of(one));
    record(catalog, name, &declared, false, has_run);
    crate::tables::steps::record_final(catalog, name, change, version);
}

/// Records that a change's moves are being reverted.
pub(crate) fn record_revert(catalog: &mut Catalog, name: &str, change: ChangeId) {
    let Some(moving) = catalog.moving(name).filter(|it| it.change == change) else {
        return;
    };
    let running = moving.moves.iter().map(|one| &one.spec);
    // A replacement may declare the same moves with a later `since`.
    let declared = declared_by(catalog, name, moving.to).iter();
    let declared = declared.filter(|one| running.clone().any(|it| it.has_tables_of(one) && it.since < one.since));
    let reverted: Vec<TableMove> = declared.chain(running.clone()).cloned().collect();
    record(catalog, name, &reverted, true, |_| false);
}

/// An upgrade from `before` to `after`, which declares the moves `declared`.
#[derive(Clone, Copy)]
pub(super) struct Transition<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) before: &'a Manifest,
    pub(super) after: &'a Manifest,
    pub(super) declared: &'a [TableMove],
}

impl<'a> Transition<'a> {
    fn has(self, table: &str) -> bool {
        self.before.table(table).is_some()
    }

    /// Returns the reverted or the applied moves between the same tables as `one`.
    fn records(self, one: &'a TableMove, is_reverted: bool) -> impl Iterator<Item = &'a RecordedMove> {
        let records = self
            .catalog
            .recorded_moves
            .get(&self.before.application)
            .into_iter()
            .flatten();
        records.filter(move |it| it.has_tables_of(one) && it.is_reverted == is_reverted)
    }

    pub(super) fn status(self, one: &'a TableMove) -> Status {
        let mut active = declared_by(self.catalog, &self.before.application, self.before.version).iter();
        let is_recorded = |is_reverted| self.records(one, is_reverted).any(|it| it.since == one.since);
        if one.since > self.before.version {
            if self.has(&one.from) {
                Status::Due
            } else {
                Status::MissingSource
            }
        } else if !self.catalog.has(Feature::AppliedSteps)
            || one.since == Version(1)
            || is_recorded(false)
            || active.any(|it| it.has_tables_of(one) && it.since == one.since)
        {
            Status::Applied
        } else if !self.has(&one.from) {
            if self.has(&one.to) {
                Status::Applied
            } else {
                Status::MissingSource
            }
        } else if is_recorded(true) {
            Status::Due
        } else {
            self.infer_from_tables(one)
                .unwrap_or_else(|| self.infer_from_history(one))
        }
    }

    /// Infers an unrecorded move's status from the rename, split or merge that it is part of.
    fn infer_from_tables(self, one: &TableMove) -> Option<Status> {
        let is_part = |it: &&TableMove| it.since == one.since && (it.from == one.from || it.to == one.to);
        let mut parts = self.declared.iter().filter(is_part).filter(|it| it.from != it.to);
        parts.find_map(|part| match (self.has(&part.from), self.has(&part.to)) {
            (true, false) => Some(Status::Due),
            (false, true) => Some(Status::Applied),
            (false, false) => None,
            (true, true) => {
                // Rows cannot move into an existing table unless its own rows move too.
                let is_possible = self.declared.iter().any(|it| it.from == part.to);
                let is_remaining = self.after.table(&part.from).is_some();
                (is_remaining && !is_possible).then_some(Status::Applied)
            }
        })
    }

    /// Infers the status of an unrecorded move whose tables exist in both layouts.
    fn infer_from_history(self, one: &'a TableMove) -> Status {
        let (catalog, name) = (self.catalog, &self.before.application);
        let application = catalog.applications.get(name);
        let first = application
            .and_then(|it| it.history.first())
            .map(|(_, version)| *version);
        let archived = catalog.archived.get(name).map(|summary| summary.newest);
        let was_active = application.is_some_and(|it| it.was_ever_active(one.since));
        let since = Some(one.since);
        let is_applied = if self.records(one, false).next().is_some() {
            // This is either an applied move with another `since`, or a second move between the same tables.
            self.records(one, false)
                .any(|it| it.programs == programs_of(one) && (one.since < it.since || was_active))
        } else if since <= archived {
            last_filled(catalog, name, &one.to) >= since
        } else if since > first && !was_active {
            return Status::Due;
        } else {
            since == first && archived.is_none()
        };
        if is_applied { Status::Applied } else { Status::Ambiguous }
    }
}
