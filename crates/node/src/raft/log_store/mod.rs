//! openraft's log storage, implemented on Seachange's log.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use environment::channel::oneshot;
use environment::{Environment, timeout};
use machine::{Index, NodeId, Term};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use store::log::{Flushed, Log, Record, Vote as StoredVote};
use tracing::debug;

use super::codec;
use super::core_wait::CoreWait;
use super::pacing::LogPositions;
use super::types::{Entry, LogId, Types, Vote, from_log_id, to_index, to_log_id};
use crate::limits::{APPEND_BYTES_MAX, APPEND_REQUEST_BYTES, LOG_STALL_MAX};
use crate::metrics::Metrics;
use crate::metrics::debug_log::ELECTION;
use crate::state::lifecycle::Lifecycle;
use crate::state::progress::Progress;
use crate::storage::replay_retention::ReplayRetention;

/// An adapter from [`Log`] to openraft's log storage traits. It never blocks its thread, which also serves heartbeats and clients.
#[derive(Clone)]
pub struct LogStore {
    log: Log,
    /// The highest locally durable index. Nothing beyond it is applied.
    flushed: Arc<Progress>,
    /// Decides which entries are retained when Raft purges the log.
    retained: ReplayRetention,
    metrics: Arc<Metrics>,
    pub(super) positions: Arc<LogPositions>,
    pub(super) core_wait: Arc<CoreWait>,
    environment: Environment,
    lifecycle: Lifecycle,
}

impl LogStore {
    /// Creates the adapter for an open log.
    pub fn new(
        environment: Environment,
        lifecycle: Lifecycle,
        flushed: Arc<Progress>,
        retained: ReplayRetention,
        metrics: Arc<Metrics>,
    ) -> LogStore {
        let log = retained.log().clone();
        flushed.advance(log.flushed().unwrap_or_default());
        LogStore {
            log,
            flushed,
            retained,
            metrics,
            positions: Arc::default(),
            core_wait: Arc::default(),
            environment,
            lifecycle,
        }
    }

    /// Reads records, and reports damage. The outer error means that the disk did not respond.
    async fn read(
        &self,
        from: Index,
        to: Index,
        bytes_max: usize,
    ) -> io::Result<Result<Vec<Record>, store::log::Error>> {
        if let Some(records) = self.log.read_cached(from, to, bytes_max) {
            return Ok(Ok(records));
        }
        let (lifecycle, node) = (self.lifecycle.clone(), self.metrics.node);
        let report = move |error: &store::log::Error| {
            if error.is_damage() {
                lifecycle.log_damaged(node, &error.to_string());
            }
        };
        self.on_worker("log-read", move |log| log.read(from, to, bytes_max).inspect_err(report))
            .await
    }

    async fn on_worker<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (log, (done, result)) = (self.log.clone(), oneshot::channel());
        // The receiver is gone if the node is stopping.
        self.environment
            .spawn_worker(name, async move { drop(done.send(work(&log))) });
        self.within_limit(async { result.await.map_err(io::Error::other) })
            .await
    }

    /// Waits until every write submitted so far is durable, and fails if any of them failed.
    async fn write_barrier(&self) -> io::Result<()> {
        self.within_limit(completion(|done| self.log.append(Vec::new(), done)))
            .await
    }

    /// Waits for a disk operation that Raft depends on. If the disk stays hung, the error stops the node.
    async fn within_limit<T>(&self, operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let result = timeout(&self.environment, LOG_STALL_MAX, operation)
            .await
            .unwrap_or_else(|_| {
                let seconds = LOG_STALL_MAX.as_secs();
                let message =
                    format!("a read or write of the log did not finish within {seconds} s. Check the data disk");
                Err(io::Error::new(io::ErrorKind::TimedOut, message))
            });
        result.inspect_err(|_| self.flushed.close())
    }
}

/// Submits an operation to the log's writer and waits for its result.
async fn completion(submit: impl FnOnce(Flushed)) -> io::Result<()> {
    let (done, result) = oneshot::channel();
    // The receiver is gone if the node is stopping.
    submit(Box::new(move |result| drop(done.send(result))));
    result
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the log has stopped")))
}

