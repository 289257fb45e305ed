//! Records the observations of running migrations, which are still known if their source is lost.

use super::model::journal::SourcePage;
use super::model::observations::SourceChanges;
use crate::{Catalog, ChangeId, Decision, Feature, Index, limits, refused};

impl Catalog {
    /// Returns whether every row that a migration has copied since the switch of this cluster's open upgrade was written
    /// after the source's entry `index`. Returns `None` if that was not recorded.
    #[must_use]
    pub fn has_copied_only_later_rows(&self, migration: ChangeId, upgrade: ChangeId, index: Index) -> Option<bool> {
        let switch = self.changes.get(&upgrade)?.switch_index;
        // The observations of a migration that this one has replaced are gone.
        let is_older = Some(Index(migration.0)) < switch;
        let first = (self.observations.get(&migration)).and_then(|it| it.first_after_switch);
        (self.has_had_since(Feature::SourceObservations, switch))
            .then(|| is_older && first.is_none_or(|(change, first)| change != upgrade || first > index))
    }

    pub(super) fn record_source_changes(&mut self, id: ChangeId, changes: SourceChanges) -> Result<(), Decision> {
        let names = || changes.new_tables.iter().chain(&changes.dropped_tables);
        let is_valid =
            names().count() <= limits::MANIFEST_ITEMS_MAX && names().all(|it| it.len() <= limits::NAME_BYTES_MAX);
        if !is_valid || self.running_migration(id).is_none() {
            return Err(refused(
                "migration_invalid",
                format!("the source of migration {id} cannot be recorded"),
            ));
        }
        self.observations.entry(id).or_default().source = changes;
        Ok(())
    }

    /// Records the earliest source entry of a page that arrives while an upgrade is open here.
    pub(super) fn observe_page(&mut self, id: ChangeId, application: &str, page: &SourcePage) {
        let upgrade = self.migration_or_newest(application).map(|(id, ..)| id);
        let has_scanned_rows = page.tables.iter().flatten().any(|table| !table.rows.is_empty());
        let first = has_scanned_rows
            .then_some(Index(0))
            .or(page.changes.first().map(|change| change.index));
        let known = self.observations.get(&id).and_then(|it| it.first_after_switch);
        if let Some((upgrade, first)) = upgrade.zip(first).filter(|_| self.has(Feature::SourceObservations))
            && known.is_none_or(|(change, earliest)| change != upgrade || first < earliest)
        {
            self.observations.entry(id).or_default().first_after_switch = Some((upgrade, first));
        }
    }

    /// Removes the observations of the migrations that have ended.
    pub(crate) fn forget_observations(&mut self) {
        let running = Vec::from_iter(self.migrations().map(|(id, ..)| id));
        self.observations.retain(|id, _| running.contains(id));
    }
}
