//! Copies events from another cluster's streams. Every event keeps its offset, so the local stream must be a prefix of
//! the source stream.

use bytes::Bytes;
use client::Admin;
use client::wire::StreamRecord;
use machine::formats::ImportedFormats;
use machine::migration::model::journal::PageStatus;
use machine::{
    Body, Feature, ImportEvents, ImportedEvent, Index, Offset, PlanMigration, StreamStatus, TRANSFORM, TimeMs,
    TrimStreams,
};
use tracing::debug;

use super::{Copier, Job, Reader, describe_error};
use crate::limits::{ARRIVAL_BYTES, ARRIVAL_ROWS};
use crate::metrics::debug_log::CHANGE;
use crate::migration::{Error, formats};

impl Copier {
    /// Returns whether the source has not purged a migration's application up to entry `index`. A purge empties the
    /// streams too, but this cluster keeps its rows, and must keep their events.
    async fn is_unpurged(&self, source: &Admin, job: Job<'_>, index: Index) -> Result<bool, Error> {
        // The application may have been installed again, but its journal has not.
        match self.probe(source, job).await {
            Ok(Some(page)) => return Ok(page.status == PageStatus::Continuous),
            Ok(None) => {}
            Err(_) => return Ok(false),
        }
        let listed = source.apps().await.map_err(describe_error)?;
        let mut applications = listed.apps.iter().filter(|it| it.in_force.is_some());
        Ok(listed.index >= index.0 && applications.any(|it| it.name == job.migration.plan.application))
    }

    /// Fails if the source has been recovered or restored. Its streams then continue with other events, and a client
    /// reconnects without noticing that.
    async fn require_same_history(&self, source: &Admin, job: Job<'_>) -> Result<(), Error> {
        // The takeover notices a change after the fence, and another request would lengthen its pause.
        let Some(state) = job.replication.filter(|_| job.fence.is_none()) else {
            return Ok(());
        };
        let history = match self.probe(source, job).await? {
            Some(page) => page.next.history,
            None => source.journals().await?.history,
        };
        if history != state.options.source_history {
            return Err(Error::Blocked(machine::migration::RECOVERED_SOURCE.to_owned()));
        }
        Ok(())
    }

    /// Installs the application that runs the downcasts in `formats`, if it is missing. Returns whether that is in progress.
    async fn awaits_interpreter(
        &self,
        job: Job<'_>,
        reader: &mut Reader,
        formats: Option<&ImportedFormats>,
    ) -> Result<bool, Error> {
        let mut ranges = formats.into_iter().flat_map(|formats| &formats.ranges);
        if job.catalog.active_version(TRANSFORM).is_some() || ranges.all(|range| range.chains.is_empty()) {
            return Ok(false);
        }
        reader.installer.is_pending(&*self.commands, job.catalog).await
    }

    /// Copies the next events of the first stream that has any, in round-robin order. Returns the number of events.
    pub(super) async fn copy_events(&self, job: Job<'_>, reader: &mut Reader) -> Result<usize, Error> {
        let source = self.connect_source(job.migration, reader).await?;
        let requested_at = self.watch.now();
        let listed = source.streams().await.map_err(describe_error)?;
        let (as_of, own) = (Index(listed.index), self.streams.streams());
        let streams = job.migration.plan.streams.iter().zip(&job.migration.streams);
        let streams: Vec<_> = streams.enumerate().collect();
        let turn = (reader.turn + 1) % streams.len().max(1);
        let in_turn = streams[turn..].iter().chain(&streams[..turn]);
        for (position, (name, progress)) in in_turn.copied() {
            let local = own.get(name).copied().unwrap_or_default();
            let known = listed.streams.iter().find(|known| known.name == *name);
            let (start, end) = known.map_or((0, 0), |known| (known.start, known.end));
            // Until its first batch, the local stream may not be a copy.
            let is_copy = progress.reached.is_some() || progress.imported > 0;
            if is_copy && local.start.0 < start.min(local.end.0) && self.is_unpurged(&source, job, as_of).await? {
                self.require_same_history(&source, job).await?;
                let starts = [(name.clone(), Offset(start).min(local.end))].into_iter().collect();
                self.propose_batch(Body::TrimStreams(TrimStreams { starts })).await;
            }
            let is_caught_up = local.end.0 == end;
            let record_lag = || {
                self.lags
                    .record(job.id, job.migration.tables.len() + position, requested_at)
            };
            if is_caught_up {
                record_lag();
            }
            // If there are no new events, an entry is needed only to record that the stream has caught up for the first
            // time or has reached the fence.
            if is_caught_up && progress.reached.is_some() && progress.reached >= job.fence {
                continue;
            }
            // A migration that replicates back from a successor continues the same stream, so it needs no check.
            // Otherwise each reader checks again, because the operator may have accepted a recovered source.
            let is_trimmed = progress.imported > 0 && local.end.0 < start;
            if job.migration.plan.since.is_none() && !is_trimmed && reader.checked_streams.insert(position) {
                self.check_prefix(&source, name, local, known).await?;
            }
            let (from, events) = match local.end.0 {
                // The source trimmed the events from `own` to `start` before they were copied.
                own if own < start => (start, Vec::new()),
                from if is_caught_up => (from, Vec::new()),
                from => (from, read(&source, name, from).await?),
            };
            let formats = read_formats(&source, job, name, from).await?;
            if self.awaits_interpreter(job, reader, formats.as_ref()).await? {
                continue;
            }
            if !is_caught_up {
                self.require_same_history(&source, job).await?;
            }
            let reached = (from + events.len() as u64 >= end).then_some(as_of);
            let count = events.len();
            debug!(target: CHANGE, change = %job.id, stream = name, from, count, "proposing copied events");
            reader.turn = position;
            let batch = ImportEvents {
                change: job.id,
                stream: position as u64,
                from: Offset(from),
                events,
                reached,
            };
            if self.propose_batch(entry_of(batch, formats)).await && reached.is_some() {
                record_lag();
            }
            return Ok(count.max(1));
        }
        Ok(0)
    }

