//! Access to one cluster's objects. Every operation has a timeout, and every download is verified.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::channel::oneshot;
use environment::objects::{ObjectError, ObjectStore};
use environment::{Environment, timeout};
use machine::ClusterId;
use machine::tiering::KEY_PREFIX;
use store::streams::tiering::{BlockRef, ClosedSegment};

use super::Error;

/// The timeout for a request, without the time for its data.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
const LISTING_TIMEOUT: Duration = Duration::from_secs(900);
/// The rate in bytes per second below which the transfer of a block times out.
const TRANSFER_RATE_MIN: u64 = 16 << 10;
/// The timeout of a probe. It is short, because it determines how soon an outage is reported.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of times that an upload writes and reads back a block before it fails.
const STORE_ATTEMPTS: usize = 3;

fn transfer_timeout(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / TRANSFER_RATE_MIN)
}
const MARKER_CONTENTS: &[u8] = b"SEAPROB\n";

/// The part of a bucket that belongs to one cluster. No other key can be addressed through it.
#[derive(Clone)]
pub(crate) struct Bucket {
    pub store: Arc<dyn ObjectStore>,
    environment: Environment,
    cluster: ClusterId,
    directory: String,
}

impl Bucket {
    pub fn new(environment: &Environment, store: &Arc<dyn ObjectStore>, cluster: ClusterId) -> Bucket {
        let directory = format!("{KEY_PREFIX}/{}", cluster.name());
        Bucket {
            store: store.clone(),
            environment: environment.clone(),
            cluster,
            directory,
        }
    }

    /// Returns the copies of a cluster's objects in the destination of its backup.
    pub fn of_copies(environment: &Environment, backup: &Arc<dyn ObjectStore>, cluster: ClusterId) -> Bucket {
        Bucket {
            directory: format!("{}/offloaded", cluster.name()),
            ..Bucket::new(environment, backup, cluster)
        }
    }

    pub fn key(&self, block: &BlockRef) -> String {
        let key = block.key(self.cluster);
        self.key_of(key.splitn(3, '/').last().unwrap_or_default())
    }

    /// Returns the key of an object that is not a block. Its name must start with `_`, as that of no stream does.
    pub fn key_of(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    /// Returns the stored size of each object, by key.
    pub async fn list(&self) -> Result<BTreeMap<String, u64>, Error> {
        Ok(self
            .run(&self.directory, LISTING_TIMEOUT, self.store.sizes(&self.directory))
            .await?
            .into_iter()
            .collect())
    }

    pub async fn write_tombstone(&self, block: &BlockRef) -> Result<(), Error> {
        let key = self.key(block);
        self.run(&key, REQUEST_TIMEOUT, self.store.put(&key, block.tombstone()))
            .await
    }

    /// Builds a block's object from a local segment. Returns `None` if the file is gone or has other contents.
    pub async fn rebuild(&self, block: &BlockRef, file: ClosedSegment) -> Option<Vec<u8>> {
        let block = block.clone();
        self.work(move || file.read_block(&block).ok().filter(|object| block.matches(object)))
            .await
            .ok()?
    }

    /// Writes the result of reading a block elsewhere, which may be its tombstone.
    pub async fn store_copy(&self, block: &BlockRef, read: Result<Vec<u8>, Error>) -> Result<(), Error> {
        match read {
            Err(Error::Tombstone) => self.write_tombstone(block).await,
            read => self.store(block, read?).await,
        }
    }

    async fn run<T>(
        &self,
        key: &str,
        limit: Duration,
        operation: impl Future<Output = Result<T, ObjectError>> + Send,
    ) -> Result<T, Error> {
        let timed_out = |_| ObjectError::Unavailable(format!("no response within {} s", limit.as_secs()));
        let result = timeout(&self.environment, limit, operation).await.map_err(timed_out);
        let key = key.to_owned();
        result.flatten().map_err(|error| Error::Object { key, error })
    }

    /// Runs blocking work on a separate thread.
    pub async fn work<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        let (done, wait) = oneshot::channel();
        self.environment.spawn_worker("tiering", async move {
            // The caller may have stopped waiting.
            done.send(work()).ok();
        });
        wait.await.map_err(|_| Error::failed("the worker thread stopped"))
    }

