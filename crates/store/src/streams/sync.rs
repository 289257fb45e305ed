use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use environment::{Disk, File};

use super::Error;

/// A job that syncs the stream data written before its creation. It does not borrow the streams.
#[must_use = "the data is not durable until the job has run"]
pub struct SyncJob {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) files: BTreeMap<PathBuf, Option<Arc<dyn File>>>,
    pub(super) directories: BTreeSet<PathBuf>,
}

impl SyncJob {
    /// Syncs the files and directories, blocking until they are durable.
    ///
    /// # Errors
    /// After [`Error::Disk`], the durability of the data is unknown, and the node must stop.
    pub fn run(self) -> Result<(), Error> {
        for (path, file) in &self.files {
            let synced = match file {
                Some(file) => file.sync_data(),
                None => self.disk.open(path).and_then(|file| file.sync_data()),
            };
            synced.map_err(Error::disk(path))?;
        }
        for directory in &self.directories {
            self.disk.sync_dir(directory).map_err(Error::disk(directory))?;
        }
        Ok(())
    }
}
