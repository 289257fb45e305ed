//! Moves, which populate a version's tables from the tables of the previous version.
//!
//! A version declares its moves ([`spec`]). Each target is a new table, even if it reuses a name, and is backfilled
//! before the switch (`backfill.rs`). Meanwhile, each command of the active version also copies its writes to the
//! targets ([`crate::apply`]). After the switch, writes are copied from the targets back to the sources until the
//! change is finalized. The source tables are then emptied.

mod backfill;
mod fields;
pub(crate) mod links;
pub(crate) mod partial;
mod spec;
mod untracked;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::indexes::{RowViolation, ViolationDelta};
use super::json;
use crate::{ApplicationVersion, Catalog, ChangeId, Feature, Shape, Stage, TableId, TimeMs, Version, limits, record};

pub(crate) use backfill::blockers;
pub use backfill::{FillTable, PendingMove, next_move};
pub(crate) use fields::{NotAnObject, with_fields_of};
pub use spec::{Direction, MoveProgram, TableMove};
pub(crate) use spec::{check, check_due, planned};

/// The state of an application's moves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Moves {
    /// The moves of the running change.
    pub running: Option<RunningMoves>,
    /// For each table name that a move has reassigned, the first version in which it refers to the current table.
    pub first: BTreeMap<String, Version>,
}
record!(Moves { running, first });

/// The moves of one change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningMoves {
    pub change: ChangeId,
    /// The change's new version.
    pub to: Version,
    /// Each move, in the order in which the version declares them.
    pub moves: Vec<StoredMove>,
    /// The table that records the source of each target row, for moves that change keys (`links.rs`).
    pub links: TableId,
    /// Whether the new version is active, so that its writes are copied back to the source tables.
    pub switched: bool,
    /// Before the switch, whether rows that cannot be moved are left out. After it, whether a revert may restore
    /// partial rows.
    pub approved: bool,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The maximum backfill rate, in rows per second.
    pub rate: u64,
}
record!(RunningMoves {
    change,
    to,
    moves,
    links,
    switched,
    approved,
    paused,
    rate
});

/// The replicated state of a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMove {
    /// The move's declaration.
    pub spec: TableMove,
    /// The source table.
    pub from: TableId,
    /// The shape in which the previous version reads the source rows.
    pub from_shape: Shape,
    /// The target table.
    pub to: TableId,
    /// The shape of the target rows.
    pub to_shape: Shape,
    /// Whether the new version's `migrate` converts between the two shapes. If so, the move's programs see both sides
    /// in the newer shape.
    pub is_converted: bool,
    /// Whether two rows can map to the same target key, so that the owner of each key must be recorded.
    pub is_linked: bool,
    /// The backfill cursor. All rows up to this key have been moved, as have all rows written since the backfill began.
    pub reached: Bytes,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// The log time at which the backfill began.
    pub since: TimeMs,
    /// The log time at which the backfill completed.
    pub done: Option<TimeMs>,
    /// The number of rows whose target key is owned by another row.
    pub clashes: u64,
    /// Before the switch, the number of rows that cannot be moved. After the switch, the number of split rows whose
    /// part in this move's target table is missing.
    pub failed: u64,
    /// Examples of conflicting and failed rows.
    pub samples: Vec<RowViolation>,
}
record!(StoredMove {
    spec,
    from,
    from_shape,
    to,
    to_shape,
    is_converted,
    is_linked,
    reached,
    scanned,
    since,
    done,
    clashes,
    failed,
    samples
});

/// The source or the target of a move.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Side<'m> {
    pub(crate) name: &'m str,
    pub(crate) id: TableId,
    pub(crate) shape: Shape,
}

impl StoredMove {
    /// Returns the source and the target of the move. They are swapped if `back` is set.
    pub(crate) fn sides(&self, back: bool) -> (Side<'_>, Side<'_>) {
        let from = Side {
            name: &self.spec.from,
            id: self.from,
            shape: self.from_shape,
        };
        let to = Side {
            name: &self.spec.to,
            id: self.to,
            shape: self.to_shape,
        };
        if back { (to, from) } else { (from, to) }
    }

