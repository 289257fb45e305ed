//! Checks that the upcoming or the active version can read a row.

use bytes::Bytes;

use crate::command::context::{CommandContext, RowId};
use crate::outcome::failure::ConversionFailure;
use crate::tables::model::json;
use crate::{
    ApplicationVersion, Cause, Failure, Misuse, Row, RowCheck, RowViolation, Stop, TableId, Unconverted, Version,
};

/// A check, with the id of the table that stores the keys of its failed rows.
type Check<'c> = (TableId, &'c RowCheck);

impl<'a> CommandContext<'a> {
    /// Returns a table's checks, each with its id and the version that must be able to read the rows. Trial runs of other
    /// versions are not checked.
    pub(super) fn row_checks(&self, table: TableId) -> impl Iterator<Item = (Check<'a>, Version)> + use<'a> {
        let manifest = &self.tables.version.manifest;
        let own = self.tables.catalog.checks_of(&manifest.application);
        own.filter(|checks| checks.from == manifest.version)
            .filter_map(move |checks| {
                let (id, check) = checks.tables.iter().find(|(_, check)| check.rows_of == table)?;
                Some(((*id, check), checks.to))
            })
    }

    /// Updates a table's checks after a write. `replacement` is a row that is about to replace the current one. A
    /// background check examines only the rows that have failed, because its reader is the writer.
    #[inline]
    pub(crate) fn check_readable(&mut self, table: TableId, key: &[u8], replacement: Option<&Row>) -> Result<(), Stop> {
        let catalog = self.tables.catalog;
        if catalog.row_checks.is_empty() && catalog.background_checks.is_empty() {
            return Ok(());
        }
        for (check, reader) in self.row_checks(table) {
            if reader != self.tables.version.manifest.version || self.has_failed(check.0, key)? {
                self.update_check(check, reader, key, replacement)?;
            }
        }
        Ok(())
    }

    fn has_failed(&self, check: TableId, key: &[u8]) -> Result<bool, Stop> {
        Ok(match self.effects.writes.get(check, key) {
            Some(marker) => marker.is_some(),
            None => self.state.get(check, key)?.is_some(),
        })
    }

    /// Records whether `reader` can read a row. The record does not count towards the command's size limit.
    pub(crate) fn update_check(
        &mut self,
        (id, check): Check<'_>,
        reader: Version,
        key: &[u8],
        replacement: Option<&Row>,
    ) -> Result<(), Stop> {
        let reason = match self.schema_violation(check, reader, key, replacement) {
            Ok(reason) => reason,
            Err(Misuse::Failed(failure)) => Some(failure.to_string()),
            Err(Misuse::Stop(stop)) => return Err(stop),
        };
        let had_failed = self.has_failed(id, key)?;
        if !had_failed && reason.is_none() {
            return Ok(());
        }
        self.effects
            .writes
            .insert(id, key, reason.as_ref().map(|_| Row::system(Bytes::new())));
        let delta = self.index_delta(id);
        delta.failed += i64::from(reason.is_some()) - i64::from(had_failed);
        delta.forget(key);
        if let Some(reason) = reason {
            let Unconverted { key, reason } = Unconverted::new(Bytes::copy_from_slice(key), reason);
            delta.add_sample(RowViolation {
                key,
                duplicate_of: None,
                reason,
            });
        }
        Ok(())
    }

    /// Describes how a row violates a version's schema, if it does. Fails if it cannot be converted.
    fn schema_violation(
        &mut self,
        check: &RowCheck,
        reader: Version,
        key: &[u8],
        replacement: Option<&Row>,
    ) -> Result<Option<String>, Misuse> {
        let catalog = self.tables.catalog;
        let current = self.row(check.rows_of, key)?;
        let Some((row, reader)) = replacement.or(current.as_ref()).zip(self.tables.other_version(reader)) else {
            return Ok(None);
        };
        if self.is_expired(check.rows_of, key)? {
            return Ok(None);
        }
        let document = self.read_as(reader, RowId::new(&check.table, check.rows_of, key), row, check.shape)?;
        let Some(schema) = catalog.row_schema(self.application(), reader.manifest.version, &check.table) else {
            return Ok(None);
        };
        if schema.parsed().has_validator {
            return self.rejection(reader, check, key, &document);
        }
        let violation = schema.parsed().violation(&document);
        Ok(violation.map(|it| match it.pointer.as_str() {
            "" => it.reason.to_owned(),
            pointer => format!("{} at {pointer:?}", it.reason),
        }))
    }

    /// Returns the reason for which a version's own validator rejects a document, which its schema only approximates.
    fn rejection(
        &mut self,
        reader: &'a ApplicationVersion,
        check: &RowCheck,
        key: &[u8],
        document: &[u8],
    ) -> Result<Option<String>, Misuse> {
        let failure = match self.call_migrate(Some(reader), &check.table, key, document, check.shape, check.shape) {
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
}
