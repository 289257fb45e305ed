//! One machine's simulated disk. Synced data always survives a power loss, and a random part of the unsynced data does.

mod content;
mod durable;
mod names;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use super::{MICROSECOND, Nanos, Rng, World};
use content::Content;
pub use durable::Durable;
use names::Names;
use process::ProcessDisk;

/// Longest duration of a call that does not reach the disk.
const CALL_TIME: Nanos = 2 * MICROSECOND;
/// Longest duration of a sync on a healthy disk.
const SYNC_TIME: Nanos = 300 * MICROSECOND;

/// The size of a disk.
const CAPACITY_BYTES: u64 = 64 << 30;

/// A fault of a whole disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskFault {
    /// Every call is slower by this factor.
    Slow(u32),
    /// Only this many bytes are free.
    Full(u64),
    /// Syncs fail.
    SyncFails,
    /// Reads do not return.
    ReadsHang,
}

/// A group of files that can stall while the rest of the disk works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// Log segments.
    Log,
    /// The vote file.
    Vote,
    /// The state store.
    State,
    /// Stream segments.
    Streams,
    /// Snapshots.
    Snapshots,
}

impl FileKind {
    /// Every kind.
    pub const ALL: [FileKind; 5] = [
        FileKind::Log,
        FileKind::Vote,
        FileKind::State,
        FileKind::Streams,
        FileKind::Snapshots,
    ];

    /// Returns its name in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FileKind::Log => "log",
            FileKind::Vote => "vote",
            FileKind::State => "state",
            FileKind::Streams => "streams",
            FileKind::Snapshots => "snapshots",
        }
    }

    fn of(path: &Path) -> Option<FileKind> {
        let path = path.to_str()?;
        FileKind::ALL.into_iter().find(|kind| match kind {
            FileKind::Log => path.contains("/log/") && path.ends_with(".log"),
            FileKind::Vote => path.ends_with("/log/vote"),
            FileKind::State => path.contains("/state"),
            FileKind::Streams => path.contains("/streams/"),
            FileKind::Snapshots => path.contains("/snapshots/"),
        })
    }
}

/// The outcome of the next sync of a worker that has already waited for it; see [`super::worker`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncOutcome {
    /// The sync takes effect and returns almost immediately.
    Completes,
    /// The process ends before the sync takes effect.
    Interrupted,
}

/// Files and their names.
#[derive(Clone, Default)]
struct Image {
    names: Names,
    files: BTreeMap<u64, Content>,
}

#[derive(Default)]
struct State {
    rng: Rng,
    image: Image,
    last_id: u64,
    faults: BTreeSet<DiskFault>,
    /// For each kind of file, the time until which its syncs are blocked.
    stalls: BTreeMap<FileKind, Nanos>,
    awaited: Option<SyncOutcome>,
    /// The file locks of the running process.
    locks: BTreeMap<PathBuf, u64>,
    /// A countdown of writes and syncs. The power fails at the operation that reduces it to zero.
    dies_in: Option<u64>,
    died: bool,
    copy: Image,
    /// See [`Durable::epoch`].
    epoch: u64,
    /// See [`Durable::syncs`].
    syncs: u64,
    /// See [`Durable::names_version`].
    names_version: u64,
}

