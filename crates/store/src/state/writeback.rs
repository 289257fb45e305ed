//! Incremental syncs of the files that checkpoints and compactions write.
//!
//! lsm-tree syncs a file only when it is complete. The disk then writes up to 64 MiB at once, and the log's syncs wait for that write.
//! It does not expose the files that it is writing, so this module finds them by name: files are numbered consecutively.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::files::DIRECTORIES;
use crate::limits::BACKGROUND_SYNC_BYTES;

/// The subdirectory of a database that has one directory per keyspace.
const KEYSPACES: &str = "keyspaces";
/// The number of files per directory that are watched. A checkpoint and several compactions can write at the same time.
const NEWEST_FILES: usize = 8;
/// The size of the rows that are written between two checks of the files' sizes.
const CHECK_BYTES: u64 = BACKGROUND_SYNC_BYTES / 4;

/// Syncs a database's newest files as they grow. Durability does not depend on it, so a file that cannot be found is skipped.
pub(super) struct Writeback {
    directories: Vec<Directory>,
    unchecked_bytes: u64,
}

struct Directory {
    path: PathBuf,
    /// The modification time at the last listing, in seconds and nanoseconds.
    modified: Option<(i64, i64)>,
    /// The numbers of the newest files, with their sizes when they were first listed or last synced.
    synced: BTreeMap<u64, u64>,
}

/// Returns the directories of a database's trees.
pub(super) fn keyspaces(database: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(database.join(KEYSPACES)).into_iter().flatten().flatten();
    entries.map(|keyspace| keyspace.path())
}

impl Writeback {
    pub(super) fn new(database: &Path) -> Writeback {
        Writeback::of_trees(keyspaces(database))
    }

    pub(super) fn of_trees(trees: impl IntoIterator<Item = PathBuf>) -> Writeback {
        let paths = trees
            .into_iter()
            .flat_map(|tree| DIRECTORIES.map(|name| tree.join(name)));
        let directories = paths.map(|path| Directory {
            path,
            modified: None,
            synced: BTreeMap::new(),
        });
        Writeback {
            directories: directories.collect(),
            unchecked_bytes: 0,
        }
    }

    /// Counts a written row, and syncs the files that have grown enough. Returns how many were synced.
    ///
    /// # Errors
    /// A sync has failed. The caller must fail too, because some kernels report a write error only once.
    pub(super) fn count(&mut self, row_bytes: usize) -> io::Result<usize> {
        self.unchecked_bytes += row_bytes as u64;
        if self.unchecked_bytes < CHECK_BYTES {
            return Ok(0);
        }
        self.unchecked_bytes = 0;
        self.directories.iter_mut().map(Directory::sync_grown).sum()
    }
}

impl Directory {
    fn sync_grown(&mut self) -> io::Result<usize> {
        self.list_if_modified();
        let mut count = 0;
        for (number, synced) in &mut self.synced {
            let path = self.path.join(number.to_string());
            let bytes = size_of_file(&path);
            if bytes >= *synced + BACKGROUND_SYNC_BYTES
                && let Ok(file) = File::open(path)
            {
                file.sync_data()?;
                (*synced, count) = (bytes, count + 1);
            }
        }
        Ok(count)
    }

    fn list_if_modified(&mut self) {
        let modified = fs::metadata(&self.path).ok().map(|it| (it.mtime(), it.mtime_nsec()));
        if std::mem::replace(&mut self.modified, modified) == modified {
            return;
        }
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let mut numbers: Vec<u64> = files
            .filter_map(|file| file.file_name().to_str()?.parse().ok())
            .collect();
        numbers.sort_unstable();
        let newest = numbers.into_iter().rev().take(NEWEST_FILES).map(|number| {
            let size = || size_of_file(&self.path.join(number.to_string()));
            (number, self.synced.get(&number).copied().unwrap_or_else(size))
        });
        self.synced = newest.collect();
    }
}

fn size_of_file(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |metadata| metadata.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::FJALL_SEPARATION_BYTES;
    use crate::state::{DiskOptions, FjallBackend};

    #[test]
    fn growing_table_and_blob_files_are_synced() {
        for row_bytes in [512, 4 * FJALL_SEPARATION_BYTES as usize] {
            let directory = tempfile::tempdir().unwrap();
            let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
            let mut files = backend.rows.start_ingestion().unwrap();
            let (mut writeback, mut syncs) = (Writeback::new(directory.path()), 0);
            for key in 1..=5 * BACKGROUND_SYNC_BYTES / row_bytes as u64 {
                files.write(key.to_be_bytes(), vec![7; row_bytes]).unwrap();
                syncs += writeback.count(row_bytes).unwrap();
            }
            assert!((3..=5).contains(&syncs), "{syncs} syncs for rows of {row_bytes} bytes");
        }
    }
}
