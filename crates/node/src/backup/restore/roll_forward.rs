//! Applies the entries after a snapshot to the real state backend and streams. No background task runs, so nothing
//! expires or fires that did not do so in production.

use std::path::Path;
use std::sync::Arc;

use machine::{Catalog, Index, StateDigest, TimeMs};
use store::EntryTxn;
use store::log::Record;
use store::snapshot::Header;
use store::state::{Backend, State, StateOptions};
use store::streams::{StreamOptions, Streams};

use super::Request;
use crate::backup::{Bucket, Error};
use crate::limits::CHECKPOINT_BYTES;
use crate::raft::{self, Committed, CommittedPayload};
use crate::replay::player::{Player, Skips};

/// The state after the last entry.
pub(super) struct Reached {
    /// The cluster, index, term and digest.
    pub header: Header,
    pub time: TimeMs,
    pub catalog: Arc<Catalog>,
    /// The number of digests that matched, and the number that did not.
    pub digests: (u64, u64),
}

struct RollForward {
    player: Player,
    ignores_digests: bool,
    digests: (u64, u64),
    /// The last mark whose digest was compared.
    compared_mark: Index,
}

/// Applies the entries of the plan, and makes the result durable. Blocks while it applies a page.
pub(super) async fn run(
    bucket: &Bucket,
    request: &Request<'_>,
    backend: Arc<dyn Backend>,
    directory: &Path,
    skips: Skips,
) -> Result<Reached, Error> {
    let plan = request.plan;
    let mut player = Player::with_state(request.registry, State::open(backend, StateOptions::default()))?;
    let (environment, options) = (bucket.environment(), StreamOptions::default());
    player.streams = Some(Streams::open_for(environment, directory, options, &player.machine)?);
    player.skip(skips);
    let mut replay = RollForward {
        player,
        ignores_digests: request.ignores_digests,
        digests: (0, 0),
        compared_mark: Index(0),
    };
    let (mut reader, mut term) = (plan.reader(bucket, plan.last), plan.snapshot.term);
    while let Some(page) = reader.next().await? {
        (request.on_progress)(format!("applying entry {} of {}", page.name.first, plan.last));
        for record in page.records.into_iter().take_while(|record| record.index <= plan.last) {
            term = record.term;
            replay.apply(record)?;
        }
        let machine = &replay.player.machine;
        if let Some(theirs) = page.digest.filter(|_| machine.applied() == page.name.last) {
            replay.compare(page.name.last, machine.digest(), theirs)?;
        }
    }
    replay.checkpoint()?;
    let machine = &replay.player.machine;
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
            term,
            digest: machine.digest(),
            ..Header::default()
        },
        time: machine.time(),
        catalog: machine.catalog().clone(),
        digests: replay.digests,
    })
}

impl RollForward {
    fn apply(&mut self, record: Record) -> Result<(), Error> {
        let index = record.index;
        let committed = Committed::read(record).map_err(|error| Error::Replay(format!("entry {index}: {error}")))?;
        match committed.payload {
            CommittedPayload::Blank => self.player.machine.apply_blank(index),
            CommittedPayload::Members(membership) => {
                let (voters, learners) = raft::members(&membership);
                self.player.machine.apply_members(index, voters, learners);
            }
            CommittedPayload::Machine(payload) => {
                let applied = self.player.apply(index, &payload);
                applied
                    .map_err(|error| Error::Replay(format!("{error}; restore to an earlier entry with --to-index")))?;
            }
        }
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
        if self.player.state.dirty_bytes() >= CHECKPOINT_BYTES {
            self.checkpoint()?;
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

    fn checkpoint(&mut self) -> Result<(), Error> {
        let Player {
            machine,
            state,
            streams,
            ..
        } = &mut self.player;
        machine.save(&mut EntryTxn::new(state));
        if let Some(checkpoint) = state.freeze() {
            let written = checkpoint.write()?;
            drop(state.finish(written));
        }
        if let Some(streams) = streams {
            streams.flush()?;
            streams.sync()?;
            let trimmed = streams.trimmed();
            streams.remove_trimmed(&trimmed).run()?;
        }
        Ok(())
    }
}
