//! Schema synchronization before a takeover. It copies the tables and collection rules that the source cluster has
//! gained since the migration started.

use std::collections::{BTreeMap, BTreeSet};

use client::Admin;
use client::wire::{Code, Collection, CollectionList, MigrationRequest, MigrationTableSpec, Planned};
use machine::{Catalog, ChangeId, ClusterId, Migration, Stage};

use super::plan_migration;
use crate::codes::ApiError;
use crate::documents::collections;
use crate::documents::collections::takeover::{self, Followed};
use crate::limits::REROUTE_PAUSE;
use crate::migration::remote::remote_error;
use crate::service::{Api, RequestContext};

/// Copies the source's new tables and the rules of its collections. Tables are added only to applications that are migrated as a
/// whole. The source keeps serving meanwhile, so the takeover compares both again after the fence.
pub(super) async fn sync(
    api: &Api,
    context: &RequestContext,
    source_admin: &Admin,
    cluster: ClusterId,
    excluded: &[String],
) -> Result<(), ApiError> {
    // Keep the calls on this cluster. Before a revert it has a successor, to which it would otherwise forward its own
    // changes.
    let context = &context.for_this_cluster();
    let catalog = api.fresh_catalog().await?.1;
    let whole = catalog.migrations_from(cluster).map(|(.., migration)| migration);
    let whole = whole.filter(|migration| migration.plan.whole);
    // Deduplicate by application, because several migrations can copy tables of the same application.
    let whole: BTreeMap<&String, &Migration> = whole
        .map(|migration| (&migration.plan.application, migration))
        .collect();
    for (application, migration) in whole {
        let tables = source_admin.tables(application).await.map_err(remote_error)?.tables;
        let known = migrated_tables(&catalog, cluster, application);
        let is_new = |table: &String| {
            let is_excluded = excluded.contains(application) || excluded.contains(&format!("{application}.{table}"));
            let has_target = application == collections::APPLICATION
                || catalog
                    .active_version(application)
                    .is_some_and(|local| local.manifest.table(table).is_some());
            !is_excluded && has_target && !known.contains(table.as_str())
        };
        let new: Vec<String> = tables.into_iter().map(|table| table.name).filter(is_new).collect();
        if !new.is_empty() {
            follow(api, context, migration, new).await?;
        }
    }
    sync_rules(api, context, source_admin, cluster).await
}

/// Returns the source names of the application's tables that migrations from `cluster` copy.
fn migrated_tables<'a>(catalog: &'a Catalog, cluster: ClusterId, application: &str) -> BTreeSet<&'a str> {
    let all = catalog.migrations_from(cluster).map(|(.., migration)| &migration.plan);
    let plans = all.filter(|plan| plan.application == application);
    plans
        .flat_map(|plan| plan.tables.iter().map(|table| table.from.as_str()))
        .collect()
}

async fn follow(
    api: &Api,
    context: &RequestContext,
    migration: &Migration,
    tables: Vec<String>,
) -> Result<(), ApiError> {
    let table = |from| MigrationTableSpec {
        from,
        to: None,
        program: None,
        undo: None,
        command: None,
    };
    let requested = MigrationRequest {
        from: migration.plan.from.clone(),
        application: migration.plan.application.clone(),
        tables: tables.into_iter().map(table).collect(),
        follow: true,
        events: Some(false),
        rows_per_second: Some(migration.plan.rate),
        within_ms: None,
    };
    let planned = plan_migration(api, context, context.call(requested)?).await?;
    let Planned { change } = planned.into_result().await?;
    wait_for_initial_copy(api, ChangeId(change)).await
}

/// Waits until a migration has finished its initial copy, or half of the request's hold time has passed.
async fn wait_for_initial_copy(api: &Api, id: ChangeId) -> Result<(), ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max / 2;
    loop {
        let catalog = api.cluster.catalog();
        let stage = catalog.changes.get(&id).map(|change| change.stage);
        if stage.is_some_and(|stage| stage != Stage::Preparing) {
            return Ok(());
        }
        if api.environment.clock.now() > deadline {
            let detail =
                format!("migration {id} is still copying the source cluster's new tables: retry when it has finished");
            return Err(ApiError::new(Code::ChangeRefused, detail));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}

async fn sync_rules(
    api: &Api,
    context: &RequestContext,
    source_admin: &Admin,
    cluster: ClusterId,
) -> Result<(), ApiError> {
    let catalog = api.fresh_catalog().await?.1;
    let plans = catalog.migrations_from(cluster).map(|(.., migration)| &migration.plan);
    let plans: Vec<_> = plans
        .filter(|plan| plan.follow && catalog.is_builtin_documents(&plan.application))
        .collect();
    if plans.is_empty() {
        return Ok(());
    }
    let list: CollectionList = source_admin
        .http()
        .get_json("/v1/collections")
        .await
        .map_err(remote_error)?;
    if list.collections.is_empty() {
        return Ok(());
    }
    let source = source_admin.app(collections::APPLICATION).await.map_err(remote_error)?;
    let followed = |Collection { name: from, rules }| {
        let mut tables = plans.iter().flat_map(|plan| &plan.tables);
        // Skip tables with a transform, because transformed documents may need different rules from those at the
        // source.
        let table = tables.find(|table| table.from == from && table.program.is_empty() && table.command.is_empty())?;
        let to = table.to.clone();
        Some(Followed { from, to, rules })
    };
    let followed: Vec<Followed> = list.collections.into_iter().filter_map(followed).collect();
    // If the operator selected the tables, the operator may also have set their rules, so those are not replaced.
    let is_revert = catalog.cluster.service.successor().is_some();
    let replace = is_revert || plans.iter().any(|plan| plan.whole);
    takeover::adopt_rules(api, context, &source, &followed, replace).await
}
