//! Displaced values, which remain with their row until it is deleted or they are purged.

use super::{Remainders, has_records};
use crate::command::buffer::{RowBuffer, RowId};
use crate::state::system::decode;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::remainders::rows::Displaced;
use crate::tables::model::remainders::{Contents, Store};
use crate::{Misuse, Row, TableId, Version};

impl Remainders {
    /// Stores values that `version` wrote to the table `origin` with the row `at`.
    pub(crate) fn displace(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        origin: &str,
        version: Version,
        items: &[Item],
    ) -> Result<(), Misuse> {
        let Some(store) = displaced_store(buffer, at.id) else {
            return Ok(());
        };
        for item in items.iter().filter(|item| item.value.is_some()) {
            let (table, item) = (origin.to_owned(), item.clone());
            let displaced = Displaced { table, version, item };
            self.put_record(buffer, store, &displaced.key(at.key), Some(&displaced))?;
        }
        Ok(())
    }

    pub(crate) fn delete_displaced(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        table: TableId,
        key: &[u8],
    ) -> Result<(), Misuse> {
        let Some(store) = displaced_store(buffer, table) else {
            return Ok(());
        };
        for displaced in displaced_values(buffer, store, key)? {
            self.put_record::<Displaced>(buffer, store, &displaced.key(key), None)?;
        }
        Ok(())
    }

    pub(crate) fn copy_displaced_values(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        from: RowId<'_>,
        to: RowId<'_>,
    ) -> Result<(), Misuse> {
        let Some(store) = displaced_store(buffer, from.id) else {
            return Ok(());
        };
        for Displaced { table, version, item } in displaced_values(buffer, store, from.key)? {
            self.displace(buffer, to, &table, version, &[item])?;
        }
        Ok(())
    }
}

pub(crate) fn displaced_store<'a>(buffer: &RowBuffer<'a>, rows_of: TableId) -> Option<&'a Store> {
    let mut stores = buffer.stores().iter();
    stores.find(|store| store.contents == Contents::Displaced { rows_of })
}

fn displaced_values(buffer: &RowBuffer<'_>, store: &Store, key: &[u8]) -> Result<Vec<Displaced>, Misuse> {
    if !has_records(buffer, store)? {
        return Ok(Vec::new());
    }
    let range = prefix_range(Displaced::prefix(key));
    let written = buffer.writes().from(store.id, &range.start);
    let written = written.take_while(|(key, _)| key.starts_with(&range.start));
    let mut rows: Vec<Row> = written.filter_map(|(_, row)| row.clone()).collect();
    let mut visit = |key: &[u8], row: &Row| {
        rows.extend(buffer.writes().get(store.id, key).is_none().then(|| row.clone()));
        true
    };
    buffer
        .stored()
        .scan(store.id, &range.start, Some(&range.end), false, &mut visit)?;
    rows.iter().map(|row| Ok(decode(key, &row.document)?)).collect()
}
