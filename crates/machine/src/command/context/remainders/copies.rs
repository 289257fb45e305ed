//! Copies the values of a later shape to a cluster that runs an earlier version, and so cannot compute them.

use super::{RowId, attempt};
use crate::command::context::CommandContext;
use crate::log::codec::Codec;
use crate::migration::model::journal::LaterValues;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::Remainder;
use crate::{Misuse, Row, limits};

impl CommandContext<'_> {
    /// Returns the values of a stored row that cannot be derived from `sent`, which is that row in an earlier shape.
    pub(crate) fn later_values(&mut self, at: RowId<'_>, stored: &Row, sent: &Row) -> Result<LaterValues, Misuse> {
        let (reader, (_, shape)) = (self.tables.version, self.tables.find(at.table)?);
        let actual = self.in_shape(at, stored, shape)?;
        let derived = attempt(self.convert(reader, at.table, at.key, &sent.document, sent.shape, shape))?;
        let mut items = patch::difference(Some(&actual), derived.as_deref());
        // A page must have space for both states of a row, and for these values.
        if items.to_bytes().len() > limits::DOCUMENT_BYTES_MAX {
            items = vec![Item::whole(Some(actual))];
        }
        Ok(LaterValues { shape, items })
    }

    /// Replaces the values that were copied for a row. `None` removes them, so that the next write does not displace them.
    pub(crate) fn copy_later_values(
        &mut self,
        table: &str,
        key: &[u8],
        later: Option<&LaterValues>,
    ) -> Result<(), Misuse> {
        let (id, active) = self.tables.find(table)?;
        let stores = self.stores().iter().filter(|store| store.copied_from.is_some());
        for store in stores.filter(|store| store.rows_of() == Some(id)) {
            let later = later.filter(|later| store.shape() == Some(later.shape) && !later.items.is_empty());
            let remainder = later.map(|later| Remainder {
                items: later.items.clone(),
                covers: vec![active, later.shape],
                ..Remainder::default()
            });
            self.put_record(store, &Remainder::key(key), remainder.as_ref())?;
        }
        // An upgrade that is being prepared indexes the values, which can change although the row does not.
        if later.is_some()
            && self.tables.catalog.running_change(self.application()).is_some()
            && let Some(row) = self.row(id, key)?
        {
            self.reindex_row(id, key, &row).map_err(Misuse::Stop)?;
        }
        Ok(())
    }
}
