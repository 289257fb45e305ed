//! Compacted partitions. Their records are stored as rows keyed by offset, so compaction deletes rows and never
//! rewrites a segment.
//!
//! A transaction's marker is a row too. Compaction stops at the first open transaction, deletes aborted records, and
//! turns committed ones into ordinary records. It can then treat the marker like a tombstone.
//!
//! From level 5, a row starts with the record's part of the produced batch's size. The partition's digest omits that prefix,
//! because a copy in a cluster at a lower level does not have it.

use super::cleaning::Expiry;
use super::model::state::Extent;
use super::newest::{Newest, RecordSummary};
use super::rows::{Key, Kind, Page, key_in, number_in};
use super::{ApplyContext, Code, Config, OperationError, Record, Topic, TransactionRole, aborted};
use crate::log::codec::{Codec, Reader};
use crate::migration::model::topics::{CopiedRecord, SizedRecord};
use crate::state::system::{KAFKA_TABLE, decode};
use crate::{Catalog, Feature, Offset, Row, StateError, StateRead, TimeMs, variants};

/// The number of records that one entry compacts if it need not read those that they replace. It is frozen with level 4.
const STEP_RECORDS: usize = 4000;

/// The first byte of a row that has a size before its [`Stored`] record. No variant of that type may have this number.
const SIZED: u8 = 3;

/// The stored form of a record. The variant number is the format version.
pub(super) enum Stored {
    First {
        appended: TimeMs,
        record: Record,
    },
    /// A marker, or a transactional record that has not been compacted.
    Transactional {
        appended: TimeMs,
        record: Record,
        role: TransactionRole,
    },
}
variants!(Stored {
    1 First { appended, record },
    2 Transactional { appended, record, role },
});

impl Stored {
    fn new(appended: TimeMs, record: Record, role: TransactionRole) -> Stored {
        match role {
            TransactionRole::None => Stored::First { appended, record },
            TransactionRole::Data { .. } | TransactionRole::Marker { .. } => {
                Stored::Transactional { appended, record, role }
            }
        }
    }

    pub(super) fn at(self, offset: Offset) -> CopiedRecord {
        let (appended, record, role) = match self {
            Stored::First { appended, record } => (appended, record, TransactionRole::None),
            Stored::Transactional { appended, record, role } => (appended, record, role),
        };
        CopiedRecord {
            offset,
            appended,
            record,
            role,
        }
    }
}

/// Splits a record's row into the produced size, if it has one, and the encoding of [`Stored`].
pub(super) fn split_size(document: &[u8]) -> (Option<u64>, &[u8]) {
    let mut reader = Reader::new(document);
    match reader.byte() {
        Ok(SIZED) if let Ok(bytes) = reader.varint() => (Some(bytes), &document[reader.at()..]),
        Ok(_) | Err(_) => (None, document),
    }
}

impl Record {
    /// Returns the size of the key, the value and the headers.
    #[must_use]
    pub fn uncompressed_bytes(&self) -> u64 {
        let headers = self.headers.iter().flat_map(|(name, value)| value.iter().chain([name]));
        let parts = headers.chain(&self.key).chain(&self.value);
        parts.map(|part| part.len() as u64).sum()
    }
}

impl SizedRecord {
    /// Returns the record's part of [`Extent::bytes`].
    fn counted_bytes(&self) -> u64 {
        self.produced_bytes
            .unwrap_or_else(|| self.copied.record.uncompressed_bytes())
    }
}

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
        self.oldest.is_some_and(|(offset, _)| offset < self.start)
            || !catalog.is_topic_frozen(&topic.name) && self.exceeded_limit(topic, now).is_some()
    }

    /// Returns the option of `topic` by which the oldest record is due for deletion, if there is one.
    #[must_use]
    pub fn exceeded_limit(&self, topic: &Topic, now: TimeMs) -> Option<Config> {
        let (_, since) = self.oldest?;
        if topic
            .retention(Config::RETENTION_BYTES)
            .is_some_and(|bytes| self.bytes > bytes)
        {
            return Some(Config::RETENTION_BYTES);
        }
        let age_ms = topic.retention(Config::RETENTION_MS)?;
        (since.0.saturating_add(age_ms) <= now.0).then_some(Config::RETENTION_MS)
    }

    /// Returns whether the first uncompacted record is old enough to replace earlier records, and precedes every open
    /// transaction.
    pub(super) fn needs_compaction(&self, catalog: &Catalog, now: TimeMs, first_open: Option<Offset>) -> bool {
        self.dirty.is_some() && self.is_dirty_for(self.compaction_lag_ms(catalog), now, first_open)
    }

    fn compaction_lag_ms(&self, catalog: &Catalog) -> Option<u64> {
        self.topic(catalog)
            .filter(|topic| catalog.compacts_topic(&topic.name))?
            .compaction_lag_ms(catalog)
    }

    fn is_dirty_for(&self, lag: Option<u64>, now: TimeMs, first_open: Option<Offset>) -> bool {
        self.dirty.zip(lag).is_some_and(|((offset, appended), lag)| {
            appended.0.saturating_add(lag) <= now.0 && first_open.is_none_or(|first| offset < first)
        })
    }
}

