//! Tracks a named consumer's offset on behalf of a reader, and determines where to start reading and when to commit.

use std::time::Duration;

use client::Admin;
use client::wire::{Code, CommitRequest};
use environment::{Environment, Instant};

/// The number of processed events after which a commit is due.
const COMMIT_EVENTS: u64 = 1000;
/// The maximum time that a commit waits for more events.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// A consumer's offset, which advances as its reader processes events.
///
/// An offset is committed only after the events before it have been processed. A reader that stops or is killed before
/// the commit receives them again, so delivery is at least once.
#[derive(Debug)]
pub struct Bookmark {
    environment: Environment,
    admin: Admin,
    stream: String,
    name: String,
    /// The last known committed offset, or `None` if the consumer does not exist yet.
    committed: Option<u64>,
    /// The event version that the consumer is pinned to.
    event_version: Option<u16>,
    /// The progress since the last commit: the next offset, the number of events, and the time of the first one.
    uncommitted: Option<Uncommitted>,
}

#[derive(Debug, Clone, Copy)]
struct Uncommitted {
    next: u64,
    count: u64,
    since: Instant,
}

impl Bookmark {
    /// Reads the consumer's committed offset.
    ///
    /// # Errors
    /// Fails if the stream does not exist or the cluster does not respond. A missing consumer is not an error, because
    /// the first commit creates it.
    pub async fn open(environment: &Environment, admin: &Admin, stream: &str, name: &str) -> anyhow::Result<Bookmark> {
        let known = match admin.consumer(stream, name).await {
            Ok(record) => Some(record),
            Err(error) if error.code() == Code::UnknownConsumer => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Bookmark {
            environment: environment.clone(),
            admin: admin.clone(),
            stream: stream.to_owned(),
            name: name.to_owned(),
            committed: known.as_ref().map(|record| record.offset),
            event_version: known.and_then(|record| record.event_version),
            uncommitted: None,
        })
    }

    /// Returns the offset at which to start, or `None` if the consumer does not exist yet.
    #[must_use]
    pub fn committed_offset(&self) -> Option<u64> {
        self.committed
    }

    /// Returns the event version that the consumer is pinned to, if any.
    #[must_use]
    pub fn event_version(&self) -> Option<u16> {
        self.event_version
    }

    /// Records that the event at `offset` has been processed.
    pub fn mark_processed(&mut self, offset: u64) {
        let before = self.uncommitted;
        self.uncommitted = Some(Uncommitted {
            next: offset + 1,
            count: before.map_or(0, |done| done.count) + 1,
            since: before.map_or_else(|| self.environment.clock.now(), |done| done.since),
        });
    }

    /// Returns the time until a commit is due, or `None` if there is nothing to commit.
    #[must_use]
    pub fn due_in(&self) -> Option<Duration> {
        let done = self.uncommitted?;
        if done.count >= COMMIT_EVENTS {
            return Some(Duration::ZERO);
        }
        Some((done.since + COMMIT_INTERVAL) - self.environment.clock.now())
    }

    /// Commits the processed events, if there are any. The future can be dropped and the call repeated.
    ///
    /// # Errors
    /// Fails if the cluster does not respond, or if another client has moved the consumer in the meantime. In the
    /// latter case the offset is not changed.
    pub async fn commit(&mut self) -> anyhow::Result<()> {
        let Some(done) = self.uncommitted else {
            return Ok(());
        };
        let commit = CommitRequest {
            offset: done.next,
            expected: self.committed,
            reset: false,
        };
        let committed = self.admin.commit_consumer(&self.stream, &self.name, &commit).await;
        committed?;
        self.committed = Some(done.next);
        self.uncommitted = None;
        Ok(())
    }
}
