//! Writes the rows of a verified migration.

use bytes::Bytes;

use super::{CommandContext, RowId};
use crate::migration::model::journal::RowImage;
use crate::{Context, Misuse};

impl CommandContext<'_> {
    /// Converts a row to the active version's shape. If it is the stored row, this also restores its remainder.
    pub(super) fn convert_image(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<Bytes, Misuse> {
        let (id, shape) = self.tables.find(table)?;
        if !self.stores().is_empty()
            && let Some(row) = self.row(id, key)?
            && (row.shape, &row.document) == (image.shape, &image.document)
        {
            return self.in_shape(RowId::new(table, id, key), &row, shape);
        }
        self.convert(self.tables.version, table, key, &image.document, image.shape, shape)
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
            expires_at: image.expires_at.map(|at| at.max(self.time)),
        })
    }

    /// Records in the catalog that a table's rows may expire.
    pub(crate) fn mark_expiring(&mut self, table: &str) {
        let id = self.tables.id(table);
        self.indexing.get_or_insert_default().expiring.extend(id);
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
        (self.effects.bytes, self.effects.remainder_bytes) = (0, 0);
        self.delete(table, key).map(|()| None)
    }

    /// Writes a row with its expiry time. Returns the row as it will be stored.
    pub(crate) fn put_image(&mut self, table: &str, key: &[u8], image: &RowImage) -> Result<RowImage, Misuse> {
        // The size limit of a command does not apply, because one source entry can contain many commands.
        (self.effects.bytes, self.effects.remainder_bytes) = (0, 0);
        let image = self.as_written(table, key, image)?;
        self.put_copy(table, key, &image.document)?;
        if let Some(at) = image.expires_at {
            let (id, _) = self.tables.find(table)?;
            self.set_expiry(id, key, Some(at.0.to_string().as_bytes()))?;
        }
        Ok(image)
    }
}
