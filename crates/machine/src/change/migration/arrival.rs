//! Imports rows and writes from the source cluster, one batch per entry. Each row is written as a command would write
//! it, so indexes, feeds and moves are updated.

use bytes::Bytes;

use super::{Arrived, MigrationTable, settle};
use crate::apply::{Author, CommandContext, Tables, ended};
use crate::codec::Codec;
use crate::machine::{Machine, Stop, World};
use crate::refusal::refused;
use crate::{
    CallOutcome, ChangeId, Decision, Index, Misuse, Outcome, Reply, RequestView, Shape, TRANSFORM, TimeMs, Trap,
    Unconverted, Unfit, record,
};

/// The command name that a table's feed reports for imported rows.
const MIGRATE: &str = "migrate";

/// An entry that imports the next batch of one table's rows and writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeRows {
    /// The migration.
    pub change: ChangeId,
    /// The table's position in the plan.
    pub table: u64,
    /// The cursor that the table must have reached. This makes an outdated batch from a former leader a no-op.
    pub after: String,
    /// The rows, in the source's order.
    pub rows: Vec<ArrivedRow>,
    /// The cursor after the whole batch, including any source positions that yielded no row.
    pub next: String,
    /// The source index up to which the table is complete after this batch, if the initial copy has finished.
    pub reached: Option<Index>,
}
record!(TakeRows {
    change,
    table,
    after,
    rows,
    next,
    reached
});

/// A row of the source cluster, either from the initial copy or as written by a later command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArrivedRow {
    /// The source's cursor after this row.
    pub cursor: String,
    pub key: Bytes,
    /// The document's shape.
    pub shape: Shape,
    /// The document, or `None` if the row was deleted.
    pub document: Option<Bytes>,
    /// The row's expiry time, if it has one.
    pub until: Option<TimeMs>,
}
record!(ArrivedRow {
    cursor,
    key,
    shape,
    document,
    until
});

/// The result of importing one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Taken {
    Written,
    Deleted,
    /// The program produced no document for the row, or an operator skipped it.
    LeftOut,
    /// The local row was already identical.
    Same,
}

/// Returns the message for an outcome that did not import its row.
fn why_not(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Applied(reply) | Outcome::Refused(reply) => String::from_utf8_lossy(reply).into_owned(),
        Outcome::Failed(failure) => failure.to_string(),
        Outcome::SessionExpired => "its session has expired".to_owned(),
    }
}

/// Builds the record of a row that cannot be imported, with a truncated reason.
fn unfit(key: &Bytes, why: String) -> Unfit {
    Unfit {
        key: key.clone(),
        like: None,
        why: Unconverted::new(Bytes::new(), why).why,
    }
}

impl Machine {
    /// Checks that all code needed to import the migration's rows is available, before any row is written.
    pub(crate) fn require_code_for(&self, id: ChangeId, world: &mut World<'_>) -> Result<(), Stop> {
        let Some((.., migration)) = self.catalog.migrations().find(|(one, ..)| *one == id) else {
            return Ok(());
        };
        self.require_code_of(&migration.plan.application, world)?;
        let has_programs = migration.plan.tables.iter().any(|table| !table.program.is_empty());
        let transform = self.catalog.in_force(TRANSFORM).filter(|_| has_programs);
        let ready = transform.map(|version| world.applications.ready(&version.manifest, &version.code));
        ready.transpose().map(drop).map_err(Stop::from)
    }

