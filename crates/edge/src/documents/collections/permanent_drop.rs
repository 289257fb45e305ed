//! Permanent drops. A request that is rejected has deleted nothing.
//!
//! From level 3 on, the drop is committed by one change of the manifest, and nothing is deleted before that change
//! takes effect. The change replaces the collection's rules with a marker, which hides the collection and makes the
//! module refuse writes, and sets a timer that deletes the data. A second change removes the table once the timer has
//! finished. The leader plans that change if the request does not, and sets the timer again if it was lost, as it is
//! when a takeover is reverted.
//!
//! The module of 0.2.0 has neither the marker nor the timer. At level 2 the request therefore validates the drop, deletes the data
//! and then plans the drop.

use client::wire::{AppManifest, Code, CollectionRules, CommandOutcome};
use machine::change::preview;
use machine::{Catalog, Consistency, Feature, TIMERS};
use serde_json::{Value, json};

use super::builtin::parse_config;
use super::manifest::{has, put_collection, remove_collection, unknown};
use super::service::{Changed, change, plan, require_module};
use super::{APPLICATION, HISTORY, expiry, upgrade};
use crate::apps::service::{Command, read_plan, submit};
use crate::codes::{self, ApiError};
use crate::http::cursor::Range;
use crate::limits::REROUTE_PAUSE;
use crate::service::{Api, RequestContext, Scan};

/// The JSON member in a collection's rules that marks the collection as dropped.
const MARKER: &str = "/dropped";

/// Returns whether a collection's stored rules mark it as dropped.
pub(super) fn is_marker(rules: &Value) -> bool {
    rules.get(MARKER).is_some()
}

/// Returns the collections that were dropped and whose tables still exist.
fn pending(catalog: &Catalog) -> Vec<String> {
    let active = catalog.active_version(APPLICATION);
    let contract = active.and_then(|active| catalog.contract(APPLICATION, active.manifest.version));
    // Search the text before parsing it. Every document request calls this function, and the configuration rarely has a
    // marker.
    let config = contract.filter(|contract| contract.config.contains(MARKER));
    let config = config.and_then(|contract| parse_config(&contract.config).ok());
    let marked = config.into_iter().flatten().filter(|(_, rules)| is_marker(rules));
    marked.map(|(name, _)| name).collect()
}

/// Returns whether the collection was dropped and its table still exists.
pub(crate) fn is_pending(catalog: &Catalog, name: &str) -> bool {
    pending(catalog).iter().any(|pending| pending == name)
}

pub(super) fn is_any_pending(catalog: &Catalog) -> bool {
    !pending(catalog).is_empty()
}

/// Rejects a manifest that would end a pending drop, and so leave some of the data behind.
pub(super) fn check_preserved(catalog: &Catalog, next: &AppManifest) -> Result<(), ApiError> {
    let is_ended = |name: &String| !next.config.get(name).is_some_and(is_marker);
    let ended = pending(catalog).into_iter().find(is_ended);
    ended.map_or(Ok(()), |name| Err(still_deleting(&name)))
}

fn still_deleting(name: &str) -> ApiError {
    let detail =
        format!("the dropped collection {name} is still being deleted, so the request had no effect: retry later");
    ApiError::new(Code::Unavailable, detail)
}

/// Drops a collection with its documents, versions and files.
pub(super) async fn run(api: &Api, context: &RequestContext, name: &str) -> Result<Changed, ApiError> {
    require_module(api, context).await?;
    if !api.cluster.catalog().has(Feature::DocumentsUpgrade) {
        return run_at_level_2(api, context, name).await;
    }
    let changed = change(api, context, &|manifest| mark(manifest, name)).await?;
    if changed.change.is_none() {
        return Err(unknown(name));
    }
    let done = changed.done && wait(api, context, name).await;
    Ok(Changed::new(changed.change, done))
}

fn mark(manifest: &mut AppManifest, name: &str) {
    if !has(manifest, name) {
        return;
    }
    put_collection(manifest, name, &CollectionRules::default());
    manifest.config.insert(name.to_owned(), json!({MARKER: true}));
    expiry::cancel_recomputation(manifest, name);
    let key = timer_key(name);
    let payload = json!({"collection": name, "timer": key});
    let timer = json!({"at_ms": 0, "command": "clear_dropped", "version": 1, "payload": payload});
    expiry::set_timer(manifest, &key, timer);
}

fn timer_key(name: &str) -> String {
    format!("drop/{name}")
}

/// Waits until any pending drop of the collection has finished, so that its name can be reused.
pub(super) async fn require_finished(api: &Api, context: &RequestContext, name: &str) -> Result<(), ApiError> {
    if wait(api, context, name).await {
        return Ok(());
    }
    Err(still_deleting(name))
}

