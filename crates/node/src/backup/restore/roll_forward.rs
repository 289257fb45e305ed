//! Applies the entries after a snapshot to the real state backend and streams. No background task runs, so nothing
//! expires or fires that did not do so in production.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use environment::Environment;
use futures::FutureExt;
use futures::future::RemoteHandle;
use machine::{Index, Machine, StateDigest};
use store::EntryTxn;
use store::log::Record;
use store::snapshot::Header;
use store::state::{Backend, State, StateOptions, Written};
use store::streams::{StreamOptions, Streams, Trimmed};

use super::plan::log_ends;
use super::{Plan, Request};
use crate::backup::error::conclusive;
use crate::backup::{Bucket, Error};
use crate::lifecycle::restore::RestoreEvent;
use crate::limits::CHECKPOINT_BYTES;
use crate::raft::Committed;
use crate::replay::player::{Player, Skips};

/// The longest work that a killed restore repeats.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);

/// The state after the last entry.
pub(super) struct Reached {
    /// The cluster, index, term and digest.
    pub header: Header,
    pub machine: Machine,
    /// The number of digests that matched, and the number that did not.
    pub digests: (u64, u64),
}

struct RollForward {
    environment: Environment,
    player: Player,
    ignores_digests: bool,
    digests: (u64, u64),
    /// The last mark whose digest was compared.
    compared_mark: Index,
    writing: Option<Writing>,
}

/// A checkpoint that a worker writes while later entries are applied.
struct Writing {
    written: RemoteHandle<Result<Written, store::state::Error>>,
    trimmed: Trimmed,
}

/// Applies the entries of the plan that the state lacks, and makes the result durable. Blocks while it applies a page.
pub(super) async fn run(
    bucket: &Bucket,
    request: &Request<'_>,
    plan: &Plan,
    backend: Arc<dyn Backend>,
    directory: &Path,
    skips: Skips,
) -> Result<Reached, Error> {
    let mut player = Player::with_state(request.registry, State::open(backend, StateOptions::default()))?;
    let (environment, options) = (bucket.environment(), StreamOptions::default());
    player.streams = Some(Streams::open_for(environment, directory, options, &player.machine)?);
    player.skip(skips);
    let mut replay = RollForward {
        environment: environment.clone(),
        writing: None,
        player,
        ignores_digests: request.ignores_digests,
        digests: (0, 0),
        compared_mark: Index(0),
    };
    let applied = replay.apply_pages(bucket, request, plan).await;
    // Even after a failure, because the next attempt opens or deletes the same files.
    replay.finish_checkpoint().await?;
    applied?;
    let machine = replay.player.machine;
    if machine.applied() != plan.last {
        let applied = machine.applied();
        return Err(Error::Replay(format!(
            "the backup led to entry {applied} instead of entry {}",
            plan.last
        )));
    }
    Ok(Reached {
        header: Header {
            cluster: plan.history.cluster,
            index: plan.last,
            term: plan.term_at(plan.last),
            digest: machine.digest(),
            ..Header::default()
        },
        machine,
        digests: replay.digests,
    })
}

impl RollForward {
    async fn apply_pages(&mut self, bucket: &Bucket, request: &Request<'_>, plan: &Plan) -> Result<(), Error> {
        let mut reader = plan.reader(bucket, self.player.machine.applied(), plan.last);
        let (first, mut saved_at) = (plan.snapshot.index.0, self.environment.clock.now());
        while self.player.machine.applied() < plan.last {
            let applied = self.player.machine.applied();
            let (done, total) = (applied.0.saturating_sub(first), plan.last.0 - first);
            (request.options.on_event)(RestoreEvent::Progress {
                step: "applying the log",
                done,
                total,
            });
            let next = reader.next().await;
            if next.is_err() || self.environment.clock.now() > saved_at + CHECKPOINT_INTERVAL {
                self.begin_checkpoint().await?;
                saved_at = self.environment.clock.now();
            }
            let Some(page) = conclusive(next)?.map_err(|error| log_ends(applied, error))? else {
                break;
            };
            for record in page.records.into_iter().take_while(|record| record.index <= plan.last) {
                // A resumed restore trusts the checkpoint, so it follows all comparisons of the previous entry.
                if self.player.state.dirty_bytes() >= CHECKPOINT_BYTES {
                    self.begin_checkpoint().await?;
                }
                self.apply(record)?;
            }
            let machine = &self.player.machine;
            if let Some(theirs) = page.digest.filter(|_| machine.applied() == page.name.last) {
                self.compare(page.name.last, machine.digest(), theirs)?;
            }
        }
        reader.require_agreement().await?;
        self.begin_checkpoint().await
    }

    fn apply(&mut self, record: Record) -> Result<(), Error> {
        let index = record.index;
        let committed = Committed::read(record).map_err(|error| Error::Replay(format!("entry {index}: {error}")))?;
        let applied = self.player.apply_committed(committed);
        applied.map_err(|error| Error::Replay(format!("{error}; restore to an earlier entry with --to-index")))?;
        // A single node's report may be wrong, so only a digest that a majority reported is compared.
        let machine = &self.player.machine;
        if let Some((mark, ours)) = machine.marked()
            && mark > self.compared_mark
            && mark == machine.comparison().mark
            && let Some(theirs) = machine.comparison().majority(&machine.catalog().voters)
        {
            self.compared_mark = mark;
            self.compare(mark, ours, theirs)?;
        }

        Ok(())
    }

    fn compare(&mut self, index: Index, ours: StateDigest, theirs: StateDigest) -> Result<(), Error> {
        if ours == theirs {
            self.digests.0 += 1;
        } else if self.ignores_digests {
            self.digests.1 += 1;
        } else {
            return Err(Error::Replay(format!(
                "the digest at entry {index} is {ours}, but was {theirs} in production. Restore to an earlier entry, or \
                 pass --ignore-digests if the node that uploaded the entry had diverged"
            )));
        }
        Ok(())
    }

    async fn begin_checkpoint(&mut self) -> Result<(), Error> {
        self.finish_checkpoint().await?;
        let Player {
            machine,
            state,
            streams,
            ..
        } = &mut self.player;
        // The state must not refer to events that a crash would lose.
        if let Some(streams) = streams {
            streams.flush()?;
            streams.sync()?;
        }
        machine.save(&mut EntryTxn::new(state));
        if let Some(checkpoint) = state.freeze() {
            let (task, written) = async move { checkpoint.write() }.remote_handle();
            self.environment.spawn_worker("checkpoint", task);
            let trimmed = streams.as_mut().map(Streams::trimmed).unwrap_or_default();
            self.writing = Some(Writing { written, trimmed });
        }
        Ok(())
    }

    async fn finish_checkpoint(&mut self) -> Result<(), Error> {
        let Some(Writing { written, trimmed }) = self.writing.take() else {
            return Ok(());
        };
        drop(self.player.state.finish(written.await?));
        if let Some(streams) = &mut self.player.streams {
            streams.remove_trimmed(&trimmed).run()?;
        }
        Ok(())
    }
}
