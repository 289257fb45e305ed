//! Publishes a member's attributes other than its name and addresses. Also clears its drained flag after a restart.

use machine::{Body, Feature, MemberAttributes, MemberUpdate, UpdateMember};
use tracing::warn;

use crate::background::{Proposer, StateWatch};
use crate::limits::ANNOUNCE_RETRY;

/// Runs until the catalog matches `own`, which contains the configured zone, the Kafka address, and whether the node
/// was named explicitly.
pub async fn run(mut watch: StateWatch, proposer: Proposer, own: MemberAttributes) {
    while watch.changed().await {
        let catalog = watch.catalog();
        if !catalog.has(Feature::Members) || !catalog.cluster.nodes.contains_key(&proposer.node()) {
            continue;
        }
        // The local state may be stale after a restart.
        if proposer.catch_up().await.is_err() {
            continue;
        }
        let metadata = watch.catalog().member_attributes(proposer.node());
        let what = match () {
            () if metadata.drained => MemberUpdate::Drained { is: false },
            () if own.named && !metadata.named => MemberUpdate::Named,
            () if metadata.zone != own.zone => MemberUpdate::Zone { name: own.zone.clone() },
            () if metadata.kafka != own.kafka => MemberUpdate::Kafka {
                address: own.kafka.clone(),
            },
            () => return,
        };
        let note = UpdateMember {
            node: proposer.node(),
            update: what,
        };
        if let Err(error) = proposer.propose(Body::UpdateMember(note)).await {
            warn!(%error, "cannot publish this node's attributes yet");
        }
        let is_applied = || watch.catalog().member_attributes(proposer.node()) != metadata;
        watch.until(ANNOUNCE_RETRY, is_applied).await;
    }
}