/// Waits until no drop of the collection is pending. Returns `false` if that takes too long.
async fn wait(api: &Api, context: &RequestContext, name: &str) -> bool {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    let mut has_planned = false;
    loop {
        let catalog = api.cluster.catalog();
        if !is_pending(&catalog, name) {
            return true;
        }
        if api.environment.clock.now() > deadline {
            return false;
        }
        if !has_planned && let Some(manifest) = next_step(api, &catalog).await {
            // Planning here only avoids waiting for the leader's next poll, so a failure needs no retry.
            has_planned = true;
            if let Err(error) = plan(api, context, &catalog, manifest).await {
                tracing::debug!(%error, "leaving the removal of a dropped collection to the leader");
            }
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}

/// Plans the next step of the pending drops. Runs on the leader.
pub(super) async fn finish_pending(api: &Api) -> Result<(), ApiError> {
    // A new leader may still be replaying its log.
    api.cluster.fresh().await?;
    let catalog = api.cluster.catalog();
    let release = api.builtin()?.release(&catalog);
    if release.is_active(&catalog)
        && catalog.cluster.service.successor().is_none()
        && let Some(manifest) = next_step(api, &catalog).await
    {
        upgrade::propose_plan(api, release.plan(manifest)).await?;
    }
    Ok(())
}

/// Returns a manifest that advances the pending drops that have no timer, or `None` if there are none or the manifest
/// cannot be planned now. The manifest removes the empty tables, and sets a timer for each of the others. Its version
/// number makes the plan conditional on `catalog`.
async fn next_step(api: &Api, catalog: &Catalog) -> Option<AppManifest> {
    let (mut empty, mut stalled) = (Vec::new(), Vec::new());
    for name in pending(catalog) {
        // Wait for the timer to finish. A table that appears empty can still have expired rows, which only the timer
        // sees.
        if !lacks_timer(api, &name).await {
            continue;
        }
        if is_empty(api, &name, "").await && is_empty(api, HISTORY, &format!("{name}/")).await {
            empty.push(name);
        } else {
            stalled.push(name);
        }
    }
    if empty.is_empty() && stalled.is_empty() {
        return None;
    }
    let alter = |manifest: &mut AppManifest| {
        empty.iter().for_each(|name| remove_collection(manifest, name));
        stalled.iter().for_each(|name| mark(manifest, name));
    };
    let manifest = api.builtin().ok()?.next_manifest(catalog, &alter).ok()??;
    check_plan(api, catalog, manifest.clone()).ok()?;
    Some(manifest)
}

/// Returns whether the drop is known to have no timer.
async fn lacks_timer(api: &Api, name: &str) -> bool {
    let timer = api.get(APPLICATION, TIMERS, timer_key(name), Consistency::Stale).await;
    matches!(timer, Ok((_, None)))
}

/// Returns whether the table is known to have no key with the prefix.
async fn is_empty(api: &Api, table: &str, prefix: &str) -> bool {
    // Scan in reverse. The deletion starts at the first key, so a forward scan would have to skip all the tombstones.
    let scan = Scan::new(APPLICATION, table, Range::with_prefix(prefix.to_owned()), 1).reverse(true);
    let page = api.scan(scan, Consistency::Stale).await;
    page.is_ok_and(|page| page.pairs.is_empty() && !page.more)
}

/// Returns the error with which apply would reject the manifest.
fn check_plan(api: &Api, catalog: &Catalog, manifest: AppManifest) -> Result<(), ApiError> {
    let (plan, safeguards) = read_plan(api, api.builtin()?.release(catalog).plan(manifest))?;
    let checks = preview(catalog, &plan, &safeguards).checks;
    let mut refused = checks
        .iter()
        .filter(|check| check.verdict == machine::change::Verdict::Refused);
    refused.next().map_or(Ok(()), |check| {
        Err(codes::from_rejection(check.code.unwrap_or(check.name), &check.what))
    })
}

async fn run_at_level_2(api: &Api, context: &RequestContext, name: &str) -> Result<Changed, ApiError> {
    let remove = |manifest: &mut AppManifest| remove_collection(manifest, name);
    let (_, catalog) = api.fresh_catalog().await?;
    let manifest = api.builtin()?.next_manifest(&catalog, &remove)?;
    check_plan(api, &catalog, manifest.ok_or_else(|| unknown(name))?)?;
    if !clear_page(api, context, name).await? {
        return change(api, context, &remove).await;
    }
    // Data has now been deleted, so a later error must not suggest that the request had no effect.
    let finish = async {
        while clear_page(api, context, name).await? {}
        change(api, context, &remove).await
    };
    finish.await.map_err(|error| {
        let detail = format!(
            "the drop of {name} was interrupted by the error {} after some or all of its documents were deleted: repeat the \
             request to complete it",
            error.code()
        );
        ApiError::new(Code::OutcomeUnknown, detail)
    })
}

/// Deletes one page of a collection's data. Returns whether it deleted anything.
async fn clear_page(api: &Api, context: &RequestContext, name: &str) -> Result<bool, ApiError> {
    let command = Command::new(APPLICATION, "clear", json!({"collection": name}).to_string());
    let reply = submit(api, context.call(command)?).await?.into_result().await?;
    if reply.outcome == CommandOutcome::Refused {
        return Err(codes::from_documents_refusal(&reply.reply));
    }
    Ok(&*reply.reply != b"false")
}
