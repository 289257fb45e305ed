//! Copies the values of a later shape to a cluster that runs an earlier version, and so cannot compute them.

use super::Imports;
use crate::command::buffer::RowId;
use crate::command::remainders;
use crate::migration::model::journal::LaterValues;
use crate::tables::model::remainders::rows::Remainder;
use crate::tables::model::remainders::{Store, patch};
use crate::{Misuse, TableId};

impl<'a> Imports<'a> {
    fn copied_stores(&self, table: TableId) -> impl Iterator<Item = &'a Store> + use<'a> {
        let stores = self.path.buffer.stores().iter();
        stores.filter(move |store| store.copied_from.is_some() && store.rows_of() == Some(table))
    }

    /// Removes a row's later values before the write that replaces them with `later`. Those that the writer has never had
    /// are displaced.
    pub(crate) fn remove_later_values(&mut self, table: &str, key: &[u8], later: &LaterValues) -> Result<(), Misuse> {
        let (id, _) = self.tables.find(table)?;
        for store in self.copied_stores(id) {
            let known = remainders::read_record::<Remainder>(&self.path.buffer, store, &Remainder::key(key))?;
            if let Some(known) = known.filter(|known| known.copied_from != store.copied_from) {
                let items = patch::without(known.items, &later.items);
                self.path.remainders.displace(
                    &mut self.path.buffer,
                    RowId::new(table, id, key),
                    table,
                    store.version,
                    &items,
                )?;
            }
            self.path
                .remainders
                .put_record::<Remainder>(&mut self.path.buffer, store, &Remainder::key(key), None)?;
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
            self.path
                .remainders
                .put_record(&mut self.path.buffer, store, &Remainder::key(key), remainder.as_ref())?;
        }
        // An upgrade that is being prepared indexes the values, which can change although the row does not.
        if self
            .tables
            .catalog
            .running_change(self.path.buffer.application())
            .is_some()
            && let Some(row) = self.path.buffer.row(id, key)?
        {
            self.path
                .indexes
                .reindex_row(
                    &mut self.path.buffer,
                    &mut self.path.remainders,
                    &mut self.path.checks,
                    id,
                    key,
                    &row,
                )
                .map_err(Misuse::Stop)?;
        }
        Ok(())
    }
}
