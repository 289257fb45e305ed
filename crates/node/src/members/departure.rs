//! Stops a node that has been removed from the cluster. The node learns of its removal from the log, or from a member
//! that it calls.

use crate::background::StateWatch;
use crate::peer::Peers;
use crate::peer::dismissal::Dismissed;
use crate::raft::EraFence;
use crate::state::lifecycle::Lifecycle;

/// `removal_reason` returns the reason for this node's removal, once that is permanent.
pub async fn run(
    mut watch: StateWatch,
    peers: Peers,
    fence: EraFence,
    lifecycle: Lifecycle,
    removal_reason: impl Fn() -> Option<String>,
) {
    while watch.changed().await {
        if let Some(reason) = removal_reason() {
            return lifecycle.removed(&reason);
        }
        let mut dismissals = peers.take_dismissals();
        dismissals.retain(|dismissed| dismissed.binds(fence.era()));
        if let Some(dismissed) = dismissals.iter().max_by_key(|dismissed| dismissed.era) {
            return obey(dismissed, &lifecycle);
        }
    }
}

/// Stops this node after a dismissal that binds it.
pub fn obey(dismissed: &Dismissed, lifecycle: &Lifecycle) {
    match &dismissed.supersession {
        Some(notice) => lifecycle.superseded(notice),
        None => lifecycle.removed(&dismissed.reason),
    }
}
