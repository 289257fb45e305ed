//! Unblocks a migration that violates a unique index which the source cluster has removed.
//!
//! A takeover copies the source's rules, but it requires all rows first. The leader therefore removes such an index as soon
//! as it blocks a row, and then resumes the migration. Both steps follow from the catalog, so any leader can continue.

use std::collections::BTreeMap;
use std::time::Duration;

use client::wire::{AppManifest, Code, CollectionList, IndexSpec};
use client::{Admin, Error, Options};
use environment::{Instant, timeout};
use machine::{Body, Catalog, ChangeId, ControlMigration, MigrationTable, PlanMigration};

use super::manifest::rules_of;
use super::{APPLICATION, next_version, takeover, upgrade};
use crate::codes::ApiError;
use crate::compat::violated_index;
use crate::limits::OTHER_CLUSTER_TIME_MAX;
use crate::service::Api;

/// Delay after a check that could not unblock a migration.
const RECHECK_DELAY: Duration = Duration::from_secs(5);

/// A migration that is blocked by a unique index of a collection whose rules a takeover would replace.
struct Blocked<'c> {
    id: ChangeId,
    plan: &'c PlanMigration,
    table: &'c MigrationTable,
    index: &'c str,
}

/// The leader's earlier attempts to unblock migrations.
#[derive(Default)]
pub(super) struct RemovedIndexes {
    next_check: Instant,
    /// The [`next_version`] at which each migration was last resumed. Another retry with the same rules would fail again.
    resumed: BTreeMap<ChangeId, u32>,
}

impl RemovedIndexes {
    /// Takes the next step for a blocked migration, if this node is the leader.
    pub(super) async fn follow(&mut self, api: &Api) {
        let is_due = api.environment.clock.now() >= self.next_check;
        if !is_due || blocked(&api.cluster.catalog()).is_empty() || !upgrade::is_leader(api) {
            return;
        }
        match timeout(&api.environment, api.limits.request_time_max, self.step(api)).await {
            Ok(Ok(true)) => return,
            Ok(Err(error)) => tracing::debug!(%error, "cannot follow the source's unique indexes; retrying"),
            Ok(Ok(false)) | Err(_) => {}
        }
        self.next_check = api.environment.clock.now() + RECHECK_DELAY;
    }

    /// Returns whether a step was taken, or a change of the collections is still in progress.
    async fn step(&mut self, api: &Api) -> Result<bool, ApiError> {
        // A new leader may still be replaying its log.
        api.cluster.fresh().await?;
        let catalog = api.cluster.catalog();
        if catalog.running_change(APPLICATION).is_some() {
            return Ok(true);
        }
        let version = next_version(&catalog);
        self.resumed.retain(|_, resumed| *resumed == version);
        for blocked in blocked(&catalog) {
            let indexes = rules_of(api, &catalog, &blocked.table.to)?.unwrap_or_default().indexes;
            match indexes.iter().find(|index| index.unique && index.name == blocked.index) {
                Some(index) => {
                    if is_removed_at_source(api, &blocked, index).await? {
                        return remove(api, &catalog, &blocked).await;
                    }
                }
                None if self.resumed.contains_key(&blocked.id) => {}
                None => {
                    upgrade::commit(api, resume(blocked.id)).await?;
                    self.resumed.insert(blocked.id, version);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

fn blocked(catalog: &Catalog) -> Vec<Blocked<'_>> {
    let mut found = Vec::new();
    for (id, _, migration) in catalog.migrations() {
        let plan = &migration.plan;
        if !plan.follow || migration.paused || !catalog.is_builtin_documents(&plan.application) {
            continue;
        }
        let is_reverse = catalog.cluster.service.successor().map(|fence| fence.to) == Some(plan.cluster);
        let mut plans = catalog.migrations_from(plan.cluster).map(|(.., other)| &other.plan);
        if !is_reverse && !plans.any(|other| other.whole && other.follow && other.application == APPLICATION) {
            continue;
        }
        for (position, (table, progress)) in plan.tables.iter().zip(&migration.tables).enumerate() {
            if let Some(index) = progress.stuck.as_ref().and_then(|row| violated_index(&row.reason))
                && takeover::copies_unchanged(catalog, id, position, table)
            {
                found.push(Blocked { id, plan, table, index });
            }
        }
    }
    found
}

/// Returns whether the source has the collection, but no unique index on the fields of `index`.
async fn is_removed_at_source(api: &Api, blocked: &Blocked<'_>, index: &IndexSpec) -> Result<bool, ApiError> {
    let request = async {
        let options = Options::new(&blocked.plan.from).named("another cluster");
        let source = Admin::new(api.environment.clone(), options.deadline(OTHER_CLUSTER_TIME_MAX))?.here();
        let list: CollectionList = source.http().get_json("/v1/collections").await?;
        Ok::<_, Error>((source.status().await?.cluster, list))
    };
    let unavailable = |error: Error| ApiError::new(Code::Unavailable, error.to_string());
    let (cluster, list) = request.await.map_err(unavailable)?;
    let is_equivalent = |other: &IndexSpec| other.unique && other.fields == index.fields;
    let collection = list.collections.iter().find(|it| it.name == blocked.table.from);
    let is_removed = collection.is_some_and(|it| !it.rules.indexes.iter().any(is_equivalent));
    Ok(is_removed && cluster == blocked.plan.cluster.name())
}

/// Plans the removal of the index, and returns whether that was possible. Apply refuses the plan if `catalog` is outdated.
async fn remove(api: &Api, catalog: &Catalog, blocked: &Blocked<'_>) -> Result<bool, ApiError> {
    let (collection, index) = (&blocked.table.to, blocked.index);
    let alter = |manifest: &mut AppManifest| {
        for table in manifest.tables.iter_mut().filter(|table| table.name == *collection) {
            table.indexes.retain(|known| known.name != index);
        }
    };
    let release = api.builtin()?.release(catalog);
    let manifest = api.builtin()?.next_manifest(catalog, &alter)?;
    let Some(manifest) = manifest.filter(|_| release.is_active(catalog)) else {
        return Ok(false);
    };
    upgrade::propose_plan(api, release.plan(manifest)).await?;
    tracing::info!(%collection, index, "removing a unique index that the migration's source no longer has");
    Ok(true)
}

fn resume(change: ChangeId) -> Body {
    Body::ControlMigration(ControlMigration {
        change,
        paused: Some(false),
        rate: None,
        skip: false,
        source_error: None,
    })
}
