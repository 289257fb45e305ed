//! `seachange backup snapshot`, `scrub` and `accept-loss`: requests a job of the leader, and waits for it.

use std::time::Duration;

use client::Admin;
use client::wire::{BackupJobs, HealthCode};
use environment::Environment;
use machine::BackupJob;
use node::RestoreEvent;
use serde_json::json;

use super::progress::Reporter;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::waiter::Waiter;
use crate::cli::{compat, output};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which the leader may report errors before the command stops waiting.
const FAILING_TIME_MAX: Duration = Duration::from_secs(300);

/// Flags of the commands that request a job.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    pub(super) async fn run(self, job: BackupJob, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let losses = admin.health().await?.overview.backup.unwrap_or_default().losses;
        let (accepted, check) = ("the job was requested".to_owned(), "seachange status".to_owned());
        let waiter = Waiter::start(&admin, environment, accepted, check).await;
        finish(
            &admin,
            &waiter,
            job,
            Reporter::new(environment, self.cluster.json),
            environment,
        )
        .await?;
        let report = waiter.read(|| admin.health()).await?;
        let is_damage = |code| matches!(code, HealthCode::BackupDamaged | HealthCode::TieringDamaged);
        let damage: Vec<_> = report
            .findings
            .iter()
            .filter(|it| is_damage(it.code))
            .map(|it| it.cause.as_str())
            .collect();
        let text = match job {
            BackupJob::Snapshot => "uploaded a full snapshot".to_owned(),
            BackupJob::Scrub if damage.is_empty() => "every listed object is intact, or was repaired".to_owned(),
            BackupJob::Scrub => {
                return Err(
                    CliError::failed(damage.join("; "), "`seachange backup verify` lists the objects.")
                        .with_code("backup_damaged")
                        .into(),
                );
            }
            BackupJob::AcceptLoss => format!("accepted {} loss(es)", losses.len()),
        };
        self.cluster.print(&json!({"backup": report.overview.backup}), text)
    }
}

async fn request(admin: &Admin, job: BackupJob) -> Result<BackupJobs, client::Error> {
    match job {
        BackupJob::Snapshot => admin.request_backup_snapshot().await,
        BackupJob::Scrub => admin.request_backup_scrub().await,
        BackupJob::AcceptLoss => admin.accept_backup_loss().await,
    }
}

async fn finish(
    admin: &Admin,
    waiter: &Waiter,
    job: BackupJob,
    reporter: Reporter,
    environment: &Environment,
) -> anyhow::Result<()> {
    let is_pending = |jobs: &BackupJobs| match job {
        BackupJob::Snapshot => jobs.snapshot,
        BackupJob::Scrub => jobs.scrub,
        BackupJob::AcceptLoss => jobs.accept_loss,
    };
    let (mut jobs, mut failing_since) = (request(admin, job).await?, None);
    while is_pending(&jobs) {
        let now = environment.clock.now();
        let is_snapshot = job == BackupJob::Snapshot;
        if let Some((done, total)) = jobs.uploaded_bytes.zip(jobs.total_bytes).filter(|_| is_snapshot) {
            reporter.report(RestoreEvent::Progress {
                step: "uploading the snapshot",
                done,
                total,
            });
        }
        let is_denied = |error: &str| is_snapshot && compat::is_upload_denied(error);
        match (&jobs.error, failing_since) {
            (None, _) => failing_since = None,
            (Some(error), None) => {
                output::progress(format!("warning: {error}; the leader is retrying"));
                failing_since = Some(now);
            }
            (Some(error), Some(since)) if now - since > FAILING_TIME_MAX || is_denied(error) => {
                return Err(
                    CliError::failed(error, "The leader keeps retrying. See docs/runbooks/failing-backup.md.").into(),
                );
            }
            (Some(_), Some(_)) => {}
        }
        environment.sleep(POLL_INTERVAL).await;
        let current = waiter.read(|| admin.backup_jobs()).await?;
        // A request is held only in the leader's memory.
        jobs = if current.runner == jobs.runner {
            current
        } else {
            request(admin, job).await.map_err(|error| waiter.explain(error))?
        };
    }
    Ok(())
}
