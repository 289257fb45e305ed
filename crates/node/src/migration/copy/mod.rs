//! Copies tables and streams from other clusters. The leader reads them in batches and writes each batch to the log
//! with its position, so the next leader resumes without gaps or duplicates.

mod events;
mod lag;
mod pages;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, RowChangesParameters};
use client::{Admin, RowChanges};
use environment::Instant;
use machine::migration::model::replication::Replication;
use machine::{
    Body, Catalog, ChangeId, Commands, ControlMigration, Decision, ImportRows, ImportedRow, Index, Migration,
    MigrationTable, Shape, Streams, TableProgress, TimeMs,
};
use tracing::{debug, info, warn};

use super::Error;
use super::remote::RemoteClusters;
use crate::background::StateWatch;
use crate::limits::{
    ARRIVAL_BYTES, ARRIVAL_ROWS, ARRIVAL_ROWS_UNSERVED, EXECUTOR_INTERVAL, MIGRATION_FOLLOW_PAUSE,
    MIGRATION_RETRY_PAUSE,
};
use crate::metrics::debug_log::CHANGE;

pub use lag::Lags;
use pages::{Fetched, Followed};

/// The readers, by migration and table position. The position after the last table is the reader for all streams.
type Readers = BTreeMap<(ChangeId, usize), Reader>;

/// The position of the reader that reads all tables of a verified migration.
const PAGES: usize = usize::MAX;

/// Read state for one table of the source cluster, for its journal, or for all of its streams.
#[derive(Default)]
struct Reader {
    /// A client for the source cluster, set once its id has been verified.
    source: Option<Admin>,
    /// The open feed, or `None` if a new request is needed.
    changes: Option<RowChanges>,
    /// The cursor after the last record that was read.
    cursor: String,
    /// A batch that was prefetched while the previous batch was being proposed, with the cursor at which it starts.
    prefetched: Option<(String, Result<Batch, Error>)>,
    /// A page of the journal that was prefetched while the previous page was being proposed.
    next_page: Option<Fetched>,
    /// Earliest time at which a page without news is proposed, to refresh the verdict.
    verdict_due: Instant,
    /// Earliest time at which the source's application is compared again.
    survey_due: Instant,
    /// The fence that was known when the feed was requested. No writes follow the fence, so the end of that response is
    /// final.
    fence: Option<Index>,
    /// Time at which the feed was requested.
    requested_at: Instant,
    /// Earliest time of the next read.
    due: Instant,
    /// Position of the stream that was read last, for round-robin scheduling.
    turn: usize,
    /// The positions of the streams whose local events have been compared with the source's.
    checked_streams: BTreeSet<usize>,
    /// Provides the interpreter for the downcasts of copied events.
    installer: super::transform::Installer,
    /// Whether the log may record a problem that a successful read must clear.
    has_error: bool,
}

/// The rows of one read from the source.
#[derive(Default)]
struct Batch {
    rows: Vec<ImportedRow>,
    next: String,
    reached: Option<Index>,
    /// Whether this batch reaches the end of the data that existed when the feed was requested.
    is_last: bool,
}

/// A migration, with the index of the source cluster's fence if it is fenced.
#[derive(Clone, Copy)]
struct Job<'m> {
    id: ChangeId,
    catalog: &'m Catalog,
    migration: &'m Migration,
    /// The additional state of a verified migration.
    replication: Option<&'m Replication>,
    fence: Option<Index>,
}

/// The leader's task that copies tables and streams.
#[derive(Clone)]
pub struct Copier {
    pub watch: StateWatch,
    pub remote: RemoteClusters,
    pub commands: Arc<dyn Commands>,
    pub streams: Arc<dyn Streams>,
    pub lags: Arc<Lags>,
}

impl Copier {
    pub async fn run(mut self) {
        let (mut readers, mut followed) = (Readers::new(), Followed::new());
        let mut pause = MIGRATION_FOLLOW_PAUSE;
        while self.watch.changed_within(pause).await {
            while !self.watch.is_stopping() && self.copy_next(&mut readers, &mut followed).await {}
            let now = self.watch.now();
            let waiting = readers.values().filter(|reader| reader.due > now);
            pause = waiting
                .map(|reader| reader.due - now)
                .fold(MIGRATION_FOLLOW_PAUSE, Duration::min);
        }
    }

