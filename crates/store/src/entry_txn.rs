use bytes::Bytes;
use machine::{Event, EventView, Offset, Row, RowHash, StateError, StateRead, StateTxn, TableId, TimeMs};

use crate::limits::STREAM_BATCH_BYTES;
use crate::state::State;
use crate::streams::{self, Streams};

/// What one entry does to tables and streams. Rows are written at once; events wait until it is known that the entry was
/// applied, and at what time.
pub struct EntryTxn<'a> {
    state: &'a mut State,
    gathered: Vec<Gathered>,
    /// Producers' batches, each with its stream and first offset.
    batches: Vec<(String, Offset, Bytes)>,
    batch_bytes_max: usize,
}

/// Events of one stream that wait.
struct Gathered {
    stream: String,
    events: Vec<Waiting>,
    /// Keys and values, one after the other: events are many, and an allocation for each costs more than their bytes.
    bytes: Vec<u8>,
}

#[derive(Clone, Copy)]
struct Waiting {
    offset: Offset,
    time: TimeMs,
    /// Where its key begins in [`Gathered::bytes`]; its value follows.
    at: usize,
    key_bytes: Option<usize>,
    value_bytes: usize,
    version: u16,
}

impl<'a> EntryTxn<'a> {
    /// The next entry over these tables.
    #[must_use]
    pub fn new(state: &'a mut State) -> EntryTxn<'a> {
        EntryTxn {
            state,
            gathered: Vec::new(),
            batches: Vec::new(),
            batch_bytes_max: usize::MAX,
        }
    }

    /// Has a stream's events go on in a further batch after [`STREAM_BATCH_BYTES`], where level 1 writes one batch however large.
    pub fn split_batches(&mut self) {
        self.batch_bytes_max = STREAM_BATCH_BYTES;
    }

    /// Hands the events of an entry that was applied at `time` to their streams, which still have to be flushed.
    ///
    /// # Errors
    /// Those of [`Streams::append`].
    pub fn append_events(self, time: TimeMs, streams: &mut Streams) -> Result<(), streams::Error> {
        for gathered in self.gathered {
            let mut rest = &gathered.events[..];
            while let Some(first) = rest.first() {
                let count = rest.partition_point(|event| event.at - first.at < self.batch_bytes_max);
                streams.append_views(&gathered.stream, time, gathered.views(&rest[..count]))?;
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
    /// The events, each with its stream, in their order in each of those; they go nowhere else.
    pub fn into_events(self) -> impl Iterator<Item = (String, Event)> {
        self.gathered.into_iter().flat_map(|gathered| {
            let events: Vec<Event> = gathered.views(&gathered.events).map(|view| view.to_event()).collect();
            events.into_iter().map(move |event| (gathered.stream.clone(), event))
        })
    }
}

impl Gathered {
    fn add(&mut self, event: EventView<'_>) {
        self.events.push(Waiting {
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

    fn views<'g>(&'g self, events: &'g [Waiting]) -> impl Iterator<Item = EventView<'g>> + Clone {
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
        self.state.replace(table, key, row)
    }

    fn emit_batch(&mut self, stream: &str, base: Offset, batch: Bytes) {
        self.batches.push((stream.to_owned(), base, batch));
    }

    fn emit(&mut self, stream: &str, event: EventView<'_>) {
        let known = self.gathered.iter().position(|gathered| gathered.stream == stream);
        let at = known.unwrap_or_else(|| {
            self.gathered.push(Gathered {
                stream: stream.to_owned(),
                events: Vec::new(),
                bytes: Vec::new(),
            });
            self.gathered.len() - 1
        });
        self.gathered[at].add(event);
    }
}
