//! The stores into which a migration copies the values of its source's later version.
//!
//! They are those that a revert within this cluster would have left, so an upgrade to their layout restores the values.

use super::transfer::active_table;
use super::{Contents, Store, stores};
use crate::state::machine::Machine;
use crate::{Catalog, ClusterId, Version};

impl Catalog {
    /// Returns the cluster that has a store's values in its rows, and has followed every write since it handed over. A
    /// cutover to that cluster does not need the store.
    #[must_use]
    pub fn holder_of(&self, name: &str, store: &Store) -> Option<ClusterId> {
        let parent = self.stores(name).iter().find(|it| store.rows_of() == Some(it.id));
        let cluster = parent.unwrap_or(store).copied_from?;
        let reader = self.journals.get(name)?.readers.get(&cluster)?;
        reader.at_switch.as_ref().map(|_| cluster)
    }

    /// Returns whether a migration may still copy values into a store, which then remains even if it is empty.
    pub(super) fn is_receiving(&self, store: &Store) -> bool {
        (store.copied_from).is_some_and(|cluster| self.migrations_from(cluster).next().is_some())
    }
}

impl Machine {
    /// Creates the store for the values that `version` writes in the cluster `source`, or assigns an existing one to it.
    pub(crate) fn open_copied_store(
        &mut self,
        name: &str,
        table: &str,
        (source, version): (ClusterId, Version),
        contents: Contents,
    ) {
        let is_open =
            |it: &Store| (it.copied_from, it.version) == (Some(source), version) && it.has_same_values(&contents);
        if self.catalog.stores(name).iter().any(is_open) {
            return;
        }
        if let (Contents::Shape { .. }, Some((_, active))) = (&contents, active_table(&self.catalog, name, table)) {
            self.mark_converted(name, table, active);
        }
        let id = self.open_store(name, table, version, contents).id;
        for store in stores::stores_mut(self.catalog_mut(), name).filter(|store| store.id == id) {
            (store.copied_from, store.version) = (Some(source), version);
        }
    }
}
