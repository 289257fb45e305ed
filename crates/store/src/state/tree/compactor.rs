//! The threads that run compactions, one for each stage, so that a long merge does not delay short ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::{fs, io};

use lsm_tree::compaction::{MoveDown, PullDown};
use lsm_tree::{AbstractTree, SeqNo};
use tracing::{info, warn};

use super::policy::{self, BASE, Load, STAGES, Step};
use super::relocation::Relocation;
use super::{Shared, Version, batch, hook};
use crate::state::damage::of_io;
use crate::state::files::DIRECTORIES;
use crate::state::{Error, Reclaim, Size, View, write_budget};

pub(super) const TABLE_BYTES: u64 = 64 << 20;
/// The size up to which all levels are merged at once, which blocks the other stages.
const MERGE_ALL_BYTES_MAX: u64 = 256 << 20;
/// The number of ticks without a write after which the store is quiet.
const QUIET_TICKS: u32 = 10;
/// The longest pause after a cancelled compaction, in ticks.
const PAUSE_TICKS_MAX: u32 = 600;
/// The number of compactions without a write or any gain after which a stage pauses, in case a wrong estimate makes it repeat one.
const ROUNDS_MAX: u32 = 16;
/// The number of scans per tick that never causes a merge. A backup would upload the merge's output again.
const FREE_SCANS: u64 = 1000;

struct Compactor {
    shared: Arc<Shared>,
    stage: usize,
    /// The number of writes that this thread has seen, and the ticks and compactions since the last one.
    writes: u64,
    ticks: u32,
    rounds: u32,
    stored_bytes: u64,
    /// The number of scans that this thread has seen, and the seeks that a merge would have saved them.
    scans: u64,
    seeks: u64,
    /// The length of the last pause, and its remainder, in ticks.
    backoff: u32,
    pause: u32,
}

#[expect(clippy::disallowed_methods, reason = "the simulator has another backend")]
pub(super) fn spawn(shared: Arc<Shared>, stage: usize) -> io::Result<JoinHandle<()>> {
    let mut compactor = Compactor::new(shared, stage);
    std::thread::Builder::new()
        .name(format!("compaction {stage}"))
        .spawn(move || {
            if let Err(error) = compactor.run() {
                compactor.shared.fail(&error);
            }
        })
}

impl Compactor {
    fn new(shared: Arc<Shared>, stage: usize) -> Compactor {
        Compactor {
            shared,
            stage,
            writes: 0,
            ticks: 0,
            rounds: 0,
            stored_bytes: 0,
            scans: 0,
            seeks: 0,
            backoff: 0,
            pause: 0,
        }
    }

    fn run(&mut self) -> Result<(), Error> {
        let shared = self.shared.clone();
        while !shared.control.is_closing() {
            shared.release_retired();
            let writes = shared.writes.load(Ordering::Relaxed);
            if std::mem::replace(&mut self.writes, writes) != writes {
                (self.ticks, self.rounds, self.pause) = (0, 0, self.pause.saturating_sub(1));
            }
            let stored_bytes = shared.version().stored_bytes();
            if std::mem::replace(&mut self.stored_bytes, stored_bytes) > stored_bytes + (1 << 20) {
                self.rounds = 0;
            }
            let stage = shared.stages[self.stage].lock();
            if self.stage == STAGES - 1 {
                self.remove_orphans()?;
                self.count_rows()?;
            }
            let has_worked = self.pause == 0 && self.rounds < ROUNDS_MAX && self.work()?;
            drop(stage);
            if has_worked {
                self.rounds += 1;
                if self.rounds == ROUNDS_MAX {
                    self.end_reclaim(Reclaim::NotDue);
                }
            } else if !shared.wait() {
                (self.ticks, self.pause) = (self.ticks.saturating_add(1), self.pause.saturating_sub(1));
            }
        }
        Ok(())
    }

    /// Runs the compaction that is due, and returns whether one was completed.
    fn work(&mut self) -> Result<bool, Error> {
        if self.stage == STAGES - 1 && self.reclaim()? {
            return Ok(true);
        }
        let version = self.shared.version();
        let scans = self.shared.scans.load(Ordering::Relaxed);
        let counted = (scans - std::mem::replace(&mut self.scans, scans)).saturating_sub(FREE_SCANS);
        self.seeks += counted * policy::surplus_runs(&version, self.stage);
        let (step, is_urgent) = (
            policy::next_step(&version, self.stage, self.seeks),
            self.stage == 0 || policy::is_behind(&version),
        );
        drop(version);
        step.map_or(Ok(false), |step| self.perform(step, is_urgent))
    }

