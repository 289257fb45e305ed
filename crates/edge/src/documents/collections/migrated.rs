//! Collections that a migration creates, and drops again after the source cluster has dropped them.
//!
//! The configuration has a marker for each collection that a migration created. A collection is dropped only if it has
//! that marker, still has the rules that it was created with, and is empty.

use client::wire::{AppManifest, Code, CollectionRules, IndexSpec};
use machine::limits::CONTRACT_BYTES_MAX;
use machine::migration::model::replication::Replication;
use machine::{Catalog, ChangeId, Consistency, Digest, MigrationTable, Stage, Subject};
use serde_json::{Value, json};

use super::manifest::{exists, has, put_collection, remove_collection};
use super::service::{change, find};
use super::{APPLICATION, permanent_drop, upgrade};
use crate::codes::ApiError;
use crate::http::cursor::Range;
use crate::limits::REROUTE_PAUSE;
use crate::service::{Api, RequestContext, Scan};
use crate::tables::spec;

/// Returns the key of a collection's marker in the configuration.
pub(super) fn marker_key(name: &str) -> String {
    format!("/migrated/{name}")
}

/// Returns a short digest of a collection's rules, which the manifest stores in two places.
fn fingerprint(config: Option<&Value>, indexes: &[IndexSpec]) -> String {
    let index = |index: &IndexSpec| {
        let fields = index.fields.iter().map(|field| field.trim_start_matches('/'));
        json!([index.name, index.unique, fields.collect::<Vec<_>>()]).to_string()
    };
    let mut indexes: Vec<String> = indexes.iter().map(index).collect();
    indexes.sort();
    let digest = Digest::of(json!([config, indexes]).to_string().as_bytes());
    digest.to_string().chars().take(16).collect()
}

/// Creates a collection for a migration, unless it exists.
pub(crate) async fn create(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
) -> Result<(), ApiError> {
    if find(api, name).await? {
        return Ok(());
    }
    permanent_drop::require_finished(api, context, name).await?;
    let (index, _) = api.fresh_catalog().await?;
    let add = |manifest: &mut AppManifest| {
        if has(manifest, name) {
            return;
        }
        put_collection(manifest, name, rules);
        let table = manifest.tables.iter().find(|table| table.name == name);
        let rules = fingerprint(manifest.config.get(name), table.map_or(&[][..], |table| &table.indexes));
        manifest.config.insert(marker_key(name), json!([index.0, rules]));
        // Rules take precedence over markers. A collection without a marker is never dropped automatically.
        if serde_json::to_vec(&manifest.config).is_ok_and(|config| config.len() > CONTRACT_BYTES_MAX / 2) {
            manifest.config.remove(&marker_key(name));
        }
    };
    if change(api, context, &add).await?.done {
        return Ok(());
    }
    let detail = format!("collection {name} is still being created, so no migration was started: retry after a delay");
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Returns whether a migration created the collection before migration `id` was planned, and its rules are unchanged.
fn is_as_created(catalog: &Catalog, name: &str, id: ChangeId) -> bool {
    let config = catalog.active_config(APPLICATION);
    let Some(marker) = config.get(&marker_key(name)) else {
        return false;
    };
    let active = catalog.active_version(APPLICATION);
    let contract = active.and_then(|active| catalog.contract(APPLICATION, active.manifest.version));
    let indexes = spec::show_indexes(contract).remove(name).unwrap_or_default();
    marker[0].as_u64().is_some_and(|created| created < id.0) && marker[1] == fingerprint(config.get(name), &indexes)
}

/// Returns the collections that a migration would leave empty and unchanged. `is_dropped` returns whether the source
/// lacks the table at a position in the plan.
pub(crate) fn obsolete(
    catalog: &Catalog,
    id: ChangeId,
    tables: &[MigrationTable],
    is_dropped: impl Fn(usize) -> bool,
) -> Vec<String> {
    let Some(replication) = catalog.replications.get(&id) else {
        return Vec::new();
    };
    let targets = |position: usize| replication.mapping.targets_of(&tables[position], position);
    let (dropped, remaining): (Vec<_>, Vec<_>) = (0..tables.len()).partition(|position| is_dropped(*position));
    let mut names: Vec<String> = dropped.into_iter().flat_map(targets).collect();
    names.sort();
    names.dedup();
    names.retain(|name| {
        remaining.iter().all(|position| !targets(*position).contains(name))
            && has_no_local_rows(replication, name)
            && exists(catalog, name)
            && is_as_created(catalog, name, id)
    });
    names
}

fn has_no_local_rows(replication: &Replication, name: &str) -> bool {
    let target = replication.targets.get(name);
    target.is_some_and(|target| target.audit.is_none() && target.target_only.rows == 0)
}

async fn is_empty(api: &Api, name: &str) -> Result<bool, ApiError> {
    let scan = Scan::new(APPLICATION, name, Range::with_prefix(String::new()), 1);
    let page = api.scan(scan, Consistency::Linearizable).await?;
    Ok(page.pairs.is_empty() && !page.more)
}

/// Waits until a running migration has deleted the documents of these collections, and then drops them.
pub(crate) async fn drop_when_empty(api: &Api, context: &RequestContext, names: &[String]) -> Result<(), ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max / 2;
    let unfinished = |name: &String| {
        let detail = format!("collection {name} was dropped at the source, and is still being dropped here: retry");
        ApiError::new(Code::ChangeRefused, detail)
    };
    for name in names {
        while !is_empty(api, name).await? {
            if api.environment.clock.now() > deadline {
                return Err(unfinished(name));
            }
            api.environment.sleep(REROUTE_PAUSE).await;
        }
        let remove = |manifest: &mut AppManifest| remove_collection(manifest, name);
        if !change(api, context, &remove).await?.done {
            return Err(unfinished(name));
        }
    }
    Ok(())
}

