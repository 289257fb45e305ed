//! Migrations, which copy rows from a running source cluster and then follow its writes.
//!
//! The leader reads the source's tables and their feeds. Each batch is written to the log with the cursor from which a
//! new leader can resume. Progress is measured only by positions in the source's log, never by either cluster's clock.

mod check;
pub(crate) mod cutover;
mod events;
mod rows;
pub(crate) mod takeover;

use std::fmt;

use bytes::Bytes;

use crate::apply::refusal::refused;
use crate::change::lifecycle;
use crate::kafka::replies_of;
use crate::tables::timers::failed_timers_of;
use crate::{
    Blocker, BlockerKind, Catalog, Change, ChangeEventKind, ChangeId, ClusterId, Decision, Index, Report, RowViolation,
    Stage, Step, Subject, TimeMs, limits, record,
};

pub use events::{ImportEvents, ImportedEvent, StreamProgress};
pub(crate) use rows::ImportResult;
pub use rows::{ImportRows, ImportedRow};

/// The plan of a migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanMigration {
    /// The application, which must be installed on both clusters.
    pub application: String,
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// The source cluster's id.
    pub cluster: ClusterId,
    /// The tables, in the order in which they are copied.
    pub tables: Vec<MigrationTable>,
    /// The streams whose events are copied unchanged.
    pub streams: Vec<String>,
    /// If set, this cluster already has all rows as of this source index, and only later writes are copied.
    pub since: Option<Index>,
    /// Whether to keep replicating the source's writes after the initial copy.
    pub follow: bool,
    /// Whether the whole application is migrated. It then accepts no commands on this cluster during the migration,
    /// because their writes would be overwritten or missing at the source.
    pub whole: bool,
    /// The maximum number of rows per second.
    pub rate: u64,
    /// The time at which the migration is stopped if the initial copy has not finished.
    pub deadline: Option<TimeMs>,
}
record!(PlanMigration {
    application,
    from,
    cluster,
    tables,
    streams,
    since,
    follow,
    whole,
    rate,
    deadline
});

impl PlanMigration {
    /// Returns the streams that every application has without declaring them. A cluster lists them only after their
    /// first event.
    #[must_use]
    pub fn implicit_streams(application: &str) -> [String; 2] {
        [failed_timers_of(application), replies_of(application)]
    }
}

/// A table that a migration copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationTable {
    /// The table's name in the source cluster.
    pub from: String,
    /// The table's name in this cluster.
    pub to: String,
    /// A jq program that computes the local document from the source row's key and document. A `null` result skips the
    /// row. If empty, documents are copied unchanged.
    pub program: String,
    /// The inverse of `program`, used to replicate rows back to the source. If empty, rows can be replicated back only
    /// if they are copied unchanged.
    pub undo: String,
    /// The application command that imports each row and each later write. If empty, rows are written directly.
    pub command: String,
}
record!(MigrationTable {
    from,
    to,
    program,
    undo,
    command
});

/// A migration and its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Migration {
    pub plan: PlanMigration,
    /// Whether an operator has paused the migration.
    pub paused: bool,
    /// A human-readable error that prevents the leader from reading the source, or an empty string.
    pub source_error: String,
    /// The progress of each table, in the plan's order.
    pub tables: Vec<TableProgress>,
    /// The progress of each stream, in the plan's order.
    pub streams: Vec<StreamProgress>,
}
record!(Migration {
    plan,
    paused,
    source_error,
    tables,
    streams
});

impl Migration {
    /// Returns whether the migration needs an operator, because it is paused or stuck on a row.
    pub(crate) fn needs_operator(&self) -> bool {
        self.paused || self.tables.iter().any(|one| one.stuck.is_some())
    }

    /// Returns whether everything up to the source's index `entry` has been copied.
    #[must_use]
    pub fn has_reached(&self, entry: Index) -> bool {
        let tables = self.tables.iter().map(|one| one.reached);
        let mut all = tables.chain(self.streams.iter().map(|one| one.reached));
        all.all(|reached| reached >= Some(entry))
    }
}

/// The progress of one table in a migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableProgress {
    /// The source's cursor after the last imported row or write. Empty before the first one.
    pub cursor: String,
    /// The source index up to which the table is complete. `None` until the initial copy has finished.
    pub reached: Option<Index>,
    /// The number of rows and writes processed.
    pub read: u64,
    /// The number of rows written.
    pub written: u64,
    /// The number of rows deleted.
    pub deleted: u64,
    /// The number of rows that the program or an operator skipped.
    pub left_out: u64,
    /// A row that cannot be imported, and that blocks the following rows.
    pub stuck: Option<RowViolation>,
    /// The key of a row that an operator chose to skip when it is retried.
    pub skip: Option<Bytes>,
}
record!(TableProgress {
    cursor,
    reached,
    read,
    written,
    deleted,
    left_out,
    stuck,
    skip
});

