//! Chooses the blob files whose live values a merge into the base moves to new files.
//!
//! The library's own relocation is disabled. It opens all stale files at once, and cannot limit its output to the free space.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Version;
use super::blob::{self, Blobs};
use super::policy::{self, Load};

/// The stale fraction of a blob file from which it is relocated, normally and when space is low.
const STALE_RATIO: f32 = 0.3;
const LOW_SPACE_STALE_RATIO: f32 = 0.1;

pub(super) struct Relocation {
    version: Arc<Version>,
    /// The first level of the merge.
    level: usize,
    files: BTreeSet<u64>,
}

pub(super) fn is_due(blobs: &Blobs, load: Load) -> bool {
    let ratio = if load == Load::LowOnSpace {
        LOW_SPACE_STALE_RATIO
    } else {
        STALE_RATIO
    };
    blobs.stale_ratio() >= ratio || policy::is_old(&blobs.stat)
}

impl Relocation {
    /// Selects the stalest files whose live values fit in `budget`. Returns `None` if files are due, but none fits. The
    /// files in `erased` are due even if they have only one stale value.
    pub fn plan(
        version: Arc<Version>,
        level: usize,
        load: Load,
        erased: &BTreeSet<u64>,
        mut budget: u64,
    ) -> Option<Relocation> {
        let mut due: Vec<&Blobs> = version
            .referenced_blobs()
            .filter(|blobs| blobs.level >= level && (is_due(blobs, load) || erased.contains(&blobs.file.id())))
            .collect();
        due.sort_by(|one, other| other.stale_ratio().total_cmp(&one.stale_ratio()));
        let fitting = due.iter().filter(|blobs| {
            budget
                .checked_sub(blobs.live_bytes())
                .map(|left| budget = left)
                .is_some()
        });
        let files: BTreeSet<u64> = fitting.map(|blobs| blobs.file.id()).collect();
        (due.is_empty() || !files.is_empty()).then_some(Relocation { version, level, files })
    }

    /// Returns whether the large row under `key` is to be moved. A compaction filter cannot see the row's pointer.
    pub fn moves(&self, key: &[u8]) -> lsm_tree::Result<bool> {
        if self.files.is_empty() {
            return Ok(false);
        }
        let pointer = self
            .version
            .entry(key, self.level)?
            .and_then(|entry| blob::locate(&entry));
        Ok(pointer.is_some_and(|(_, file, _)| self.files.contains(&file)))
    }
}
