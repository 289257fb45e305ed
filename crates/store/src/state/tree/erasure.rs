//! Tracks a request to remove the deleted and replaced values from the tree's files.
//!
//! A merge into the base drops them from the tables, and shows which blob files have any. Further merges relocate those files'
//! live values. The old files are deleted when no reader has a version with them.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use lsm_tree::SeqNo;

use super::policy::BASE;
use super::{Shared, Version};
use crate::state::damage::guarded;
use crate::state::stored::FORMAT_KEY;
use crate::state::{ErasureProgress, Error};

#[derive(Default)]
pub(super) enum Erasure {
    #[default]
    Done,
    /// The batches up to this one have yet to be merged into the base.
    Tables(SeqNo),
    /// The blob files that have yet to be dropped.
    Blobs(BTreeSet<u64>),
    /// Readers may still have these versions.
    Retired(Vec<Weak<Version>>),
}

impl Shared {
    pub(super) fn begin_erasure(&self) -> Result<(), Error> {
        let newest = self.newest_batch(&self.version(), 0)?;
        *self.erasure.lock() = Erasure::Tables(newest.unwrap_or_default());
        self.changed.notify_all();
        Ok(())
    }

    /// Returns the sequence number of the newest batch that has reached `level`. Every batch writes the format marker.
    fn newest_batch(&self, version: &Version, level: usize) -> Result<Option<SeqNo>, Error> {
        let marker = guarded(&self.directory, || version.entry(&FORMAT_KEY, level))?;
        Ok(marker.map(|marker| marker.key.seqno))
    }

    /// Returns the blob files to relocate, if the erasure needs a merge into the base.
    pub(super) fn erasure_work(&self, version: &Version) -> Option<BTreeSet<u64>> {
        let referenced = version.referenced_blobs();
        match &*self.erasure.lock() {
            Erasure::Tables(_) => {
                let stale = referenced.filter(|blobs| blobs.stale_bytes > 0);
                Some(stale.map(|blobs| blobs.file.id()).collect())
            }
            Erasure::Blobs(files) => {
                let left = referenced.map(|blobs| blobs.file.id()).filter(|id| files.contains(id));
                Some(left.collect()).filter(|left: &BTreeSet<u64>| !left.is_empty())
            }
            Erasure::Retired(_) | Erasure::Done => None,
        }
    }

    /// Records a merge into the base. A move does not count, because it retains the keys of deleted rows.
    pub(super) fn record_base_merge(&self) -> Result<(), Error> {
        let version = self.version();
        let merged = self.newest_batch(&version, BASE)?;
        let mut erasure = self.erasure.lock();
        if matches!(*erasure, Erasure::Tables(wanted) if merged >= Some(wanted)) {
            let stale = version.blobs.iter().filter(|(_, blobs)| blobs.stale_bytes > 0);
            *erasure = Erasure::Blobs(stale.map(|(id, _)| *id).collect());
        }
        Ok(())
    }

    pub(super) fn erasure_progress(&self) -> ErasureProgress {
        let _no_deletion = self.releasing.write();
        // This lock also keeps the current version from being retired meanwhile.
        let retired = self.retired.lock();
        let (version, mut erasure) = (self.version(), self.erasure.lock());
        if matches!(&*erasure, Erasure::Blobs(files) if files.iter().all(|id| !version.blobs.contains_key(id))) {
            *erasure = Erasure::Retired(retired.iter().map(Arc::downgrade).collect());
        }
        match &*erasure {
            Erasure::Tables(_) | Erasure::Blobs(_) => ErasureProgress::Rewriting,
            Erasure::Retired(versions) if versions.iter().any(|version| version.strong_count() > 0) => {
                ErasureProgress::InUse
            }
            Erasure::Retired(_) | Erasure::Done => ErasureProgress::Done,
        }
    }
}
