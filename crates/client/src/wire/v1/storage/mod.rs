//! Log entries, snapshots and backups.

mod backup;
mod copy;
mod entry;
mod snapshot;

pub use backup::{BackupJobs, BackupStatus, Resumed};
pub use copy::{CopiedSnapshot, CopyRecord, EntriesParameters};
pub use entry::{SkipDecided, SkipRequest, SkippedEntry, SkippedList};
pub use snapshot::{ChunkParameters, SnapshotFile, SnapshotRecord, VerifyRecord, VerifyReport};
