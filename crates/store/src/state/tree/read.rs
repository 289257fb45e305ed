//! Point reads and scans of one version.

use std::ops::Bound;
use std::path::Path;

use environment::TaskGroup;
use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::table::filter::standard_bloom::Builder as BloomFilter;
use lsm_tree::{InternalValue, Slice, ValueType};
use machine::log::codec::Codec;
use machine::{Row, StateError, StateRead, TableId};

use super::batch::{companion_key, is_row_key};
use super::table_file::TableFile;
use super::{Version, blob};
use crate::state::damage::{classified, guarded, in_file, of_io};
use crate::state::files::{Origin, StateFile};
use crate::state::key::{FullKey, parts};
use crate::state::stored::{Bounds, bounds, to_row};
use crate::state::throttle::{BACKGROUND_SLOWDOWN, Throttle};
use crate::state::{Error, Footprint, RowRange, View, Walk};

type Entry = lsm_tree::Result<InternalValue>;
type Visitor<'a> = dyn FnMut(TableId, &[u8], &Row) -> bool + 'a;

/// The number of entries between two checks for cancellation.
const CANCELLATION_ENTRIES: u64 = 256;

/// Returns the files of a run from the first one that can contain `key`.
fn files_from<'a>(run: &'a [TableFile], key: &[u8]) -> &'a [TableFile] {
    &run[run.partition_point(|file| **file.table.metadata.key_range.max() < *key)..]
}

/// Fails if the calling task's node is stopping. Ending a long scan without an error would look like missing rows.
pub(crate) fn check_cancellation(directory: &Path) -> Result<(), Error> {
    if TaskGroup::current().is_some_and(|tasks| tasks.is_cancelled()) {
        return Err(classified(
            directory,
            false,
            "the scan was cancelled, because the node is stopping".to_owned(),
        ));
    }
    Ok(())
}

impl Version {
    /// Returns the newest entry of `key` in the levels from `level` on, unless it is a tombstone.
    pub(super) fn entry(&self, key: &[u8], level: usize) -> lsm_tree::Result<Option<InternalValue>> {
        let hash = BloomFilter::get_hash(key);
        for file in self.levels[level..]
            .iter()
            .flatten()
            .filter_map(|run| files_from(run, key).first())
        {
            if **file.table.metadata.key_range.min() <= *key
                && let Some(entry) = file
                    .get(&self.descriptors, key, hash)
                    .map_err(|error| in_file(&file.table.path, error))?
            {
                return Ok((!entry.is_tombstone()).then_some(entry));
            }
        }
        Ok(None)
    }

    fn find(&self, key: &[u8]) -> Result<Option<InternalValue>, Error> {
        guarded(&self.directory, || self.entry(key, 0))
    }

    pub(super) fn row_of(&self, entry: &InternalValue) -> Result<Row, Error> {
        if entry.key.value_type != ValueType::Indirection {
            return to_row(&self.directory, &entry.value);
        }
        to_row(
            &self.directory,
            &blob::read(self, entry).map_err(|error| of_io(&self.directory, &error))?,
        )
    }

    pub(super) fn row(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        self.find(&FullKey::new(table, key))?
            .map(|entry| self.row_of(&entry))
            .transpose()
    }

    pub(super) fn footprint(&self, table: TableId, key: &[u8]) -> Result<Footprint, Error> {
        let Some(entry) = self.find(&FullKey::new(table, key))? else {
            return Ok(Footprint::default());
        };
        if entry.key.value_type == ValueType::Indirection
            && let Some(companion) = self.find(&companion_key(table, key))?
            && companion.key.seqno == entry.key.seqno
            && let Ok(footprint) = Footprint::from_bytes(&companion.value)
        {
            return Ok(footprint);
        }
        Ok(Footprint::of(table, key, &self.row_of(&entry)?))
    }

