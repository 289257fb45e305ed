//! Serves the pages that the target cluster of a verified migration reads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::digests::ScanBudget;
use super::load_remainders;
use crate::command::buffer::{RowId, attempt, has_holds};
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::log::codec::Codec;
use crate::migration::model::journal::{
    JournalCursor, JournalPosition, JournalReader, JournalRecord, PageRequest, PageStatus, RequestedTable, RowImage,
    RowRemainders, RowsDigest, SourceChange, SourcePage, SourceRow, SourceTable, journal_of,
};
use crate::state::machine::Machine;
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::rows::{TOTALS, Totals};
use crate::tables::model::timers::holds::Scope;
use crate::{
    Applications, Catalog, Event, Feature, Index, Misuse, Offset, ReadError, Row, Shape, StateError, StateRead, TIMERS,
    TableId, TimeMs, limits,
};

/// An upper bound for the encoded size of a row or a change, excluding its key and documents.
const ROW_OVERHEAD_BYTES: usize = 96;

/// The maximum size of a page's changes. The rest of the reader's log entry is for the request and the table states.
const CHANGES_BYTES_MAX: usize = limits::ENTRY_BYTES_MAX - (512 << 10);

/// A page whose tables have been read, and whose changes are still to be read from the journal's stream.
#[derive(Debug)]
pub struct PendingPage {
    catalog: Arc<Catalog>,
    application: String,
    page: SourcePage,
    /// The journal's end offset at the page's index.
    end: Offset,
    /// The requested tables that exist, in the request's order. A request may name a table more than once.
    tables: Vec<PageTable>,
}

/// A requested table.
#[derive(Debug)]
struct PageTable {
    id: TableId,
    position: usize,
    name: String,
    /// The shape in which rows are sent.
    shape: Shape,
    /// The shape in which the active version reads them.
    active: Shape,
    /// The scanned rows, in their stored shape.
    scanned: Vec<ScannedRow>,
}

type ScannedRow = (Bytes, RowImage, RowRemainders);

/// The code that converts a page's rows.
struct Converter<'a> {
    tables: &'a Tables<'a>,
    applications: &'a mut dyn Applications,
    index: Index,
}

impl Machine {
    /// Reads the state of the requested tables, as of the applied index. [`PendingPage::finish`] completes the page.
    ///
    /// # Errors
    /// Fails if the application is not active, or if the state cannot be read.
    pub fn source_page(
        &self,
        application: &str,
        request: &PageRequest,
        state: &dyn StateRead,
    ) -> Result<PendingPage, ReadError> {
        let Some(tables) = Tables::of(&self.catalog, application) else {
            return Err(self.catalog.inactive_read_error(application));
        };
        let journal = self.catalog.journals.get(application);
        let reader = journal.and_then(|journal| journal.readers.get(&request.reader));
        let (status, next) = self.start_of_page(application, reader, request.from);
        let mut pending = PendingPage {
            catalog: self.catalog.clone(),
            application: application.to_owned(),
            page: SourcePage {
                cluster: self.catalog.cluster.id,
                index: self.applied(),
                version: tables.version.manifest.version,
                status,
                changes: Vec::new(),
                partial_entry: None,
                next,
                is_current: false,
                tables: Vec::new(),
            },
            end: self.journal_end(application),
            tables: Vec::new(),
        };
        let at_switch = reader.and_then(|reader| Some((reader.since, reader.at_switch.as_ref()?)));
        let at_switch = at_switch.filter(|_| request.from == JournalPosition::Switch);
        self.read_tables(&tables, request, at_switch, state, &mut pending)
            .map_err(|error| ReadError::Unavailable(error.to_string()))?;
        Ok(pending)
    }

    /// Returns whether the journal continues at `from`, and the position at which the page starts.
    fn start_of_page(
        &self,
        application: &str,
        reader: Option<&JournalReader>,
        from: JournalPosition,
    ) -> (PageStatus, JournalCursor) {
        let end = JournalCursor {
            history: self.catalog.history().map_or(0, |history| history.0),
            since: reader.map_or(Index(0), |reader| reader.since),
            offset: self.journal_end(application),
        };
        let Some(reader) = reader else {
            return (PageStatus::UnknownReader, end);
        };
        let offset = match from {
            JournalPosition::End => Some(end.offset),
            JournalPosition::Switch => reader.at_switch.as_ref().map(|_| reader.offset),
            JournalPosition::After { cursor } => {
                ((cursor.history, cursor.since) == (end.history, end.since)).then_some(cursor.offset)
            }
        };
        let start = self.starts.get(&journal_of(application)).copied().unwrap_or_default();
        match offset.filter(|offset| (start..=end.offset).contains(offset)) {
            Some(offset) => (PageStatus::Continuous, JournalCursor { offset, ..end }),
            None => (PageStatus::Gap, end),
        }
    }

