//! Temporary directories for large files. Those of a killed command are deleted by the next one.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use tempfile::TempDir;

const PREFIX: &str = ".seachange-scratch-";

/// A locked directory in `TMPDIR` that is deleted on drop.
#[derive(Debug)]
pub(crate) struct Scratch {
    directory: TempDir,
    _lock: File,
}

impl Scratch {
    pub fn new() -> io::Result<Scratch> {
        Scratch::new_in(&std::env::temp_dir())
    }

    fn new_in(parent: &Path) -> io::Result<Scratch> {
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            // The directory may belong to another user.
            remove_if_abandoned(&entry).ok();
        }
        let directory = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        let lock = File::open(directory.path())?;
        // If the file system has no locks, no other command can take this one either.
        lock.try_lock().ok();
        Ok(Scratch { directory, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }
}

fn remove_if_abandoned(entry: &fs::DirEntry) -> io::Result<()> {
    let is_scratch = entry.file_name().to_string_lossy().starts_with(PREFIX) && entry.file_type()?.is_dir();
    // The owner of an empty directory may be about to lock it.
    if is_scratch && fs::read_dir(entry.path())?.next().is_some() {
        File::open(entry.path())?.try_lock()?;
        fs::remove_dir_all(entry.path())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_directories_are_deleted() {
        let root = tempfile::tempdir().unwrap();
        let (root, used) = (root.path(), Scratch::new_in(root.path()).unwrap());
        let paths = [
            used.path().to_owned(),
            root.join("data"),
            root.join(format!("{PREFIX}killed")),
        ];
        for path in &paths {
            fs::create_dir_all(path.join("state")).unwrap();
        }
        Scratch::new_in(root).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [true, true, false]);
    }
}
