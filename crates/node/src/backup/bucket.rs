//! Typed access to the objects of a backup destination. Every operation has a timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::objects::{ObjectError, ObjectStore, Operation};
use environment::{BoxFuture, Environment, timeout};
use machine::{ClusterId, Index};

use super::error::conclusive;
use super::names::{DONE, Epoch, History, PageName, SegmentName, SnapshotName, parse_cluster};
use super::objects::{Manifest, Page};
use super::{Error, Inventory};

/// The timeout of a request that transfers at most one page or chunk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of a listing that can have hundreds of thousands of keys, and of the end of a multipart upload.
const LONG_TIMEOUT: Duration = Duration::from_secs(900);
/// Pages and manifests are far smaller than this, so a larger object is not read into memory.
const SMALL_OBJECT_BYTES_MAX: usize = 256 << 20;

/// A backup destination, which can hold the backups of several clusters. Clones share the connection.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    environment: Environment,
    /// The number of times that the start of a download is repeated.
    retries: u32,
}

impl Bucket {
    #[must_use]
    pub fn new(environment: &Environment, store: Arc<dyn ObjectStore>) -> Bucket {
        let environment = environment.clone();
        Bucket {
            store,
            environment,
            retries: 0,
        }
    }

    /// Lets downloads outlast an outage of a few seconds. Otherwise, a task that reads hundreds of objects might never finish.
    pub(crate) fn with_retries(self) -> Bucket {
        Bucket { retries: 4, ..self }
    }

