//! Looks up an application's open changes, which form a stack of releases (docs/adr/0052).

use super::Catalog;
use crate::{Change, ChangeId, Feature, Stage, Upgrade};

/// An application upgrade, with its id and the record of its change.
pub(crate) type UpgradeRecord<'c> = (ChangeId, &'c Change, &'c Upgrade);

impl Catalog {
    /// Returns the application's changes that have not ended, oldest first. This examines every retained change.
    pub fn open_changes<'c>(&'c self, application: &str) -> impl DoubleEndedIterator<Item = UpgradeRecord<'c>> {
        self.upgrades()
            .filter(move |(_, change, upgrade)| !change.stage.is_final() && upgrade.application == application)
    }

    /// Returns the application's revertible changes, oldest first. Each begins at the version at which the previous one
    /// ends, and its `from` is a revert target.
    pub fn switched_changes<'c>(&'c self, application: &str) -> impl DoubleEndedIterator<Item = UpgradeRecord<'c>> {
        self.open_changes(application)
            .filter(|(_, change, _)| change.stage == Stage::Switched)
    }

    /// Returns the application's changes that have not switched, oldest first. There are two while a release passes or
    /// takes over a backfill.
    pub fn upcoming_changes<'c>(&'c self, application: &str) -> impl DoubleEndedIterator<Item = UpgradeRecord<'c>> {
        self.open_changes(application)
            .filter(|(_, change, _)| change.stage != Stage::Switched)
    }

    /// Returns the application's newest change that has not switched.
    #[must_use]
    pub fn upcoming_change(&self, application: &str) -> Option<UpgradeRecord<'_>> {
        self.upcoming_changes(application).next_back()
    }

    /// Returns the application's open change that has a migration, before or after its switch. Without
    /// [`Feature::StackedReleases`], every change but a replacement is treated as one.
    #[must_use]
    pub fn migration_change(&self, application: &str) -> Option<UpgradeRecord<'_>> {
        if !self.has(Feature::StackedReleases) {
            return self.open_changes(application).next();
        }
        self.upgrade_record(*self.migration_changes.get(application)?)
    }

    /// Returns the result of [`Catalog::migration_change`] if it has switched, without examining other changes.
    #[must_use]
    pub fn switched_migration(&self, application: &str) -> Option<UpgradeRecord<'_>> {
        let id = if self.has(Feature::StackedReleases) {
            *self.migration_changes.get(application)?
        } else {
            self.applications.get(application)?.reversible?
        };
        self.upgrade_record(id)
            .filter(|(_, change, _)| change.stage == Stage::Switched)
    }

    /// Returns the switched change that has a migration, or else the newest one.
    #[must_use]
    pub fn migration_or_newest(&self, application: &str) -> Option<UpgradeRecord<'_>> {
        self.switched_migration(application)
            .or_else(|| self.switched_changes(application).next_back())
    }

    /// Returns one of the application's open changes, if it has any: the one with a migration, or else the newest
    /// switched one, or else the upcoming one.
    #[must_use]
    pub fn running_change(&self, application: &str) -> Option<UpgradeRecord<'_>> {
        self.migration_change(application)
            .or_else(|| self.switched_changes(application).next_back())
            .or_else(|| self.upcoming_change(application))
    }

    /// Returns whether the change `id` has running moves or renames.
    pub(crate) fn has_moves_of(&self, application: &str, id: ChangeId) -> bool {
        self.moving(application).is_some_and(|moving| moving.change == id)
            || self.renames_of(application).iter().any(|rename| rename.change == id)
    }

    /// Records that a change no longer has an open migration, because it has ended.
    pub(crate) fn forget_migration(&mut self, id: ChangeId) {
        if self.migration_changes.values().any(|known| *known == id) {
            self.migration_changes.retain(|_, known| *known != id);
        }
    }

    /// Points [`Application::reversible`](super::Application::reversible) at the newest switched change.
    pub(crate) fn update_reversible(&mut self, application: &str) {
        let newest = self.switched_changes(application).next_back().map(|(id, ..)| id);
        if let Some(application) = self.applications.get_mut(application) {
            application.reversible = newest;
        }
    }
}
