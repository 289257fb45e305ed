//! Compacted partitions. Their records are stored as rows keyed by offset, so compaction deletes rows and never
//! rewrites a segment.

use std::sync::Arc;

use super::cleaning::Expiry;
use super::model::state::Extent;
use super::rows::{Kind, Page, number_in, scan};
use super::{ApplyContext, Code, Config, OperationError, Record, Topic};
use crate::log::codec::Codec;
use crate::migration::model::topics::CopiedRecord;
use crate::state::system::{KAFKA_TABLE, decode};
use crate::{Catalog, Digest, Feature, Offset, Row, StateError, StateRead, TimeMs, variants};

/// The stored form of a record. The variant number is the format version.
enum Stored {
    First { appended: TimeMs, record: Record },
}
variants!(Stored { 1 First { appended, record } });

impl Extent {
    /// Returns the partition's topic, or `None` if the topic has been deleted.
    fn topic<'c>(&self, catalog: &'c Catalog) -> Option<&'c Topic> {
        catalog
            .topics
            .get(&self.topic.0)
            .filter(|topic| topic.id == self.topic.1)
    }

    /// Returns whether the oldest record is due for deletion, or the whole topic has been deleted.
    pub(super) fn needs_trim(&self, catalog: &Catalog, now: TimeMs) -> bool {
        let Some(topic) = self.topic(catalog) else {
            return true;
        };
        if catalog.is_topic_frozen(&topic.name) {
            return self.oldest.is_some_and(|(offset, _)| offset < self.start);
        }
        self.oldest.is_some_and(|(offset, since)| {
            offset < self.start
                || topic
                    .retention(Config::RETENTION_MS)
                    .is_some_and(|ms| since.0.saturating_add(ms) <= now.0)
                || topic
                    .retention(Config::RETENTION_BYTES)
                    .is_some_and(|bytes| self.bytes > bytes)
        })
    }

    /// Returns whether the first uncompacted record is old enough to replace earlier records.
    pub(super) fn needs_compaction(&self, catalog: &Catalog, now: TimeMs) -> bool {
        let lag = self
            .topic(catalog)
            .filter(|topic| !catalog.is_topic_frozen(&topic.name))
            .and_then(|topic| topic.number(Config::COMPACTION_LAG_MS));
        self.dirty
            .zip(lag)
            .is_some_and(|((_, appended), lag)| appended.0.saturating_add(lag) <= now.0)
    }
}

/// Reads about `bytes_max` bytes of records from a compacted partition, starting at `from`. Returns at least one record
/// if any exists.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn records(
    rows: &dyn StateRead,
    stream: &str,
    from: Offset,
    bytes_max: usize,
) -> Result<Vec<(Offset, Record)>, StateError> {
    let page = Page {
        bytes: bytes_max,
        ..Page::STEP
    };
    let records = stored(rows, stream, from, page)?;
    Ok(records.map(|((offset, _), record)| (offset, record)).collect())
}

/// Returns the records from `from` on, each with its offset and append time.
pub(super) fn stored(
    rows: &dyn StateRead,
    stream: &str,
    from: Offset,
    page: Page,
) -> Result<impl Iterator<Item = ((Offset, TimeMs), Record)> + use<>, StateError> {
    let prefix = Kind::Record.key(&[stream.as_bytes(), &[0]]);
    let found = scan(rows, &prefix, &from.0.to_be_bytes(), page)?.into_iter();
    Ok(found.map(|(rest, Stored::First { appended, record })| ((Offset(number_in(&rest)), appended), record)))
}

fn record_key(stream: &str, offset: Offset) -> Vec<u8> {
    Kind::Record.key(&[stream.as_bytes(), &[0], &offset.0.to_be_bytes()])
}

/// Returns the key of the row that stores the newest compacted offset for this record's key.
fn newest_key(stream: &str, record: &Record) -> Vec<u8> {
    let digest = Digest::of(record.key.as_deref().unwrap_or_default());
    Kind::Newest.key(&[stream.as_bytes(), &[0], &digest.0])
}

fn bytes_of(record: &Record) -> u64 {
    let headers = record
        .headers
        .iter()
        .flat_map(|(name, value)| value.iter().chain([name]));
    headers
        .chain(&record.key)
        .chain(&record.value)
        .map(|part| part.len() as u64)
        .sum()
}

