//! The API's view of a migration.

use client::wire::{
    MigrationEngine, MigrationOptions, MigrationSourceCounts, MigrationStatus, MigrationStreamRecord,
    MigrationTableRecord, MigrationTargetCounts, MigrationVerdict, MigrationVerdictState, to_base64,
};
use machine::log::codec::Codec;
use machine::migration::model::kafka_import::KafkaImport;
use machine::migration::model::replication::{ReplicationOptions, ReplicationVerdict, SourceState, TargetState};
use machine::{Catalog, Change, ChangeId, Index, Migration, MigrationTable, Subject, TableProgress};

use super::service::mapping;
use crate::apps::changes;

/// Returns the status of a migration, or `None` if the catalog has no migration with this id.
pub(crate) fn of(index: Index, catalog: &Catalog, id: ChangeId) -> Option<MigrationStatus> {
    let change = catalog.changes.get(&id)?;
    let Subject::Migration(migration) = &change.subject else {
        return None;
    };
    let plan = &migration.plan;
    let mut status = record(id, change, migration);
    status.index = index.0;
    status.engine = Some(MigrationEngine::Feed);
    status.reverse_since = plan.since.map(|since| since.0);
    if plan.is_for_topics() {
        status.engine = Some(MigrationEngine::Topics);
    }
    if let Some(import) = catalog.kafka_import.iter().find(|import| import.change == id) {
        let kafka = status.kafka.insert(Default::default());
        kafka.brokers.clone_from(&import.source.brokers);
        for (name, what) in &import.problems {
            match KafkaImport::group_in(name) {
                Some(group) => kafka
                    .late_groups
                    .entry(group.to_owned())
                    .or_insert_with(|| what.clone()),
                None => kafka.problems.entry(name.clone()).or_insert_with(|| what.clone()),
            };
        }
        for (name, copy) in &import.topics {
            let skipped = catalog.kafka_import_history.describe_skipped(name);
            kafka
                .skipped
                .extend(skipped.map(|offsets| (copy.source_name.clone(), offsets)));
        }
        (kafka.topics, kafka.lag_seconds) = (import.topics.len() as u64, import.lag_seconds);
        kafka.verified_topics = import
            .topics
            .values()
            .filter(|it| it.is_complete && !import.problems.contains_key(&it.source_name))
            .count() as u64;
        status.resynchronizations = import.restarts;
    }
    if let Some(replication) = catalog.replications.get(&id) {
        status.engine = Some(MigrationEngine::Journal);
        status.verdict = Some(verdict(&replication.verdict));
        status.options = Some(options(&replication.options));
        status.mapping = mapping::describe(&plan.tables, &replication.mapping);
        status.mapping_base64 = Some(to_base64(&replication.mapping.to_bytes()));
        let sources = plan.tables.iter().zip(&replication.sources);
        status.sources = sources.map(|(table, state)| source_counts(table, state)).collect();
        let targets = replication.targets.iter();
        status.targets = targets.map(|(table, state)| target_counts(table, state)).collect();
        status.resynchronizations = replication.resynchronizations;
    }
    Some(status)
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

/// Returns a status with the fields that all engines have.
fn record(id: ChangeId, change: &Change, migration: &Migration) -> MigrationStatus {
    let plan = &migration.plan;
    let tables = plan.tables.iter().zip(&migration.tables);
    let streams = plan.streams.iter().zip(&migration.streams);
    let last = change.history.last().filter(|_| change.stage.is_final());
    let mut status = MigrationStatus::new(id.0, changes::show_stage(change.stage), &plan.application);
    status.from.clone_from(&plan.from);
    status.cluster = plan.cluster.name();
    status.follow = plan.follow;
    status.whole = plan.whole;
    status.paused = migration.paused;
    status.rows_per_second = plan.rate;
    status.trouble = Some(migration.source_error.clone()).filter(|error| !error.is_empty());
    status.tables = tables.map(|(spec, progress)| table_record(spec, progress)).collect();
    status.streams = streams
        .map(|(name, progress)| MigrationStreamRecord {
            name: name.clone(),
            taken: progress.imported,
        })
        .collect();
    status.ended = last.map(|event| event.index.0);
    status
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
