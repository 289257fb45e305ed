//! Stops a node that has been removed from the cluster. The node learns of its removal from the log, or from a member
//! that it calls.

use crate::background::StateWatch;
use crate::peer::Peers;
use crate::state::lifecycle::Lifecycle;

pub async fn run(mut watch: StateWatch, peers: Peers, lifecycle: Lifecycle) {
    while watch.changed().await {
        let catalog = watch.catalog();
        let removal = if catalog.was_removed(peers.node()) {
            Some(catalog.removal_reason(peers.node()))
        } else {
            peers.dismissed()
        };
        if let Some(reason) = removal {
            lifecycle.removed(&reason);
            return;
        }
    }
}
