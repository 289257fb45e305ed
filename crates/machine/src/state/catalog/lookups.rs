//! The lookups of versions, tables and permissions that every command needs.

use super::{ApplicationVersion, Catalog};
use crate::security::model::access::DOCUMENTS_ABOUT;
use crate::tables::model::remainders::Store;
use crate::tables::model::steps::spec::Layout;
use crate::{
    Action, Caller, ChangeId, Contract, DOCUMENTS, Feature, Right, RowChecks, RunningMoves, RunningSteps, Shape, Stage,
    StoredIndex, TRANSFORM, TableId, TableStep, Version,
};

impl Catalog {
    /// Returns the contract of an application version, if it has one.
    #[must_use]
    pub fn contract(&self, application: &str, version: Version) -> Option<&Contract> {
        self.contracts.get(application)?.get(&version)
    }

    pub(crate) fn contract_of(&self, version: &ApplicationVersion) -> Option<&Contract> {
        self.contract(&version.manifest.application, version.manifest.version)
    }

    /// Returns the schema that a version declares for a table's rows.
    #[must_use]
    pub fn row_schema(&self, application: &str, version: Version, table: &str) -> Option<&crate::RowSchema> {
        self.contract(application, version)?.row_schemas.get(table)
    }

    /// Returns whether an application's timers and calls wait for an operator.
    #[must_use]
    #[inline]
    pub fn holds_schedule(&self, application: &str) -> bool {
        let copy = self.schedules.get(application);
        matches!(
            copy,
            Some(crate::migration::model::schedules::ScheduleCopy::Held { .. })
        )
    }

    /// Returns the contract of an application's active version, if it has one.
    pub(crate) fn active_contract(&self, application: &str) -> Option<&Contract> {
        self.contract(application, self.active_version(application)?.manifest.version)
    }

    /// Returns the version of [`TRANSFORM`] that runs a contract's programs.
    #[must_use]
    pub fn transform_of(&self, contract: &Contract) -> Option<&ApplicationVersion> {
        self.applications.get(TRANSFORM)?.versions.get(&contract.transform?)
    }

    /// Returns the version of the transform application that runs the jq programs of moves. Moves that came from another
    /// cluster belong to no version of this one, and use the active transform application.
    pub(crate) fn transform_for(&self, name: &str, moving: &RunningMoves) -> Option<&ApplicationVersion> {
        if moving.to == Version::default() {
            return self.active_version(TRANSFORM);
        }
        self.transform_of(self.contract(name, moving.to)?)
    }

    /// Returns whether a version is retired.
    #[must_use]
    pub fn is_retired(&self, name: &str, version: Version) -> bool {
        self.retired
            .get(name)
            .is_some_and(|versions| versions.contains(&version))
    }

    /// Returns the application's versions that have been active and are not retired, in ascending order. Apply may call
    /// any of them.
    pub(crate) fn retained_versions(&self, name: &str) -> impl DoubleEndedIterator<Item = &ApplicationVersion> {
        let gone = self.retired.get(name);
        let is_gone = move |number: Version| gone.is_some_and(|versions| versions.contains(&number));
        let application = self.applications.get(name).into_iter();
        application
            .flat_map(|application| application.versions.values().map(move |version| (application, version)))
            .filter(move |(application, version)| {
                let number = version.manifest.version;
                !is_gone(number) && application.was_ever_active(number)
            })
            .map(|(_, version)| version)
    }

