//! Copies the values of a later shape to a cluster that runs an earlier version, and so cannot compute them.

use super::{RowId, attempt};
use crate::command::context::CommandContext;
use crate::log::codec::Codec;
use crate::migration::model::journal::LaterValues;
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::Remainder;
use crate::{Misuse, Row, TableId, limits};

impl<'a> CommandContext<'a> {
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

    fn copied_stores(&self, table: TableId) -> impl Iterator<Item = &'a Store> + use<'a> {
        let stores = self.stores().iter();
        stores.filter(move |store| store.copied_from.is_some() && store.rows_of() == Some(table))
    }

    /// Removes a row's later values before the write that replaces them with `later`. Those that the writer has never had
    /// are displaced.
    pub(crate) fn remove_later_values(&mut self, table: &str, key: &[u8], later: &LaterValues) -> Result<(), Misuse> {
        let (id, _) = self.tables.find(table)?;
        for store in self.copied_stores(id) {
            let known = self.record::<Remainder>(store, &Remainder::key(key))?;
            if let Some(known) = known.filter(|known| known.copied_from != store.copied_from) {
                let items = patch::without(known.items, &later.items);
                self.displace(RowId::new(table, id, key), table, store.version, &items)?;
            }
            self.put_record::<Remainder>(store, &Remainder::key(key), None)?;
        }
        Ok(())
    }

    /// Stores the later values of a row that has just been written.
    pub(crate) fn store_later_values(&mut self, table: &str, key: &[u8], later: &LaterValues) -> Result<(), Misuse> {
        let (id, active) = self.tables.find(table)?;
        for store in self
            .copied_stores(id)
            .filter(|store| store.shape() == Some(later.shape))
        {
            let remainder = (!later.items.is_empty()).then(|| Remainder {
                items: later.items.clone(),
                covers: vec![active, later.shape],
                copied_from: store.copied_from,
                ..Remainder::default()
            });
            self.put_record(store, &Remainder::key(key), remainder.as_ref())?;
        }
        // An upgrade that is being prepared indexes the values, which can change although the row does not.
        if self.tables.catalog.running_change(self.application()).is_some()
            && let Some(row) = self.row(id, key)?
        {
            self.reindex_row(id, key, &row).map_err(Misuse::Stop)?;
        }
        Ok(())
    }
}
