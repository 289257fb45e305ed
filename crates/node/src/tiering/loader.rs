//! Downloads offloaded blocks into the cache for readers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::channel::{Semaphore, oneshot};
use environment::{Environment, timeout};
use futures::FutureExt;
use futures::future::Shared;
use machine::{ClusterId, Index, ReadError};
use parking_lot::Mutex;
use store::streams::StreamReader;
use store::streams::tiering::BlockRef;

use super::bucket::Bucket;
use super::status::{Activity, Status};
use super::{Error, Options};

/// The time for which a read waits for a block. The download continues afterwards, so a retry can find it cached.
const READ_WAIT: Duration = Duration::from_secs(8);
const CONCURRENT_DOWNLOADS: usize = 16;
/// The number of blocks that are downloaded ahead of a sequential reader.
const READ_AHEAD_BLOCKS: isize = 3;

type Download = Shared<oneshot::Receiver<Result<Arc<Vec<u8>>, Error>>>;

/// A node's handle to tiered storage. It exists even if the node has no bucket. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Tier(Arc<Inner>);

struct Inner {
    environment: Environment,
    cluster: ClusterId,
    options: Option<Options>,
    streams: StreamReader,
    status: Status,
    permits: Semaphore,
    /// The downloads in progress. Concurrent reads of a block share one.
    downloads: Mutex<BTreeMap<(Index, usize), Download>>,
    /// The block whose download failed last.
    failed: Mutex<Option<BlockRef>>,
}

impl Tier {
    pub fn new(environment: &Environment, cluster: ClusterId, options: Option<Options>, streams: StreamReader) -> Tier {
        Tier(Arc::new(Inner {
            environment: environment.clone(),
            cluster,
            options,
            streams,
            status: Status::default(),
            permits: Semaphore::new(CONCURRENT_DOWNLOADS),
            downloads: Mutex::default(),
            failed: Mutex::default(),
        }))
    }

    pub fn options(&self) -> Option<&Options> {
        self.0.options.as_ref()
    }

    pub fn status(&self) -> &Status {
        &self.0.status
    }

    pub fn streams(&self) -> &StreamReader {
        &self.0.streams
    }

    pub(super) fn bucket(&self) -> Result<Bucket, Error> {
        Ok(Bucket {
            store: self.options().ok_or(Error::NotConfigured)?.store.clone(),
            environment: self.0.environment.clone(),
            cluster: self.0.cluster,
        })
    }

    /// Returns a block's object. Reads of the streams find the block for as long as the result is held.
    ///
    /// # Errors
    /// Every failure is [`ReadError::Unavailable`], which clients retry. A consumer would skip events that are reported
    /// as trimmed, and a report of damage would rebuild this node, whose disk is intact.
    pub async fn load(&self, block: &BlockRef) -> Result<Arc<Vec<u8>>, ReadError> {
        let cache = self.0.streams.block_cache();
        if let Some(object) = cache.get(block) {
            return Ok(object);
        }
        let download = self.download(block);
        if block
            .neighbor(-1)
            .is_some_and(|previous| cache.get(&previous).is_some())
        {
            let ahead = (1..=READ_AHEAD_BLOCKS).filter_map(|distance| block.neighbor(distance));
            let absent = ahead.filter(|next| cache.get(next).is_none());
            absent.for_each(|next| drop(self.download(&next)));
        }
        let loaded = match timeout(&self.0.environment, READ_WAIT, download).await {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(_)) | Err(_) => Err(Error::failed("the download has not finished yet")),
        };
        loaded.map_err(|error| {
            ReadError::Unavailable(format!(
                "cannot read offloaded events from object storage ({error}); the events have not been trimmed, so \
                 retry the read"
            ))
        })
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
        let object = self.bucket()?.get(block).await?;
        self.0.status.downloaded_bytes.add(object.len() as u64);
        let cache_bytes = self.options().map_or(0, |options| options.cache_bytes);
        Ok(self.0.streams.block_cache().insert(block, object, cache_bytes))
    }

    /// Records the result of a download. The success of one block does not hide the failure of another.
    fn finish<T>(&self, block: &BlockRef, result: &Result<T, Error>) {
        let mut failed = self.0.failed.lock();
        if result.is_err() || failed.as_ref().is_some_and(|failed| failed.id() == block.id()) {
            *failed = result.is_err().then(|| block.clone());
            self.0.status.record(Activity::Read, result);
        }
    }
}
