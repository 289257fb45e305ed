//! Closes the active segment early, so that a purge can delete all records that the log has now.

use std::io;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::Index;

use super::Log;

/// The segments that a log had when it was sealed.
#[derive(Debug)]
pub struct Sealed {
    /// No record in those segments has a higher index.
    pub last: Index,
    /// The newest of them. Segments are numbered in the order of their creation.
    last_path: Option<PathBuf>,
}

impl Sealed {
    /// Returns whether one of the segments is still on the disk. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn exists(&self, disk: &dyn Disk) -> io::Result<bool> {
        let Some((last, directory)) = self
            .last_path
            .as_deref()
            .and_then(|path| path.parent().map(|it| (path, it)))
        else {
            return Ok(false);
        };
        // The directory is listed, because the deletion of an earlier segment may have failed.
        let is_sealed = |path: &Path| path.extension() == last.extension() && path <= last;
        Ok(disk.list(directory)?.iter().any(|entry| is_sealed(&entry.path)))
    }
}

impl Log {
    /// Makes the next write, which may be a purge, start a new segment.
    #[must_use]
    pub fn seal(&self) -> Sealed {
        let mut memory = self.shared.memory.lock();
        memory.is_sealed = true;
        Sealed {
            last: memory.last().unwrap_or_default().0,
            last_path: memory.segments().into_iter().map(|segment| segment.0).max(),
        }
    }
}
