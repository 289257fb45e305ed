//! Retains the values that the conversion between the layouts of two clusters would lose.

use bytes::Bytes;

use super::Imports;
use crate::command::buffer::{RowId, attempt};
use crate::command::remainders::{self, without_violations};
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::Remainder;
use crate::{Misuse, Shape, TableId};

/// A local row, and the effect that another cluster's write has on it. All documents have the active shape.
pub(crate) struct ForeignWrite<'w> {
    pub(crate) table: &'w str,
    pub(crate) key: &'w [u8],
    pub(crate) actual: &'w [u8],
    /// The result of mapping the other cluster's previous row, if it has one and it is known.
    pub(crate) before: Option<&'w [u8]>,
    /// The result of mapping the other cluster's new row.
    pub(crate) after: &'w Bytes,
    /// The other cluster's shape, if this cluster converts the rows.
    pub(crate) foreign_shape: Option<Shape>,
}

impl<'a> Imports<'a> {
    fn foreign_store(&self, table: TableId, shape: Shape) -> Option<&'a Store> {
        let mut stores = self.path.buffer.stores().iter();
        stores.find(|store| store.is_foreign && store.rows_of() == Some(table) && store.shape() == Some(shape))
    }

    /// Returns whether this cluster has converted a table's rows from another cluster's shape.
    pub(crate) fn has_foreign_shape(&self, table: &str) -> bool {
        let mut stores = self.path.buffer.stores().iter();
        stores.any(|store| store.is_foreign && store.shape().is_some() && store.rows_of() == self.tables.id(table))
    }

    /// Stores the values of `original` that are lost in its conversion, which is the stored row. Without `original`, it
    /// removes the row's values in `shape`, so that the next write does not displace them.
    pub(crate) fn retain_original(
        &mut self,
        table: &str,
        key: &[u8],
        shape: Shape,
        original: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        let (id, _) = self.tables.find(table)?;
        let Some(store) = self.foreign_store(id, shape) else {
            return Ok(());
        };
        let mut remainder = Remainder::default();
        if let Some((original, row)) = original.zip(self.path.buffer.row(id, key)?) {
            let converted =
                attempt(
                    self.path
                        .buffer
                        .convert(self.tables.version, table, key, &row.document, row.shape, shape),
                )?;
            remainder.items = patch::difference(Some(original), converted.as_deref());
            remainder.covers = vec![shape.min(row.shape), shape.max(row.shape)];
            remainder.anchor = converted.is_none().then_some((row.shape, row.document));
        }
        let remainder = Some(&remainder).filter(|remainder| !remainder.items.is_empty());
        self.path
            .remainders
            .put_record(&mut self.path.buffer, store, &Remainder::key(key), remainder)
    }

    /// Returns the new document with the local values that the write leaves alone, and the values that it overwrites.
    pub(crate) fn merge_foreign(&mut self, write: &ForeignWrite<'_>) -> Result<(Bytes, Vec<Item>), Misuse> {
        let ForeignWrite { table, key, after, .. } = *write;
        let (_, shape) = self.tables.find(table)?;
        let Some(before) = write.before else {
            return Ok((after.clone(), patch::difference(Some(write.actual), Some(after))));
        };
        let mut split = patch::split(Some(write.actual), Some(before), Some(after));
        let is_mixed = !split.kept.is_empty() && !split.displaced.is_empty();
        let mut merged = patch::restore(Some(after.clone()), &split.kept, &mut split.displaced).unwrap_or_default();
        if let Some(schema) = remainders::schema_of(&self.path.buffer, self.tables.version, table, shape) {
            merged = without_violations(schema, after.clone(), merged, &mut split.displaced);
        }
        // Fields can depend on each other. If only some survive, check that the module still accepts the row.
        if let Some(foreign) = write.foreign_shape.filter(|_| is_mixed)
            && attempt(
                self.path
                    .buffer
                    .convert(self.tables.version, table, key, &merged, shape, foreign),
            )?
            .is_none()
        {
            split.displaced.append(&mut split.kept);
            merged = after.clone();
        }
        Ok((merged, split.displaced))
    }

    /// Stores values that the active version wrote to the table `origin`, and that another cluster has overwritten.
    pub(crate) fn displace_own(&mut self, table: &str, key: &[u8], origin: &str, items: &[Item]) -> Result<(), Misuse> {
        let (id, _) = self.tables.find(table)?;
        let version = self.tables.version.manifest.version;
        self.path.remainders.displace(
            &mut self.path.buffer,
            RowId::new(table, id, key),
            origin,
            version,
            items,
        )
    }

    /// Returns a stored row's document in `shape`, even if it has expired. The default is the active shape.
    pub(crate) fn stored_as(&mut self, table: &str, key: &[u8], shape: Option<Shape>) -> Result<Option<Bytes>, Misuse> {
        let (id, active) = self.tables.find(table)?;
        let row = self.path.buffer.row(id, key)?;
        row.map(|row| {
            self.path.remainders.in_shape(
                &mut self.path.buffer,
                RowId::new(table, id, key),
                &row,
                shape.unwrap_or(active),
            )
        })
        .transpose()
    }
}
