//! Serves the files of a snapshot to `seachange backup`, copies of the log to `seachange replay`, and integrity scans.

use machine::{CopyId, CopyListing, Index, Pending, ReadError, Scanned, SnapshotListing};

use super::handle::Handle;
use crate::storage::snapshots::{self, ChunkRequest, StorageProblem};

impl machine::Disks for Handle {
    fn snapshot(&self) -> Pending<'_, Result<SnapshotListing, ReadError>> {
        Box::pin(self.snapshot_locally())
    }

    fn snapshot_chunk(&self, index: Index, file: String, from: u64) -> Pending<'_, Result<bytes::Bytes, ReadError>> {
        Box::pin(async move { self.read_snapshot_chunk(index, &file, from).await })
    }

    fn settle_digest(&self) -> Pending<'_, ()> {
        Box::pin(self.applied_state.settled.reach(self.applied_state.applied.get()))
    }

    fn scan_disk(&self) -> Pending<'_, Result<Scanned, ReadError>> {
        Box::pin(async move {
            let scanned = self.maintenance.scan().await.map_err(|problem| match problem {
                StorageProblem::Damaged(reason) | StorageProblem::LogDamaged(reason) => ReadError::Damaged(reason),
                StorageProblem::Stopping | StorageProblem::Failed(_) => ReadError::Unavailable(problem.to_string()),
            })?;
            self.compare().await;
            Ok(scanned)
        })
    }
}

impl machine::Copies for Handle {
    fn begin_copy(&self) -> Pending<'_, Result<CopyListing, ReadError>> {
        Box::pin(async move { self.copies.begin(self.group.view().committed).await })
    }

    fn copy_snapshot(&self, copy: CopyId, index: Index, from: u64) -> Pending<'_, Result<bytes::Bytes, ReadError>> {
        Box::pin(self.copies.chunk(copy, index, from))
    }

    fn copy_entries(&self, copy: CopyId, from: Index) -> Pending<'_, Result<bytes::Bytes, ReadError>> {
        Box::pin(self.copies.entries(copy, from))
    }

    fn end_copy(&self, copy: CopyId) {
        self.copies.end(copy);
    }
}

impl Handle {
    pub(super) async fn snapshot_locally(&self) -> Result<SnapshotListing, ReadError> {
        let _request = self.maintenance.download_request();
        let header = self.maintenance.snapshot(self.fresh().await?).await?;
        let snapshot_store = self.maintenance.snapshot_store().clone();
        let offloaded = self.offloaded_files(header.index).await?;
        let listing = move || snapshot_store.listing(&header);
        let mut listing = self.maintenance.work("snapshot list", listing).await?;
        listing.files.extend(offloaded);
        Ok(listing)
    }

    pub(super) async fn read_snapshot_chunk(
        &self,
        index: Index,
        file: &str,
        from: u64,
    ) -> Result<bytes::Bytes, ReadError> {
        if file.starts_with(machine::tiering::KEY_PREFIX) {
            return self.read_offloaded_chunk(file, from).await;
        }
        let segment = snapshots::segment_of(file).ok_or_else(|| {
            ReadError::UnknownSnapshot(format!(
                "the snapshot has no file {file:?}: use a name from the snapshot's listing"
            ))
        })?;
        let chunk = ChunkRequest { index, segment, from };
        self.maintenance.read_for_client(chunk).await
    }
}
