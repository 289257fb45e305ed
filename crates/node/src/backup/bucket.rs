//! Typed access to the objects of a backup destination. Every operation has a timeout.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use environment::objects::{ObjectError, ObjectStore, Operation};
use environment::{BoxFuture, Environment, timeout};
use machine::{ClusterId, Index};

use super::names::{DONE, Epoch, History, PageName, SegmentName, SnapshotName, parse_cluster};
use super::objects::{Manifest, Page};
use super::{Error, Inventory};
use crate::storage::error::StorageError;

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
}

impl Bucket {
    #[must_use]
    pub fn new(environment: &Environment, store: Arc<dyn ObjectStore>) -> Bucket {
        let environment = environment.clone();
        Bucket { store, environment }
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

    pub(super) async fn segments(&self, history: History) -> Result<Vec<SegmentName>, Error> {
        let directory = history.directory(SegmentName::DIRECTORY);
        self.names(&directory, None, SegmentName::parse).await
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
        self.run(key, REQUEST_TIMEOUT, self.store.download(key)).await.map(drop)
    }

    /// Returns whether an object is encrypted with the key that new objects get.
    pub(super) async fn has_current_key(&self, key: &str) -> Result<bool, Error> {
        self.run(key, REQUEST_TIMEOUT, self.store.has_current_key(key)).await
    }

    async fn get(&self, key: &str) -> Result<Vec<u8>, Error> {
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
        let mut download = self.run(key, REQUEST_TIMEOUT, self.store.download(key)).await?;
        while let Some(chunk) = self.run(key, REQUEST_TIMEOUT, download.read()).await? {
            receive(chunk)?;
        }
        Ok(())
    }

    /// Copies an object to a new file, and syncs the file. Blocks while it writes.
    pub(super) async fn download(&self, key: &str, path: &Path) -> Result<(), Error> {
        let failed = |error| Error::from(StorageError::file(path, error));
        let file = self.environment.disk.create_new(path).map_err(failed)?;
        let mut at = 0;
        let write = |chunk: Vec<u8>| {
            file.write_all_at(&chunk, at).map_err(failed)?;
            at += chunk.len() as u64;
            Ok(())
        };
        self.read(key, write).await?;
        file.sync_data().map_err(failed)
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
