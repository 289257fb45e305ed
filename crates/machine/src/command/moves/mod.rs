//! Table moves within a command. Written rows are propagated forward to the tables of an upcoming version, or back to
//! the tables of the previous version.

mod capture;
mod expiry;
mod partial;
mod restore;
mod reverse;
mod schemas;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::partial::PartChange;
use crate::command::buffer::{REMAINDER_BYTES_MAX, RowBuffer};
use crate::command::checks::Checks;
use crate::command::expiry::RowExpiry;
use crate::command::indexes::IndexUpdates;
use crate::command::move_groups::{self, DirectedMove, GroupChanges, MoveGroups};
use crate::command::remainders::Remainders;
use crate::command::row_writer::RowWriter;
use crate::command::step_changes::StepChanges;
use crate::command::tables::Tables;
use crate::command::timers::Timers;
use crate::levels_1_to_3::move_expiry::copy_expiry;
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::tables::model::moves::ambiguity;
use crate::tables::model::moves::links::{self, Pair};
use crate::tables::model::remainders::rows::Source;
use crate::{
    Cause, Failure, Feature, Misuse, Row, RowViolation, RunningMoves, Shape, TableId, TransformFailure, Unconverted,
    limits,
};

/// The progress of the moves within one set of writes.
#[derive(Default)]
pub(crate) struct MoveState {
    /// Boxed because few commands have any.
    work: Option<Box<MoveWork>>,
}

#[derive(Default)]
struct MoveWork {
    /// Changes to parts of split rows, by move and by key in the original table.
    parts: BTreeMap<(usize, Bytes), PartChange>,
    /// Rows to propagate again, each with its move's number, because a conflicting row has vacated their target key.
    again: Vec<(usize, Bytes)>,
    /// Changes to the failure and duplicate counts, by move number.
    deltas: BTreeMap<usize, ViolationDelta>,
    /// Source rows to which writes were propagated back.
    reached: BTreeSet<Source>,
    /// The state of written target rows before the command, by move number and key.
    previous: BTreeMap<(usize, Bytes), reverse::Previous>,
}

impl MoveState {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.work.is_none()
    }

    pub(crate) fn take_deltas(&mut self) -> BTreeMap<usize, ViolationDelta> {
        self.work.take().map(|work| work.deltas).unwrap_or_default()
    }
}

/// Propagates changed rows through the running moves.
pub(crate) struct Moves<'c, 'a> {
    state: &'c mut MoveState,
    tables: &'a Tables<'a>,
    buffer: &'c mut RowBuffer<'a>,
    timers: &'c mut Timers,
    expiry: &'c mut RowExpiry,
    remainders: &'c mut Remainders,
    group_changes: &'c mut GroupChanges,
    step_changes: &'c mut StepChanges,
    checks: &'c mut Checks,
    indexes: &'c mut IndexUpdates,
}

impl<'c, 'a> Moves<'c, 'a> {
    pub(crate) fn new(
        state: &'c mut MoveState,
        writer: RowWriter<'c, 'a>,
        checks: &'c mut Checks,
        indexes: &'c mut IndexUpdates,
    ) -> Self {
        Moves {
            state,
            tables: writer.buffer.tables,
            buffer: writer.buffer,
            timers: writer.timers,
            expiry: writer.expiry,
            remainders: writer.remainders,
            group_changes: writer.group_changes,
            step_changes: writer.step_changes,
            checks,
            indexes,
        }
    }

    fn writer(&mut self) -> RowWriter<'_, 'a> {
        RowWriter {
            buffer: self.buffer,
            timers: self.timers,
            expiry: self.expiry,
            remainders: self.remainders,
            group_changes: self.group_changes,
            step_changes: self.step_changes,
        }
    }

    fn groups(&mut self) -> MoveGroups<'_, 'a> {
        MoveGroups::new(
            self.buffer,
            self.timers,
            self.expiry,
            self.remainders,
            self.group_changes,
        )
    }

