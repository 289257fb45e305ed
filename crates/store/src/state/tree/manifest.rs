//! The library's list of files. The file `current` has the number (u64) and the XXH3 hash (u128) of a file `v<number>`.

use std::path::Path;
use std::{fs, io};

use lsm_tree::file::CURRENT_VERSION_FILE;
use lsm_tree::{AbstractTree, AnyTree};

use crate::state::damage::corrupt;
use crate::state::files::{Origin, StateFile, at};

/// The number of a version, and the two files that describe it.
pub(super) type Manifest = (u64, [(StateFile, Origin); 2]);

/// Reads and verifies the manifest of a tree that is not changing.
pub(super) fn read(directory: &Path) -> io::Result<Manifest> {
    let path = directory.join(CURRENT_VERSION_FILE);
    let current = fs::read(&path).map_err(at(&path))?;
    let parsed = current
        .split_first_chunk()
        .and_then(|(number, rest)| Some((*number, *rest.first_chunk()?)));
    let (number, hash) = parsed.ok_or_else(|| corrupt(format!("{} is truncated", path.display())))?;
    let number = u64::from_le_bytes(number);
    let (name, path) = (format!("v{number}"), directory.join(format!("v{number}")));
    let list = StateFile::in_memory(name, fs::read(&path).map_err(at(&path))?);
    if list.0.hash != u128::from_le_bytes(hash) {
        return Err(corrupt(format!("{} does not match its checksum", path.display())));
    }
    Ok((
        number,
        [list, StateFile::in_memory(CURRENT_VERSION_FILE.to_owned(), current)],
    ))
}

/// Reads and verifies the manifest of an open tree.
pub(super) fn of(tree: &AnyTree) -> io::Result<Manifest> {
    let _commits = tree.get_version_history_lock();
    read(&tree.tree_config().path)
}
