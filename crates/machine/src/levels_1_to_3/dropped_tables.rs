//! Level 1 does not record the tables that an upgrade drops.

use std::collections::BTreeMap;

use crate::{Catalog, Change, Feature, Index, TableId, Upgrade};

impl Catalog {
    /// Recovers the tables that level 1 changes dropped, after the level is raised.
    ///
    /// At level 1, several tables could use the same name in succession. The latest table gets the name. Each earlier
    /// one is retained as `NAME-ID`, and a version that declares that name gets its rows.
    pub(super) fn find_retained_tables(&mut self) {
        let names: Vec<String> = self.applications.keys().cloned().collect();
        for name in names {
            let mut retained = BTreeMap::new();
            for (id, table) in self.tables_left(&name).into_iter().rev() {
                let now = &self.applications[&name].tables;
                let is_taken = now.contains_key(&table) || retained.contains_key(&table);
                let found_as = if is_taken {
                    format!("{table}{}", id_suffix(id))
                } else {
                    table
                };
                retained.insert(found_as, id);
            }
            if !retained.is_empty() {
                self.retained_tables.insert(name, retained);
            }
        }
    }

    /// Returns the ids and names of the application's former tables that the active version does not use, as far as the
    /// retained changes record them.
    fn tables_left(&self, name: &str) -> BTreeMap<TableId, String> {
        let Some(application) = self.applications.get(name) else {
            return BTreeMap::new();
        };
        // Changes before the first version belong to a purged application with the same name.
        let first = application.history.first().map_or(Index(u64::MAX), |(index, _)| *index);
        let is_ours = |(_, change, upgrade): &(_, &Change, &Upgrade)| {
            upgrade.application == name && change.switch_index >= Some(first)
        };
        let ours = self.upgrades().filter(is_ours);
        let before = ours.flat_map(|(_, _, upgrade)| &upgrade.tables_before);
        let is_used = |id: &TableId| application.tables.values().any(|used| used == id);
        let left = before.filter(|(_, id)| !is_used(id));
        left.map(|(table, id)| (*id, table.clone())).collect()
    }

    pub(crate) fn old_name<'n>(&self, application: &str, table: &'n str) -> Option<&'n str> {
        if !self.has(Feature::KeptTables) {
            return None;
        }
        let in_use = || self.applications.get(application)?.tables.get(table).copied();
        let id = self.retained_table(application, table).or_else(in_use)?;
        table.strip_suffix(&id_suffix(id))
    }
}

/// Returns the suffix for a table whose name was taken by a later table.
fn id_suffix(id: TableId) -> String {
    format!("-{id}")
}