    /// Returns the newest entry of each key, including tombstones.
    pub(super) fn range<'a>(&'a self, bounds: &'a Bounds) -> impl DoubleEndedIterator<Item = Entry> + 'a {
        let runs = self.levels.iter().flatten().filter_map(|run| {
            let mut files = &run[..];
            if let Bound::Included(start) | Bound::Excluded(start) = &bounds.0 {
                files = files_from(files, start);
            }
            if let Bound::Excluded(end) = &bounds.1 {
                files = &files[..files.partition_point(|file| file.table.metadata.key_range.min() < end)];
            }
            (!files.is_empty()).then(|| files.iter().flat_map(|file| file.range(&self.descriptors, bounds)))
        });
        MvccStream::new(Merger::new(runs.collect()))
    }

    /// Returns whether a row of `table` has, or has had, a companion in these files.
    pub(super) fn has_companions(&self, table: TableId) -> lsm_tree::Result<bool> {
        let prefix = companion_key(table, &[]);
        let bounds = (Bound::Included(Slice::from(&prefix[..])), Bound::Unbounded);
        let first = self.range(&bounds).next().transpose()?;
        Ok(first.is_some_and(|entry| entry.key.user_key.starts_with(&prefix)))
    }

    pub(super) fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        let mut removed = 0;
        if end.is_none_or(|end| start < end) {
            let bounds = bounds(table, start, end);
            let mut range = self.range(&bounds);
            let mut next = || if reverse { range.next_back() } else { range.next() }.transpose();
            while let Some(entry) = guarded(&self.directory, &mut next)? {
                let key = &entry.key.user_key;
                if entry.is_tombstone() || !is_row_key(key) {
                    removed += 1;
                } else if !visit(
                    std::mem::take(&mut removed),
                    Some((parts(key).1, &self.row_of(&entry)?)),
                ) {
                    return Ok(());
                }
            }
        }
        visit(removed, None);
        Ok(())
    }

    /// Visits the rows of all tables, starting at `key` in `table`.
    pub(crate) fn rows_from(&self, table: TableId, key: &[u8], visit: &mut Visitor<'_>) -> Result<(), Error> {
        let bounds = (
            Bound::Included(Slice::from(&*FullKey::new(table, key))),
            Bound::Unbounded,
        );
        self.visit_all(&mut self.range(&bounds), visit)
    }

    /// Visits the first entry of each key, if it is a row.
    fn visit_all(&self, entries: &mut dyn Iterator<Item = Entry>, visit: &mut Visitor<'_>) -> Result<(), Error> {
        let (mut previous, mut count) = (Slice::empty(), 0);
        while let Some(entry) = guarded(&self.directory, || entries.next().transpose())? {
            count += 1;
            if count % CANCELLATION_ENTRIES == 0 {
                check_cancellation(&self.directory)?;
            }
            let full_key = &entry.key.user_key;
            if *full_key != previous && !entry.is_tombstone() && is_row_key(full_key) {
                let (table, key) = parts(full_key);
                if !visit(table, key, &self.row_of(&entry)?) {
                    break;
                }
            }
            previous = entry.key.user_key;
        }
        Ok(())
    }
}

impl StateRead for Version {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        Ok(self.row(table, key)?)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        Ok(self.walk(table, start, end, reverse, &mut |_, item| {
            item.is_some_and(|(key, row)| visit(key, row))
        })?)
    }
}

impl View for Version {
    fn rows(&self, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error> {
        // Unlike a range, a scan reads ahead and bypasses the block cache.
        let scan = |file: &TableFile| -> Box<dyn Iterator<Item = Entry>> {
            let path = file.table.path.clone();
            match file.table.scan() {
                Ok(entries) => Box::new(entries.map(move |entry| entry.map_err(|error| in_file(&path, error)))),
                Err(error) => Box::new(std::iter::once(Err(in_file(&path, error)))),
            }
        };
        let runs = self.levels.iter().flatten().map(|run| run.iter().flat_map(scan));
        let mut throttle = Throttle::new(BACKGROUND_SLOWDOWN);
        self.visit_all(&mut Merger::new(runs.collect()), &mut |table, key, row| {
            throttle.count(row.document.len());
            visit(table, key, row)
        })
    }

    fn rows_in(&self, range: &RowRange, visit: &mut Visitor<'_>) -> Result<(), Error> {
        self.visit_all(&mut self.range(&range.bounds()), visit)
    }

    fn files(&self) -> Option<Vec<(StateFile, Origin)>> {
        Some(self.file_list())
    }
}
