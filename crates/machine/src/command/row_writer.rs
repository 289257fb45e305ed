//! The work that accompanies each write of an application's row, whether a command, a move or a step makes it.
//!
//! This work needs the row as it was before the write, so it cannot wait for the stages of `write_path`.

use bytes::Bytes;

use crate::command::buffer::{REMAINDER_BYTES_MAX, RowBuffer, RowId, attempt};
use crate::command::expiry::RowExpiry;
use crate::command::move_groups::{self, GroupChanges, MoveGroups};
use crate::command::remainders::{self, Remainders};
use crate::command::step_changes::{self, StepChanges};
use crate::command::timers::Timers;
use crate::outcome::failure::Oversize;
use crate::tables::model::remainders::Store;
use crate::{
    Cause, Failure, FailureCode, Feature, Misuse, Row, RowSchema, Shape, TableId, TimeMs, limits, truncate_middle,
};

/// Writes rows, and informs the features that observe each write.
pub(crate) struct RowWriter<'c, 'a> {
    pub(super) buffer: &'c mut RowBuffer<'a>,
    pub(super) timers: &'c mut Timers,
    pub(super) expiry: &'c mut RowExpiry,
    pub(super) remainders: &'c mut Remainders,
    pub(super) group_changes: &'c mut GroupChanges,
    pub(super) step_changes: &'c mut StepChanges,
}

/// The treatment of a stored row's fields that the writer's schema does not declare.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UndeclaredFields {
    Preserve,
    /// For a verified migration, because its source decides which fields a row has.
    Replace,
}

