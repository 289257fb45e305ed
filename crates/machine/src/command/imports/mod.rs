//! Imports rows from another cluster by writing them as an application command would.

mod foreign;
mod groups;
mod images;
mod later_values;
mod mapping;
mod metadata;
mod patch;
mod programs;
mod unmapping;

use bytes::Bytes;

use crate::command::buffer::RowId;
use crate::command::checks::document_violation;
use crate::command::expiry;
use crate::command::indexes::NewDuplicate;
use crate::command::row_writer::UndeclaredFields;
use crate::command::tables::Tables;
use crate::command::transform::program_input;
use crate::command::write_path::WritePath;
use crate::migration::model::import::ImportResult;
use crate::outcome::failure::UnmovedRow;
use crate::{
    Cause, Failure, FailureCode, Feature, ImportedRow, MigrationTable, Misuse, PlanMigration, TRANSFORM, TimeMs,
    TransformError, TransformFailure,
};

pub(crate) use foreign::ForeignWrite;
pub(crate) use groups::CopiedRow;
pub(crate) use programs::Output as MapOutput;

/// Maps the rows of another cluster or of a file to local rows, and writes them.
pub(crate) struct Imports<'a> {
    tables: &'a Tables<'a>,
    path: WritePath<'a>,
}

impl<'a> Imports<'a> {
    pub(crate) fn new(path: WritePath<'a>) -> Self {
        Imports {
            tables: path.buffer.tables,
            path,
        }
    }

