//! The node's lifecycle: its persistent local metadata, and how it stops or restarts when it cannot continue.

mod compat;
mod superseded;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::Disk;
use environment::channel::mpsc;
use machine::{Index, NodeId};
use parking_lot::Mutex;
use store::format::metadata::{self, NodeMetadata, Repair};
use tracing::{error, info};

pub use self::superseded::superseded_refusal;
use super::promises::Promises;
use crate::limits::DISK_START_BYTES_MIN;

/// The name of the file that describes a conflict with the cluster's history. While it exists, the node changes no data.
pub const CONFLICT_FILE: &str = "conflict";

/// The reason that a rebuild could not be requested.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error("{} is not a node's data directory", .0.display())]
    NotDataDirectory(PathBuf),
    #[error("{} is in use: stop the node first", .0.display())]
    InUse(PathBuf),
    #[error("{}: {}", .0.display(), .1)]
    Disk(PathBuf, std::io::Error),
    /// The identity or the metadata cannot be read, or the directory is superseded.
    #[error("{0}")]
    Unusable(String),
    #[error("the node in {} knows no other member to rebuild from: restore a backup (seachange restore)", .0.display())]
    NoOtherMember(PathBuf),
    #[error(transparent)]
    Write(#[from] store::format::Error),
}

/// The way in which a node shut itself down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExitReason {
    /// The node stopped and needs operator attention. The message describes the problem.
    Stop(String),
    /// The node was removed from the cluster and stopped normally. The message gives the reason.
    Removed(String),
    /// The node must restart from the same directory, and repairs itself at startup. The message gives the reason.
    Restart(String),
}

/// A handle for updating the node's local metadata and requesting a shutdown or restart. Clones share the same state.
#[derive(Clone)]
pub struct Lifecycle(Arc<Shared>);

struct Shared {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    metadata: Mutex<NodeMetadata>,
    promises: Promises,
    /// Held while the metadata is written, so that readers of `metadata` never wait for the disk.
    writing: Mutex<()>,
    /// Free disk space in bytes at the last check.
    free: AtomicU64,
    exit_reasons: mpsc::UnboundedSender<ExitReason>,
}

impl Lifecycle {
    /// Loads the local metadata from `data`. Also returns the receiver for shutdown and restart requests.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read.
    pub fn read(
        disk: Arc<dyn Disk>,
        data: &Path,
    ) -> Result<(Lifecycle, mpsc::UnboundedReceiver<ExitReason>), store::format::Error> {
        let metadata = metadata::read(&*disk, data)?;
        let (exit_reasons, receiver) = mpsc::unbounded_channel();
        let shared = Shared {
            promises: Promises::read(disk.clone(), data)?,
            disk,
            data: data.to_owned(),
            metadata: Mutex::new(metadata),
            writing: Mutex::default(),
            free: AtomicU64::new(u64::MAX),
            exit_reasons,
        };
        Ok((Lifecycle(Arc::new(shared)), receiver))
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        &self.0.data
    }

