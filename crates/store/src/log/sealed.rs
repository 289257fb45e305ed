//! Closes the active segment early, so that a purge can delete all records that the log has now.

use std::io;
use std::path::PathBuf;

use environment::Disk;
use machine::Index;

use super::Log;

/// The segments that a log had when it was sealed.
#[derive(Debug)]
pub struct Sealed {
    /// No record in those segments has a higher index.
    pub last: Index,
    paths: Vec<PathBuf>,
}

impl Sealed {
    /// Returns whether one of the segments is still on the disk. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn exists(&self, disk: &dyn Disk) -> io::Result<bool> {
        self.paths
            .iter()
            .try_fold(false, |found, path| Ok(found || disk.exists(path)?))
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
            paths: memory.segments().into_iter().map(|segment| segment.0).collect(),
        }
    }
}
