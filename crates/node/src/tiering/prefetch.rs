//! Holds the downloads that a Kafka fetch has started without waiting for them, until a later fetch reads them. In the cache
//! alone, the blocks of many partitions could evict each other for ever.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::{Environment, Instant};
use futures::FutureExt;
use machine::{Index, Prefetch};
use store::streams::tiering::BlockRef;

use super::Error;
use super::loader::{Download, read_error};

/// The time for which a finished download waits for its reader. It then competes with the other blocks in the cache.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// The time for which a failure is reported before the download is repeated.
const FAILURE_TIME: Duration = Duration::from_secs(1);
const ADMISSION_POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Prefetched(BTreeMap<(Index, usize), Held>);

struct Held {
    download: Download,
    bytes: u64,
    /// `None` until the download is seen to have finished.
    expires_at: Option<Instant>,
}

impl Prefetched {
    pub fn release(&mut self, block: &BlockRef) {
        self.0.remove(&block.id());
    }

    /// Drops the expired downloads, and returns the size of the others.
    pub fn bytes(&mut self, now: Instant) -> u64 {
        self.0.retain(|_, held| {
            let Some(result) = held.download.clone().now_or_never() else {
                return true;
            };
            if !matches!(result, Ok(Ok(_))) {
                held.bytes = 0;
            }
            now < *held
                .expires_at
                .get_or_insert(now + if held.bytes == 0 { FAILURE_TIME } else { HOLD_TIME })
        });
        self.0.values().map(|held| held.bytes).sum()
    }

    /// Returns the state of a block that is not in memory. Calls `start` if the downloads then stay within `bytes_max`.
    pub fn poll(
        &mut self,
        environment: &Environment,
        block: &BlockRef,
        bytes_max: u64,
        start: impl FnOnce() -> Download,
    ) -> Prefetch {
        let (used, bytes) = (self.bytes(environment.clock.now()), block.block().bytes);
        if !self.0.contains_key(&block.id()) && used > 0 && used + bytes > bytes_max {
            let environment = environment.clone();
            return Prefetch::Loading(Box::pin(async move { environment.sleep(ADMISSION_POLL).await }));
        }
        let held = self.0.entry(block.id()).or_insert_with(|| Held {
            download: start(),
            bytes,
            expires_at: None,
        });
        match held.download.peek() {
            Some(Ok(Err(error))) => Prefetch::Failed(read_error(error)),
            Some(Err(_)) => Prefetch::Failed(read_error(&Error::failed("the node is stopping"))),
            Some(Ok(Ok(_))) | None => Prefetch::Loading(Box::pin(held.download.clone().map(drop))),
        }
    }
}