    /// Records why a running reclaim has paused. Deletions may be waiting for it.
    fn end_reclaim(&self, state: Reclaim) {
        let mut reclaim = self.shared.reclaim.lock();
        if self.stage == STAGES - 1 && *reclaim == Reclaim::Running {
            *reclaim = state;
        }
    }

    fn budget(&self, is_urgent: bool) -> u64 {
        write_budget(
            self.shared.control.free_bytes(),
            self.shared.options.reserve_bytes,
            is_urgent,
        )
    }

    /// Performs a step if its output fits on the disk. The caller must hold the locks of the stages that it reads.
    fn perform(&mut self, step: Step, is_urgent: bool) -> Result<bool, Error> {
        let fits = policy::output_bytes(&self.shared.version(), step) <= self.budget(is_urgent);
        Ok(fits && self.execute(step)?)
    }

    fn execute(&mut self, step: Step) -> Result<bool, Error> {
        let Shared { tree, control, .. } = &*self.shared;
        if self.pause > 0 || control.is_closing() {
            return Ok(false);
        }
        let number = self.shared.compactions.fetch_add(1, Ordering::Relaxed) + 1;
        self.shared.running[self.stage].store(number, Ordering::Relaxed);
        let is_complete = self.shared.change(|| {
            // Readers have pinned their files, so the output needs only the newest entry of each key.
            let result = match step {
                Step::Merge(from, to) => tree.compact(Arc::new(PullDown(from as u8, to as u8)), SeqNo::MAX),
                Step::Move(from) => {
                    // A move has no filter to do this.
                    control.begin_commit()?;
                    tree.compact(Arc::new(MoveDown(from as u8, from as u8 + 1)), SeqNo::MAX)
                }
                Step::MergeAll => tree.major_compact(TABLE_BYTES, SeqNo::MAX),
            };
            result.map(|()| true).or_else(|error| {
                if hook::is_cancellation(&error) {
                    Ok(false)
                } else {
                    Err(error)
                }
            })
        })?;
        self.shared.release_retired();
        self.shared.running[self.stage].store(0, Ordering::Relaxed);
        (self.scans, self.seeks) = (self.shared.scans.load(Ordering::Relaxed), 0);
        self.backoff = if is_complete {
            0
        } else {
            (self.backoff * 2).clamp(QUIET_TICKS, PAUSE_TICKS_MAX)
        };
        // Checkpoints wait for the first stage.
        self.pause = if self.stage == 0 {
            self.backoff.min(QUIET_TICKS)
        } else {
            self.backoff
        };
        if !is_complete && !control.is_closing() {
            warn!("cancelled a compaction, because the disk is almost full; it will be retried");
            control.has_orphans.store(true, Ordering::Relaxed);
            self.end_reclaim(Reclaim::Starved);
        }
        Ok(is_complete)
    }

    /// Merges all levels into the base, if that frees enough space or an erasure needs it.
    fn reclaim(&mut self) -> Result<bool, Error> {
        let (shared, version) = (self.shared.clone(), self.shared.version());
        let load = match self.budget(false) {
            _ if shared.control.is_low_on_space.load(Ordering::Relaxed) => Load::LowOnSpace,
            free if free / 5 * 4 <= policy::working_bytes(&version) => Load::LowOnSpace,
            _ if self.ticks >= QUIET_TICKS => Load::Quiet,
            _ => Load::Busy,
        };
        let reclaim = match policy::is_reclaim_due(&version, load) {
            false => Reclaim::NotDue,
            true if policy::output_bytes(&version, Step::MergeAll) > self.budget(true) => Reclaim::Starved,
            true => Reclaim::Running,
        };
        *shared.reclaim.lock() = reclaim;
        // An erasure is not reported as a reclaim, for which the only voter would give up its second copy.
        if reclaim != Reclaim::Running && !self.can_erase(&version) {
            return Ok(false);
        }
        let (before, upper_bytes) = (version.stored_bytes(), policy::table_bytes(&version, 0..=BASE - 1));
        drop(version);
        if load != Load::Busy && reclaim == Reclaim::Running {
            info!(stored_bytes = before, "compacting the state to free disk space");
        }
        if before > MERGE_ALL_BYTES_MAX && upper_bytes <= self.budget(false) && self.merge_by_stages(load)? {
            return Ok(true);
        }
        let _earlier: Vec<_> = shared.stages[..self.stage].iter().map(|stage| stage.lock()).collect();
        self.merge_into_base(0, load)
    }