impl ApplyContext<'_, '_> {
    pub(super) fn append_records(
        &mut self,
        topic: &Topic,
        stream: &str,
        records: Vec<Record>,
    ) -> Result<Offset, OperationError> {
        if records.iter().any(|record| record.key.is_none()) {
            return Err(Code::INVALID_RECORD
                .with_reason("a record in a compacted topic must have a key")
                .into());
        }
        let mut extent = self.extent_for_append(topic, stream);
        let (base, appended) = (extent.end, self.machine.time());
        for record in records {
            self.append_record(stream, &mut extent, appended, record)?;
        }
        self.save_extent(stream, extent)?;
        Ok(base)
    }

    /// Appends records of another cluster at their offsets, and advances the partition's end to `end`.
    pub(super) fn append_copied(
        &mut self,
        topic: &Topic,
        stream: &str,
        records: Vec<CopiedRecord>,
        end: Offset,
    ) -> Result<(), StateError> {
        let mut extent = self.extent_for_append(topic, stream);
        for copied in records {
            if (extent.end..end).contains(&copied.offset) {
                extent.end = copied.offset;
                self.append_record(stream, &mut extent, copied.appended, copied.record)?;
            }
        }
        extent.end = extent.end.max(end);
        self.save_extent(stream, extent)
    }

    fn extent_for_append(&mut self, topic: &Topic, stream: &str) -> Extent {
        self.extent(stream).unwrap_or_else(|| {
            self.begin_digest(stream);
            Extent {
                topic: (topic.name.clone(), topic.id),
                ..Extent::default()
            }
        })
    }

    fn append_record(
        &mut self,
        stream: &str,
        extent: &mut Extent,
        appended: TimeMs,
        record: Record,
    ) -> Result<(), StateError> {
        let offset = extent.end;
        let since = self.retention_start(appended, &record);
        extent.oldest.get_or_insert((offset, since));
        extent.dirty.get_or_insert((offset, appended));
        extent.bytes += bytes_of(&record);
        extent.end.0 += 1;
        let row = Stored::First { appended, record }.to_bytes();
        self.toggle_in_digest(stream, offset, &row);
        self.write(&record_key(stream, offset), Some(Row::system(row)))
    }

    /// Compacts one batch of the records before the offset `before` that are old enough.
    pub(super) fn compact(&mut self, stream: &str, before: Offset) -> Result<(), StateError> {
        let (catalog, now) = (self.machine.catalog.clone(), self.machine.time());
        let is_due = |offset, extent: &Extent| offset < before && extent.needs_compaction(&catalog, now);
        self.compact_while(stream, Page::STEP, is_due).map(drop)
    }

    /// Compacts at most one page of records, as long as `is_due` holds. Each record replaces the older record with the
    /// same key. Returns the number and size of the compacted records.
    pub(super) fn compact_while(
        &mut self,
        stream: &str,
        page: Page,
        is_due: impl Fn(Offset, &Extent) -> bool,
    ) -> Result<Page, StateError> {
        let (mut extent, mut used) = (self.extent(stream).unwrap_or_default(), Page::EMPTY);
        let Some((from, _)) = extent.dirty else {
            return Ok(used);
        };
        let catalog = self.machine.catalog.clone();
        for ((offset, appended), record) in stored(&*self.world.txn, stream, from, page)? {
            extent.dirty = Some((offset, appended));
            if !is_due(offset, &extent) {
                break;
            }
            (used.rows, used.bytes) = (used.rows + 1, used.bytes + bytes_of(&record) as usize);
            let key = newest_key(stream, &record);
            if let Some(older) = self.get(&key)? {
                self.remove(stream, &mut extent, older)?;
            }
            self.put(&key, &offset)?;
            if record.value.is_none() {
                let topic = extent.topic(&catalog);
                let ms = topic.and_then(|topic| topic.number(Config::TOMBSTONE_MS));
                let stream = stream.to_owned();
                self.expire_in(ms.unwrap_or(0), &Expiry::Tombstone { stream, offset })?;
            }
            extent.dirty = Some((Offset(offset.0 + 1), appended));
        }
        self.save_cleaned(stream, extent).and(Ok(used))
    }

