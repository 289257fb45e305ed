//! The requests that must not wait for an applier that is stuck.

use std::pin::pin;
use std::time::Duration;

use environment::timeout;
use futures::future::{Either, select};
use machine::{Body, Decision, NodeId, ReadError, SubmitError};

use super::handle::Handle;

/// The time for which a requested leadership transfer waits for its entry to be applied.
const TRANSFER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Handle {
    /// Proposes the request to make `node` the leader. If the entry is not applied soon, starts the transfer without it.
    pub(super) async fn propose_transfer(&self, node: NodeId, body: Body) -> Result<Decision, SubmitError> {
        let mut decision = pin!(self.propose_locally(body));
        if let Ok(decision) = timeout(self.leader.environment(), TRANSFER_WAIT_MAX, &mut decision).await {
            return decision;
        }
        let members = self.group.view().members;
        if node != self.node
            && members
                .iter()
                .any(|member| member.node == node && member.voter && member.alive)
        {
            self.group.transfer_leadership(node).await;
        }
        decision.await
    }

    /// Waits for `applied`, which depends on the applier. Fails if the node is stalled, so that the client tries another one.
    pub(super) async fn unless_stalled(&self, applied: impl Future<Output = ()>) -> Result<(), ReadError> {
        let mut fault = None;
        let is_stalled = {
            let stalled = pin!(self.applied_state.applied.until(|| {
                fault = self.vitals.fault();
                fault.is_some()
            }));
            matches!(select(pin!(applied), stalled).await, Either::Right(_))
        };
        fault
            .filter(|_| is_stalled)
            .map_or(Ok(()), |reason| Err(ReadError::Unavailable(reason)))
    }
}