impl TableProgress {
    fn since(entry: Option<Index>) -> TableProgress {
        TableProgress {
            // This is the feed cursor syntax for a log index.
            cursor: entry.map(|entry| format!("e{entry}")).unwrap_or_default(),
            reached: entry,
            ..TableProgress::default()
        }
    }
}

/// An entry that pauses, resumes or throttles a migration, or reports its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlMigration {
    /// The migration.
    pub change: ChangeId,
    /// The new paused state, if it changes. Resuming also retries a row that could not be imported.
    pub paused: Option<bool>,
    /// The new limit in rows per second, if it changes.
    pub rate: Option<u64>,
    /// Whether to skip a row that cannot be imported.
    pub skip: bool,
    /// An error that prevents the leader from reading the source. `None` leaves the recorded error unchanged.
    pub source_error: Option<String>,
}
record!(ControlMigration {
    change,
    paused,
    rate,
    skip,
    source_error
});

/// Plans a migration, or rejects it.
pub(crate) fn plan(catalog: &mut Catalog, at: (Index, TimeMs), plan: PlanMigration) -> Decision {
    if let Err(reason) = check::check(catalog, &plan) {
        return refused("migration_invalid", reason);
    }
    let what = ChangeEventKind::MigrationPlanned {
        application: plan.application.clone(),
        cluster: plan.cluster,
    };
    let migration = Migration {
        paused: false,
        source_error: String::new(),
        tables: vec![TableProgress::since(plan.since); plan.tables.len()],
        streams: vec![StreamProgress::default(); plan.streams.len()],
        plan,
    };
    let id = lifecycle::begin(catalog, at, Subject::Migration(migration), what, "");
    settle(catalog, id, at);
    Decision::Planned(id)
}

/// Updates a running migration, or rejects the request.
pub(crate) fn control(catalog: &mut Catalog, index: Index, request: ControlMigration) -> Decision {
    let Some(migration) = catalog.migration_mut(request.change) else {
        return refused(
            "unknown_change",
            format!("migration {} is not in progress", request.change),
        );
    };
    let ControlMigration {
        paused,
        rate,
        skip,
        source_error,
        ..
    } = request;
    if rate == Some(0) {
        return refused(
            "migration_invalid",
            "the rate must be at least 1 row per second; to stop temporarily, pause the migration",
        );
    }
    if let Some(source_error) = source_error {
        migration.source_error = source_error;
        let end = migration.source_error.floor_char_boundary(limits::REASON_BYTES_MAX);
        migration.source_error.truncate(end);
    }
    let continues = skip || paused == Some(false);
    migration.paused = paused.unwrap_or(migration.paused && !skip);
    migration.plan.rate = rate.unwrap_or(migration.plan.rate);
    for one in migration.tables.iter_mut().filter(|_| continues) {
        let stuck = one.stuck.take();
        one.skip = stuck.filter(|_| skip).map(|row| row.key).or(one.skip.take());
    }
    Decision::Done { index }
}

/// Performs a step of a running migration.
pub(super) fn perform_step(catalog: &mut Catalog, id: ChangeId, step: Step) -> Result<ChangeEventKind, Decision> {
    match step {
        Step::Abort => {
            let cluster = catalog.migration_mut(id).map(|migration| migration.plan.cluster);
            if let Some((takeover, _)) = catalog.takeover().filter(|(_, one)| Some(one.plan.cluster) == cluster) {
                let reason = format!("takeover {takeover} depends on this migration: abort that change first");
                return Err(refused("step_refused", reason));
            }
            lifecycle::end(catalog, id, Stage::Aborted);
            Ok(ChangeEventKind::MigrationStopped)
        }
        Step::Switch | Step::Approve | Step::Finalize | Step::Revert | Step::Confirm => Err(refused(
            "step_refused",
            format!("migration {id} does not support that step: stop it, or let it continue"),
        )),
    }
}

