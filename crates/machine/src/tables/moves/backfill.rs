//! Backfill of the target tables of moves, at one batch per entry.

use std::collections::BTreeMap;

use crate::command::move_groups::DirectedMove;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath, unexpected_failure};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::tables::batch::{Prefetched, RowBatch, next_rows};
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::tables::model::remainders::rows::RECORD;
use crate::tables::remainders::{Contents, stores};
use crate::tables::steps;
use crate::{
    BlockerKind, Catalog, ChangeId, Decision, FillTable, Index, Misuse, MoveProgram, PendingMove, RunningMoves,
    StateError, StateRead, Stop, StoredMove, refused,
};

/// Returns the next backfill batch for an application's moves or steps, of at most `rows` rows, if one is due.
#[must_use]
pub fn next_move(catalog: &Catalog, name: &str, rows: u64) -> Option<FillTable> {
    next_of_moves(catalog, name, rows).or_else(|| steps::next_batch(catalog, name, rows))
}

fn next_of_moves(catalog: &Catalog, name: &str, rows: u64) -> Option<FillTable> {
    let moving = catalog.moving(name).filter(|moving| !moving.paused)?;
    let (number, one) = moving.moves.iter().enumerate().find(|(_, one)| one.done.is_none())?;
    Some(FillTable {
        application: name.to_owned(),
        number: number as u64,
        after: one.reached.clone(),
        rows,
    })
}

/// Returns the blockers of a change's switch that are caused by its moves and steps.
pub(crate) fn blockers(catalog: &Catalog, change: ChangeId) -> Vec<BlockerKind> {
    let application = catalog.upgrade(change).map(|upgrade| &upgrade.application);
    let moving = application.and_then(|name| catalog.moving(name));
    let Some(moving) = moving.filter(|moving| moving.change == change) else {
        return steps::blockers(catalog, change);
    };
    let moves = moving.moves.iter();
    moves
        .filter_map(|one| blocker(moving, one))
        .chain(steps::blockers(catalog, change))
        .collect()
}

fn blocker(moving: &RunningMoves, one: &StoredMove) -> Option<BlockerKind> {
    let ahead = PendingMove {
        change: moving.change,
        from: one.spec.from.clone(),
        to: one.spec.to.clone(),
        scanned: one.scanned,
        paused: moving.paused,
        clashes: one.clashes,
        failed: if moving.approved { 0 } else { one.failed },
        first: one.samples.first().cloned(),
    };
    (one.done.is_none() || ahead.has_violations()).then_some(BlockerKind::Moved { pending: ahead })
}

/// Restarts the backfills that may have dropped a repeated field before [`crate::Feature::RepeatedFields`] was enabled.
pub(crate) fn rescan_picked_fields(catalog: &mut Catalog) {
    for (name, moves) in catalog.moves.iter_mut() {
        let Some(moving) = moves.running.as_mut().filter(|it| !it.switched) else {
            continue;
        };
        let picks = |one: &StoredMove| matches!(one.spec.forward.document, Some(MoveProgram::Pick { .. }));
        let sources = Vec::from_iter(moving.moves.iter().filter(|it| picks(it)).map(|it| it.from));
        for one in moving.moves.iter_mut().filter(|it| sources.contains(&it.from)) {
            one.reached.clear();
            (one.scanned, one.done, moving.approved) = (0, None, false);
            // The first move of each source counts its discarded values again.
            if let Some(discards) = catalog.discards.get_mut(name).filter(|it| it.change == moving.change) {
                discards.tables.remove(&one.spec.from);
            }
        }
    }
}

/// Returns the next groups to restore to a move's target table, if this is the last move into that table.
fn next_groups(
    catalog: &Catalog,
    state: &dyn StateRead,
    fill: &FillTable,
    one: &StoredMove,
) -> Result<RowBatch, StateError> {
    let moves = catalog.moving(&fill.application).into_iter().flat_map(|it| &it.moves);
    let is_last = moves.filter(|it| it.to == one.to && it.done.is_none()).count() == 1;
    let store = (catalog.stores(&fill.application).iter()).find(|store| is_last && store.target() == Some(one.to));
    let Some((store, Contents::Moved { restored, .. })) = store.map(|store| (store.id, &store.contents)) else {
        return Ok(RowBatch::default());
    };
    next_rows(state, store, (&restored[..]).max(&[RECORD]), fill.rows)
}

