//! Reports the losses that an operator must accept: a backup that has vanished, and entries that a recovery has left behind.

use std::collections::BTreeMap;
use std::time::Duration;

use machine::{Index, Term, TimeMs};
use tracing::warn;

use super::progress::Task;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::notes::Note;
use crate::backup::scrub::RETRY_DELAY;
use crate::backup::{Epoch, Error, History};

/// The file in the data directory that names the destination in which the node last saw a snapshot.
pub const DESTINATION_FILE: &str = "backup-destination";
const FILE_BYTES_MAX: usize = 64 << 10;
const INTERVAL: Duration = Duration::from_secs(600);
/// The interval while a loss is reported. The loss can grow while the voters of an earlier epoch still upload.
const LOSS_INTERVAL: Duration = Duration::from_secs(15);

/// The contents of [`DESTINATION_FILE`].
#[derive(Default, PartialEq, Eq)]
pub(super) struct DestinationRecord(Vec<u8>);

pub(super) async fn run(uploader: Uploader) {
    let Uploader { watch, progress, .. } = &uploader;
    let mut due_at = None;
    while watch.pause(UPLOAD_INTERVAL / 4).await {
        if !uploader.group.is_leader() {
            progress.jobs().iter().for_each(|(_, job)| job.cancel());
        }
        let request = progress.accept_job.pending();
        let Some(coverage) = progress.own_coverage() else {
            due_at = None;
            progress.lock().losses.clear();
            progress.record(Task::CheckLosses, &Ok(()));

            continue;
        };
        let is_due = std::mem::take(&mut progress.lock().is_loss_check_due) || due_at <= Some(watch.now());
        if is_due || request.is_some() {
            let result = uploader.check_losses(coverage.history, request.is_some()).await;
            progress.record(Task::CheckLosses, &result);
            let has_losses = !progress.lock().losses.is_empty();
            let interval = if has_losses { LOSS_INTERVAL } else { INTERVAL };
            due_at = result.is_ok().then(|| watch.now() + interval);
            match result {
                Ok(()) => progress.accept_job.finish(request),
                Err(_) => watch.environment.sleep(RETRY_DELAY).await,
            }
        }
    }
}

impl Uploader {
    async fn check_losses(&self, history: History, accepts: bool) -> Result<(), Error> {
        let (bucket, destination) = (&self.bucket, &self.options.destination);
        let (mut losses, mut released) = (Vec::new(), BTreeMap::new());
        let vanished = Note::Vanished.key(history);
        if accepts {
            bucket.delete(&vanished).await?;
        } else if bucket.note::<TimeMs>(&vanished).await?.is_some() {
            losses.push(format!("the backup at {destination} vanished, and a new one was started in its place; if it is on a share, check \
                 that the share is mounted, or else run `seachange backup accept-loss`"));
        }
        for earlier in bucket.histories(history.cluster).await? {
            if earlier.epoch.number >= history.epoch.number {
                continue;
            }
            let (end, key) = (bucket.newest(earlier).await?.end(), Note::Released.key(earlier));
            if end.0 == Index(0) {
                continue;
            }
            if bucket.note::<Index>(&key).await? < Some(end.0) {
                if !accepts && !self.has_inherited(earlier, end) {
                    losses.push(format!("epoch {} of the backup has entries up to {}, some of which the recovered cluster lacks; restore \
                         them with `seachange restore --epoch {0}`, or run `seachange backup accept-loss`", earlier.epoch, end.0));
                    continue;
                }
                bucket.put_note(&key, &end.0).await?;
            }
            released.insert(earlier, end.0);
        }
        let mut state = self.progress.lock();
        for loss in losses.iter().filter(|loss| !state.losses.contains(loss)) {
            warn!("{loss}");
        }
        (state.losses, state.released) = (losses, released);
        Ok(())
    }

    /// Returns whether this cluster's history contains the last entry of an earlier epoch.
    fn has_inherited(&self, earlier: History, (index, term): (Index, Term)) -> bool {
        let catalog = self.watch.catalog();
        let recoveries = &catalog.cluster.members.recoveries;
        let ending = (0..recoveries.len()).find(|count| Epoch::after(&recoveries[..*count]) == earlier.epoch);
        ending
            .map(|position| &recoveries[position].request)
            .is_some_and(|recovery| {
                index <= recovery.held && (index <= recovery.committed || self.log.term_at(index) == Some(term))
            })
    }

    fn destination_record(&self, history: History) -> DestinationRecord {
        DestinationRecord(format!("{} {}\n", history.directory(""), self.options.destination).into_bytes())
    }

    pub(super) async fn read_destination(&self) -> DestinationRecord {
        let lifecycle = self.maintenance.lifecycle().clone();
        let read = move || {
            Ok(lifecycle
                .disk()
                .read_whole(&lifecycle.data().join(DESTINATION_FILE), FILE_BYTES_MAX)?)
        };
        DestinationRecord(
            self.maintenance
                .work("backup destination", read)
                .await
                .unwrap_or_default(),
        )
    }

    /// Records that the destination has a snapshot. A full disk must not stop the backup, so only the next call retries.
    pub(super) async fn record_destination(&self, history: History, saved: &mut DestinationRecord) {
        let current = self.destination_record(history);
        if current != *saved {
            let (lifecycle, bytes) = (self.maintenance.lifecycle().clone(), current.0.clone());
            let write = move || {
                Ok(lifecycle
                    .disk()
                    .write_whole(&lifecycle.data().join(DESTINATION_FILE), &bytes)?)
            };
            if self.maintenance.work("backup destination", write).await.is_ok() {
                *saved = current;
            }
        }
    }

    /// Handles a destination without a snapshot. The note disappears automatically if a share is mounted over the new backup.
    pub(super) async fn report_if_vanished(
        &self,
        history: History,
        saved: &mut DestinationRecord,
    ) -> Result<(), Error> {
        if *saved == self.destination_record(history) {
            self.bucket
                .put_note(&Note::Vanished.key(history), &self.wall_time())
                .await?;
            (*saved, self.progress.lock().is_loss_check_due) = (DestinationRecord::default(), true);
        }
        Ok(())
    }
}
