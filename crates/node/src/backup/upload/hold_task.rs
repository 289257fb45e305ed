//! Keeps the entries that are not uploaded yet from being purged, and tracks the age of the backup. It never contacts
//! the destination, so it also runs while a request hangs.

use tracing::warn;

use super::{UPLOAD_INTERVAL, Uploader};

/// The size of the log beyond which a node stops holding it for the backup.
const HOLD_BYTES_MAX: u64 = 8 << 30;

pub(super) async fn run(uploader: Uploader) {
    let Uploader {
        watch, progress, log, ..
    } = &uploader;
    let (mut pending, mut is_released) = (None, false);
    while watch.pause(UPLOAD_INTERVAL / 2).await {
        let coverage = progress.coverage().filter(|_| !progress.lock().has_conflict);
        let restorable = coverage.and_then(|coverage| Some(coverage.restorable?.0));
        let current = (watch.state.applied.get(), watch.now());
        for (index, at) in pending.into_iter().chain([current]) {
            pending = Some((index, at));
            if restorable < Some(index) {
                break;
            }
            (progress.lock().complete_at, pending) = (Some(at), None);
        }

        let purged = log.purged().map(|(purged, _)| purged).unwrap_or_default();
        let wanted = coverage.and_then(|coverage| coverage.tail).unwrap_or(purged);
        // Serving comes first, so the held log never takes more than half of the space above the reserve.
        let fits = log.bytes_after(wanted.max(purged)) <= uploader.disk_space.above_reserve().min(HOLD_BYTES_MAX);
        if !fits && !is_released {
            warn!("too much of the log is waiting for the backup: it may be purged, which leaves a gap in the backup");
        }
        is_released = !fits;
        let retains = fits && !progress.lock().has_conflict;
        uploader
            .maintenance
            .hold_log_for_backup((wanted >= purged).then_some(wanted), retains);
    }
}
