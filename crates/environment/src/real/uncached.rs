//! Reads a file from the device. Direct I/O leaves the page cache as it is. Without it, each range is evicted and read again.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::Unreadable;
use crate::{File, is_device_error};

/// The alignment of the address, offset and length of a direct read.
const BLOCK_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 1 << 20;
/// The number of files per directory that may show that the device responds, and the number of enclosing directories.
const CONTROL_FILES_MAX: usize = 4;
const CONTROL_DIRECTORIES_MAX: usize = 3;

pub(super) struct UncachedFile {
    file: fs::File,
    path: PathBuf,
    is_direct: AtomicBool,
}

impl UncachedFile {
    pub fn open(path: &Path) -> io::Result<UncachedFile> {
        let file = fs::File::open(path)?;
        Ok(UncachedFile {
            is_direct: AtomicBool::new(set_direct(&file, true)),
            file,
            path: path.to_owned(),
        })
    }

    /// Makes one read into an aligned buffer.
    fn read_blocks(&self, blocks: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            let is_direct = self.is_direct.load(Ordering::Relaxed);
            if !is_direct {
                evict(&self.file, offset, blocks.len());
            }
            match self.file.read_at(blocks, offset) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The file system has larger blocks, or accepts the flag without implementing it.
                Err(error) if is_direct && error.kind() == ErrorKind::InvalidInput => {
                    set_direct(&self.file, false);
                    self.is_direct.store(false, Ordering::Relaxed);
                }
                result => return result,
            }
        }
    }

    /// Like [`UncachedFile::read_blocks`], but reports a lost block if the read fails twice, with a successful one in between.
    fn read_confirmed(&self, blocks: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.read_blocks(blocks, offset) {
            Err(error) if is_device_error(&error) && self.device_responds() => {}
            result => return result,
        }
        match self.read_blocks(blocks, offset) {
            Err(error) if is_device_error(&error) => Err(io::Error::new(ErrorKind::InvalidData, Unreadable(offset))),
            result => result,
        }
    }

    /// Returns whether the first or last block of this file, or of a nearby file on the same device, is readable.
    fn device_responds(&self) -> bool {
        let device = self.file.metadata().map(|it| it.dev()).ok();
        let is_usable = |it: fs::Metadata| it.is_file() && it.len() > 0 && Some(it.dev()) == device;
        let files_in = |directory| {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            entries
                .filter(|entry| entry.metadata().is_ok_and(is_usable))
                .take(CONTROL_FILES_MAX)
        };
        let nearby = self
            .path
            .ancestors()
            .skip(1)
            .take(CONTROL_DIRECTORIES_MAX)
            .flat_map(files_in);
        let mut nearby = nearby.filter_map(|entry| UncachedFile::open(&entry.path()).ok());
        self.has_readable_end() || nearby.any(|file| file.has_readable_end())
    }

    fn has_readable_end(&self) -> bool {
        let (mut memory, size) = (vec![0; 2 * BLOCK_BYTES], BLOCK_BYTES as u64);
        let last = self.len().unwrap_or(0).saturating_sub(1) / size * size;
        let is_readable = |offset| matches!(self.read_blocks(aligned(&mut memory, BLOCK_BYTES), offset), Ok(1..));
        [0, last].into_iter().any(is_readable)
    }
}

/// Returns an aligned part of `memory`, which must be one block longer than `bytes`.
fn aligned(memory: &mut [u8], bytes: usize) -> &mut [u8] {
    let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    &mut memory[start..start + bytes]
}

impl File for UncachedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let (mut memory, mut filled) = (vec![0; buffer.len().min(READ_BYTES_MAX) + 3 * BLOCK_BYTES], 0);
        while filled < buffer.len() {
            let at = offset + filled as u64;
            let (skipped, wanted) = (
                (at % BLOCK_BYTES as u64) as usize,
                (buffer.len() - filled).min(READ_BYTES_MAX),
            );
            let blocks = aligned(&mut memory, (skipped + wanted).next_multiple_of(BLOCK_BYTES));
            let read = self.read_confirmed(blocks, at - skipped as u64)?;
            let count = read.saturating_sub(skipped).min(wanted);
            if count == 0 {
                break;
            }
            buffer[filled..filled + count].copy_from_slice(&blocks[skipped..skipped + count]);
            filled += count;
        }
        Ok(filled)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// Returns whether the file system has accepted the setting.
#[cfg(target_os = "linux")]
fn set_direct(file: &fs::File, is_direct: bool) -> bool {
    use rustix::fs::{OFlags, fcntl_setfl};
    fcntl_setfl(file, if is_direct { OFlags::DIRECT } else { OFlags::empty() }).is_ok()
}

#[cfg(target_os = "linux")]
fn evict(file: &fs::File, offset: u64, bytes: usize) {
    // This is only a hint, so errors are ignored.
    let _ = rustix::fs::fadvise(
        file,
        offset,
        std::num::NonZero::new(bytes as u64),
        rustix::fs::Advice::DontNeed,
    );
}

#[cfg(not(target_os = "linux"))]
fn set_direct(_: &fs::File, _: bool) -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
fn evict(_: &fs::File, _: u64, _: usize) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unaligned_reads_return_unsynced_bytes() {
        let directory = tempfile::tempdir().unwrap();
        let (path, length) = (directory.path().join("file"), 2 * READ_BYTES_MAX + 77);
        let contents = Vec::from_iter((0..length).map(|at| (at % 251) as u8));
        fs::write(&path, &contents).unwrap();
        let [direct, buffered] = [(); 2].map(|()| UncachedFile::open(&path).unwrap());
        set_direct(&buffered.file, false);
        buffered.is_direct.store(false, Ordering::Relaxed);
        for (offset, bytes) in [
            (0, 0),
            (0, length + 1),
            (4095, 2),
            (1, READ_BYTES_MAX + 1),
            (length - 3, 9),
            (length, 1),
        ] {
            for file in [&direct, &buffered] {
                let read = file.read_vec_at(bytes, offset as u64).unwrap();
                assert!(
                    read == contents[offset..length.min(offset + bytes)],
                    "{bytes} at {offset}"
                );
            }
        }
    }
}
