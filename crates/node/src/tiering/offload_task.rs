//! The leader's task. It uploads closed segments, retires trimmed ones, and deletes retired objects.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use machine::tiering::{Retired, Segment, State, Step};
use machine::{Body, Commands, Decision, Index, Offset};
use store::streams::tiering::{BlockRef, ClosedSegment};
use tracing::{debug, info, warn};

use super::bucket::Bucket;
use super::status::Activity;
use super::{Error, Options, Tier};
use crate::background::{LeaderGate, StateWatch};
use crate::backup::{self, History};
use crate::raft::Group;
use crate::state::clocks::Clocks;
use crate::state::lifecycle::Lifecycle;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
const CONCURRENT_SEGMENTS: usize = 2;
/// The number of concurrent requests for one segment.
const CONCURRENT_BLOCKS: usize = 4;
/// The number of segments whose deletion one entry records.
const DELETIONS_MAX: usize = 32;
const DELETION_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The dependencies of the task.
#[derive(Clone)]
pub(crate) struct Offloader {
    pub tier: Tier,
    pub options: Options,
    pub watch: StateWatch,
    pub gate: LeaderGate,
    pub group: Group,
    pub clocks: Clocks,
    pub commands: Arc<dyn Commands>,
    pub lifecycle: Lifecycle,
    /// The destination of this node's continuous backup.
    pub backup: Option<backup::Bucket>,
    /// The copies in that destination, if this node makes them.
    pub copies: Option<Bucket>,
}

impl Offloader {
    pub async fn run(self) {
        if let Ok(bucket) = self.tier.bucket() {
            futures::future::join3(
                self.announce_epoch(&bucket),
                self.keep_uploading(&bucket),
                self.keep_deleting(&bucket),
            )
            .await;
        }
    }

    /// Stops the deletions of all earlier epochs, whose leaders may still be running.
    async fn announce_epoch(&self, bucket: &Bucket) {
        let (mut epoch, mut delay) = (self.watch.catalog().epoch(), POLL_INTERVAL);
        // A leader looks only for the epoch after its own, which may have ended before it wrote its marker.
        while epoch > 1 && self.watch.pause(delay).await {
            if !self.has_bucket() {
                continue;
            }
            match bucket.write_epoch_marker(epoch).await {
                Ok(()) => (epoch, delay) = (epoch - 1, POLL_INTERVAL),
                Err(error) => {
                    warn!(%error, "cannot record the cluster's epoch in the bucket yet");
                    delay = (delay * 2).min(RETRY_DELAY_MAX);
                }
            }
        }
    }

    async fn keep_uploading(&self, bucket: &Bucket) {
        let (status, mut delay) = (self.tier.status(), POLL_INTERVAL);
        while self.watch.pause(delay).await {
            let uploaded = match self.retire().await {
                Ok(()) if !self.has_bucket() => Ok(0),
                Ok(()) => self.upload_all(bucket).await,
                Err(error) => Err(error),
            };
            status.record(Activity::Upload, &uploaded);
            delay = match uploaded {
                Ok(0) => POLL_INTERVAL,
                Ok(_) => Duration::ZERO,
                Err(_) => (delay * 2).clamp(POLL_INTERVAL, RETRY_DELAY_MAX),
            };
        }
    }

    async fn keep_deleting(&self, bucket: &Bucket) {
        let interval = self.options.deletion_delay.min(DELETION_INTERVAL_MAX);
        let mut delay = POLL_INTERVAL;
        while self.watch.pause(delay).await {
            let deleted = self.delete_retired(bucket).await;
            self.tier.status().record(Activity::Delete, &deleted);
            delay = if deleted == Ok(true) { Duration::ZERO } else { interval };
        }
    }

    /// Returns whether this node is known to have the cluster's bucket.
    fn has_bucket(&self) -> bool {
        self.tier.status().is_probed.load(Ordering::Acquire)
    }

    fn state(&self) -> Arc<State> {
        self.watch.state.tiering()
    }

    async fn propose(&self, step: Step) -> Result<Index, Error> {
        match self.commands.propose(Body::StepTiering(step)).await {
            Ok(Decision::Done { index }) => Ok(index),
            Ok(Decision::Refused { reason, .. }) => Err(Error::Failed(reason)),
            Ok(other) => Err(Error::Failed(format!("unexpected decision {other:?}"))),
            Err(error) => Err(Error::failed(error)),
        }
    }

    /// Uploads the next closed segment of every stream that has one. Returns the number of stored segments.
    async fn upload_all(&self, bucket: &Bucket) -> Result<usize, Error> {
        let (catalog, state, streams) = (self.watch.catalog(), self.state(), self.tier.streams());
        let names = streams.ends().into_iter().map(|(name, _)| name);
        let tiered = catalog.tiered_streams(names).into_iter();
        let next = |(stream, _): (String, _)| streams.closed_segment(&stream, state.offloaded_end(&stream));
        let due: Vec<ClosedSegment> = tiered.filter_map(next).collect();
        // Apply checks this too, but only after the segment has been read and hashed.
        if let Some(node) = catalog
            .voters
            .difference(&state.ready)
            .next()
            .filter(|_| !due.is_empty())
        {
            let name = catalog.node_name(*node);
            return Err(Error::Failed(format!(
                "voter {name} has not reported that it can read the bucket; start it with the same --tiering-url"
            )));
        }
        // Every attempt adds a record to the state, so a bucket that rejects writes must fail before that.
        if !due.is_empty() && self.tier.status().is_failing(Activity::Upload) {
            bucket.write_marker().await?;
        }
        let uploads = futures::stream::iter(due).map(|closed| self.upload_unless_trimmed(bucket, closed));
        let results: Vec<_> = uploads.buffer_unordered(CONCURRENT_SEGMENTS).collect().await;
        let stored = results.iter().filter(|result| result.is_ok()).count();
        // A stream that keeps failing must not slow down the others, so its error surfaces once they are done.
        let failed = results.into_iter().find_map(Result::err);
        failed.filter(|_| stored == 0).map_or(Ok(stored), Err)
    }