    async fn open<'a, T>(&self, key: &str, operation: impl Fn() -> Operation<'a, T>) -> Result<T, Error> {
        for _ in 0..self.retries {
            if let Ok(result) = conclusive(self.run(key, REQUEST_TIMEOUT, operation()).await) {
                return result;
            }
            self.environment.sleep(Duration::from_secs(1)).await;
        }
        self.run(key, REQUEST_TIMEOUT, operation()).await
    }

    pub(super) fn environment(&self) -> &Environment {
        &self.environment
    }

    async fn run<T>(&self, key: &str, limit: Duration, operation: Operation<'_, T>) -> Result<T, Error> {
        let timed_out = |_| ObjectError::Unavailable(format!("no response within {} s", limit.as_secs()));
        let result = timeout(&self.environment, limit, operation).await.map_err(timed_out);
        result.flatten().map_err(|error| Error::Object {
            key: key.to_owned(),
            error,
        })
    }

    pub(crate) fn store(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    /// Returns the clusters that have a directory, which may be empty.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub async fn clusters(&self) -> Result<Vec<ClusterId>, Error> {
        let names = self.run("", REQUEST_TIMEOUT, self.store.directories("")).await?;
        Ok(names.iter().filter_map(|name| parse_cluster(name)).collect())
    }

    /// Returns the epochs of a cluster that have a directory, oldest first.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub async fn histories(&self, cluster: ClusterId) -> Result<Vec<History>, Error> {
        let key = cluster.name();
        let names = self.run(&key, REQUEST_TIMEOUT, self.store.directories(&key)).await?;
        let mut epochs: Vec<Epoch> = names.iter().filter_map(|name| Epoch::parse(name)).collect();
        epochs.sort_unstable();
        Ok(epochs.into_iter().map(|epoch| History { cluster, epoch }).collect())
    }

    /// Fails unless the destination can be listed, and the manifest of the cluster's newest snapshot can be decrypted.
    pub(crate) async fn probe(&self, cluster: ClusterId) -> Result<(), Error> {
        for history in self.histories(cluster).await?.into_iter().rev() {
            if let Some(snapshot) = self.snapshots(history).await?.pop() {
                return self.manifest(history, snapshot).await.map(drop);
            }
        }
        Ok(())
    }

    /// Returns the clusters that have at least one snapshot or page.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub fn clusters_with_data(&self) -> BoxFuture<'_, Result<Vec<ClusterId>, Error>> {
        Box::pin(async move {
            let mut found = Vec::new();
            for cluster in self.clusters().await? {
                for history in self.histories(cluster).await? {
                    if !self.snapshots(history).await?.is_empty() || !self.pages(history, Index(0)).await?.is_empty() {
                        found.push(cluster);
                        break;
                    }
                }
            }
            Ok(found)
        })
    }

    /// Lists every epoch of a cluster that has data, oldest first.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub fn inventories(&self, cluster: ClusterId) -> BoxFuture<'_, Result<Vec<Inventory>, Error>> {
        Box::pin(async move {
            let mut inventories = Vec::new();
            for history in self.histories(cluster).await? {
                let (snapshots, pages) = (self.snapshots(history).await?, self.pages(history, Index(0)).await?);
                if !snapshots.is_empty() || !pages.is_empty() {
                    inventories.push(Inventory::new(history, snapshots, pages));
                }
            }
            Ok(inventories)
        })
    }

    /// Adds the snapshots that have no manifest. Their objects may still be complete, which a restore finds out.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub async fn with_unfinished(&self, mut epochs: Vec<Inventory>) -> Result<Vec<Inventory>, Error> {
        for Inventory { history, snapshots, .. } in &mut epochs {
            snapshots.extend(self.snapshot_files(*history).await?);
            snapshots.sort_unstable();
            snapshots.dedup();
        }
        Ok(epochs)
    }

    /// Lists a directory, and ignores objects whose names `parse` rejects. Those are never deleted either.
    async fn names<T>(
        &self,
        directory: &str,
        after: Option<String>,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let listing = self.store.list(directory, after.as_deref());
        let keys = self.run(directory, LONG_TIMEOUT, listing).await?;
        let name = |key: &String| parse(key.strip_prefix(directory)?.strip_prefix('/')?);
        Ok(keys.iter().filter_map(name).collect())
    }

    /// Returns the pages that end at `from` or later, ordered by their last entry.
    pub(super) async fn pages(&self, history: History, from: Index) -> Result<Vec<PageName>, Error> {
        let directory = history.directory(PageName::DIRECTORY);
        let after = (from > Index(0)).then(|| format!("{directory}/{:020}", from.0));
        self.names(&directory, after, PageName::parse).await
    }

    /// Returns the complete snapshots, oldest first.
    pub(super) async fn snapshots(&self, history: History) -> Result<Vec<SnapshotName>, Error> {
        let parse = |name: &str| SnapshotName::parse(name.strip_suffix(DONE)?);
        let directory = history.directory(SnapshotName::DIRECTORY);
        let mut snapshots = self.names(&directory, None, parse).await?;
        snapshots.sort_unstable();
        Ok(snapshots)
    }

    /// Returns the lowest index that can be restored. Returns `None` if `history` has no snapshot yet, or if another
    /// epoch still has one, because the indexes of two epochs are not comparable.
    pub(crate) async fn oldest_restorable(&self, history: History) -> Result<Option<Index>, Error> {
        for other in self.histories(history.cluster).await? {
            if other != history && !self.snapshots(other).await?.is_empty() {
                return Ok(None);
            }
        }
        Ok(self.snapshots(history).await?.iter().map(|it| it.index).min())
    }

    /// Returns the snapshot files, including those of unfinished uploads.
    pub(super) async fn snapshot_files(&self, history: History) -> Result<Vec<SnapshotName>, Error> {
        let directory = history.directory(SnapshotName::DIRECTORY);
        self.names(&directory, None, SnapshotName::parse).await
    }

    /// Returns the segments and state files, with their stored sizes.
    pub(super) async fn segments(&self, history: History) -> Result<BTreeMap<SegmentName, u64>, Error> {
        let directory = history.directory(SegmentName::DIRECTORY);
        let sizes = self.run(&directory, LONG_TIMEOUT, self.store.sizes(&directory)).await?;
        let parse = |(key, bytes): (String, u64)| {
            Some((
                SegmentName::parse(key.strip_prefix(&directory)?.strip_prefix('/')?)?,
                bytes,
            ))
        };
        Ok(sizes.into_iter().filter_map(parse).collect())
    }

    /// Returns the stored size of a snapshot without its segments and state files, or zero if it is missing.
    pub(super) async fn snapshot_bytes(&self, history: History, snapshot: SnapshotName) -> Result<u64, Error> {
        let (directory, key) = (history.directory(SnapshotName::DIRECTORY), snapshot.key(history));
        let sizes = self.run(&directory, LONG_TIMEOUT, self.store.sizes(&directory)).await?;
        Ok(sizes.into_iter().find(|listed| listed.0 == key).unwrap_or_default().1)
    }

    /// Returns the keys of a snapshot's objects.
    ///
    /// # Errors
    /// Its manifest cannot be read.
    pub async fn keys_of(&self, history: History, snapshot: SnapshotName) -> Result<Vec<String>, Error> {
        let segments = self
            .manifest(history, snapshot)
            .await?
            .segments
            .into_iter()
            .map(|it| it.key(history));
        Ok(segments
            .chain([snapshot.key(history), snapshot.manifest_key(history)])
            .collect())
    }

    /// Lists the newest snapshot of an epoch, and the pages after it.
    pub(super) async fn newest(&self, history: History) -> Result<Inventory, Error> {
        let snapshot = self.snapshots(history).await?.pop();
        let pages = self
            .pages(history, snapshot.map(|it| it.index).unwrap_or_default())
            .await?;
        Ok(Inventory::new(history, Vec::from_iter(snapshot), pages))
    }

    pub(super) async fn page(&self, history: History, name: PageName) -> Result<Page, Error> {
        Page::decode(history, name, &self.get(&name.key(history)).await?)
    }

    pub(super) async fn manifest(&self, history: History, snapshot: SnapshotName) -> Result<Manifest, Error> {
        let key = snapshot.manifest_key(history);
        Manifest::unsealed(&key, &self.get(&key).await?)
    }

    /// Fails if an object is missing or cannot be decrypted. Reads only its start.
    pub(super) async fn require_readable(&self, key: &str) -> Result<(), Error> {
        self.open(key, || self.store.download(key)).await.map(drop)
    }

    /// Returns whether an object is encrypted with the key that new objects get.
    pub(super) async fn has_current_key(&self, key: &str) -> Result<bool, Error> {
        self.open(key, || self.store.has_current_key(key)).await
    }

    pub(super) async fn get(&self, key: &str) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        let append = |chunk: Vec<u8>| {
            if bytes.len() + chunk.len() > SMALL_OBJECT_BYTES_MAX {
                return Err(Error::damaged(key, "it is too large"));
            }
            bytes.extend(chunk);
            Ok(())
        };
        self.read(key, append).await?;
        Ok(bytes)
    }

    /// Passes an object to `receive`, one chunk at a time.
    pub(super) async fn read(
        &self,
        key: &str,
        mut receive: impl FnMut(Vec<u8>) -> Result<(), Error> + Send,
    ) -> Result<(), Error> {
        let mut download = self.open(key, || self.store.download(key)).await?;
        while let Some(chunk) = self.run(key, REQUEST_TIMEOUT, download.read()).await? {
            receive(chunk)?;
        }
        Ok(())
    }

    pub(super) async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Error> {
        self.run(key, REQUEST_TIMEOUT, self.store.put(key, bytes)).await
    }

    /// Stores an object of `bytes` bytes. `chunk_at` returns a non-empty chunk at a byte offset.
    pub(super) async fn upload<F>(&self, key: &str, bytes: u64, chunk_at: impl Fn(u64) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<Vec<u8>, Error>>,
    {
        let mut upload = self.run(key, REQUEST_TIMEOUT, self.store.upload(key, bytes)).await?;
        // The parts grow with the object, and a call waits for up to three of 8,000. This allows about 8 kB/s for them.
        let limit = LONG_TIMEOUT + Duration::from_secs(bytes / (20 << 20));
        let mut at = 0;
        while at < bytes {
            let chunk = chunk_at(at).await?;
            at += chunk.len() as u64;
            self.run(key, limit, upload.write(chunk)).await?;
        }
        self.run(key, limit, upload.finish()).await
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), Error> {
        self.run(key, REQUEST_TIMEOUT, self.store.delete(key)).await
    }
}
