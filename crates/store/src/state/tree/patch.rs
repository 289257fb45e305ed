//! Builds a state without its damaged files. It links the other files, and rewrites the readable rows of the damaged ones.
//!
//! A damaged block can hide a deletion, so its whole key range is a *gap*, whatever the older runs contain.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use environment::real::RealDisk;
use lsm_tree::blob_tree::{FragmentationEntry, FragmentationMap};
use lsm_tree::file::{BLOBS_FOLDER, TABLES_FOLDER};
use lsm_tree::table::Writer;
use lsm_tree::{AbstractTree, AnyTree, InternalValue, SeqNo, SequenceNumberCounter, Slice, Table};
use machine::{NODE_TABLE, Row, TableId};

use super::batch::{self, is_row_key};
use super::compactor::TABLE_BYTES;
use super::table_file::{TableFile, readable};
use super::version::Tally;
use super::{FROZEN, Shared, Version, blob, configure, open_unread, policy};
use crate::durable;
use crate::state::damage::{classified, guarded, is_damage, of_io};
use crate::state::disk::TREE;
use crate::state::files::Origin;
use crate::state::key::parts;
use crate::state::{DiskBackend, Error, RowRange, Size, View, Write};

/// The size of the rows that are written at once.
const BATCH_BYTES: usize = 32 << 20;

/// A state that is not in use, and whose files have been verified.
pub struct DamagedState {
    version: Version,
    /// The names of the files that fail their check.
    files: BTreeSet<String>,
}

/// A state under repair. It has no rows in its gaps until the caller writes them.
pub struct Patch {
    shared: Shared,
    gaps: Vec<RowRange>,
    damaged_blobs: BTreeSet<u64>,
    pending: BTreeMap<(TableId, Bytes), Option<Row>>,
    pending_bytes: usize,
}

/// The error of a survey, which also runs the caller's writes.
enum Interrupted {
    Engine(lsm_tree::Error),
    Write(Error),
}

impl From<lsm_tree::Error> for Interrupted {
    fn from(error: lsm_tree::Error) -> Interrupted {
        Interrupted::Engine(error)
    }
}

impl DamagedState {
    /// Verifies the files of the state in `directory`. Returns `None` for a state from before level 4. Blocks.
    ///
    /// # Errors
    /// The list of files, or the metadata of one, is unreadable.
    pub fn open(directory: &Path) -> Result<Option<DamagedState>, Error> {
        let tree = directory.join(TREE);
        if !tree.is_dir() {
            return Ok(None);
        }
        let (version, mut files) = (open_unread(&tree)?, BTreeSet::new());
        for (file, origin) in version.file_list() {
            super::check_cancellation(&tree)?;
            let Origin::Link(path) = origin else { continue };
            match file.verify(&path) {
                Ok(()) => {}
                Err(error) if is_damage(error.kind()) => drop(files.insert(file.name)),
                Err(error) => return Err(of_io(&tree, &error)),
            }
        }
        Ok(Some(DamagedState { version, files }))
    }

    /// Returns the names of the damaged files.
    #[must_use]
    pub fn files(&self) -> &BTreeSet<String> {
        &self.files
    }

    /// Returns the rows. A read fails if it needs a damaged block.
    #[must_use]
    pub fn rows(&self) -> &dyn View {
        &self.version
    }

    /// Creates the state in the new directory `to`. The damaged state is not changed. Blocks.
    ///
    /// # Errors
    /// See [`Error`]. The caller must delete the partial result.
    pub fn patch(&self, to: &Path) -> Result<Patch, Error> {
        let (source, tree) = (&self.version, to.join(TREE));
        let is_damaged = |folder: &str, id: u64| self.files.contains(&format!("{folder}/{id}"));
        let tables = Vec::from_iter(source.tables().filter(|it| is_damaged(TABLES_FOLDER, it.table.id())));
        let mut kept = source.file_list();
        kept.retain(|(file, _)| !(file.name.starts_with(TABLES_FOLDER) && self.files.contains(&file.name)));
        DiskBackend::adopt(to, &kept).map_err(|error| of_io(to, &error))?;
        guarded(&tree, || drop_tables(&tree, &tables))?;
        let shared = Shared::open(&tree, FROZEN)?;
        // The ids of the files that were dropped with the tables can be reused.
        let mut damaged_blobs = BTreeSet::from_iter(shared.version().blobs.keys().copied());
        damaged_blobs.retain(|id| is_damaged(BLOBS_FOLDER, *id));
        let mut patch = Patch {
            shared,
            gaps: Vec::new(),
            damaged_blobs,
            pending: BTreeMap::new(),
            pending_bytes: 0,
        };
        for table in tables {
            let mut visit = |range, keys| patch.rewrite_block(source, range, keys).map_err(Interrupted::Write);
            match table.survey(&source.descriptors, &mut visit) {
                Ok(()) => {}
                Err(Interrupted::Write(error)) => return Err(error),
                Err(Interrupted::Engine(error)) => return guarded(&source.directory, || Err(error)),
            }
        }
        patch.rewrite_blobs()?;
        RowRange::merge(&mut patch.gaps);
        patch.gaps.retain(may_have_rows);
        patch.clear_gaps()?;
        Ok(patch)
    }
}

