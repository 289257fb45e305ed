//! Determines whether a release has a migration, and what the migration converts.

use std::collections::BTreeMap;

use super::Release;
use crate::apps::model::history::comparison::pending_migrations;
use crate::apps::replacement;
use crate::tables::{moves, steps};
use crate::{Catalog, ChangeId, Feature, Shape, TableMove, TableStep, Version};

/// Returns whether an upgrade from version `from` to `release` converts any data.
pub(super) fn has_migration(catalog: &Catalog, from: Version, release: Release<'_>) -> bool {
    let due = Migrations::due(catalog, from, release);
    !due.shapes.is_empty() || !due.moves.is_empty() || !due.steps.is_empty() || !due.names.is_empty()
}

/// The conversions of one upgrade.
#[derive(Default)]
pub(super) struct Migrations<'a> {
    /// The new shape of each table that is reshaped or filled.
    pub(super) shapes: BTreeMap<&'a str, Shape>,
    /// The moves, which include renames.
    pub(super) moves: Vec<&'a TableMove>,
    pub(super) steps: Vec<&'a TableStep>,
    /// The names of the entries in the migration history. One that converts only timers or calls has no other effect here.
    names: Vec<&'a str>,
}

impl<'a> Migrations<'a> {
    /// Returns the conversions that an upgrade from version `from` would begin.
    pub(super) fn due(catalog: &Catalog, from: Version, release: Release<'a>) -> Migrations<'a> {
        let moves = moves::due(catalog, from, release.manifest, release.moves());
        let steps = steps::plan::unapplied(catalog, release.application(), from, release.contract);
        Migrations::new(catalog, from, release, moves, steps.collect())
    }

    /// Returns the conversions that the change `id` has begun.
    pub(super) fn running(catalog: &'a Catalog, id: ChangeId) -> Option<Migrations<'a>> {
        let release = Release::of_change(catalog, id)?;
        let name = release.application();
        let moving = catalog.moving(name).filter(|moving| moving.change == id);
        let moves = moving.into_iter().flat_map(|moving| &moving.moves).map(|one| &one.spec);
        let renames = catalog.renames_of(name).iter().filter(|rename| rename.change == id);
        let moves = moves.chain(renames.map(|rename| &rename.spec)).collect();
        let stepping = catalog.stepping(name).filter(|running| running.change == id);
        let steps = stepping.into_iter().flat_map(|running| &running.steps);
        let steps = steps.map(|step| &step.bound.spec).collect();
        Some(Migrations::new(
            catalog,
            catalog.upgrade(id)?.from?,
            release,
            moves,
            steps,
        ))
    }

    fn new(
        catalog: &Catalog,
        from: Version,
        release: Release<'a>,
        moves: Vec<&'a TableMove>,
        steps: Vec<&'a TableStep>,
    ) -> Migrations<'a> {
        let applied = catalog.history_of(release.application(), from);
        let pending = release
            .contract
            .and_then(|contract| pending_migrations(applied, &contract.history).ok());
        let mut migrations = Migrations {
            shapes: BTreeMap::new(),
            moves,
            steps,
            names: pending.into_iter().flatten().map(|entry| entry.name.as_str()).collect(),
        };
        for table in &release.manifest.tables {
            let before = stored_shape(catalog, release.application(), from, &table.name);
            if migrations.fills(&table.name) || before.is_some_and(|shape| shape != table.shape) {
                migrations.shapes.insert(&table.name, table.shape);
            }
        }
        migrations
    }

    /// Returns whether a move or a step provides the new table of this name.
    pub(super) fn fills(&self, table: &str) -> bool {
        self.moves.iter().any(|one| one.to == table) || self.steps.iter().any(|step| step.to.contains_key(table))
    }

    /// Returns whether a move or a step takes the rows of the old table of this name.
    pub(super) fn empties(&self, table: &str) -> bool {
        self.moves.iter().any(|one| one.from == table) || self.steps.iter().any(|step| step.from.contains_key(table))
    }

    /// Returns whether the table is converted or looked up, in either layout.
    pub(super) fn uses(&self, table: &str) -> bool {
        self.shapes.contains_key(table)
            || self.empties(table)
            || self.steps.iter().any(|step| step.reads.contains_key(table))
    }

    /// Names a running entry of the history that `release` does not list.
    pub(super) fn unlisted_by(&self, release: Release<'_>) -> Option<String> {
        let entries = release
            .contract
            .map_or(&[][..], |contract| &contract.history.migrations);
        let is_unlisted = |name: &&&str| entries.iter().all(|entry| entry.name != **name);
        self.names
            .iter()
            .find(is_unlisted)
            .map(|name| format!("migration {name}"))
    }

    /// Names a running migration, move or step that `release` omits, or declares with more differences than its functions.
    pub(super) fn omitted_by(&self, catalog: &Catalog, release: Release<'_>) -> Option<String> {
        if let Some(unlisted) = self.unlisted_by(release) {
            return Some(unlisted);
        }
        let is_omitted = |running: &&TableMove| {
            let mut declared = release.moves().iter();
            !declared.any(|one| replacement::continues(one, running))
        };
        let omitted = self.moves.iter().copied().find(is_omitted);
        if let Some(one) = omitted.or_else(|| replacement::changed_move(catalog, release)) {
            return Some(format!("the move from table {} to table {}", one.from, one.to));
        }
        let step = self.steps.iter().find(|running| {
            let mut declared = release.steps().iter();
            !declared.any(|step| step.has_layouts_of(running) && step.reads == running.reads)
        })?;
        Some(format!("step {}", step.name))
    }

    /// Returns whether `due`, which `release` would begin, can continue these running conversions.
    pub(super) fn are_continued_by(&self, catalog: &Catalog, release: Release<'_>, due: &Migrations<'_>) -> bool {
        (&self.shapes, &self.names) == (&due.shapes, &due.names)
            && (self.moves.len(), self.steps.len()) == (due.moves.len(), due.steps.len())
            && self.omitted_by(catalog, release).is_none()
    }
}

/// Returns a table's shape in version `from`, or else in the last version that declared the retained table of that name.
fn stored_shape(catalog: &Catalog, name: &str, from: Version, table: &str) -> Option<Shape> {
    let shape_in = |version| Release::of_version(catalog, name, version)?.shape(table);
    shape_in(from).or_else(|| {
        catalog.retained_table(name, table)?;
        let last = catalog.last_with_table(name, table)?;
        let mut archived = catalog.archived_shapes(name, table);
        shape_in(last).or_else(|| Some(archived.find(|(_, version)| *version == last)?.0))
    })
}

/// Records the change `id` as its application's migration, if it has one and no other change is recorded.
pub(in crate::apps) fn record(catalog: &mut Catalog, id: ChangeId) {
    let release = Release::of_change(catalog, id).filter(|_| catalog.has(Feature::StackedReleases));
    let Some((release, from)) = release.zip(catalog.upgrade(id).and_then(|upgrade| upgrade.from)) else {
        return;
    };
    // The moves of a switched change may no longer count as due.
    let has_moves = catalog.has_moves_of(release.application(), id);
    if !release.replace && (has_moves || has_migration(catalog, from, release)) {
        let name = release.application().to_owned();
        catalog.migration_changes.entry(name).or_insert(id);
    }
}

/// Records the migrations of the changes that are open when the cluster reaches [`Feature::StackedReleases`].
pub(crate) fn record_open(catalog: &mut Catalog) {
    let open = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
    for id in Vec::from_iter(open.map(|(id, ..)| id)) {
        record(catalog, id);
    }
}
