//! Maintenance of secondary indexes.

mod unique;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::unique::{has_fingerprints, replaces_expired};
use crate::command::buffer::{RowBuffer, RowId};
use crate::command::checks::Checks;
use crate::command::remainders::Remainders;
use crate::outcome::failure::Oversize;
use crate::tables::model::indexes::listing::{Listing, ViolationDelta};
use crate::tables::model::json::quoted;
use crate::{ApplicationVersion, Feature, Misuse, Row, RowViolation, Shape, Stop, StoredIndex, TableId, Unconverted};

pub(crate) use unique::NewDuplicate;

/// Maintains index entries, and counts the failures and duplicates that result.
#[derive(Default)]
pub(crate) struct IndexUpdates {
    /// Boxed because few commands have any.
    work: Option<Box<IndexWork>>,
}

#[derive(Default)]
struct IndexWork {
    /// Unique index entries that this command has claimed.
    claimed: BTreeSet<(TableId, Bytes)>,
    /// Whether the row comes from another cluster.
    is_import: bool,
    /// Rows that conflict with a written row in a unique index, and may have expired.
    conflicts: Vec<(TableId, Bytes)>,
    /// Changes to the failure and duplicate counts, by the id of the index's table.
    deltas: BTreeMap<TableId, ViolationDelta>,
    /// Pairs of rows that have had the same value in a unique index of the upcoming version, with the index's id.
    pending_duplicates: Vec<(TableId, [Bytes; 2])>,
}

