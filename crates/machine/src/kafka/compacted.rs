//! Compacted partitions. Their records are stored as rows keyed by offset, so compaction deletes rows and never
//! rewrites a segment.

use std::sync::Arc;

use super::cleaning::Expiry;
use super::model::state::Extent;
use super::rows::{Kind, Page, number_in, scan};
use super::{ApplyContext, Code, Config, OperationError, Record, Topic};
use crate::{Catalog, Digest, Feature, Offset, StateError, StateRead, TimeMs, variants};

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

fn stored(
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
        let mut extent = self.extent(stream).unwrap_or_else(|| Extent {
            topic: (topic.name.clone(), topic.id),
            ..Extent::default()
        });
        let (base, appended) = (extent.end, self.machine.time());
        for record in records {
            extent
                .oldest
                .get_or_insert((base, self.retention_start(appended, &record)));
            extent.dirty.get_or_insert((base, appended));
            extent.bytes += bytes_of(&record);
            self.put(&record_key(stream, extent.end), &Stored::First { appended, record })?;
            extent.end.0 += 1;
        }
        self.save_extent(stream, extent)?;
        Ok(base)
    }

    /// Compacts one batch of the records before the offset `before`. Each record replaces the older record with the
    /// same key.
    pub(super) fn compact(&mut self, stream: &str, before: Offset) -> Result<(), StateError> {
        let mut extent = self.extent(stream).unwrap_or_default();
        let Some((from, _)) = extent.dirty else {
            return Ok(());
        };
        let (catalog, now) = (self.machine.catalog.clone(), self.machine.time());
        for ((offset, appended), record) in stored(&*self.world.txn, stream, from, Page::STEP)? {
            extent.dirty = Some((offset, appended));
            if offset >= before || !extent.needs_compaction(&catalog, now) {
                break;
            }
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
        self.save_cleaned(stream, extent)
    }

    /// Deletes one batch of the oldest records that are due for deletion.
    pub(super) fn trim(&mut self, stream: &str) -> Result<(), StateError> {
        let is_due = |extent: &Extent| extent.needs_trim(&self.machine.catalog, self.machine.time());
        let Some(mut extent) = self.extent(stream).filter(is_due) else {
            return Ok(());
        };
        let from = extent.oldest.map_or(extent.end, |(offset, _)| offset);
        for ((offset, appended), record) in stored(&*self.world.txn, stream, from, Page::STEP)? {
            extent.oldest = Some((offset, self.retention_start(appended, &record)));
            if !extent.needs_trim(&self.machine.catalog, self.machine.time()) {
                break;
            }
            self.remove(stream, &mut extent, offset)?;
            extent.start = extent.start.max(Offset(offset.0 + 1));
        }
        self.save_cleaned(stream, extent)
    }

    pub(super) fn expire_tombstone(&mut self, stream: String, offset: Offset) -> Result<(), StateError> {
        match self.extent(&stream) {
            // The last record is retained, because a reader needs it to detect the end of the partition.
            Some(extent) if offset.0 + 1 == extent.end.0 => self
                .expire_in(Expiry::RECHECK_MS, &Expiry::Tombstone { stream, offset })
                .map(drop),
            Some(mut extent) => {
                self.remove(&stream, &mut extent, offset)?;
                self.save_cleaned(&stream, extent)
            }
            None => Ok(()),
        }
    }

    fn remove(&mut self, stream: &str, extent: &mut Extent, offset: Offset) -> Result<(), StateError> {
        let key = record_key(stream, offset);
        let Some(Stored::First { record, .. }) = self.get(&key)? else {
            return Ok(());
        };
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
            return self.delete(&Kind::Extent.key(&[stream.as_bytes()]));
        }
        self.save_extent(stream, extent)
    }

    pub(super) fn save_extent(&mut self, stream: &str, extent: Extent) -> Result<(), StateError> {
        self.put(&Kind::Extent.key(&[stream.as_bytes()]), &extent)?;
        Arc::make_mut(&mut self.machine.kafka.extents).insert(stream.to_owned(), extent);
        Ok(())
    }
}
