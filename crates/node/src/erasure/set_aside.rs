//! The directories in which repairs, recoveries and rejoins leave a node's former files.

use std::io;
use std::path::PathBuf;

use crate::state::lifecycle::Lifecycle;
use crate::storage::repair::delete_damaged_logs;

/// The parent of each kind of directory, and the start of its name.
const KINDS: [(&str, &str); 6] = [
    ("", "damaged"),
    ("", "removed-"),
    ("", "superseded-"),
    ("log", "damaged-"),
    ("log", "before-recovery-"),
    ("log", "salvage-"),
];

/// Deletes the replaced states, and the logs whose entries this node has received again. Returns the other directories, each of which may have the only
/// copy of some data. Blocks.
pub(super) fn delete_redundant(lifecycle: &Lifecycle) -> io::Result<Vec<PathBuf>> {
    if lifecycle.votes_from().is_none() {
        delete_damaged_logs(lifecycle)?;
    }
    // A repair only tries to delete the state that it has replaced.
    for generation in 0..lifecycle.metadata().generation {
        let replaced = lifecycle.state_directory(generation);
        if lifecycle.disk().exists(&replaced)? {
            lifecycle.disk().remove_dir_all(&replaced)?;
        }
    }
    let mut left = Vec::new();
    for (parent, prefix) in KINDS {
        let parent = Some(parent).filter(|parent| !parent.is_empty());
        let parent = parent.map_or_else(|| lifecycle.data().to_owned(), |parent| lifecycle.data().join(parent));
        for entry in lifecycle.disk().list(&parent)? {
            if entry.is_dir
                && entry
                    .path
                    .file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .starts_with(prefix)
            {
                left.push(entry.path);
            }
        }
    }
    Ok(left)
}
