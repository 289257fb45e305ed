//! The API's view of a migration.

use client::wire::{
    MigrationDetails, MigrationEngine, MigrationOptions, MigrationRecord, MigrationSourceCounts, MigrationStreamRecord,
    MigrationTableRecord, MigrationTargetCounts, MigrationVerdict, MigrationVerdictState, to_base64,
};
use machine::log::codec::Codec;
use machine::migration::model::replication::{ReplicationOptions, ReplicationVerdict, SourceState, TargetState};
use machine::{Catalog, Change, ChangeId, Index, Migration, MigrationTable, Subject, TableProgress};

use super::service::mapping;
use crate::apps::changes;

/// Returns the details of a migration, or `None` if the catalog has no migration with this id.
pub(crate) fn of(index: Index, catalog: &Catalog, id: ChangeId) -> Option<MigrationDetails> {
    let change = catalog.changes.get(&id)?;
    let Subject::Migration(migration) = &change.subject else {
        return None;
    };
    let plan = &migration.plan;
    let mut details = MigrationDetails::new(index.0, record(id, change, migration));
    details.reverse_since = plan.since.map(|since| since.0);
    if plan.is_for_topics() {
        details.engine = MigrationEngine::Topics;
    }
    if let Some(replication) = catalog.replications.get(&id) {
        details.engine = MigrationEngine::Journal;
        details.verdict = Some(verdict(&replication.verdict));
        details.options = Some(options(&replication.options));
        details.mapping = mapping::describe(&plan.tables, &replication.mapping);
        details.mapping_base64 = Some(to_base64(&replication.mapping.to_bytes()));
        let sources = plan.tables.iter().zip(&replication.sources);
        details.sources = sources.map(|(table, state)| source_counts(table, state)).collect();
        let targets = replication.targets.iter();
        details.targets = targets.map(|(table, state)| target_counts(table, state)).collect();
        details.resynchronizations = replication.resynchronizations;
    }
    Some(details)
}

fn verdict(verdict: &ReplicationVerdict) -> MigrationVerdict {
    let mut shown = MigrationVerdict::default();
    (shown.state, shown.index, shown.tables) = match verdict {
        ReplicationVerdict::Pending => (MigrationVerdictState::Pending, None, Vec::new()),
        ReplicationVerdict::Equal { index } => (MigrationVerdictState::Equal, Some(index.0), Vec::new()),
        ReplicationVerdict::Different { index, tables } => {
            (MigrationVerdictState::Different, Some(index.0), tables.clone())
        }
    };
    shown
}

fn options(options: &ReplicationOptions) -> MigrationOptions {
    let mut shown = MigrationOptions::default();
    shown.overwrite = options.overwrite;
    shown.accept_restored_source = options.accept_restored_source;
    shown.concurrency = options.concurrency.max(1);
    shown.page_size = Some(options.page_size).filter(|size| *size > 0);
    shown.mirrors_source = options.mirrors_source;
    shown
}

fn source_counts(table: &MigrationTable, state: &SourceState) -> MigrationSourceCounts {
    let mut counts = MigrationSourceCounts::default();
    counts.table.clone_from(&table.from);
    counts.rows = state.consumed.rows;
    // A table without a target is read only for lookups, so no filter has rejected its rows.
    counts.filtered = if table.to.is_empty() { 0 } else { state.filtered };
    counts.skipped = state.skipped;
    counts.untraced = state.untraced;
    counts.transformed = state.transformed;
    counts.retried = state.retried;
    counts
}

fn target_counts(table: &str, state: &TargetState) -> MigrationTargetCounts {
    let mut counts = MigrationTargetCounts::default();
    counts.table = table.to_owned();
    counts.rows = state.produced.rows;
    counts.target_only = state.target_only.rows;
    counts
}

pub(super) fn record(id: ChangeId, change: &Change, migration: &Migration) -> MigrationRecord {
    let plan = &migration.plan;
    let tables = plan.tables.iter().zip(&migration.tables);
    let streams = plan.streams.iter().zip(&migration.streams);
    let last = change.history.last().filter(|_| change.stage.is_final());
    MigrationRecord {
        id: id.0,
        stage: changes::show_stage(change.stage),
        application: plan.application.clone(),
        from: plan.from.clone(),
        cluster: plan.cluster.name(),
        follow: plan.follow,
        whole: plan.whole,
        paused: migration.paused,
        rows_per_second: plan.rate,
        trouble: Some(migration.source_error.clone()).filter(|error| !error.is_empty()),
        tables: tables.map(|(spec, progress)| table_record(spec, progress)).collect(),
        streams: streams
            .map(|(name, progress)| MigrationStreamRecord {
                name: name.clone(),
                taken: progress.imported,
            })
            .collect(),
        ended: last.map(|event| event.index.0),
    }
}

fn table_record(spec: &MigrationTable, progress: &TableProgress) -> MigrationTableRecord {
    MigrationTableRecord {
        from: spec.from.clone(),
        to: spec.to.clone(),
        program: Some(spec.program.clone()).filter(|program| !program.is_empty()),
        undo: Some(spec.undo.clone()).filter(|program| !program.is_empty()),
        command: Some(spec.command.clone()).filter(|command| !command.is_empty()),
        read: progress.read,
        written: progress.written,
        deleted: progress.deleted,
        left_out: progress.left_out,
        reached: progress.reached.map(|index| index.0),
        stuck: progress.stuck.as_ref().map(machine::RowViolation::message),
    }
}