    /// Returns the disk that contains the data directory.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.0.disk
    }

    /// Returns the free disk space in bytes. If the query fails, assumes that there is enough, because writes will
    /// report a full disk themselves.
    pub fn free_bytes(&self) -> u64 {
        let free = self.0.disk.usable_bytes(&self.0.data).unwrap_or(u64::MAX);
        self.0.free.store(free, Ordering::Relaxed);
        free
    }

    /// Returns a copy of the local metadata.
    pub fn metadata(&self) -> NodeMetadata {
        self.0.metadata.lock().clone()
    }

    /// Updates the local metadata durably.
    ///
    /// # Errors
    /// Fails on an I/O error, in which case the metadata is unchanged.
    pub fn update_metadata(&self, change: impl FnOnce(&mut NodeMetadata)) -> Result<(), store::format::Error> {
        let _writing = self.0.writing.lock();
        let current = self.metadata();
        let mut changed = current.clone();
        change(&mut changed);
        if current == changed {
            return Ok(());
        }
        metadata::write(&*self.0.disk, &self.0.data, &changed)?;
        *self.0.metadata.lock() = changed;
        Ok(())
    }

    pub fn promises(&self) -> &Promises {
        &self.0.promises
    }

    /// Returns the directory of a state generation.
    pub fn state_directory(&self, generation: u64) -> PathBuf {
        state_directory(&self.0.data, generation)
    }

    /// Returns whether this node, `me`, knows of any other member.
    pub fn knows_others(&self, me: NodeId) -> bool {
        knows_others(&self.0.metadata.lock(), me)
    }

    /// Stores the other members' addresses, so that they can be reached even if no other data is readable. Keeps the
    /// existing entry for this node, `me`.
    pub fn save_peers(&self, me: NodeId, mut peers: BTreeMap<NodeId, String>) {
        let noted = self.update_metadata(|metadata| {
            peers.extend(metadata.peers.remove_entry(&me));
            metadata.peers = peers;
        });
        if let Err(error) = noted {
            tracing::warn!(error = error.to_string(), "cannot save the members' addresses");
        }
    }

    /// Returns the index that this node's log must reach before the node may vote.
    pub fn votes_from(&self) -> Option<Index> {
        self.0.metadata.lock().votes_from
    }

    /// Reports corrupt data on disk. The node stops serving and restarts to be rebuilt.
    pub fn damaged(&self, reason: &str) {
        self.log_data_damage(reason);
        let repair = Repair::Rebuild {
            reason: reason.to_owned(),
        };
        self.end(match self.update_metadata(|metadata| request(metadata, repair)) {
            Ok(()) => ExitReason::Restart(format!("its data is damaged and must be rebuilt: {reason}")),
            Err(error) => ExitReason::Stop(format!("{reason}; recording the rebuild also failed: {error}")),
        });
    }

    /// Reports a failure of the storage engine, which rebuilds or stops the node.
    pub fn state_failed(&self, error: &store::state::Error) {
        match error {
            store::state::Error::Damaged { .. } => self.damaged(&error.to_string()),
            store::state::Error::Store { .. } | store::state::Error::Format(_) => self.broken(error.to_string()),
        }
    }

    /// Reports that the node has diverged from the others. Deletes its snapshots, which cannot be trusted either, and
    /// requests a rebuild.
    pub fn diverged(&self, reason: &str) {
        // A superseded node is already stopping, and needs its snapshots to export the lost entries.
        if store::format::supersession::is_marked(&*self.0.disk, &self.0.data).unwrap_or(false) {
            return;
        }
        let snapshots = self.0.data.join("snapshots");
        // The removal must be durable before the rebuild request is recorded. Otherwise the rebuild could start from a
        // diverged snapshot.
        let removed = self.0.disk.remove_dir_all(&snapshots);
        match removed.and_then(|()| self.0.disk.sync_dir(&self.0.data)) {
            Ok(()) => self.damaged(&format!("{}{reason}", compat::DIVERGED)),
            Err(error) => self.end(ExitReason::Stop(format!(
                "{reason}; deleting its snapshots also failed: {}: {error}",
                snapshots.display()
            ))),
        }
    }

    /// Logs that the data on disk is corrupt.
    pub fn log_data_damage(&self, reason: &str) {
        error!(
            code = crate::log_code::DATA_DAMAGED,
            reason, "this node's data is damaged: it stops serving and will be rebuilt"
        );
    }

    /// Reports that the log of this node, `me`, is corrupt. The node restarts to be rebuilt, or stops if it is alone.
    pub fn log_damaged(&self, me: NodeId, reason: &str) {
        report_log_damage(reason);
        if !self.knows_others(me) {
            return self.end(ExitReason::Stop(unrepairable(&self.0.data, reason)));
        }
        self.end(
            match self.update_metadata(|metadata| request_log_repair(metadata, reason)) {
                Ok(()) => ExitReason::Restart(format!("its log is damaged and must be rebuilt: {reason}")),
                Err(error) => ExitReason::Stop(format!("{reason}; recording the rebuild also failed: {error}")),
            },
        );
    }

    /// Reports that the cluster's history contradicts this node's committed entries. The node stops serving and keeps its files,
    /// which may be the only copy of those entries.
    pub fn conflict(&self, reason: &str) {
        self.end(match self.record_conflict(reason) {
            Ok(()) => ExitReason::Restart(reason.to_owned()),
            Err(error) => ExitReason::Stop(format!("{reason}; recording the conflict also failed: {error}")),
        });
    }

    /// Durably records a conflict. See [`CONFLICT_FILE`].
    pub fn record_conflict(&self, reason: &str) -> std::io::Result<()> {
        let _writing = self.0.writing.lock();
        self.0
            .disk
            .write_whole(&self.0.data.join(CONFLICT_FILE), reason.as_bytes())
    }

    /// Restarts the node to install a received snapshot.
    pub fn install(&self, index: Index) {
        info!(%index, "received a snapshot; restarting to install it");
        let recorded = self.update_metadata(|metadata| request(metadata, Repair::Install));
        self.end(match recorded {
            Ok(()) => ExitReason::Restart(format!("a snapshot at entry {index} must be installed")),
            Err(error) => ExitReason::Stop(error.to_string()),
        });
    }

    /// Restarts a node that is behind, so that it deletes its state before it downloads a snapshot. It first waits for a leader
    /// that has a quorum without it.
    pub fn replace_data(&self, reason: &str) {
        let repair = Repair::RebuildAll {
            reason: format!("{}{reason}", compat::BEHIND),
        };
        self.end(match self.update_metadata(|metadata| request(metadata, repair)) {
            Ok(()) => ExitReason::Restart(reason.to_owned()),
            Err(error) => ExitReason::Stop(error.to_string()),
        });
    }

    /// Stops the node because it was removed from the cluster.
    pub fn removed(&self, reason: &str) {
        self.end(ExitReason::Removed(removal(reason, &self.0.data)));
    }

    /// Reports a fatal error. If the disk is full, that is assumed to be the cause, and the node restarts when space is
    /// available. Otherwise it stops.
    pub fn broken(&self, reason: String) {
        // Space may have been freed since the write failed, so also consider the previous reading.
        let before = self.0.free.load(Ordering::Relaxed);
        let free = before.min(self.free_bytes());
        self.end(if free < DISK_START_BYTES_MIN {
            ExitReason::Restart(format!("the disk is full ({free} bytes are free): {reason}"))
        } else {
            ExitReason::Stop(reason)
        });
    }

    fn end(&self, exit_reason: ExitReason) {
        // There is no receiver if the node is already stopping.
        self.0.exit_reasons.send(exit_reason).ok();
    }
}

