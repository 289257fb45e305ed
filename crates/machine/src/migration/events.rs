//! Appends events from the source cluster to local streams. Each event retains its offset and timestamp, so consumers
//! can continue from their positions.

use super::settle;
use crate::formats::ImportedFormats;
use crate::state::machine::{Machine, World};
use crate::{Decision, ImportEvents, Index, Offset, refused};

impl Machine {
    /// Appends a batch of events together with their formats, or rejects the entry.
    pub(crate) fn import_formatted_events(
        &mut self,
        index: Index,
        (events, formats): (ImportEvents, ImportedFormats),
        world: &mut World<'_>,
    ) -> Decision {
        let position = usize::try_from(events.stream).unwrap_or(usize::MAX);
        let migration = self.catalog.running_migration(events.change);
        let stream = migration.and_then(|it| it.plan.streams.get(position)).cloned();
        let decision = self.import_events(index, &events, world);
        if let (Decision::Done { .. }, Some(stream)) = (&decision, stream) {
            self.import_formats(&stream, formats);
        }
        decision
    }

    /// Appends a batch of events, or rejects the entry.
    pub(crate) fn import_events(&mut self, index: Index, request: &ImportEvents, world: &mut World<'_>) -> Decision {
        let catalog = self.catalog.clone();
        let position = usize::try_from(request.stream).unwrap_or(usize::MAX);
        let running = catalog
            .running_migration(request.change)
            .filter(|migration| !migration.paused);
        let stream = running.and_then(|migration| migration.plan.streams.get(position));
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
            self.set_stream_start(stream.clone(), request.from);
        }
        self.trail.clear();
        for event in &request.events {
            let key = event.key.as_deref();
            self.emit_at(event.time, stream, key, &event.value, event.version, world.txn);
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