impl IndexUpdates {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.work.is_none()
    }

    pub(crate) fn take_deltas(&mut self) -> BTreeMap<TableId, ViolationDelta> {
        self.work.take().map(|work| work.deltas).unwrap_or_default()
    }

    /// Updates the indexes for all rows written since the last update. If `is_own` is set, the index writes count
    /// towards the command's size limit. Returns the rows that conflict with a written row, and may have expired.
    pub(crate) fn index_writes(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        checks: &mut Checks,
        is_own: bool,
    ) -> Result<Vec<(TableId, Bytes)>, Misuse> {
        let Some(indexes) = buffer.tables.indexes() else {
            return Ok(Vec::new());
        };
        for (table, key) in buffer.take_unindexed() {
            checks
                .check_readable(buffer, remainders, table, &key, None)
                .map_err(Misuse::Stop)?;
            let row = match buffer.writes().get(table, &key) {
                Some(row) => row.clone(),
                // Only the row's expiry time has changed. Levels without this feature index the row as if it were
                // deleted.
                None if buffer.tables.catalog.has(Feature::HiddenExpiredRows) => continue,
                None => None,
            };
            for (id, index) in indexes.stored.iter().filter(|(_, index)| index.rows_of == table) {
                if index.spec.unique {
                    self.backfill_fingerprint(buffer, remainders, *id, index, &key)?;
                }
                self.index_row(buffer, remainders, *id, index, &key, row.as_ref())?;
            }
            if is_own {
                // A row's index entries may be much larger than the row itself.
                buffer.charge(0)?;
            }
        }
        let conflicts = self.work.as_mut().map(|work| std::mem::take(&mut work.conflicts));
        Ok(conflicts.unwrap_or_default())
    }

    /// Updates one index for the current state of a row. `row` is `None` if the row was deleted.
    pub(crate) fn index_row(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        row: Option<&Row>,
    ) -> Result<(), Misuse> {
        let listing_key = Listing::key(key);
        let before = buffer.row(id, &listing_key)?.map(|row| Listing(row.document));
        let (now, reason) = match row {
            Some(row) => {
                let (listing, reason) = listing_for_row(buffer, remainders, id, index, key, row)?;
                (Some(listing), reason)
            }
            None => (None, None),
        };
        if before == now && !replaces_expired(buffer, index, key)? {
            return Ok(());
        }
        let work = self.work.as_ref();
        // Recording a change to the samples requires a copy of the catalog, and an active index can have duplicates
        // indefinitely. A change is therefore recorded only if the write can affect the samples.
        let is_sampled = || index.needs_samples() || index.samples.iter().any(|sample| sample.refers_to(key));
        let affects_samples = index.has_violations() && (!has_fingerprints(buffer) || is_sampled());
        if affects_samples || work.is_some_and(|work| work.deltas.contains_key(&id)) {
            self.index_delta(id).forget(key);
        }
        if let Some(before) = before {
            self.remove_entry(buffer, id, index, key, &before)?;
        }
        let document = now.as_ref().map(|now| now.0.clone());
        if let Some(now) = &now {
            self.add_entry(buffer, id, index, key, now, reason)?;
        }
        write_index(buffer, id, &listing_key, document);
        Ok(())
    }

    /// Updates a table's indexes for a row whose stored form has changed, although readers see the same document.
    pub(crate) fn reindex_row(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        checks: &mut Checks,
        table: TableId,
        key: &[u8],
        row: &Row,
    ) -> Result<(), Stop> {
        checks.check_readable(buffer, remainders, table, key, Some(row))?;
        let stored = buffer.tables.indexes().into_iter().flat_map(|indexes| &indexes.stored);
        for (id, index) in stored.filter(|(_, index)| index.rows_of == table) {
            match self.index_row(buffer, remainders, *id, index, key, Some(row)) {
                // An index that cannot process the row keeps its previous entry.
                Ok(()) | Err(Misuse::Failed(_)) => {}
                Err(Misuse::Stop(stop)) => return Err(stop),
            }
        }
        Ok(())
    }

    fn index_delta(&mut self, id: TableId) -> &mut ViolationDelta {
        let work = self.work.get_or_insert_default();
        work.deltas.entry(id).or_default()
    }

    fn remove_entry(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        before: &Listing,
    ) -> Result<(), Misuse> {
        if before.is_unconvertible() {
            self.index_delta(id).failed -= 1;
            return Ok(());
        }
        if before.has_elements() {
            write_elements(buffer, id, key, before, false);
            return Ok(());
        }
        write_index(buffer, id, &before.value_key(key), None);
        if index.spec.unique {
            self.release_value(buffer, id, index, key, before)?;
        }
        Ok(())
    }

    fn add_entry(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        now: &Listing,
        reason: Option<String>,
    ) -> Result<(), Misuse> {
        if now.is_unconvertible() {
            let delta = self.index_delta(id);
            delta.failed += 1;
            delta.add_sample(RowViolation {
                key: Bytes::copy_from_slice(key),
                duplicate_of: None,
                reason: Unconverted::new(Bytes::new(), reason.unwrap_or_default()).reason,
            });
            return Ok(());
        }
        if now.has_elements() {
            write_elements(buffer, id, key, now, true);
            return Ok(());
        }
        if index.spec.unique {
            self.claim_value(buffer, id, index, key, now)?;
        }
        // Store the length of the indexed values. The rest of the entry's key is the row's key.
        let length = u16::try_from(now.values().len()).unwrap_or(u16::MAX);
        let length = Bytes::copy_from_slice(&length.to_be_bytes());
        write_index(buffer, id, &now.value_key(key), Some(length));
        Ok(())
    }

    /// Returns the refusal for a command that violates a unique index, if it does.
    pub(crate) fn refusal(&self, buffer: &RowBuffer<'_>) -> Result<Option<Bytes>, Misuse> {
        let stored = buffer.tables.indexes().map(|indexes| &indexes.stored);
        let delta = self.work.iter().flat_map(|work| &work.deltas);
        for (id, delta) in delta.filter(|(_, delta)| !delta.growth.is_empty()) {
            let index = stored.and_then(|stored| stored.get(id));
            let Some(index) = index.filter(|index| is_enforced(buffer, index)) else {
                continue;
            };
            let Some(rows) = self.describe_violation(buffer, delta) else {
                continue;
            };
            let (name, table) = (&index.spec.name, &index.spec.table);
            // An import has no caller, and reports its errors to an operator.
            let is_import = self.work.as_ref().is_some_and(|work| work.is_import);
            let (catalog, application) = (buffer.tables.catalog, &buffer.tables.version.manifest.application);
            let is_hidden = !is_import && catalog.hides_documents(buffer.caller, application, table);
            let rows = if is_hidden { "two rows" } else { &rows };
            // This reply is part of the digest, so its wording is frozen.
            let reason = format!("{rows} of table {table} would have the same values in its unique index {name}");
            return Ok(Some(
                format!("{{\"code\":\"duplicate\",\"reason\":{}}}", quoted(&reason)).into(),
            ));
        }
        Ok(None)
    }

    /// Updates the indexes without a size limit, and leaves expired rows alone.
    pub(crate) fn update_indexes(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        checks: &mut Checks,
    ) -> Result<(), Misuse> {
        self.index_writes(buffer, remainders, checks, false).map(drop)
    }
}

fn write_index(buffer: &mut RowBuffer<'_>, id: TableId, key: &[u8], document: Option<Bytes>) {
    let shape = Shape(0);
    buffer.count_bytes(key.len() + document.as_ref().map_or(0, Bytes::len));
    let row = document.map(|document| Row { shape, document });
    buffer.insert(id, key, row);
}

/// Adds or removes the entries of a row in an index over array elements.
#[cold]
fn write_elements(buffer: &mut RowBuffer<'_>, id: TableId, key: &[u8], listing: &Listing, is_present: bool) {
    for (entry, length) in listing.element_entries(key) {
        write_index(buffer, id, &entry, is_present.then_some(length));
    }
}

