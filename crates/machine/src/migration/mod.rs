//! Migrations, which copy rows from a running source cluster and then follow its writes.
//!
//! The leader reads the source's tables and their feeds. Each batch is written to the log with the cursor from which a
//! new leader can resume. Progress is measured only by positions in the source's log, never by either cluster's clock.

mod addresses;
mod check;
pub(crate) mod cutover;
mod events;
mod gaps;
pub mod journal;
pub mod kafka_import;
mod mapping;
pub mod model;
mod observations;
pub mod registry;
mod replication;
mod rows;
pub(crate) mod takeover;
pub mod topics;

use crate::change::lifecycle;
use crate::{
    Blocker, BlockerKind, Catalog, Change, ChangeEventKind, ChangeId, ClusterId, Decision, Index, Report, Stage, Step,
    Subject, TimeMs, limits, refused,
};
use model::import::{
    ControlMigration, Migration, MigrationTable, PendingImport, PlanMigration, StreamProgress, TableProgress,
};

/// The problem of a migration whose source has another log history than before.
pub const RECOVERED_SOURCE: &str = "the source has been recovered, and may have lost rows that were already copied; to make \
                                    this cluster match it, run `seachange migrate resume ID --accept-restored-source`";

/// Plans a migration, or rejects it.
pub(crate) fn plan(catalog: &mut Catalog, at: (Index, TimeMs), plan: PlanMigration) -> Decision {
    if let Err(reason) = check::check(catalog, &plan) {
        return refused("migration_invalid", reason);
    }
    Decision::Planned(begin(catalog, at, plan))
}

/// Creates the change for a valid plan.
fn begin(catalog: &mut Catalog, at: (Index, TimeMs), plan: PlanMigration) -> ChangeId {
    let what = ChangeEventKind::MigrationPlanned {
        application: plan.application.clone(),
        cluster: plan.cluster,
    };
    // This cluster follows the source again, so the source may accept writes.
    let is_independent = !catalog.cluster.service.predecessors.contains(&plan.cluster);
    if plan.whole && is_independent && catalog.serves() && catalog.has(crate::Feature::JournaledTimers) {
        catalog.lineage.relatives.remove(&plan.cluster);
    }
    let migration = Migration {
        paused: false,
        source_error: String::new(),
        tables: vec![TableProgress::since(plan.since); plan.tables.len()],
        streams: vec![StreamProgress::default(); plan.streams.len()],
        plan,
    };
    let id = lifecycle::begin(catalog, at, Subject::Migration(migration), what, "");
    settle(catalog, id, at);
    id
}

/// Updates a running migration, or rejects the request.
pub(crate) fn control(catalog: &mut Catalog, index: Index, request: ControlMigration) -> Decision {
    let Some(migration) = catalog.migration_mut(request.change) else {
        let reason = format!("migration {} is not in progress", request.change);
        return refused("unknown_change", reason);
    };
    let ControlMigration { paused, rate, skip, .. } = request;
    if rate == Some(0) {
        let reason = "the rate must be at least 1 row per second; to stop temporarily, pause the migration";
        return refused("migration_invalid", reason);
    }
    if let Some(source_error) = request.source_error {
        migration.source_error = source_error;
        let end = migration.source_error.floor_char_boundary(limits::REASON_BYTES_MAX);
        migration.source_error.truncate(end);
    }
    let continues = skip || paused == Some(false);
    migration.paused = paused.unwrap_or(migration.paused && !skip);
    migration.plan.rate = rate.unwrap_or(migration.plan.rate);
    if continues {
        catalog.retry_stuck_rows(request.change, skip);
    }
    Decision::Done { index }
}

/// Performs a step of a running migration.
pub(super) fn perform_step(
    catalog: &mut Catalog,
    time: TimeMs,
    id: ChangeId,
    step: Step,
) -> Result<ChangeEventKind, Decision> {
    match step {
        Step::Abort => {
            let cluster = catalog.migration_mut(id).map(|migration| migration.plan.cluster);
            if let Some((takeover, _)) = catalog.takeover().filter(|(_, one)| Some(one.plan.cluster) == cluster) {
                let reason = format!("takeover {takeover} depends on this migration: abort that change first");
                return Err(refused("step_refused", reason));
            }
            if let Some(plan) = catalog.running_migration(id).map(|it| it.plan.clone()) {
                catalog.pause_keys_after_stop(&plan, time);
                catalog.watch_stopped_source(id, &plan);
            }
            kafka_import::release_copies(catalog, id);
            lifecycle::end(catalog, id, Stage::Aborted);
            Ok(ChangeEventKind::MigrationStopped)
        }
        // Only a migration from Kafka switches, which these two steps require.
        Step::Finalize => {
            catalog.kafka_import_history.commits = None;
            lifecycle::end(catalog, id, Stage::Finalized);
            Ok(ChangeEventKind::MigrationFinalized)
        }
        Step::Revert => Err(refused(
            "step_refused",
            "a migration from Kafka cannot be reverted, because it never writes to its source. You can point the \
             clients at the source again, but it lacks the records and offsets that were written here since the switch",
        )),
        Step::Switch | Step::Approve | Step::Confirm => Err(refused(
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
    let records = migration
        .streams
        .iter()
        .filter(|_| migration.plan.is_from_kafka())
        .map(|one| one.imported);
    let (follows, rows) = (
        migration.plan.follow,
        migration.tables.iter().map(|one| one.written).chain(records).sum(),
    );
    catalog.record_event(id, at, ChangeEventKind::MigrationComplete { rows, follows });
    if !follows {
        lifecycle::end(catalog, id, Stage::Finalized);
    } else if let Some(change) = catalog.changes.get_mut(&id) {
        change.stage = Stage::Ready;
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
    if change.stage.is_final() || change.stage == Stage::Switched {
        return Report::default();
    }
    let mut blockers: Vec<Blocker> = ahead.map(blocker).collect();
    let is_following = change.stage == Stage::Ready && !migration.paused && migration.source_error.is_empty();
    if blockers.is_empty() && !is_following {
        let kind = BlockerKind::Source {
            cluster: migration.plan.cluster,
            paused: migration.paused,
            error: migration.source_error.clone(),
        };
        blockers.push(Blocker {
            node: None,
            since,
            kind,
        });
    }
    Report { blockers, due: None }
}

impl Catalog {
    /// Unblocks a migration, so that its stuck rows are retried, or skipped if `skip` is set.
    fn retry_stuck_rows(&mut self, id: ChangeId, skip: bool) {
        let is_verified = self.replications.contains_key(&id);
        let tables = self.migration_mut(id).into_iter().flat_map(|it| &mut it.tables);
        let mut rows = Vec::new();
        for (position, table) in tables.enumerate() {
            match table.stuck.take() {
                Some(row) if is_verified => rows.push((position, row.key)),
                Some(row) if skip => table.skip = Some(row.key),
                Some(_) | None => {}
            }
        }
        // Several rows of one source entry may have to be skipped, so a verified migration has a set of them.
        for (position, key) in rows {
            match self.replications.get_mut(&id) {
                Some(state) if skip => drop(state.skips.insert((position as u64, key))),
                Some(state) => state.sources[position].retried += 1,
                None => {}
            }
        }
    }

    fn running_migration(&self, id: ChangeId) -> Option<&Migration> {
        let (.., migration) = self.migrations().find(|(running, ..)| *running == id)?;
        Some(migration)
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