    fn read_tables(
        &self,
        tables: &Tables<'_>,
        request: &PageRequest,
        at_switch: Option<(Index, &BTreeMap<String, RowsDigest>)>,
        state: &dyn StateRead,
        pending: &mut PendingPage,
    ) -> Result<(), StateError> {
        let application = &tables.version.manifest.application;
        // While expiry times are being recomputed, the stored ones are not final, so no digest may confirm them.
        let is_settled = !has_holds(&self.catalog, application) || !is_recomputing(tables, state)?;
        let mut budget = ScanBudget {
            rows: usize::try_from(request.rows_max)
                .map_or(limits::SCAN_ROWS_MAX, |rows| rows.min(limits::SCAN_ROWS_MAX)),
            bytes: limits::SOURCE_PAGE_BYTES,
        };
        let mut scans = request
            .tables
            .iter()
            .filter(|table| table.scan_after.is_some() && table.name != TIMERS)
            .count();
        for (position, wanted) in request.tables.iter().enumerate() {
            if wanted.name == TIMERS && self.catalog.has(Feature::JournaledTimers) {
                self.read_schedule(wanted, position, state, pending)?;
                continue;
            }
            let found = tables.id(&wanted.name).zip(tables.version.manifest.table(&wanted.name));
            let Some((id, spec)) = found else {
                pending.page.tables.push(None);
                continue;
            };
            let since = self.tracking.digests.get(&id).map_or(Index(0), |tracked| tracked.since);
            let at_switch = at_switch.filter(|(switched, _)| since <= *switched);
            let shape = spec.shape.min(wanted.shape_max.unwrap_or(spec.shape));
            let mut table = SourceTable {
                since,
                shape,
                digest: self.table_digest(id).filter(|_| is_settled),
                digest_at_switch: at_switch.and_then(|(_, digests)| digests.get(&wanted.name).copied()),
                rows: Vec::new(),
                is_scanned: false,
            };
            let mut scanned = Vec::new();
            if let (Some(after), PageStatus::Continuous) = (&wanted.scan_after, pending.page.status) {
                // Each scan gets an equal part of what the earlier ones have left.
                let (rows, bytes) = (budget.rows.div_ceil(scans), budget.bytes.div_ceil(scans));
                let (images, is_scanned) =
                    self.scan_images(state, application, id, after, &mut ScanBudget { rows, bytes })?;
                let used = images.iter().map(|(key, image)| key.len() + image.document.len());
                budget.bytes = budget.bytes.saturating_sub(used.sum());
                budget.rows -= images.len();
                scans -= 1;
                let count = images.len();
                let stores = self.catalog.stores(application);
                scanned = with_remainders(state, stores, id, [shape, spec.shape], images, bytes)?;
                table.is_scanned = is_scanned && scanned.len() == count;
            }
            pending.page.tables.push(Some(table));
            let name = wanted.name.clone();
            pending.tables.push(PageTable {
                id,
                position,
                name,
                shape,
                active: spec.shape,
                scanned,
            });
        }
        Ok(())
    }

    /// Adds the application's timers and calls to a page, as if they were the rows of a table.
    fn read_schedule(
        &self,
        wanted: &RequestedTable,
        position: usize,
        state: &dyn StateRead,
        pending: &mut PendingPage,
    ) -> Result<(), StateError> {
        let (mut scanned, mut bytes, mut is_scanned) = (Vec::new(), 0, false);
        let after = wanted
            .scan_after
            .as_ref()
            .filter(|key| key.len() <= 2 * limits::KEY_BYTES_MAX);
        if let (Some(after), PageStatus::Continuous) = (after, pending.page.status) {
            let applications = [pending.application.clone()].into();
            is_scanned = self.scan_schedules(state, &applications, after, &mut |key, value| {
                bytes += key.len() + value.len() + ROW_OVERHEAD_BYTES;
                let image = super::image_of_item(Bytes::copy_from_slice(value));
                scanned.push((Bytes::copy_from_slice(key), image, RowRemainders::new()));
                bytes < limits::SOURCE_PAGE_BYTES / 4
            })?;
        }
        pending.page.tables.push(Some(SourceTable {
            since: Index(0),
            shape: Shape(0),
            digest: None,
            digest_at_switch: None,
            rows: Vec::new(),
            is_scanned,
        }));
        pending.tables.push(PageTable {
            id: crate::tables::model::timers::TIMER_TABLE,
            position,
            name: wanted.name.clone(),
            shape: Shape(0),
            active: Shape(0),
            scanned,
        });
        Ok(())
    }
}