    /// Returns whether an erasure needs a merge into the base, and the disk has space for it and for one of its blob files.
    fn can_erase(&self, version: &Version) -> bool {
        self.shared.erasure_work(version).is_some_and(|files| {
            let sizes = files.iter().filter_map(|id| Some(version.blobs.get(id)?.live_bytes()));
            policy::output_bytes(version, Step::MergeAll) + sizes.min().unwrap_or(0) <= self.budget(false)
        })
    }

    /// Merges the levels from `level` on, which contain all but the latest writes, and relocates the stale blob files that fit.
    fn merge_into_base(&mut self, level: usize, load: Load) -> Result<bool, Error> {
        let version = self.shared.version();
        // An erasure frees no space, so it leaves the reserve alone.
        let is_urgent = *self.shared.reclaim.lock() == Reclaim::Running;
        let Some(spare) = self
            .budget(is_urgent)
            .checked_sub(policy::output_bytes(&version, Step::MergeAll))
        else {
            return Ok(false);
        };
        // Relocation can continue later, so it uses the reserve only as far as it must.
        let spare = spare.min(self.budget(false).max(policy::RELOCATION_BYTES));
        let has_newer_runs = policy::table_bytes(&version, level..=BASE - 1) > 0;
        let erased = self.shared.erasure_work(&version).unwrap_or_default();
        let relocation = Relocation::plan(version, level, load, &erased, spare);
        if relocation.is_none() && !has_newer_runs {
            self.end_reclaim(Reclaim::Starved);
            self.pause = QUIET_TICKS;
            return Ok(false);
        }
        self.shared.control.swap_relocation(relocation);
        let merged = self.execute(if level == 0 {
            Step::MergeAll
        } else {
            Step::Merge(level, BASE)
        });
        self.shared.control.swap_relocation(None);
        if matches!(merged, Ok(true)) {
            self.shared.record_base_merge()?;
        }
        merged
    }

    /// Merges all levels into the base, but blocks each earlier stage only while its own runs are merged.
    fn merge_by_stages(&mut self, load: Load) -> Result<bool, Error> {
        let shared = self.shared.clone();
        let has_runs = |level: usize| !shared.version().levels[level].is_empty();
        for stage in 0..self.stage {
            let (_stage, merged) = (shared.stages[stage].lock(), 2 * stage + 1);
            if has_runs(merged - 1) && !self.perform(Step::Merge(merged - 1, merged), true)? {
                return Ok(false);
            }
            if policy::can_move(&shared.version(), merged) {
                self.perform(Step::Move(merged), true)?;
            }
        }
        if !has_runs(BASE - 1) {
            return self.merge_into_base(BASE - 2, load);
        }
        Ok(
            (!has_runs(BASE - 2) || self.perform(Step::Merge(BASE - 2, BASE - 1), true)?)
                && self.merge_into_base(BASE - 1, load)?,
        )
    }

    /// Counts the rows from before the conversion, once.
    fn count_rows(&self) -> Result<(), Error> {
        let (version, control, mut size) = (self.shared.version(), &self.shared.control, Size::default());
        if version.live().is_some() {
            return Ok(());
        }
        version.rows(&mut |table, key, row| {
            size = size + Size::of(table, key, row);
            !control.is_closing()
        })?;
        if control.is_closing() {
            return Ok(());
        }
        batch::write(&self.shared, &[], size - version.tally().size, true)
    }

