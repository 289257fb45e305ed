//! Maintenance and scans of secondary indexes within a command.

mod checks;
mod restored;
mod unique;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::moves::{PartChange, Propagation};
use super::{CommandContext, RowId};
use crate::outcome::failure::Oversize;
use crate::tables::model::indexes::bounds::{position_of, range};
use crate::tables::model::indexes::listing::{Listing, ViolationDelta};
use crate::tables::model::json::quoted;
use crate::{
    ApplicationVersion, CallOutcome, Cause, Feature, Misuse, Pair, Row, RowViolation, Shape, Stop, StoredIndex,
    TableId, Trap, Unconverted, limits,
};

/// A command's pending work on derived data (indexes, moves and timers), and the resulting updates to the catalog.
#[derive(Debug, Default)]
pub(crate) struct Indexing {
    /// Rows written since the indexes were last updated.
    written: Vec<(TableId, Bytes)>,
    /// Unique index entries that this command has claimed.
    claimed: BTreeSet<(TableId, Bytes)>,
    /// Whether the row comes from another cluster.
    is_import: bool,
    /// Changes to parts of split rows, by move and by key in the original table.
    pub(crate) parts: BTreeMap<(usize, Bytes), PartChange>,
    /// Rows that conflict with a written row in a unique index, and may have expired.
    conflicts: Vec<(TableId, Bytes)>,
    /// Changes to the failure and duplicate counts of indexes and row checks, by the id of their storage table.
    pub(crate) deltas: BTreeMap<TableId, ViolationDelta>,
    /// Written rows that a move must propagate to another version's tables.
    pub(crate) moved: Vec<(TableId, Bytes)>,
    /// Rows to propagate again, each with its move's number, because a conflicting row has vacated their target key.
    pub(crate) again: Vec<(usize, Bytes)>,
    /// Changes to the failure and duplicate counts of moves, by move number.
    pub(crate) moves: BTreeMap<usize, ViolationDelta>,
    /// Whether any timer was set or cancelled.
    pub(crate) timers: bool,
    /// Whether the command has requested or cancelled a call.
    pub(crate) calls: bool,
    /// Tables in which the command has set an expiry time.
    pub(crate) expiring: BTreeSet<TableId>,
    pub(super) propagation: Propagation,
    pub(crate) steps: Option<Box<super::steps::StepWork>>,
    /// Pairs of rows that have had the same value in a unique index of the upcoming version, with the index's id.
    pending_duplicates: Vec<(TableId, [Bytes; 2])>,
    /// Whether the last record of a store of remainders was deleted.
    pub(crate) has_emptied_store: bool,
    /// Rows whose deletion must reach the state before their new document, so that the journal records it.
    pub(crate) recreated: BTreeSet<(TableId, Bytes)>,
}

/// An index that a scan has requested by name.
struct ResolvedIndex<'a> {
    /// The table that stores the index, or `None` if it has no storage yet.
    id: Option<TableId>,
    fields: usize,
    table: &'a str,
    rows_of: TableId,
    shape: Shape,
}

impl<'a> CommandContext<'a> {
    /// Records a written row. Indexes are updated before the next index scan, or at the end of the command.
    pub(super) fn record_write(&mut self, table: TableId, key: &[u8]) {
        self.record_indexed(table, key);
        if self.tables.is_move_source(table) {
            let indexing = self.indexing.get_or_insert_default();
            indexing.moved.push((table, Bytes::copy_from_slice(key)));
        }
    }

    pub(super) fn record_indexed(&mut self, table: TableId, key: &[u8]) {
        if self
            .tables
            .indexes()
            .is_some_and(|indexes| indexes.has_index_on(table) || self.row_checks(table).next().is_some())
        {
            let indexing = self.indexing.get_or_insert_default();
            indexing.written.push((table, Bytes::copy_from_slice(key)));
        }
    }

    /// Updates indexes and moves after a successful call. Replaces `outcome` if that fails or violates a unique index.
    #[inline]
    pub(crate) fn index(&mut self, outcome: &mut CallOutcome) {
        if self.indexing.is_some() && matches!(outcome, CallOutcome::Done(_)) {
            let done = self.index_writes(true).and_then(|()| self.propagate());
            let done = done.and_then(|()| self.displace_duplicates());
            match done.and_then(|()| self.duplicate()) {
                Ok(None) => {}
                Ok(Some(reason)) => *outcome = CallOutcome::Refused(reason),
                Err(misuse) => *outcome = CallOutcome::Trapped(Trap::Misuse(misuse)),
            }
        }
    }

