//! The routes that revert and finalize a takeover, and that show and update the relations to other clusters.

use axum::Json;
use axum::extract::Request;
use client::wire::{
    self, Code, FinalizeRequest, HandoverDecided, LineageRecord, OtherCluster, RelatedCluster, RevertRecord,
    RevertRequest, StepTaken,
};
use machine::limits::{MANIFEST_ITEMS_MAX, REASON_BYTES_MAX};
use machine::migration::model::lineage::{LineageStep, Revert, RevertStage};
use machine::{Body, Catalog, ChangeId, ClusterId, Consistency, Feature};

use super::parse_cluster;
use crate::codes::ApiError;
use crate::http::check_numbers;
use crate::http::error_sets::{BarrierProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::migration::service::HOLD_MS;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

problems!(TakeoverProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);
problems!(ForgetProblems: WRITE, &[Code::ChangeRefused]);

/// Show the relations to other clusters
///
/// Lists the clusters that served this cluster's clients earlier, and shows the progress of a revert and of the cleanup
/// that follows a finalization.
#[utoipa::path(
    get, path = "/v1/handover/lineage", tag = "migrations", operation_id = "show_lineage",
    responses((status = 200, description = "The cluster's lineage.", body = LineageRecord), BarrierProblems),
)]
pub(crate) async fn show(api: Api) -> Result<Json<LineageRecord>, ApiError> {
    let index = api.read_barrier(Consistency::Linearizable).await?;
    let catalog = api.cluster.catalog();
    let lineage = &catalog.lineage;
    let related = |(cluster, addresses): (ClusterId, Vec<String>)| {
        let cleanup = lineage.relatives.get(&cluster).and_then(|it| it.cleanup.clone());
        let mut related = RelatedCluster::default();
        (related.cluster, related.addresses) = (cluster.name(), addresses);
        related.stop_unconfirmed = catalog.awaits_stop_confirmation(cluster);
        related.cleanup_pending = cleanup.is_some();
        related.cleanup_error = cleanup.filter(|error| !error.is_empty());
        related
    };
    let mut record = LineageRecord::default();
    (record.index, record.cluster) = (index.0, catalog.cluster.id.name());
    record.enabled = catalog.has(Feature::VerifiedMigrations);
    record.index_offset = lineage.index_offset;
    record.restored_from = lineage.restored_from.iter().map(|it| it.name()).collect();
    record.held_applications = catalog.held_schedules().map(str::to_owned).collect();
    record.awaited = catalog.cluster.service.others().keys().map(|it| it.name()).collect();
    record.related = catalog.related_clusters().into_iter().map(related).collect();
    record.revert = lineage.revert.as_ref().map(|revert| revert_record(&catalog, revert));
    Ok(Json(record))
}

fn revert_record(catalog: &Catalog, revert: &Revert) -> RevertRecord {
    let (progress, takeover) = (&revert.progress, catalog.takeover_by_id(revert.change));
    let mut record = RevertRecord::default();
    (record.index, record.change, record.hold_ms) = (revert.index.0, revert.change.0, revert.hold_ms);
    record.cluster = takeover.map(|(_, it)| it.plan.cluster.name()).unwrap_or_default();
    record.leave_behind.clone_from(&revert.excluded);
    record.stage = match progress.stage {
        RevertStage::Requested => wire::RevertStage::Requested,
        RevertStage::Running => wire::RevertStage::Running,
        RevertStage::Completed => wire::RevertStage::Completed,
        RevertStage::Failed => wire::RevertStage::Failed,
        RevertStage::Unsupported => wire::RevertStage::Unsupported,
    };
    record.takeover = progress.takeover.map(|id| id.0);
    record.switch_index = progress.switch_index.map(|index| index.0);
    record.message.clone_from(&progress.message);
    record
}