/// Reads about `bytes_max` bytes of records from a compacted partition, starting at `from`. Returns at least one offset
/// if any exists. A marker or an aborted record is `None`.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn records(
    rows: &dyn StateRead,
    stream: &str,
    from: Offset,
    bytes_max: usize,
) -> Result<Vec<(Offset, Option<Record>)>, StateError> {
    let page = Page {
        bytes: bytes_max,
        ..Page::STEP
    };
    let records = with_visibility(rows, stream, stored(rows, stream, from, page)?)?;
    let visible =
        records.map(|(SizedRecord { copied, .. }, is_visible)| (copied.offset, is_visible.then_some(copied.record)));
    Ok(visible.collect())
}

/// Returns the records from `from` on.
pub(super) fn stored(
    rows: &dyn StateRead,
    stream: &str,
    from: Offset,
    page: Page,
) -> Result<Vec<SizedRecord>, StateError> {
    let (start, end) = (record_key(stream, from), Kind::Record.key(&[stream.as_bytes(), &[1]]));
    // The records of one reader share an allocation.
    let (mut documents, mut found) = (Vec::new(), Vec::new());
    rows.scan(KAFKA_TABLE, &start, Some(&end), false, &mut |key, row| {
        let (produced_bytes, document) = split_size(&row.document);
        documents.extend_from_slice(document);
        found.push((Offset(number_in(&key[end.len()..])), produced_bytes, documents.len()));
        found.len() < page.rows && documents.len() < page.bytes
    })?;
    let (mut reader, mut records) = (Reader::new(&documents), Vec::with_capacity(found.len()));
    for (offset, produced_bytes, end) in found {
        match Stored::decode(&mut reader) {
            Ok(stored) if reader.at() == end => records.push(SizedRecord {
                copied: stored.at(offset),
                produced_bytes,
            }),
            Ok(_) | Err(_) => {
                return Err(StateError::Damaged(format!(
                    "record {offset} of {stream} cannot be decoded"
                )));
            }
        }
    }
    Ok(records)
}

/// Pairs each record with whether consumers receive it. They do not receive markers and aborted records.
fn with_visibility(
    rows: &dyn StateRead,
    stream: &str,
    records: Vec<SizedRecord>,
) -> Result<impl Iterator<Item = (SizedRecord, bool)> + use<>, StateError> {
    let mut transactional = records
        .iter()
        .filter(|sized| sized.copied.role != TransactionRole::None);
    let aborted = match (transactional.next(), records.last()) {
        (Some(first), Some(last)) => aborted(rows, stream, first.copied.offset..Offset(last.copied.offset.0 + 1))?,
        (None, _) | (_, None) => Vec::new(),
    };
    Ok(records.into_iter().map(move |sized| {
        let stored = &sized.copied;
        let is_visible = match stored.role {
            TransactionRole::None => true,
            TransactionRole::Data { producer } => !aborted.iter().any(|it| it.contains(producer, stored.offset)),
            TransactionRole::Marker { .. } => false,
        };
        (sized, is_visible)
    }))
}

fn record_key(stream: &str, offset: Offset) -> Key {
    key_in(stream, Kind::Record, &offset.0.to_be_bytes())
}

impl ApplyContext<'_, '_> {
    /// `batch_bytes` is the size of the records' batch, as the producer sent it.
    pub(super) fn append_records(
        &mut self,
        topic: &Topic,
        stream: &str,
        records: Vec<Record>,
        role: TransactionRole,
        batch_bytes: Option<u64>,
    ) -> Result<Offset, OperationError> {
        if records.iter().any(|record| record.key.is_none()) {
            return Err(Code::INVALID_RECORD
                .with_reason("a record in a compacted topic must have a key")
                .into());
        }
        Ok(self.append_own(topic, stream, records, role, batch_bytes)?)
    }

    pub(super) fn append_marker_row(
        &mut self,
        topic: &Topic,
        stream: &str,
        role: TransactionRole,
    ) -> Result<(), StateError> {
        self.append_own(topic, stream, vec![Record::default()], role, None)
            .map(drop)
    }

