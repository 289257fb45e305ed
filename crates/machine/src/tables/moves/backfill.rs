//! Backfill of the target tables of moves, at one batch per entry.

use std::fmt;

use bytes::Bytes;

use super::RunningMoves;
use crate::apply::refusal::refused;
use crate::apply::{CommandContext, DirectedMove, Tables};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, Stop, World};
use crate::tables::batch::next_rows;
use crate::tables::indexes::{RowViolation, describe_rows};
use crate::{BlockerKind, Catalog, ChangeId, Decision, Index, Misuse, StoredMove, record};

/// Moves the next rows of a table. After the switch, checks them for missing parts instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FillTable {
    pub application: String,
    /// The position of the move in its change's list of moves.
    pub number: u64,
    /// The expected backfill cursor. It ensures that a stale batch from an earlier leader has no effect.
    pub after: Bytes,
    /// The maximum number of rows to move.
    pub rows: u64,
}
record!(FillTable {
    application,
    number,
    after,
    rows
});

/// Returns the next backfill batch for an application's moves, of at most `rows` rows, if one is due.
#[must_use]
pub fn next_move(catalog: &Catalog, name: &str, rows: u64) -> Option<FillTable> {
    let moving = catalog.moving(name).filter(|moving| !moving.paused)?;
    let (number, one) = moving.moves.iter().enumerate().find(|(_, one)| one.done.is_none())?;
    Some(FillTable {
        application: name.to_owned(),
        number: number as u64,
        after: one.reached.clone(),
        rows,
    })
}

/// Returns the blockers of a change's switch that are caused by its moves.
pub(crate) fn blockers(catalog: &Catalog, change: ChangeId) -> Vec<BlockerKind> {
    let application = catalog.upgrade(change).map(|upgrade| &upgrade.application);
    let moving = application.and_then(|name| catalog.moving(name));
    let Some(moving) = moving.filter(|moving| moving.change == change) else {
        return Vec::new();
    };
    let moves = moving.moves.iter();
    moves.filter_map(|one| blocker(moving, one)).collect()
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

/// The status of a move that is incomplete or has violations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingMove {
    /// The change that the move belongs to.
    pub change: ChangeId,
    /// The source table.
    pub from: String,
    /// The target table.
    pub to: String,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The number of rows whose target key is owned by another row.
    pub clashes: u64,
    /// The number of rows that cannot be moved.
    pub failed: u64,
    /// An example of a conflicting or failed row.
    pub first: Option<RowViolation>,
}

impl PendingMove {
    /// Returns whether any rows conflict or cannot be moved.
    pub(crate) fn has_violations(&self) -> bool {
        self.clashes + self.failed > 0
    }
}

/// Describes the problem and how to fix it.
impl fmt::Display for PendingMove {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingMove { from, to, scanned, .. } = self;
        if !self.has_violations() {
            write!(
                formatter,
                "rows are being moved from table {from} to table {to}: {scanned} so far"
            )?;
            return if self.paused {
                formatter.write_str("; paused (seachange app convert APP --resume)")
            } else {
                Ok(())
            };
        }
        let clashes = describe_rows(
            self.clashes,
            "has the same target key as another row",
            "have the same target keys as other rows",
        );
        let failed = describe_rows(self.failed, "cannot be moved", "cannot be moved");
        let kinds: Vec<String> = clashes.into_iter().chain(failed).collect();
        write!(
            formatter,
            "in the move from table {from} to table {to}, {}",
            kinds.join(", and ")
        )?;
        if let Some(first) = &self.first {
            write!(formatter, " ({})", first.message())?;
        }
        formatter.write_str(": update or delete those rows")?;
        if self.failed > 0 {
            write!(
                formatter,
                ", skip the rows that cannot be moved (seachange change approve {})",
                self.change
            )?;
        }
        formatter.write_str(", or abort the change")
    }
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
        let moving = due.and_then(|_| catalog.moving(name));
        let number = usize::try_from(fill.number).unwrap_or(usize::MAX);
        let one = moving.and_then(|moving| Some((moving, moving.moves.get(number)?)));
        let Some(((moving, one), tables)) = one.zip(Tables::of(&catalog, name)) else {
            let reason =
                format!("the move batch for {name} is stale: the move has changed since the batch was proposed");
            return Ok(refused("no_filling", reason));
        };
        let found = next_rows(&*world.txn, one.from, &fill.after, fill.rows)?;
        let time = self.position.time;
        let mut context = CommandContext::writing(&tables, &*world.txn, world.converter, time, index, (index.0, 0));
        let directed = DirectedMove {
            moving,
            number,
            back: moving.switched,
        };
        let mut keys = found.rows.iter().map(|(key, _)| key);
        let visited = if moving.switched {
            keys.try_for_each(|key| context.check_stored_row(directed, key))
        } else {
            context.propagate_rows(directed, keys)
        };
        match visited {
            Ok(()) => {}
            Err(Misuse::Stop(stop)) => return Err(stop),
            // A row that cannot be moved is recorded with the move, so this error is unexpected.
            Err(Misuse::Failed(failure)) => return Err(Stop::Fault(failure.message())),
        }
        let (indexing, effects) = (context.take_indexing(), context.into_effects());
        world.converter.end_entry();
        self.commit_indexing(name, indexing, effects, world)?;
        let moves = self.catalog_mut().moves.get_mut(name);
        let moving = moves.and_then(|moves| moves.running.as_mut());
        if let Some(one) = moving.and_then(|moving| moving.moves.get_mut(number)) {
            one.scanned += found.rows.len() as u64;
            if let Some((last, _)) = found.rows.last() {
                one.reached = last.clone();
            }
            one.done = (!found.more).then_some(time);
            // Nodes compare the progress of the backfill, but not the human-readable samples.
            let mut compared = one.clone();
            compared.samples.clear();
            self.position.digest.chain(&compared.to_bytes());
        }
        Ok(Decision::Done { index })
    }
}
