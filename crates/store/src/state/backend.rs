use std::sync::Arc;

use bytes::Bytes;
use machine::{Row, StateRead, TableId};

use super::files::{Origin, StateFile};
use super::{Error, Footprint, RowRange, Size, Usage};

/// The visitor of [`Backend::walk`]. It receives the number of deleted rows that were skipped and the next row, and
/// returns whether to continue.
pub type Walk<'a> = dyn FnMut(u64, Option<(&[u8], &Row)>) -> bool + 'a;

/// A row to write, or a key to delete.
pub type Write = (TableId, Bytes, Option<Row>);

/// The progress of the last [`Backend::begin_erasure`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErasureProgress {
    /// The files are being rewritten, or are waiting for disk space.
    Rewriting,
    /// A view retains the old files.
    InUse,
    Done,
}

/// The durable storage of checkpointed rows. The simulator substitutes its own implementation. All calls block.
pub trait Backend: Send + Sync {
    /// Returns the row under `key`.
    ///
    /// # Errors
    /// See [`Error`].
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error>;

    /// Returns the footprint of the row under `key`, or zero if the row does not exist.
    ///
    /// # Errors
    /// See [`Error`].
    fn footprint(&self, table: TableId, key: &[u8]) -> Result<Footprint, Error> {
        Ok(self
            .get(table, key)?
            .map(|row| Footprint::of(table, key, &row))
            .unwrap_or_default())
    }

    /// Visits a table's rows in key order, or in descending order if `reverse` is set, until `visit` returns false.
    /// `start` is inclusive and `end` is exclusive. Without `end`, the range extends to the end of the table.
    ///
    /// # Errors
    /// See [`Error`].
    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error>;

    /// Like [`Backend::scan`], but also passes `visit` the approximate number of deleted rows that were skipped before
    /// each row. At the end of the range, `visit` is called without a row. Deleted rows that are cheap to skip need not
    /// be counted.
    ///
    /// # Errors
    /// See [`Error`].
    fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        let mut more = true;
        self.scan(table, start, end, reverse, &mut |key, row| {
            more = visit(0, Some((key, row)));
            more
        })?;
        if more {
            visit(0, None);
        }
        Ok(())
    }

    /// Writes `batch` atomically and durably. Each key may occur at most once.
    ///
    /// # Errors
    /// See [`Error`]. After an error, it is unknown whether the batch was written until the backend is reopened.
    fn write(&self, batch: Vec<Write>) -> Result<(), Error>;

    /// Like [`Backend::write`], for a sorted batch that is known to change the live size by `growth`.
    ///
    /// # Errors
    /// See [`Backend::write`].
    fn write_counted(&self, batch: Vec<Write>, _growth: Size) -> Result<(), Error> {
        self.write(batch)
    }

    /// Returns the disk usage without reading the disk, if the backend tracks it. Its views then have [files](View::files).
    ///
    /// # Errors
    /// An earlier write or a compaction has failed.
    fn usage(&self) -> Result<Option<Usage>, Error> {
        Ok(None)
    }

    /// Returns the disk space that the backend's directory occupies. Blocks.
    fn directory_bytes(&self) -> u64 {
        0
    }

    /// Returns a cheap estimate of the number of rows.
    fn approximate_rows(&self) -> u64;

    /// Returns a snapshot of all rows that later writes do not affect. The space of those rows cannot be reclaimed
    /// while the view exists.
    ///
    /// Must not be called during a [`Backend::write`]: fjall's background thread can expose a part of that batch.
    fn view(&self) -> Arc<dyn View>;

    /// Rereads the immutable files, bypassing the storage engine's caches, and compares them with their contents at the
    /// previous call.
    ///
    /// # Errors
    /// Returns [`Error::Damaged`] with the name of a file that has changed.
    fn check_files(&self) -> Result<(), Error>;

    /// Returns whether a read has met damage since the previous call.
    fn take_read_damage(&self) -> bool {
        false
    }

    /// Returns a number for each running compaction. No later compaction has the same one.
    fn running_compactions(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Starts to remove the rows that earlier writes have deleted or replaced from all files. A restart abandons that work.
    ///
    /// # Errors
    /// See [`Error`].
    fn begin_erasure(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the progress of that work. Blocks.
    fn erasure_progress(&self) -> ErasureProgress {
        ErasureProgress::Done
    }

    /// Cancels compactions or lets them run at full speed, because closing the backend waits for them.
    fn prepare_to_close(&self) {}

    /// Records whether the node rejects writes for lack of disk space, or soon will. The backend then tolerates little garbage.
    fn set_low_on_space(&self, _is_low: bool) {}

    /// Returns whether the store has yet to be converted to the format of level 4.
    fn can_convert(&self) -> bool {
        false
    }

    /// Converts the store to the format of level 4. Reads may continue, but no write may be in progress.
    ///
    /// # Errors
    /// See [`Backend::write`].
    fn convert(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Deletes the files from before the conversion. Call this after the converted rows have been verified.
    ///
    /// # Errors
    /// Fails while a view from before the conversion exists.
    fn discard_unconverted(&self) -> Result<(), Error> {
        Ok(())
    }
}

/// Returns the change of the live size that writing `batch` causes.
pub(super) fn growth(backend: &dyn Backend, batch: &[Write]) -> Result<Size, Error> {
    batch.iter().try_fold(Size::default(), |sum, (table, key, row)| {
        let added = row.as_ref().map(|row| Size::of(*table, key, row)).unwrap_or_default();
        Ok(sum + added - backend.footprint(*table, key)?.size)
    })
}

/// A consistent snapshot of the rows.
pub trait View: StateRead + Send + Sync {
    /// Visits every row of every table, ordered by table and key, until `visit` returns false.
    ///
    /// # Errors
    /// See [`Error`].
    fn rows(&self, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error>;

    /// Like [`View::rows`], for a part of the rows.
    ///
    /// # Errors
    /// See [`Error`].
    fn rows_in(&self, range: &RowRange, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error> {
        self.rows(&mut |table, key, row| !range.contains(table, key) || visit(table, key, row))
    }

    /// Returns the immutable files that hold exactly these rows, if there are such files. They exist for as long as the view.
    fn files(&self) -> Option<Vec<(StateFile, Origin)>> {
        None
    }
}