    /// Verifies that the local stream is a prefix of the source stream, by comparing its last event.
    async fn check_prefix(
        &self,
        source: &Admin,
        name: &str,
        own: StreamStatus,
        known: Option<&StreamRecord>,
    ) -> Result<(), Error> {
        let Offset(end) = own.end;
        if end == 0 {
            return Ok(());
        }
        let other = || {
            Error::Blocked(format!(
                "stream {name} has different events in the two clusters: it can be copied only into an empty stream \
                 or an earlier copy of itself"
            ))
        };
        let known = known.filter(|known| end <= known.end).ok_or_else(other)?;
        if own.start == own.end {
            return Ok(());
        }
        if end < known.start {
            return Err(Error::Blocked(format!(
                "stream {name} ends at {end} in this cluster but starts at {} at the source: the events in between \
                 were trimmed before they were copied; to discard the local events too, run `seachange stream trim \
                 {name} --before {end}`",
                known.start
            )));
        }
        let last = Offset(end - 1);
        if end == known.start || last < own.start {
            return Ok(());
        }
        let page = self.streams.events(name.to_owned(), last, 1, None).await?;
        let same = source
            .events(name, last.0, false)
            .next()
            .await
            .map_err(describe_error)?;
        let is_same = page.events.first().zip(same).is_some_and(|(own, theirs)| {
            (own.time.0, &own.key, &own.value) == (theirs.time_ms, &theirs.key, &theirs.value)
        });
        is_same.then_some(()).ok_or_else(other)
    }
}

fn entry_of(batch: ImportEvents, formats: Option<ImportedFormats>) -> Body {
    match formats {
        Some(formats) => Body::ImportFormattedEvents((batch, formats)),
        None => Body::ImportEvents(batch),
    }
}

/// Reads the formats for a batch at `from`. This must follow the read of the events, so that the formats cover them.
async fn read_formats(source: &Admin, job: Job<'_>, name: &str, from: u64) -> Result<Option<ImportedFormats>, Error> {
    let is_implicit = PlanMigration::implicit_streams(&job.migration.plan.application)
        .into_iter()
        .any(|it| it == name);
    if is_implicit || !job.catalog.has(Feature::StreamFormats) {
        return Ok(None);
    }
    let mut formats = formats::read(source, name).await.map_err(describe_error)?;
    // A successor without formats must not replace those of the events that this cluster emitted.
    if !formats.is_recorded && job.migration.plan.since.is_some() {
        formats
            .imported
            .ranges
            .iter_mut()
            .for_each(|range| range.start = Offset(from));
    }
    Ok(Some(formats.imported))
}

/// Reads one batch of events, starting at offset `from`.
async fn read(source: &Admin, name: &str, from: u64) -> Result<Vec<ImportedEvent>, Error> {
    let mut reading = source.events(name, from, false);
    let (mut events, mut bytes) = (Vec::new(), 0);
    while events.len() < ARRIVAL_ROWS && bytes < ARRIVAL_BYTES {
        let Some(event) = reading.next().await.map_err(describe_error)? else {
            break;
        };
        bytes += event.value.len() + event.key.as_ref().map_or(0, Bytes::len);
        events.push(ImportedEvent {
            time: TimeMs(event.time_ms),
            key: event.key,
            value: event.value,
            version: event.version,
        });
    }
    Ok(events)
}
