//! Table moves within a command. Written rows are propagated forward to the tables of an upcoming version, or back to
//! the tables of the previous version.

mod capture;
mod copies;
mod expiry;
mod groups;
mod partial;
mod restore;
mod reverse;
mod round_trip;
mod schemas;
mod updates;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{CommandContext, NoContext, RowId, Tables};
use crate::outcome::failure::UnmovedRow;
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::tables::model::json::{self, quoted};
use crate::tables::model::moves::Side;
use crate::tables::model::moves::fields::{NotAnObject, with_fields_of};
use crate::tables::model::moves::links::{self, Pair};
use crate::tables::model::remainders::rows::Source;
use crate::{
    ApplicationVersion, Applications, Call, CallOutcome, Cause, Direction, Failure, Misuse, MoveProgram, Row,
    RowViolation, RunningMoves, Shape, StoredMove, TRANSFORM, TableId, TransformError, TransformFailure, Trap,
    Unconverted, limits,
};

pub(crate) use copies::CopiedRow;
pub(super) use partial::PartChange;

/// The facts about a command's writes that moves need in order to maintain remainders.
#[derive(Debug, Default)]
pub(crate) struct Propagation {
    /// Rows that the command has deleted, even if it has created them again.
    deleted: BTreeSet<Source>,
    /// Source rows whose groups the command has updated.
    regrouped: BTreeSet<Source>,
    /// Source rows to which writes were propagated back.
    reached: BTreeSet<Source>,
    /// The state of written target rows before the command, by move number and key.
    previous: BTreeMap<(usize, Bytes), reverse::Previous>,
    /// The documents that the command has written to a target row and then overwritten, in order.
    overwritten: BTreeMap<Source, Vec<Bytes>>,
}

/// One move in one direction.
#[derive(Clone, Copy)]
pub(crate) struct DirectedMove<'a> {
    pub(crate) moving: &'a RunningMoves,
    /// The position of the move in `moving.moves`.
    pub(crate) number: usize,
    pub(crate) back: bool,
}

impl<'a> DirectedMove<'a> {
    fn stored_move(self) -> &'a StoredMove {
        &self.moving.moves[self.number]
    }

    /// Returns the source and the target in this direction.
    fn sides(self) -> (Side<'a>, Side<'a>) {
        self.stored_move().sides(self.back)
    }

    fn direction(self) -> &'a Direction {
        self.stored_move().direction(self.back)
    }

    fn with(self, number: usize) -> DirectedMove<'a> {
        DirectedMove { number, ..self }
    }

    fn all(moving: &'a RunningMoves, back: bool) -> impl Iterator<Item = DirectedMove<'a>> {
        (0..moving.moves.len()).map(move |number| DirectedMove { moving, number, back })
    }

    /// Returns the moves that read the same table in this direction, including this one.
    fn sharing_source(self) -> impl Iterator<Item = DirectedMove<'a>> {
        DirectedMove::all(self.moving, self.back).filter(move |other| other.sides().0.id == self.sides().0.id)
    }

    /// Returns the moves that write the same table in this direction, including this one.
    fn sharing_target(self) -> impl Iterator<Item = DirectedMove<'a>> {
        DirectedMove::all(self.moving, self.back).filter(move |other| other.sides().1.id == self.sides().1.id)
    }

    pub(crate) fn is_first_of_source(self) -> bool {
        self.sharing_source().all(|other| other.number >= self.number)
    }

    /// Returns whether no other move contributes to the target rows.
    fn is_alone(self) -> bool {
        self.sharing_target().count() == 1
    }

    /// Returns whether a target row is derived from only one row.
    fn owns_target(self) -> bool {
        self.is_alone() || self.stored_move().spec.is_whole()
    }

    /// Returns whether the new version's rows combine this move's rows with those of other tables.
    fn is_merge(self) -> bool {
        !DirectedMove { back: false, ..self }.owns_target()
    }

    fn source<'k>(self, key: &'k [u8]) -> RowId<'k>
    where
        'a: 'k,
    {
        RowId::new(self.sides().0.name, self.sides().0.id, key)
    }

    fn target<'k>(self, key: &'k [u8]) -> RowId<'k>
    where
        'a: 'k,
    {
        RowId::new(self.sides().1.name, self.sides().1.id, key)
    }

    fn failed(self, key: &[u8], why: TransformFailure) -> Misuse {
        let (from, to) = self.sides();
        let row = UnmovedRow {
            from: from.name.to_owned(),
            to: to.name.to_owned(),
            key: Bytes::copy_from_slice(key),
            reason: why,
        };
        Misuse::Failed(Cause::Unmoved { row }.into())
    }

    /// Creates the error for a row that cannot be moved. `text` is stored in replicated state, so its wording is
    /// frozen. It is translated for display.
    fn failed_with(self, key: &[u8], text: impl Into<String>) -> Misuse {
        let text = text.into();
        self.failed(key, TransformFailure::Message { text })
    }
}

