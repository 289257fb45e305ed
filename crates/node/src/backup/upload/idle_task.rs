//! Records that an idle cluster has no new entries, so that a restore can target a time after the last one.

use std::time::Duration;

use super::Uploader;
use super::progress::Task;
use crate::backup::notes::Note;

const INTERVAL: Duration = Duration::from_secs(30);

pub(super) async fn run(uploader: Uploader) {
    let Uploader {
        watch, progress, log, ..
    } = &uploader;
    while watch.pause(INTERVAL).await {
        let (now, mut result) = (uploader.wall_time(), Ok(()));
        if let Some(coverage) = progress.own_coverage()
            && let Some((index, _)) = coverage.restorable
            && uploader.gate.confirm().await.is_ok()
            && log.last().is_some_and(|(last, _)| last == index)
        {
            result = uploader
                .bucket
                .put_note(&Note::Idle.key(coverage.history), &(index, now))
                .await;
        }
        progress.record(Task::RecordIdle, &result);
    }
}