    /// Takes the catalog updates that must be stored if the command is applied.
    pub(crate) fn take_indexing(&mut self) -> Option<Box<Indexing>> {
        self.indexing.take()
    }

    /// Updates the indexes for all rows written since the last update. If `is_own` is set, the index writes count
    /// towards the command's size limit.
    pub(super) fn index_writes(&mut self, is_own: bool) -> Result<(), Misuse> {
        let Some((indexes, indexing)) = self.tables.indexes().zip(self.indexing.as_mut()) else {
            return Ok(());
        };
        let mut written = std::mem::take(&mut indexing.written);
        written.sort_unstable();
        written.dedup();
        for (table, key) in written {
            self.check_readable(table, &key, None).map_err(Misuse::Stop)?;
            let row = match self.effects.writes.get(table, &key) {
                Some(row) => row.clone(),
                // Only the row's expiry time has changed. Levels without this feature index the row as if it were
                // deleted.
                None if self.tables.catalog.has(Feature::HiddenExpiredRows) => continue,
                None => None,
            };
            for (id, index) in indexes.stored.iter().filter(|(_, index)| index.rows_of == table) {
                if index.spec.unique {
                    self.backfill_fingerprint(*id, index, &key)?;
                }
                self.index_row(*id, index, &key, row.as_ref())?;
            }
            if is_own {
                // A row's index entries may be much larger than the row itself.
                self.charge(0)?;
            }
        }
        let Some(indexing) = self.indexing.as_mut().filter(|indexing| !indexing.conflicts.is_empty()) else {
            return Ok(());
        };
        let conflicts = std::mem::take(&mut indexing.conflicts);
        if is_own && self.delete_expired_duplicates(conflicts)? {
            return self.index_writes(is_own);
        }
        Ok(())
    }

    /// Updates one index for the current state of a row. `row` is `None` if the row was deleted.
    pub(crate) fn index_row(
        &mut self,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        row: Option<&Row>,
    ) -> Result<(), Misuse> {
        let listing_key = Listing::key(key);
        let before = self.row(id, &listing_key)?.map(|row| Listing(row.document));
        let (now, reason) = match row {
            Some(row) => {
                let (listing, reason) = self.listing(id, index, key, row)?;
                (Some(listing), reason)
            }
            None => (None, None),
        };
        if before == now && !self.replaces_expired(index, key)? {
            return Ok(());
        }
        let indexing = self.indexing.as_ref();
        // Recording a change to the samples requires a copy of the catalog, and an active index can have duplicates
        // indefinitely. A change is therefore recorded only if the write can affect the samples.
        let is_sampled = || index.needs_samples() || index.samples.iter().any(|sample| sample.refers_to(key));
        let affects_samples = index.has_violations() && (!self.has_fingerprints() || is_sampled());
        if affects_samples || indexing.is_some_and(|indexing| indexing.deltas.contains_key(&id)) {
            self.index_delta(id).forget(key);
        }
        if let Some(before) = before {
            self.remove_entry(id, index, key, &before)?;
        }
        let document = now.as_ref().map(|now| now.0.clone());
        if let Some(now) = &now {
            self.add_entry(id, index, key, now, reason)?;
        }
        self.write_index(id, &listing_key, document);
        Ok(())
    }

    /// Updates a table's indexes for a row whose stored form has changed, although readers see the same document.
    pub(crate) fn reindex_row(&mut self, table: TableId, key: &[u8], row: &Row) -> Result<(), Stop> {
        self.check_readable(table, key, Some(row))?;
        let stored = self.tables.indexes().into_iter().flat_map(|indexes| &indexes.stored);
        for (id, index) in stored.filter(|(_, index)| index.rows_of == table) {
            match self.index_row(*id, index, key, Some(row)) {
                // An index that cannot process the row keeps its previous entry.
                Ok(()) | Err(Misuse::Failed(_)) => {}
                Err(Misuse::Stop(stop)) => return Err(stop),
            }
        }
        Ok(())
    }

    fn index_delta(&mut self, id: TableId) -> &mut ViolationDelta {
        let indexing = self.indexing.get_or_insert_default();
        indexing.deltas.entry(id).or_default()
    }

    fn write_index(&mut self, id: TableId, key: &[u8], document: Option<Bytes>) {
        let shape = Shape(0);
        self.effects.bytes += key.len() + document.as_ref().map_or(0, Bytes::len);
        let row = document.map(|document| Row { shape, document });
        self.effects.writes.insert(id, key, row);
    }