    /// Deletes the output of cancelled compactions, which the library would leave until the next start.
    fn remove_orphans(&self) -> Result<(), Error> {
        let shared = &*self.shared;
        if !shared.control.has_orphans.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        let _writers: Vec<_> = shared.stages[..self.stage]
            .iter()
            .chain([&shared.writing])
            .map(|it| it.lock())
            .collect();
        // After a failed commit, the manifest on disk may list other files.
        shared.check()?;
        let mut versions = shared.retired.lock().clone();
        versions.push(shared.version());
        let files = versions.iter().flat_map(|version| version.file_list());
        let needed: BTreeSet<_> = files.map(|(file, _)| shared.directory.join(file.name)).collect();
        for folder in DIRECTORIES {
            let entries =
                fs::read_dir(shared.directory.join(folder)).map_err(|error| of_io(&shared.directory, &error))?;
            for entry in entries.flatten().filter(|entry| !needed.contains(&entry.path())) {
                if let Ok(id) = entry.file_name().to_string_lossy().parse() {
                    // The library keeps new blob files open, which would retain their space. Closing any other is harmless.
                    shared.version().descriptors.close_blobs(id);
                }
                // The next start deletes any file that remains.
                fs::remove_file(entry.path()).ok();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use machine::{Row, TableId};

    use super::*;
    use crate::state::tree::TreeBackend;
    use crate::state::{Backend, DiskBackend, DiskOptions};

    /// Returns a tree with overlapping runs in every stage, and its last stage's compactor. No thread is running.
    fn layered(directory: &std::path::Path) -> (TreeBackend, Compactor) {
        DiskBackend::open(directory, DiskOptions::default())
            .unwrap()
            .convert()
            .unwrap();
        let mut tree = TreeBackend::open(&directory.join("tree"), DiskOptions::default()).unwrap();
        tree.prepare_to_close();
        tree.compactors.drain(..).for_each(|thread| thread.join().unwrap());
        tree.shared.control.is_closing.store(false, Ordering::Relaxed);
        let mut compactor = Compactor::new(tree.shared.clone(), STAGES - 1);
        compactor.count_rows().unwrap();
        for level in (0..=BASE).rev() {
            let write = |key: usize| {
                (
                    TableId(16),
                    key.to_be_bytes().to_vec().into(),
                    (level > 0).then(|| row(level)),
                )
            };
            tree.write((0..(level + 1) * 200).map(write).collect()).unwrap();
            assert!(level == 0 || compactor.execute(Step::Merge(0, level)).unwrap());
        }
        (tree, compactor)
    }

    fn row(level: usize) -> Row {
        Row {
            shape: machine::Shape(1),
            document: vec![level as u8; 500].into(),
        }
    }

    fn assert_newest_rows(tree: &TreeBackend) {
        for key in 0..(BASE + 1) * 200 {
            assert_eq!(
                tree.get(TableId(16), &key.to_be_bytes()).unwrap(),
                (key >= 200).then(|| row(key / 200))
            );
        }
    }

    #[test]
    fn staged_merge_keeps_newest_rows() {
        let directory = tempfile::tempdir().unwrap();
        let (tree, mut compactor) = layered(directory.path());
        assert!(compactor.merge_by_stages(Load::Quiet).unwrap());
        assert_eq!(policy::table_bytes(&tree.shared.version(), 0..=BASE - 1), 0);
        assert_newest_rows(&tree);
    }

    #[test]
    fn frequent_scans_cause_merge() {
        let directory = tempfile::tempdir().unwrap();
        let (tree, _) = layered(directory.path());
        let mut compactor = Compactor::new(tree.shared.clone(), 1);
        for (scans, is_merged) in [(FREE_SCANS, false), (FREE_SCANS, false), (2 * FREE_SCANS, true)] {
            for _ in 0..scans {
                tree.scan(TableId(16), &500_usize.to_be_bytes(), None, false, &mut |_, _| false)
                    .unwrap();
            }
            assert_eq!(compactor.work().unwrap(), is_merged);
        }
        assert_eq!(policy::surplus_runs(&tree.shared.version(), 1), 0);
        assert_newest_rows(&tree);
    }

    #[test]
    fn cancelled_merge_leaves_no_files() {
        let directory = tempfile::tempdir().unwrap();
        let (tree, mut compactor) = layered(directory.path());
        let (control, files) = (&tree.shared.control, || {
            fs::read_dir(directory.path().join("tree/tables")).unwrap().count()
        });
        let before = files();
        control.is_closing.store(true, Ordering::Relaxed);
        assert!(hook::is_cancellation(
            &tree.shared.tree.major_compact(TABLE_BYTES, SeqNo::MAX).unwrap_err()
        ));
        assert!(files() > before);
        control.is_closing.store(false, Ordering::Relaxed);
        control.has_orphans.store(true, Ordering::Relaxed);
        compactor.remove_orphans().unwrap();
        assert_eq!(files(), before);
        assert!(compactor.execute(Step::MergeAll).unwrap());
        assert_newest_rows(&tree);
    }
}
