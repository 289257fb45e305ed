//! Uploads the applied entries. The leader does so every second, and another node steps in if the backup stalls.

use std::time::Duration;

use environment::Instant;
use machine::Index;
use tracing::{info, warn};

use super::coverage::Coverage;
use super::loss_task::DestinationRecord;
use super::progress::Task;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::{Error, History, Page};
use crate::limits::SKIPPED_TERMS;
use crate::state::applied_state::AppliedSummary;

/// The size of the records in a full page.
const PAGE_BYTES: usize = 8 << 20;
/// The time for which the backup must lag without advancing before a follower uploads.
const STEP_IN_DELAY: Duration = Duration::from_secs(10);
/// The interval at which a follower lists the destination while it has entries that are not known to be there.
const FOLLOWER_LISTING_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which every node lists the destination, to notice that its objects were deleted.
const LISTING_INTERVAL: Duration = Duration::from_secs(60);

struct LogTask {
    uploader: Uploader,
    /// The time of the last listing, unless a request has failed since.
    listed_at: Option<Instant>,
    /// The time since which this node has had entries after a tail that has not moved.
    stalled_since: Option<Instant>,
    /// Whether the end of the backup is known to match this node's log.
    is_verified: bool,
    was_leader: bool,
    destination: DestinationRecord,
}

pub(super) async fn run(uploader: Uploader) {
    let (watch, progress) = (uploader.watch.clone(), uploader.progress.clone());
    let mut task = LogTask {
        destination: uploader.read_destination().await,
        uploader,
        listed_at: None,
        stalled_since: None,
        is_verified: false,
        was_leader: false,
    };
    loop {
        let started = watch.now();
        let summary = watch.state.summary();
        if task.is_current(&summary) {
            let result = task.round(&summary).await;
            progress.lock().has_conflict = matches!(result, Err(Error::Conflict(_)));
            progress.record(Task::UploadLog, &result);
            if result.is_err() {
                // A failed write may have taken effect.
                task.listed_at = None;
            }
        } else {
            progress.lock().is_uploader = false;
        }
        watch
            .environment
            .sleep(UPLOAD_INTERVAL.saturating_sub(watch.now() - started))
            .await;
    }
}

impl LogTask {
    /// Returns whether the node's state belongs to the cluster's current epoch, and may be uploaded.
    fn is_current(&self, summary: &AppliedSummary) -> bool {
        let Uploader { watch, log, group, .. } = &self.uploader;
        // A recovery commits entries that the previous epoch had not. Until the node has applied the recovery itself,
        // it would upload them under the previous epoch.
        let precedes_recovery = |term: machine::Term| group.view().term.0 >= term.0.saturating_add(SKIPPED_TERMS);
        watch.state.started.get() > Index(0)
            && summary.catalog.cluster.level.0 > 0
            && summary.parked.is_none()
            && !watch.state.is_paused()
            && log
                .term_at(summary.applied)
                .is_some_and(|term| !precedes_recovery(term))
    }

    async fn round(&mut self, summary: &AppliedSummary) -> Result<(), Error> {
        let (history, now) = (History::of(&summary.catalog), self.uploader.watch.now());
        let progress = self.uploader.progress.clone();
        let is_leader = self.uploader.gate.current_term().is_some();
        if is_leader != std::mem::replace(&mut self.was_leader, is_leader) {
            (self.listed_at, self.stalled_since) = (None, None);
        }
        if std::mem::take(&mut progress.lock().is_listing_due) {
            self.listed_at = None;
        }
        let known = progress.coverage().filter(|coverage| coverage.history == history);
        let is_behind = |coverage: &Coverage| coverage.tail < Some(summary.applied) || coverage.lacks_snapshot();
        let interval = if !is_leader && known.as_ref().is_some_and(is_behind) {
            FOLLOWER_LISTING_INTERVAL
        } else {
            LISTING_INTERVAL
        };
        let coverage = match known {
            Some(known) if self.listed_at.is_some_and(|at| now - at < interval) => known,
            Some(_) | None => self.list(history, known).await?,
        };
        if coverage.snapshot.is_some() {
            self.uploader.record_destination(history, &mut self.destination).await;
        }
        if coverage.tail < Some(summary.applied) {
            self.stalled_since.get_or_insert(now);
        }
        let stalled = self.stalled_since.zip(self.listed_at);
        let is_stalled = stalled.is_some_and(|(since, listed)| listed >= since + STEP_IN_DELAY);
        // Only the leader leaves a gap, because it may still have the entries that this node has purged.
        let has_entries = coverage
            .tail
            .is_none_or(|tail| self.uploader.log.term_at(tail).is_some());
        let uploads = is_leader || (is_stalled && has_entries);
        if uploads && !self.is_verified {
            progress.lock().is_uploader = false;
            self.is_verified = self.verify(&coverage, is_leader).await?;
        }
        let uploads = uploads && self.is_verified;
        if std::mem::replace(&mut progress.lock().is_uploader, uploads) != uploads && uploads {
            info!(is_leader, "this node is uploading the backup");
        }
        if uploads {
            self.upload(history, summary).await
        } else {
            Ok(())
        }
    }