    /// Propagates the command's writes through all moves, and returns the written rows.
    ///
    /// The resulting writes do not count towards the command's size limit. A failure to propagate forward is only
    /// recorded. A failure to propagate back fails the command, because every write must be revertible.
    pub(crate) fn propagate_moves(&mut self, moving: &'a RunningMoves) -> Result<Vec<Source>, Misuse> {
        let moved = self.buffer.take_unmoved();
        let back = self.tables.propagates_back(moving);
        if back {
            self.record_previous(moving, &moved)?;
            self.release_keys(moving, &moved)?;
        }
        for (table, key) in &moved {
            for number in 0..moving.moves.len() {
                let directed = DirectedMove { moving, number, back };
                if directed.sides().0.id == *table {
                    self.propagate_batch(directed, [key])?;
                }
            }
        }
        Ok(moved)
    }

    /// Checks the results of [`Self::propagate_moves`], and records the groups of the rows `moved`.
    pub(crate) fn complete_moves(&mut self, moving: &'a RunningMoves, moved: &[Source]) -> Result<(), Misuse> {
        let back = self.tables.propagates_back(moving);
        self.check_parts(moving)?;
        let delta = self.state.work.iter().flat_map(|work| &work.deltas);
        let clash = delta.into_iter().find(|(_, delta)| back && delta.duplicates > 0);
        let Some((number, delta)) = clash else {
            self.require_readable_sources(moving)?;
            return self.capture_groups(moving, moved);
        };
        let sample = delta.samples.first();
        let key = sample.map(|sample| sample.key.clone()).unwrap_or_default();
        let text = sample.map_or_else(String::new, RowViolation::to_string);
        let directed = DirectedMove {
            moving,
            number: *number,
            back,
        };
        Err(directed.failed_with(&key, format!("another one would have its place there: {text}")))
    }

