//! The rules for the continuous backup, and for a restored cluster that is paused.

use super::format::{duration, grouped};
use crate::wire::{BackupStatus, ClusterOverview, HealthCode, HealthFinding};

/// The age above which the backup counts as lagging. The alert `SeachangeBackupLagging` has the same threshold.
const AGE_MS_MAX: u64 = 60_000;
/// The time for which a failure must delay the backup before it is reported. A single retry takes less.
const FAILING_MS_MIN: u64 = 10_000;
/// The time after which a failing task is reported although the log is still being uploaded.
const FAILING_MS_MAX: u64 = 600_000;
/// The time for which a gap is reported.
const GAP_REPORTED_MS: u64 = 3_600_000;

/// Describes how far the backup reaches, as in "backed up to entry 1,200, 1 second ago".
#[must_use]
pub fn describe_backup(backup: &BackupStatus) -> String {
    let seconds = backup.age_ms / 1000;
    let unit = if seconds == 1 { "second" } else { "seconds" };
    match backup.index {
        Some(index) => format!("backed up to entry {}, {} {unit} ago", grouped(index), grouped(seconds)),
        None => format!("no complete backup is known after {} {unit}", grouped(seconds)),
    }
}

pub(super) fn findings(overview: &ClusterOverview) -> Vec<HealthFinding> {
    let mut findings = Vec::new();
    if overview.paused {
        let cause = "the cluster was restored and is paused, so it accepts no commands and no new members";
        findings.push(HealthFinding::new(HealthCode::ClusterPaused, cause));
    }
    let Some(backup) = &overview.backup else {
        return findings;
    };
    let (destination, state) = (&backup.destination, describe_backup(backup));
    let is_late = backup.age_ms > backup.error.as_ref().map_or(AGE_MS_MAX, |_| FAILING_MS_MIN);
    match &backup.error {
        Some(error) if is_late || backup.failing_ms > Some(FAILING_MS_MAX) => {
            let cause = format!("the backup to {destination} is failing ({state}): {error}");
            findings.push(HealthFinding::new(HealthCode::BackupLagging, cause));
        }
        None if is_late => {
            let cause = format!("the backup to {destination} is lagging ({state})");
            findings.push(HealthFinding::new(HealthCode::BackupLagging, cause));
        }
        Some(error) => findings.push(HealthFinding::new(HealthCode::BackupRetrying, error)),
        None => {}
    }
    if let Some(age_ms) = backup.gap_age_ms.filter(|age_ms| *age_ms < GAP_REPORTED_MS) {
        let ago = duration(age_ms / 1000);
        let cause = format!(
            "the backup to {destination} has a gap: {ago} ago, entries were purged before their upload, or objects or their key were lost"
        );
        findings.push(HealthFinding::new(HealthCode::BackupGap, cause));
    }
    if backup.snapshot_overdue {
        let age = duration(backup.snapshot_age_ms.unwrap_or_default() / 1000);
        let reason = backup.error.as_deref().unwrap_or("its upload has not finished");
        let cause = format!("the backup to {destination} needs a new snapshot, and its newest is {age} old: {reason}");
        findings.push(HealthFinding::new(HealthCode::BackupSnapshotOverdue, cause));
    }
    if backup.damaged_objects > 0 {
        let count = grouped(backup.damaged_objects);
        let cause = format!("{count} object(s) of the backup at {destination} cannot be read or repaired");
        findings.push(HealthFinding::new(HealthCode::BackupDamaged, cause));
    }
    findings.extend(
        backup
            .losses
            .iter()
            .map(|loss| HealthFinding::new(HealthCode::BackupLoss, loss)),
    );
    findings
}
