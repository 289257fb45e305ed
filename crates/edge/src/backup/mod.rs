//! `POST /v1/resume`, the jobs of the continuous backup, and its state in the status.

pub(crate) mod jobs;

use axum::Json;
use client::wire::{BackupStatus, Code, Resumed};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::service::Api;

problems!(ResumeProblems: ANY, &[Code::Unavailable]);

/// Resume a restored cluster
///
/// A cluster that was restored from a continuous backup is paused: it serves reads, but log time does not advance, and
/// it accepts no commands and no new members. This request ends the pause permanently. Overdue timers then fire, rows
/// expire, and stream retention resumes. The request has no effect on a cluster that is not paused.
#[utoipa::path(
    post, path = "/v1/resume", tag = "cluster", operation_id = "resume_cluster",
    responses((status = 200, description = "The cluster is not paused.", body = Resumed), ResumeProblems),
)]
pub(crate) async fn resume(api: Api) -> Result<Json<Resumed>, ApiError> {
    Ok(Json(Resumed::new(api.cluster.resume().await?)))
}

/// Returns the state of this node's continuous backup, if it writes one.
pub(crate) fn status(api: &Api) -> Option<BackupStatus> {
    let backup = api.cluster.backup()?;
    let mut status = BackupStatus::default();
    status.destination = backup.destination;
    (status.index, status.time_ms) = backup.restorable.map(|(index, time)| (index.0, time.0)).unzip();
    (status.age_ms, status.gap_age_ms, status.error) = (backup.age_ms, backup.gap_age_ms, backup.error);
    (status.oldest_index, status.oldest_time_ms) = backup.oldest.map(|(index, time)| (index.0, time.0)).unzip();
    (status.snapshot_age_ms, status.snapshot_overdue) = (backup.snapshot_age_ms, backup.is_snapshot_overdue);
    (status.verified_age_ms, status.damaged_objects) = (backup.verified_age_ms, backup.damaged_objects);
    (status.failing_ms, status.losses) = (backup.failing_ms, backup.losses);
    Some(status)
}
