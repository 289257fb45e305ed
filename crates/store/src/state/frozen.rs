//! A backend that never changes its files, for a replay whose only result is one checkpoint.

use std::path::Path;
use std::sync::Arc;

use machine::{Row, StateError, TableId};
use parking_lot::Mutex;

use super::damage::{classified, of_io};
use super::disk::TREE;
use super::tree::lock;
use super::{Backend, Error, View, Write};

/// Reads do not see the checkpoint, which is kept in memory.
pub struct Frozen {
    view: Arc<dyn View>,
    written: Mutex<Vec<Write>>,
}

impl Frozen {
    #[must_use]
    pub fn new(view: Arc<dyn View>) -> Frozen {
        Frozen {
            view,
            written: Mutex::default(),
        }
    }

    /// Opens the files of a snapshot. They may be damaged, in which case only the reads of the damaged blocks fail.
    ///
    /// # Errors
    /// The list of files, or the metadata of one, is unreadable.
    pub fn snapshot(directory: &Path) -> Result<Arc<dyn View>, Error> {
        Ok(Arc::new(super::tree::open_unread(directory)?))
    }

    /// Like [`Frozen::snapshot`], for the directory of a state that is not in use.
    ///
    /// # Errors
    /// As for [`Frozen::snapshot`], or the state is in use.
    pub fn state(directory: &Path) -> Result<Arc<dyn View>, Error> {
        // Opening a tree deletes the files that its manifest does not list, such as those that a running node is writing.
        let _lock = lock(&directory.join(TREE).with_extension("lock")).map_err(|error| of_io(directory, &error))?;
        Frozen::snapshot(&directory.join(TREE))
    }

    /// Returns whether the state in `directory` has the files of level 4.
    #[must_use]
    pub fn has_files(directory: &Path) -> bool {
        directory.join(TREE).is_dir()
    }

    /// Removes and returns the rows of the checkpoint, in key order.
    pub fn take_written(&self) -> Vec<Write> {
        std::mem::take(&mut self.written.lock())
    }
}

fn of_view(error: StateError) -> Error {
    classified(
        Path::new(TREE),
        matches!(error, StateError::Damaged(_)),
        error.to_string(),
    )
}

impl Backend for Frozen {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        self.view.get(table, key).map_err(of_view)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        self.view.scan(table, start, end, reverse, visit).map_err(of_view)
    }

    fn write(&self, batch: Vec<Write>) -> Result<(), Error> {
        *self.written.lock() = batch;
        Ok(())
    }

    fn approximate_rows(&self) -> u64 {
        0
    }

    fn view(&self) -> Arc<dyn View> {
        self.view.clone()
    }

    fn check_files(&self) -> Result<(), Error> {
        Ok(())
    }
}
