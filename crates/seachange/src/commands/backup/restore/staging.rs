//! The working directory of a restore.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use environment::{Disk, FileLock};

use crate::cli::exit::CliError;

/// The only file that a node leaves behind if it neither joined nor founded a cluster.
const LOCK_FILE: &str = "lock";

/// A directory for temporary files, inside the new data directory. It is removed on drop.
///
/// If the process is killed, the directory remains and prevents a node from founding an empty cluster there.
pub struct Staging {
    path: PathBuf,
    /// The data directory, if it did not exist before.
    created: Option<PathBuf>,
    /// The lock on a data directory in which an empty node has run.
    _lock: Option<Box<dyn FileLock>>,
}

impl Staging {
    /// Creates the directory, and `data` if necessary.
    ///
    /// # Errors
    /// `data` is not empty, is in use, is inside the source `from`, or cannot be written.
    pub fn create(disk: &dyn Disk, from: &Path, data: &Path) -> anyhow::Result<Staging> {
        Staging::require_empty(data)?;
        let lock = Some(data.join(LOCK_FILE)).filter(|path| path.exists());
        let lock = lock.map(|path| disk.lock(&path)).transpose().map_err(|error| {
            let what = format!("cannot restore: {} cannot be locked: {error}", data.display());
            CliError::failed(what, "Stop the node that uses this directory.")
        })?;
        let staging = Staging {
            _lock: lock,
            path: data.join(node::RESTORE_STAGING),
            created: (!data.exists()).then(|| data.to_owned()),
        };
        store::durable::create_dir_all(disk, &staging.path)
            .with_context(|| format!("cannot create {}", staging.path.display()))?;
        // If the destination were inside the source, the copy would include itself and never finish.
        if super::survivor::is_data_directory(from) && data.canonicalize()?.starts_with(from.canonicalize()?) {
            return Err(refused(data, "is inside the directory to restore from").into());
        }
        Ok(staging)
    }

    /// Checks that `data` is new or empty, without writing anything.
    pub fn require_empty(data: &Path) -> Result<(), CliError> {
        // The root of a new file system has `lost+found`.
        let is_content = |entry: fs::DirEntry| entry.file_name() != "lost+found" && entry.file_name() != LOCK_FILE;
        if fs::read_dir(data).is_ok_and(|entries| entries.flatten().any(is_content)) {
            return Err(refused(data, "is not empty"));
        }
        Ok(())
    }

    /// Deletes what a failed restore wrote to the data directory, so that the restore can be repeated.
    pub fn discard_data(&self) {
        let Some(data) = self.path.parent() else { return };
        for directory in ["state", "streams", "log"] {
            // Anything that remains is reported by the next attempt.
            let _ = fs::remove_dir_all(data.join(directory));
        }
        let _ = fs::remove_file(data.join(node::backup::PAUSE_FILE));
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
    async fn target_inside_a_node_directory_is_rejected() {
        let (from, disk) = (tempfile::tempdir().unwrap(), environment::real::environment().disk);
        fs::create_dir(from.path().join("log")).unwrap();
        fs::write(from.path().join("identity"), "").unwrap();
        let data = from.path().join("new");
        assert!(Staging::create(&*disk, from.path(), &data).is_err());
        assert!(!data.exists());
    }
}