    /// Deletes at most one page of the oldest records that are due for deletion, and returns their number and size.
    pub(super) fn trim(&mut self, stream: &str, page: Page) -> Result<Page, StateError> {
        let mut used = Page::EMPTY;
        let is_due = |extent: &Extent| extent.needs_trim(&self.machine.catalog, self.machine.time());
        let Some(mut extent) = self.extent(stream).filter(is_due) else {
            return Ok(used);
        };
        let from = extent.oldest.map_or(extent.end, |(offset, _)| offset);
        for ((offset, appended), record) in stored(&*self.world.txn, stream, from, page)? {
            extent.oldest = Some((offset, self.retention_start(appended, &record)));
            if !extent.needs_trim(&self.machine.catalog, self.machine.time()) {
                break;
            }
            self.remove(stream, &mut extent, offset)?;
            extent.start = extent.start.max(Offset(offset.0 + 1));
            (used.rows, used.bytes) = (used.rows + 1, used.bytes + bytes_of(&record) as usize);
        }
        self.save_cleaned(stream, extent).and(Ok(used))
    }

    pub(super) fn expire_tombstone(&mut self, stream: String, offset: Offset) -> Result<(), StateError> {
        match self.extent(&stream) {
            // The last record is retained, because a reader needs it to detect the end of the partition.
            Some(extent)
                if offset.0 + 1 == extent.end.0 || self.machine.catalog.retains_tombstones(&extent.topic.0) =>
            {
                self.expire_in(Expiry::RECHECK_MS, &Expiry::Tombstone { stream, offset })
                    .map(drop)
            }
            Some(mut extent) => {
                self.remove(&stream, &mut extent, offset)?;
                self.save_cleaned(&stream, extent)
            }
            None => Ok(()),
        }
    }

    fn remove(&mut self, stream: &str, extent: &mut Extent, offset: Offset) -> Result<(), StateError> {
        let key = record_key(stream, offset);
        let Some(row) = self.world.txn.get(KAFKA_TABLE, &key)? else {
            return Ok(());
        };
        let Stored::First { record, .. } = decode(&key, &row.document)?;
        self.toggle_in_digest(stream, offset, &row.document);
        extent.bytes = extent.bytes.saturating_sub(bytes_of(&record));
        let newest = newest_key(stream, &record);
        if self.get(&newest)? == Some(offset) {
            self.delete(&newest)?;
        }
        self.delete(&key)
    }

    /// Returns the time from which `retention.ms` counts for a record.
    fn retention_start(&self, appended: TimeMs, record: &Record) -> TimeMs {
        if self.machine.catalog.has(Feature::AppendTimes) {
            appended.max(record.time)
        } else {
            appended
        }
    }

    fn extent(&self, stream: &str) -> Option<Extent> {
        self.machine.kafka.extents.get(stream).cloned()
    }

    /// Advances `oldest` and `dirty` to records that still exist, and saves the extent. Deletes the extent if it is
    /// empty and its topic has been deleted.
    fn save_cleaned(&mut self, stream: &str, mut extent: Extent) -> Result<(), StateError> {
        if let Some((from, _)) = extent.oldest {
            let first = stored(&*self.world.txn, stream, from, Page::ONE)?.next();
            extent.oldest = first.map(|((offset, appended), record)| (offset, self.retention_start(appended, &record)));
        }
        if let Some((from, _)) = extent.dirty {
            let first = stored(&*self.world.txn, stream, from, Page::ONE)?.next();
            extent.dirty = first.map(|(mark, _)| mark);
        }
        if extent.oldest.is_none() && extent.topic(&self.machine.catalog).is_none() {
            Arc::make_mut(&mut self.machine.kafka.extents).remove(stream);
            self.delete_digest(stream)?;
            return self.delete(&Kind::Extent.key(&[stream.as_bytes()]));
        }
        self.save_extent(stream, extent)
    }

    pub(super) fn save_extent(&mut self, stream: &str, extent: Extent) -> Result<(), StateError> {
        self.put(&Kind::Extent.key(&[stream.as_bytes()]), &extent)?;
        Arc::make_mut(&mut self.machine.kafka.extents).insert(stream.to_owned(), extent);
        self.save_digest(stream)
    }
}