/// Returns false for a range that can contain only companions.
fn may_have_rows(range: &RowRange) -> bool {
    let is_companion = |key: &[u8]| parts(key).0 == NODE_TABLE && !is_row_key(key);
    !range.is_empty() && !(is_companion(&range.start) && is_companion(&range.end))
}

/// Removes tables, whose files are absent, from a tree that is not open, and writes a new format marker, because one of them may have had it.
///
/// The library drops tables only by key range, which would include the other tables within that range. Each is therefore replaced
/// with a table of only its first key. The patch rewrites that key in any case.
fn drop_tables(directory: &Path, tables: &[&TableFile]) -> lsm_tree::Result<()> {
    for TableFile { table, .. } in tables {
        let path = directory.join(TABLES_FOLDER).join(table.id().to_string());
        let mut writer = Writer::new(path, table.id(), 0)?;
        writer.write(InternalValue::new_tombstone(table.metadata.key_range.min().clone(), 0))?;
        // The library counts the values that a dropped table points to as garbage.
        for (file, (count, bytes)) in blob_references(table)? {
            writer.link_blob_file(file, count, bytes, bytes);
        }
        writer.finish()?;
    }
    let tree = configure(directory, FROZEN, &SequenceNumberCounter::default())?.open()?;
    for TableFile { table, .. } in tables {
        let first = table.metadata.key_range.min().clone();
        tree.drop_range(first.clone()..=first)?;
    }
    // An incomplete tally makes the node count the rows again.
    let marker = batch::marker(
        Tally::default(),
        tree.get_highest_seqno().map_or(0, |highest| highest + 1),
    );
    let index = match &tree {
        AnyTree::Blob(tree) => &tree.index,
        AnyTree::Standard(tree) => tree,
    };
    let (written, _) = index.flush_to_tables(std::iter::once(Ok(marker)))?.unwrap_or_default();
    // A drop keeps the garbage count of a blob file that it removes. A new file would inherit both the id and that count, and be
    // deleted as garbage. Any non-empty update makes the library prune the counts of absent files, including this one.
    let mut update = FragmentationMap::default();
    update.insert(u64::MAX, FragmentationEntry::new(0, 0, 0));
    tree.register_tables(&written, None, Some(update), &[], SeqNo::MAX)
}

/// Returns the number and the size of the values that a table points to in each blob file. They are not compressed.
fn blob_references(table: &Table) -> lsm_tree::Result<BTreeMap<u64, (usize, u64)>> {
    let count = || {
        let mut references = BTreeMap::<u64, (usize, u64)>::new();
        for entry in table.scan()? {
            if let Some((_, file, size)) = blob::locate(&entry?) {
                let (count, bytes) = references.entry(file).or_default();
                (*count, *bytes) = (*count + 1, bytes.saturating_add(size));
            }
        }
        Ok(references)
    };
    // The table's own list has no checksum, so it is used only if the damage is in a data block.
    if let Some(references) = readable(count)? {
        return Ok(references);
    }
    let listed = table.list_blob_file_references()?.unwrap_or_default();
    Ok(listed.iter().map(|it| (it.blob_file_id, (it.len, it.bytes))).collect())
}

impl Patch {
    /// Returns the ranges whose rows are unknown, in key order.
    #[must_use]
    pub fn gaps(&self) -> &[RowRange] {
        &self.gaps
    }

