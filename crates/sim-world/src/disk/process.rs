//! The `Disk` implementation that a simulated process uses.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use environment::{Disk, Entry, File, FileLock};

use super::content::Content;
use super::names::{Inode, Names};
use super::{CALL_TIME, FileKind, SYNC_TIME, SimDisk, State, SyncOutcome};

/// A process's handle to a disk.
#[derive(Clone)]
pub struct ProcessDisk {
    pub(super) disk: SimDisk,
    pub(super) ended: Arc<AtomicBool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Read,
    Write,
    Sync(Option<FileKind>),
}

impl ProcessDisk {
    /// Runs a disk operation, and advances the running task's clock by the operation's duration.
    fn call<R>(&self, call: Call, work: impl FnOnce(&mut State) -> io::Result<R>) -> io::Result<R> {
        let gone = || io::Error::other("the process has ended");
        if self.ended.load(Ordering::Relaxed) {
            return Err(gone());
        }
        let mut state = self.disk.state.lock();
        if call != Call::Read
            && let Some(left) = &mut state.dies_in
        {
            *left = left.saturating_sub(1);
            if *left == 0 {
                state.dies_in = None;
                state.died = true;
                // From here on, nothing that the process does has any effect.
                self.ended.store(true, Ordering::Relaxed);
                return Err(gone());
            }
        }
        let spent = match call {
            Call::Read | Call::Write => state.rng.between(CALL_TIME / 2, CALL_TIME) * state.slowness(),
            Call::Sync(kind) => {
                state.syncs += 1;
                self.disk.world.set_behind(0);
                let until = kind.and_then(|kind| state.stalls.get(&kind).copied());
                let stalled = until.map_or(0, |until| until.saturating_sub(self.disk.world.now()));
                match state.awaited.take() {
                    Some(SyncOutcome::Interrupted) => {
                        self.ended.store(true, Ordering::Relaxed);
                        return Err(gone());
                    }
                    Some(SyncOutcome::Completes) => stalled + state.rng.below(SYNC_TIME / 8),
                    None => stalled + state.rng.between(SYNC_TIME / 2, SYNC_TIME) * state.slowness(),
                }
            }
        };
        let result = work(&mut state);
        drop(state);
        self.disk.world.spend(spent);
        result
    }

    /// Removes or replaces directory entries at `path`.
    fn unlink(&self, path: &Path, change: impl FnOnce(&mut Names) -> io::Result<()>) -> io::Result<()> {
        self.call(Call::Write, |state| {
            let is_directory = state.image.names.get(path) == Some(Inode::Directory);
            if is_directory || FileKind::of(path) == Some(FileKind::Log) {
                state.epoch += 1;
            }
            state.names_version += 1;
            change(&mut state.image.names)
        })
    }

    fn file(&self, file: u64, path: &Path) -> Box<dyn File> {
        Box::new(SimFile {
            disk: self.clone(),
            file,
            kind: FileKind::of(path),
        })
    }
}

struct SimFile {
    disk: ProcessDisk,
    file: u64,
    kind: Option<FileKind>,
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.call(Call::Read, |state| {
            let bytes = &state.content(self.file)?.bytes;
            let from = usize::try_from(offset).unwrap_or(usize::MAX);
            let available = bytes.get(from..).unwrap_or_default();
            let count = available.len().min(buffer.len());
            buffer[..count].copy_from_slice(&available[..count]);
            Ok(count)
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.call(Call::Write, |state| {
            let offset = usize::try_from(offset).unwrap_or(usize::MAX);
            let length = state.content(self.file)?.bytes.len();
            state.allocate((offset + bytes.len()).saturating_sub(length) as u64)?;
            state.content(self.file)?.write(offset, bytes);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        let synced = self.disk.call(Call::Sync(self.kind), |state| {
            let result = state.check_sync();
            let content = state.image.files.get_mut(&self.file).ok_or(io::ErrorKind::NotFound)?;
            if result.is_ok() {
                content.sync();
            } else {
                content.fail_sync(&mut state.rng);
                state.epoch += 1;
            }
            result
        });
        let (world, kind) = (&self.disk.disk.world, self.kind.map_or("other", FileKind::name));
        world.trace_numbers(["sync", kind], &[self.file, synced.is_ok().into()]);
        synced
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.disk.call(Call::Write, |state| {
            let length = state.content(self.file)?.bytes.len() as u64;
            state.allocate(bytes.saturating_sub(length))?;
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
            state.content(self.file)?.set_len(bytes);
            Ok(())
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.disk
            .call(Call::Read, |state| Ok(state.content(self.file)?.bytes.len() as u64))
    }
}

struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    number: u64,
}

impl FileLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.locks.get(&self.path) == Some(&self.number) {
            state.locks.remove(&self.path);
        }
    }
}

impl Disk for ProcessDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = self.call(Call::Read, |state| state.image.names.file(path))?;
        Ok(self.file(file, path))
    }

    fn create_new(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = self.call(Call::Write, |state| {
            state.last_id += 1;
            state.image.names.create_file(path, state.last_id)?;
            state.image.files.insert(state.last_id, Content::default());
            Ok(state.last_id)
        })?;
        Ok(self.file(file, path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Read, |state| {
            state.image.names.create_directories(path);
            Ok(())
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.unlink(from, |names| names.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.unlink(path, |names| names.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.unlink(path, |names| names.remove_directory(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.call(Call::Read, |state| {
            let entries = state.image.names.list(path)?.map(|(path, inode)| Entry {
                path: path.clone(),
                is_dir: *inode == Inode::Directory,
            });
            Ok(entries.collect())
        })
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.call(Call::Read, |state| Ok(state.image.names.get(path).is_some()))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Sync(None), |state| {
            state.check_sync()?;
            state.names_version += 1;
            state.image.names.sync(path)
        })
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.call(Call::Read, |state| Ok(state.free()))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let number = self.call(Call::Write, |state| {
            if state.locks.contains_key(path) {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            state.last_id += 1;
            state.locks.insert(path.to_owned(), state.last_id);
            Ok(state.last_id)
        })?;
        Ok(Box::new(SimLock {
            disk: self.disk.clone(),
            path: path.to_owned(),
            number,
        }))
    }
}