fn decoded(records: Vec<Record>) -> io::Result<Vec<Entry>> {
    let entries = records.into_iter().map(codec::from_record);
    entries.map(|entry| entry.map_err(io::Error::other)).collect()
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let from = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(end) => end + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => self.log.last().map_or(0, |(index, _)| index.0),
        };
        // openraft's log reader contract allows omitting purged entries at the start of the range.
        let (mut next, end) = (to_index(from).max(self.log.first()), to_index(to));
        let mut entries = Vec::new();
        while next < end {
            let some = decoded(
                self.read(next, end, APPEND_BYTES_MAX)
                    .await?
                    .map_err(io::Error::other)?,
            )?;
            if some.is_empty() {
                // If a disk failure lost entries that Raft needs to apply, return the error so that Raft does not
                // continue without them.
                match self.log.failed() {
                    Some(error) => return Err(error),
                    None => break,
                }
            }
            next.0 += some.len() as u64;
            entries.extend(some);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let start = to_index(start);
        // A replication stream for a lagging peer may request entries that were just purged. Return no entries in that
        // case, so that openraft sends a snapshot. An error would stop Raft.
        if start >= to_index(end) {
            return Ok(Vec::new());
        }
        match self.read(start, to_index(end), APPEND_REQUEST_BYTES).await? {
            Err(store::log::Error::Purged { .. }) => Ok(Vec::new()),
            Err(error) => Err(io::Error::other(error)),
            Ok(records) => decoded(records),
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let stored = self.log.read_vote();
        Ok(stored.map(|vote| {
            let node = vote.node.map_or(0, |node| node.0);
            let mut read = Vote::new(vote.term.0, node);
            read.committed = vote.committed;
            read
        }))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let last_log_id = self.log.last().and_then(|(index, term)| to_log_id(index, term));
        let last_purged_log_id = self.log.purged().and_then(|(index, term)| to_log_id(index, term));
        Ok(LogState {
            last_purged_log_id,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.core_wait.begin(self.environment.clock.now());
        // openraft treats a saved vote as proof that all earlier writes are durable, and then acknowledges them to the leader.
        self.write_barrier().await?;
        let stored = StoredVote {
            term: Term(vote.leader_id.term),
            node: Some(NodeId(vote.leader_id.voted_for)),
            committed: vote.committed,
        };
        debug!(
            target: ELECTION,
            node = %self.metrics.node,
            term = vote.leader_id.term,
            candidate = vote.leader_id.voted_for,
            elected = vote.committed,
            "saving the term and vote"
        );
        self.on_worker("vote", move |log| log.save_vote(stored)).await??;
        let awaits_syncs = !vote.committed || stored.node == Some(self.metrics.node);
        self.core_wait.end(self.environment.clock.now(), awaits_syncs);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let committed = committed.as_ref().map(from_log_id);
        self.positions.record_commit(committed.unwrap_or_default().0);
        // The applier writes the position.
        self.log.set_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        // The store caps this index at the end of the log, because a committed index beyond a lost tail would be fatal.
        let stored = self.log.read_committed().filter(|_| self.log.knew_committed());
        Ok(stored.and_then(|(index, term)| to_log_id(index, term)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<_> = entries.into_iter().map(codec::to_record).collect();
        let (flushed, log, metrics) = (self.flushed.clone(), self.log.clone(), self.metrics.clone());
        let ends = records.first().zip(records.last());
        let appended = ends.map(|(first, last)| first.index.0..=last.index.0);
        let last = ends.map(|(_, last)| last.index);
        // Elections and membership changes wait for particular followers.
        let is_urgent = !records.iter().all(codec::is_machine_entry);
        let done = move |result: io::Result<()>| {
            match &result {
                Ok(()) => {
                    appended.into_iter().for_each(|entries| metrics.appended(entries));
                    // Ask the log for its flushed index, because these records may have been truncated in the meantime.
                    flushed.set(log.flushed().unwrap_or_default());
                }
                // The index will never advance, so wake the waiting tasks.
                Err(_) => flushed.close(),
            }
            callback.io_completed(result);
        };
        self.log.append(records, Box::new(done));
        if let Some(last) = last {
            self.positions.record_append(last);
        }
        if is_urgent {
            self.positions.expedite();
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let last = last.map(|id| to_index(id.index));
        // `HistoryGuard` rejects the requests that would cause this.
        if let Some((committed, _)) = self
            .log
            .read_committed()
            .filter(|(committed, _)| last < Some(*committed))
        {
            let reason = format!("the leader tried to replace the committed entry {committed}");
            self.lifecycle.conflict(&reason);
            return Err(io::Error::other(reason));
        }
        self.core_wait.begin(self.environment.clock.now());
        let flushed = self.flushed.clone();
        let truncation = completion(|done| {
            let truncated = move |result: io::Result<()>| {
                match &result {
                    Ok(()) => flushed.set(last.unwrap_or_default()),
                    // The failed write may also have lost entries up to `last`, so they must not be applied.
                    Err(_) => flushed.close(),
                }
                done(result);
            };
            self.log.truncate_after(last, Box::new(truncated));
        });
        self.within_limit(truncation).await?;
        self.core_wait.end(self.environment.clock.now(), false);
        Ok(())
    }

    async fn purge(&mut self, through: LogId) -> Result<(), io::Error> {
        let (index, term) = from_log_id(&through);
        // Waiting for the sync would delay heartbeats. A purge that a crash undoes is harmless, and a failed one fails all later
        // writes.
        self.retained.purge(index, term, Box::new(drop));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