/// Revert a takeover
///
/// Makes the source cluster take over again, with all writes since the switch. Send this request to the cluster that is
/// serving. Its leader carries out the revert after the response, and a new leader continues it.
/// `GET /v1/handover/lineage` shows the outcome. Requires level 3.
#[utoipa::path(
    post, path = "/v1/takeovers/{takeover}/revert", tag = "migrations", operation_id = "revert_takeover",
    params(("takeover" = u64, Path, description = "The change's id.", example = 12)),
    request_body(content = Option<RevertRequest>, description = "Optional.", example = json!({"hold_ms": 5000})),
    responses((status = 200, description = "The log entry that recorded the request.", body = StepTaken), TakeoverProblems),
)]
pub(crate) async fn revert(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<StepTaken>, ApiError> {
    let request = api.buffer_json(request, "a revert").await?;
    let requested: RevertRequest = request.parse_optional_json("{\"hold_ms\", \"leave_behind\"}")?;
    check_numbers([requested.hold_ms])?;
    let excluded = requested.leave_behind;
    if excluded.len() > MANIFEST_ITEMS_MAX || excluded.iter().any(|name| name.len() > REASON_BYTES_MAX) {
        return Err(ApiError::malformed(format!(
            "`leave_behind` may have at most {MANIFEST_ITEMS_MAX} names of at most {REASON_BYTES_MAX} bytes; the \
             request had no effect"
        )));
    }
    let step = LineageStep::RequestRevert {
        change: ChangeId(id),
        hold_ms: requested.hold_ms.unwrap_or(HOLD_MS),
        excluded,
    };
    commit(&api, request, id, step).await
}

/// Finalize a takeover
///
/// Makes the takeover permanent. The leader then stops the source cluster's reverse migrations, and retries until it
/// succeeds. `GET /v1/handover/lineage` shows whether that is still pending, and its last error. If the source cluster is
/// gone, repeat the request with `force`. Requires level 3.
#[utoipa::path(
    post, path = "/v1/takeovers/{takeover}/finalize", tag = "migrations", operation_id = "finalize_takeover",
    params(("takeover" = u64, Path, description = "The change's id.", example = 12)),
    request_body(content = Option<FinalizeRequest>, description = "Optional.", example = json!({"force": false})),
    responses((status = 200, description = "The log entry that applied the request.", body = StepTaken), TakeoverProblems),
)]
pub(crate) async fn finalize(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<StepTaken>, ApiError> {
    let request = api.buffer_json(request, "a step").await?;
    let requested: FinalizeRequest = request.parse_optional_json("{\"force\"}")?;
    let (change, force) = (ChangeId(id), requested.force);
    commit(&api, request, id, LineageStep::Finalize { change, force }).await
}

async fn commit(api: &Api, request: Forward, change: u64, step: LineageStep) -> Result<Written<StepTaken>, ApiError> {
    api.commit(request, Body::StepLineage(step), true, |index| StepTaken {
        change,
        index: index.0,
    })
    .await
}

/// Forget another cluster
///
/// Stops checking whether that cluster accepts writes, and stops expecting a takeover by it. Use this if the cluster is
/// gone, or is meant to serve independently. Its journal readers are not removed. Requires level 3.
#[utoipa::path(
    post, path = "/v1/handover/forget", tag = "migrations", operation_id = "forget_cluster",
    request_body(content = OtherCluster, description = "The cluster to forget.", example = json!({"cluster": "5a1b5c0742b2b1ad"})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = HandoverDecided), ForgetProblems),
)]
pub(crate) async fn forget(api: Api, request: Request) -> Result<Written<HandoverDecided>, ApiError> {
    let request = api.buffer_json(request, "a cluster").await?;
    let requested: OtherCluster = request.parse_json("{\"cluster\"}")?;
    let cluster = parse_cluster(&requested.cluster)?;
    let body = Body::StepLineage(LineageStep::Forget { cluster });
    api.commit(request, body, false, |index| HandoverDecided { index: index.0 })
        .await
}