/// Adds the remainders of the rows that must be converted to any of `shapes`. The row with which they exceed
/// `bytes_max` is the last one.
fn with_remainders(
    state: &dyn StateRead,
    stores: &[Store],
    table: TableId,
    shapes: [Shape; 2],
    images: Vec<(Bytes, RowImage)>,
    bytes_max: usize,
) -> Result<Vec<ScannedRow>, StateError> {
    let (mut rows, mut bytes) = (Vec::with_capacity(images.len()), 0);
    for (key, image) in images {
        let remainders = if shapes == [image.shape; 2] {
            RowRemainders::new()
        } else {
            load_remainders(state, stores, table, &key)?
        };
        bytes += remainders.values().map(Bytes::len).sum::<usize>();
        rows.push((key, image, remainders));
        if bytes > bytes_max {
            break;
        }
    }
    Ok(rows)
}

/// Returns whether the expiry times in a table of the active version are being recomputed. The hold of a dropped
/// collection does not count, because it lasts until the collection is created again or purged.
fn is_recomputing(tables: &Tables<'_>, state: &dyn StateRead) -> Result<bool, StateError> {
    if Scope::Files.load(state)?.is_none() {
        return Ok(false);
    }
    for table in &tables.version.manifest.tables {
        for scope in [Scope::Documents(&table.name), Scope::Versions(&table.name)] {
            if scope.load(state)?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl PendingPage {
    /// Returns the journal's stream, and the offsets of the events that the page needs in order to be current.
    #[must_use]
    pub fn events_needed(&self) -> (String, Range<Offset>) {
        (journal_of(&self.application), self.page.next.offset..self.end)
    }

    /// Completes the page. `events` are consecutive events from the start of [`PendingPage::events_needed`], or `None`
    /// if they have been trimmed in the meantime.
    ///
    /// # Errors
    /// Fails if an event cannot be decoded, or if the code that converts a shape is not available yet.
    pub fn finish(
        mut self,
        events: Option<&[Event]>,
        converter: &mut dyn Applications,
    ) -> Result<SourcePage, ReadError> {
        let catalog = self.catalog.clone();
        let Some(tables) = Tables::of(&catalog, &self.application) else {
            return Err(catalog.inactive_read_error(&self.application));
        };
        let mut converter = Converter {
            tables: &tables,
            applications: converter,
            index: self.page.index,
        };
        let mut bytes = 0;
        let filled = self.add_changes(events, &mut converter, &mut bytes);
        let filled = filled.and_then(|()| self.add_rows(&mut converter, &mut bytes));
        converter.applications.end_entry();
        filled.map(|()| self.page)
    }

    fn add_changes(
        &mut self,
        events: Option<&[Event]>,
        converter: &mut Converter<'_>,
        bytes: &mut usize,
    ) -> Result<(), ReadError> {
        let page = &mut self.page;
        let Some(events) = events else {
            (page.status, page.next.offset) = (PageStatus::Gap, self.end);
            return Ok(());
        };
        for event in events {
            if event.offset != page.next.offset || event.offset >= self.end || *bytes >= limits::SOURCE_PAGE_BYTES {
                break;
            }
            let record = JournalRecord::from_bytes(&event.value)
                .map_err(|error| ReadError::Damaged(format!("cannot decode a journal record: {error}")))?;
            let previous = (page.changes.len(), page.partial_entry);
            page.next.offset.0 += 1;
            page.partial_entry = (!record.is_last).then_some(record.index);
            let key = event.key.clone().unwrap_or_default();
            for table in self.tables.iter().filter(|table| table.id == record.table) {
                let mut send = |image: &Option<RowImage>, remainders: &RowRemainders, is_latest| {
                    let row = image
                        .clone()
                        .map(|image| table.row(converter, &key, (image, remainders), is_latest, bytes));
                    row.transpose()
                };
                let before = send(&record.before, &record.remainders.0, false)?;
                let has_expired = record.has_expired;
                let before = before.map(|row| SourceRow { has_expired, ..row });
                let after = send(&record.after, &record.remainders.1, true)?;
                *bytes += key.len() + ROW_OVERHEAD_BYTES;
                if *bytes > CHANGES_BYTES_MAX && previous.0 > 0 {
                    page.changes.truncate(previous.0);
                    (page.next.offset, page.partial_entry) = (event.offset, previous.1);
                    return Ok(());
                }
                // This requires a large row of a table that is requested several times. A scan sends its copies
                // separately.
                if *bytes > CHANGES_BYTES_MAX {
                    (page.changes, page.partial_entry) = (Vec::new(), None);
                    (page.status, page.next.offset) = (PageStatus::Gap, self.end);
                    return Ok(());
                }
                page.changes.push(SourceChange {
                    index: record.index,
                    command: record.command,
                    table: table.position as u64,
                    key: key.clone(),
                    before,
                    after,
                });
            }
        }
        page.is_current = page.status == PageStatus::Continuous && page.next.offset == self.end;
        Ok(())
    }

    fn add_rows(&mut self, converter: &mut Converter<'_>, bytes: &mut usize) -> Result<(), ReadError> {
        for table in &mut self.tables {
            let images = std::mem::take(&mut table.scanned);
            let Some(Some(sent)) = self.page.tables.get_mut(table.position) else {
                continue;
            };
            sent.is_scanned &= self.page.is_current;
            for (key, image, remainders) in images {
                if !self.page.is_current || *bytes >= limits::SOURCE_PAGE_BYTES {
                    sent.is_scanned = false;
                    break;
                }
                let row = table.row(converter, &key, (image, &remainders), true, bytes)?;
                *bytes += key.len() + ROW_OVERHEAD_BYTES;
                sent.rows.push((key, row));
            }
        }
        Ok(())
    }
}

impl PageTable {
    /// Converts a row to the shape in which it is sent, and adds the size of its values to `bytes`. The previous state of a
    /// changed row needs no later values.
    fn row(
        &self,
        converter: &mut Converter<'_>,
        key: &[u8],
        (image, remainders): (RowImage, &RowRemainders),
        is_latest: bool,
        bytes: &mut usize,
    ) -> Result<SourceRow, ReadError> {
        let (hash, later, has_expired) = (image.hash(key), None, None);
        let mut sent = SourceRow {
            image,
            hash,
            later,
            has_expired,
        };
        let has_later_shape = is_latest && self.active != self.shape;
        if sent.image.shape != self.shape || has_later_shape {
            let (state, applications) = (RemainderState(remainders), &mut *converter.applications);
            let mut path = WritePath::read_only(converter.tables, &state, applications, TimeMs(0), converter.index);
            let at = RowId::new(&self.name, self.id, key);
            let stored = Row::new(sent.image.shape, sent.image.document.clone());
            let converted = path
                .remainders
                .in_shape(&mut path.buffer, at, &stored, self.shape)
                .and_then(|document| {
                    if has_later_shape {
                        sent.later = attempt(path.remainders.later_values(
                            &mut path.buffer,
                            at,
                            &stored,
                            &Row::new(self.shape, document.clone()),
                        ))?;
                    }
                    Ok(document)
                });
            match converted {
                Ok(document) => (sent.image.document, sent.image.shape) = (document, self.shape),
                // The target reports the row, where an operator can skip it.
                Err(Misuse::Failed(_)) => {}
                Err(Misuse::Stop(stop)) => return Err(ReadError::Unavailable(stop.reason().to_owned())),
            }
        }
        *bytes += sent.image.document.len() + sent.later.as_ref().map_or(0, |later| later.to_bytes().len());
        Ok(sent)
    }
}

/// The state for the conversion of one row, in which each store has at most that row's remainder. The node's state
/// cannot be used, because it may have changed since the row was recorded.
struct RemainderState<'a>(&'a RowRemainders);

impl StateRead for RemainderState<'_> {
    fn get(&self, store: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let totals = Totals {
            records: 1,
            ..Totals::default()
        };
        Ok(self.0.get(&store).map(|record| {
            if key == TOTALS {
                Row::system(totals.to_bytes())
            } else {
                Row::system(record.clone())
            }
        }))
    }

    fn scan(
        &self,
        _: TableId,
        _: &[u8],
        _: Option<&[u8]>,
        _: bool,
        _: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        Ok(())
    }
}
