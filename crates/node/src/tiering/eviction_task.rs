//! Deletes this node's copies of offloaded segments that exceed the local retention.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use machine::tiering::{LocalRetention, Segment};
use machine::{Offset, TimeMs};
use store::streams::SegmentSpan;
use store::streams::tiering::BlockRef;

use super::bucket::Bucket;
use super::status::Activity;
use super::{Error, Tier};
use crate::background::StateWatch;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::Maintenance;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
const CONCURRENT_BLOCKS: usize = 4;

/// The dependencies of the task.
pub(crate) struct Evictor {
    pub tier: Tier,
    pub watch: StateWatch,
    pub maintenance: Maintenance,
    pub disk_space: DiskSpace,
}

impl Evictor {
    pub async fn run(self) {
        let Ok(bucket) = self.tier.bucket() else {
            return;
        };
        let mut delay = POLL_INTERVAL;
        while self.watch.pause(delay).await {
            // A member that is downloading a snapshot needs the segments that were not offloaded when it was created.
            let is_needed = self.maintenance.is_serving_snapshot() && !self.disk_space.is_low();
            if is_needed || self.tier.status().is_failing(Activity::Probe) {
                delay = POLL_INTERVAL;
                continue;
            }
            let (mut evicted, mut result) = (false, Ok(()));
            for segment in self.due() {
                match self.evict(&bucket, &segment).await {
                    Ok(()) => evicted = true,
                    failed => result = failed,
                }
            }
            self.tier.status().record(Activity::Evict, &result);
            delay = match result {
                _ if evicted => Duration::ZERO,
                Ok(()) => POLL_INTERVAL,
                Err(_) => (delay * 2).clamp(POLL_INTERVAL, RETRY_DELAY_MAX),
            };
        }
    }

    /// Returns the oldest local segment of each stream, if it is offloaded and exceeds the local retention.
    fn due(&self) -> Vec<Arc<Segment>> {
        let summary = self.watch.state.summary();
        let (offloaded, now) = (&summary.tiering.offloaded, self.watch.environment.clock.wall_ms());
        let oldest = |(stream, retention): (String, LocalRetention)| {
            let segments = offloaded.get(&stream)?;
            let base = first_excess(&self.tier.streams().local_segments(&stream), retention, TimeMs(now))?;
            let position = segments.binary_search_by_key(&base, |segment| segment.base).ok()?;
            Some(segments[position].clone())
        };
        let tiered = summary.catalog.tiered_streams(offloaded.keys().cloned());
        tiered.into_iter().filter_map(oldest).collect()
    }

    /// Deletes a local segment, after downloading every object and comparing it with the file. This node therefore
    /// never depends on an object that it cannot read, or that differs from the events that it has applied.
    async fn evict(&self, bucket: &Bucket, segment: &Arc<Segment>) -> Result<(), Error> {
        let local = || self.tier.streams().closed_segment(&segment.stream, segment.base);
        let local = || local().filter(|closed| closed.offsets.start == segment.base);
        // Without a local segment, it has been trimmed in the meantime.
        let Some(closed) = &local() else {
            return Ok(());
        };
        let differs = || {
            Error::Failed(format!(
                "the segment of stream {} at offset {} differs from its offloaded copy; run `seachange verify`",
                segment.stream, segment.base
            ))
        };
        if (closed.offsets.end, closed.bytes) != (segment.end, segment.bytes) {
            return Err(differs());
        }
        let compare = |block: BlockRef| async move {
            let object = match bucket.get(&block).await {
                // The leader may already have deleted its own copy.
                Err(error) if error.is_loss() && self.tier.status().is_probed.load(Ordering::Acquire) => {
                    let object = bucket.rebuild(&block, closed.clone()).await.ok_or(error)?;
                    bucket.store(&block, object.clone()).await?;
                    self.tier.status().count_repair(&bucket.key(&block));
                    object
                }
                object => object?,
            };
            let file = closed.clone();
            self.tier.status().downloaded_bytes.add(object.len() as u64);
            let is_equal = bucket.work(move || file.contains(&block, &object)).await??;
            is_equal.then_some(()).ok_or_else(differs)
        };
        let blocks = futures::stream::iter(Vec::from_iter(BlockRef::all(segment))).map(compare);
        match blocks.buffer_unordered(CONCURRENT_BLOCKS).try_collect::<()>().await {
            Ok(()) => self
                .maintenance
                .evict(&segment.stream, segment.end)
                .await
                .map_err(Error::failed),
            Err(_) if local().is_none() => Ok(()),
            failed => failed,
        }
    }
}

/// Returns the base offset of the oldest local segment, if it is closed and the stream exceeds its local retention.
fn first_excess(local: &[SegmentSpan], retention: LocalRetention, now: TimeMs) -> Option<Offset> {
    let [oldest, _, ..] = local else {
        return None;
    };
    let bytes: u64 = local.iter().map(|segment| segment.bytes).sum();
    let is_large = retention.bytes.is_some_and(|limit| bytes > limit);
    let is_old = (retention.age_ms).is_some_and(|age| oldest.last.0.saturating_add(age) < now.0);
    (is_large || is_old).then_some(oldest.base)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_limit_evicts_a_closed_segment() {
        let local = [(7, 100), (9, 200)].map(|(base, last)| SegmentSpan {
            base: Offset(base),
            bytes: 50,
            last: TimeMs(last),
        });
        let check = |local, bytes, age_ms| first_excess(local, LocalRetention { bytes, age_ms }, TimeMs(300));
        assert_eq!(check(&local, Some(100), Some(200)), None);
        assert_eq!(check(&local, Some(99), None), Some(Offset(7)));
        assert_eq!(check(&local, None, Some(199)), Some(Offset(7)));
        assert_eq!(check(&local, None, None), None);
        assert_eq!(check(&local[1..], Some(0), Some(0)), None, "the last segment can grow");
    }
}
