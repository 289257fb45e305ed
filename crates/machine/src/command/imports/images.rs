//! Writes the rows of a verified migration.

use bytes::Bytes;

use super::{Imports, RowName};
use crate::command::buffer::RowId;
use crate::command::row_writer::UndeclaredFields;
use crate::migration::model::journal::RowImage;
use crate::{Feature, Misuse, Shape};

impl Imports<'_> {
    /// Converts a row to the active version's shape. If it is the stored row, this also restores its remainder.
    pub(super) fn convert_image(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<Bytes, Misuse> {
        let (id, shape) = self.tables.find(table)?;
        if !self.path.buffer.stores().is_empty()
            && let Some(row) = self.path.buffer.row(id, key)?
            && (row.shape, &row.document) == (image.shape, &image.document)
        {
            return self
                .path
                .remainders
                .in_shape(&mut self.path.buffer, RowId::new(table, id, key), &row, shape);
        }
        self.convert_copy(table, key, &image.document, (image.shape, shape))
    }

    /// Converts a document that the source has sent.
    pub(super) fn convert_copy(
        &mut self,
        table: &str,
        key: &[u8],
        document: &Bytes,
        (sent, shape): (Shape, Shape),
    ) -> Result<Bytes, Misuse> {
        let (buffer, version) = (&mut self.path.buffer, self.tables.version);
        match buffer.convert(version, table, key, document, sent, shape) {
            // The source converts the rows of its later shapes, and sends a row unchanged if that fails.
            Err(Misuse::Failed(_)) if sent > shape && self.tables.catalog.has(Feature::CheckedImports) => {
                Err(RowName {
                    from: table,
                    to: table,
                    key,
                }
                .invalid(format!(
                    "the source cannot convert it from shape {sent} to shape {shape}"
                )))
            }
            converted => converted,
        }
    }

    /// Returns a row as it would be stored now: in the active version's shape, and not expiring before the log time.
    pub(crate) fn as_written(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<RowImage, Misuse> {
        let (_, shape) = self.tables.find(table)?;
        let document = if image.shape == shape {
            image.document.clone()
        } else {
            self.convert_image(table, key, image)?
        };
        Ok(RowImage {
            shape,
            document,
            expires_at: image.expires_at.map(|at| at.max(self.path.buffer.time)),
        })
    }

    /// Fails if the active version could not read a row.
    pub(crate) fn require_readable_image(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<(), Misuse> {
        if !self.is_checked(table) {
            return Ok(());
        }
        let image = self.as_written(table, key, image)?;
        self.require_readable(table, key, &image.document, image.expires_at)
    }

    /// Records in the catalog that a table's rows may expire.
    pub(crate) fn mark_expiring(&mut self, table: &str) {
        if let Some(id) = self.tables.id(table) {
            self.path.expiry.add_table(id);
        }
    }

    /// Writes a row with its expiry time, or deletes it if `image` is `None`. Returns the row as it will be stored.
    pub(crate) fn write_image(
        &mut self,
        table: &str,
        key: &[u8],
        image: Option<&RowImage>,
    ) -> Result<Option<RowImage>, Misuse> {
        if let Some(image) = image {
            return self.put_image(table, key, image).map(Some);
        }
        self.reset_budgets();
        self.path.delete(table, key).map(|()| None)
    }

    /// Writes a row with its expiry time. Returns the row as it will be stored.
    pub(crate) fn put_image(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<RowImage, Misuse> {
        // The size limit of a command does not apply, because one source entry can contain many commands.
        self.reset_budgets();
        let image = self.as_written(table, key, image)?;
        self.put_copy(table, key, &image.document, UndeclaredFields::Replace)?;
        self.check_later(table, key)?;
        if let Some(at) = image.expires_at {
            let (id, _) = self.tables.find(table)?;
            self.path
                .writer()
                .set_expiry(id, key, Some(at.0.to_string().as_bytes()))?;
        }
        Ok(image)
    }

    fn reset_budgets(&mut self) {
        self.path.buffer.replace_written_bytes(0);
        self.path.buffer.reset_remainder_bytes();
    }
}
