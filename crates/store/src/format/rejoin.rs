//! The record of a node that has lost its vote, and therefore rejoins its cluster under a new id.

use std::collections::BTreeSet;
use std::path::Path;

use environment::Disk;
use machine::{NodeId, record};

use super::{Error, REJOIN, atomic_file};
use crate::limits::METADATA_BYTES_MAX;

/// Name of the file in a data directory. It exists until the former ids have been removed from the cluster.
pub const REJOIN_FILE: &str = "rejoin";

/// A change of the node's id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rejoin {
    /// The ids under which the node must never vote again.
    pub former: BTreeSet<NodeId>,
    /// The nonce of the new registration, which makes a repeated attempt receive the same id.
    pub nonce: u64,
}

record!(Rejoin { former, nonce });

/// Reads the record of the data directory. Returns the default if the file does not exist.
///
/// # Errors
/// Fails if the file is unreadable.
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Result<Rejoin, Error> {
    atomic_file::read(&REJOIN, disk, &directory.join(REJOIN_FILE), METADATA_BYTES_MAX).map(Option::unwrap_or_default)
}

/// Durably records that `node` is a former id. Returns the nonce of its replacement, which is `nonce` on the first call.
///
/// # Errors
/// Fails if the file is unreadable, or on an I/O error.
pub fn begin(disk: &(dyn Disk + 'static), directory: &Path, node: NodeId, nonce: u64) -> Result<u64, Error> {
    let mut rejoin = read(disk, directory)?;
    if rejoin.former.insert(node) {
        rejoin.nonce = nonce;
        atomic_file::write(&REJOIN, disk, &directory.join(REJOIN_FILE), &rejoin)?;
    }
    Ok(rejoin.nonce)
}
