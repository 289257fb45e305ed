//! The automatic upgrade of the built-in `documents` module when the cluster reaches level 3.
//!
//! The upgrade is an ordinary change that the leader proposes. Its version number makes it conditional: apply refuses it if
//! another change of the collections came first. It replaces only the module of 0.2.0, so binaries of different releases never
//! undo each other's upgrade.
//!
//! The same task completes [permanent drops](super::permanent_drop), drops the collections that a
//! [migration](super::migrated) has found to be obsolete, and [removes indexes](super::removed_index) that block one.

use std::time::Duration;

use client::wire::{ChangePlan, Code};
use environment::timeout;
use machine::limits::MODULE_CHUNK_BYTES;
use machine::{Body, Catalog, Decision, Feature, ModuleChunk};

use super::removed_index::RemovedIndexes;
use super::{APPLICATION, migrated, permanent_drop};
use crate::apps::service::{plan_entry, read_plan};
use crate::codes::{self, ApiError};
use crate::service::Api;
use crate::service::embedded::Documents;

/// Interval at which a node checks whether the upgrade is due.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum delay between upgrade attempts, which back off because each attempt adds entries to the log.
const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// Starts the task that upgrades the module. It ends when the node stops.
pub(crate) fn start(api: &Api) {
    let task = api.clone();
    api.environment.spawn_restarting("documents-upgrade", move || {
        let task = task.clone();
        async move {
            if let Some(documents) = &task.documents {
                task.stopping.unless_triggered(run(&task, documents)).await;
            }
        }
    });
}

async fn run(api: &Api, documents: &Documents) {
    let mut delay = POLL_INTERVAL;
    let mut removed_indexes = RemovedIndexes::default();
    loop {
        api.environment.sleep(delay).await;
        if !is_due(documents, &api.cluster.catalog()) || !is_leader(api) {
            delay = POLL_INTERVAL;
            finish_drops(api).await;
            removed_indexes.follow(api).await;
            continue;
        }
        delay = (delay * 2).min(BACKOFF_MAX);
        match timeout(&api.environment, api.limits.request_time_max, propose(api, documents)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot upgrade the documents module; retrying")
            }
            Err(_) => tracing::warn!("the upgrade of the documents module timed out; retrying"),
        }
    }
}

async fn finish_drops(api: &Api) {
    let catalog = api.cluster.catalog();
    let is_permanent = permanent_drop::is_any_pending(&catalog);
    if (!is_permanent && migrated::pending(&catalog).is_empty()) || !is_leader(api) {
        return;
    }
    let finishing = async {
        if is_permanent {
            permanent_drop::finish_pending(api).await
        } else {
            migrated::drop_pending(api).await
        }
    };
    if let Ok(Err(error)) = timeout(&api.environment, api.limits.request_time_max, finishing).await {
        tracing::debug!(%error, "cannot complete the drop of a collection; retrying");
    }
}

pub(super) fn is_leader(api: &Api) -> bool {
    let status = api.cluster.status();
    status.leader == Some(status.node) && status.parked.is_none()
}

fn is_due(documents: &Documents, catalog: &Catalog) -> bool {
    catalog.has(Feature::DocumentsUpgrade)
        && documents.level_2.is_active(catalog)
        && documents.check_origin(catalog).is_ok()
        && catalog.running_change(APPLICATION).is_none()
        && catalog.cluster.service.successor().is_none()
}

/// Uploads the module and plans the change, unless current state shows that the upgrade is no longer due.
async fn propose(api: &Api, documents: &Documents) -> Result<(), ApiError> {
    // A new leader may still be replaying its log.
    api.cluster.fresh().await?;
    if !is_due(documents, &api.cluster.catalog()) {
        return Ok(());
    }
    let release = &documents.current;
    for at in (0..release.module.len()).step_by(MODULE_CHUNK_BYTES) {
        let chunk = ModuleChunk {
            module: release.digest,
            bytes_total: release.module.len() as u64,
            at: at as u64,
            bytes: release
                .module
                .slice(at..release.module.len().min(at + MODULE_CHUNK_BYTES)),
        };
        commit(api, Body::ModuleChunk(chunk)).await?;
    }
    let catalog = api.cluster.catalog();
    if !is_due(documents, &catalog) {
        return Ok(());
    }
    let Some(manifest) = documents.next_manifest(&catalog, &|_| ())? else {
        return Err(ApiError::new(Code::Internal, "this binary embeds no newer module"));
    };
    propose_plan(api, release.plan(manifest)).await?;
    tracing::info!(module = %release.digest, "planned the upgrade of the documents module");
    Ok(())
}

/// Plans a change on behalf of the leader itself, not of a client.
pub(super) async fn propose_plan(api: &Api, plan: ChangePlan) -> Result<(), ApiError> {
    let (plan, safeguards) = read_plan(api, plan)?;
    commit(api, plan_entry(plan, safeguards)).await
}

pub(super) async fn commit(api: &Api, body: Body) -> Result<(), ApiError> {
    let decision = api.cluster.propose(body).await;
    if let Decision::Refused { code, reason } = decision? {
        return Err(codes::from_rejection(code, &reason));
    }
    Ok(())
}
