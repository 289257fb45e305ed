//! The files of a log that a rebuild has replaced. They stay in the log's directory, which may be a mount point.

use std::io;
use std::path::{Path, PathBuf};

use store::log;
use tracing::warn;

use crate::state::lifecycle::Lifecycle;
use crate::storage::error::StorageError;

/// The start of the directory's name. The rest is the state generation that the rebuild replaces.
const PREFIX: &str = "damaged-";

/// Moves the files of the closed log aside, and deletes those of earlier rebuilds. Blocks.
pub fn set_log_aside(lifecycle: &Lifecycle, with_vote: bool) -> Result<(), StorageError> {
    let aside = current(lifecycle);
    log::set_aside(&**lifecycle.disk(), &lifecycle.data().join("log"), &aside, with_vote)?;
    warn!(directory = %aside.display(), "the files of the previous log were set aside");
    Ok(delete_damaged_logs(lifecycle)?)
}

/// Deletes the files that completed rebuilds have set aside. Blocks.
pub fn delete_damaged_logs(lifecycle: &Lifecycle) -> io::Result<()> {
    let has_prefix = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
    };
    for entry in lifecycle.disk().list(&lifecycle.data().join("log"))? {
        if entry.is_dir && has_prefix(&entry.path) && entry.path != current(lifecycle) {
            lifecycle.disk().remove_dir_all(&entry.path)?;
            warn!(directory = %entry.path.display(), "deleted the log files that a rebuild had set aside");
        }
    }
    Ok(())
}

fn current(lifecycle: &Lifecycle) -> PathBuf {
    lifecycle
        .data()
        .join(format!("log/{PREFIX}{}", lifecycle.metadata().generation))
}
