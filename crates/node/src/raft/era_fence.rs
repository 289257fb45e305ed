//! Keeps the Raft requests of an earlier [`Era`] from openraft.
//!
//! openraft would respond with its own term. The old voters would then adopt that term, and could elect a leader that
//! overwrites the promoted log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use machine::standby::Era;
use machine::{Index, NodeId, Term};
use store::log::Record;

use super::group::{Group, GroupError};
use super::types::Vote;
use crate::peer::frames::CallFailure;
use crate::state::lifecycle::Lifecycle;

const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const FENCED: &str = "this node takes part in a promotion of the standbys, and no longer follows the previous voters";

#[derive(Clone)]
pub struct EraFence {
    group: Group,
    lifecycle: Lifecycle,
    /// The number of requests that have passed the fence, and may not have reached openraft's core.
    passing: Arc<AtomicUsize>,
    /// The number of the last era in which this process has begun to write as a candidate. openraft reports it only later.
    forced: Arc<AtomicU64>,
}

/// The right to hand one request to openraft.
pub(super) struct Pass(Arc<AtomicUsize>);

impl Drop for Pass {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

fn era_of(vote: Vote) -> Era {
    Era::of(Term(vote.leader_id.term))
}

impl EraFence {
    pub fn new(group: Group, lifecycle: Lifecycle) -> EraFence {
        EraFence {
            group,
            lifecycle,
            passing: Arc::default(),
            forced: Arc::default(),
        }
    }

    /// Returns the highest era that this node has promised or entered.
    pub fn era(&self) -> Era {
        self.lifecycle.promises().era().max(self.entered())
    }

    /// Returns the era of this node's Raft term.
    pub fn entered(&self) -> Era {
        let number = self.forced.load(Ordering::SeqCst);
        era_of(self.group.vote()).max(Era { number })
    }

    /// Returns whether `node` is this node's leader in the highest era.
    pub fn follows(&self, node: NodeId) -> bool {
        let vote = self.group.vote();
        vote.committed && vote.leader_id.voted_for == node.0 && era_of(vote) == self.era()
    }

    /// Enters `era`, and durably appends `records` after `previous`. A concurrent promise waits, and reports them.
    ///
    /// # Errors
    /// Fails if the node has promised a later era, if its log lacks `previous`, or if Raft has stopped.
    pub async fn force_append(
        &self,
        era: Era,
        previous: (Index, Term),
        records: Vec<Record>,
        are_committed: bool,
    ) -> Result<(), GroupError> {
        let pass = self.admit(Vote::new(era.first_term().0, 0));
        let _pass = pass.map_err(|_| GroupError::Refused("another promotion has overtaken this one".to_owned()))?;
        self.forced.fetch_max(era.number, Ordering::SeqCst);
        self.group.force_append(era, previous, records, are_committed).await
    }

    pub(super) fn admit(&self, sender: Vote) -> Result<Pass, CallFailure> {
        // Count first. A promise that this check misses then waits for the pass.
        self.passing.fetch_add(1, Ordering::SeqCst);
        let pass = Pass(self.passing.clone());
        if era_of(sender) < self.era() {
            return Err(CallFailure::new(FENCED));
        }
        Ok(pass)
    }

    /// Fails if a response to `sender` would reveal the term of `own`.
    ///
    /// A standby without a promise enters an era through a request, which can overtake one that was admitted before it.
    pub(super) fn conceal(own: Vote, sender: Vote) -> Result<(), CallFailure> {
        if era_of(sender) < era_of(own) {
            return Err(CallFailure::new(FENCED));
        }
        Ok(())
    }

    /// Waits until every request that was admitted before a promise is in openraft's queue.
    pub async fn drain(&self) {
        while self.passing.load(Ordering::SeqCst) > 0 {
            self.group.peers().environment().sleep(DRAIN_POLL_INTERVAL).await;
        }
    }
}
