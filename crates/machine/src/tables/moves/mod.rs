//! Moves, which populate a version's tables from the tables of the previous version.
//!
//! A version declares its moves ([`spec`]). Each target is a new table, even if it reuses a name, and is backfilled
//! before the switch (`backfill.rs`). Meanwhile, each command of the active version also copies its writes to the
//! targets (`command::moves`). After the switch, writes are copied from the targets back to the sources until the
//! change is finalized. The source tables are then emptied.

pub(crate) mod applied;
mod backfill;
pub(crate) mod partial;
pub(crate) mod renames;
mod spec;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::applied::{Status, Transition};
use super::remainders::stores;
use crate::{
    Catalog, Change, ChangeId, Feature, Manifest, RunningMoves, Stage, StoredMove, TableId, TableMove, TimeMs, Version,
    limits,
};

pub use backfill::next_move;
pub(crate) use backfill::{blockers, rescan_picked_fields};
pub use spec::planned;
pub(crate) use spec::{check_due, performed};
pub(crate) use warnings::warnings;

impl Catalog {
    /// Has the rows of tables deleted in the background, and ends their feeds.
    pub(crate) fn delete_tables(&mut self, name: &str, tables: BTreeSet<TableId>) {
        if let Some(retained) = self.retained_tables.get_mut(name) {
            retained.retain(|_, id| !tables.contains(id));
        }
        self.retained_tables.retain(|_, retained| !retained.is_empty());
        if let Some(feeds) = self.feeds.get_mut(name) {
            feeds.retain(|id, _| !tables.contains(id));
        }
        self.feeds.retain(|_, feeds| !feeds.is_empty());
        self.indexes.entry(name.to_owned()).or_default().dropped.extend(tables);
    }

    /// Returns whether the name `table` referred to a different table in `version` than it does now.
    pub(crate) fn had_other(&self, application: &str, version: Version, table: &str) -> bool {
        let first = self.moves.get(application).and_then(|moves| moves.first.get(table));
        first.is_some_and(|first| version < *first)
    }
}

/// Reconciles an application's moves with the stage of its change. Moves begin when every voter is ready, reverse
/// direction at the switch, and end with the change. At the end, the source tables are emptied if the change was
/// finalized, and the target tables otherwise.
pub(crate) fn settle(catalog: &mut Catalog, name: &str, time: TimeMs) {
    let running = catalog.migration_change(name);
    let running = running.map(|(id, change, upgrade)| (id, change.stage, upgrade.from, upgrade.to));
    let known = catalog.moving(name).map(|moving| moving.change);
    let known = known.or_else(|| Some(catalog.renames_of(name).first()?.change));
    let continues = |id: ChangeId, stage: Stage| known == Some(id) && matches!(stage, Stage::Ready | Stage::Switched);
    match running {
        Some((id, stage, ..)) if continues(id, stage) => set_direction(catalog, name, stage == Stage::Switched),
        _ if known.is_some() => end(catalog, name),
        _ => {}
    }
    if let Some((id, Stage::Ready, Some(from), to)) = running
        && catalog.moving(name).is_none()
        && catalog.renames_of(name).is_empty()
    {
        begin(catalog, name, time, id, from, to);
    }
}

/// Returns the moves, among those that `after` declares, that apply to an upgrade from version `from`.
pub(crate) fn due<'c>(
    catalog: &Catalog,
    from: Version,
    after: &Manifest,
    declared: &'c [TableMove],
) -> Vec<&'c TableMove> {
    let application = catalog.applications.get(&after.application);
    let Some(before) = application.and_then(|it| Some(&it.versions.get(&from)?.manifest)) else {
        return Vec::new();
    };
    let transition = Transition {
        catalog,
        before,
        after,
        declared,
    };
    declared
        .iter()
        .filter(|one| transition.status(one) == Status::Due)
        .collect()
}

/// Returns the moves, among those that `after` declares, that are not known to be part of the layout of `before`.
pub(crate) fn unapplied<'c>(
    catalog: &'c Catalog,
    before: &'c Manifest,
    after: &'c Manifest,
    declared: &'c [TableMove],
) -> impl Iterator<Item = &'c TableMove> {
    let transition = Transition {
        catalog,
        before,
        after,
        declared,
    };
    declared
        .iter()
        .filter(move |one| transition.status(one) != Status::Applied)
}

/// Makes the running moves use the code of a version that has succeeded the new version of their change.
pub(crate) fn replace_version(catalog: &mut Catalog, name: &str, to: Version) {
    let declared = catalog
        .contract(name, to)
        .map(|it| it.moves.clone())
        .unwrap_or_default();
    let Some(moving) = catalog.moving_mut(name) else {
        return;
    };
    moving.to = to;
    for stored in &mut moving.moves {
        if let Some(one) = declared.iter().find(|one| one.has_tables_of(&stored.spec)) {
            stored.spec.back = one.back.clone();
        }
    }
    let moving = moving.clone();
    stores::switch_moves(catalog, name, &moving);
}

