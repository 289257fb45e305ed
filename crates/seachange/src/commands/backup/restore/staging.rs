//! The working directory of a restore.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use environment::{Disk, FileLock};

use crate::cli::exit::CliError;

/// The only file that a node leaves behind if it neither joined nor founded a cluster.
const LOCK_FILE: &str = "lock";
/// The files of an interrupted restore that the next one cannot use.
const UNUSABLE_FILES: [&str; 6] = [
    "log",
    "identity.new",
    node::backup::PAUSE_FILE,
    node::LEVEL_HOLD_FILE,
    "restoring/node",
    "restoring/backup",
];

/// A directory for temporary files, inside the new data directory. It is removed on drop, unless it is kept.
///
/// A directory that remains prevents a node from founding an empty cluster there, and lets the next restore continue.
pub struct Staging {
    path: PathBuf,
    /// The data directory, if it did not exist before.
    created: Option<PathBuf>,
    /// The locks on this directory, and on a data directory in which an empty node has run.
    locks: Vec<Box<dyn FileLock>>,
    is_kept: bool,
}

impl Staging {
    /// Creates the directory, and `data` if necessary.
    ///
    /// # Errors
    /// `data` is not empty, is in use, is inside the source `from`, or cannot be written.
    pub fn create(disk: &dyn Disk, from: &Path, data: &Path) -> anyhow::Result<Staging> {
        Staging::require_empty(data)?;
        let lock = |directory: &Path| {
            disk.lock(&directory.join(LOCK_FILE)).map_err(|error| {
                let what = format!("cannot restore: {} cannot be locked: {error}", data.display());
                CliError::failed(what, "Stop the node or the restore that uses this directory.")
            })
        };
        let mut staging = Staging {
            locks: Vec::from_iter(data.join(LOCK_FILE).exists().then(|| lock(data)).transpose()?),
            // Until it is locked, the directory may belong to another restore.
            is_kept: true,
            path: data.join(node::RESTORE_STAGING),
            created: (!data.exists()).then(|| data.to_owned()),
        };
        store::durable::create_dir_all(disk, &staging.path)
            .with_context(|| format!("cannot create {}", staging.path.display()))?;
        staging.locks.push(lock(&staging.path)?);
        // Another restore may have finished before the lock was free.
        Staging::require_empty(data)?;
        staging.is_kept = false;
        staging.remove(&UNUSABLE_FILES);
        // The lock file marks the directory as an interrupted restore, so it must be durable before any data.
        disk.sync_dir(&staging.path)
            .with_context(|| format!("cannot sync {}", staging.path.display()))?;
        // If the destination were inside the source, the copy would include itself and never finish.
        if super::survivor::is_data_directory(from) && data.canonicalize()?.starts_with(from.canonicalize()?) {
            return Err(refused(data, "is inside the directory to restore from").into());
        }
        Ok(staging)
    }

    /// Checks that `data` is new, is empty or has an interrupted restore, without writing anything.
    pub fn require_empty(data: &Path) -> Result<(), CliError> {
        // The root of a new file system has `lost+found`. A restore can be interrupted before it has created its lock file.
        let is_content = |entry: fs::DirEntry| {
            let name = entry.file_name();
            let is_empty = || fs::read_dir(entry.path()).is_ok_and(|entries| entries.count() == 0);
            name != "lost+found" && name != LOCK_FILE && !(name == node::RESTORE_STAGING && is_empty())
        };
        let is_interrupted =
            data.join(node::RESTORE_STAGING).join(LOCK_FILE).exists() && !data.join("identity").exists();
        if !is_interrupted && fs::read_dir(data).is_ok_and(|entries| entries.flatten().any(is_content)) {
            return Err(refused(data, "is not empty"));
        }
        Ok(())
    }

    /// Deletes the state and the streams of an earlier attempt.
    pub fn discard_data(&self) {
        self.remove(&["restoring/journal", "state", "streams"]);
    }

    /// Ends a failed restore. If `is_resumable` is set and there is work to keep, returns `true`, and otherwise deletes it.
    pub fn fail(mut self, is_resumable: bool) -> bool {
        self.remove(&UNUSABLE_FILES);
        let has_downloads = fs::read_dir(self.path.join("downloads")).is_ok_and(|entries| entries.count() > 1);
        self.is_kept = is_resumable && (has_downloads || self.path.with_file_name("streams").exists());
        if !self.is_kept {
            self.discard_data();
        }
        self.is_kept
    }

    /// Deletes files or directories of the data directory, and their temporary files. The next attempt reports any that remains.
    fn remove(&self, names: &[&str]) {
        for path in names.iter().map(|name| self.path.with_file_name(name)) {
            let _ = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
            let _ = fs::remove_file(path.with_extension("new"));
        }
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn refused(data: &Path, reason: &str) -> CliError {
    let what = format!("cannot restore: {} {reason}", data.display());
    CliError::failed(what, "Specify a new or empty directory with --data.")
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let _ = fs::remove_dir_all(&self.path);
        // Removal succeeds only if the directory is empty, which means that the restore failed before it wrote
        // anything.
        let _ = self.created.as_ref().map(fs::remove_dir);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn staging_marks_the_target_until_dropped() {
        let (root, disk) = (tempfile::tempdir().unwrap(), environment::real::environment().disk);
        let (from, data) = (root.path().join("backup"), root.path().join("data"));
        let staging = Staging::create(&*disk, &from, &data).unwrap();
        assert!(data.join(node::RESTORE_STAGING).is_dir());
        assert!(Staging::create(&*disk, &from, &data).is_err());
        assert!(staging.path().is_dir());
        drop(staging);
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn temporary_files_of_an_interrupted_restore_are_deleted() {
        let (data, disk) = (tempfile::tempdir().unwrap(), environment::real::environment().disk);
        let leftovers = ["identity.new", "paused.new", "level-hold.new"].map(|name| data.path().join(name));
        fs::create_dir(data.path().join(node::RESTORE_STAGING)).unwrap();
        Staging::require_empty(data.path()).unwrap();
        for path in leftovers.iter().chain([&data.path().join("restoring/lock")]) {
            fs::write(path, "").unwrap();
        }
        let _staging = Staging::create(&*disk, Path::new("backup"), data.path()).unwrap();
        assert!(leftovers.iter().all(|path| !path.exists()));
    }

    #[tokio::test]
    async fn target_inside_a_node_directory_is_rejected() {
        let (from, disk) = (tempfile::tempdir().unwrap(), environment::real::environment().disk);
        fs::create_dir(from.path().join("log")).unwrap();
        fs::write(from.path().join("identity"), "").unwrap();
        let data = from.path().join("new");
        assert!(Staging::create(&*disk, from.path(), &data).is_err());
        assert!(!data.exists());
    }
}
