//! The gate for background tasks that only the leader runs.
//!
//! Winning an election does not make a node's state current: after a restart it replays its log from the last checkpoint, and
//! passes through states that ended long ago. A leader task therefore runs only while this node leads, has applied an entry of its
//! own term, and is not parked. The task is dropped as soon as that stops being true and is started again later, so it must be able
//! to resume from the log at any await point.
//!
//! A deposed leader may not know that it is deposed. Its proposals cannot commit, but another cluster would accept its requests, so
//! [`TaskContext::other_cluster`] also confirms leadership with a quorum.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use client::{Admin, Options};
use machine::{Index, Term};

use super::TaskContext;
use crate::limits::MIGRATION_CALL_TIMEOUT;

impl TaskContext {
    /// Runs `task` whenever this node is a leader with current state.
    pub(crate) fn spawn_leader_task<F>(&self, name: &'static str, task: impl Fn(TaskContext) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let context = self.clone();
        self.environment.spawn(name, async move {
            let mut seen = Index::default();
            while context.wait_for_change(&mut seen).await {
                match context.current_term() {
                    Some(term) => run_while(|| context.current_term() == Some(term), task(context.clone())).await,
                    None => context.followers.forget(),
                }
            }
        });
    }

    /// Returns the term in which this node leads, if it has applied every entry of earlier terms and is not parked.
    fn current_term(&self) -> Option<Term> {
        let term = self.group.leader_term()?;
        let facts = self.published.facts();
        (facts.parked.is_none() && self.log.term_at(facts.applied) == Some(term)).then_some(term)
    }

    /// Returns whether this node leads but is still replaying its log, or is parked.
    pub(crate) fn is_stale_leader(&self) -> bool {
        self.group.is_leader() && self.current_term().is_none()
    }

    /// Checks with a quorum that this node still leads and that its state is current.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), String> {
        let term = self.current_term();
        let confirmed = self.group.read_index().await;
        confirmed
            .map_err(|error| format!("this node could not confirm that it is the leader of its cluster: {error}"))?;
        if term.is_none() || self.current_term() != term {
            return Err("this node is not a leader with current state".to_owned());
        }
        Ok(())
    }

    /// Confirms leadership, and returns a client for another cluster. That cluster does not forward the requests to its successor.
    ///
    /// # Errors
    /// Leadership was not confirmed, or an address is invalid.
    pub(crate) async fn other_cluster(&self, addresses: &[String]) -> Result<Admin, String> {
        self.confirm_leadership().await?;
        self.observer_of(addresses)
    }

    /// Returns a client for another cluster that any node may use, but only to read.
    ///
    /// # Errors
    /// An address is invalid.
    pub(crate) fn observer_of(&self, addresses: &[String]) -> Result<Admin, String> {
        let options = Options::new(addresses).named("another cluster");
        let remote = Admin::new(self.environment.clone(), options.deadline(MIGRATION_CALL_TIMEOUT));
        remote.map(|remote| remote.here()).map_err(|error| error.to_string())
    }
}

/// Rejects a response of another cluster that shows an index before `current`. A parked node responds to requests for its catalog
/// with the state that it has.
pub(crate) fn require_current(shown: u64, current: u64) -> Result<(), String> {
    if shown < current {
        return Err("a node of the other cluster responded with stale state".to_owned());
    }
    Ok(())
}

/// Runs `task` until it ends or `condition` is false. The condition is checked before every poll.
async fn run_while(condition: impl Fn() -> bool, task: impl Future<Output = ()>) {
    let mut task = pin!(task);
    poll_fn(move |context| {
        if condition() {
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