    /// Copies one batch for each reader that is due. Returns false if there was nothing to copy.
    async fn copy_next(&self, readers: &mut Readers, followed: &mut Followed) -> bool {
        self.remove_readers(&self.watch.catalog(), followed).await;
        let (catalog, now) = (self.watch.catalog(), self.watch.now());
        readers.retain(|(id, _), _| catalog.migrations().any(|(running, ..)| running == *id));
        let mut reads = Vec::new();
        for (id, _, migration) in catalog
            .migrations()
            .filter(|(.., migration)| !migration.paused && !migration.plan.from.is_empty())
            // Another task copies Kafka topics.
            .filter(|(.., migration)| !migration.plan.is_for_topics())
        {
            let job = Job {
                id,
                catalog: &catalog,
                migration,
                replication: catalog.replications.get(&id),
                fence: self.lags.fence_of(&catalog, migration),
            };
            let due = |position| {
                readers
                    .get(&(id, position))
                    .map_or(Instant::default(), |reader| reader.due)
            };
            // A problem that an earlier leader recorded is cleared by the first successful read.
            let new_reader = || Reader {
                has_error: !migration.source_error.is_empty(),
                ..Reader::default()
            };
            for position in job.next(due, now) {
                reads.push((
                    job,
                    position,
                    readers.remove(&(id, position)).unwrap_or_else(new_reader),
                ));
            }
        }
        // Each reader has its own cursor in the log, so the readers can run concurrently.
        let reads = reads.into_iter().map(|(job, position, mut reader)| async move {
            let copied = match job.replication {
                Some(state) if position == PAGES => self.copy_page(job, state, &mut reader).await,
                _ if position < job.migration.plan.tables.len() => self.copy_rows(job, position, &mut reader).await,
                _ => self.copy_events(job, &mut reader).await,
            };
            let has_copied = self.record_result(job, &mut reader, now, copied).await;
            ((job.id, position), reader, has_copied)
        });
        let mut has_copied = false;
        for (key, reader, copied) in futures::future::join_all(reads).await {
            readers.insert(key, reader);
            has_copied |= copied;
        }
        has_copied
    }

    /// Schedules the reader's next read, and records or clears its error. Returns whether any data was copied.
    async fn record_result(
        &self,
        job: Job<'_>,
        reader: &mut Reader,
        started: Instant,
        copied: Result<usize, Error>,
    ) -> bool {
        let now = self.watch.now();
        match copied {
            Ok(count) => {
                if std::mem::take(&mut reader.has_error) {
                    // The source is responding again, so clear the recorded problem.
                    self.report_problem(job, String::new()).await;
                }
                let rate = job.rate();
                let pace = Duration::from_micros((count as u64).saturating_mul(1_000_000) / rate);
                // The time that the batch took counts towards the rate limit.
                reader.due = if count == 0 {
                    now + MIGRATION_FOLLOW_PAUSE
                } else {
                    started + pace
                };
                count > 0
            }
            Err(error) => {
                *reader = Reader {
                    due: now + MIGRATION_RETRY_PAUSE,
                    turn: reader.turn,
                    has_error: true,
                    ..Reader::default()
                };
                self.report_problem(job, error.to_string()).await;
                false
            }
        }
    }

