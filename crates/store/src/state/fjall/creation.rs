//! Repeats an interrupted creation of a store. fjall's creation is not atomic, and its remains look like damage.

use std::io::Read;
use std::path::Path;
use std::{fs, io};

use environment::Disk;
use environment::real::RealDisk;

use crate::durable;
use crate::state::Error;
use crate::state::damage::of_io;

/// The file that exists until the store has been opened for the first time.
const MARKER: &str = "creating";

/// Calls `open`. If that reports damage in a store that was never complete, clears the directory and calls it again.
pub(super) fn open_or_create<T>(directory: &Path, open: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let failed = |error| of_io(directory, &error);
    if !mark_if_new(directory).map_err(failed)? {
        return open();
    }
    let opened = match open() {
        Err(Error::Damaged { .. }) if !has_writes(directory).map_err(failed)? => {
            clear(directory).map_err(failed).and_then(|()| open())?
        }
        opened => opened?,
    };
    fs::remove_file(directory.join(MARKER))
        .and_then(|()| RealDisk.sync_dir(directory))
        .map_err(failed)?;
    Ok(opened)
}

/// Returns whether the store is incomplete.
fn mark_if_new(directory: &Path) -> io::Result<bool> {
    if !directory.try_exists()? || RealDisk.list(directory)?.is_empty() {
        durable::create_dir_all(&RealDisk, directory)?;
        fs::write(directory.join(MARKER), "")?;
        RealDisk.sync_dir(directory)?;
    }
    directory.join(MARKER).try_exists()
}

/// Returns whether a journal or a table has data. An earlier release may have used the store without removing the marker.
fn has_writes(directory: &Path) -> io::Result<bool> {
    for entry in RealDisk.list(directory)? {
        if entry.path.extension().is_some_and(|extension| extension == "jnl") {
            // A new journal is preallocated with zeros.
            let mut start = Vec::new();
            fs::File::open(&entry.path)?.take(64 << 10).read_to_end(&mut start)?;
            if !entry.path.ends_with("0.jnl") || start.iter().any(|byte| *byte != 0) {
                return Ok(true);
            }
        }
    }
    // Keyspace 0 has only fjall's metadata.
    let tables = directory.join("keyspaces/1/tables");
    Ok(tables.try_exists()? && !RealDisk.list(&tables)?.is_empty())
}

fn clear(directory: &Path) -> io::Result<()> {
    let mut entries = RealDisk
        .list(directory)?
        .into_iter()
        .filter(|entry| !entry.path.ends_with(MARKER));
    entries.try_for_each(|entry| {
        if entry.is_dir {
            fs::remove_dir_all(entry.path)
        } else {
            fs::remove_file(entry.path)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{DiskOptions, FjallBackend};

    #[test]
    fn stale_marker_does_not_clear_store() {
        let directory = tempfile::tempdir().unwrap();
        let open = || FjallBackend::open(directory.path(), DiskOptions::default()).map(drop);
        open().unwrap();
        for name in [MARKER, "version"] {
            fs::write(directory.path().join(name), "").unwrap();
        }
        assert!(matches!(open(), Err(Error::Damaged { .. })));
    }

    #[test]
    fn interrupted_creation_is_repeated() {
        for remains in [&["lock", "0.jnl"][..], &["lock", "0.jnl", "version"]] {
            let directory = tempfile::tempdir().unwrap();
            let open = || FjallBackend::open(directory.path(), DiskOptions::default()).map(drop);
            remains
                .iter()
                .for_each(|name| fs::write(directory.path().join(name), "").unwrap());
            assert!(matches!(open(), Err(Error::Damaged { .. })), "{remains:?}");
            fs::write(directory.path().join(MARKER), "").unwrap();
            open().unwrap();
            assert!(!directory.path().join(MARKER).exists());
        }
    }
}
