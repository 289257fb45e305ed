use std::io;
use std::path::Path;
use std::time::Duration;

/// Resource usage of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// Resident memory, in bytes.
    pub resident_bytes: u64,
    /// CPU time of all threads since the process started.
    pub cpu: Duration,
    /// Number of open file descriptors.
    pub files_open: u64,
    /// Limit on open file descriptors.
    pub files_max: u64,
    /// Number of threads.
    pub threads: u64,
}

/// Returns the connection limit for a given open file limit. Half of the descriptors are reserved for the log, state,
/// streams and snapshots, because a node cannot run without those files.
#[must_use]
pub fn connections_allowed(files_max: u64) -> u64 {
    files_max / 2
}

/// Operating system statistics about the process and its host. They must not influence the contents of the log.
pub trait System: Send + Sync {
    /// Returns the resource usage of the process.
    ///
    /// # Errors
    /// Fails if the OS does not provide the information.
    fn usage(&self) -> io::Result<Usage>;

    /// Returns the total size, in bytes, of the file system that contains `path`. See
    /// [`Disk::free_bytes`](crate::Disk::free_bytes) for the free space.
    ///
    /// # Errors
    /// Fails if the OS does not provide the information.
    fn disk_bytes(&self, path: &Path) -> io::Result<u64>;

    /// Returns the number of processors that the process may use, which sizes its thread pools.
    fn processors(&self) -> usize {
        1
    }
}