    /// Reads the next rows of a table and proposes them. Returns the number of records.
    async fn copy_rows(&self, job: Job<'_>, position: usize, reader: &mut Reader) -> Result<usize, Error> {
        let migration = job.migration;
        let (spec, progress) = (&migration.plan.tables[position], &migration.tables[position]);
        let application = &migration.plan.application;
        if self.watch.catalog().active_version(application).is_none() {
            return Err(Error::Blocked(format!(
                "application {application} has no active version in this cluster"
            )));
        }
        let rows_max = if migration.plan.whole {
            ARRIVAL_ROWS_UNSERVED
        } else {
            ARRIVAL_ROWS
        };
        // Read at most one second's worth of rows.
        let rows_max = usize::try_from(job.rate()).unwrap_or(rows_max).clamp(1, rows_max);
        let batch = match reader.prefetched.take() {
            Some((after, batch)) if after == progress.cursor => batch?,
            _ => {
                if reader.changes.is_none() || reader.cursor != progress.cursor {
                    let source = self.connect_source(migration, reader).await?;
                    (reader.fence, reader.requested_at) = (job.fence, self.watch.now());
                    reader.changes = Some(self.open(&source, migration, spec, progress).await?);
                    reader.cursor.clone_from(&progress.cursor);
                }
                read(reader, rows_max).await?
            }
        };
        if batch.is_last {
            self.lags.record(job.id, position, reader.requested_at);
        }
        if batch.next == progress.cursor && batch.reached <= progress.reached {
            return Ok(0);
        }
        let (rows, next) = (batch.rows.len(), batch.next.clone());
        debug!(target: CHANGE, change = %job.id, table = spec.to, rows, "proposing copied rows");
        let body = Body::ImportRows(ImportRows {
            change: job.id,
            table: position as u64,
            after: progress.cursor.clone(),
            rows: batch.rows,
            next: batch.next,
            reached: batch.reached,
        });
        let prefetch = async {
            match reader.changes {
                Some(_) => Some((next, read(reader, rows_max).await)),
                None => None,
            }
        };
        let (is_accepted, prefetched) = futures::join!(self.propose_batch(body), prefetch);
        reader.prefetched = prefetched;
        if !is_accepted {
            (reader.changes, reader.prefetched) = (None, None);
        }
        Ok(rows.max(1))
    }

    /// Proposes a batch that was read from the source. Returns false if the batch must be read again.
    async fn propose_batch(&self, body: Body) -> bool {
        match self.commands.propose(body).await {
            Ok(Decision::Refused { reason, .. }) => info!(reason, "a batch from the source cluster was rejected"),
            Ok(_) => return true,
            // The batch may still have been committed. The position in the log determines where to resume.
            Err(error) => warn!(%error, "cannot propose a batch from the source cluster; the leader will retry"),
        }
        self.watch.environment.sleep(EXECUTOR_INTERVAL).await;
        false
    }

    /// Returns a client for the source cluster, after verifying that it has the planned cluster id.
    async fn connect_source(&self, migration: &Migration, reader: &mut Reader) -> Result<Admin, Error> {
        if let Some(source) = &reader.source {
            return Ok(source.clone());
        }
        let plan = &migration.plan;
        let source = self.remote.connect(&plan.from).await?;
        let status = source.status().await?;
        let planned = plan.cluster.name();
        if status.cluster != planned {
            let source = status.cluster;
            return Err(Error::Blocked(format!(
                "cluster {source} responded at the source addresses, but the migration is from cluster {planned}"
            )));
        }
        reader.source = Some(source.clone());
        Ok(source)
    }

    /// Opens the table's feed after the last copied row. Enables the feed first if no row has been copied yet.
    async fn open(
        &self,
        source: &Admin,
        migration: &Migration,
        spec: &MigrationTable,
        progress: &TableProgress,
    ) -> Result<RowChanges, Error> {
        let application = &migration.plan.application;
        // The source must start retaining changes before the first row is read.
        if progress.cursor.is_empty() {
            // Confirm leadership again, because this writes to the source cluster and the client may have been created
            // long ago.
            self.remote.gate.confirm().await?;
            source.switch_feed(application, &spec.from, true).await?;
        }
        let parameters = RowChangesParameters {
            cursor: Some(progress.cursor.clone()).filter(|cursor| !cursor.is_empty()),
            ..RowChangesParameters::default()
        };
        Ok(source.row_changes(application, &spec.from, parameters))
    }

    /// Records in the log the problem that blocks the migration, unless it is already recorded. An empty string clears
    /// the problem.
    async fn report_problem(&self, job: Job<'_>, reason: String) {
        if job.migration.source_error == reason {
            return;
        }
        let change = job.id;
        if reason.is_empty() {
            info!(%change, "reading from the source cluster has resumed")
        } else {
            warn!(%change, reason, "cannot read from the source cluster; retrying")
        }
        let body = Body::ControlMigration(ControlMigration {
            change,
            paused: None,
            rate: None,
            skip: false,
            source_error: Some(reason),
        });
        if let Err(error) = self.commands.propose(body).await {
            warn!(%error, "cannot record the migration's status in the log");
        }
    }
}

