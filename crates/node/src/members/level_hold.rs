//! Preserves a hold on the level across a rollback.
//!
//! A hold is part of each member's registration. A binary that does not support the next level overwrites that
//! registration, and the log has no other place for a hold that such a binary would accept. Each node therefore also
//! records the hold in a file that earlier releases ignore, and registers the hold again after its next upgrade.

use std::io;
use std::path::Path;

use machine::{Catalog, Level, NodeId};
use tracing::warn;

use crate::background::{Proposer, StateWatch};
use crate::state::lifecycle::Lifecycle;

/// The file that contains the held level, as a decimal number.
pub const FILE: &str = "level-hold";
const FILE_BYTES_MAX: usize = 16;

/// A node's record of the level that was held when the node last ran a binary that supports a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SavedHold(Option<Level>);

impl SavedHold {
    /// Reads the record. An unreadable file counts as a hold on the `current` level, because a raise is permanent.
    pub fn read(lifecycle: &Lifecycle, current: Level) -> SavedHold {
        SavedHold(read_level(lifecycle).unwrap_or_else(|error| {
            warn!(%error, file = FILE, "cannot read the saved hold, so the level is assumed to be held");
            Some(current)
        }))
    }

    /// Returns whether a rollback has erased the hold from the node's registration. After a release, in contrast, the
    /// registration names a higher level.
    pub fn was_erased(self, catalog: &Catalog, node: NodeId) -> bool {
        let (level, own) = (catalog.cluster.level, catalog.cluster.nodes.get(&node));
        self.0 == Some(level) && own.is_some_and(|own| own.holds().is_none() && own.level_max == level)
    }

    fn updated(self, catalog: &Catalog, node: NodeId) -> SavedHold {
        let is_held = catalog.is_level_held() || self.was_erased(catalog, node);
        SavedHold(is_held.then_some(catalog.cluster.level))
    }

    fn write(self, lifecycle: &Lifecycle) -> io::Result<()> {
        let (disk, path) = (lifecycle.disk(), lifecycle.data().join(FILE));
        if let Some(level) = self.0 {
            return save(&**disk, lifecycle.data(), level);
        }
        if disk.exists(&path)? {
            disk.remove_file(&path)?;
        }
        disk.sync_dir(lifecycle.data())
    }
}

/// Durably records a hold on `level` in a data directory.
pub fn save(disk: &(dyn environment::Disk + 'static), data: &Path, level: Level) -> io::Result<()> {
    disk.write_whole(&data.join(FILE), level.0.to_string().as_bytes())
}

fn read_level(lifecycle: &Lifecycle) -> io::Result<Option<Level>> {
    let (disk, path) = (lifecycle.disk(), lifecycle.data().join(FILE));
    if !disk.exists(&path)? {
        return Ok(None);
    }
    let text = disk.read_whole(&path, FILE_BYTES_MAX)?;
    let level = String::from_utf8_lossy(&text).trim().parse();
    Ok(Some(Level(level.map_err(io::Error::other)?)))
}

/// Keeps the file up to date with the catalog.
pub async fn run(mut watch: StateWatch, proposer: Proposer, lifecycle: Lifecycle, mut saved: SavedHold) {
    let (node, mut has_warned) = (proposer.node(), false);
    while watch.changed().await {
        // A node that replays its log sees the state from before the hold, which must not be mistaken for a release.
        let seems_released = saved.0.is_some() && saved.updated(&watch.catalog(), node).0.is_none();
        if seems_released && proposer.catch_up().await.is_err() {
            continue;
        }
        let updated = saved.updated(&watch.catalog(), node);
        if updated == saved || (updated.0.is_none() && !seems_released) {
            continue;
        }
        match updated.write(&lifecycle) {
            Ok(()) => (saved, has_warned) = (updated, false),
            Err(_) if has_warned => {}
            Err(error) => {
                warn!(%error, file = FILE, "cannot save the state of the level's hold yet");
                has_warned = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::RegisterNode;

    use super::*;

    const ME: NodeId = NodeId(1);

    /// Returns a cluster of one node at `level`, which has registered support for the levels up to `supports`.
    fn catalog(level: u16, supports: u16, holds: bool) -> Catalog {
        let register = RegisterNode {
            nonce: 1,
            name: "a".into(),
            peer_address: String::new(),
            http_address: String::new(),
            level_max: Level(supports),
            binary: "1.0.0".into(),
        };
        let register = if holds {
            register.holding(Level(level))
        } else {
            register
        };
        let mut catalog = Catalog::default();
        catalog.cluster.level = Level(level);
        catalog.cluster.nodes.insert(ME, register.into());
        catalog
    }

    #[test]
    fn rollback_is_distinguished_from_release() {
        let (none, held) = (SavedHold(None), SavedHold(Some(Level(1))));
        assert_eq!(none.updated(&catalog(1, 3, true), ME), held);
        assert_eq!(none.updated(&catalog(1, 1, false), ME), none, "it was never held");
        assert_eq!(held.updated(&catalog(1, 1, false), ME), held, "rolled back");
        assert_eq!(held.updated(&catalog(1, 3, false), ME), none, "released");
        assert_eq!(held.updated(&catalog(2, 2, false), ME), none, "the level has risen");
    }

    #[test]
    fn unreadable_file_counts_as_a_hold() {
        let directory = tempfile::tempdir().unwrap();
        let disk = std::sync::Arc::new(environment::real::RealDisk);
        let (lifecycle, _) = Lifecycle::read(disk, directory.path()).unwrap();
        for saved in [SavedHold(Some(Level(1))), SavedHold(None)] {
            saved.write(&lifecycle).unwrap();
            assert_eq!(SavedHold::read(&lifecycle, Level(2)), saved);
        }
        std::fs::write(directory.path().join(FILE), "?").unwrap();
        assert_eq!(SavedHold::read(&lifecycle, Level(2)), SavedHold(Some(Level(2))));
    }
}
