//! Requests that concern the continuous backup or a restored cluster.

use super::Admin;
use crate::Error;
use crate::http::HttpRequest;
use crate::wire::{BackupJobs, Resumed};

impl Admin {
    /// Returns the requested jobs that the leader has not finished.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn backup_jobs(&self) -> Result<BackupJobs, Error> {
        self.http.get_json("/v1/backup/jobs").await
    }

    /// Requests the upload of a full snapshot.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn request_backup_snapshot(&self) -> Result<BackupJobs, Error> {
        self.http.call(HttpRequest::post("/v1/backup/snapshot", "")).await
    }

    /// Requests a full scrub of the backup and of tiered storage.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn request_backup_scrub(&self) -> Result<BackupJobs, Error> {
        self.http.call(HttpRequest::post("/v1/backup/scrub", "")).await
    }

    /// Accepts the losses that the backup's status reports.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn accept_backup_loss(&self) -> Result<BackupJobs, Error> {
        self.http.call(HttpRequest::post("/v1/backup/accept-loss", "")).await
    }

    /// Ends the pause of a cluster that was restored from a continuous backup. Does nothing if it is not paused.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn resume(&self) -> Result<Resumed, Error> {
        self.http.call(HttpRequest::post("/v1/resume", "")).await
    }
}