/// Returns the directory of a state generation within a data directory.
pub fn state_directory(data: &Path, generation: u64) -> PathBuf {
    match generation {
        0 => data.join("state"),
        later => data.join(format!("state-{later}")),
    }
}

/// Returns the exit message of a removed node.
pub fn removal(reason: &str, data: &Path) -> String {
    format!(
        "{reason}. Its data remains in {} until you delete it or --keep-removed-hours ends; to rejoin, start a node \
         with an empty directory (--join)",
        data.display()
    )
}

/// Formats an error in a file that is required for startup and cannot be repaired automatically, with advice for the
/// operator.
pub fn unusable(error: &store::format::Error) -> String {
    match error {
        store::format::Error::Unreadable { .. } => {
            format!("{error}; restore it from a backup, or remove this node's data and let it join again")
        }
        // These errors need no additional advice.
        store::format::Error::Newer { .. }
        | store::format::Error::Foreign { .. }
        | store::format::Error::Disk { .. } => error.to_string(),
    }
}

/// Requests a repair, unless the pending one includes it.
fn request(metadata: &mut NodeMetadata, repair: Repair) {
    let is_included = match (&metadata.repair, &repair) {
        (Some(Repair::RebuildAll { .. }), Repair::RebuildAll { .. }) => !is_only_behind(metadata),
        (Some(Repair::RebuildAll { .. }), _) => true,
        (_, Repair::RebuildAll { .. }) => false,
        _ => has_diverged(metadata),
    };
    if !is_included {
        metadata.repair = Some(repair);
    }
}

