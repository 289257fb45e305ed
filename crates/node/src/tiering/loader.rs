//! Downloads offloaded blocks into the cache for readers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::channel::{Semaphore, oneshot};
use environment::{Environment, timeout};
use futures::FutureExt;
use futures::future::Shared;
use machine::{ClusterId, Index, Prefetch, ReadError, TimeMs};
use parking_lot::Mutex;
use store::streams::StreamReader;
use store::streams::tiering::BlockRef;

use super::bucket::Bucket;
use super::prefetch::Prefetched;
use super::status::{Activity, Status};
use super::{Error, Options};

/// The time for which a read waits for a block. The download continues afterwards, so a retry can find it cached.
const READ_WAIT: Duration = Duration::from_secs(8);
const CONCURRENT_DOWNLOADS: usize = 16;
/// The number of blocks that are downloaded ahead of a sequential reader.
const READ_AHEAD_BLOCKS: isize = 3;

pub(super) type Download = Shared<oneshot::Receiver<Result<Arc<Vec<u8>>, Error>>>;

/// A node's handle to tiered storage. It exists even if the node has no bucket. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Tier(Arc<Inner>);

struct Inner {
    environment: Environment,
    cluster: ClusterId,
    options: Option<Options>,
    streams: StreamReader,
    status: Status,
    started: TimeMs,
    permits: Semaphore,
    /// The downloads in progress. Concurrent reads of a block share one.
    downloads: Mutex<BTreeMap<(Index, usize), Download>>,
    /// The block whose download failed last.
    failed: Mutex<Option<BlockRef>>,
    prefetched: Mutex<Prefetched>,
}

impl Tier {
    pub fn new(environment: &Environment, cluster: ClusterId, options: Option<Options>, streams: StreamReader) -> Tier {
        Tier(Arc::new(Inner {
            environment: environment.clone(),
            cluster,
            options,
            streams,
            status: Status::default(),
            started: TimeMs(environment.clock.wall_ms()),
            permits: Semaphore::new(CONCURRENT_DOWNLOADS),
            downloads: Mutex::default(),
            failed: Mutex::default(),
            prefetched: Mutex::default(),
        }))
    }

    pub fn options(&self) -> Option<&Options> {
        self.0.options.as_ref()
    }

    /// Returns the time at which the node started.
    pub fn started(&self) -> TimeMs {
        self.0.started
    }

    pub fn status(&self) -> &Status {
        &self.0.status
    }

    pub fn streams(&self) -> &StreamReader {
        &self.0.streams
    }

    pub(super) fn bucket(&self) -> Result<Bucket, Error> {
        let options = self.options().ok_or(Error::NotConfigured)?;
        Ok(Bucket::new(&self.0.environment, &options.store, self.0.cluster))
    }

    /// Returns a block if it is in memory, and otherwise starts its download.
    pub fn prefetch(&self, block: &BlockRef) -> Prefetch {
        let (cached, mut prefetched) = (self.0.streams.block_cache().get(block), self.0.prefetched.lock());
        if let Some(object) = cached {
            prefetched.release(block);
            return Prefetch::Ready(object);
        }
        let bytes_max = self.options().map_or(0, |options| options.cache_bytes / 2);
        prefetched.poll(&self.0.environment, block, bytes_max, || self.download_ahead(block))
    }

    /// Returns a block's object or tombstone. Reads of the streams find the block for as long as the result is held.
    ///
    /// # Errors
    /// See [`read_error`].
    pub async fn load(&self, block: &BlockRef) -> Result<Arc<Vec<u8>>, ReadError> {
        if let Some(object) = self.0.streams.block_cache().get(block) {
            return Ok(object);
        }
        let loaded = match timeout(&self.0.environment, READ_WAIT, self.download_ahead(block)).await {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(_)) | Err(_) => Err(Error::failed("the download has not finished yet")),
        };
        loaded.map_err(|error| read_error(&error))
    }

    /// Starts to download a block, and the following ones if the reader is sequential.
    fn download_ahead(&self, block: &BlockRef) -> Download {
        let (cache, download) = (self.0.streams.block_cache(), self.download(block));
        if block
            .neighbor(-1)
            .is_some_and(|previous| cache.get(&previous).is_some())
        {
            let ahead = (1..=READ_AHEAD_BLOCKS).filter_map(|distance| block.neighbor(distance));
            let absent = ahead.filter(|next| cache.get(next).is_none());
            absent.for_each(|next| drop(self.download(&next)));
        }
        download
    }

    /// Repeats the last failed download, so that its failure is reported for exactly as long as it persists.
    pub(super) async fn retry_failed_read(&self, state: &machine::tiering::State) {
        let Some(block) = self.0.failed.lock().clone() else {
            return;
        };
        if state.stored().any(|segment| segment.upload == block.id().0) {
            self.download(&block).await.ok();
        } else {
            self.finish(&block, &Ok(()));
        }
    }

    fn download(&self, block: &BlockRef) -> Download {
        let mut downloads = self.0.downloads.lock();
        if let Some(running) = downloads.get(&block.id()) {
            return running.clone();
        }
        let (done, download) = oneshot::channel();
        let download = download.shared();
        downloads.insert(block.id(), download.clone());
        drop(downloads);
        let (tier, block) = (self.clone(), block.clone());
        self.0.environment.spawn_essential("tiering download", async move {
            let result = tier.fetch(&block).await;
            tier.finish(&block, &result);
            tier.0.downloads.lock().remove(&block.id());
            // A block that was read ahead has no waiting reader.
            done.send(result).ok();
        });
        download
    }

    async fn fetch(&self, block: &BlockRef) -> Result<Arc<Vec<u8>>, Error> {
        let _permit = self.0.permits.acquire().await;
        let object = match self.bucket()?.get(block).await {
            Err(Error::Tombstone) => block.tombstone(),
            object => object?,
        };
        self.0.status.downloaded_bytes.add(object.len() as u64);
        let cache_bytes = self.options().map_or(0, |options| options.cache_bytes);
        let cache_bytes = cache_bytes.saturating_sub(self.0.prefetched.lock().bytes(self.0.environment.clock.now()));
        Ok(self.0.streams.block_cache().insert(block, object, cache_bytes))
    }

    /// Records the result of a download. The success of one block does not hide the failure of another.
    fn finish<T>(&self, block: &BlockRef, result: &Result<T, Error>) {
        let mut failed = self.0.failed.lock();
        if result.as_ref().is_err_and(Error::is_loss) && failed.is_none() {
            *self.0.status.reported.lock() = Some(block.clone());
        }
        if result.is_err() || failed.as_ref().is_some_and(|failed| failed.id() == block.id()) {
            *failed = result.is_err().then(|| block.clone());
            self.0.status.record(Activity::Read, result);
        }
    }
}

/// Every failure is [`ReadError::Unavailable`], which clients retry. A consumer would skip events
/// that are reported as trimmed, and a report of damage would rebuild this node, whose disk is intact.
pub(super) fn read_error(error: &Error) -> ReadError {
    ReadError::Unavailable(format!(
        "cannot read offloaded events from object storage ({error}); the events have not been trimmed, so retry the read"
    ))
}