    /// Updates the coverage from the destination.
    async fn list(&mut self, history: History, known: Option<Coverage>) -> Result<Coverage, Error> {
        let Uploader {
            bucket,
            progress,
            watch,
            ..
        } = &self.uploader;
        let snapshots = bucket.snapshots(history).await?;
        let newest = snapshots.last().copied();
        if newest.is_none() {
            self.uploader.report_if_vanished(history, &mut self.destination).await?;
        }
        // If the known snapshot has disappeared, the objects were deleted, and nothing that was known still holds.
        let is_deleted = known.is_some_and(|known| known.snapshot > newest);
        let known = known.filter(|_| !is_deleted && !progress.lock().has_conflict);
        let tail = known.and_then(|known| known.tail);
        let from = tail.max(newest.map(|snapshot| snapshot.index).filter(|_| tail.is_none()));
        let pages = bucket.pages(history, from.unwrap_or_default()).await?;
        if is_deleted {
            warn!("the newest snapshot was deleted from the destination: the backup has a gap");
            progress.record_gap(watch.now());
        }
        let mut state = progress.lock();
        // The snapshot task may have updated the coverage in the meantime.
        let mut coverage = known.and(state.coverage).unwrap_or(Coverage::empty(history));
        pages.into_iter().for_each(|page| coverage.add_page(page));
        newest.into_iter().for_each(|snapshot| coverage.add_snapshot(snapshot));
        snapshots
            .first()
            .into_iter()
            .for_each(|oldest| coverage.start_at(*oldest));
        state.is_scrub_due |= known.is_none();
        if known.is_none() || coverage.tail != tail {
            (self.stalled_since, self.is_verified) = (None, false);
        }
        (state.coverage, self.listed_at) = (Some(coverage), Some(watch.now()));
        Ok(coverage)
    }

    /// Checks that the backup ends with an entry of this node's log. Returns `false` if that is not known yet.
    ///
    /// The check fails if the data directories were rolled back, for example from disk images. The cluster then has
    /// its old id, but assigns indexes and terms again.
    async fn verify(&self, coverage: &Coverage, is_leader: bool) -> Result<bool, Error> {
        let Uploader { bucket, log, gate, .. } = &self.uploader;
        let page = coverage.page.map(|page| (page.last, page.term));
        let Some((index, term)) = page.max(coverage.snapshot.map(|snapshot| (snapshot.index, snapshot.term))) else {
            return Ok(true);
        };
        let matches = if log.last().is_none_or(|(last, _)| last < index) {
            // A confirmed leader has every committed entry.
            if !is_leader || gate.confirm().await.is_err() {
                return Ok(false);
            }
            false
        } else if self.uploader.watch.state.applied.get() < index {
            return Ok(false);
        } else if let Some(name) = coverage.page.filter(|page| page.last == index && index >= log.first()) {
            match bucket.page(coverage.history, name).await {
                Ok(theirs) => self.uploader.read_page(index, index).await?.last() == theirs.records.last(),
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => {
                    warn!(%error, "the end of the backup is unreadable: the backup continues from a new snapshot");
                    let Uploader { progress, watch, .. } = &self.uploader;
                    progress.update(coverage.history, Coverage::require_snapshot);
                    progress.record_gap(watch.now());
                    log.term_at(index).is_none_or(|ours| ours == term)
                }
            }
        } else {
            log.term_at(index).is_none_or(|ours| ours == term)
        };
        if matches {
            return Ok(true);
        }
        Err(Error::Conflict(format!(
            "the backup contains entry {index} of term {term}, which this cluster's log does not, probably because the data \
             directories were replaced with older copies; set --backup-url to a new prefix"
        )))
    }

    /// Uploads the entries from the tail to the applied index of `summary`.
    async fn upload(&self, history: History, summary: &AppliedSummary) -> Result<(), Error> {
        let Uploader {
            bucket,
            log,
            progress,
            watch,
            ..
        } = &self.uploader;
        while let Some(coverage) = progress.coverage().filter(|it| it.tail < Some(summary.applied)) {
            let Some((tail, previous_term)) = coverage.tail.and_then(|tail| Some((tail, log.term_at(tail)?))) else {
                // The page with the last entry shows the other nodes that the upload has begun.
                let before = Index(summary.applied.0 - 1);
                let start = log.term_at(before).map_or(summary.applied, |_| before);
                if let Some(tail) = coverage.tail {
                    warn!(after = %tail, before = %start, "entries were purged before they were uploaded: the backup has a gap");
                    progress.record_gap(watch.now());
                }
                progress.update(history, |coverage| coverage.restart_after(start));
                continue;
            };
            let records = self.uploader.read_page(tail.next(), summary.applied).await?;
            let (applied, digest) = (summary.applied, summary.digest.clone());
            let encode = move || {
                Ok(Page::of(records, previous_term).map(|mut page| {
                    // The log must reach the backup even if the state cannot be read.
                    page.digest = (page.name.last == applied).then(|| digest.resolve().ok()).flatten();
                    (page.name, page.encode(history.cluster))
                }))
            };
            let Some((name, bytes)) = self.uploader.maintenance.work("backup page", encode).await? else {
                return Ok(());
            };
            let size = bytes.len() as u64;
            bucket.put(&name.key(history), bytes).await?;
            progress.lock().uploaded_bytes += size;
            progress.update(history, |coverage| coverage.add_page(name));
        }
        Ok(())
    }
}

impl Uploader {
    /// Reads the entries from `first` to `last`, or as many as fit in a page.
    pub(super) async fn read_page(&self, first: Index, last: Index) -> Result<Vec<store::log::Record>, Error> {
        let log = self.log.clone();
        let read = move || Ok(log.read(first, last.next(), PAGE_BYTES)?);
        Ok(self.maintenance.work("backup read", read).await?)
    }
}
