//! Copies offloaded segments for backups and restores.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use environment::objects::ObjectStore;
use environment::{Disk, Environment};
use futures::{StreamExt, TryStreamExt};
use machine::ClusterId;
use machine::tiering::State;
use store::snapshot::Reader;
use store::streams::tiering::BlockRef;

use super::Error;
use super::bucket::Bucket;
use crate::storage::error::StorageError;

const CONCURRENT_BLOCKS: usize = 8;

/// The buckets between which a restore copies the offloaded segments. They can be the same, because each key contains
/// the id of its cluster.
#[derive(Clone)]
pub struct Transfer {
    /// The old cluster's bucket, or a directory backup. It is only read.
    pub source: Arc<dyn ObjectStore>,
    pub target: Arc<dyn ObjectStore>,
}

impl fmt::Debug for Transfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Transfer").finish_non_exhaustive()
    }
}

impl Transfer {
    /// Copies every stored segment from the keys of the cluster `old` to those of `new`, and verifies both copies.
    pub(crate) async fn copy(
        &self,
        environment: &Environment,
        state: &State,
        old: ClusterId,
        new: ClusterId,
    ) -> Result<(), Error> {
        let bucket = |store: &Arc<dyn ObjectStore>, cluster| Bucket {
            store: store.clone(),
            environment: environment.clone(),
            cluster,
        };
        let (source, target) = (&bucket(&self.source, old), &bucket(&self.target, new));
        let copy = |block: BlockRef| async move { target.store(&block, source.get(&block).await?).await };
        let blocks: Vec<BlockRef> = state.stored().flat_map(BlockRef::all).collect();
        let copies = futures::stream::iter(blocks).map(copy);
        copies.buffer_unordered(CONCURRENT_BLOCKS).try_collect().await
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
