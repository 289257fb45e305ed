//! The parts of the continuous backup that a node serves: its jobs and its metrics.

use environment::metrics::Page;
use machine::{BackupJob, BackupJobs, BackupStatus, Overview};

use super::handle::Handle;

/// A gauge's name, its help text, and its value if that is known.
type Gauge = (&'static str, &'static str, fn(&BackupStatus) -> Option<f64>);

fn seconds(milliseconds: u64) -> f64 {
    milliseconds as f64 / 1000.0
}

const GAUGES: [Gauge; 10] = [
    (
        "seachange_backup_index",
        "The last entry that can be restored from the continuous backup.",
        |it| Some(it.restorable.map_or(0, |(index, _)| index.0) as f64),
    ),
    (
        "seachange_backup_age_seconds",
        "Time since the continuous backup last contained every entry that this node had applied.",
        |it| Some(seconds(it.age_ms)),
    ),
    (
        "seachange_backup_newest_timestamp_seconds",
        "Log time of the last entry that can be restored.",
        |it| Some(seconds(it.restorable?.1.0)),
    ),
    (
        "seachange_backup_oldest_timestamp_seconds",
        "Log time from which every entry can be restored. Reported only by the uploading node.",
        |it| Some(seconds(it.oldest?.1.0)),
    ),
    (
        "seachange_backup_snapshot_age_seconds",
        "Age of the backup's newest snapshot. An idle cluster takes no new one.",
        |it| it.snapshot_age_ms.map(seconds),
    ),
    (
        "seachange_backup_snapshot_overdue",
        "1 while the backup's newest snapshot is damaged or twice as old as the interval, and its replacement is late.",
        |it| Some(it.is_snapshot_overdue.into()),
    ),
    (
        "seachange_backup_verified_age_seconds",
        "Time since the start of the last scrub that read every object. Reported only by the uploading node.",
        |it| it.verified_age_ms.map(seconds),
    ),
    (
        "seachange_backup_damaged_objects",
        "Objects of the backup that cannot be read or repaired.",
        |it| Some(it.damaged_objects as f64),
    ),
    (
        "seachange_backup_unaccepted_losses",
        "Health findings with the code `backup_loss`.",
        |it| Some(it.losses.len() as f64),
    ),
    (
        "seachange_backup_failing_seconds",
        "Time for which a task of the backup has been failing.",
        |it| Some(seconds(it.failing_ms.unwrap_or_default())),
    ),
];

impl Handle {
    pub(super) fn backup_status(&self) -> Option<BackupStatus> {
        let progress = self.backup.as_ref().filter(|_| !self.is_paused())?;
        let mut status = progress.status(self.metrics.clock.now(), self.applied_state.time());
        // The states before the trim of a lost offloaded object are incomplete. Until that trim, the newest state is too.
        if status.oldest.is_some() {
            let (tiering, findings) = (self.applied_state.tiering(), self.tier.status().findings.lock());
            for retired in findings
                .bad
                .iter()
                .filter_map(|block| tiering.retired.get(&block.id().0))
            {
                status.oldest = status.oldest.max(Some((retired.index, retired.time)));
                status.damaged_objects += 1;
            }
        }
        let lacks_events = !self.tier.damaged_blocks().is_empty();
        status
            .oldest
            .take_if(|(oldest, _)| lacks_events || status.restorable.is_none_or(|(newest, _)| newest < *oldest));
        Some(status)
    }

    pub(super) fn request_backup_job(&self, request: Option<BackupJob>) -> Option<BackupJobs> {
        let tiering = self
            .tier
            .options()
            .into_iter()
            .flat_map(|_| &self.tier.status().scrub_jobs);
        let jobs: Vec<_> = self
            .backup
            .iter()
            .flat_map(|it| it.jobs())
            .chain(tiering.map(|job| (BackupJob::Scrub, job)))
            .collect();
        let requested = || jobs.iter().filter(|(kind, _)| Some(*kind) == request);
        if request.is_some() && (self.is_paused() || requested().next().is_none()) {
            return None;
        }
        requested().for_each(|(_, job)| job.request());
        Some(BackupJobs {
            started: self.tier.started(),
            upload: self.backup.as_ref().and_then(|it| it.upload()),
            pending: jobs
                .iter()
                .filter_map(|(kind, job)| job.pending().map(|_| *kind))
                .collect(),
            error: self
                .backup()
                .and_then(|status| status.error)
                .or_else(|| self.tier.status().failure(true)),
        })
    }

    pub(super) fn backup_metrics(&self, page: &mut Page) {
        let help = "1 while a restored cluster waits for `seachange resume`.";
        page.gauge("seachange_paused", help).is(u64::from(self.is_paused()));
        let status = self.backup();
        let status = status.as_ref();
        for (name, help, value) in GAUGES {
            let mut samples = page.gauge(name, help);
            status.and_then(value).into_iter().for_each(|value| samples.is(value));
        }
        for (name, help, value) in [
            (
                "seachange_backup_uploaded_bytes_total",
                "Bytes that this node has uploaded, before encryption.",
                status.map(|it| it.uploaded_bytes),
            ),
            (
                "seachange_backup_failures_total",
                "Failed attempts to upload, list or delete objects.",
                status.map(|it| it.failures),
            ),
            (
                "seachange_backup_gaps_total",
                "Times that entries were purged before this node could upload them, or that it found objects missing or unreadable.",
                status.map(|it| it.gaps),
            ),
            (
                "seachange_backup_repairs_total",
                "Missing or damaged objects that this node has uploaded again.",
                status.map(|it| it.repairs),
            ),
        ] {
            let mut samples = page.counter(name, help);
            value.into_iter().for_each(|value| samples.is(value));
        }
    }
}