/// Processes a batch of rows, followed by a batch of groups if all rows fit into the entry. Returns the number of
/// processed rows.
fn visit<'a>(
    path: &mut WritePath<'a>,
    directed: DirectedMove<'a>,
    rows: &RowBatch,
    groups: &RowBatch,
) -> Result<usize, Misuse> {
    let mut keys = rows.rows.iter().map(|(key, _)| key);
    if directed.back {
        keys.try_for_each(|key| path.moves().check_stored_row(directed, key))?;
    } else {
        path.move_stored_rows(directed, &mut keys)?;
    }
    if keys.len() == 0 {
        (groups.rows.iter()).try_for_each(|(key, _)| path.restore_orphan(directed, key))?;
    }
    Ok(rows.rows.len() - keys.len())
}

impl Machine {
    /// Moves the next batch of a table's rows. Refuses a batch that is not the one due.
    pub(crate) fn fill_table(
        &mut self,
        index: Index,
        fill: &FillTable,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let name = &fill.application;
        let catalog = self.catalog.clone();
        let due = next_move(&catalog, name, fill.rows).filter(|due| due == fill);
        let stepping = catalog
            .backfilled_steps(name)
            .filter(|_| due.is_some() && fill.number >= crate::limits::MOVES_MAX as u64);
        if let Some((tables, running)) = Tables::of(&catalog, name).zip(stepping) {
            return self.fill_steps(index, fill, (&tables, running), world);
        }
        self.fill_move(index, fill, due.and_then(|_| catalog.moving(name)), world)
    }

    /// Updates the catalog with the failures and conflicts that a set of writes has added to the moves, or resolved.
    pub(crate) fn record_move_violations(&mut self, name: &str, deltas: BTreeMap<usize, ViolationDelta>) {
        for (number, delta) in deltas {
            let moving = self.catalog_mut().moving_mut(name);
            if let Some(one) = moving.and_then(|moving| moving.moves.get_mut(number)) {
                one.merge(delta);
            }
        }
    }

    /// `moving` is `None` if the batch is not due.
    fn fill_move(
        &mut self,
        index: Index,
        fill: &FillTable,
        moving: Option<&RunningMoves>,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (name, catalog) = (&fill.application, self.catalog.clone());
        let number = usize::try_from(fill.number).unwrap_or(usize::MAX);
        let one = moving.and_then(|moving| Some((moving, moving.moves.get(number)?)));
        let Some(((moving, one), tables)) = one.zip(Tables::of(&catalog, name)) else {
            let reason =
                format!("the move batch for {name} is stale: the move has changed since the batch was proposed");
            return Ok(refused("no_filling", reason));
        };
        let mut found = self.scan_batch(
            (moving.links, fill.number),
            &*world.txn,
            one.from,
            &fill.after,
            fill.rows,
        )?;
        let groups = (!found.more).then(|| next_groups(&catalog, &*world.txn, fill, one));
        let groups = groups.transpose()?.unwrap_or_default();
        let time = self.position.time;
        let state = Prefetched {
            state: &*world.txn,
            table: one.from,
            batch: &found,
        };
        let origin = WriteOrigin::of_entry(WriteCause::MoveBackfill, index);
        let mut path = WritePath::new(&origin, &tables, &state, world.converter, time);
        let directed = DirectedMove {
            moving,
            number,
            back: moving.switched,
        };
        let visited = visit(&mut path, directed, &found, &groups).map_err(unexpected_failure)?;
        let mut writes = path.finish_batch()?;
        world.converter.end_entry();
        found.more |= visited < found.rows.len();
        found.rows.truncate(visited);
        self.commit(&mut writes, &origin, &tables, world.txn)?;
        if !directed.back && directed.is_first_of_source() {
            self.count_discards(name, one.from, &found, world)?;
        }
        if let Some((last, _)) = groups.rows.last().filter(|_| !found.more) {
            stores::advance(self.catalog_mut(), name, one.to, last);
        }
        let moving = self.catalog_mut().moving_mut(name);
        if let Some(one) = moving.and_then(|moving| moving.moves.get_mut(number)) {
            one.scanned += found.rows.len() as u64;
            if let Some((last, _)) = found.rows.last() {
                one.reached = last.clone();
            }
            one.done = (!found.more && !groups.more).then_some(time);
            // Nodes compare the progress of the backfill, but not the human-readable samples.
            let mut compared = one.clone();
            compared.samples.clear();
            self.position.digest.chain(&compared.to_bytes());
        }
        self.catalog_mut().forget_ended_scans();
        Ok(Decision::Done { index })
    }
}
