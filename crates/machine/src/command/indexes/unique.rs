//! Enforcement of unique indexes that may already contain duplicates.
//!
//! Below [`Feature::UniqueValues`], a unique index does not compare values that need a fingerprint. The duplicates
//! accepted then are counted and sampled. A command is refused only if it increases the number of rows that share a
//! value. Expired rows do not count towards that number.

use bytes::Bytes;

use super::{IndexUpdates, is_enforced, write_index};
use crate::command::buffer::RowBuffer;
use crate::command::remainders::Remainders;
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

impl IndexUpdates {
    /// Returns the duplicates that imported rows have added, except those that an earlier level would accept.
    pub(crate) fn new_duplicates(&self, buffer: &RowBuffer<'_>) -> Vec<NewDuplicate> {
        let mut duplicates = Vec::new();
        for (id, delta) in self.work.iter().flat_map(|work| &work.deltas) {
            let index = buffer.tables.indexes().and_then(|indexes| indexes.stored.get(id));
            let Some(index) = index.filter(|index| !delta.growth.is_empty() && is_enforced(buffer, index)) else {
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
        duplicates
    }

    /// Records that a row now has a value in a unique index, and counts a duplicate if another row has the same value.
    pub(super) fn claim_value(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        now: &Listing,
    ) -> Result<(), Misuse> {
        let Some(prefix) = now.unique_prefix() else {
            return Ok(());
        };
        let taken = [&prefix, key].concat().into();
        if let Some(like) = self.find_duplicate(buffer, id, now)? {
            if buffer.hides_expired(index.rows_of) && is_enforced(buffer, index) {
                let work = self.work.get_or_insert_default();
                work.conflicts.push((index.rows_of, like.clone()));
            }
            if index.pending_change.is_some() && !buffer.stores().is_empty() {
                let rows = [Bytes::copy_from_slice(key), like.clone()];
                self.work.get_or_insert_default().pending_duplicates.push((id, rows));
            }
            let sample = |like| RowViolation {
                key: Bytes::copy_from_slice(key),
                duplicate_of: Some(like),
                reason: String::new(),
            };
            let live = self.first_live(buffer, id, index, key, &prefix, like.clone())?;
            let delta = self.index_delta(id);
            delta.duplicates += 1;
            delta.add_sample(sample(like));
            if let Some(live) = live {
                let growth = delta.growth.entry(prefix).or_default();
                growth.rows += 1;
                growth.sample = Some(sample(live));
            }
        }
        self.work.get_or_insert_default().claimed.insert((id, taken));
        if let Some(position) = now.fingerprint_key(key) {
            write_index(buffer, id, &position, Some(Bytes::new()));
        }
        Ok(())
    }

    /// Records that a row no longer has its previous value in a unique index.
    pub(super) fn release_value(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        before: &Listing,
    ) -> Result<(), Misuse> {
        if let Some(position) = before.fingerprint_key(key) {
            write_index(buffer, id, &position, None);
        }
        let Some(prefix) = before.unique_prefix() else {
            return Ok(());
        };
        let work = self.work.get_or_insert_default();
        let was_taken = work.claimed.remove(&(id, [&prefix, key].concat().into()));
        let Some(like) = self.find_duplicate(buffer, id, before)? else {
            return Ok(());
        };
        self.index_delta(id).duplicates -= 1;
        let was_live = was_taken || !buffer.was_expired(index.rows_of, key)?;
        if was_live && self.first_live(buffer, id, index, key, &prefix, like)?.is_some() {
            self.index_delta(id).growth.entry(prefix).or_default().rows -= 1;
        }
        Ok(())
    }

    /// Returns the key of the first unexpired row that has the same indexed values as the row `key`. The search starts
    /// at `like`, which is the result of [`Self::find_duplicate`].
    fn first_live(
        &self,
        buffer: &RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
        prefix: &[u8],
        mut like: Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        // A backfill never refuses a command, so it does not need to exclude expired rows.
        if !buffer.hides_expired(index.rows_of)
            || buffer.writes().get(index.rows_of, key).is_none()
            || !is_enforced(buffer, index)
        {
            return Ok(Some(like));
        }
        loop {
            let entry = (id, Bytes::from([prefix, &like].concat()));
            let is_taken = self.work.as_ref().is_some_and(|it| it.claimed.contains(&entry));
            if is_taken || !buffer.was_expired(index.rows_of, &like)? {
                return Ok(Some(like));
            }
            buffer.charge_skipped(1, entry.1.len())?;
            let Some(next) = last_stored(buffer, id, prefix, &entry.1)? else {
                return Ok(None);
            };
            like = next;
        }
    }

    /// Returns the key of a row that has the same values. Rows that this command has written come first.
    fn find_duplicate(&self, buffer: &RowBuffer<'_>, id: TableId, listing: &Listing) -> Result<Option<Bytes>, Misuse> {
        let Some(positions) = listing.unique_prefix().map(prefix_range) else {
            return Ok(None);
        };
        let [start, end] = [&positions.start, &positions.end].map(|bound| (id, Bytes::copy_from_slice(bound)));
        let taken = self.work.as_ref().map(|work| &work.claimed);
        if let Some((_, position)) = taken.and_then(|taken| taken.range(start..end).next()) {
            return Ok(Some(position.slice(positions.start.len()..)));
        }
        last_stored(buffer, id, &positions.start, &positions.end)
    }

    /// Accepts duplicates that the source of a migration could have stored at an earlier level. They are reported like
    /// local ones.
    pub(crate) fn allow_imported_duplicates(&mut self) {
        self.work.get_or_insert_default().is_import = true;
    }

    /// Adds the fingerprint of a row's stored document if the background scan has not reached the row yet. Otherwise,
    /// rewriting one of two existing duplicates would count as creating the duplicate.
    pub(super) fn backfill_fingerprint(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        remainders: &mut Remainders,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
    ) -> Result<(), Misuse> {
        if index.done.is_some() || !has_fingerprints(buffer) {
            return Ok(());
        }
        let listing_key = Listing::key(key);
        if buffer.writes().get(id, &listing_key).is_some() {
            return Ok(());
        }
        let listing = buffer.stored().get(id, &listing_key)?.map(|row| Listing(row.document));
        if listing.is_none_or(|listing| listing.unique_prefix().is_some()) || buffer.was_expired(index.rows_of, key)? {
            return Ok(());
        }
        let stored = buffer.stored().get(index.rows_of, key)?;
        let own = std::mem::take(&mut self.index_delta(id).growth);
        let listed = self.index_row(buffer, remainders, id, index, key, stored.as_ref());
        self.index_delta(id).growth = own;
        match listed {
            // A stored row that cannot be converted must remain replaceable.
            Ok(()) | Err(Misuse::Failed(_)) => Ok(()),
            Err(stop @ Misuse::Stop(_)) => Err(stop),
        }
    }

    /// Adds a row to the index's samples if the row is a duplicate and no existing sample refers to it.
    pub(crate) fn sample_duplicate(
        &mut self,
        buffer: &RowBuffer<'_>,
        id: TableId,
        index: &StoredIndex,
        key: &[u8],
    ) -> Result<(), Misuse> {
        if index.duplicates == 0 || index.samples.len() >= limits::CONVERSION_SAMPLES_MAX || !has_fingerprints(buffer) {
            return Ok(());
        }
        let Some(listing) = buffer.row(id, &Listing::key(key))? else {
            return Ok(());
        };
        let like = self
            .find_duplicate(buffer, id, &Listing(listing.document))?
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
    pub(super) fn describe_violation(&self, buffer: &RowBuffer<'_>, delta: &ViolationDelta) -> Option<String> {
        let sample = if has_fingerprints(buffer) {
            let is_import = self.work.as_ref().is_some_and(|work| work.is_import);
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

    /// Returns the next pair of rows that have come to share a value in a unique index of the upcoming version.
    pub(crate) fn next_restored_duplicate<'a>(
        &mut self,
        buffer: &RowBuffer<'a>,
    ) -> Result<Option<(&'a StoredIndex, [Bytes; 2])>, Misuse> {
        while let Some((id, keys)) = self.work.as_mut().and_then(|work| work.pending_duplicates.pop()) {
            let Some(index) = buffer.tables.indexes().and_then(|indexes| indexes.stored.get(&id)) else {
                continue;
            };
            let value = unique_value(buffer, id, &keys[0])?;
            if value.is_some() && value == unique_value(buffer, id, &keys[1])? {
                return Ok(Some((index, keys)));
            }
        }
        Ok(None)
    }
}

pub(super) fn has_fingerprints(buffer: &RowBuffer<'_>) -> bool {
    buffer.tables.catalog.has(Feature::UniqueValues)
}

/// Returns whether the command has written a row in place of an expired one. If so, the row's values must be
/// checked for uniqueness again, even if they are unchanged.
pub(super) fn replaces_expired(buffer: &RowBuffer<'_>, index: &StoredIndex, key: &[u8]) -> Result<bool, Misuse> {
    let is_written = || buffer.writes().get(index.rows_of, key).is_some();
    Ok(index.spec.unique && is_written() && buffer.was_expired(index.rows_of, key)?)
}

/// Returns the key of the last row before `end` that is stored under `prefix` and that this command has not moved.
fn last_stored(buffer: &RowBuffer<'_>, id: TableId, prefix: &[u8], end: &[u8]) -> Result<Option<Bytes>, Misuse> {
    let mut found = None;
    // Rows are indexed in ascending order, so a reverse scan has to skip fewer entries that this command has
    // removed.
    let mut visit = |position: &[u8], _: &Row| {
        let key = || Bytes::copy_from_slice(position.get(prefix.len()..).unwrap_or_default());
        found = buffer.writes().get(id, position).is_none().then(key);
        found.is_none()
    };
    buffer.stored().scan(id, prefix, Some(end), true, &mut visit)?;
    Ok(found)
}

fn unique_value(buffer: &RowBuffer<'_>, index: TableId, key: &[u8]) -> Result<Option<Vec<u8>>, Misuse> {
    let listing = buffer.row(index, &Listing::key(key))?;
    Ok(listing.and_then(|row| Listing(row.document).unique_prefix()))
}
