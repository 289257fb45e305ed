//! Makes an existing store durable before fjall recovers it.
//!
//! fjall's recovery reads through the page cache and only syncs the active journal again. That does not write pages
//! that a failed fsync dropped, so later checkpoints would be written after a range of the journal that is missing on
//! disk. Tables, blob files and manifests are not affected: fjall refers to them only after a successful fsync, and
//! deletes unreferenced ones.

use std::io::{self, ErrorKind};
use std::path::Path;

use environment::{Disk, File};

use crate::durable::{self, CHUNK_BYTES};

/// fjall's format marker. A directory without it is not a store yet.
pub(super) const VERSION_FILE: &str = "version";
/// The file that fjall locks while the store is open.
pub(in crate::state) const LOCK_FILE: &str = "lock";
const JOURNAL_EXTENSION: &str = "jnl";

/// Rewrites the journals and the format marker, and syncs all directories of the store.
///
/// Fails with `WouldBlock` if the store is open, and with `NotFound` if it has no journal.
pub(super) fn make_durable(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let version = directory.join(VERSION_FILE);
    if !disk.exists(&version)? {
        return Ok(());
    }
    let _lock = disk.lock(&directory.join(LOCK_FILE))?;
    let mut journals = disk.list(directory)?;
    journals.retain(|entry| entry.path.extension() == Some(JOURNAL_EXTENSION.as_ref()));
    if journals.is_empty() {
        // Without a journal, fjall would create a new one and restart its sequence numbers at zero, so existing rows
        // would hide newer writes.
        return Err(io::Error::new(ErrorKind::NotFound, "the journal is missing"));
    }
    // Sealed journals are included, because fjall's background thread can seal a journal after its fsync failed.
    for path in journals.iter().map(|entry| &entry.path).chain([&version]) {
        let file = disk.open(path)?;
        durable::rewrite(&*file, 0..written_len(&*file)?)?;
    }
    // Recovery deletes files that the current manifest does not list, so that manifest's name must be durable first.
    durable::sync_tree(disk, directory)
}

/// Returns the length without trailing zeros. A journal is preallocated as a sparse file, and no batch ends in a zero.
fn written_len(file: &dyn File) -> io::Result<u64> {
    let zeros = vec![0; CHUNK_BYTES];
    let mut end = file.len()?;
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES as u64);
        let chunk = file.read_vec_at((end - start) as usize, start)?;
        // Comparing slices is much faster than searching byte by byte.
        if chunk != zeros[..chunk.len()] {
            let trailing = chunk.iter().rev().take_while(|byte| **byte == 0).count();
            return Ok(start + (chunk.len() - trailing) as u64);
        }
        end = start;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crash_disk::{CrashDisk, Rng};

    #[test]
    fn journals_survive_after_failed_fsync() {
        let (disk, directory) = (CrashDisk::default(), Path::new("/state"));
        disk.create_dir_all(&directory.join("keyspaces/1")).unwrap();
        disk.create_new(&directory.join("keyspaces/1/current")).unwrap();
        let written = [&[1][..], &vec![0; CHUNK_BYTES], &[2]].concat();
        let paths = ["0.jnl", "1.jnl", VERSION_FILE].map(|name| directory.join(name));
        for path in &paths {
            let file = disk.create_new(path).unwrap();
            file.set_len(3 * CHUNK_BYTES as u64).unwrap();
            file.write_all_at(&written, 0).unwrap();
        }
        disk.mark_pages_clean();
        make_durable(&disk, directory).unwrap();
        assert_eq!(disk.unsynced_entries(), [directory]);
        let after = disk.crash(&mut Rng(1));
        for path in &paths {
            assert!(after.get(path) == written, "{}", path.display());
        }
    }
}