/// A disk. Clones share it.
#[derive(Clone)]
pub struct SimDisk {
    world: World,
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new(world: &World, rng: Rng) -> SimDisk {
        let state = State {
            rng,
            ..State::default()
        };
        SimDisk {
            world: world.clone(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns a process's handle, which fails every call once `ended` is set.
    #[must_use]
    pub fn for_process(&self, ended: Arc<AtomicBool>) -> ProcessDisk {
        let disk = self.clone();
        ProcessDisk { disk, ended }
    }

    /// Adds a fault, which lasts until [`SimDisk::heal`].
    pub fn add_fault(&self, fault: DiskFault) {
        self.state.lock().faults.insert(fault);
    }

    pub(super) fn has_fault(&self, fault: DiskFault) -> bool {
        self.state.lock().faults.contains(&fault)
    }

    /// Returns whether the disk has no fault and no stall.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let (now, state) = (self.world.now(), self.state.lock());
        state.faults.is_empty() && state.stalls.values().all(|until| *until <= now)
    }

    /// Blocks all syncs of files of this kind for `duration`.
    pub fn stall(&self, kind: FileKind, duration: Nanos) {
        let until = self.world.now() + duration;
        self.state.lock().stalls.insert(kind, until);
    }

    /// Removes the faults that slow down or block calls.
    pub fn remove_delays(&self) {
        let is_delay = |fault: &DiskFault| matches!(fault, DiskFault::Slow(_) | DiskFault::ReadsHang);
        self.state.lock().faults.retain(|fault| !is_delay(fault));
    }

    /// Removes all faults. A sync that is already blocked stays blocked until the scheduled end of its stall.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.faults.clear();
        state.stalls.clear();
        state.dies_in = None;
    }

    /// Makes the power fail just before the given write or sync, counted from now.
    pub fn lose_power_after(&self, operations: u64) {
        self.state.lock().dies_in = Some(operations);
    }

    /// Returns whether a scheduled power failure has occurred since the last call.
    #[must_use]
    pub fn take_power_loss(&self) -> bool {
        std::mem::take(&mut self.state.lock().died)
    }

    /// Releases the locks of the process that has ended.
    pub fn release_locks(&self) {
        self.state.lock().locks.clear();
    }

    /// Loses a random part of the unsynced sectors and directory entries.
    pub fn lose_power(&self) {
        let mut state = self.state.lock();
        state.epoch += 1;
        let State { rng, image, .. } = &mut *state;
        image.names.lose_power(rng);
        let surviving: BTreeSet<u64> = image.names.files().map(|(_, file)| file).collect();
        image.files.retain(|file, _| surviving.contains(file));
        for content in image.files.values_mut() {
            content.lose_power(rng);
        }
    }

    /// Copies the whole disk, replacing the previous copy.
    pub fn copy(&self) {
        let mut state = self.state.lock();
        state.copy = state.image.clone();
        state.copy.names.sync_all();
    }

    /// Replaces the whole disk by the copy.
    pub fn restore_copy(&self) {
        let mut state = self.state.lock();
        state.epoch += 1;
        state.image = state.copy.clone();
    }

    /// Flips one bit of a file whose path contains `within`, and returns the path and the offset.
    pub fn flip_bit(&self, within: &str) -> Option<(PathBuf, usize)> {
        let mut state = self.state.lock();
        state.epoch += 1;
        let State { rng, image, .. } = &mut *state;
        let candidates = image.names.files();
        let candidates: Vec<_> = candidates
            .filter(|(path, _)| path.to_string_lossy().contains(within))
            .collect();
        let (path, file) = rng.pick(&candidates)?;
        let content = image.files.get_mut(file)?;
        // Avoid the preallocated zeros at the end of the file.
        let used = content.bytes.iter().rposition(|byte| *byte != 0)? + 1;
        let at = usize::try_from(rng.below(used as u64)).ok()?;
        content.bytes[at] ^= 1 << rng.below(8);
        Some(((*path).clone(), at))
    }

    /// Durably truncates or deletes a random file that contains data, and whose path contains `within`. Returns its path.
    pub fn lose_file(&self, within: &str, deletes: bool) -> Option<PathBuf> {
        let mut state = self.state.lock();
        state.epoch += 1;
        let State { rng, image, .. } = &mut *state;
        let used = |file: &u64| image.files.get(file)?.bytes.iter().rposition(|byte| *byte != 0);
        let files = image
            .names
            .files()
            .filter(|(path, _)| path.to_string_lossy().contains(within));
        let files: Vec<_> = files
            .filter_map(|(path, file)| Some((path.clone(), file, used(&file)?)))
            .collect();
        // The newest segment is the one whose loss is hardest to detect.
        let newest = files
            .iter()
            .rfind(|(path, ..)| FileKind::of(path) == Some(FileKind::Log));
        let (path, file, used) = newest
            .filter(|_| rng.per_mille(600))
            .or_else(|| rng.pick(&files))?
            .clone();
        if deletes {
            image.names.remove_file(&path).ok()?;
            image.names.sync(path.parent()?).ok()?;
        } else {
            let lost_max = if rng.flip() { used } else { used.min(2000) };
            let content = image.files.get_mut(&file)?;
            content.set_len(used - rng.index(lost_max + 1));
            content.sync();
        }
        Some(path)
    }

    /// Lets an oracle read what would survive a power loss now. This takes no simulated time.
    pub fn with_durable<R>(&self, read: impl FnOnce(&Durable<'_>) -> R) -> R {
        read(&Durable(&self.state.lock()))
    }

    /// Draws the time at which a sync of this kind of file takes effect if it begins now.
    pub(super) fn sync_end(&self, kind: FileKind) -> Nanos {
        let begins = self.world.now().max(self.stalled_until(kind));
        let mut state = self.state.lock();
        begins + state.rng.between(SYNC_TIME / 2, SYNC_TIME) * state.slowness()
    }

    pub(super) fn stalled_until(&self, kind: FileKind) -> Nanos {
        self.state.lock().stalls.get(&kind).copied().unwrap_or(0)
    }

    /// Runs a step of a worker that has already waited for its next sync.
    pub(super) fn after_waiting<R>(&self, outcome: SyncOutcome, step: impl FnOnce() -> R) -> R {
        self.state.lock().awaited = Some(outcome);
        let result = step();
        self.state.lock().awaited = None;
        result
    }
}

impl State {
    fn content(&mut self, file: u64) -> io::Result<&mut Content> {
        let content = self.image.files.get_mut(&file);
        content.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn used(&self) -> u64 {
        let files = self.image.names.files();
        let contents = files.filter_map(|(_, file)| self.image.files.get(&file));
        contents.map(|content| content.bytes.len() as u64).sum()
    }

    fn free(&self) -> u64 {
        let full = self.faults.iter().find_map(|fault| match fault {
            DiskFault::Full(free) => Some(*free),
            DiskFault::Slow(_) | DiskFault::SyncFails | DiskFault::ReadsHang => None,
        });
        full.unwrap_or_else(|| CAPACITY_BYTES.saturating_sub(self.used()))
    }

    /// Reserves the space by which a file grows, or fails with `StorageFull`.
    fn allocate(&mut self, grows: u64) -> io::Result<()> {
        if grows == 0 {
            return Ok(());
        }
        let free = self.free();
        if free < grows {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if self.faults.remove(&DiskFault::Full(free)) {
            self.faults.insert(DiskFault::Full(free - grows));
        }
        Ok(())
    }

    fn slowness(&self) -> Nanos {
        let slow = self.faults.iter().find_map(|fault| match fault {
            DiskFault::Slow(times) => Some(Nanos::from(*times)),
            DiskFault::Full(_) | DiskFault::SyncFails | DiskFault::ReadsHang => None,
        });
        slow.unwrap_or(1)
    }

    fn check_sync(&self) -> io::Result<()> {
        if self.faults.contains(&DiskFault::SyncFails) {
            return Err(io::Error::other("simulated sync failure"));
        }
        Ok(())
    }
}