/// Ends all migrations from `cluster`.
pub(crate) fn end_from(catalog: &mut Catalog, cluster: ClusterId, at: (Index, TimeMs)) {
    let ended: Vec<ChangeId> = catalog.migrations_from(cluster).map(|(id, ..)| id).collect();
    for migration in ended {
        catalog.record_event(migration, at, ChangeEventKind::MigrationStopped);
        lifecycle::end(catalog, migration, Stage::Finalized);
    }
}

/// Once the initial copy is complete, finalizes the migration or, if it follows the source, marks it as ready.
fn settle(catalog: &mut Catalog, id: ChangeId, at: (Index, TimeMs)) {
    let Some((_, change, migration)) = catalog.migrations().find(|(one, ..)| *one == id) else {
        return;
    };
    if !migration.has_reached(Index(0)) || change.stage != Stage::Preparing {
        return;
    }
    let (follows, rows) = (
        migration.plan.follow,
        migration.tables.iter().map(|one| one.written).sum(),
    );
    catalog.record_event(id, at, ChangeEventKind::MigrationComplete { rows, follows });
    if follows {
        if let Some(change) = catalog.changes.get_mut(&id) {
            change.stage = Stage::Ready;
        }
    } else {
        lifecycle::end(catalog, id, Stage::Finalized)
    }
}

/// Returns the migration's blockers.
pub(super) fn report(change: &Change, migration: &Migration) -> Report {
    let since = change.history.last().map_or(TimeMs(0), |event| event.time);
    let tables = migration.plan.tables.iter().zip(&migration.tables);
    let ahead = tables.filter(|(_, one)| one.reached.is_none() || one.stuck.is_some());
    let blocker = |(spec, one): (&MigrationTable, &TableProgress)| Blocker {
        node: None,
        since,
        kind: BlockerKind::Arrival {
            pending: PendingImport {
                table: spec.to.clone(),
                read: one.read,
                paused: migration.paused,
                source_error: migration.source_error.clone(),
                stuck: one.stuck.clone(),
            },
        },
    };
    Report {
        blockers: if change.stage.is_final() {
            Vec::new()
        } else {
            ahead.map(blocker).collect()
        },
        due: None,
    }
}

/// The status of a table whose copy is incomplete or stuck.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingImport {
    /// The table's name in this cluster.
    pub table: String,
    /// The number of rows and writes processed.
    pub read: u64,
    /// Whether an operator has paused the migration.
    pub paused: bool,
    /// The error that prevents the leader from reading the source, or an empty string.
    pub source_error: String,
    /// A row that cannot be imported.
    pub stuck: Option<RowViolation>,
}

/// Describes the status and any remedy.
impl fmt::Display for PendingImport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingImport {
            table,
            read,
            paused,
            source_error,
            stuck,
        } = self;
        match stuck {
            Some(row) => write!(
                formatter,
                "a row cannot be imported into table {table} ({}): fix the cause and resume (seachange migrate \
                 resume), or skip the row (--skip)",
                row.message()
            ),
            None if *paused => write!(formatter, "table {table} is paused after {read} rows"),
            None if !source_error.is_empty() => {
                write!(
                    formatter,
                    "{read} rows of table {table} have been copied: {source_error}"
                )
            }
            None => write!(formatter, "{read} rows of table {table} have been copied"),
        }
    }
}

impl Catalog {
    /// Returns the running migrations.
    pub fn migrations(&self) -> impl Iterator<Item = (ChangeId, &Change, &Migration)> {
        let running = self.changes.iter().filter(|(_, change)| !change.stage.is_final());
        running.filter_map(|(id, change)| match &change.subject {
            Subject::Migration(migration) => Some((*id, change, migration)),
            Subject::Application(_)
            | Subject::Level(_)
            | Subject::Members(_)
            | Subject::Takeover(_)
            | Subject::Security(_) => None,
        })
    }

    /// Returns the applications that are being migrated as a whole, each with its change. They accept no commands on
    /// this cluster until the migration ends.
    pub(crate) fn importing_applications(&self) -> impl Iterator<Item = (&str, ChangeId)> {
        let whole = self.migrations().filter(|(.., migration)| migration.plan.whole);
        whole.map(|(id, _, migration)| (migration.plan.application.as_str(), id))
    }

    fn migration_mut(&mut self, id: ChangeId) -> Option<&mut Migration> {
        let change = self.changes.get_mut(&id).filter(|change| !change.stage.is_final())?;
        match &mut change.subject {
            Subject::Migration(migration) => Some(migration),
            Subject::Application(_)
            | Subject::Level(_)
            | Subject::Members(_)
            | Subject::Takeover(_)
            | Subject::Security(_) => None,
        }
    }
}
