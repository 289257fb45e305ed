//! Keeps single segment files on the disk after they are trimmed or evicted. A listing, in contrast, keeps all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::StreamReader;

/// A set of pinned files. After a release or a drop, [`Streams::remove_postponed`](super::Streams::remove_postponed) deletes
/// those that are no longer needed.
pub struct Pinned(Arc<Mutex<BTreeSet<PathBuf>>>);

impl Pinned {
    pub fn release(&self, path: &Path) {
        self.0.lock().remove(path);
    }
}

#[derive(Default)]
pub(super) struct Pins {
    sets: Vec<Weak<Mutex<BTreeSet<PathBuf>>>>,
    /// The files that only a pin retains, with their streams and sizes.
    pub obsolete: BTreeMap<PathBuf, (String, u64)>,
}

impl Pins {
    /// Returns whether a file, or any file in a directory, is pinned.
    pub fn covers(&self, path: &Path) -> bool {
        let mut sets = self.sets.iter().filter_map(Weak::upgrade);
        sets.any(|set| {
            set.lock()
                .range(path.to_owned()..)
                .next()
                .is_some_and(|next| next.starts_with(path))
        })
    }

    /// Removes and returns the obsolete files that are no longer pinned.
    pub fn take_released(&mut self) -> Vec<PathBuf> {
        self.sets.retain(|set| set.strong_count() > 0);
        let (pinned, released): (_, BTreeMap<_, _>) = std::mem::take(&mut self.obsolete)
            .into_iter()
            .partition(|(path, _)| self.covers(path));
        self.obsolete = pinned;
        released.into_keys().collect()
    }
}

impl StreamReader {
    /// Pins segment files. The caller must hold a listing from the time at which they existed.
    #[must_use]
    pub fn pin(&self, paths: BTreeSet<PathBuf>) -> Pinned {
        let set = Arc::new(Mutex::new(paths));
        self.shared.pins.lock().sets.push(Arc::downgrade(&set));
        Pinned(set)
    }

    /// Returns the size of each stream's files that only a pin retains.
    #[must_use]
    pub fn pinned_bytes(&self) -> BTreeMap<String, u64> {
        let mut sizes = BTreeMap::new();
        for (stream, bytes) in self.shared.pins.lock().obsolete.values() {
            *sizes.entry(stream.clone()).or_default() += bytes;
        }
        sizes
    }
}
