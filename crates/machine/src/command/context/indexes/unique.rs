//! Enforcement of unique indexes that may already contain duplicates.
//!
//! Below [`Feature::UniqueValues`], a unique index does not compare values that need a fingerprint. The duplicates
//! accepted then are counted and sampled. A command is refused only if it increases the number of rows that share a
//! value. Expired rows do not count towards that number.

use bytes::Bytes;

use crate::command::context::CommandContext;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::indexes::listing::{Listing, ViolationDelta};
use crate::tables::model::json::quoted;
use crate::{Feature, Misuse, Row, RowViolation, StoredIndex, TableId, limits};

/// A value in an enforced unique index that imported rows have given to more rows than had it before.
pub(crate) struct NewDuplicate {
    /// The table that stores the index.
    pub(crate) index: TableId,
    /// The index's name.
    pub(crate) name: String,
    /// The indexed table.
    pub(crate) table: TableId,
    /// The prefix of the index entries that have the value.
    pub(crate) value: Vec<u8>,
    /// The key of an imported row that has the value, and the key of another such row.
    pub(crate) rows: (Bytes, Bytes),
}

impl CommandContext<'_> {
    /// Updates indexes and moves after the rows of a verified migration have been written. Unlike a command, it has no
    /// size limit, and it returns new duplicates instead of failing. Duplicates that the source could have stored at an
    /// earlier level are accepted.
    pub(crate) fn index_imported_rows(&mut self) -> Result<Vec<NewDuplicate>, Misuse> {
        self.index_writes(false)?;
        self.propagate()?;
        let mut duplicates = Vec::new();
        for (id, delta) in self.indexing.iter().flat_map(|indexing| &indexing.deltas) {
            let index = self.tables.indexes().and_then(|indexes| indexes.stored.get(id));
            let Some(index) = index.filter(|index| !delta.growth.is_empty() && self.is_enforced(index)) else {
                continue;
            };
            let values = delta.growth.iter();
            let grown = values.filter(|(value, growth)| growth.rows > 0 && !Listing::is_fingerprint_prefix(value));
            duplicates.extend(grown.filter_map(|(value, growth)| {
                let sample = growth.sample.as_ref()?;
                Some(NewDuplicate {
                    index: *id,
                    name: index.spec.name.clone(),
                    table: index.rows_of,
                    value: value.clone(),
                    rows: (sample.key.clone(), sample.duplicate_of.clone()?),
                })
            }));
        }
        Ok(duplicates)
    }

    pub(super) fn has_fingerprints(&self) -> bool {
        self.tables.catalog.has(Feature::UniqueValues)
    }

    /// Records that a row now has a value in a unique index, and counts a duplicate if another row has the same value.
    pub(super) fn claim_value(
        &mut self,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        now: &Listing,
    ) -> Result<(), Misuse> {
        let Some(prefix) = now.unique_prefix() else {
            return Ok(());
        };
        let taken = [&prefix, key].concat().into();
        if let Some(like) = self.find_duplicate(id, now)? {
            if self.hides_expired(index.rows_of) && self.is_enforced(index) {
                let indexing = self.indexing.get_or_insert_default();
                indexing.conflicts.push((index.rows_of, like.clone()));
            }
            if index.pending_change.is_some() && !self.stores().is_empty() {
                let rows = [Bytes::copy_from_slice(key), like.clone()];
                self.indexing
                    .get_or_insert_default()
                    .pending_duplicates
                    .push((id, rows));
            }
            let sample = |like| RowViolation {
                key: Bytes::copy_from_slice(key),
                duplicate_of: Some(like),
                reason: String::new(),
            };
            let live = self.first_live(id, index, key, &prefix, like.clone())?;
            let delta = self.index_delta(id);
            delta.duplicates += 1;
            delta.add_sample(sample(like));
            if let Some(live) = live {
                let growth = delta.growth.entry(prefix).or_default();
                growth.rows += 1;
                growth.sample = Some(sample(live));
            }
        }
        self.indexing.get_or_insert_default().claimed.insert((id, taken));
        if let Some(position) = now.fingerprint_key(key) {
            self.write_index(id, &position, Some(Bytes::new()));
        }
        Ok(())
    }

    /// Records that a row no longer has its previous value in a unique index.
    pub(super) fn release_value(
        &mut self,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        before: &Listing,
    ) -> Result<(), Misuse> {
        if let Some(position) = before.fingerprint_key(key) {
            self.write_index(id, &position, None);
        }
        let Some(prefix) = before.unique_prefix() else {
            return Ok(());
        };
        let indexing = self.indexing.get_or_insert_default();
        let was_taken = indexing.claimed.remove(&(id, [&prefix, key].concat().into()));
        let Some(like) = self.find_duplicate(id, before)? else {
            return Ok(());
        };
        self.index_delta(id).duplicates -= 1;
        let was_live = was_taken || !self.was_expired(index.rows_of, key)?;
        if was_live && self.first_live(id, index, key, &prefix, like)?.is_some() {
            self.index_delta(id).growth.entry(prefix).or_default().rows -= 1;
        }
        Ok(())
    }

    /// Returns whether the command has written a row in place of an expired one. If so, the row's values must be
    /// checked for uniqueness again, even if they are unchanged.
    pub(super) fn replaces_expired(&self, index: &StoredIndex, key: &[u8]) -> Result<bool, Misuse> {
        let is_written = || self.effects.writes.get(index.rows_of, key).is_some();
        Ok(index.spec.unique && is_written() && self.was_expired(index.rows_of, key)?)
    }

    /// Returns the key of the first unexpired row that has the same indexed values as the row `key`. The search starts
    /// at `like`, which is the result of [`Self::find_duplicate`].
    fn first_live(
        &self,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        prefix: &[u8],
        mut like: Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        // A backfill never refuses a command, so it does not need to exclude expired rows.
        if !self.hides_expired(index.rows_of)
            || self.effects.writes.get(index.rows_of, key).is_none()
            || !self.is_enforced(index)
        {
            return Ok(Some(like));
        }
        loop {
            let entry = (id, Bytes::from([prefix, &like].concat()));
            let is_taken = self.indexing.as_ref().is_some_and(|it| it.claimed.contains(&entry));
            if is_taken || !self.was_expired(index.rows_of, &like)? {
                return Ok(Some(like));
            }
            self.charge_skipped(1, entry.1.len())?;
            let Some(next) = self.last_stored(id, prefix, &entry.1)? else {
                return Ok(None);
            };
            like = next;
        }
    }

    /// Returns the key of a row that has the same values. Rows that this command has written come first.
    fn find_duplicate(&self, id: TableId, listing: &Listing) -> Result<Option<Bytes>, Misuse> {
        let Some(positions) = listing.unique_prefix().map(prefix_range) else {
            return Ok(None);
        };
        let [start, end] = [&positions.start, &positions.end].map(|bound| (id, Bytes::copy_from_slice(bound)));
        let taken = self.indexing.as_ref().map(|indexing| &indexing.claimed);
        if let Some((_, position)) = taken.and_then(|taken| taken.range(start..end).next()) {
            return Ok(Some(position.slice(positions.start.len()..)));
        }
        self.last_stored(id, &positions.start, &positions.end)
    }

    /// Returns the key of the last row before `end` that is stored under `prefix` and that this command has not moved.
    fn last_stored(&self, id: TableId, prefix: &[u8], end: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let mut found = None;
        // Rows are indexed in ascending order, so a reverse scan has to skip fewer entries that this command has
        // removed.
        let mut visit = |position: &[u8], _: &Row| {
            let key = || Bytes::copy_from_slice(position.get(prefix.len()..).unwrap_or_default());
            found = self.effects.writes.get(id, position).is_none().then(key);
            found.is_none()
        };
        self.state.scan(id, prefix, Some(end), true, &mut visit)?;
        Ok(found)
    }

    /// Accepts duplicates that the source of a migration could have stored at an earlier level. They are reported like
    /// local ones.
    pub(crate) fn allow_imported_duplicates(&mut self) {
        if let Some(indexing) = &mut self.indexing {
            indexing.is_import = true;
        }
    }

    /// Adds the fingerprint of a row's stored document if the background scan has not reached the row yet. Otherwise,
    /// rewriting one of two existing duplicates would count as creating the duplicate.
    pub(super) fn backfill_fingerprint(&mut self, id: TableId, index: &StoredIndex, key: &[u8]) -> Result<(), Misuse> {
        if index.done.is_some() || !self.has_fingerprints() {
            return Ok(());
        }
        let listing_key = Listing::key(key);
        if self.effects.writes.get(id, &listing_key).is_some() {
            return Ok(());
        }
        let listing = self.state.get(id, &listing_key)?.map(|row| Listing(row.document));
        if listing.is_none_or(|listing| listing.unique_prefix().is_some()) || self.was_expired(index.rows_of, key)? {
            return Ok(());
        }
        let stored = self.state.get(index.rows_of, key)?;
        let own = std::mem::take(&mut self.index_delta(id).growth);
        let listed = self.index_row(id, index, key, stored.as_ref());
        self.index_delta(id).growth = own;
        match listed {
            // A stored row that cannot be converted must remain replaceable.
            Ok(()) | Err(Misuse::Failed(_)) => Ok(()),
            Err(stop @ Misuse::Stop(_)) => Err(stop),
        }
    }

    /// Adds a row to the index's samples if the row is a duplicate and no existing sample refers to it.
    pub(crate) fn sample_duplicate(&mut self, id: TableId, index: &StoredIndex, key: &[u8]) -> Result<(), Misuse> {
        if index.duplicates == 0 || index.samples.len() >= limits::CONVERSION_SAMPLES_MAX || !self.has_fingerprints() {
            return Ok(());
        }
        let Some(listing) = self.row(id, &Listing::key(key))? else {
            return Ok(());
        };
        let like = self
            .find_duplicate(id, &Listing(listing.document))?
            .filter(|like| like != key);
        let delta = self.index_delta(id);
        if like.is_some()
            && !index
                .samples
                .iter()
                .chain(&delta.samples)
                .any(|sample| sample.refers_to(key))
        {
            delta.add_sample(RowViolation {
                key: Bytes::copy_from_slice(key),
                duplicate_of: like,
                reason: String::new(),
            });
        }
        Ok(())
    }

    /// Describes the rows that violate a unique index as a result of this command. Returns `None` if there are none.
    pub(super) fn violation(&self, delta: &ViolationDelta) -> Option<String> {
        let sample = if self.has_fingerprints() {
            let is_import = self.indexing.as_ref().is_some_and(|indexing| indexing.is_import);
            let is_exempt = |prefix: &[u8]| is_import && Listing::is_fingerprint_prefix(prefix);
            let mut values = delta.growth.iter();
            let (_, growth) = values.find(|(prefix, growth)| growth.rows > 0 && !is_exempt(prefix))?;
            growth.sample.as_ref()
        } else if delta.duplicates > 0 {
            delta.samples.iter().find(|sample| sample.duplicate_of.is_some())
        } else {
            return None;
        };
        let text = |key: &[u8]| quoted(&String::from_utf8_lossy(key));
        Some(
            match sample.and_then(|sample| Some((&sample.key, sample.duplicate_of.as_ref()?))) {
                Some((key, like)) => format!("rows {} and {}", text(key), text(like)),
                None => "two rows".to_owned(),
            },
        )
    }
}