    fn append_own(
        &mut self,
        topic: &Topic,
        stream: &str,
        records: Vec<Record>,
        role: TransactionRole,
        batch_bytes: Option<u64>,
    ) -> Result<Offset, StateError> {
        let base = self
            .machine
            .kafka
            .extents
            .get(stream)
            .map_or(Offset(0), |extent| extent.end);
        let (appended, end) = (self.machine.time(), Offset(base.0 + records.len() as u64));
        let mut sizes = batch_bytes.map(|bytes| {
            let uncompressed: Vec<u64> = records.iter().map(Record::uncompressed_bytes).collect();
            SizedRecord::divide(bytes, &uncompressed).into_iter()
        });
        let records = (base.0..).map(Offset).zip(records);
        let records = records.map(|(offset, record)| SizedRecord {
            copied: Stored::new(appended, record, role).at(offset),
            produced_bytes: sizes.as_mut().and_then(Iterator::next),
        });
        self.append_rows(topic, stream, records, end)?;
        Ok(base)
    }

    /// Appends records at their offsets, and advances the partition's end to `end`.
    pub(super) fn append_rows(
        &mut self,
        topic: &Topic,
        stream: &str,
        records: impl IntoIterator<Item = SizedRecord>,
        end: Offset,
    ) -> Result<(), StateError> {
        let mut extent = self.extent_for_append(topic, stream);
        let mut times = Vec::new();
        for sized in records {
            if (extent.end..end).contains(&sized.copied.offset) {
                times.push((sized.copied.offset, sized.copied.record.time));
                self.append_record(stream, &mut extent, sized)?;
            }
        }
        if self
            .machine
            .kafka
            .digests
            .get(stream)
            .is_some_and(|digest| digest.complete().is_some())
        {
            self.index_times(stream, times)?;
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

    fn append_record(&mut self, stream: &str, extent: &mut Extent, sized: SizedRecord) -> Result<(), StateError> {
        let stored = &sized.copied;
        let (offset, appended) = (stored.offset, stored.appended);
        let since = self.retention_start(appended, &stored.record);
        extent.oldest.get_or_insert((offset, since));
        extent.dirty.get_or_insert((offset, appended));
        extent.end = Offset(offset.0 + 1);
        self.track(stream, offset, stored.role)?;
        self.insert(stream, extent, sized)
    }

    fn insert(&mut self, stream: &str, extent: &mut Extent, sized: SizedRecord) -> Result<(), StateError> {
        extent.bytes = extent.bytes.saturating_add(sized.counted_bytes());
        let offset = sized.copied.offset;
        let row = self.record_row(sized);
        self.toggle_in_digest(stream, offset, &row.document);
        self.write_known(&record_key(stream, offset), Some(row), None)
    }

    fn record_row(&mut self, SizedRecord { copied, produced_bytes }: SizedRecord) -> Row {
        let stored = Stored::new(copied.appended, copied.record, copied.role);
        match produced_bytes {
            Some(bytes) => self.row_of(&((SIZED, bytes), stored)),
            None => self.row_of(&stored),
        }
    }

    /// Compacts one batch of the records before the offset `before` that are old enough.
    pub(super) fn compact(&mut self, stream: &str, before: Offset) -> Result<(), StateError> {
        let (catalog, now) = (self.machine.catalog.clone(), self.machine.time());
        let lag = self
            .machine
            .kafka
            .extents
            .get(stream)
            .and_then(|extent| extent.compaction_lag_ms(&catalog));
        let is_due = |offset, extent: &Extent| offset < before && extent.is_dirty_for(lag, now, None);
        let rows = if catalog.has(Feature::RecordSummaries) {
            STEP_RECORDS
        } else {
            Page::STEP.rows
        };
        self.compact_while(stream, Page { rows, ..Page::STEP }, is_due)
            .map(drop)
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
        let (first_open, rows) = (self.machine.kafka.first_open(stream), &*self.world.txn);
        for (sized, is_visible) in with_visibility(rows, stream, stored(rows, stream, from, page)?)? {
            let stored = &sized.copied;
            let (offset, appended) = (stored.offset, stored.appended);
            extent.dirty = Some((offset, appended));
            if !is_due(offset, &extent) || first_open.is_some_and(|first| first <= offset) {
                break;
            }
            (used.rows, used.bytes) = (used.rows + 1, used.bytes + stored.record.uncompressed_bytes() as usize);
            self.compact_record(stream, &mut extent, sized, is_visible)?;
            extent.dirty = Some((Offset(offset.0 + 1), appended));
        }
        self.save_cleaned(stream, extent).and(Ok(used))
    }

    fn compact_record(
        &mut self,
        stream: &str,
        extent: &mut Extent,
        mut sized: SizedRecord,
        is_visible: bool,
    ) -> Result<(), StateError> {
        let (offset, expires) = (sized.copied.offset, sized.copied.record.value.is_none());
        let key = self.newest_key(stream, &sized.copied.record)?;
        if let TransactionRole::Data { .. } = std::mem::replace(&mut sized.copied.role, TransactionRole::None) {
            self.remove(stream, extent, offset)?;
            if !is_visible {
                return Ok(());
            }
            self.insert(stream, extent, sized.clone())?;
        }
        if is_visible {
            if let Some(older) = self.get(&key)? {
                self.remove_replaced(stream, extent, older)?;
            }
            let summary = self.machine.catalog.has(Feature::RecordSummaries).then(|| {
                let bytes = sized.counted_bytes();
                RecordSummary::of(&record_key(stream, offset), offset, &self.record_row(sized), bytes)
            });
            self.put(&key, &Newest { offset, summary })?;
        }
        if expires {
            let topic = extent.topic(&self.machine.catalog);
            let ms = topic.and_then(|topic| topic.number(Config::TOMBSTONE_MS));
            let stream = stream.to_owned();
            self.expire_in(ms.unwrap_or(0), &Expiry::Tombstone { stream, offset })?;
        }
        Ok(())
    }

    /// Deletes at most one page of the oldest records that are due for deletion, and returns their number and size.
    pub(super) fn trim(&mut self, stream: &str, page: Page) -> Result<Page, StateError> {
        let mut used = Page::EMPTY;
        let is_due = |extent: &Extent| extent.needs_trim(&self.machine.catalog, self.machine.time());
        let Some(mut extent) = self.extent(stream).filter(is_due) else {
            return Ok(used);
        };
        let from = extent.oldest.map_or(extent.end, |(offset, _)| offset);
        for sized in stored(&*self.world.txn, stream, from, page)? {
            let CopiedRecord {
                offset,
                appended,
                record,
                ..
            } = sized.copied;
            extent.oldest = Some((offset, self.retention_start(appended, &record)));
            if !extent.needs_trim(&self.machine.catalog, self.machine.time()) {
                break;
            }
            self.remove(stream, &mut extent, offset)?;
            extent.start = extent.start.max(Offset(offset.0 + 1));
            (used.rows, used.bytes) = (used.rows + 1, used.bytes + record.uncompressed_bytes() as usize);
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
        if let Some(record) = self.remove_row(stream, extent, offset)? {
            let newest = self.newest_key(stream, &record)?;
            if self.get::<Newest>(&newest)?.is_some_and(|it| it.offset == offset) {
                self.delete(&newest)?;
            }
        }
        Ok(())
    }

    fn remove_replaced(
        &mut self,
        stream: &str,
        extent: &mut Extent,
        Newest { offset, summary }: Newest,
    ) -> Result<(), StateError> {
        let Some(summary) = summary else {
            return self.remove_row(stream, extent, offset).map(drop);
        };
        self.toggle_hash(stream, offset, summary.hash);
        extent.bytes = extent.bytes.saturating_sub(summary.bytes);
        self.write_known(&record_key(stream, offset), None, Some(summary.row()))
    }

    /// Deletes and returns a record, but leaves the row that refers to its key's newest offset.
    fn remove_row(&mut self, stream: &str, extent: &mut Extent, offset: Offset) -> Result<Option<Record>, StateError> {
        let key = record_key(stream, offset);
        let Some(row) = self.world.txn.get(KAFKA_TABLE, &key)? else {
            return Ok(None);
        };
        let (produced_bytes, document) = split_size(&row.document);
        let copied = decode::<Stored>(&key, document)?.at(offset);
        let sized = SizedRecord { copied, produced_bytes };
        self.toggle_in_digest(stream, offset, &row.document);
        extent.bytes = extent.bytes.saturating_sub(sized.counted_bytes());
        self.delete(&key).and(Ok(Some(sized.copied.record)))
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
            let first = stored(&*self.world.txn, stream, from, Page::ONE)?
                .pop()
                .map(|sized| sized.copied);
            extent.oldest = first.map(|first| (first.offset, self.retention_start(first.appended, &first.record)));
        }
        if let Some((from, _)) = extent.dirty {
            let first = stored(&*self.world.txn, stream, from, Page::ONE)?.pop();
            extent.dirty = first.map(|first| (first.copied.offset, first.copied.appended));
        }
        if extent.oldest.is_none() && extent.topic(&self.machine.catalog).is_none() {
            self.machine.kafka.extents.remove(stream);
            self.delete_digest(stream)?;
            return self.delete(&Kind::Extent.key(&[stream.as_bytes()]));
        }
        self.save_extent(stream, extent)
    }

    pub(super) fn save_extent(&mut self, stream: &str, extent: Extent) -> Result<(), StateError> {
        self.put(&Kind::Extent.key(&[stream.as_bytes()]), &extent)?;
        self.machine.kafka.extents.insert(stream.to_owned(), extent);
        self.machine.changed_partitions.insert(stream.to_owned());
        self.save_digest(stream)
    }
}
