//! Imports a row from another cluster by writing it as an application command would.

use bytes::Bytes;

use super::CommandContext;
use super::moves::program_input;
use crate::migration::model::import::ImportResult;
use crate::outcome::failure::UnmovedRow;
use crate::{Cause, Context, ImportedRow, MigrationTable, Misuse, TRANSFORM, TransformError, TransformFailure};

impl CommandContext<'_> {
    pub(crate) fn import_row(&mut self, spec: &MigrationTable, row: &ImportedRow) -> Result<ImportResult, Misuse> {
        let (table, key) = (spec.to.as_str(), &row.key[..]);
        let (id, shape) = self.tables.find(table)?;
        let document = match &row.document {
            None => None,
            Some(document) if !spec.program.is_empty() => self.translate(spec, key, Some(document))?,
            Some(document) if row.shape == shape => Some(document.clone()),
            Some(document) => Some(self.convert(self.tables.version, table, key, document, row.shape, shape)?),
        };
        let is_left_out = document.is_none() && row.document.is_some();
        let existing = self.get(table, key)?;
        let until = row.until.filter(|_| document.is_some());
        let existing_until = if self.has_expiring(id) {
            self.expires_at(id, key)?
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
                self.put(table, key, &document)?;
                self.allow_imported_duplicates();
                if let Some(until) = until {
                    self.set_expiry(id, key, Some(until.0.to_string().as_bytes()))?;
                }
                Ok(ImportResult::Written)
            }
            None => self.delete(table, key).map(|()| ImportResult::Deleted),
        }
    }

    /// Returns the payload of the application's import command for a row, or `None` if the program filters the row out.
    /// A deleted row has a null document.
    pub(crate) fn payload_of(&mut self, spec: &MigrationTable, row: &ImportedRow) -> Result<Option<Bytes>, Misuse> {
        let document = row.document.as_deref();
        if spec.program.is_empty() {
            program_input(&row.key, document, None)
                .map(|payload| Some(payload.into()))
                .ok_or_else(|| unreadable(spec, &row.key))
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
        let Some(transform) = self.tables.catalog.active_version(TRANSFORM) else {
            let application = TRANSFORM.to_owned();
            return Err(failed(spec, key, TransformFailure::NoTransform { application }));
        };
        let Some(question) = program_input(key, document, None) else {
            return Err(unreadable(spec, key));
        };
        match crate::transform(transform, self.converter, &spec.program, &question) {
            Ok(created) if created.trim_ascii() == b"null" => Ok(None),
            Ok(created) => Ok(Some(created)),
            Err(TransformError::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(TransformError::Failed(reason)) => Err(failed(spec, key, reason)),
        }
    }
}

fn unreadable(spec: &MigrationTable, key: &[u8]) -> Misuse {
    let text = "it is no JSON, or its key no text: no program can read it".to_owned();
    failed(spec, key, TransformFailure::Message { text })
}

fn failed(spec: &MigrationTable, key: &[u8], why: TransformFailure) -> Misuse {
    let row = UnmovedRow {
        from: spec.from.clone(),
        to: spec.to.clone(),
        key: Bytes::copy_from_slice(key),
        reason: why,
    };
    Misuse::Failed(Cause::Unmoved { row }.into())
}
