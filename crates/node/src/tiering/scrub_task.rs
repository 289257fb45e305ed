//! The leader's task that compares a bucket with the recorded objects, rereads a part of them, and repairs what it can.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use machine::TimeMs;
use store::streams::tiering::BlockRef;

use super::bucket::Bucket;
use super::status::{Activity, Findings};
use super::{Error, Tier};
use crate::background::StateWatch;
use crate::backup::scrub::{Job, RETRY_DELAY, ROUND_TIME_MAX, Scrub, backoff, round_interval};
use crate::backup::{self, History};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const KEYS_PER_REQUEST: usize = 1000;

struct Scrubber<'a> {
    watch: &'a StateWatch,
    tier: &'a Tier,
    bucket: &'a Bucket,
    /// The other place that has the same blocks.
    twin: Option<&'a Bucket>,
    /// Whether `bucket` holds the copies in the backup.
    is_copy: bool,
    backup: Option<&'a backup::Bucket>,
}

/// Scrubs the bucket, and its copies in the backup. Each has the whole budget.
pub(crate) async fn run(watch: StateWatch, tier: Tier, copies: Option<Bucket>, backup: Option<backup::Bucket>) {
    let (watch, tier, Ok(bucket)) = (&watch, &tier, &tier.bucket()) else {
        return;
    };
    *tier.status().findings.lock() = Findings::default();
    *tier.status().reported.lock() = None;
    let mut scrubbers = vec![Scrubber {
        watch,
        tier,
        bucket,
        twin: copies.as_ref(),
        is_copy: false,
        backup: backup.as_ref(),
    }];
    scrubbers.extend(copies.as_ref().map(|copies| Scrubber {
        watch,
        tier,
        bucket: copies,
        twin: Some(bucket),
        is_copy: true,
        backup: backup.as_ref(),
    }));
    join_all(scrubbers.iter().map(Scrubber::run)).await;
}