impl<'a> Tables<'a> {
    /// Returns whether writes are propagated back to the previous version, instead of forward to an upcoming one.
    fn propagates_back(&self, moving: &RunningMoves) -> bool {
        // A candidate that is tested before its switch must behave as it would after the switch.
        moving.switched || self.candidate.is_some()
    }

    /// Returns whether a move propagates this table's rows to another table.
    pub(super) fn is_move_source(&self, table: TableId) -> bool {
        let is_source = |moving: &RunningMoves| moving.is_source(table, self.propagates_back(moving));
        self.moving().is_some_and(is_source)
    }
}

impl<'a> CommandContext<'a> {
    /// Propagates the command's writes through all moves and steps.
    #[inline]
    pub(super) fn propagate(&mut self) -> Result<(), Misuse> {
        self.propagate_moves()?;
        self.propagate_steps()
    }

    /// Propagates the command's writes through all moves.
    ///
    /// The resulting writes do not count towards the command's size limit. A failure to propagate forward is only
    /// recorded. A failure to propagate back fails the command, because every write must be revertible.
    fn propagate_moves(&mut self) -> Result<(), Misuse> {
        let Some((moving, indexing)) = self.tables.moving().zip(self.indexing.as_mut()) else {
            return Ok(());
        };
        let mut moved = std::mem::take(&mut indexing.moved);
        moved.sort_unstable();
        moved.dedup();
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
        self.resolve_duplicates(moving)?;
        self.check_parts(moving)?;
        let delta = self.indexing.iter().flat_map(|indexing| &indexing.moves);
        let clash = delta.into_iter().find(|(_, delta)| back && delta.duplicates > 0);
        let Some((number, delta)) = clash else {
            self.require_readable_sources(moving)?;
            return self.capture_groups(moving, &moved);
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

    /// Propagates the current state of the given rows through one move.
    pub(crate) fn propagate_rows<'k>(
        &mut self,
        directed: DirectedMove<'a>,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Result<(), Misuse> {
        self.propagate_batch(directed, keys)?;
        self.resolve_duplicates(directed.moving)
    }

    /// Propagates rows without resolving duplicates, which a later row of the same command may remove.
    fn propagate_batch<'k>(
        &mut self,
        directed: DirectedMove<'a>,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Result<(), Misuse> {
        let own = std::mem::take(&mut self.effects.bytes);
        let client_state = keys.into_iter().try_for_each(|key| self.propagate_row(directed, key));
        let client_state = client_state.and_then(|()| {
            while let Some((number, key)) = self.indexing.as_mut().and_then(|indexing| indexing.again.pop()) {
                self.propagate_row(directed.with(number), &key)?;
            }
            self.index_writes(false)
        });
        self.effects.bytes = own;
        client_state
    }

    /// Propagates rows until `keys` ends, or the entry has written enough. A target row with its restored values can be
    /// much larger than its source row.
    pub(crate) fn backfill_rows(
        &mut self,
        directed: DirectedMove<'a>,
        keys: &mut dyn Iterator<Item = &Bytes>,
    ) -> Result<(), Misuse> {
        if self.group_store(directed).is_none() {
            return self.propagate_rows(directed, keys);
        }
        while self.effects.bytes < limits::EFFECTS_BYTES_MAX / 4
            && self.effects.remainder_bytes < super::remainders::REMAINDER_BYTES_MAX / 4
            && let Some(key) = keys.next()
        {
            self.propagate_row(directed, key)?;
        }
        self.effects.remainder_bytes = 0;
        // This completes the resulting index updates and resolved conflicts.
        self.propagate_rows(directed, [])
    }

