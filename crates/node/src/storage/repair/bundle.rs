use std::path::{Path, PathBuf};

use store::snapshot::{SNAPSHOT_FILE, STREAMS_DIRECTORY};

/// The subdirectory of the data directory for files downloaded from another node.
pub const INCOMING: &str = "incoming";

/// A snapshot, together with the stream segments that are not in place yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// Path of the snapshot file.
    pub snapshot: PathBuf,
    /// The directory of segments, with one subdirectory per stream.
    pub streams: PathBuf,
}

impl Bundle {
    /// Returns the paths of the bundle in `directory`.
    pub fn at(directory: &Path) -> Bundle {
        Bundle {
            snapshot: directory.join(SNAPSHOT_FILE),
            streams: directory.join(STREAMS_DIRECTORY),
        }
    }
}
