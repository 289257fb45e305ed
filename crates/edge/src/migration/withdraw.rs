//! `POST /v1/migrations/{migration}/withdraw`: tells the source cluster that a migration has been stopped.

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, HandoverRequest, HandoverStepName, MigrationWithdrawn};
use machine::{ChangeId, Consistency, Stage, Subject};

use super::remote::{identified, remote_error};
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::Api;

problems!(Problems: WRITE, &[Code::UnknownChange, Code::ChangeRefused, Code::ReadUnconfirmed, Code::Timeout]);

/// Notify the source of a stopped migration
///
/// Send this request after `POST /v1/changes/{change}/abort`. The source cluster then stops recording changes for this
/// cluster, and stops expecting a takeover by it, unless other migrations still need that. The node contacts the source
/// with its own credentials. The request is idempotent, and requires a quorum.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}/withdraw", tag = "migrations", operation_id = "withdraw_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    responses((status = 200, description = "The source has been notified.", body = MigrationWithdrawn), Problems),
)]
pub(crate) async fn withdraw(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Json<MigrationWithdrawn>, ApiError> {
    api.buffer(request, "this body").await?;
    // A partitioned or parked node may not know of a later migration, which the withdrawal would disrupt.
    api.read_barrier(Consistency::Linearizable).await?;
    let catalog = api.cluster.catalog();
    let change = catalog.changes.get(&ChangeId(id));
    let Some((stage, Subject::Migration(migration))) = change.map(|change| (change.stage, &change.subject)) else {
        return Err(ApiError::new(
            Code::UnknownChange,
            format!("there is no migration {id}"),
        ));
    };
    if stage != Stage::Aborted {
        let detail = format!("migration {id} has not been stopped, so the request had no effect: abort it first");
        return Err(ApiError::new(Code::ChangeRefused, detail));
    }
    let (plan, service) = (&migration.plan, &catalog.cluster.service);
    let mut withdrawn = MigrationWithdrawn::default();
    if plan.from.is_empty() {
        return Ok(Json(withdrawn));
    }
    let (source, _) = identified(&api, plan.cluster, &plan.from).await.map_err(remote_error)?;
    let own = catalog.cluster.id.name();
    let running = || catalog.migrations_from(plan.cluster).map(|(.., other)| &other.plan);
    let is_successor = service.successor().is_some_and(|fence| fence.to == plan.cluster);
    if !is_successor && !service.predecessors.contains(&plan.cluster) && running().all(|other| !other.follow) {
        let withdrawal = HandoverRequest {
            cluster: plan.cluster.name(),
            to: own.clone(),
            change: 0,
            step: HandoverStepName::Announce,
            fence: None,
            addresses: Vec::new(),
            hold_ms: None,
        };
        source.hand_over(&withdrawal).await.map_err(remote_error)?;
        withdrawn.takeover_withdrawn = true;
    }
    if catalog.replications.contains_key(&ChangeId(id))
        && !catalog.needs_reader_after_stop(plan)
        && running().all(|other| other.application != plan.application)
    {
        let removed = source.remove_journal_reader(&plan.application, &own).await;
        removed.map_err(remote_error)?;
    }
    Ok(Json(withdrawn))
}