    fn propagate_row(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let client_state = if self.effects.bytes > limits::EFFECTS_BYTES_MAX {
            Err(directed.failed_with(key, "too much was written at once: write the row again, by itself"))
        } else {
            self.try_propagate(directed, key)
        };
        match client_state {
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
            self.resolve_anchor(directed, key)?;
        }
        let document = self.document_at(directed, !directed.back, self.tables.version, key)?;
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
        let before = self.linked_key(directed, key)?;
        if before != place {
            if let Some(before) = before {
                self.vacate(directed, key, &before)?;
            }
            if let Some(place) = &place {
                if let Some((_, rival)) = self.conflicting_row(directed, place)? {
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
        let Some(rival) = self.conflicting_row(directed, place)? else {
            return self.put_moved(directed, key, None, place);
        };
        if !directed.back && directed.owns_target() {
            self.delete_displaced(directed.stored_move().to, place)?;
        }
        // This row no longer conflicts with the other row that maps to the same key, so propagate the other row again.
        let delta = self.move_delta(directed);
        delta.duplicates -= 1;
        delta.forget(key);
        self.indexing.get_or_insert_default().again.push(rival);
        Ok(())
    }

    /// Removes the earlier result of a row that can no longer be moved. Otherwise, the stale result would appear to be
    /// current.
    fn skip_row(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let left = if directed.stored_move().is_linked {
            match self.linked_key(directed, key)? {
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
        let existing = self.document_at(directed, directed.back, reader, place)?;
        self.require_listed_fields(directed, key, document.as_deref())?;
        let mut document = self.moved_document(directed, key, document, existing.as_deref())?;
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
            self.effects.bytes += place.len() + document.as_ref().map_or(0, Bytes::len);
            let document = match document {
                Some(document) if directed.back => {
                    let document = self.in_later_shape(directed, place, document, false)?;
                    self.with_old_values(directed, key, place, document, existing.as_deref())?
                }
                document => document,
            };
            self.write_target(directed, place, document)?;
        }
        if self.group_store(directed).is_none() {
            return self.copy_expiry(directed.stored_move(), directed.back, key, place);
        }
        if directed.back {
            self.return_displaced(directed, key, place)?;
        } else {
            self.move_displaced(directed, key, place)?;
        }
        self.derive_expiry(directed, place)
    }

    fn write_target(
        &mut self,
        directed: DirectedMove<'a>,
        place: &[u8],
        document: Option<Bytes>,
    ) -> Result<(), Misuse> {
        let (_, target) = directed.sides();
        let row = document.map(|document| Row::new(target.shape, document));
        self.write_row(directed.target(place), row, None)?;
        self.record_indexed(target.id, place);
        Ok(())
    }

    /// Returns the target document after a move has contributed `document`, which is `None` for a deleted row.
    fn moved_document(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<Bytes>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        match &directed.direction().document {
            None => Ok(document),
            Some(_) if document.is_none() && directed.is_alone() => Ok(None),
            Some(program) => self.target_document(directed, program, key, document.as_deref(), existing),
        }
    }

    /// Rejects a document with a field that no move lists, unless the field is retained as a remainder.
    fn require_listed_fields(
        &self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        if directed.back && self.group_store(directed).is_some() {
            return Ok(());
        }
        let dropped = directed.moving.dropped_field(directed.number, directed.back, document);
        let Some(field) = dropped.map_err(|reason| directed.failed_with(key, reason.to_string()))? else {
            return Ok(());
        };
        let reason =
            format!("no move takes along its field {field}: name it under `fields`, or make the document by a program");
        Err(directed.failed_with(key, reason))
    }

    /// Reads a row from the source or target table of a move, in that table's shape. A row of the previous version's
    /// table is then converted to the new version's shape.
    fn document_at(
        &mut self,
        directed: DirectedMove<'a>,
        is_before: bool,
        reader: &'a ApplicationVersion,
        key: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let (before, after) = directed.stored_move().sides(false);
        let side = if is_before { before } else { after };
        let Some(row) = self.row(side.id, key)? else {
            return Ok(None);
        };
        let document = self.read_as(reader, RowId::new(side.name, side.id, key), &row, side.shape)?;
        if is_before {
            self.in_later_shape(directed, key, document, true).map(Some)
        } else {
            Ok(Some(document))
        }
    }

    /// Converts a document from the previous version's shape to the new version's shape if `up` is set, and in the
    /// opposite direction otherwise.
    fn in_later_shape(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: Bytes,
        up: bool,
    ) -> Result<Bytes, Misuse> {
        let one = directed.stored_move();
        if !one.is_converted {
            return Ok(document);
        }
        let (from, to) = if up {
            (one.from_shape, one.to_shape)
        } else {
            (one.to_shape, one.from_shape)
        };
        let version = self.tables.other_version(directed.moving.to);
        self.convert_by(version, &one.spec.to, key, &document, from, to)
    }

    /// Returns a row's key in the target table, or `None` if the key program filters the row out.
    fn target_key(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: &Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(program) = &directed.direction().key else {
            return Ok(Some(Bytes::copy_from_slice(key)));
        };
        let input = program_input(key, Some(document), None);
        let Some(output) = self.run_program(directed, key, program, input)? else {
            return Ok(None);
        };
        match json::text(output.trim_ascii()) {
            Some(place) => Ok(Some(Bytes::from(place.into_owned()))),
            None => {
                let output = String::from_utf8_lossy(&output);
                Err(directed.failed_with(key, format!("its key there is to be a text or null, and is {output}")))
            }
        }
    }

    /// Computes the target document from the source document and the existing target document `existing`. Returns
    /// `None` if the target row should not exist.
    fn target_document(
        &mut self,
        directed: DirectedMove<'a>,
        program: &MoveProgram,
        key: &[u8],
        document: Option<&[u8]>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let (base, fields, from) = match program {
            MoveProgram::Pick { fields } => (existing, fields, document),
            MoveProgram::Keep { fields } => (document, fields, existing),
            MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {
                return self.run_program(directed, key, program, program_input(key, document, Some(existing)));
            }
        };
        let is_part = matches!(program, MoveProgram::Pick { .. });
        let failed = |reason: NotAnObject| directed.failed_with(key, reason.to_string());
        let created = with_fields_of(base, from, fields, is_part).map_err(failed)?;
        let is_nothing = created == b"{}" && (base.is_none() || is_part);
        Ok((!is_nothing).then(|| created.into()))
    }

    /// Runs a move's program. Returns its output, or `None` if the output is null.
    fn run_program(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        program: &MoveProgram,
        input: Option<Vec<u8>>,
    ) -> Result<Option<Bytes>, Misuse> {
        let input = input
            .ok_or_else(|| directed.failed_with(key, "it is no JSON, or its key no text: no program can read it"))?;
        let (tables, to) = (self.tables, directed.moving.to);
        let ran = match program {
            MoveProgram::Query { name } => tables
                .other_version(to)
                .map(|version| run_query(version, self.converter, name, &input)),
            MoveProgram::Jq { text } => {
                let transform = tables.catalog.transform_for(self.application(), directed.moving);
                transform.map(|transform| crate::transform(transform, self.converter, text, &input))
            }
            // These programs produce documents, not keys.
            MoveProgram::Pick { .. } | MoveProgram::Keep { .. } => None,
        };
        let no_transform = || {
            let application = TRANSFORM.to_owned();
            Err(TransformError::Failed(TransformFailure::NoTransform { application }))
        };
        match ran.unwrap_or_else(no_transform) {
            Ok(document) if document.trim_ascii() == b"null" => Ok(None),
            Ok(document) if is_echo(&document) => Err(directed.failed_with(
                key,
                "the program gives back all that went in: the row is `.document` of that",
            )),
            Ok(document) => Ok(Some(document)),
            Err(TransformError::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(TransformError::Failed(reason)) => Err(directed.failed(key, reason)),
        }
    }

    /// Returns the key of the row in the move's other table that is linked to the row `key`.
    fn linked_key(&self, directed: DirectedMove<'_>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let mut pairs = self.pairs(directed, key, directed.back)?.into_iter();
        let ours = pairs.find(|pair| pair.number == directed.number);
        Ok(ours.map(|pair| if directed.back { pair.old } else { pair.new }))
    }

    /// Returns a source row that already occupies the target key `place` and conflicts with this move, together with
    /// its move's number.
    fn conflicting_row(&self, directed: DirectedMove<'_>, place: &[u8]) -> Result<Option<(usize, Bytes)>, Misuse> {
        let mut pairs = self.pairs(directed, place, !directed.back)?.into_iter();
        let rival = pairs.find(|pair| directed.moving.clash(pair.number, directed.number));
        Ok(rival.map(|pair| (pair.number, if directed.back { pair.new } else { pair.old })))
    }

    /// Returns the links of the row `key`, which is in the new version's table if `is_new` is set, and in the previous
    /// version's table otherwise.
    fn pairs(&self, directed: DirectedMove<'_>, key: &[u8], is_new: bool) -> Result<Vec<Pair>, Misuse> {
        let to = directed.stored_move().to;
        let range = if is_new {
            links::of_new_row(to, key)
        } else {
            links::of_old_row(directed.number, key)
        };
        let (found, _) = self.merged(directed.moving.links, &range.start, Some(&range.end), PAIRS_MAX, false)?;
        let pair = |place: &Bytes| {
            if is_new {
                Pair::by_new(to, key, place)
            } else {
                Pair::by_old(directed.number, key, place)
            }
        };
        Ok(found.keys().map(pair).collect())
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
        self.effects.bytes += place.len();
        self.effects.writes.insert(links, place, row);
    }

    /// Records whether a row was moved. `reason` is the failure, if any.
    fn record_moved(&mut self, directed: DirectedMove<'a>, key: &[u8], reason: Option<&Failure>) -> Result<(), Misuse> {
        let delta = self.indexing.iter().flat_map(|indexing| &indexing.moves);
        let is_clean = directed.stored_move().failed == 0 && delta.into_iter().all(|(_, delta)| delta.failed == 0);
        if reason.is_none() && (directed.back || is_clean) {
            return Ok(());
        }
        let place = links::failed(directed.number, key);
        let had_failed = self.row(directed.moving.links, &place)?.is_some();
        if reason.is_none() && !had_failed {
            return Ok(());
        }
        let indexing = self.indexing.get_or_insert_default();
        let delta = indexing.moves.entry(directed.number).or_default();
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
        let indexing = self.indexing.get_or_insert_default();
        indexing.moves.entry(first.unwrap_or(directed.number)).or_default()
    }
}

/// The maximum number of links read for one row. Each move can contribute one link.
const PAIRS_MAX: usize = limits::MOVES_MAX + 1;

/// Builds a program's JSON input. `target` is omitted for key programs. Returns `None` if the key is not UTF-8 or a
/// document is not JSON.
pub(super) fn program_input(key: &[u8], document: Option<&[u8]>, target: Option<Option<&[u8]>>) -> Option<Vec<u8>> {
    let mut input = format!("{{\"key\":{}", quoted(std::str::from_utf8(key).ok()?)).into_bytes();
    for (name, value) in [("document", Some(document)), ("target", target)] {
        let Some(value) = value else {
            continue;
        };
        let value = value.unwrap_or(b"null");
        if !json::is_single_value(value) {
            return None;
        }
        input.extend_from_slice(format!(",\"{name}\":").as_bytes());
        input.extend_from_slice(value);
    }
    input.push(b'}');
    Some(input)
}

/// Returns whether a program has output its input object, instead of a document.
pub(super) fn is_echo(output: &[u8]) -> bool {
    let mut names = ["key", "document", "target"].iter();
    names.all(|name| json::member(output, name).is_some())
}

/// Runs a version's query to produce a document, as [`crate::transform`] does for a jq program.
pub(super) fn run_query(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    query: &str,
    input: &[u8],
) -> Result<Bytes, TransformError> {
    let payload = input;
    match applications.call(
        &version.manifest,
        &version.code,
        Call::Query { query, payload },
        &mut NoContext,
    ) {
        Ok(CallOutcome::Done(document)) => Ok(document),
        Ok(CallOutcome::Refused(reason)) => Err(TransformError::message(String::from_utf8_lossy(&reason))),
        Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => {
            Err(TransformError::Stop(stop))
        }
        Ok(CallOutcome::Trapped(trap)) => Err(TransformError::Failed(trap.into())),
        Err(error) => Err(TransformError::Stop(error.into())),
    }
}
