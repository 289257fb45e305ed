//! The gate for background tasks that only the leader runs.
//!
//! Winning an election does not make a node's state current: after a restart it replays its log from the last checkpoint, and
//! passes through states that ended long ago. A leader task therefore runs only while this node leads, has applied an entry of its
//! own term, and is not parked. The task is dropped as soon as that stops being true and is started again later, so it must be able
//! to resume from the log at any await point.
//!
//! A deposed leader may not know that it is deposed. Its proposals cannot commit, but another cluster would accept its
//! requests, so a task calls [`LeaderGate::confirm`] before it contacts another cluster.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use machine::Term;
use store::log::Log;

use crate::raft::{Group, GroupError};
use crate::state::applied_state::AppliedState;

/// Decides whether this node may act as the leader.
#[derive(Clone)]
pub struct LeaderGate {
    group: Group,
    log: Log,
    applied_state: Arc<AppliedState>,
}

/// The reason why this node must not act as the leader.
#[derive(Debug, thiserror::Error)]
pub enum NotLeading {
    #[error("this node could not confirm that it is the leader of its cluster: {0}")]
    Unconfirmed(#[from] GroupError),
    #[error("this node is not a leader with current state")]
    Stale,
}

impl LeaderGate {
    pub fn new(group: Group, log: Log, applied_state: Arc<AppliedState>) -> LeaderGate {
        LeaderGate {
            group,
            log,
            applied_state,
        }
    }

    /// Returns the term in which this node leads, if it has applied every entry of earlier terms and is not parked.
    pub fn current_term(&self) -> Option<Term> {
        let term = self.group.leader_term()?;
        let summary = self.applied_state.summary();
        (summary.parked.is_none() && self.log.term_at(summary.applied) == Some(term)).then_some(term)
    }

    /// Runs `task` until it ends, or until `term` is no longer the [current term](LeaderGate::current_term).
    pub async fn run_in(&self, term: Term, task: impl Future<Output = ()>) {
        run_while(|| self.current_term() == Some(term), task).await;
    }

    /// Returns whether this node leads but is still replaying its log, or is parked.
    pub fn is_stale_leader(&self) -> bool {
        self.group.is_leader() && self.current_term().is_none()
    }

    /// Checks with a quorum that this node still leads and that its state is current.
    pub async fn confirm(&self) -> Result<(), NotLeading> {
        let term = self.current_term();
        self.group.read_index().await?;
        if term.is_none() || self.current_term() != term {
            return Err(NotLeading::Stale);
        }
        Ok(())
    }
}

/// Runs `task` until it ends or `lifecycle` returns false. The condition is checked before every poll.
async fn run_while(lifecycle: impl Fn() -> bool, task: impl Future<Output = ()>) {
    let mut task = pin!(task);
    poll_fn(move |context| {
        if lifecycle() {
            task.as_mut().poll(context)
        } else {
            Poll::Ready(())
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use environment::channel::oneshot;
    use futures::FutureExt;

    use super::*;

    #[test]
    fn task_does_not_resume_after_gate_closes() {
        for stays_open in [true, false] {
            let (open, resumed) = (Cell::new(true), Cell::new(false));
            let (wake, woken) = oneshot::channel();
            let task = async {
                woken.await.unwrap();
                resumed.set(true);
            };
            let mut gated = pin!(run_while(|| open.get(), task));
            assert_eq!(gated.as_mut().now_or_never(), None);
            open.set(stays_open);
            wake.send(()).unwrap();
            assert_eq!(gated.now_or_never(), Some(()));
            assert_eq!(resumed.get(), stays_open);
        }
    }
}
