//! Copies the plain Kafka topics of another cluster. In each round, the leader compares a page of the source with its
//! own topics and proposes the difference, so a new leader needs no saved position.

mod reverse;

use std::sync::Arc;
use std::time::Duration;

use client::Admin;
use environment::Instant;
use machine::limits::REASON_BYTES_MAX;
use machine::log::codec::Codec;
use machine::migration::model::topics::{
    Chunk, MigrateTopics, TopicMigration, TopicPage, TopicPageRequest, TopicUpdate,
};
use machine::{Body, Catalog, ChangeId, Commands, ControlMigration, Decision, Index, Migration, Reads};
use store::streams::batch;
use tracing::{debug, info, warn};

use super::Error;
use super::copy::Lags;
use super::remote::observer;
use crate::background::StateWatch;
use crate::limits::{EXECUTOR_INTERVAL, MIGRATION_FOLLOW_PAUSE, MIGRATION_RETRY_PAUSE};
use crate::metrics::debug_log::CHANGE;

/// The leader's task that copies topics.
#[derive(Clone)]
pub struct TopicCopier {
    pub watch: StateWatch,
    pub commands: Arc<dyn Commands>,
    pub reads: Arc<dyn Reads>,
    pub lags: Arc<Lags>,
}

/// This leader's in-memory state for one migration.
#[derive(Default)]
struct Reader {
    source: Option<(ChangeId, Admin)>,
    /// The earliest time of the next round.
    due: Instant,
    has_failed: bool,
}

/// The result of one round.
struct Round {
    records: u64,
    /// Whether the next round is expected to make progress without any new write at the source.
    has_more: bool,
    conflict: Option<String>,
}

impl TopicCopier {
    pub async fn run(mut self) {
        let (mut reader, mut reverse) = (Reader::default(), reverse::Planner::default());
        let mut pause = EXECUTOR_INTERVAL;
        while self.watch.changed_within(pause).await {
            reverse.plan(&self.watch, &*self.commands).await;
            while !self.watch.is_stopping() && self.copy_next(&mut reader).await {}
            let (now, catalog) = (self.watch.now(), self.watch.catalog());
            pause = match catalog.topic_migration().filter(|(it, _)| !it.plan.is_from_kafka()) {
                Some(_) if now < reader.due => (reader.due - now).min(EXECUTOR_INTERVAL),
                None if !reverse.is_pending(&catalog) => EXECUTOR_INTERVAL,
                Some(_) | None => MIGRATION_FOLLOW_PAUSE,
            };
        }
    }

    /// Runs a round if one is due. Returns whether the next one should follow without waiting for a change.
    async fn copy_next(&self, reader: &mut Reader) -> bool {
        let catalog = self.watch.catalog();
        let Some((migration, state)) = catalog
            .topic_migration()
            .filter(|(it, _)| !it.paused && !it.plan.is_from_kafka())
        else {
            *reader = Reader::default();
            return false;
        };
        let fence = self.lags.fence_of(&catalog, migration);
        let is_due = match fence {
            Some(fence) if migration.has_reached(fence) => false,
            // The source holds its clients, so the rate limit does not apply.
            Some(_) if !reader.has_failed => true,
            Some(_) | None => reader.due <= self.watch.now(),
        };
        if !is_due {
            return false;
        }
        let round = self.round(&catalog, (migration, state), fence, reader).await;
        reader.has_failed = round.is_err();
        if reader.has_failed {
            // The source's addresses may have changed.
            reader.source = None;
        }
        let (pause, has_more, problem) = match round {
            Ok(round) => {
                let pace = Duration::from_micros(round.records.saturating_mul(1_000_000) / migration.plan.rate.max(1));
                let idle = match round.records {
                    _ if round.has_more => Duration::ZERO,
                    0 => MIGRATION_FOLLOW_PAUSE,
                    _ => MIGRATION_FOLLOW_PAUSE / 5,
                };
                (pace.max(idle), round.has_more, round.conflict.unwrap_or_default())
            }
            Err(error) if fence.is_some() => (MIGRATION_FOLLOW_PAUSE, false, error.to_string()),
            Err(error) => (MIGRATION_RETRY_PAUSE, false, error.to_string()),
        };
        reader.due = self.watch.now() + pause;
        self.report(state.change, migration, problem).await;
        has_more
    }