/// Returns a row's index entry. If the row cannot be indexed and the index is not enforced yet, returns a failure
/// marker and the reason instead of an error.
fn listing_for_row(
    buffer: &mut RowBuffer<'_>,
    remainders: &mut Remainders,
    id: TableId,
    index: &StoredIndex,
    key: &[u8],
    row: &Row,
) -> Result<(Listing, Option<String>), Misuse> {
    let listing = if row.shape == index.shape {
        listing_of(buffer, index, &row.document)
    } else {
        let table = index.spec.table.as_str();
        let reader = reader_of(buffer, table, index.shape).unwrap_or(buffer.tables.version);
        match remainders.read_as(buffer, reader, RowId::new(table, index.rows_of, key), row, index.shape) {
            Ok(document) => listing_of(buffer, index, &document),
            Err(misuse) => return unlisted(buffer, index, misuse),
        }
    };
    match listing {
        Some(listing) => Ok((listing, None)),
        None => oversized_listing(buffer, id, index, key),
    }
}

/// Handles a row with too many elements. An enforced index can contain such a row from before the level rose. The
/// rescan records it as failed, and from then on commands can write it although it exceeds the limit.
#[cold]
fn oversized_listing(
    buffer: &RowBuffer<'_>,
    id: TableId,
    index: &StoredIndex,
    key: &[u8],
) -> Result<(Listing, Option<String>), Misuse> {
    let failure = Oversize::Elements.failure();
    let is_backfill = buffer.writes().get(index.rows_of, key).is_none();
    let before = buffer.row(id, &Listing::key(key))?.map(|row| Listing(row.document));
    if is_backfill || before.is_some_and(|before| before.is_unconvertible()) {
        return Ok((Listing::unconvertible(), Some(failure.to_string())));
    }
    unlisted(buffer, index, Misuse::Failed(failure))
}

/// Returns the listing of a document that is in the index's shape, or `None` if it has too many elements.
#[inline]
fn listing_of(buffer: &RowBuffer<'_>, index: &StoredIndex, document: &[u8]) -> Option<Listing> {
    if index.spec.unique && has_fingerprints(buffer) {
        return Some(Listing::fingerprinted(&index.spec, document));
    }
    let listing = Listing::of(&index.spec, document);
    // A wildcard that meets an array selects no single value, so an exact listing has no elements.
    if listing.is_exact() || !buffer.tables.catalog.has(Feature::ElementIndexes) {
        return Some(listing);
    }
    match index.spec.element_field() {
        Some(field) => Listing::of_elements(&index.spec, field, document),
        None => Some(listing),
    }
}

#[cold]
fn unlisted(buffer: &RowBuffer<'_>, index: &StoredIndex, misuse: Misuse) -> Result<(Listing, Option<String>), Misuse> {
    match misuse {
        Misuse::Failed(failure) if index.pending_change.is_some() || !is_enforced(buffer, index) => {
            Ok((Listing::unconvertible(), Some(failure.to_string())))
        }
        misuse => Err(misuse),
    }
}

/// Returns the version that reads `table` in `shape`: the active version, the one that a revert would restore, or
/// the upcoming one.
fn reader_of<'a>(buffer: &RowBuffer<'a>, table: &str, shape: Shape) -> Option<&'a ApplicationVersion> {
    let tables = buffer.tables;
    let upcoming = tables.catalog.filled_for(&tables.version.manifest.application);
    let mut versions = std::iter::once(tables.version).chain(tables.before).chain(upcoming);
    versions.find(|version| version.manifest.table(table).is_some_and(|spec| spec.shape == shape))
}

/// Returns whether an index is enforced for the running version, because that version or a revert target declares
/// it. Indexes of other versions, such as an upcoming one, never make a command fail.
fn is_enforced(buffer: &RowBuffer<'_>, index: &StoredIndex) -> bool {
    let tables = buffer.tables;
    let declares = |version: &ApplicationVersion| {
        let manifest = &version.manifest;
        let contract = tables.contract_of(manifest.version).into_iter();
        contract.flat_map(|contract| &contract.indexes).any(|spec| {
            let shape = manifest.table(&spec.table).map(|table| table.shape);
            let is_it = (&spec.fields, spec.unique) == (&index.spec.fields, index.spec.unique);
            let table = tables
                .catalog
                .table_of(&manifest.application, manifest.version, &spec.table);
            let is_there = table == Some(index.rows_of);
            is_it && is_there && shape == Some(index.shape)
        })
    };
    let is_revert_target = || {
        let (name, table) = (buffer.application(), &index.spec.table);
        tables.catalog.detached_step(name, table).is_some_and(|it| it.switched)
            && tables.catalog.inactive_table(name, table) == Some(index.rows_of)
            && index.pending_change.is_none()
    };
    std::iter::once(tables.version).chain(tables.before).any(declares)
        || is_revert_target()
        || (index.pending_change.is_none() && tables.revert_targets().any(declares))
}
