//! Copies offloaded segments for backups and restores.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use environment::objects::ObjectStore;
use environment::{Disk, Environment};
use futures::StreamExt;
use machine::tiering::State;
use machine::{ClusterId, Index};
use store::snapshot::Reader;
use store::streams::tiering::{BlockRef, ClosedSegment};

use super::Error;
use super::bucket::Bucket;
use crate::storage::error::StorageError;

const CONCURRENT_BLOCKS: usize = 8;

/// The buckets between which a restore copies the offloaded segments. They can be the same, because each key contains
/// the id of its cluster.
#[derive(Clone)]
pub struct Transfer {
    /// The directory backup that is being restored, which has copies under the old cluster's keys.
    pub directory: Option<Arc<dyn ObjectStore>>,
    /// The old cluster's bucket. It is only read.
    pub source: Arc<dyn ObjectStore>,
    pub target: Arc<dyn ObjectStore>,
    /// Whether the target is only listed.
    pub is_dry_run: bool,
}

/// Copies blocks from the keys of one cluster to those of another, and verifies both copies.
pub(crate) struct Copier {
    disk: Arc<dyn Disk>,
    source: Bucket,
    /// The copies in the backup. They are preferred, because the source may be unreachable.
    copies: Option<Bucket>,
    target: Bucket,
    is_dry_run: bool,
    /// The blocks that this process has copied.
    done: BTreeSet<(Index, usize)>,
}

impl Copier {
    pub fn new(
        environment: &Environment,
        transfer: &Transfer,
        backup: Option<&Arc<dyn ObjectStore>>,
        old: ClusterId,
        new: ClusterId,
    ) -> Copier {
        let directory = transfer.directory.as_ref().map(|it| Bucket::new(environment, it, old));
        Copier {
            disk: environment.disk.clone(),
            source: Bucket::new(environment, &transfer.source, old),
            copies: backup
                .map(|backup| Bucket::of_copies(environment, backup, old))
                .or(directory),
            target: Bucket::new(environment, &transfer.target, new),
            is_dry_run: transfer.is_dry_run,
            done: BTreeSet::new(),
        }
    }

    /// Copies the stored segments, from the directory `streams` if it has them. Returns the unreadable blocks, with an
    /// error if one may still be intact.
    /// `on_progress` receives the finished and the total bytes.
    pub async fn copy(
        &mut self,
        state: &State,
        streams: &Path,
        on_progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<Vec<(BlockRef, Option<Error>)>, Error> {
        let blocks: Vec<_> = state
            .stored()
            .flat_map(BlockRef::all)
            .filter(|it| !self.done.contains(&it.id()))
            .collect();
        let (mut done_bytes, total_bytes) = (0, blocks.iter().map(|it| it.block().bytes).sum());
        // The listing only serves a resumed restore, and the credentials may not permit it. A dry run has no other check of them.
        let (this, mut listed) = match self.target.list().await {
            Err(error) if self.is_dry_run => return Err(error),
            listed => (&*self, listed.unwrap_or_default()),
        };
        if let Some(copies) = &self.copies {
            listed.append(&mut copies.list().await?);
        }
        let copy = |block: BlockRef| {
            let is_resumed = listed.contains_key(&this.target.key(&block));
            let copies = this
                .copies
                .as_ref()
                .filter(|copies| listed.contains_key(&copies.key(&block)));
            async move { (this.copy_one(&block, streams, is_resumed, copies).await, block) }
        };
        let (mut copied, mut lost) = (Vec::new(), Vec::new());
        let mut results = futures::stream::iter(blocks)
            .map(copy)
            .buffer_unordered(CONCURRENT_BLOCKS);
        while let Some((exists, block)) = results.next().await {
            done_bytes += block.block().bytes;
            on_progress(done_bytes, total_bytes);
            match exists {
                Ok(true) => copied.push(block.id()),
                Ok(false) => lost.push((block, None)),
                Err(error) if error.is_wrong_contents() => lost.push((block, Some(error))),
                Err(error) => return Err(error),
            }
        }
        drop(results);
        self.done.extend(copied);
        Ok(lost)
    }

    async fn copy_one(
        &self,
        block: &BlockRef,
        streams: &Path,
        is_resumed: bool,
        copies: Option<&Bucket>,
    ) -> Result<bool, Error> {
        // The key file may have changed since the earlier run.
        if is_resumed
            && self.target.get(block).await.is_ok()
            && self.target.store.has_current_key(&self.target.key(block)).await == Ok(true)
        {
            return Ok(true);
        }
        let file = ClosedSegment::of_upload(self.disk.clone(), streams, block.segment());
        let mut read = self.target.rebuild(block, file).await.map(Ok);
        for bucket in copies.into_iter().chain([&self.source]) {
            if !matches!(read, Some(Ok(_) | Err(Error::Tombstone))) {
                // A copy that is unreachable or undecryptable may be intact, so its error outlasts the loss of another.
                read = Some(bucket.get(block).await)
                    .filter(|read| !read.as_ref().is_err_and(Error::is_loss))
                    .or(read);
            }
        }
        match read {
            None => Ok(false),
            Some(Ok(_) | Err(Error::Tombstone)) if self.is_dry_run => Ok(true),
            Some(read) => self.target.store_copy(block, read).await.map(|()| true),
        }
    }

    pub async fn write_tombstones(&self, lost: &[BlockRef]) -> Result<(), Error> {
        for batch in lost.chunks(CONCURRENT_BLOCKS) {
            if !self.is_dry_run {
                futures::future::try_join_all(batch.iter().map(|block| self.target.write_tombstone(block))).await?;
            }
        }
        Ok(())
    }
}

/// Returns the offloaded blocks to which a snapshot refers. Blocks while it reads the whole file.
///
/// # Errors
/// The snapshot is corrupt, or cannot be read.
pub fn offloaded_in_snapshot(disk: &dyn Disk, path: &Path) -> Result<Vec<BlockRef>, StorageError> {
    let mut state = State::default();
    Reader::open(disk, path)?.rows(|table, key, row| state.load_row(table, &key, &row).map_err(StorageError::from))?;
    Ok(state.stored().flat_map(BlockRef::all).collect())
}
