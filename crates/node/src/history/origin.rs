//! The log and the snapshots from which a replay reads: those of a running node, or a copy.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use environment::{Disk, Environment};
use host::Registry;
use machine::{Catalog, Index};
use store::log::Log;
use store::snapshot::{Header, Reader, Snapshots};
use store::state::{DiskBackend, DiskOptions};

use super::workspace::Workspace;
use crate::raft::Group;
use crate::replay::Error;
use crate::state::applied_state::AppliedState;
use crate::state::lifecycle::Lifecycle;
use crate::state::pending_digest::PendingDigest;
use crate::storage::disk_space::DiskSpace;

pub(super) struct Origin {
    pub environment: Environment,
    pub log: Log,
    pub snapshots: Snapshots,
    /// The disk through which the snapshots are read.
    pub disk: Arc<dyn Disk>,
    pub registry: Registry,
    pub workspace: Arc<Workspace>,
    /// The size of a replay's modified rows, and of its caches together.
    pub memory_bytes: usize,
    pub owner: Owner,
}

pub(super) enum Owner {
    Node(Box<RunningNode>),
    /// `catalog` is that after the last entry, once a replay has reached it.
    Copy {
        last: Index,
        catalog: OnceLock<Arc<Catalog>>,
    },
}

pub(super) struct RunningNode {
    pub state: Arc<AppliedState>,
    pub group: Group,
    pub disk_space: DiskSpace,
    pub lifecycle: Lifecycle,
}

/// The end of the log, as of a request.
pub(super) struct Present {
    pub applied: Index,
    /// The last entry that can hold the decision to skip an applied one.
    pub committed: Index,
    pub digest: Option<PendingDigest>,
    pub catalog: Option<Arc<Catalog>>,
}

impl Origin {
    pub fn present(&self) -> Present {
        match &self.owner {
            Owner::Copy { last, .. } => Present {
                applied: *last,
                committed: *last,
                digest: None,
                catalog: None,
            },
            Owner::Node(node) => {
                let summary = node.state.summary();
                let committed = node.group.view().committed.min(self.log.flushed().unwrap_or_default());
                Present {
                    applied: summary.applied,
                    committed: committed.max(summary.applied),
                    digest: Some(summary.digest),
                    catalog: Some(summary.catalog),
                }
            }
        }
    }

    /// Returns the catalog at the end of the log, if it is known.
    pub fn catalog(&self) -> Option<Arc<Catalog>> {
        match &self.owner {
            Owner::Node(node) => Some(node.state.catalog()),
            Owner::Copy { catalog, .. } => catalog.get().cloned(),
        }
    }

    /// Returns whether a replay can write without bringing the node close to rejecting writes. Blocks.
    pub fn has_space(&self) -> bool {
        let Owner::Node(node) = &self.owner else { return true };
        // An urgent compaction of the replay may use half of this.
        let margin = node.disk_space.reserved().max(4 * self.memory_bytes as u64);
        node.lifecycle.free_bytes() >= node.disk_space.reserved().saturating_add(margin)
    }

    /// Returns the indexes from which a replay can start, oldest first, and the headers of all snapshots. Blocks.
    pub fn starts(&self) -> Result<(Vec<Index>, BTreeMap<Index, Header>), Error> {
        // The node may delete a snapshot at any time.
        let header = |index| {
            Some((
                index,
                Reader::open(&*self.disk, &self.snapshots.path(index))
                    .ok()?
                    .header()
                    .clone(),
            ))
        };
        let headers = BTreeMap::from_iter(self.snapshots.list()?.into_iter().filter_map(header));
        let usable = self.log.purged().unwrap_or_default().0..=self.present().applied;
        let mut starts = Vec::from_iter([Index(0)].into_iter().chain(headers.keys().copied()));
        starts.retain(|start| usable.contains(start) && self.workspace.allows(*start));
        Ok((starts, headers))
    }

    pub fn open_backend(&self, directory: &std::path::Path) -> Result<Arc<DiskBackend>, Error> {
        let reserve_bytes = match &self.owner {
            Owner::Node(node) => node.disk_space.reserved().saturating_mul(2),
            Owner::Copy { .. } => 0,
        };
        let options = DiskOptions {
            cache_bytes: self.memory_bytes as u64 / 2,
            files: OPEN_FILES_MAX,
            reserve_bytes,
        };
        Ok(Arc::new(DiskBackend::open(directory, options)?))
    }
}

const OPEN_FILES_MAX: usize = 32;