    /// Imports a batch of rows, and stops at the first one that fails.
    pub(crate) fn take_rows(
        &mut self,
        index: Index,
        asked: &TakeRows,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let catalog = self.catalog.clone();
        let migration = catalog.migrations().find(|(id, ..)| *id == asked.change);
        let place = usize::try_from(asked.table).unwrap_or(usize::MAX);
        let is_next = |one: &&Arrived| one.cursor == asked.after && one.stuck.is_none();
        let found = migration
            .filter(|(.., migration)| !migration.paused)
            .and_then(|(.., migration)| {
                let one = migration.tables.get(place).filter(is_next)?;
                let tables = Tables::of(&catalog, &migration.plan.application)?;
                Some((migration.plan.tables.get(place)?, one, tables))
            });
        let Some((spec, one, tables)) = found else {
            let reason = format!(
                "these rows are not what migration {} takes next: something came in between",
                asked.change
            );
            return Ok(refused("no_filling", reason));
        };
        let mut one = one.clone();
        self.trail.clear();
        for (place, row) in asked.rows.iter().enumerate() {
            let taken = match one.skip.take_if(|key| *key == row.key) {
                Some(_) => Ok(Taken::LeftOut),
                None => self.take_row((index, place), (&tables, spec), row, world)?,
            };
            match taken {
                Ok(Taken::Written) => one.written += 1,
                Ok(Taken::Deleted) => one.deleted += 1,
                Ok(Taken::LeftOut) => one.left_out += 1,
                Ok(Taken::Same) => {}
                Err(why) => {
                    one.stuck = Some(unfit(&row.key, why));
                    break;
                }
            }
            one.read += 1;
            one.cursor.clone_from(&row.cursor);
        }
        world.applications.end_entry();
        world.converter.end_entry();
        if self.rehearsing
            && let Some(rehearser) = world.rehearser.as_deref_mut()
        {
            rehearser.end_entry();
        }
        if one.stuck.is_none() {
            one.cursor.clone_from(&asked.next);
            one.reached = asked.reached.or(one.reached);
            one.skip = one.skip.filter(|_| asked.reached.is_none());
        }
        self.position.digest.chain(&self.trail);
        // The progress is part of the digest that the nodes compare. The human-readable reason is not.
        let mut said = one.clone();
        if let Some(row) = &mut said.stuck {
            row.why.clear();
        }
        self.position.digest.chain(&said.to_bytes());
        self.keep_arrived((asked.change, place), one, index);
        Ok(Decision::Done { index })
    }

    /// Stores a table's progress.
    fn keep_arrived(&mut self, (change, place): (ChangeId, usize), one: Arrived, index: Index) {
        let time = self.position.time;
        let catalog = self.catalog_mut();
        if let Some(migration) = catalog.migration_mut(change) {
            migration.trouble.clear();
            if let Some(stored) = migration.tables.get_mut(place) {
                *stored = one;
            }
        }
        settle(catalog, change, (index, time));
    }

    /// Imports one row. The inner error is the reason why it cannot be imported.
    fn take_row(
        &mut self,
        (index, place): (Index, usize),
        (tables, spec): (&Tables<'_>, &MigrationTable),
        row: &ArrivedRow,
        world: &mut World<'_>,
    ) -> Result<Result<Taken, String>, Stop> {
        if !spec.command.is_empty() {
            return self.send_row((index, place), (tables, spec), row, world);
        }
        let seed = (index.0, place as u64);
        let read = &*world.txn;
        let mut context = CommandContext::writing(tables, read, world.converter, self.position.time, index, seed);
        let (taken, mut outcome) = match context.arrive(spec, row) {
            Ok(taken) => (taken, CallOutcome::Done(Bytes::new())),
            Err(misuse) => (Taken::Same, CallOutcome::Trapped(Trap::Misuse(misuse))),
        };
        context.index(&mut outcome);
        let (indexing, mut effects) = (context.take_indexing(), context.into_effects());
        match ended(outcome, true)? {
            Outcome::Applied(_) => {
                let command = MIGRATE;
                let author = Author { index, place, command };
                self.take_effects((&mut effects, indexing), tables, &author, world.txn)?;
                Ok(Ok(taken))
            }
            outcome => Ok(Err(why_not(&outcome))),
        }
    }

    /// Imports one row by sending it to the application as a command. The inner error is the reason why the command did
    /// not succeed.
    fn send_row(
        &mut self,
        (index, place): (Index, usize),
        (tables, spec): (&Tables<'_>, &MigrationTable),
        row: &ArrivedRow,
        world: &mut World<'_>,
    ) -> Result<Result<Taken, String>, Stop> {
        let read = &*world.txn;
        let seed = (index.0, place as u64);
        let mut context = CommandContext::writing(tables, read, world.converter, self.position.time, index, seed);
        let payload = match context.payload_of(spec, row) {
            Ok(Some(payload)) => payload,
            Ok(None) => return Ok(Ok(Taken::LeftOut)),
            Err(Misuse::Stop(stop)) => return Err(stop),
            Err(Misuse::Failed(failure)) => return Ok(Err(failure.to_string())),
        };
        let request = RequestView {
            caller: None,
            claim: None,
            application: &tables.version.manifest.application,
            command: &spec.command,
            version: 1,
            payload: &payload,
        };
        let outcome = self.run(index, place, &request, world)?.kept(&self.catalog);
        let reply = Reply { index, outcome };
        reply.compared(&self.catalog, &mut self.trail);
        Ok(match reply.outcome {
            Outcome::Applied(_) => Ok(Taken::Written),
            outcome => Err(why_not(&outcome)),
        })
    }
}