    async fn round(
        &self,
        catalog: &Catalog,
        (migration, state): (&Migration, &TopicMigration),
        fence: Option<Index>,
        reader: &mut Reader,
    ) -> Result<Round, Error> {
        let change = state.change;
        let source = match reader.source.take().filter(|(known, _)| *known == change) {
            Some((_, source)) => source,
            None => observer(&self.watch.environment, &migration.plan.from)?,
        };
        reader.source = Some((change, source.clone()));
        let own = self.reads.topic_page(TopicPageRequest::default()).await?;
        let requested_at = self.watch.now();
        let page = read_page(&source, &catalog.topic_page_request(&own), catalog).await?;
        let difference = catalog.topic_difference(&own, page);
        let (updates, expected) = (difference.updates, difference.expected);
        let chunks = updates.iter().filter_map(|update| match update {
            TopicUpdate::Advance { chunk, .. } => chunk.as_ref(),
            TopicUpdate::Define { .. } | TopicUpdate::Delete { .. } => None,
        });
        let (records, has_updates) = (chunks.map(Chunk::count).sum(), !updates.is_empty());
        // If nothing has changed, an entry is needed only to record that the copy is complete or has reached the fence.
        let is_milestone = expected.is_some() && !migration.has_reached(fence.unwrap_or_default());
        let mut is_current = expected.is_some();
        if has_updates || is_milestone {
            debug!(target: CHANGE, %change, records, "proposing copied records of topics");
            let update = MigrateTopics::Update {
                change,
                sequence: state.sequence,
                updates,
                expected,
            };
            match self.commands.propose(Body::MigrateTopics(update)).await? {
                // A stale update is replaced in the next round.
                Decision::Refused { code, reason } if code != "no_filling" => return Err(Error::Blocked(reason)),
                _ => {}
            }
            let catalog = self.watch.catalog();
            let applied = catalog.topic_migration().zip(expected);
            is_current = applied.is_some_and(|((migration, _), (index, _))| migration.has_reached(index));
        }
        if is_current {
            self.lags.record(change, 0, requested_at);
        }
        Ok(Round {
            records,
            has_more: has_updates && !is_current,
            conflict: difference.conflict,
        })
    }

    /// Records in the log the problem that blocks the migration, unless it is already recorded. An empty string clears
    /// the problem.
    async fn report(&self, change: ChangeId, migration: &Migration, mut reason: String) {
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        if migration.source_error == reason {
            return;
        }
        if reason.is_empty() {
            info!(%change, "copying topics has resumed");
        } else {
            warn!(%change, reason, "cannot copy all topics; retrying");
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

/// Requests a page, and verifies its batches. An invalid batch must not reach the log, because no node could store it.
async fn read_page(source: &Admin, request: &TopicPageRequest, catalog: &Catalog) -> Result<TopicPage, Error> {
    let request = request.to_bytes().into();
    let response = if catalog.has(machine::Feature::ProducedBytes) {
        source.topic_page_with_sizes(request).await
    } else {
        source.topic_page(request).await
    };
    let bytes = response.map_err(Error::of_event_read)?;
    let page = TopicPage::from_bytes(&bytes);
    let page =
        page.map_err(|error| Error::Blocked(format!("cannot decode the topics that the source sent: {error}")))?;
    for ((topic, partition), chunk) in &page.chunks {
        verify(chunk).map_err(|detail| {
            Error::Blocked(format!(
                "the source sent an invalid batch for partition {partition} of topic {topic}: {detail}"
            ))
        })?;
    }
    Ok(page)
}

fn verify(chunk: &Chunk) -> Result<(), &'static str> {
    let Chunk::Batches { from, batches, .. } = chunk else {
        return Ok(());
    };
    let mut next = *from;
    for (count, bytes) in batches {
        let header = batch::check(bytes)?;
        if (header.base, header.count, header.bytes) != (next, *count, bytes.len()) {
            return Err("the batch does not have the expected offsets or size");
        }
        next = header.next;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use machine::{EventView, Offset, TimeMs};

    use super::*;

    #[test]
    fn damaged_or_misplaced_batch_is_rejected() {
        let event = EventView {
            offset: Offset(7),
            time: TimeMs(1),
            key: None,
            value: b"value",
            version: 1,
        };
        let mut bytes = Vec::new();
        batch::encode(event.time, [event].into_iter(), &mut bytes);
        let is_valid = |from, count, bytes: &[u8]| {
            let chunk = Chunk::Batches {
                from: Offset(from),
                batches: vec![(count, bytes.to_vec().into())],
                append_times: Vec::new(),
            };
            verify(&chunk).is_ok()
        };
        assert!(is_valid(7, 1, &bytes));
        assert!(!is_valid(6, 1, &bytes) && !is_valid(7, 2, &bytes));
        assert!(!is_valid(7, 1, &[&bytes[..], &[0]].concat()));
        *bytes.last_mut().unwrap() ^= 1;
        assert!(!is_valid(7, 1, &bytes));
    }
}