    /// Returns the version whose `migrate` converts between the two shapes on behalf of `reader`.
    ///
    /// `reader` itself is preferred, because another version may have been reverted for converting rows incorrectly.
    /// Next comes `candidate`, and then the retained version that was active last or, below level 5, the newest one. Only
    /// retained versions are known to be prepared on every node, and only the newer of two versions can know the older
    /// one's shape.
    pub(crate) fn converter<'a>(
        &'a self,
        reader: &'a ApplicationVersion,
        candidate: Option<&'a ApplicationVersion>,
        table: &str,
        from: Shape,
        to: Shape,
    ) -> Option<&'a ApplicationVersion> {
        let name = &reader.manifest.application;
        let application = self
            .applications
            .get(name)
            .filter(|_| self.has(Feature::StackedReleases));
        let recent = application.into_iter().flat_map(|application| {
            let numbers = application.history.iter().rev().map(|(_, number)| number);
            let retained = numbers.filter(|number| !self.is_retired(name, **number));
            retained.filter_map(|number| application.versions.get(number))
        });
        std::iter::once(reader)
            .chain(candidate)
            .chain(recent)
            .chain(self.retained_versions(name).rev())
            .find(|version| {
                version.manifest.table(table).is_some_and(|spec| {
                    spec.converts_directly(from, to)
                        || spec.shapes_between(self.contract_of(version), from, to).is_some()
                })
            })
    }

    /// Returns the stores of an application's remainders.
    #[must_use]
    #[inline]
    pub fn stores(&self, application: &str) -> &[Store] {
        self.remainders.get(application).map_or(&[], Vec::as_slice)
    }

    /// Returns the id of a retained table.
    #[must_use]
    pub fn retained_table(&self, application: &str, table: &str) -> Option<TableId> {
        self.retained_tables.get(application)?.get(table).copied()
    }

    /// Returns whether the caller may perform the action now.
    #[must_use]
    pub fn allows(&self, caller: Option<&Caller>, action: &Action<'_>) -> bool {
        self.cluster.access.allows(caller, action)
    }

    /// Returns whether `application` is the built-in documents application, which need not be installed yet.
    #[must_use]
    pub fn is_builtin_documents(&self, application: &str) -> bool {
        let is_builtin = |version: &crate::ApplicationVersion| version.manifest.about == DOCUMENTS_ABOUT;
        application == DOCUMENTS && self.active_version(DOCUMENTS).is_none_or(is_builtin)
    }

    /// Returns whether a reply to `caller` must not name the rows of a table, because it is a collection that the
    /// caller may not read.
    pub(crate) fn hides_documents(&self, caller: Option<&Caller>, application: &str, table: &str) -> bool {
        self.has(Feature::CollectionGrants)
            && self.is_builtin_documents(application)
            && !self.allows(caller, &Action::within(Right::Read, application, table))
    }

    /// Returns the version whose queries move rows between tables, in either direction.
    pub(crate) fn moved_by(&self, name: &str) -> Option<&ApplicationVersion> {
        let of_steps = || Some(self.stepping(name)?.steps.first()?.bound.version);
        let to = self.moving(name).map(|it| it.to).or_else(of_steps)?;
        self.applications.get(name)?.versions.get(&to)
    }

    /// Returns the upcoming version whose `migrate` converts documents for an index backfill. Any command that writes
    /// may call it before the switch. Returns `None` if the indexes use the active version's shapes.
    pub(crate) fn filled_for(&self, name: &str) -> Option<&ApplicationVersion> {
        let indexes = self.indexes.get(name)?;
        let active = self.active_version(name);
        let is_new = |index: &&StoredIndex| {
            let table = active.and_then(|version| version.manifest.table(&index.spec.table));
            table.is_none_or(|table| table.shape != index.shape)
        };
        let change = indexes
            .stored
            .values()
            .filter(is_new)
            .filter_map(|index| index.pending_change)
            .min()?;
        let application = self.applications.get(name)?;
        application.versions.get(&self.upgrade(change)?.to)
    }

    /// Returns the row checks of an application's upcoming change, and then its background checks.
    pub(crate) fn checks_of(&self, name: &str) -> impl Iterator<Item = &RowChecks> + use<'_> {
        let upcoming = self.row_checks.get(name).into_iter();
        upcoming.chain(self.background_checks.get(name))
    }

    /// Returns the upcoming version for which rows are checked. Any command that writes may call its `migrate`.
    pub(crate) fn checked_for(&self, name: &str) -> Option<&ApplicationVersion> {
        let to = self.row_checks.get(name)?.to;
        self.applications.get(name)?.versions.get(&to)
    }

    /// Returns the tables that store an application's current and dropped indexes, and its row checks.
    pub(crate) fn tables_of_indexes(&self, name: &str) -> impl Iterator<Item = TableId> {
        let indexes = self.indexes.get(name).into_iter();
        let indexes = indexes.flat_map(|indexes| indexes.stored.keys().chain(&indexes.dropped));
        let checks = self.checks_of(name).flat_map(|it| it.tables.keys());
        indexes.chain(checks).copied()
    }

    /// Returns the moves of an application's running change, before its switch or while it can be reverted.
    #[must_use]
    pub fn moving(&self, application: &str) -> Option<&RunningMoves> {
        self.moves.get(application)?.running.as_ref()
    }

    pub(crate) fn moving_mut(&mut self, application: &str) -> Option<&mut RunningMoves> {
        self.moves.get_mut(application)?.running.as_mut()
    }

    /// Returns the steps of an application's running change, before its switch or while it can be reverted.
    #[must_use]
    pub fn stepping(&self, application: &str) -> Option<&RunningSteps> {
        self.steps.get(application)?.running.as_ref()
    }

    pub(crate) fn stepping_mut(&mut self, application: &str) -> Option<&mut RunningSteps> {
        self.steps.get_mut(application)?.running.as_mut()
    }

    /// Returns the steps of the running change, followed by the detached ones.
    pub fn open_steps<'c>(&'c self, application: &str) -> impl Iterator<Item = &'c RunningSteps> + use<'c> {
        self.steps.get(application).into_iter().flat_map(|it| it.open())
    }

    pub(crate) fn open_steps_mut<'c>(
        &'c mut self,
        application: &str,
    ) -> impl Iterator<Item = &'c mut RunningSteps> + use<'c> {
        self.steps.get_mut(application).into_iter().flat_map(|it| it.open_mut())
    }

    #[must_use]
    pub fn detached_step(&self, application: &str, table: &str) -> Option<&RunningSteps> {
        self.steps.get(application)?.detached.get(table)
    }

    /// Returns the old layout's table `table`, if a step has replaced it and can still be reverted.
    #[must_use]
    pub fn table_before_step(&self, application: &str, table: &str) -> Option<TableId> {
        let mut converted = self
            .stepping(application)
            .filter(|it| it.switched)?
            .converted(Layout::Old);
        converted.find(|(name, _)| *name == table).map(|(_, id)| id)
    }

    pub(crate) fn has_switched_step(&self, application: &str, store: TableId) -> bool {
        self.open_steps(application)
            .any(|it| it.switched && it.steps.iter().any(|step| step.store == store))
    }

    /// Returns the table that a detached step keeps in sync with the active one.
    pub(crate) fn inactive_table(&self, application: &str, table: &str) -> Option<TableId> {
        let running = self.detached_step(application, table)?;
        Some(
            running
                .converted(if running.switched { Layout::Old } else { Layout::New })
                .next()?
                .1,
        )
    }

    /// Returns the inactive table of a detached step, if the upcoming version activates it.
    fn activated_table(&self, application: &str, table: &str) -> Option<TableId> {
        let running = self.detached_step(application, table)?;
        let action = if running.switched {
            crate::StepAction::Revert
        } else {
            crate::StepAction::Switch
        };
        let (.., upgrade) = self.upcoming_change(application)?;
        self.declared_steps(application, upgrade.to)
            .iter()
            .find(|it| it.name == table && it.action == Some(action))?;
        self.inactive_table(application, table)
    }

    pub(crate) fn renames_of(&self, application: &str) -> &[crate::Rename] {
        self.renames.get(application).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn declared_steps(&self, application: &str, version: Version) -> &[TableStep] {
        self.contract(application, version).map_or(&[], |it| &it.steps)
    }

    /// Returns the new table of that name, if a move or a step of the upcoming version `version` provides it.
    pub(crate) fn moved_to(&self, application: &str, version: Version, table: &str) -> Option<TableId> {
        // A release that passes a backfill uses the old tables.
        let is_passed = |id: &ChangeId| {
            let record = self.upgrade_record(*id);
            record.is_some_and(|(_, change, upgrade)| change.stage != Stage::Switched && upgrade.to != version)
        };
        if self.migration_changes.get(application).is_some_and(is_passed) {
            return None;
        }
        let moved = self
            .moving(application)
            .filter(|it| !it.switched)
            .and_then(|it| it.target(table));
        // A release on top of a switched rename finds the table under its new name.
        let has_switched = self.has(Feature::StackedReleases) && self.switched_migration(application).is_some();
        let mut renames = self.renames_of(application).iter().filter(|_| !has_switched);
        let moved = moved.or_else(|| Some(renames.find(|it| it.spec.to == table)?.table));
        moved
            .or_else(|| self.stepping(application).filter(|it| !it.switched)?.target(table))
            .or_else(|| self.activated_table(application, table))
    }

    /// Returns whether a running move or step fills the table.
    pub(crate) fn is_filled_table(&self, application: &str, table: TableId) -> bool {
        self.moving(application).is_some_and(|it| it.is_target(table))
            || self
                .stepping(application)
                .is_some_and(|it| it.name_in(Layout::New, table).is_some())
    }

    /// Returns the previous version's name for a table that a running move or step replaces.
    #[must_use]
    pub fn replaced_table(&self, application: &str, table: TableId) -> Option<&str> {
        let moved = self.moving(application).and_then(|it| it.name_before(table));
        moved.or_else(|| self.stepping(application)?.name_in(Layout::Old, table))
    }

    /// Resolves a table name for the active version, a version that a revert would restore, or an upcoming version.
    pub(crate) fn table_of(&self, application: &str, version: Version, table: &str) -> Option<TableId> {
        let is_active = self.applications.get(application)?.active == Some(version);
        let mut open = (!is_active)
            .then(|| self.open_changes(application))
            .into_iter()
            .flatten();
        let other = open.find_map(|(_, change, upgrade)| match change.stage {
            Stage::Switched if upgrade.from == Some(version) => upgrade.tables_before.get(table).copied(),
            Stage::Preparing | Stage::Ready if upgrade.to == version => self.moved_to(application, version, table),
            _ => None,
        });
        let now = || self.applications.get(application)?.tables.get(table).copied();
        other.or_else(now).or_else(|| self.retained_table(application, table))
    }
}
