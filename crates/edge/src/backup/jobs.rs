//! The routes below `/v1/backup`. Only the leader serves them, because it runs the jobs.

use axum::Json;
use client::wire::{BackupJobs, Code};
use machine::{BackupJob, Role};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::service::Api;

problems!(Problems: ANY, &[Code::NotLeader]);

/// Show the backup's jobs
///
/// Poll this route until a requested job is no longer pending. Only the leader serves it.
#[utoipa::path(
    get, path = "/v1/backup/jobs", tag = "cluster", operation_id = "show_backup_jobs",
    responses((status = 200, description = "The unfinished jobs.", body = BackupJobs), Problems),
)]
pub(crate) async fn show(api: Api) -> Result<Json<BackupJobs>, ApiError> {
    jobs(&api, None)
}

/// Upload a full snapshot
///
/// The leader uploads a snapshot that shares no object with an earlier one. The response does not wait for it.
#[utoipa::path(
    post, path = "/v1/backup/snapshot", tag = "cluster", operation_id = "request_backup_snapshot",
    responses((status = 200, description = "The unfinished jobs.", body = BackupJobs), Problems),
)]
pub(crate) async fn snapshot(api: Api) -> Result<Json<BackupJobs>, ApiError> {
    jobs(&api, Some(BackupJob::Snapshot))
}

/// Scrub the buckets
///
/// The leader reads every object of the backup and of tiered storage, regardless of the daily budgets, and repairs those of
/// which it has a copy. The response does not wait. `GET /v1/health` reports the result.
#[utoipa::path(
    post, path = "/v1/backup/scrub", tag = "cluster", operation_id = "request_backup_scrub",
    responses((status = 200, description = "The unfinished jobs.", body = BackupJobs), Problems),
)]
pub(crate) async fn scrub(api: Api) -> Result<Json<BackupJobs>, ApiError> {
    jobs(&api, Some(BackupJob::Scrub))
}

/// Accept the backup's losses
///
/// Clears the current `backup_loss` findings. Retention may then delete the entries that a recovery has left behind.
#[utoipa::path(
    post, path = "/v1/backup/accept-loss", tag = "cluster", operation_id = "accept_backup_loss",
    responses((status = 200, description = "The unfinished jobs.", body = BackupJobs), Problems),
)]
pub(crate) async fn accept_loss(api: Api) -> Result<Json<BackupJobs>, ApiError> {
    jobs(&api, Some(BackupJob::AcceptLoss))
}

fn jobs(api: &Api, request: Option<BackupJob>) -> Result<Json<BackupJobs>, ApiError> {
    let status = api.cluster.status();
    if status.role != Role::Leader {
        return Err(api.router.not_leader(status.leader));
    }
    let disabled = || {
        ApiError::malformed(
            "the backup is not running: start the nodes with --backup-url, or resume a restored cluster",
        )
    };
    let jobs = api.cluster.backup_jobs(request).ok_or_else(disabled)?;
    let mut response = BackupJobs::default();
    [response.snapshot, response.scrub, response.accept_loss] =
        [BackupJob::Snapshot, BackupJob::Scrub, BackupJob::AcceptLoss].map(|job| jobs.pending.contains(&job));
    (response.runner, response.error) = (format!("{}-{}", status.term, jobs.started), jobs.error);
    (response.uploaded_bytes, response.total_bytes) = jobs.upload.unzip();
    Ok(Json(response))
}