    /// Adds or removes the entries of a row in an index over array elements.
    #[cold]
    fn write_elements(&mut self, id: TableId, key: &[u8], listing: &Listing, is_present: bool) {
        for (entry, length) in listing.element_entries(key) {
            self.write_index(id, &entry, is_present.then_some(length));
        }
    }

    /// Returns the number of bytes that the command or backfill has written so far.
    pub(crate) fn written_bytes(&self) -> usize {
        self.effects.bytes
    }

    fn remove_entry(&mut self, id: TableId, index: &StoredIndex, key: &[u8], before: &Listing) -> Result<(), Misuse> {
        if before.is_unconvertible() {
            self.index_delta(id).failed -= 1;
            return Ok(());
        }
        if before.has_elements() {
            self.write_elements(id, key, before, false);
            return Ok(());
        }
        self.write_index(id, &before.value_key(key), None);
        if index.spec.unique {
            self.release_value(id, index, key, before)?;
        }
        Ok(())
    }

    fn add_entry(
        &mut self,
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
            self.write_elements(id, key, now, true);
            return Ok(());
        }
        if index.spec.unique {
            self.claim_value(id, index, key, now)?;
        }
        // Store the length of the indexed values. The rest of the entry's key is the row's key.
        let length = u16::try_from(now.values().len()).unwrap_or(u16::MAX);
        let length = Bytes::copy_from_slice(&length.to_be_bytes());
        self.write_index(id, &now.value_key(key), Some(length));
        Ok(())
    }

    /// Returns a row's index entry. If the row cannot be indexed and the index is not enforced yet, returns a failure
    /// marker and the reason instead of an error.
    fn listing(
        &mut self,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        row: &Row,
    ) -> Result<(Listing, Option<String>), Misuse> {
        let listing = if row.shape == index.shape {
            self.listing_of(index, &row.document)
        } else {
            let table = index.spec.table.as_str();
            let reader = self.reader_of(table, index.shape).unwrap_or(self.tables.version);
            match self.read_as(reader, RowId::new(table, index.rows_of, key), row, index.shape) {
                Ok(document) => self.listing_of(index, &document),
                Err(misuse) => return self.unlisted(index, misuse),
            }
        };
        match listing {
            Some(listing) => Ok((listing, None)),
            None => self.oversized(id, index, key),
        }
    }

    /// Handles a row with too many elements. An enforced index can contain such a row from before the level rose. The
    /// rescan records it as failed, and from then on commands can write it although it exceeds the limit.
    #[cold]
    fn oversized(&self, id: TableId, index: &StoredIndex, key: &[u8]) -> Result<(Listing, Option<String>), Misuse> {
        let failure = Oversize::Elements.failure();
        let is_backfill = self.effects.writes.get(index.rows_of, key).is_none();
        let before = self.row(id, &Listing::key(key))?.map(|row| Listing(row.document));
        if is_backfill || before.is_some_and(|before| before.is_unconvertible()) {
            return Ok((Listing::unconvertible(), Some(failure.to_string())));
        }
        self.unlisted(index, Misuse::Failed(failure))
    }

    /// Returns the listing of a document that is in the index's shape, or `None` if it has too many elements.
    #[inline]
    fn listing_of(&self, index: &StoredIndex, document: &[u8]) -> Option<Listing> {
        if index.spec.unique && self.has_fingerprints() {
            return Some(Listing::fingerprinted(&index.spec, document));
        }
        let listing = Listing::of(&index.spec, document);
        // A wildcard that meets an array selects no single value, so an exact listing has no elements.
        if listing.is_exact() || !self.tables.catalog.has(Feature::ElementIndexes) {
            return Some(listing);
        }
        match index.spec.element_field() {
            Some(field) => Listing::of_elements(&index.spec, field, document),
            None => Some(listing),
        }
    }

    #[cold]
    fn unlisted(&self, index: &StoredIndex, misuse: Misuse) -> Result<(Listing, Option<String>), Misuse> {
        match misuse {
            Misuse::Failed(failure) if index.pending_change.is_some() || !self.is_enforced(index) => {
                Ok((Listing::unconvertible(), Some(failure.to_string())))
            }
            misuse => Err(misuse),
        }
    }

    /// Returns the version that reads `table` in `shape`: the active version, the one that a revert would restore, or
    /// the upcoming one.
    fn reader_of(&self, table: &str, shape: Shape) -> Option<&'a ApplicationVersion> {
        let tables = self.tables;
        let remaining = tables.catalog.filled_for(&tables.version.manifest.application);
        let mut versions = std::iter::once(tables.version).chain(tables.before).chain(remaining);
        versions.find(|version| version.manifest.table(table).is_some_and(|spec| spec.shape == shape))
    }

    /// Returns whether an index is enforced for the running version, because that version or its revert target declares
    /// it. Indexes of other versions, such as an upcoming one, never make a command fail.
    fn is_enforced(&self, index: &StoredIndex) -> bool {
        let tables = self.tables;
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
            let (name, table) = (self.application(), &index.spec.table);
            tables.catalog.detached_step(name, table).is_some_and(|it| it.switched)
                && tables.catalog.inactive_table(name, table) == Some(index.rows_of)
                && index.pending_change.is_none()
        };
        std::iter::once(tables.version).chain(tables.before).any(declares) || is_revert_target()
    }

    /// Returns the refusal for a command that violates a unique index, if it does.
    fn duplicate(&self) -> Result<Option<Bytes>, Misuse> {
        let stored = self.tables.indexes().map(|indexes| &indexes.stored);
        let delta = self.indexing.iter().flat_map(|indexing| &indexing.deltas);
        for (id, delta) in delta.filter(|(_, delta)| !delta.growth.is_empty()) {
            let index = stored.and_then(|stored| stored.get(id));
            let Some(index) = index.filter(|index| self.is_enforced(index)) else {
                continue;
            };
            let Some(rows) = self.violation(delta) else {
                continue;
            };
            let (name, table) = (&index.spec.name, &index.spec.table);
            // An import has no caller, and reports its errors to an operator.
            let is_import = self.indexing.as_ref().is_some_and(|indexing| indexing.is_import);
            let (catalog, application) = (self.tables.catalog, &self.tables.version.manifest.application);
            let is_hidden = !is_import && catalog.hides_documents(self.caller.as_deref(), application, table);
            let rows = if is_hidden { "two rows" } else { &rows };
            // This reply is part of the digest, so its wording is frozen.
            let reason = format!("{rows} of table {table} would have the same values in its unique index {name}");
            return Ok(Some(
                format!("{{\"code\":\"duplicate\",\"reason\":{}}}", quoted(&reason)).into(),
            ));
        }
        Ok(None)
    }

    /// Resolves an index name of the form `TABLE/INDEX`, if the running version declares that index.
    fn resolve_index(&self, name: &str) -> Option<ResolvedIndex<'a>> {
        let tables = self.tables;
        let (table, index) = name.split_once('/')?;
        let mut declared = tables.contract()?.indexes.iter();
        let spec = declared.find(|spec| spec.table == table && spec.name == index)?;
        let (rows_of, shape) = tables.find(table).ok()?;
        Some(ResolvedIndex {
            id: tables.indexes().and_then(|indexes| indexes.find(spec, rows_of, shape)),
            fields: spec.fields.len(),
            table: &spec.table,
            rows_of,
            shape,
        })
    }

    /// Returns rows in index order, keyed by their position in the index, and whether more rows may follow. See
    /// [`CommandContext::scan_page`].
    pub(super) fn scan_index(
        &mut self,
        name: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(Vec<Pair>, bool), Misuse> {
        let Some(resolved) = self.resolve_index(name) else {
            return Err(Misuse::Failed(Cause::undeclared_table(name)));
        };
        let Some(range) = range(start, end, resolved.fields) else {
            let index = name.to_owned();
            return Err(Misuse::Failed(Cause::InvalidBounds { index }.into()));
        };
        let Some(id) = resolved.id.filter(|_| range.start < range.end) else {
            return Ok((Vec::new(), false));
        };
        self.index_writes(true)?;
        let bounds = (&range.start[..], Some(&range.end[..]));
        let (found, mut more) =
            self.live_index_entries(id, resolved.rows_of, bounds, limit.saturating_add(1), reverse)?;
        more |= found.len() > limit;
        let ordered: Box<dyn Iterator<Item = (Bytes, Row)>> = if reverse {
            Box::new(found.into_iter().rev().take(limit))
        } else {
            Box::new(found.into_iter().take(limit))
        };
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        for (position, length) in ordered {
            if bytes >= limits::SCAN_BYTES_MAX {
                more = true;
                break;
            }
            let (position, key) = position_of(&position, &length.document);
            // The row should exist, because it was written together with its index entry.
            let Some(row) = self.row(resolved.rows_of, &key)? else {
                continue;
            };
            let document = self.in_shape(RowId::new(resolved.table, resolved.rows_of, &key), &row, resolved.shape)?;
            bytes += position.len() + document.len();
            pairs.push((position, document));
        }
        Ok((pairs, more))
    }
}
