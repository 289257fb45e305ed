//! Turns a request to follow the successor into the continuation of a reverse migration that runs moves backward.

use client::wire::{MappingSpec, MigrationPlan};
use machine::migration::model::replication::{Replicate, Replication, ReplicationOptions};
use machine::{Catalog, ChangeId, PlanMigration, Subject};

use super::engine::Source;
use crate::codes::ApiError;
use crate::migration::remote::remote_error;

pub(super) enum Reverse {
    Running(ChangeId),
    /// The entry that continues a stopped migration.
    Stopped(Box<Replicate>),
}

/// Returns the reverse migration to continue, if the request specifies no tables, programs or mapping.
pub(super) async fn find(
    catalog: &Catalog,
    source: &Source,
    requested: &MigrationPlan,
) -> Result<Option<Reverse>, ApiError> {
    let is_plain =
        requested.tables.is_empty() && requested.program.is_none() && requested.mapping == MappingSpec::default();
    let Some(reverse) = candidate(catalog, source, requested).filter(|_| is_plain && requested.follow) else {
        return Ok(None);
    };
    let (own, journals) = (
        catalog.cluster.id.name(),
        source.admin.journals().await.map_err(remote_error)?.journals,
    );
    let is_recorded = journals
        .iter()
        .any(|it| it.application == requested.application && it.readers.contains(&own));
    Ok(is_recorded.then_some(reverse))
}

/// Returns a reverse migration for the clusters' active versions. A stopped one has priority.
fn candidate(catalog: &Catalog, source: &Source, requested: &MigrationPlan) -> Option<Reverse> {
    let own = catalog.active_version(&requested.application)?.manifest.version;
    let (mut seen, mut running) = (Vec::new(), None);
    for (id, stage, plan, state) in catalog.backward_migrations(source.layout.cluster, &requested.application) {
        let is_current = match state.versions {
            Some(versions) => versions == (source.layout.version, own),
            None => state.options.local_version == Some(own),
        };
        if !is_current || seen.contains(&&plan.tables) || is_replaced(catalog, id, plan) {
            continue;
        }
        if stage.is_final() {
            return Some(Reverse::Stopped(Box::new(continuation(plan, state, requested))));
        }
        seen.push(&plan.tables);
        running.get_or_insert(id);
    }
    running.map(Reverse::Running)
}

/// Returns whether an ordinary migration has since followed the same tables, and has run the moves itself.
fn is_replaced(catalog: &Catalog, id: ChangeId, reverse: &PlanMigration) -> bool {
    let later = catalog
        .replications
        .range(id..)
        .filter(|(_, state)| state.mapping.moves_backward);
    later.filter_map(|(id, _)| catalog.changes.get(id)).any(|change| {
        matches!(&change.subject, Subject::Migration(other) if other.plan.since.is_none()
            && other.plan.follow
            && other.plan.application == reverse.application
            && other.plan.tables.iter().any(|table| reverse.tables.contains(table)))
    })
}

fn continuation(plan: &PlanMigration, state: &Replication, requested: &MigrationPlan) -> Replicate {
    Replicate::Plan {
        plan: PlanMigration {
            from: requested.from.clone(),
            rate: requested.rows_per_second.unwrap_or(plan.rate),
            ..plan.clone()
        },
        options: ReplicationOptions {
            accept_restored_source: requested.accept_restored_source,
            concurrency: requested.concurrency.unwrap_or(state.options.concurrency),
            page_size: requested.page_size.unwrap_or(state.options.page_size),
            ..state.options.clone()
        },
        mapping: state.mapping.clone(),
    }
}
