//! Makes existing files and directories durable.
//!
//! A name is durable only after its directory was synced, and that also applies to the name of a directory. A process
//! cannot tell which syncs the previous process completed, so these functions sync regardless of which process created
//! a file.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use environment::{Disk, File};

/// Size of the buffer for [`rewrite`].
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// Creates `directory` and any missing ancestors, and syncs all directories that lead to it.
///
/// # Errors
/// Returns any I/O error.
pub fn create_dir_all(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    disk.create_dir_all(directory)?;
    sync_ancestors(disk, directory)
}

/// Syncs all directories that lead to `path`, so that it can be found after a power loss.
///
/// Skips ancestors that this process cannot sync, such as another user's directory or a read-only root file system.
///
/// # Errors
/// Returns any other I/O error.
pub fn sync_ancestors(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    for path in path.ancestors() {
        match sync_parent(disk, path) {
            Err(error) if !is_unsyncable(error.kind()) => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

fn is_unsyncable(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::InvalidInput | ErrorKind::Unsupported
    )
}

/// Syncs the directory that contains `path`. For a bare name, that is the working directory.
///
/// # Errors
/// Returns any I/O error.
pub fn sync_parent(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => disk.sync_dir(Path::new(".")),
        Some(parent) => disk.sync_dir(parent),
        None => Ok(()),
    }
}

/// Syncs `directory` and every directory below it. Does not sync the contents of files.
///
/// # Errors
/// Returns any I/O error.
pub fn sync_tree(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    for entry in disk.list(directory)? {
        if entry.is_dir {
            sync_tree(disk, &entry.path)?;
        }
    }
    disk.sync_dir(directory)
}

/// Writes the bytes in `range` back in place and syncs the file. Stops at the end of the file.
///
/// After a failed fsync, Linux keeps the unwritten pages in its cache and marks them clean. They can still be read, but
/// another fsync succeeds without writing them. Only a new write makes them dirty again. The caller must validate the
/// contents afterwards, because a page that was already evicted is rewritten with its old contents.
///
/// # Errors
///
/// Returns any I/O error.
pub fn rewrite(file: &dyn File, range: Range<u64>) -> io::Result<()> {
    let mut at = range.start;
    while at < range.end {
        let chunk = file.read_vec_at((range.end - at).min(CHUNK_BYTES as u64) as usize, at)?;
        if chunk.is_empty() {
            break;
        }
        file.write_all_at(&chunk, at)?;
        at += chunk.len() as u64;
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;
    use crate::crash_disk::{CrashDisk, Rng};

    #[test]
    fn created_ancestors_are_synced() {
        let disk = CrashDisk::default();
        // An earlier process created some of them and was killed before it synced.
        disk.create_dir_all(Path::new("/a/b")).unwrap();
        assert_eq!(disk.unsynced_entries(), ["/a", "/a/b"].map(Path::new));
        create_dir_all(&disk, Path::new("/a/b/c/d")).unwrap();
        assert!(disk.unsynced_entries().is_empty());
    }

    #[test]
    fn failed_ancestor_sync_is_reported() {
        let disk = CrashDisk::default();
        disk.set_broken(true);
        assert!(create_dir_all(&disk, Path::new("/a/b")).is_err());
    }

    #[test]
    fn bare_name_has_a_parent() {
        assert!(sync_parent(&RealDisk, Path::new("name")).is_ok());
        assert!(sync_parent(&RealDisk, Path::new("missing/name")).is_err());
    }

    #[test]
    fn nested_entries_are_synced() {
        let disk = CrashDisk::default();
        disk.create_dir_all(Path::new("/backup/streams/a")).unwrap();
        disk.create_new(Path::new("/backup/streams/a/segment")).unwrap();
        sync_tree(&disk, Path::new("/backup")).unwrap();
        assert_eq!(disk.unsynced_entries(), [Path::new("/backup")]);
    }

    #[test]
    fn rewrite_persists_pages_marked_clean() {
        let (disk, path) = (CrashDisk::default(), Path::new("/file"));
        let file = disk.create_new(path).unwrap();
        sync_parent(&disk, path).unwrap();
        let bytes = vec![7; CHUNK_BYTES + 100];
        file.write_all_at(&bytes, 0).unwrap();
        disk.mark_pages_clean();
        file.sync_data().unwrap();
        assert!(disk.crash(&mut Rng(1)).get(path).is_empty());
        rewrite(&*file, 0..u64::MAX).unwrap();
        assert!(disk.crash(&mut Rng(1)).get(path) == bytes);
    }
}