impl Job<'_> {
    /// Returns the positions to read now: the tables, followed by the streams. If the source is fenced, returns every
    /// position that has not reached the fence, regardless of the rate limit.
    fn next(&self, due: impl Fn(usize) -> Instant, now: Instant) -> Vec<usize> {
        let (tables, streams) = (&self.migration.tables, self.migration.tables.len());
        let has_streams = !self.migration.plan.streams.is_empty();
        if let Some(fence) = self.fence {
            let is_lagging = |progress: &TableProgress| progress.stuck.is_none() && progress.reached < Some(fence);
            let mut positions = match self.replication {
                Some(state) if pages::needs_pages(state, fence) => self.next_tables(),
                Some(_) => Vec::new(),
                None => (0..tables.len())
                    .filter(|position| is_lagging(&tables[*position]))
                    .collect(),
            };
            let mut of_streams = self.migration.streams.iter();
            positions.extend(
                of_streams
                    .any(|progress| progress.reached < Some(fence))
                    .then_some(streams),
            );
            return positions;
        }
        let streams = has_streams.then_some(streams);
        let due_now = |position: &usize| due(*position) <= now;
        self.next_tables().into_iter().chain(streams).filter(due_now).collect()
    }

    /// Returns the rate limit for each active table, in rows per second. The tables share the configured rate equally.
    fn rate(&self) -> u64 {
        (self.migration.plan.rate / self.next_tables().len().max(1) as u64).max(1)
    }

    /// Returns the tables to read. Tables are copied in order, so that a table is copied after the tables that it
    /// references. Copied tables are followed in the meantime, so that their changes do not accumulate.
    fn next_tables(&self) -> Vec<usize> {
        let tables = &self.migration.tables;
        if self.replication.is_some() {
            let is_stuck = tables.iter().any(|progress| progress.stuck.is_some());
            return (!is_stuck).then_some(PAGES).into_iter().collect();
        }
        let is_copied = |progress: &TableProgress| progress.reached.is_some();
        let copied = tables.iter().take_while(|progress| is_copied(progress)).count();
        let is_due = |(position, progress): &(usize, &TableProgress)| {
            let is_next = *position == copied || copied == tables.len() || self.migration.plan.follow;
            progress.stuck.is_none() && is_next
        };
        let started = tables.iter().enumerate().take(copied + 1);
        started.filter(is_due).map(|(position, _)| position).collect()
    }
}

async fn read(reader: &mut Reader, rows_max: usize) -> Result<Batch, Error> {
    let mut batch = Batch {
        next: reader.cursor.clone(),
        ..Batch::default()
    };
    let (mut bytes, mut last) = (0, None);
    while batch.rows.len() < rows_max && bytes < ARRIVAL_BYTES {
        let Some(changes) = &mut reader.changes else {
            break;
        };
        let Some(record) = changes.next().await.map_err(describe_error)? else {
            // All data that existed at the time of the request has been read.
            reader.changes = None;
            batch.is_last = true;
            batch.reached = reader.fence.or(last).or(batch.reached);
            break;
        };
        batch.next.clone_from(&record.cursor);
        let Some(row) = record.row else {
            batch.reached = Some(Index(record.index));
            continue;
        };
        if record.by.is_some() {
            last = Some(Index(record.index));
        }
        let (shape, document) = row.document.unzip();
        bytes += row.key.len() + document.as_ref().map_or(0, bytes::Bytes::len) + record.cursor.len();
        batch.rows.push(ImportedRow {
            cursor: record.cursor,
            key: row.key,
            shape: Shape(shape.unwrap_or_default()),
            document,
            until: row.expires_at_ms.map(TimeMs),
        });
    }
    reader.cursor.clone_from(&batch.next);
    Ok(batch)
}

fn describe_error(error: client::Error) -> Error {
    match error.code() {
        Code::ChangesGone | Code::FeedOff => Error::Blocked(format!(
            "the source trimmed changes before they were copied ({error}): stop this migration and start a new \
                 one; rows that were deleted at the source in the meantime remain in this cluster, and `migrate \
                 compare` lists them"
        )),
        _ => Error::of_event_read(error),
    }
}