    /// Downloads a block, and verifies its SHA-256.
    pub async fn get(&self, block: &BlockRef) -> Result<Vec<u8>, Error> {
        let (key, expected) = (self.key(block), block.block().bytes);
        let download = async {
            let (mut download, mut object) = (self.store.download(&key).await?, Vec::new());
            // The size is a hint, so an allocation that fails is repeated in smaller steps.
            object.try_reserve_exact(expected as usize).ok();
            while object.len() as u64 <= expected
                && let Some(chunk) = download.read().await?
            {
                object.extend(chunk);
            }
            Ok(object)
        };
        let (object, block) = (
            self.run(&key, transfer_timeout(expected), download).await?,
            block.clone(),
        );
        if object.starts_with(&block.tombstone()) {
            return Err(Error::Tombstone);
        }
        let verified = self.work(move || block.matches(&object).then_some(object)).await?;
        verified.ok_or_else(|| Error::Object {
            key,
            error: ObjectError::Damaged("its SHA-256 differs from the recorded one".to_owned()),
        })
    }

    /// Writes a block, and verifies it by reading it back.
    pub async fn store(&self, block: &BlockRef, object: Vec<u8>) -> Result<(), Error> {
        let (key, mut attempts) = (self.key(block), 0);
        loop {
            attempts += 1;
            let result = match self
                .run(
                    &key,
                    transfer_timeout(object.len() as u64),
                    self.store.put(&key, object.clone()),
                )
                .await
            {
                Ok(()) => self.get(block).await.map(drop),
                failed => failed,
            };
            if result.is_ok() || attempts == STORE_ATTEMPTS {
                return result;
            }
        }
    }

    pub async fn delete(&self, block: &BlockRef) -> Result<(), Error> {
        let key = self.key(block);
        self.run(&key, REQUEST_TIMEOUT, self.store.delete(&key)).await
    }

    /// Checks that a block exists and can be decrypted. Reads only its start.
    pub async fn probe_block(&self, block: &BlockRef) -> Result<(), Error> {
        let key = self.key(block);
        self.run(&key, PROBE_TIMEOUT, self.store.download(&key)).await.map(drop)
    }

    pub fn marker_key(&self) -> String {
        self.key_of("_marker")
    }

    /// Checks that the marker exists and can be decrypted. Only the leader writes it, so a node that finds it shares the
    /// leader's bucket.
    pub async fn probe_marker(&self) -> Result<(), Error> {
        let key = self.marker_key();
        self.run(&key, PROBE_TIMEOUT, self.store.download(&key)).await.map(drop)
    }

    pub async fn write_marker(&self) -> Result<(), Error> {
        let key = self.marker_key();
        let write = self.store.put(&key, MARKER_CONTENTS.to_vec());
        self.run(&key, PROBE_TIMEOUT, write).await
    }

    fn epoch_key(&self, epoch: u64) -> String {
        self.key_of(&format!("_epoch-{epoch}"))
    }

    pub async fn write_epoch_marker(&self, epoch: u64) -> Result<(), Error> {
        let key = self.epoch_key(epoch);
        let write = self.store.put(&key, MARKER_CONTENTS.to_vec());
        self.run(&key, PROBE_TIMEOUT, write).await
    }

    /// Fails if a later epoch of the cluster uses the bucket. Both epochs refer to the objects from before the later one.
    pub async fn require_latest_epoch(&self, epoch: u64) -> Result<(), Error> {
        let key = self.epoch_key(epoch + 1);
        match self.run(&key, PROBE_TIMEOUT, self.store.download(&key)).await {
            Err(Error::Object {
                error: ObjectError::NotFound,
                ..
            }) => Ok(()),
            Err(error) if !error.is_wrong_contents() => Err(error),
            Ok(_) | Err(_) => Err(Error::Failed(format!(
                "a recovery or a promotion has started a later epoch of this cluster, which may need the objects; stop \
                 these nodes, or delete {key} if that epoch was abandoned"
            ))),
        }
    }
}
