//! Lists the backup, rereads a part of it, repairs what it can, and publishes what remains restorable.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tracing::warn;

use super::coverage::Coverage;
use super::progress::{Findings, Task};
use super::survey::Survey;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::contents::Object;
use crate::backup::notes::Note;
use crate::backup::scrub::{RETRY_DELAY, ROUND_TIME_MAX, Scrub, backoff, round_interval};
use crate::backup::{Error, History, Inventory};

/// The state of the task while this node uploads.
struct Scrubber {
    history: History,
    scrub: Scrub,
    saved: Scrub,
    /// The request for which the running pass was begun.
    request: Option<u64>,
}

pub(super) async fn run(uploader: Uploader) {
    let Uploader { watch, progress, .. } = &uploader;
    let (mut scrubber, mut due_at, mut delay) = (None, None, Duration::ZERO);
    while watch.pause(UPLOAD_INTERVAL / 4).await {
        let Some(coverage) = progress.own_coverage() else {
            (scrubber, due_at, progress.lock().findings) = (None, None, None);
            progress.record(Task::Scrub, &Ok(()));
            continue;
        };
        if coverage.restorable.is_none() {
            due_at = None;
        } else if std::mem::take(&mut progress.lock().is_scrub_due)
            || due_at <= Some(watch.now())
            || progress.scrub_job.pending().is_some()
        {
            let result = uploader.scrub_round(&mut scrubber).await;
            delay = if result.is_ok() { Duration::ZERO } else { backoff(delay) };
            due_at = Some(watch.now() + *result.as_ref().unwrap_or(&delay));
            progress.record(Task::Scrub, &result.map(drop));
            if !delay.is_zero() {
                watch.environment.sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Uploader {
    /// Returns the pause before the next round.
    async fn scrub_round(&self, scrubber: &mut Option<Scrubber>) -> Result<Duration, Error> {
        let _deletions = self.progress.deletions.lock().await;
        let Some(coverage) = self.progress.own_coverage() else {
            return Ok(Duration::ZERO);
        };
        let (history, note) = (coverage.history, Note::Scrub.key(coverage.history));
        let Scrubber {
            scrub, saved, request, ..
        } = match scrubber.take().filter(|it| it.history == history) {
            Some(known) => scrubber.insert(known),
            None => {
                let saved: Scrub = self.bucket.note(&note).await?.unwrap_or_default();
                scrubber.insert(Scrubber {
                    history,
                    scrub: saved.clone(),
                    saved,
                    request: None,
                })
            }
        };
        let pending = self.progress.scrub_job.pending();
        if std::mem::replace(request, pending) < pending {
            scrub.begin(self.wall_time());
        }
        let mut survey = Survey::take(&self.bucket, history).await?;
        let objects = survey.objects();
        scrub.bad.append(&mut self.progress.lock().reported);
        scrub
            .bad
            .retain(|key, _| objects.binary_search_by_key(key, |it| it.key(history)).is_ok());
        // Reading takes long, so the result of the listing is published first.
        self.repair_and_publish(&coverage, &mut survey, scrub).await?;
        let (known, budget) = (scrub.bad.clone(), pending.is_none().then_some(self.options.scrub_bytes));
        let read = self.reread(history, &objects, scrub, budget).await;
        if scrub.bad != known {
            self.repair_and_publish(&coverage, &mut survey, scrub).await?;
        }
        self.progress.lock().findings.get_or_insert_default().verified = scrub.verified;
        if scrub != saved {
            self.bucket.put_note(&note, scrub).await?;
            saved.clone_from(scrub);
        }
        read?;
        self.progress.scrub_job.finish(pending.filter(|_| !scrub.is_running()));
        Ok(round_interval(survey.requests))
    }

    async fn reread(
        &self,
        history: History,
        objects: &[Object],
        scrub: &mut Scrub,
        budget: Option<u64>,
    ) -> Result<(), Error> {
        let deadline = self.watch.now() + ROUND_TIME_MAX;
        while self.watch.now() < deadline
            && let Some(object) = scrub.first_inaccessible(objects, |it| it.key(history))
            && self.bucket.check(history, &object).await.is_ok()
        {
            scrub.bad.remove(&object.key(history));
        }
        while self.watch.now() < deadline
            && let Some(batch) = scrub.next(objects, |it| it.key(history), budget, self.wall_time())
        {
            let results = join_all(batch.iter().map(|object| self.bucket.check(history, object))).await;
            for (object, result) in batch.iter().zip(results) {
                let read = match result {
                    Err(Error::Object { error, .. }) if !scrub.is_inconclusive(&error) => Err(error),
                    result => Ok(result?),
                };
                scrub.advance(object.key(history), read, budget, self.wall_time());
            }
        }
        Ok(())
    }

    /// `before` is the coverage from before the listing. Damage is also published if its repair fails.
    async fn repair_and_publish(&self, before: &Coverage, survey: &mut Survey, scrub: &mut Scrub) -> Result<(), Error> {
        let Some((last, _)) = before.restorable else {
            return Ok(());
        };
        let repaired = self.repair(survey, &mut scrub.bad, last).await;
        let bad: BTreeSet<String> = survey.missing.iter().chain(scrub.bad.keys()).cloned().collect();
        let (listed, usable) = (&survey.inventory, survey.usable(&bad));
        let span_in = |inventory: &Inventory| {
            inventory
                .spans()
                .into_iter()
                .find(|it| (it.first..=it.last).contains(&last))
        };
        let span = span_in(&usable);
        // Retention leaves a snapshot from before the window.
        let expected = scrub.oldest.or_else(|| Some(span_in(listed)?.first));
        if span.is_none_or(|span| Some(span.first) > expected && span.first_time > self.window_start()) {
            warn!("objects are lost or have no key: some entries of the backup cannot be restored");
            self.progress
                .record_shortening(self.watch.now(), expected.unwrap_or_default());
        } else if let Some(span) = span {
            self.progress.record_restorable(span.first);
        }
        scrub.oldest = span.map(|span| span.first);
        self.progress
            .update(before.history, |coverage| match (span, coverage.snapshot) {
                // The range has begun again after a gap.
                _ if coverage.oldest.is_none_or(|(oldest, _)| oldest > last) => {}
                (Some(span), _) => coverage.oldest = Some((span.first, span.first_time)),
                (None, Some(newest)) if newest.index >= last && Some(newest) > before.snapshot => {
                    coverage.start_at(newest)
                }
                (None, _) => coverage.require_snapshot(),
            });
        let unusable: BTreeSet<_> = listed
            .snapshots
            .iter()
            .filter(|it| !usable.snapshots.contains(it))
            .copied()
            .collect();
        let lacks_base = listed.snapshots.iter().rev().take(2).any(|it| unusable.contains(it));
        let mut state = self.progress.lock();
        let known = state.findings.take().unwrap_or_default().bad;
        if let Some(key) = bad.difference(&known).next() {
            warn!(
                key,
                objects = bad.len(),
                "the backup has objects that cannot be read or repaired"
            );
        }
        // A snapshot that was completed during the round may refer to a bad object.
        state.is_scrub_due |= bad != known
            && state
                .coverage
                .is_some_and(|it| it.snapshot.as_ref() > listed.snapshots.last());
        let insufficient = listed.snapshots.last().copied().filter(|_| lacks_base);
        state.findings = Some(Findings {
            verified: scrub.verified,
            bad,
            unusable,
            newest_usable: usable.snapshots.last().copied(),
            insufficient,
        });
        repaired
    }
}
