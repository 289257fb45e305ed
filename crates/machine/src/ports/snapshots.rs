//! Snapshot files and disk scrubbing.

use bytes::Bytes;

use super::{Pending, ReadError};
use crate::{ClusterId, Index, StateDigest};

/// A snapshot of the whole state at one index, as a list of files that can be downloaded from a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotListing {
    pub cluster: ClusterId,
    /// The snapshot's index.
    pub index: Index,
    /// The digest as of `index`.
    pub digest: StateDigest,
    /// The files, the snapshot itself first.
    pub files: Vec<SnapshotFile>,
}

/// One file of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The file's path, with `/` as the separator.
    pub name: String,
    /// The file's size in bytes.
    pub bytes: u64,
}

/// The result of a successful scrub of a node's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scanned {
    /// The index at which the state was checked.
    pub index: Index,
    /// The number of rows that were checked.
    pub rows: u64,
    /// The damage that was repaired, one sentence each.
    pub repairs: Vec<String>,
}

/// Access to this node's files, for backups and integrity checks.
pub trait Disks: Send + Sync {
    /// Returns a snapshot on this node that reflects every command that was acknowledged before the call. Creates one
    /// if necessary.
    fn snapshot(&self) -> Pending<'_, Result<SnapshotListing, ReadError>>;
    /// Reads about 1 MiB of a snapshot's file, starting at byte `from`. Returns no bytes at the end of the file.
    fn snapshot_chunk(&self, index: Index, file: String, from: u64) -> Pending<'_, Result<Bytes, ReadError>>;
    /// Rereads and verifies all data on this node's disk. The node stops if it finds corruption.
    fn scan_disk(&self) -> Pending<'_, Result<Scanned, ReadError>>;
    /// Waits until the status has a digest that includes the entries applied so far.
    fn settle_digest(&self) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}