    /// Returns the programs for the forward direction, or for the reverse direction if `back` is set.
    pub(crate) fn direction(&self, back: bool) -> &Direction {
        if back { &self.spec.back } else { &self.spec.forward }
    }

    pub(crate) fn merge(&mut self, delta: ViolationDelta) {
        delta.apply_to(&mut self.clashes, &mut self.failed, &mut self.samples);
    }
}

impl RunningMoves {
    /// Returns whether `table` is the source of any move in the given direction.
    pub(crate) fn is_source(&self, table: TableId, back: bool) -> bool {
        self.moves.iter().any(|one| one.sides(back).0.id == table)
    }

    /// Returns the previous version's name for a source table.
    pub(crate) fn name_before(&self, table: TableId) -> Option<&str> {
        let one = self.moves.iter().find(|one| one.from == table)?;
        Some(&one.spec.from)
    }

    /// Returns the table that `name` will refer to after the switch.
    fn target(&self, name: &str) -> Option<TableId> {
        self.moves.iter().find(|one| one.spec.to == name).map(|one| one.to)
    }

    /// Returns whether `table` is the target of any move.
    pub(crate) fn is_target(&self, table: TableId) -> bool {
        self.moves.iter().any(|one| one.to == table)
    }

    /// Returns a field of `document` that no move from its table copies in the given direction.
    pub(crate) fn dropped_field(
        &self,
        number: usize,
        back: bool,
        document: Option<&[u8]>,
    ) -> Result<Option<String>, NotAnObject> {
        let source = |one: &StoredMove| one.sides(back).0.id;
        let Some((document, from)) = document.zip(self.moves.get(number).map(source)) else {
            return Ok(None);
        };
        let (mut taken, mut retained) = (Vec::new(), None);
        for one in self.moves.iter().filter(|one| source(one) == from) {
            match &one.direction(back).document {
                Some(MoveProgram::Pick { fields }) => taken.extend(fields.iter().cloned()),
                Some(MoveProgram::Keep { fields }) => retained = Some(fields),
                _ => return Ok(None),
            }
        }
        let rest = with_fields_of(Some(document), None, &taken, true)?;
        let rest = match retained {
            Some(fields) => with_fields_of(None, Some(&rest), fields, true)?,
            None => rest,
        };
        Ok(json::first_name(&rest))
    }

    /// Returns whether rows of the two moves conflict if they have the same target key.
    pub(crate) fn clash(&self, one: usize, other: usize) -> bool {
        let whole = |number: usize| Some(self.moves.get(number)?).filter(|one| one.spec.is_whole());
        let both = whole(one).zip(whole(other));
        one == other || both.is_some_and(|(one, other)| one.to == other.to)
    }
}

impl Catalog {
    /// Returns the moves of an application's running change, before its switch or while it can be reverted.
    #[must_use]
    pub fn moving(&self, application: &str) -> Option<&RunningMoves> {
        self.moves.get(application)?.running.as_ref()
    }

    /// Resolves a table name for the active version, the version that a revert would restore, or the upcoming version.
    pub(crate) fn table_of(&self, application: &str, version: Version, table: &str) -> Option<TableId> {
        let running = self.running_change(application);
        let other = running.and_then(|(_, change, upgrade)| match change.stage {
            Stage::Switched if upgrade.from == Some(version) => upgrade.tables_before.get(table).copied(),
            Stage::Preparing | Stage::Ready if upgrade.to == version => self.moving(application)?.target(table),
            _ => None,
        });
        let now = || self.applications.get(application)?.tables.get(table).copied();
        other.or_else(now).or_else(|| self.retained_table(application, table))
    }