/// Returns the collections to drop because the latest migration has completed, and found that its source lacks them.
pub(super) fn pending(catalog: &Catalog) -> Vec<String> {
    let mut all = catalog.replications.iter().rev();
    let latest = all.find_map(|(id, replication)| {
        let change = catalog.changes.get(id)?;
        let Subject::Migration(migration) = &change.subject else {
            return None;
        };
        (migration.plan.application == APPLICATION).then_some((*id, change.stage, &migration.plan, replication))
    });
    match latest {
        Some((id, Stage::Finalized, plan, replication)) if !plan.follow && catalog.serves() => {
            let is_dropped = |position: usize| {
                let source = replication.sources.get(position);
                source.is_some_and(|source| source.since.is_none())
            };
            obsolete(catalog, id, &plan.tables, is_dropped)
        }
        _ => Vec::new(),
    }
}

/// Drops the [pending] collections. One that has received documents since then loses its marker instead. Runs on the
/// leader.
pub(super) async fn drop_pending(api: &Api) -> Result<(), ApiError> {
    // A new leader may still be replaying its log.
    api.cluster.fresh().await?;
    let catalog = api.cluster.catalog();
    let release = api.builtin()?.release(&catalog);
    if !release.is_active(&catalog) || catalog.running_change(APPLICATION).is_some() {
        return Ok(());
    }
    let mut collections = Vec::new();
    for name in pending(&catalog) {
        collections.push((is_empty(api, &name).await?, name));
    }
    let alter = |manifest: &mut AppManifest| {
        for (is_empty, name) in &collections {
            manifest.config.remove(&marker_key(name));
            if *is_empty {
                remove_collection(manifest, name);
            }
        }
    };
    match api.builtin()?.next_manifest(&catalog, &alter)? {
        Some(manifest) => upgrade::propose_plan(api, release.plan(manifest)).await,
        None => Ok(()),
    }
}