    async fn upload_unless_trimmed(&self, bucket: &Bucket, closed: ClosedSegment) -> Result<(), Error> {
        match self.upload(bucket, &closed).await {
            Err(_) if self.is_trimmed(&closed.stream, closed.offsets.end) => Ok(()),
            Err(Error::LocalDamage(reason)) => {
                self.lifecycle.damaged(&reason);
                Err(Error::LocalDamage(reason))
            }
            uploaded => uploaded,
        }
    }

    async fn upload(&self, bucket: &Bucket, closed: &ClosedSegment) -> Result<(), Error> {
        let (file, block_bytes) = (closed.clone(), self.options.block_bytes);
        let nonce = self.watch.environment.chance.next_u64();
        let segment = bucket.work(move || file.describe(block_bytes, nonce)).await??;
        let begin = Step::Begin {
            segment: segment.clone(),
        };
        let upload = self.propose(begin).await?;
        let segment = Arc::new(Segment { upload, ..segment });
        let store = |block: BlockRef| async move {
            let (file, wanted) = (closed.clone(), block.clone());
            let object = bucket.work(move || file.read_block(&wanted)).await??;
            bucket.store(&block, object).await?;
            self.tier.status().uploaded_bytes.add(block.block().bytes);
            Ok::<(), Error>(())
        };
        let blocks = futures::stream::iter(Vec::from_iter(BlockRef::all(&segment))).map(store);
        blocks.buffer_unordered(CONCURRENT_BLOCKS).try_collect::<()>().await?;
        let stream = closed.stream.clone();
        self.propose(Step::Commit { stream, upload }).await?;
        debug!(stream = closed.stream, base = %segment.base, bytes = segment.bytes, "offloaded a segment");
        Ok(())
    }

    fn is_trimmed(&self, stream: &str, end: Offset) -> bool {
        let extent = self.tier.streams().extent(stream);
        extent.is_none_or(|extent| end <= extent.start)
    }

    /// Retires trimmed segments and unfinished uploads. None of this task's uploads is running at this point.
    async fn retire(&self) -> Result<(), Error> {
        let state = self.state();
        let mut oldest = state.offloaded.values().filter_map(|segments| segments.first());
        if !state.uploading.is_empty() || oldest.any(|segment| self.is_trimmed(&segment.stream, segment.end)) {
            self.propose(Step::Retire).await?;
        }
        Ok(())
    }

    /// Deletes a batch of the retired uploads whose delay has passed, and which no backup and no standby can need.
    /// Returns whether the batch was full.
    async fn delete_retired(&self, bucket: &Bucket) -> Result<bool, Error> {
        let (state, now) = (self.state(), self.clocks.log_time());
        let age = |retired: &Retired| Duration::from_millis(now.0.saturating_sub(retired.time.0));
        let old = (state.retired.values()).filter(|retired| age(retired) >= self.options.deletion_delay);
        // Every promotion keeps the entries that a majority of the standbys has.
        let (catalog, members) = (self.watch.catalog(), self.group.view().members);
        let has = |node, index| (members.iter()).any(|member| member.node == node && member.matched >= Some(index));
        let old = old.filter(|retired| catalog.is_standby_majority(|node| has(node, retired.index)));
        // A deletion in another bucket would succeed, and the objects would then be forgotten.
        if old.clone().next().is_none() || !self.has_bucket() {
            return Ok(false);
        }
        let restorable = self.oldest_restorable().await?;
        let unused = old.filter(|retired| Some(retired.index) <= restorable);
        let unused: Vec<Arc<Segment>> = unused.map(|it| it.segment.clone()).take(DELETIONS_MAX).collect();
        if unused.is_empty() {
            return Ok(false);
        }
        self.gate.confirm().await.map_err(Error::failed)?;
        bucket.require_latest_epoch(catalog.epoch()).await?;
        let delete = |block: BlockRef| async move {
            if let Some(copies) = &self.copies {
                copies.delete(&block).await?;
            }
            bucket.delete(&block).await
        };
        let blocks: Vec<BlockRef> = unused.iter().flat_map(BlockRef::all).collect();
        let deletions = futures::stream::iter(blocks).map(delete);
        deletions
            .buffer_unordered(4 * CONCURRENT_BLOCKS)
            .try_collect::<()>()
            .await?;
        let uploads = unused.iter().map(|segment| segment.upload).collect();
        self.propose(Step::Forget { uploads }).await?;
        info!(segments = unused.len(), "deleted retired segments from the bucket");
        Ok(unused.len() == DELETIONS_MAX)
    }

    /// Returns the lowest index that the continuous backup can restore, or `None` if it is unknown. A restore reads
    /// the objects that were stored at its index.
    async fn oldest_restorable(&self) -> Result<Option<Index>, Error> {
        let catalog = self.watch.catalog();
        match &self.backup {
            Some(backup) => backup
                .oldest_restorable(History::of(&catalog))
                .await
                .map_err(Error::failed),
            // Another node may have a continuous backup, which this one cannot list.
            None => Ok(catalog
                .cluster
                .backup_configurations
                .is_empty()
                .then_some(Index(u64::MAX))),
        }
    }
}
