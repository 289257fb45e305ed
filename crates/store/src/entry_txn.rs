use bytes::Bytes;
use machine::{Event, EventView, Offset, Row, RowHash, RowSummary, StateError, StateRead, StateTxn, TableId, TimeMs};

use crate::limits::STREAM_BATCH_BYTES;
use crate::state::State;
use crate::streams::{self, Streams};

/// The transaction of one entry on tables and streams. Rows are written immediately. Events are buffered until the
/// entry has been applied and its time is known.
pub struct EntryTxn<'a> {
    state: &'a mut State,
    buffers: Vec<EventBuffer>,
    /// The batches of Kafka producers, each with its stream and base offset.
    batches: Vec<(String, Offset, Bytes)>,
    batch_bytes_max: usize,
    defers_reads: bool,
}

/// The buffered events of one stream.
struct EventBuffer {
    stream: String,
    events: Vec<BufferedEvent>,
    /// The concatenated keys and values. Events are numerous and small, so an allocation for each would cost more than
    /// copying its bytes.
    bytes: Vec<u8>,
}

#[derive(Clone, Copy)]
struct BufferedEvent {
    offset: Offset,
    time: TimeMs,
    /// The offset of the event's key in [`EventBuffer::bytes`]. The value follows the key.
    at: usize,
    key_bytes: Option<usize>,
    value_bytes: usize,
    version: u16,
}

impl<'a> EntryTxn<'a> {
    /// Starts the transaction of the next entry.
    #[must_use]
    pub fn new(state: &'a mut State) -> EntryTxn<'a> {
        EntryTxn {
            state,
            buffers: Vec::new(),
            batches: Vec::new(),
            batch_bytes_max: usize::MAX,
            defers_reads: false,
        }
    }

    /// Stops reading replaced rows from the disk. The caller must subtract [`State::correction`] from the state machine's digest.
    pub fn defer_reads(&mut self) {
        self.defers_reads = true;
    }

    /// Splits a stream's events into batches of about [`STREAM_BATCH_BYTES`]. Level 1 writes a single batch, regardless
    /// of its size.
    pub fn split_batches(&mut self) {
        self.batch_bytes_max = STREAM_BATCH_BYTES;
    }

    /// Appends the events of an entry that was applied at `time` to their streams. The caller must still flush the
    /// streams.
    ///
    /// # Errors
    /// See [`Streams::append`].
    pub fn append_events(self, time: TimeMs, streams: &mut Streams) -> Result<(), streams::Error> {
        for buffer in self.buffers {
            let mut rest = &buffer.events[..];
            while let Some(first) = rest.first() {
                let count = rest.partition_point(|event| event.at - first.at < self.batch_bytes_max);
                streams.append_views(&buffer.stream, time, buffer.views(&rest[..count]))?;
                rest = &rest[count..];
            }
        }
        for (stream, base, batch) in self.batches {
            streams.append_batch(&stream, base, batch.into())?;
        }
        Ok(())
    }
}

impl EntryTxn<'_> {
    /// Returns the events with their stream names instead of appending them. The order within each stream is preserved.
    pub fn into_events(self) -> impl Iterator<Item = (String, Event)> {
        self.buffers.into_iter().flat_map(|buffer| {
            let events: Vec<Event> = buffer.views(&buffer.events).map(|view| view.to_event()).collect();
            events.into_iter().map(move |event| (buffer.stream.clone(), event))
        })
    }
}

impl EventBuffer {
    fn add(&mut self, event: EventView<'_>) {
        debug_assert!(
            self.events
                .last()
                .is_none_or(|last| last.offset.0 + 1 == event.offset.0),
            "an entry's events have consecutive offsets in each stream"
        );
        self.events.push(BufferedEvent {
            offset: event.offset,
            time: event.time,
            at: self.bytes.len(),
            key_bytes: event.key.map(<[u8]>::len),
            value_bytes: event.value.len(),
            version: event.version,
        });
        self.bytes.extend_from_slice(event.key.unwrap_or_default());
        self.bytes.extend_from_slice(event.value);
    }

    fn views<'g>(&'g self, events: &'g [BufferedEvent]) -> impl Iterator<Item = EventView<'g>> + Clone {
        events.iter().map(|event| {
            let value = event.at + event.key_bytes.unwrap_or(0);
            EventView {
                offset: event.offset,
                time: event.time,
                key: event.key_bytes.map(|_| &self.bytes[event.at..value]),
                value: &self.bytes[value..value + event.value_bytes],
                version: event.version,
            }
        })
    }
}

impl StateRead for EntryTxn<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.state.scan(table, start, end, reverse, visit)
    }
}

impl StateTxn for EntryTxn<'_> {
    fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        self.state.put(table, key, row);
    }

    fn delete(&mut self, table: TableId, key: &[u8]) {
        self.state.delete(table, key);
    }

    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
    ) -> Result<Option<RowHash>, StateError> {
        if self.defers_reads {
            return Ok(self.state.replace_deferring(table, key, row));
        }
        self.state.replace(table, key, row)
    }

    fn replace_known(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
        before: Option<RowSummary>,
    ) -> Result<Option<RowHash>, StateError> {
        Ok(self.state.replace_known(table, key, row, before))
    }

    fn emit_batch(&mut self, stream: &str, base: Offset, batch: Bytes) {
        debug_assert!(
            self.batches
                .last()
                .is_none_or(|(name, last, _)| name.as_str() != stream || *last <= base),
            "a partition's batches are emitted in offset order"
        );
        self.batches.push((stream.to_owned(), base, batch));
    }

    fn emit(&mut self, stream: &str, event: EventView<'_>) {
        let known = self.buffers.iter().position(|buffer| buffer.stream == stream);
        let at = known.unwrap_or_else(|| {
            self.buffers.push(EventBuffer {
                stream: stream.to_owned(),
                events: Vec::new(),
                bytes: Vec::new(),
            });
            self.buffers.len() - 1
        });
        self.buffers[at].add(event);
    }
}
