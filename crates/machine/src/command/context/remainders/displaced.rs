//! Displaced values, which remain with their row until it is deleted or they are purged.

use super::RowId;
use crate::command::context::CommandContext;
use crate::state::system::decode;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::remainders::rows::Displaced;
use crate::tables::model::remainders::{Contents, Store};
use crate::{Misuse, Row, TableId, Version};

impl<'a> CommandContext<'a> {
    fn displaced_store(&self, rows_of: TableId) -> Option<&'a Store> {
        let mut stores = self.stores().iter();
        stores.find(|store| store.contents == Contents::Displaced { rows_of })
    }

    /// Stores values that `version` wrote to the table `origin` with the row `at`.
    pub(in crate::command::context) fn displace(
        &mut self,
        at: RowId<'_>,
        origin: &str,
        version: Version,
        items: &[Item],
    ) -> Result<(), Misuse> {
        let Some(store) = self.displaced_store(at.id) else {
            return Ok(());
        };
        for item in items.iter().filter(|item| item.value.is_some()) {
            let (table, item) = (origin.to_owned(), item.clone());
            let displaced = Displaced { table, version, item };
            self.put_record(store, &displaced.key(at.key), Some(&displaced))?;
        }
        Ok(())
    }

    fn displaced_values(&self, store: &Store, key: &[u8]) -> Result<Vec<Displaced>, Misuse> {
        if !self.has_records(store)? {
            return Ok(Vec::new());
        }
        let range = prefix_range(Displaced::prefix(key));
        let written = self.effects.writes.from(store.id, &range.start);
        let written = written.take_while(|(key, _)| key.starts_with(&range.start));
        let mut rows: Vec<Row> = written.filter_map(|(_, row)| row.clone()).collect();
        let mut visit = |key: &[u8], row: &Row| {
            rows.extend(self.effects.writes.get(store.id, key).is_none().then(|| row.clone()));
            true
        };
        (self.state).scan(store.id, &range.start, Some(&range.end), false, &mut visit)?;
        rows.iter().map(|row| Ok(decode(key, &row.document)?)).collect()
    }

    pub(in crate::command::context) fn delete_displaced(&mut self, table: TableId, key: &[u8]) -> Result<(), Misuse> {
        let Some(store) = self.displaced_store(table) else {
            return Ok(());
        };
        for displaced in self.displaced_values(store, key)? {
            self.put_record::<Displaced>(store, &displaced.key(key), None)?;
        }
        Ok(())
    }

    pub(in crate::command::context) fn copy_displaced_values(
        &mut self,
        from: RowId<'_>,
        to: RowId<'_>,
    ) -> Result<(), Misuse> {
        let Some(store) = self.displaced_store(from.id) else {
            return Ok(());
        };
        for Displaced { table, version, item } in self.displaced_values(store, from.key)? {
            self.displace(to, &table, version, &[item])?;
        }
        Ok(())
    }

    /// Copies a row's displaced values to the target of its move, so that they outlive the source table. The values of
    /// reverted layouts become displaced values too, because those layouts cannot return in the target.
    pub(in crate::command::context) fn copy_displaced(&mut self, from: RowId<'_>, to: RowId<'_>) -> Result<(), Misuse> {
        if self.displaced_store(from.id).is_none() {
            return Ok(());
        }
        self.copy_displaced_values(from, to)?;
        for (store, group) in self.reverted_groups(from.id, from.key)? {
            self.displace(to, &store.table, store.version, &group.items)?;
        }
        for (store, items) in self.reverted_values(from)? {
            self.displace(to, &store.table, store.version, &items)?;
        }
        self.copy_reverted_steps(from, to)?;
        self.copy_protected_fields(from, to)
    }
}