    pub(crate) fn into_path(self) -> WritePath<'a> {
        self.path
    }

    /// Finishes a batch of a verified migration. Returns its new duplicates instead of failing. Duplicates that the source
    /// could have stored at an earlier level are accepted.
    pub(crate) fn finish_replication(&mut self) -> Result<Vec<NewDuplicate>, Misuse> {
        let refusal = self.path.finish()?;
        debug_assert!(refusal.is_none(), "a replicated batch does not check uniqueness");
        Ok(self.path.indexes.new_duplicates(&self.path.buffer))
    }

    /// A dry run has no `plan`.
    pub(crate) fn import_row(
        &mut self,
        plan: Option<&PlanMigration>,
        spec: &MigrationTable,
        row: &ImportedRow,
    ) -> Result<ImportResult, Misuse> {
        let (table, key) = (spec.to.as_str(), &row.key[..]);
        let (id, shape) = self.tables.find(table)?;
        let document = match &row.document {
            None => None,
            Some(document) if !spec.program.is_empty() => self.translate(spec, key, Some(document))?,
            Some(document) if row.shape == shape => Some(document.clone()),
            Some(document) => {
                Some(
                    self.path
                        .buffer
                        .convert(self.tables.version, table, key, document, row.shape, shape)?,
                )
            }
        };
        let is_left_out = document.is_none() && row.document.is_some();
        let existing = self.path.get(table, key)?;
        let until = row.until.filter(|_| document.is_some());
        let existing_until = if self.path.expiry.has_expiring(&self.path.buffer, id) {
            expiry::expires_at(&self.path.buffer, id, key)?
        } else {
            None
        };
        let is_same = document == existing && existing_until == until;
        match document {
            _ if is_same => Ok(if is_left_out {
                ImportResult::LeftOut
            } else {
                ImportResult::Same
            }),
            Some(document) => {
                let undeclared = if self.tables.catalog.has(Feature::ImportedFields) {
                    UndeclaredFields::Preserve
                } else {
                    UndeclaredFields::Replace
                };
                self.put_copy(table, key, &document, undeclared)?;
                // Another cluster's own row is only reported, because that cluster may not be able to read it either.
                if plan.is_none_or(|it| it.from.is_empty() || (it.since.is_none() && !spec.program.is_empty())) {
                    self.require_readable(table, key, &document, until)?;
                } else {
                    self.check_later(table, key)?;
                }
                self.path.indexes.allow_imported_duplicates();
                if let Some(until) = until {
                    self.path
                        .writer()
                        .set_expiry(id, key, Some(until.0.to_string().as_bytes()))?;
                }
                Ok(ImportResult::Written)
            }
            None => self.path.delete(table, key).map(|()| ImportResult::Deleted),
        }
    }

    /// Returns the payload of the application's import command for a row, or `None` if the program filters the row out.
    /// A deleted row has a null document.
    pub(crate) fn payload_of(&mut self, spec: &MigrationTable, row: &ImportedRow) -> Result<Option<Bytes>, Misuse> {
        let document = row.document.as_deref();
        if spec.program.is_empty() {
            program_input(&row.key, document, None)
                .map(|payload| Some(payload.into()))
                .ok_or_else(|| RowName::of(spec, &row.key).unreadable())
        } else {
            self.translate(spec, &row.key, document)
        }
    }

    /// Runs the table's jq program on a document. Returns `None` if the program filters the row out.
    fn translate(
        &mut self,
        spec: &MigrationTable,
        key: &[u8],
        document: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let name = RowName::of(spec, key);
        // Levels 1 and 2 report a missing transform application before an unreadable row.
        let has_transform = self.tables.catalog.active_version(TRANSFORM).is_some();
        let input = match program_input(key, document, None) {
            None if has_transform => return Err(name.unreadable()),
            input => input.unwrap_or_default(),
        };
        match self.run_jq(name, &spec.program, &input) {
            Ok(created) => Ok((created.trim_ascii() != b"null").then_some(created)),
            // The program may have had no output, as `select` does for a row that it rejects.
            Err(Misuse::Failed(failure)) if self.tables.catalog.has(Feature::VerifiedMigrations) => {
                match self.optional_output(name, &spec.program, &input) {
                    Err(Misuse::Stop(stop)) => Err(Misuse::Stop(stop)),
                    Ok(None) => Ok(None),
                    Ok(Some(_)) | Err(Misuse::Failed(_)) => Err(Misuse::Failed(failure)),
                }
            }
            Err(misuse) => Err(misuse),
        }
    }

    /// Returns whether the rows that are imported into a table are checked.
    fn is_checked(&self, table: &str) -> bool {
        let (catalog, manifest) = (self.tables.catalog, &self.tables.version.manifest);
        catalog.has(Feature::CheckedImports)
            && catalog
                .row_schema(&manifest.application, manifest.version, table)
                .is_some()
    }

    /// Fails if the active version cannot read a document that is in its shape, and that has not expired.
    fn require_readable(
        &mut self,
        table: &str,
        key: &[u8],
        document: &[u8],
        until: Option<TimeMs>,
    ) -> Result<(), Misuse> {
        if !self.is_checked(table) || until.is_some_and(|at| at <= self.path.buffer.time) {
            return Ok(());
        }
        let ((id, shape), reader) = (self.tables.find(table)?, self.tables.version);
        let at = RowId::new(table, id, key);
        let Some(reason) = document_violation(&mut self.path.buffer, reader, at, shape, document)? else {
            return Ok(());
        };
        let text = format!(
            "version {} cannot read it as a row of table {table}: {reason}",
            reader.manifest.version
        );
        Err(Misuse::Failed(Failure::new(FailureCode::Misuse, text)))
    }

    /// Has a written row reported if the active version cannot read it when the writes are finished.
    fn check_later(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse> {
        if self.is_checked(table) {
            let (id, _) = self.tables.find(table)?;
            self.path.checks.record_copy(RowId::new(table, id, key));
        }
        Ok(())
    }

    fn put_copy(
        &mut self,
        table: &str,
        key: &[u8],
        document: &[u8],
        undeclared: UndeclaredFields,
    ) -> Result<(), Misuse> {
        let (id, shape) = self.tables.find(table)?;
        self.path
            .writer()
            .put_row(RowId::new(table, id, key), shape, document, undeclared)
    }
}

/// The row to which a failure refers.
#[derive(Clone, Copy)]
struct RowName<'r> {
    from: &'r str,
    to: &'r str,
    key: &'r [u8],
}

impl<'r> RowName<'r> {
    fn of(spec: &'r MigrationTable, key: &'r [u8]) -> RowName<'r> {
        RowName {
            from: &spec.from,
            to: &spec.to,
            key,
        }
    }

    fn failed(self, reason: TransformFailure) -> Misuse {
        let row = UnmovedRow {
            from: self.from.to_owned(),
            to: self.to.to_owned(),
            key: Bytes::copy_from_slice(self.key),
            reason,
        };
        Misuse::Failed(Cause::Unmoved { row }.into())
    }

    fn invalid(self, text: impl Into<String>) -> Misuse {
        self.failed(TransformFailure::Message { text: text.into() })
    }

    /// The message is stored in replicated state, so its wording is frozen. It is translated for display.
    fn unreadable(self) -> Misuse {
        self.invalid("it is no JSON, or its key no text: no program can read it")
    }

    fn not_an_object(self) -> Misuse {
        self.invalid("fields cannot be copied, because the document is not a JSON object")
    }

    fn program_error(self, error: TransformError) -> Misuse {
        match error {
            TransformError::Stop(stop) => Misuse::Stop(stop),
            TransformError::Failed(reason) => self.failed(reason),
        }
    }
}