impl<'a> RowWriter<'_, 'a> {
    fn groups(&mut self) -> MoveGroups<'_, 'a> {
        MoveGroups::new(
            self.buffer,
            self.timers,
            self.expiry,
            self.remainders,
            self.group_changes,
        )
    }

    /// Writes a document in the active version's `shape`.
    #[inline]
    pub(crate) fn put_row(
        &mut self,
        at: RowId<'_>,
        shape: Shape,
        document: &[u8],
        undeclared: UndeclaredFields,
    ) -> Result<(), Misuse> {
        if at.key.is_empty() || at.key.len() > limits::KEY_BYTES_MAX {
            let bytes = at.key.len() as u64;
            return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
        }
        if document.len() > limits::DOCUMENT_BYTES_MAX {
            let bytes = document.len() as u64;
            return Err(Misuse::Failed(Oversize::Document { bytes }.failure()));
        }
        self.buffer.charge(at.key.len() + document.len())?;
        let merged = if self.buffer.tables.catalog.remainders.is_empty() || undeclared == UndeclaredFields::Replace {
            None
        } else {
            self.remainders.preserve_fields(self.buffer, at, shape, document)?
        };
        let document = merged.as_deref().unwrap_or(document);
        let reverted = self.require_revertible(at, document, shape)?;
        let row = Row::new(shape, Bytes::copy_from_slice(document));
        match reverted.as_ref().and_then(|it| self.violated_schema(at, it)) {
            Some(schema) => self.write_unless_unreadable(at, row, reverted.as_ref(), schema)?,
            None => self.write_row(at, Some(row), reverted.as_ref())?,
        }
        self.after_write(at)
    }

    /// Returns the previous version's schema of a table, if the conversion of a row to that version violates it.
    fn violated_schema(&self, at: RowId<'_>, reverted: &Row) -> Option<&'a RowSchema> {
        let (tables, catalog) = (self.buffer.tables, self.buffer.tables.catalog);
        let contract = catalog
            .contract_of(tables.before?)
            .filter(|_| catalog.has(Feature::PreviousSchemas))?;
        let schema = contract.row_schemas.get(at.table)?;
        schema.parsed().violation(&reverted.document).map(|_| schema)
    }

    /// Writes a row, and fails if the previous version could not read it even with its remainder. A row that already had
    /// the violation stays writable.
    #[cold]
    fn write_unless_unreadable(
        &mut self,
        at: RowId<'_>,
        row: Row,
        reverted: Option<&Row>,
        schema: &RowSchema,
    ) -> Result<(), Misuse> {
        let (reader, shape) = (self.buffer.tables.before, reverted.map(|it| it.shape));
        let violation = |writer: &mut Self| -> Result<_, Misuse> {
            let (Some(reader), Some(shape), Some(row)) = (reader, shape, writer.buffer.row(at.id, at.key)?) else {
                return Ok(None);
            };
            let document = attempt(writer.remainders.read_as(writer.buffer, reader, at, &row, shape))?;
            Ok(document.and_then(|it| schema.parsed().violation(&it)))
        };
        let before = violation(self)?;
        self.write_row(at, Some(row), reverted)?;
        let Some(after) = violation(self)?.filter(|it| Some(it) != before.as_ref()) else {
            return Ok(());
        };
        let text = format!(
            "the write could not be reverted, because the previous version could not read row {:?} of table {}: {} at {:?}",
            String::from_utf8_lossy(at.key),
            at.table,
            after.reason,
            truncate_middle(&after.pointer, limits::POINTER_BYTES_MAX)
        );
        Err(Misuse::Failed(Failure::new(FailureCode::MigrationFailed, text)))
    }

    pub(crate) fn delete_row(&mut self, at: RowId<'_>) -> Result<(), Misuse> {
        self.buffer.charge(at.key.len())?;
        if at.key.len() > limits::KEY_BYTES_MAX {
            return Ok(());
        }
        self.write_row(at, None, None)?;
        self.after_write(at)
    }

    /// Clears the expiry time of a row that the application has written, and lists the row for the stages.
    #[inline]
    fn after_write(&mut self, at: RowId<'_>) -> Result<(), Misuse> {
        if self.buffer.tables.catalog.has_derived() || self.expiry.has_set_times() {
            self.expiry.clear_expiry(self.buffer, self.timers, at.id, at.key)?;
            self.buffer.record_write(at.id, at.key);
        }
        Ok(())
    }

    /// While an upgrade can be reverted, rejects a write that cannot be converted back to the previous version's shape.
    /// Returns the converted row, if a conversion was necessary.
    fn require_revertible(&mut self, at: RowId<'_>, document: &[u8], shape: Shape) -> Result<Option<Row>, Misuse> {
        let tables = self.buffer.tables;
        let Some(reader) = tables.before else {
            return Ok(None);
        };
        let Some(before) = reader.manifest.table(at.table) else {
            return Ok(None);
        };
        let same_table = tables.id(at.table) == Some(at.id);
        // Moved rows are converted back by their move instead.
        let has_moved = tables.catalog.is_filled_table(self.buffer.application(), at.id);
        if before.shape == shape || !same_table || has_moved {
            return Ok(None);
        }
        // Test the conversion with the same code that would read the row after a revert.
        let document = self
            .buffer
            .convert(reader, at.table, at.key, document, shape, before.shape)?;
        let shape = before.shape;
        Ok(Some(Row { shape, document }))
    }

    /// Sets a row's expiry time, or clears it if `at` is `None`.
    pub(crate) fn set_expiry(&mut self, table: TableId, key: &[u8], at: Option<&[u8]>) -> Result<(), Misuse> {
        let at = match at {
            Some(at) => {
                let at = std::str::from_utf8(at).ok().and_then(|at| at.parse().ok());
                Some(TimeMs(at.ok_or(Misuse::Failed(Cause::InvalidTimer.into()))?))
            }
            None => None,
        };
        if key.is_empty() || key.len() > limits::KEY_BYTES_MAX {
            let bytes = key.len() as u64;
            return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
        }
        self.buffer.charge(key.len())?;
        // An expired row counts as deleted, so setting a later expiry time must not make it visible again.
        if self.buffer.is_expired(table, key)? {
            return Ok(());
        }
        if !self.buffer.tables.catalog.remainders.is_empty() {
            self.step_changes
                .record_for_steps(self.buffer, self.expiry, self.remainders, table, key, false)?;
        }
        self.expiry.put_expiry(self.buffer, self.timers, table, key, at)?;
        self.buffer.record_write(table, key);
        Ok(())
    }

    /// Writes or deletes a row, and updates its remainders. `converted` is the new row in another shape, if the caller
    /// has already computed that.
    #[inline]
    pub(crate) fn write_row(&mut self, at: RowId<'_>, row: Option<Row>, converted: Option<&Row>) -> Result<(), Misuse> {
        if !self.buffer.tables.catalog.journals.is_empty() && row.is_some() {
            self.buffer.record_recreation(at)?;
        }
        if self.buffer.tables.catalog.remainders.is_empty() {
            self.buffer.insert(at.id, at.key, row);
            return Ok(());
        }
        self.write_with_remainders(at, row, converted)
    }

    #[inline(never)]
    fn write_with_remainders(
        &mut self,
        at: RowId<'_>,
        row: Option<Row>,
        converted: Option<&Row>,
    ) -> Result<(), Misuse> {
        if self.buffer.stores().iter().any(|store| store.step().is_some()) {
            self.step_changes.record_for_steps(
                self.buffer,
                self.expiry,
                self.remainders,
                at.id,
                at.key,
                row.is_none(),
            )?;
        }
        let is_affected = |store: &Store| store.rows_of() == Some(at.id);
        if !self.buffer.stores().iter().any(is_affected) || (row.is_none() && self.buffer.row(at.id, at.key)?.is_none())
        {
            self.buffer.insert(at.id, at.key, row);
            return Ok(());
        }
        if let Some(row) = &row {
            if self.buffer.remainder_bytes() > REMAINDER_BYTES_MAX {
                return Err(Misuse::Failed(Oversize::Effects.failure()));
            }
            self.buffer.count_remainder_bytes(row.document.len());
        }
        if row.is_some() && self.buffer.is_expired(at.id, at.key)? {
            self.write_with_remainders(at, None, None)?;
        }
        let groups = self.groups().groups_before_write(at)?;
        match &row {
            Some(row) => {
                self.group_changes.record_overwrite(self.buffer, at);
                self.remainders.rebase(self.buffer, at, row, converted)?;
            }
            None => {
                self.remainders.delete_remainders(self.buffer, at)?;
                self.remainders.delete_displaced(self.buffer, at.id, at.key)?;
                self.group_changes.record_deletion(self.buffer, at);
            }
        }
        self.buffer.insert(at.id, at.key, row);
        groups
            .into_iter()
            .try_for_each(|group| self.groups().update_group(group))
    }

    /// Deletes the expired rows whose values in a unique index this command has given to other rows. Returns whether
    /// there were any.
    pub(crate) fn delete_expired_duplicates(&mut self, rows: Vec<(TableId, Bytes)>) -> Result<bool, Misuse> {
        let mut has_deleted = false;
        for (table, key) in rows {
            if self.buffer.is_expired(table, &key)? {
                let name = self.buffer.tables.name(table).unwrap_or_default();
                self.write_row(RowId::new(name, table, &key), None, None)?;
                self.expiry.clear_expiry(self.buffer, self.timers, table, &key)?;
                self.buffer.record_write(table, &key);
                has_deleted = true;
            }
        }
        Ok(has_deleted)
    }

    /// Copies a row's displaced values to the target of its move, so that they outlive the source table. The values of
    /// reverted layouts become displaced values too, because those layouts cannot return in the target.
    pub(crate) fn copy_displaced(&mut self, from: RowId<'_>, to: RowId<'_>) -> Result<(), Misuse> {
        if remainders::displaced_store(self.buffer, from.id).is_none() {
            return Ok(());
        }
        self.remainders.copy_displaced_values(self.buffer, from, to)?;
        for (store, group) in move_groups::reverted_groups(self.buffer, from.id, from.key)? {
            self.remainders
                .displace(self.buffer, to, &store.table, store.version, &group.items)?;
        }
        for (store, items) in self.remainders.reverted_values(self.buffer, from)? {
            self.remainders
                .displace(self.buffer, to, &store.table, store.version, &items)?;
        }
        step_changes::copy_reverted_steps(self.buffer, self.remainders, from, to)?;
        self.remainders.copy_protected_fields(self.buffer, from, to)
    }
}
