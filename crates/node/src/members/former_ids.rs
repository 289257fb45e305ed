//! Removes the ids that this node had before it lost its vote. The leader replaces only voters that have a unique name.

use std::sync::Arc;

use machine::{Body, Cluster, PlanMembers};
use store::format::rejoin::{self, REJOIN_FILE};
use tracing::{info, warn};

use crate::background::StateWatch;
use crate::limits::ANNOUNCE_RETRY;
use crate::state::lifecycle::{Lifecycle, remove_marker};

/// Ends once no former id is a member. Blocks on disk I/O.
pub async fn run(watch: StateWatch, cluster: Arc<dyn Cluster>, lifecycle: Lifecycle) {
    // Startup has already reported an unreadable file.
    let former = rejoin::read(&**lifecycle.disk(), lifecycle.data())
        .unwrap_or_default()
        .former;
    while !former.is_empty() && watch.pause(ANNOUNCE_RETRY).await {
        if cluster.fresh().await.is_err() {
            continue;
        }
        let (catalog, status) = (cluster.catalog(), cluster.status());
        let Some(old) = former.iter().find(|old| catalog.cluster.nodes.contains_key(old)) else {
            if let Err(error) = remove_marker(&**lifecycle.disk(), lifecycle.data(), REJOIN_FILE) {
                warn!(%error, "cannot delete the record of this node's former ids");
            }
            return;
        };
        let is_replaced = catalog.voters.contains(&status.node) || !catalog.voters.contains(old);
        if is_replaced && catalog.members_change().is_none() {
            let body = Body::PlanMembers(PlanMembers::without(&catalog, *old, "it rejoined under a new id"));
            let decision = match status.leader.filter(|leader| *leader != status.node) {
                Some(leader) => cluster.propose_to(leader, &body).await,
                None => cluster.propose(body).await,
            };
            info!(former = %old, ?decision, "requested the removal of this node's former id");
        }
    }
}