impl Scrubber<'_> {
    fn job(&self) -> &Job {
        &self.tier.status().scrub_jobs[usize::from(self.is_copy)]
    }

    fn now(&self) -> TimeMs {
        TimeMs(self.watch.environment.clock.wall_ms())
    }

    async fn run(&self) {
        let (status, mut scrub, mut begun, mut due_at) = (self.tier.status(), None, None, None);
        let (mut delay, mut seen) = (Duration::ZERO, Arc::default());
        while self.watch.pause(POLL_INTERVAL).await {
            if self.twin.is_none() {
                status.scrub_jobs[1].cancel();
            }
            // A segment can be stored and retired between two rounds.
            let state = self.watch.state.tiering();
            if let Some(Scrub { stored, .. }) = &mut scrub
                && !Arc::ptr_eq(&seen, &state.offloaded)
            {
                stored.extend(state.stored().map(|segment| segment.upload));
                seen = state.offloaded.clone();
            }
            let is_reported = !self.is_copy && status.reported.lock().is_some();
            let is_due = is_reported || due_at <= Some(self.watch.now()) || self.job().pending().is_some();
            // Until the probe succeeds, the bucket may be the wrong one, and only an operator's request writes to it.
            let is_known = status.is_probed.load(Ordering::Acquire) || self.job().pending().is_some();
            if is_due && is_known && (!self.is_copy || status.uncopied_bytes.load(Ordering::Relaxed) == 0) {
                let result = self.round(&mut scrub, &mut begun).await;
                status.record(
                    if self.is_copy {
                        Activity::ScrubCopies
                    } else {
                        Activity::Scrub
                    },
                    &result,
                );
                delay = if result.is_ok() { Duration::ZERO } else { backoff(delay) };
                due_at = Some(self.watch.now() + result.unwrap_or(delay));
                if !delay.is_zero() {
                    self.watch.environment.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// `begun` is the request for which the running pass was begun. Returns the pause before the next round.
    async fn round(&self, scrub: &mut Option<Scrub>, begun: &mut Option<u64>) -> Result<Duration, Error> {
        let (notes, note) = (
            backup::Bucket::new(&self.watch.environment, self.bucket.store.clone()),
            self.bucket.key_of("_scrub"),
        );
        let scrub = match scrub {
            Some(scrub) => scrub,
            None => scrub.insert(notes.note(&note).await.map_err(Error::failed)?.unwrap_or_default()),
        };
        let (saved, pending) = (scrub.clone(), self.job().pending());
        if std::mem::replace(begun, pending) < pending {
            scrub.begin(self.now());
        }
        // A segment is recorded after its upload, so the listing has all these blocks.
        let state = self.watch.state.tiering();
        // Earlier restore points need the segments that have been trimmed since.
        let retired = state
            .retired
            .values()
            .map(|it| &it.segment)
            .filter(|it| self.backup.is_some() && scrub.stored.contains(&it.upload));
        let segments: Vec<_> = state.stored().chain(retired).collect();
        scrub.stored = segments.iter().map(|it| it.upload).collect();
        let mut blocks: Vec<_> = segments
            .into_iter()
            .flat_map(BlockRef::all)
            .map(|it| (self.bucket.key(&it), it))
            .collect();
        blocks.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        let listed = self.bucket.list().await?;
        let (present, missing): (Vec<_>, Vec<_>) = blocks.into_iter().partition(|(key, _)| listed.contains_key(key));
        // The probe needs the marker once the objects that it reads are lost.
        if !self.is_copy && !present.is_empty() && !listed.contains_key(&self.bucket.marker_key()) {
            self.bucket.write_marker().await?;
        }
        let reported = self.tier.status().reported.lock().take_if(|_| !self.is_copy);
        scrub.bad.extend(reported.map(|block| (self.bucket.key(&block), true)));
        scrub
            .bad
            .retain(|key, _| present.binary_search_by(|it| it.0.cmp(key)).is_ok());
        let read = self.reread(&present, scrub, pending.is_some()).await;

        let suspects: Vec<_> = present
            .into_iter()
            .filter(|(key, _)| scrub.bad.contains_key(key))
            .chain(missing)
            .collect();
        let repaired = self.repair(suspects, scrub).await;
        if *scrub != saved {
            notes.put_note(&note, scrub).await.map_err(Error::failed)?;
        }
        read.and(repaired)?;
        self.job().finish(pending.filter(|_| !scrub.is_running()));

        Ok(round_interval(1 + listed.len() / KEYS_PER_REQUEST))
    }

    async fn reread(&self, blocks: &[(String, BlockRef)], scrub: &mut Scrub, is_requested: bool) -> Result<(), Error> {
        let budget = self
            .tier
            .options()
            .map(|options| options.scrub_bytes)
            .filter(|_| !is_requested);
        let deadline = self.watch.now() + ROUND_TIME_MAX;
        while self.watch.now() < deadline
            && let Some((key, block)) = scrub.first_inaccessible(blocks, |it| it.0.clone())
            && self.bucket.get(&block).await.is_ok()
        {
            scrub.bad.remove(&key);
        }
        while self.watch.now() < deadline
            && let Some(batch) = scrub.next(blocks, |it| it.0.clone(), budget, self.now())
        {
            let results = join_all(batch.iter().map(|it| self.bucket.get(&it.1))).await;
            for ((key, _), result) in batch.into_iter().zip(results) {
                let read = match result {
                    Err(Error::Tombstone) => Ok(0),
                    Err(Error::Object { error, .. }) if !scrub.is_inconclusive(&error) => Err(error),
                    result => Ok(result?.len() as u64),
                };
                scrub.advance(key, read, budget, self.now());
            }
        }
        Ok(())
    }

    /// Publishes the blocks that remain unreadable, even if a repair fails.
    async fn repair(&self, suspects: Vec<(String, BlockRef)>, scrub: &mut Scrub) -> Result<(), Error> {
        let (mut bad, mut result) = (Vec::new(), Ok(false));
        let (mut oldest, mut in_twin) = (None, BTreeMap::new());
        if let Some(backup) = self.backup.filter(|_| !suspects.is_empty()) {
            oldest = backup
                .oldest_restorable(History::of(&self.watch.catalog()))
                .await
                .unwrap_or_default();
            if let Some(twin) = self.twin {
                result = twin.list().await.map(|listed| in_twin = listed).map(|()| false);
            }
        }
        let state = self.watch.state.tiering();
        for (key, block) in suspects {
            // A retired object that no restore needs may have been deleted.
            let is_restorable = state
                .retired
                .get(&block.id().0)
                .is_some_and(|it| self.backup.is_some() && Some(it.index) > oldest);
            if !is_restorable && !self.tier.is_needed(&block) {
                continue;
            }
            // An undecryptable original may be intact. A copy is replaced, so that it follows a rotation of the backup's key.
            if result.is_ok() && (self.is_copy || scrub.bad.get(&key) != Some(&false)) {
                let twin = self.twin.filter(|twin| in_twin.contains_key(&twin.key(&block)));
                result = self.tier.copy_block(&block, twin, self.bucket).await;
                if result == Ok(true) {
                    // A missing copy may only be waiting for its turn.
                    if scrub.bad.remove(&key).is_some() || !self.is_copy {
                        self.tier.status().count_repair(&key);
                    }
                    continue;
                }
            }
            bad.push(block);
        }

        if !self.is_copy {
            *self.tier.status().findings.lock() = Findings {
                verified: scrub.verified,
                bad,
            };
        }
        result.map(drop)
    }
}

impl Tier {
    /// Returns whether a block has an event that is not trimmed.
    fn is_needed(&self, block: &BlockRef) -> bool {
        self.streams()
            .extent(&block.segment().stream)
            .is_some_and(|extent| extent.start < block.offsets().end)
    }

    /// Returns the blocks that the scrub could neither read nor repair, unless they have been trimmed since.
    pub fn damaged_blocks(&self) -> Vec<BlockRef> {
        self.status()
            .findings
            .lock()
            .bad
            .iter()
            .filter(|block| self.is_needed(block))
            .cloned()
            .collect()
    }
}