/// Requests the automatic repair of a damaged log.
pub fn request_log_repair(metadata: &mut NodeMetadata, damage: &str) {
    let reason = compat::automatic_reason(damage);
    request(metadata, Repair::RebuildAll { reason });
}

/// Returns whether an operator has ordered a rebuild, and has thereby accepted the loss of this node's data.
pub fn is_rebuild_ordered(metadata: &NodeMetadata) -> bool {
    matches!(&metadata.repair, Some(Repair::RebuildAll { reason }) if !compat::is_automatic(reason))
}

/// Returns whether the pending rebuild is that of [`Lifecycle::replace_data`], for which no damage is known.
pub fn is_only_behind(metadata: &NodeMetadata) -> bool {
    matches!(&metadata.repair, Some(Repair::RebuildAll { reason }) if reason.starts_with(compat::BEHIND))
}

/// Returns whether the node's data is wrong although its files may be intact.
pub fn has_diverged(metadata: &NodeMetadata) -> bool {
    matches!(&metadata.repair, Some(Repair::Rebuild { reason }) if compat::is_divergence(reason))
}

/// Durably deletes the file `name` from the data directory, if it exists.
pub fn remove_marker(disk: &dyn Disk, data: &Path, name: &str) -> std::io::Result<()> {
    if !disk.exists(&data.join(name))? {
        return Ok(());
    }
    disk.remove_file(&data.join(name))?;
    disk.sync_dir(data)
}

fn knows_others(metadata: &NodeMetadata, me: NodeId) -> bool {
    metadata.peers.keys().any(|node| *node != me)
}

/// Logs that the log is corrupt or incomplete.
pub fn report_log_damage(reason: &str) {
    error!(
        code = crate::log_code::LOG_DAMAGED,
        reason, "this node's log is damaged: it does not serve or vote until it is repaired"
    );
}

/// Returns the exit message of a node that has a damaged log, and knows no other member.
pub fn unrepairable(data: &Path, reason: &str) -> String {
    format!(
        "{reason}. This node knows no other member to repair its log from. If the files were moved, move them back. Otherwise, \
         restore a backup (seachange restore), or keep the readable entries and lose the rest: seachange recover collect \
         --accept-damaged-log --data {}",
        data.display()
    )
}

/// Marks a stopped node's data directory for a full rebuild. At its next start, the node replaces all of its data,
/// including the log, from the other members.
///
/// # Errors
/// Fails if the node is running, if `data` is not a data directory, or on an I/O error.
pub fn request_rebuild(disk: &Arc<dyn Disk>, data: &Path, reason: &str) -> Result<(), RebuildError> {
    let unreadable = |error: store::format::Error| RebuildError::Unusable(unusable(&error));
    let identity = store::format::identity::read(&**disk, data).map_err(unreadable)?;
    let identity = identity.ok_or_else(|| RebuildError::NotDataDirectory(data.to_owned()))?;
    let _lock = disk.lock(&data.join("lock")).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => RebuildError::InUse(data.to_owned()),
        _ => RebuildError::Disk(data.to_owned(), error),
    })?;
    if let Some(reason) = superseded_refusal(&**disk, data)? {
        return Err(RebuildError::Unusable(reason));
    }
    let mut metadata = metadata::read(&**disk, data).map_err(unreadable)?;
    if !knows_others(&metadata, identity.node) {
        return Err(RebuildError::NoOtherMember(data.to_owned()));
    }
    metadata.repair = Some(Repair::RebuildAll {
        reason: reason.to_owned(),
    });
    metadata::write(&**disk, data, &metadata)?;
    remove_marker(&**disk, data, CONFLICT_FILE).map_err(|error| RebuildError::Disk(data.to_owned(), error))
}

#[cfg(test)]
mod tests;
