//! Syncs, throttles and cancels compactions. The library's only hook into a compaction is its filter.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::ThreadId;

use environment::Disk;
use environment::real::RealDisk;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::file::BLOBS_FOLDER;

use super::relocation::Relocation;
use crate::state::throttle::{BACKGROUND_SLOWDOWN, Throttle};
use crate::state::writeback::Writeback;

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
    /// Whether the node is short of space, which it also needs for its copy of the state.
    pub is_low_on_space: AtomicBool,
    pub has_failed: AtomicBool,
    committer: Mutex<Option<ThreadId>>,
    committed: Condvar,
    /// The plan for the next merge into the base.
    relocation: Mutex<Option<Relocation>>,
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

    /// Replaces the plan for the next merge into the base.
    pub fn swap_relocation(&self, plan: Option<Relocation>) -> Option<Relocation> {
        std::mem::replace(
            &mut self.relocation.lock().unwrap_or_else(PoisonError::into_inner),
            plan,
        )
    }

    /// Waits until no other thread commits. Fails if an operation has failed, because a further commit could overwrite the manifest
    /// that it has left on disk. The library releases its own lock before the failure can be recorded.
    pub fn begin_commit(&self) -> io::Result<()> {
        let me = std::thread::current().id();
        let committer = self.committer.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self
            .committed
            .wait_while(committer, |committer| committer.is_some_and(|other| other != me));
        *waited.unwrap_or_else(PoisonError::into_inner) = Some(me);
        if self.has_failed.load(Ordering::Relaxed) {
            return Err(io::Error::other("an earlier write has failed"));
        }
        Ok(())
    }

    /// Ends this thread's commit, if it has begun one.
    pub fn end_commit(&self) {
        let me = std::thread::current().id();
        self.committer
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take_if(|committer| *committer == me);
        self.committed.notify_all();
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
    relocation: Option<Relocation>,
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
            relocation: context.is_last_level.then(|| control.swap_relocation(None)).flatten(),
            control,
        })
    }
}

impl CompactionFilter for Compaction {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let is_written = !item.is_indirection()
            || self
                .relocation
                .as_ref()
                .map_or(Ok(false), |plan| plan.moves(item.key()))?;
        let value = is_written.then(|| item.value()).transpose()?;
        let bytes = item.key().len() + value.as_ref().map_or(0, |value| value.len());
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
        let synced = match RealDisk.sync_dir(&self.control.directory.join(BLOBS_FOLDER)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            synced => synced,
        };
        if let Err(error) = synced.and_then(|()| self.control.begin_commit()) {
            // Only unwinding prevents the commit. The library holds no exclusive lock here, except in a major compaction.
            std::panic::resume_unwind(Box::new(error));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_commit_follows_failed_commit() {
        for _ in 0..100 {
            let (control, started) = (Control::default(), std::sync::Barrier::new(2));
            control.begin_commit().unwrap();
            std::thread::scope(|scope| {
                let next = scope.spawn(|| {
                    started.wait();
                    control.begin_commit()
                });
                started.wait();
                control.has_failed.store(true, Ordering::Relaxed);
                control.end_commit();
                assert!(next.join().unwrap().is_err());
            });
        }
    }
}