    /// Returns the target table of that name, if the upcoming version moves rows into it.
    pub(crate) fn moved_to(&self, application: &str, table: &str) -> Option<TableId> {
        self.moving(application)
            .filter(|moving| !moving.switched)?
            .target(table)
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
    let running = catalog.running_change(name);
    let running = running.map(|(id, change, upgrade)| (id, change.stage, upgrade.from, upgrade.to));
    let known = catalog.moving(name).map(|moving| moving.change);
    let continues = |id: ChangeId, stage: Stage| known == Some(id) && matches!(stage, Stage::Ready | Stage::Switched);
    match running {
        Some((id, stage, ..)) if continues(id, stage) => set_direction(catalog, name, stage == Stage::Switched),
        _ if known.is_some() => end(catalog, name),
        _ => {}
    }
    if let Some((id, Stage::Ready, Some(from), to)) = running
        && catalog.moving(name).is_none()
    {
        begin(catalog, name, time, id, from, to);
    }
}

/// Returns the declared moves that apply to an upgrade from version `from`.
pub(crate) fn due<'c>(catalog: &'c Catalog, name: &str, from: Version, moves: &'c [TableMove]) -> Vec<&'c TableMove> {
    let before = catalog
        .applications
        .get(name)
        .and_then(|known| known.versions.get(&from));
    let has = |table: &str| before.is_some_and(|before| before.manifest.table(table).is_some());
    let due = moves.iter().filter(|one| one.since > from && has(&one.from));
    due.collect()
}

fn begin(catalog: &mut Catalog, name: &str, time: TimeMs, change: ChangeId, from: Version, to: Version) {
    let Some(application) = catalog.applications.get(name) else {
        return;
    };
    let declared = catalog.contract(name, to).map_or(&[][..], |contract| &contract.moves);
    let due = due(catalog, name, from, declared);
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
    let mut moves = Vec::new();
    for spec in &due {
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
            is_converted: is_converted(&application.versions, to, &spec.to, from_shape),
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
    if moves.is_empty() {
        return;
    }
    let links = new_table();
    catalog.table_next = next;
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
    catalog.moves.entry(name.to_owned()).or_default().running = Some(moving);
}

/// Returns whether a version's `migrate` converts between `shape` and the version's own, different shape of `table`.
fn is_converted(versions: &BTreeMap<Version, ApplicationVersion>, version: Version, table: &str, shape: Shape) -> bool {
    let table = versions.get(&version).and_then(|version| version.manifest.table(table));
    table.is_some_and(|table| table.shape != shape && table.converts.contains(&shape))
}

/// Sets the direction of the moves according to whether the new version is active.
fn set_direction(catalog: &mut Catalog, name: &str, switched: bool) {
    let tracks_partial_rows = catalog.has(Feature::PartialRows);
    let moves = catalog.moves.get_mut(name);
    let Some(moving) = moves
        .and_then(|moves| moves.running.as_mut())
        .filter(|moving| moving.switched != switched)
    else {
        return;
    };
    moving.switched = switched;
    moving.approved &= !tracks_partial_rows;
    for one in &mut moving.moves {
        // Rows that were omitted with an operator's approval no longer count as violations.
        (one.clashes, one.failed) = (0, 0);
        one.samples.clear();
    }
}

fn end(catalog: &mut Catalog, name: &str) {
    let moves = catalog.moves.get_mut(name);
    let Some((moves, moving)) = moves.and_then(|moves| moves.running.take().map(|moving| (moves, moving))) else {
        return;
    };
    let change = catalog.changes.get(&moving.change);
    let is_final = change.is_some_and(|change| change.stage == Stage::Finalized);
    if is_final {
        let names = moving.moves.iter().map(|one| one.spec.to.clone());
        moves.first.extend(names.map(|name| (name, moving.to)));
    } else if moves.first.is_empty() {
        catalog.moves.remove(name);
    }
    let left = moving.moves.iter().map(|one| if is_final { one.from } else { one.to });
    let left: BTreeSet<TableId> = left.chain([moving.links]).collect();
    if let Some(retained) = catalog.retained_tables.get_mut(name) {
        retained.retain(|_, id| !left.contains(id));
    }
    catalog.retained_tables.retain(|_, retained| !retained.is_empty());
    if let Some(feeds) = catalog.feeds.get_mut(name) {
        feeds.retain(|id, _| !left.contains(id));
    }
    catalog.feeds.retain(|_, feeds| !feeds.is_empty());
    catalog.indexes.entry(name.to_owned()).or_default().dropped.extend(left);
}