    /// Propagates rows without resolving duplicates, which a later row of the same command may remove.
    fn propagate_batch<'k>(
        &mut self,
        directed: DirectedMove<'a>,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Result<(), Misuse> {
        let own = self.buffer.replace_written_bytes(0);
        let result = keys.into_iter().try_for_each(|key| self.propagate_row(directed, key));
        let result = result.and_then(|()| {
            while let Some((number, key)) = self.state.work.as_mut().and_then(|work| work.again.pop()) {
                self.propagate_row(directed.with(number), &key)?;
            }
            self.indexes.update_indexes(self.buffer, self.remainders, self.checks)
        });
        self.buffer.replace_written_bytes(own);
        result
    }

    /// Propagates rows until `keys` ends, or the entry has written enough. A target row with its restored values can be
    /// much larger than its source row.
    pub(crate) fn backfill_rows(
        &mut self,
        directed: DirectedMove<'a>,
        keys: &mut dyn Iterator<Item = &Bytes>,
    ) -> Result<(), Misuse> {
        if move_groups::group_store(self.buffer, directed).is_none() {
            return self.propagate_batch(directed, keys);
        }
        while self.buffer.written_bytes() < limits::EFFECTS_BYTES_MAX / 4
            && self.buffer.remainder_bytes() < REMAINDER_BYTES_MAX / 4
            && let Some(key) = keys.next()
        {
            self.propagate_row(directed, key)?;
        }
        self.buffer.reset_remainder_bytes();
        // This completes the resulting index updates and resolved conflicts.
        self.propagate_batch(directed, [])
    }

    fn propagate_row(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let result = if self.buffer.written_bytes() > limits::EFFECTS_BYTES_MAX {
            Err(directed.failed_with(key, "too much was written at once: write the row again, by itself"))
        } else {
            self.try_propagate(directed, key)
        };
        match result {
            Err(misuse) if directed.back => Err(misuse),
            Err(Misuse::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(Misuse::Failed(failure)) => {
                self.skip_row(directed, key)?;
                self.record_moved(directed, key, Some(&failure))
            }
            Ok(()) => self.record_moved(directed, key, None),
        }
    }

    fn try_propagate(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        if !directed.back {
            self.groups().resolve_anchor(directed, key)?;
        }
        let reader = self.tables.version;
        let document = self.groups().document_at(directed, !directed.back, reader, key)?;
        let exists = document.is_some();
        let place = if directed.stored_move().is_linked {
            self.relink(directed, key, document.as_ref())?
        } else {
            Some(Bytes::copy_from_slice(key))
        };
        if let Some(place) = &place {
            self.put_moved(directed, key, document, place)?;
        }
        match place {
            place if exists && !directed.back => self.require_taken(directed, key, place.as_deref()),
            None if exists => self.displace_unlinked(directed, key),
            Some(_) | None => Ok(()),
        }
    }

    /// Links a row to its target key, and returns that key. Removes the row from its earlier target key.
    fn relink(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<&Bytes>,
    ) -> Result<Option<Bytes>, Misuse> {
        let place = match document {
            Some(document) if directed.back => self.original_key(directed, key, document)?,
            Some(document) => self.restored_key(directed, key, document)?,
            None => None,
        };
        let before = move_groups::linked_key(self.buffer, directed, key)?;
        if before != place {
            if let Some(before) = before {
                self.vacate(directed, key, &before)?;
            }
            if let Some(place) = &place {
                if let Some((_, rival)) = move_groups::conflicting_row(self.buffer, directed, place)? {
                    let delta = self.move_delta(directed);
                    delta.duplicates += 1;
                    delta.add_sample(RowViolation {
                        key: Bytes::copy_from_slice(key),
                        duplicate_of: Some(rival),
                        reason: String::new(),
                    });
                }
                self.link(directed, key, place, true);
            }
        }
        Ok(place)
    }

    /// Removes a row from its target key `place`.
    fn vacate(&mut self, directed: DirectedMove<'a>, key: &[u8], place: &[u8]) -> Result<(), Misuse> {
        self.link(directed, key, place, false);
        let Some(rival) = move_groups::conflicting_row(self.buffer, directed, place)? else {
            return self.put_moved(directed, key, None, place);
        };
        if !directed.back && directed.owns_target() {
            self.remainders
                .delete_displaced(self.buffer, directed.stored_move().to, place)?;
        }
        // This row no longer conflicts with the other row that maps to the same key, so propagate the other row again.
        let delta = self.move_delta(directed);
        delta.duplicates -= 1;
        delta.forget(key);
        self.state.work.get_or_insert_default().again.push(rival);
        Ok(())
    }

    /// Removes the earlier result of a row that can no longer be moved. Otherwise, the stale result would appear to be
    /// current.
    fn skip_row(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let left = if directed.stored_move().is_linked {
            match move_groups::linked_key(self.buffer, directed, key)? {
                Some(place) => self.vacate(directed, key, &place),
                None => Ok(()),
            }
        } else {
            self.put_moved(directed, key, None, key)
        };
        match left {
            Err(Misuse::Failed(_)) => Ok(()),
            left => left,
        }
    }

    /// Writes a row's result to the target key `place`. `document` is `None` if the source row was deleted.
    fn put_moved(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<Bytes>,
        place: &[u8],
    ) -> Result<(), Misuse> {
        if place.is_empty() || place.len() > limits::KEY_BYTES_MAX {
            let (bytes, max) = (place.len(), limits::KEY_BYTES_MAX);
            return Err(directed.failed_with(
                key,
                format!("its key there would have {bytes} bytes: 1 to {max} are allowed"),
            ));
        }
        self.record_part(directed, key, place, document.is_some())?;
        self.record_reached(directed, key, place)?;
        // The reader is the version that owns the target table.
        let reader = self
            .tables
            .before
            .filter(|_| directed.back)
            .unwrap_or(self.tables.version);
        let existing = self.groups().document_at(directed, directed.back, reader, place)?;
        self.require_listed_fields(directed, key, document.as_deref())?;
        let mut document = self
            .groups()
            .moved_document(directed, key, document, existing.as_deref())?;
        if !directed.back {
            document = self.restored_document(directed, key, place, document)?;
        }
        let is_settled = document.is_some() != existing.is_some()
            && self.is_part_unchanged(directed, key, place, document.as_deref(), existing.as_deref())?;
        if !is_settled && (document != existing || self.previous(directed, key).is_some()) {
            if let Some(document) = document
                .as_ref()
                .filter(|document| document.len() > limits::DOCUMENT_BYTES_MAX)
            {
                let bytes = document.len() as u64;
                return Err(directed.failed(key, TransformFailure::TooLarge { bytes }));
            }
            self.buffer
                .count_bytes(place.len() + document.as_ref().map_or(0, Bytes::len));
            let document = match document {
                Some(document) if directed.back => {
                    let document = self.groups().in_later_shape(directed, place, document, false)?;
                    self.with_old_values(directed, key, place, document, existing.as_deref())?
                }
                document => document,
            };
            self.write_target(directed, place, document)?;
        }
        if move_groups::group_store(self.buffer, directed).is_none() {
            return copy_expiry(self.expiry, self.buffer, self.timers, directed, key, place);
        }
        if directed.back {
            self.return_displaced(directed, key, place)?;
        } else {
            self.move_displaced(directed, key, place)?;
        }
        self.derive_expiry(directed, place)
    }

    pub(crate) fn write_target(
        &mut self,
        directed: DirectedMove<'a>,
        place: &[u8],
        document: Option<Bytes>,
    ) -> Result<(), Misuse> {
        let (_, target) = directed.sides();
        let row = document.map(|document| Row::new(target.shape, document));
        self.writer().write_row(directed.target(place), row, None)?;
        self.buffer.record_indexed(target.id, place);
        Ok(())
    }

    /// Rejects a document with a repeated field, or with a field that no move lists, unless it is retained as a remainder.
    fn require_listed_fields(
        &self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        if directed.back && move_groups::group_store(self.buffer, directed).is_some() {
            return Ok(());
        }
        if let Some(document) = document.filter(|_| self.tables.catalog.has(Feature::RepeatedFields))
            && let Some(reason) = ambiguity(directed.moving.siblings(directed.number, directed.back), document)
        {
            return Err(directed.failed_with(key, reason));
        }
        let dropped = directed.moving.dropped_field(directed.number, directed.back, document);
        let Some(field) = dropped.map_err(|reason| directed.failed_with(key, reason.to_string()))? else {
            return Ok(());
        };
        let reason =
            format!("no move takes along its field {field}: name it under `fields`, or make the document by a program");
        Err(directed.failed_with(key, reason))
    }

    /// Adds or removes the link between the row `key` and the row `place` in the move's other table.
    fn link(&mut self, directed: DirectedMove<'_>, key: &[u8], place: &[u8], is_there: bool) {
        let (old, new) = if directed.back { (place, key) } else { (key, place) };
        let pair = Pair {
            number: directed.number,
            old: Bytes::copy_from_slice(old),
            new: Bytes::copy_from_slice(new),
        };
        for place in pair.keys(directed.stored_move().to) {
            self.record_link(directed.moving.links, &place, is_there);
        }
    }

    fn record_link(&mut self, links: TableId, place: &[u8], is_there: bool) {
        let row = is_there.then(|| Row {
            shape: Shape(0),
            document: Bytes::new(),
        });
        self.buffer.count_bytes(place.len());
        self.buffer.insert(links, place, row);
    }

    /// Records whether a row was moved. `reason` is the failure, if any.
    fn record_moved(&mut self, directed: DirectedMove<'a>, key: &[u8], reason: Option<&Failure>) -> Result<(), Misuse> {
        let delta = self.state.work.iter().flat_map(|work| &work.deltas);
        let is_clean = directed.stored_move().failed == 0 && delta.into_iter().all(|(_, delta)| delta.failed == 0);
        if reason.is_none() && (directed.back || is_clean) {
            return Ok(());
        }
        let place = links::failed(directed.number, key);
        let had_failed = self.buffer.row(directed.moving.links, &place)?.is_some();
        if reason.is_none() && !had_failed {
            return Ok(());
        }
        let work = self.state.work.get_or_insert_default();
        let delta = work.deltas.entry(directed.number).or_default();
        delta.failed += i64::from(reason.is_some()) - i64::from(had_failed);
        if had_failed {
            delta.forget(key);
        }
        if let Some(failure) = reason {
            let reason = match failure {
                Failure::Structured(cause) => match &**cause {
                    Cause::Unmoved { row } => row.reason.to_string(),
                    other => other.to_string(),
                },
                Failure::Message { text, .. } => text.clone(),
            };
            delta.add_sample(RowViolation {
                key: Bytes::copy_from_slice(key),
                duplicate_of: None,
                reason: Unconverted::new(Bytes::new(), reason).reason,
            });
        }
        self.record_link(directed.moving.links, &place, reason.is_some());
        Ok(())
    }

    /// Returns the counters for key conflicts. Conflicts are attributed to the first move that has the same target.
    fn move_delta(&mut self, directed: DirectedMove<'_>) -> &mut ViolationDelta {
        let first = (0..directed.number).find(|first| directed.moving.clash(*first, directed.number));
        let work = self.state.work.get_or_insert_default();
        work.deltas.entry(first.unwrap_or(directed.number)).or_default()
    }
}
