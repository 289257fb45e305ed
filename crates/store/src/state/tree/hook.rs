//! Syncs, throttles and cancels compactions. The library's only hook into a compaction is its filter.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use environment::Disk;
use environment::real::RealDisk;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::file::BLOBS_FOLDER;

use crate::state::throttle::{BACKGROUND_SLOWDOWN, Throttle};
use crate::state::writeback::Writeback;

/// The size that is counted for a row in a blob file, which a compaction may copy.
const BLOB_BYTES_ASSUMED: usize = 16 << 10;
/// The size of the rows between two checks of the free space.
const CHECK_BYTES: usize = 128 << 10;

/// The signals to running compactions.
#[derive(Default)]
pub(super) struct Control {
    directory: PathBuf,
    reserve_bytes: u64,
    pub is_closing: AtomicBool,
    /// Whether compactions run at full speed, even if the processors are contended.
    pub is_behind: AtomicBool,
    /// Whether a merge into the base moves all large rows to new blob files.
    pub rewrites_blobs: AtomicBool,
    /// Whether a cancelled compaction has left files behind.
    pub has_orphans: AtomicBool,
}

impl Control {
    pub fn new(directory: &Path, reserve_bytes: u64) -> Control {
        Control {
            directory: directory.to_owned(),
            reserve_bytes,
            ..Control::default()
        }
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    /// Returns the free disk space. If the query fails, writes report a full disk themselves.
    pub fn free_bytes(&self) -> u64 {
        RealDisk.free_bytes(&self.directory).unwrap_or(u64::MAX)
    }
}

/// The error with which the filter ends a compaction. Unlike any other, it certainly precedes the commit.
#[derive(Debug, thiserror::Error)]
#[error("the compaction was cancelled")]
struct Cancelled;

pub(super) fn is_cancellation(error: &lsm_tree::Error) -> bool {
    matches!(error, lsm_tree::Error::Io(error) if error.get_ref().is_some_and(|cause| cause.is::<Cancelled>()))
}

pub(super) fn factory(control: &Arc<Control>) -> Arc<dyn Factory> {
    Arc::new(Hook(control.clone()))
}

struct Hook(Arc<Control>);

struct Compaction {
    control: Arc<Control>,
    writeback: Writeback,
    throttle: Throttle,
    /// The free space at which the compaction is cancelled, because its estimate was wrong or other files have grown.
    floor_bytes: u64,
    unchecked_bytes: usize,
    rewrites_blobs: bool,
}

impl Factory for Hook {
    fn name(&self) -> &str {
        "control"
    }

    fn make_filter(&self, context: &Context) -> Box<dyn CompactionFilter> {
        let control = self.0.clone();
        Box::new(Compaction {
            writeback: Writeback::of_trees([control.directory.clone()]),
            throttle: Throttle::new(BACKGROUND_SLOWDOWN),
            floor_bytes: control.reserve_bytes.min(control.free_bytes()) / 3,
            unchecked_bytes: 0,
            rewrites_blobs: context.is_last_level && control.rewrites_blobs.load(Ordering::Relaxed),
            control,
        })
    }
}

impl CompactionFilter for Compaction {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let value = (self.rewrites_blobs || !item.is_indirection())
            .then(|| item.value())
            .transpose()?;
        let bytes = item.key().len() + value.as_ref().map_or(BLOB_BYTES_ASSUMED, |value| value.len());
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes >= CHECK_BYTES {
            self.unchecked_bytes = 0;
            if self.control.is_closing() || self.control.free_bytes() < self.floor_bytes {
                return Err(io::Error::other(Cancelled).into());
            }
        }
        self.writeback.count(bytes)?;
        if !self.control.is_behind.load(Ordering::Relaxed) {
            self.throttle.count(bytes);
        }
        Ok(value
            .filter(|_| item.is_indirection())
            .map_or(Verdict::Keep, Verdict::ReplaceValue))
    }

    /// Syncs the names of the new blob files, which the library does not do before it commits.
    fn finish(self: Box<Self>) {
        if let Err(error) = RealDisk.sync_dir(&self.control.directory.join(BLOBS_FOLDER))
            && error.kind() != ErrorKind::NotFound
        {
            // Only unwinding prevents the commit. The library holds no exclusive lock here, except in a major compaction.
            std::panic::resume_unwind(Box::new(error));
        }
    }
}