/// Returns whether a move adds parts to the rows of a table that keeps its shape. That table's conversions then belong to
/// its own history, and do not apply to the parts.
pub(crate) fn joins_unchanged_table(catalog: &Catalog, one: &TableMove, due: &[&TableMove], keeps_shape: bool) -> bool {
    (catalog.has(Feature::Remainders) && keeps_shape)
        && (!one.is_whole() && one.from != one.to)
        && due.iter().any(|own| own.from == one.to && own.to == one.to)
}

fn begin(catalog: &mut Catalog, name: &str, time: TimeMs, change: ChangeId, from: Version, to: Version) {
    let Some(application) = catalog.applications.get(name) else {
        return;
    };
    let Some(after) = application.versions.get(&to).map(|it| &it.manifest) else {
        return;
    };
    let contract = catalog.contract(name, to);
    let declared = contract.map_or(&[][..], |contract| &contract.moves);
    let due = due(catalog, from, after, declared);
    let mut next = catalog.table_next;
    let mut new_table = || {
        let id = next;
        next.0 += 1;
        id
    };
    let mut targets = BTreeMap::<&str, TableId>::new();
    let shape_in = |version: Version, table: &str| {
        let version = application.versions.get(&version)?;
        Some(version.manifest.table(table)?.shape)
    };
    let (mut moves, mut renamed) = (Vec::new(), Vec::new());
    for spec in &due {
        if let Some(table) = renames::renamed_table(catalog, spec, &due, after, contract) {
            renamed.push(crate::Rename {
                change,
                spec: (*spec).clone(),
                table,
                feed: new_table(),
            });
            continue;
        }
        let ends = application.tables.get(&spec.from).copied();
        let shapes = shape_in(from, &spec.from).zip(shape_in(to, &spec.to));
        let Some((id, (from_shape, to_shape))) = ends.zip(shapes) else {
            continue;
        };
        let others = due.iter().filter(|other| other.to == spec.to && other.is_whole());
        moves.push(StoredMove {
            spec: (*spec).clone(),
            from: id,
            from_shape,
            to: *targets.entry(&spec.to).or_insert_with(&mut new_table),
            to_shape,
            is_converted: after
                .table(&spec.to)
                .is_some_and(|it| it.converts_from(contract, from_shape))
                && !joins_unchanged_table(catalog, spec, &due, shape_in(from, &spec.to) == Some(to_shape)),
            is_linked: spec.forward.key.is_some() || (spec.is_whole() && others.count() > 1),
            reached: Bytes::new(),
            scanned: 0,
            since: time,
            done: None,
            clashes: 0,
            failed: 0,
            samples: Vec::new(),
        });
    }
    let links = (!moves.is_empty()).then(new_table);
    catalog.table_next = next;
    if !renamed.is_empty() {
        catalog.renames.insert(name.to_owned(), renamed);
    }
    if let Some(links) = links {
        start(catalog, name, (change, to), moves, links);
    }
}

fn start(catalog: &mut Catalog, name: &str, (change, to): (ChangeId, Version), moves: Vec<StoredMove>, links: TableId) {
    let moving = RunningMoves {
        change,
        to,
        moves,
        links,
        switched: false,
        approved: false,
        paused: false,
        rate: limits::CONVERSION_RATE_DEFAULT,
    };
    stores::open_moves(catalog, name, &moving);
    catalog.moves.entry(name.to_owned()).or_default().running = Some(moving);
}

/// Sets the direction of the moves according to whether the new version is active.
fn set_direction(catalog: &mut Catalog, name: &str, switched: bool) {
    let tracks_partial_rows = catalog.has(Feature::PartialRows);
    let Some(moving) = catalog.moving_mut(name).filter(|moving| moving.switched != switched) else {
        return;
    };
    moving.switched = switched;
    moving.approved &= !tracks_partial_rows;
    for one in &mut moving.moves {
        // Rows that were omitted with an operator's approval no longer count as violations.
        (one.clashes, one.failed) = (0, 0);
        one.samples.clear();
    }
    let moving = moving.clone();
    stores::switch_moves(catalog, name, &moving);
}

fn end(catalog: &mut Catalog, name: &str) {
    renames::end(catalog, name);
    let moves = catalog.moves.get_mut(name);
    let Some((moves, moving)) = moves.and_then(|moves| moves.running.take().map(|moving| (moves, moving))) else {
        return;
    };
    let change = catalog.changes.get(&moving.change);
    let is_final = change.is_some_and(|change| change.stage == Stage::Finalized);
    if is_final {
        let names = moving.moves.iter().map(|one| one.spec.to.clone());
        let first = change.and_then(Change::upgrade).map_or(moving.to, |upgrade| upgrade.to);
        moves.first.extend(names.map(|name| (name, first)));
    } else if moves.first.is_empty() {
        catalog.moves.remove(name);
    }
    let left = moving.moves.iter().map(|one| if is_final { one.from } else { one.to });
    let left: BTreeSet<TableId> = left.chain([moving.links]).collect();
    catalog.delete_tables(name, left);
    stores::close_moves(catalog, name, &moving, is_final);
}
