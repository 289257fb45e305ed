//! Checks that the upcoming or the active version can read a row.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::buffer::{RowBuffer, RowId};
use crate::command::remainders::Remainders;
use crate::command::tables::Check;
use crate::outcome::failure::ConversionFailure;
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::tables::model::json;
use crate::{
    ApplicationVersion, Cause, Failure, Misuse, Row, RowViolation, Shape, Stop, TableId, Unconverted, Version,
};

/// The effects of a set of writes on the row checks.
#[derive(Default)]
pub(crate) struct Checks {
    /// The changes to the counts of failed rows, by the id of the check's table.
    deltas: Option<BTreeMap<TableId, ViolationDelta>>,
    /// The rows that a migration has written, and that have not been checked yet.
    copies: Vec<(TableId, Bytes)>,
    /// The copies that the active version cannot read, each with the id of its table.
    unreadable: Vec<(TableId, RowViolation)>,
}

impl Checks {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.deltas.is_none() && self.copies.is_empty() && self.unreadable.is_empty()
    }

    pub(crate) fn take_unreadable(&mut self) -> Vec<(TableId, RowViolation)> {
        std::mem::take(&mut self.unreadable)
    }

    /// Lists a row for [`Checks::check_copies`].
    pub(crate) fn record_copy(&mut self, at: RowId<'_>) {
        self.copies.push((at.id, Bytes::copy_from_slice(at.key)));
    }

    /// Finds the copied rows that the active version cannot read.
    pub(crate) fn check_copies(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
    ) -> Result<(), Misuse> {
        let tables = buffer.tables;
        for (id, key) in std::mem::take(&mut self.copies) {
            let Some(table) = tables.name(id) else { continue };
            let (_, shape) = tables.find(table)?;
            let (at, reader) = (RowId::new(table, id, &key), tables.version.manifest.version);
            let found = reason_of(row_violation(buffer, remainders, at, shape, reader, None)).map_err(Misuse::Stop)?;
            self.unreadable.extend(found.map(|reason| (id, sample(&key, reason))));
        }
        Ok(())
    }

    pub(crate) fn take_deltas(&mut self) -> BTreeMap<TableId, ViolationDelta> {
        self.deltas.take().unwrap_or_default()
    }

    /// Updates a table's checks after a write. `replacement` is a row that is about to replace the current one. A
    /// background check examines only the rows that have failed, because its reader is the writer.
    #[inline]
    pub(crate) fn check_readable(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        table: TableId,
        key: &[u8],
        replacement: Option<&Row>,
    ) -> Result<(), Stop> {
        let catalog = buffer.tables.catalog;
        if catalog.row_checks.is_empty() && catalog.background_checks.is_empty() {
            return Ok(());
        }
        for (check, reader) in buffer.tables.row_checks(table) {
            if reader != buffer.tables.version.manifest.version || has_failed(buffer, check.0, key)? {
                self.update_check(buffer, remainders, check, reader, key, replacement)?;
            }
        }
        Ok(())
    }

    /// Records whether `reader` can read a row. The record does not count towards the command's size limit.
    pub(crate) fn update_check(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        (id, check): Check<'_>,
        reader: Version,
        key: &[u8],
        replacement: Option<&Row>,
    ) -> Result<(), Stop> {
        let at = RowId::new(&check.table, check.rows_of, key);
        let reason = reason_of(row_violation(buffer, remainders, at, check.shape, reader, replacement))?;
        let had_failed = has_failed(buffer, id, key)?;
        if !had_failed && reason.is_none() {
            return Ok(());
        }
        buffer.insert(id, key, reason.as_ref().map(|_| Row::system(Bytes::new())));
        let delta = self.deltas.get_or_insert_default().entry(id).or_default();
        delta.failed += i64::from(reason.is_some()) - i64::from(had_failed);
        delta.forget(key);
        if let Some(reason) = reason {
            delta.add_sample(sample(key, reason));
        }
        Ok(())
    }
}

fn sample(key: &[u8], reason: String) -> RowViolation {
    let Unconverted { key, reason } = Unconverted::new(Bytes::copy_from_slice(key), reason);
    RowViolation {
        key,
        duplicate_of: None,
        reason,
    }
}

/// Treats a failure to check a row as the reason why it is unreadable.
fn reason_of(checked: Result<Option<String>, Misuse>) -> Result<Option<String>, Stop> {
    match checked {
        Ok(reason) => Ok(reason),
        Err(Misuse::Failed(failure)) => Ok(Some(failure.to_string())),
        Err(Misuse::Stop(stop)) => Err(stop),
    }
}

fn has_failed(buffer: &RowBuffer<'_>, check: TableId, key: &[u8]) -> Result<bool, Stop> {
    Ok(match buffer.writes().get(check, key) {
        Some(marker) => marker.is_some(),
        None => buffer.stored().get(check, key)?.is_some(),
    })
}

/// Describes how a row violates a version's schema, if it does. Fails if it cannot be converted.
fn row_violation(
    buffer: &mut RowBuffer<'_>,
    remainders: &mut Remainders,
    at: RowId<'_>,
    shape: Shape,
    reader: Version,
    replacement: Option<&Row>,
) -> Result<Option<String>, Misuse> {
    let current = buffer.row(at.id, at.key)?;
    let Some((row, reader)) = replacement
        .or(current.as_ref())
        .zip(buffer.tables.other_version(reader))
    else {
        return Ok(None);
    };
    if buffer.is_expired(at.id, at.key)? {
        return Ok(None);
    }
    let document = remainders.read_as(buffer, reader, at, row, shape)?;
    document_violation(buffer, reader, at, shape, &document)
}

/// Describes why `reader` cannot read a document that is in its `shape`, if it cannot.
pub(crate) fn document_violation<'a>(
    buffer: &mut RowBuffer<'a>,
    reader: &'a ApplicationVersion,
    at: RowId<'_>,
    shape: Shape,
    document: &[u8],
) -> Result<Option<String>, Misuse> {
    let catalog = buffer.tables.catalog;
    let Some(schema) = catalog.row_schema(buffer.application(), reader.manifest.version, at.table) else {
        return Ok(None);
    };
    if schema.parsed().has_validator {
        return rejection(buffer, reader, at, shape, document);
    }
    let violation = schema.parsed().violation(document);
    Ok(violation.map(|it| match it.pointer.as_str() {
        "" => it.reason.to_owned(),
        pointer => format!("{} at {pointer:?}", it.reason),
    }))
}

/// Returns the reason for which a version's own validator rejects a document, which its schema only approximates.
fn rejection<'a>(
    buffer: &mut RowBuffer<'a>,
    reader: &'a ApplicationVersion,
    at: RowId<'_>,
    shape: Shape,
    document: &[u8],
) -> Result<Option<String>, Misuse> {
    let failure = match buffer.call_migrate(Some(reader), at.table, at.key, document, shape, shape) {
        Ok(_) => return Ok(None),
        Err(Misuse::Failed(failure)) => failure,
        Err(stop @ Misuse::Stop(_)) => return Err(stop),
    };
    let Failure::Structured(cause) = &failure else {
        return Err(Misuse::Failed(failure));
    };
    let Cause::Unconverted { row } = &**cause else {
        return Err(Misuse::Failed(failure));
    };
    let ConversionFailure::Message { text } = &row.reason else {
        return Ok(Some("the version's validation traps".to_owned()));
    };
    let reason = json::member(text.as_bytes(), "reason").and_then(json::text);
    Ok(Some(reason.map_or_else(
        || text.clone(),
        |it| String::from_utf8_lossy(&it).into_owned(),
    )))
}