    /// Writes the current row of each key of a damaged table's block. The row may be that of a newer run.
    fn rewrite_block(&mut self, source: &Version, range: RowRange, keys: Option<Vec<Slice>>) -> Result<(), Error> {
        let Some(keys) = keys else {
            self.gaps.push(range);
            return Ok(());
        };
        // A key that continues from the previous block has its newest entry there.
        let Some(first) = keys.iter().find(|key| key[..] >= range.start[..]) else {
            return Ok(());
        };
        let rest = RowRange {
            start: Bytes::copy_from_slice(first),
            ..range
        };
        let bounds = rest.bounds();
        let mut entries = source.range(&bounds);
        loop {
            match guarded(&source.directory, || entries.next().transpose()) {
                Ok(Some(entry)) if keys.binary_search(&entry.key.user_key).is_ok() => self.rewrite(source, &entry)?,
                Ok(Some(_)) => {}
                Ok(None) => return Ok(()),
                // The scan has met a damaged block beside this one, or in another run.
                Err(Error::Damaged { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        self.gaps.push(rest);
        Ok(())
    }

    /// Writes the rows that are in damaged blob files again.
    fn rewrite_blobs(&mut self) -> Result<(), Error> {
        if self.damaged_blobs.is_empty() {
            return Ok(());
        }
        self.flush()?;
        let (version, all) = (
            self.shared.version(),
            (std::ops::Bound::Unbounded, std::ops::Bound::Unbounded),
        );
        let mut entries = version.range(&all);
        while let Some(entry) = guarded(&version.directory, || entries.next().transpose())? {
            if blob::locate(&entry).is_some_and(|(_, file, _)| self.damaged_blobs.contains(&file)) {
                self.rewrite(&version, &entry)?;
            }
        }
        Ok(())
    }

    fn rewrite(&mut self, source: &Version, entry: &InternalValue) -> Result<(), Error> {
        let full_key = &entry.key.user_key;
        if !is_row_key(full_key) {
            return Ok(());
        }
        let (table, key) = parts(full_key);
        match (!entry.is_tombstone()).then(|| source.row_of(entry)).transpose() {
            Ok(row) => self.write((table, Bytes::copy_from_slice(key), row)),
            Err(Error::Damaged { .. }) => {
                self.gaps.push(RowRange::inclusive(full_key, full_key));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Deletes the rows in the gaps. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn clear_gaps(&mut self) -> Result<(), Error> {
        self.flush()?;
        let version = self.shared.version();
        for gap in self.gaps.clone() {
            let bounds = gap.bounds();
            let mut entries = version.range(&bounds);
            while let Some(entry) = guarded(&version.directory, || entries.next().transpose())? {
                if !entry.is_tombstone() && is_row_key(&entry.key.user_key) {
                    let (table, key) = parts(&entry.key.user_key);
                    self.write((table, Bytes::copy_from_slice(key), None))?;
                }
            }
        }
        Ok(())
    }

    /// Writes or deletes a row. May block.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn write(&mut self, (table, key, row): Write) -> Result<(), Error> {
        self.pending_bytes += size_of::<Write>() + key.len() + row.as_ref().map_or(0, |row| row.document.len());
        self.pending.insert((table, key), row);
        if self.pending_bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Error> {
        let pending = std::mem::take(&mut self.pending).into_iter();
        let batch = Vec::from_iter(pending.map(|((table, key), row)| (table, key, row)));
        if batch.is_empty() {
            return Ok(());
        }
        let bytes = std::mem::take(&mut self.pending_bytes);
        self.require_space(bytes as u64)?;
        batch::write(&self.shared, &batch, Size::default(), false)?;
        // The manifest stores the number of runs in one byte.
        if self.shared.version().levels[0].len() >= 4 * policy::RUNS_MAX {
            self.merge()?;
        }
        Ok(())
    }

    fn merge(&self) -> Result<(), Error> {
        self.require_space(self.shared.version().tables().map(|file| file.stat.len()).sum())?;
        self.shared
            .change(|| self.shared.tree.major_compact(TABLE_BYTES, SeqNo::MAX))?;
        self.shared.release_retired();
        Ok(())
    }

    fn require_space(&self, bytes: u64) -> Result<(), Error> {
        match bytes.checked_sub(self.shared.control.free_bytes()) {
            Some(missing) => {
                let detail = format!(
                    "the repair needs at least {} MiB more disk space",
                    missing.div_ceil(1 << 20)
                );
                Err(of_io(
                    &self.shared.directory,
                    &io::Error::new(ErrorKind::StorageFull, detail),
                ))
            }
            None => Ok(()),
        }
    }

    /// Returns the rows, including those that were written. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn view(&mut self) -> Result<Arc<dyn View>, Error> {
        self.flush()?;
        Ok(self.shared.version())
    }

    /// Drops the damaged blob files, and makes the state durable. No view may remain. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn finish(mut self) -> Result<(), Error> {
        self.flush()?;
        let has_damage = || {
            self.damaged_blobs
                .iter()
                .any(|id| self.shared.version().blobs.contains_key(id))
        };
        // The first merge drops the last pointers into a file, and the second drops the file.
        for _ in 0..2 {
            if has_damage() {
                self.merge()?;
            }
        }
        let directory = &self.shared.directory;
        if has_damage() {
            return Err(classified(
                directory,
                false,
                "a damaged blob file is still in use".to_owned(),
            ));
        }
        durable::sync_tree(&RealDisk, directory).map_err(|error| of_io(directory, &error))
    }
}
