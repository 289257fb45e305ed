//! The effect of row schemas on moves.

use bytes::Bytes;

use super::Moves;
use crate::command::buffer::attempt;
use crate::command::move_groups::{self, DirectedMove};
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::remainders::rows::Source;
use crate::{Feature, Misuse, MoveProgram, RowSchema, RunningMoves, truncate_middle};

/// The length to which a pointer is shortened in a failure. Changing this requires a new level.
const POINTER_BYTES_MAX: usize = 200;

impl<'a> Moves<'_, 'a> {
    fn source_schema(&self, directed: DirectedMove<'a>) -> Option<&'a RowSchema> {
        let contract = self.tables.catalog.contract_of(self.tables.before?)?;
        contract.row_schemas.get(&directed.stored_move().spec.from)
    }

    /// Fails if the command leaves a source row that the previous version certainly cannot read. This must run after all
    /// writes were propagated back, because the parts of a split row arrive one by one.
    pub(super) fn require_readable_sources(&mut self, moving: &'a RunningMoves) -> Result<(), Misuse> {
        let reached = self.state.work.as_ref().map(|it| it.reached.clone());
        for (table, key) in reached.into_iter().flatten() {
            let is_unchecked = |it: &DirectedMove<'a>| {
                let one = it.stored_move();
                // The plan has compared the schemas of a move that only renames a table or changes its keys.
                let is_compared = one.spec.is_verbatim() && !one.is_converted && it.sharing_source().count() == 1;
                one.from == table && !is_compared
            };
            if let Some(directed) = DirectedMove::all(moving, true).find(is_unchecked) {
                self.require_readable_source(directed, &key)?;
            }
        }
        Ok(())
    }

    fn require_readable_source(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let one = directed.stored_move();
        let Some((schema, reader)) = self.source_schema(directed).zip(self.tables.before) else {
            return Ok(());
        };
        let written = self.buffer.writes().get(one.from, key).and_then(Option::as_ref);
        let Some(violation) = written.and_then(|row| schema.parsed().violation(&row.document)) else {
            return Ok(());
        };
        // A row that already had the violation must stay writable.
        if let Some(row) = self.buffer.stored().get(one.from, key)?
            && let Some(before) =
                attempt(
                    self.remainders
                        .read_as(self.buffer, reader, directed.target(key), &row, one.from_shape),
                )?
            && schema.parsed().violation(&before).as_ref() == Some(&violation)
        {
            return Ok(());
        }
        if let Some(part) = self.missing_part(directed, key, &violation.pointer)? {
            if self.tables.catalog.has(Feature::PreviousSchemas) && part.moving.switched {
                self.mark_partial(part, &Bytes::copy_from_slice(key), true)?;
            }
            return Ok(());
        }
        let (version, reason) = (reader.manifest.version, violation.reason);
        let pointer = truncate_middle(&violation.pointer, POINTER_BYTES_MAX);
        let text = format!("version {version} could not read the row after a revert (at {pointer:?}: {reason})");
        Err(directed.failed_with(key, text))
    }

    /// Returns a part that a split row lacks, and that could supply the value at `pointer`.
    fn missing_part(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        pointer: &str,
    ) -> Result<Option<DirectedMove<'a>>, Misuse> {
        let parts = move_groups::sources_of(self.buffer, directed, key)?;
        let item = Item {
            pointer: pointer.to_owned(),
            value: None,
        };
        for part in directed.sharing_target().filter(|it| it.moving.is_part(it.number)) {
            let one = part.stored_move();
            if let Some(MoveProgram::Pick { fields }) = &one.spec.back.document
                && directed.sharing_target().all(|it| !it.stored_move().is_converted)
                && !fields.iter().any(|field| item.overlaps(field))
            {
                continue;
            }
            match parts.iter().find(|(table, _)| *table == one.to) {
                Some((table, key)) if self.buffer.row(*table, key)?.is_some() => {}
                Some(_) | None => return Ok(Some(part)),
            }
        }
        Ok(None)
    }

    /// Returns the previous version's fields that the target rows `parts` keep only until the change is finalized.
    pub(super) fn undeclared_in_targets(
        &mut self,
        directed: DirectedMove<'a>,
        parts: &[Source],
    ) -> Result<Vec<Item>, Misuse> {
        let contract = self.tables.catalog.contract_of(self.tables.version);
        for part in directed.sharing_target() {
            let one = part.stored_move();
            if one.copies_unlisted_fields()
                && let Some(old) = self.source_schema(part)
                && let Some(new) = contract.and_then(|it| it.row_schemas.get(&one.spec.to))
                && let Some((_, key)) = parts.iter().find(|(table, _)| *table == one.to)
                && let Some(row) = self.buffer.row(one.to, key)?
            {
                return self
                    .remainders
                    .dropped_fields(self.buffer, part.source(key), &row, old, new);
            }
        }
        Ok(Vec::new())
    }
}
