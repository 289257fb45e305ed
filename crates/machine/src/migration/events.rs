//! Appends events from the source cluster to local streams. Each event retains its offset and timestamp, so consumers
//! can continue from their positions.

use bytes::Bytes;

use super::settle;
use crate::apply::refusal::refused;
use crate::state::machine::{Machine, World};
use crate::{ChangeId, Decision, Index, Offset, TimeMs, record};

/// The progress of one stream in a migration. The copy resumes at the local stream's end offset.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamProgress {
    /// The source index up to which the stream is complete. `None` until the initial copy has finished.
    pub reached: Option<Index>,
    /// The number of events copied.
    pub imported: u64,
}
record!(StreamProgress { reached, imported });

/// An entry that imports the next batch of a stream's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportEvents {
    /// The migration.
    pub change: ChangeId,
    /// The stream's position in the plan.
    pub stream: u64,
    /// The offset at which the local stream must end. This makes an outdated batch from a former leader a no-op.
    ///
    /// If `events` is empty, the local stream may also end earlier. It then restarts at this offset, because the source
    /// has trimmed the events in between.
    pub from: Offset,
    /// The events, in offset order.
    pub events: Vec<ImportedEvent>,
    /// The source index up to which the stream is complete after this batch, if the initial copy has finished.
    pub reached: Option<Index>,
}
record!(ImportEvents {
    change,
    stream,
    from,
    events,
    reached
});

/// An event of the source cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedEvent {
    /// The log time of the event's entry in the source cluster.
    pub time: TimeMs,
    /// The key, if any.
    pub key: Option<Bytes>,
    pub value: Bytes,
    /// The event version.
    pub version: u16,
}
record!(ImportedEvent {
    time,
    key,
    value,
    version
});

impl Machine {
    /// Appends a batch of events, or rejects the entry.
    pub(crate) fn import_events(&mut self, index: Index, request: &ImportEvents, world: &mut World<'_>) -> Decision {
        let catalog = self.catalog.clone();
        let position = usize::try_from(request.stream).unwrap_or(usize::MAX);
        let migration = catalog.migrations().find(|(id, ..)| *id == request.change);
        let running = migration.filter(|(.., migration)| !migration.paused);
        let stream = running.and_then(|(.., migration)| migration.plan.streams.get(position));
        let end = |stream: &String| self.position.streams.get(stream).copied().unwrap_or_default();
        let begins = |end: Offset| end < request.from && request.events.is_empty();
        let fitting = stream.filter(|stream| end(stream) == request.from || begins(end(stream)));
        let Some(stream) = fitting else {
            let reason = format!(
                "the event batch for migration {} is stale: the migration has changed since the batch was proposed",
                request.change
            );
            return refused("no_filling", reason);
        };
        if end(stream) != request.from {
            self.position.streams.insert(stream.clone(), request.from);
            self.stream_starts_mut().insert(stream.clone(), request.from);
        }
        self.trail.clear();
        for event in &request.events {
            self.emit_at(
                event.time,
                stream,
                event.key.as_deref(),
                &event.value,
                event.version,
                world.txn,
            );
        }
        self.position.digest.chain(&self.trail);
        let at = (index, self.position.time);
        let catalog = self.catalog_mut();
        if let Some(migration) = catalog.migration_mut(request.change) {
            migration.source_error.clear();
            if let Some(one) = migration.streams.get_mut(position) {
                one.imported += request.events.len() as u64;
                one.reached = request.reached.or(one.reached);
            }
        }
        settle(catalog, request.change, at);
        Decision::Done { index }
    }
}
