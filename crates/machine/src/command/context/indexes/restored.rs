//! Resolves the duplicates that restored values would cause in a unique index of the upcoming version.

use crate::command::context::{CommandContext, RowId};
use crate::tables::model::indexes::listing::Listing;
use crate::{Misuse, TableId};

impl CommandContext<'_> {
    /// Displaces each restored value that another row now has in a unique index.
    pub(crate) fn displace_duplicates(&mut self) -> Result<(), Misuse> {
        while let Some((id, keys)) = self.indexing.as_mut().and_then(|it| it.pending_duplicates.pop()) {
            let Some(index) = self.tables.indexes().and_then(|indexes| indexes.stored.get(&id)) else {
                continue;
            };
            let value = self.unique_value(id, &keys[0])?;
            if value.is_none() || value != self.unique_value(id, &keys[1])? {
                continue;
            }
            for (key, rival) in keys.iter().zip(keys.iter().rev()) {
                let at = RowId::new(&index.spec.table, index.rows_of, key);
                if self.row(at.id, key)?.is_some()
                    && (self.displace_fields(at, index.shape, &index.spec.fields, rival)?
                        || self.displace_step_fields(at, &index.spec.fields, rival)?)
                {
                    if let Some(row) = self.row(at.id, key)? {
                        self.reindex_row(at.id, key, &row).map_err(Misuse::Stop)?;
                    }
                    break;
                }
            }
        }
        Ok(())
    }

    fn unique_value(&self, index: TableId, key: &[u8]) -> Result<Option<Vec<u8>>, Misuse> {
        let listing = self.row(index, &Listing::key(key))?;
        Ok(listing.and_then(|row| Listing(row.document).unique_prefix()))
    }
}
