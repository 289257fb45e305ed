//! Publishes a member's attributes other than its name and addresses. Also clears its drained flag after a restart.

use environment::timeout;
use machine::{Body, Feature, Index, MemberNote, MemberNotes, NoteMember};
use tracing::warn;

use super::Hands;
use crate::limits::ANNOUNCE_AGAIN;

/// Runs until the catalog matches `own`, which contains the configured zone, the Kafka address, and whether the node
/// was named explicitly.
pub async fn run(hands: Hands, own: MemberNotes) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        let catalog = hands.published.catalog();
        if !catalog.has(Feature::Members) || !catalog.cluster.nodes.contains_key(&hands.node) {
            continue;
        }
        // The local state may be stale after a restart.
        if hands.cluster.fresh().await.is_err() {
            continue;
        }
        let notes = hands.published.catalog().member_notes(hands.node);
        let what = match () {
            () if notes.drained => MemberNote::Drained { is: false },
            () if own.named && !notes.named => MemberNote::Named,
            () if notes.zone != own.zone => MemberNote::Zone { name: own.zone.clone() },
            () if notes.kafka != own.kafka => MemberNote::Kafka {
                address: own.kafka.clone(),
            },
            () => return,
        };
        let note = NoteMember { node: hands.node, what };
        if let Err(error) = hands.leader.propose(&*hands.cluster, Body::NoteMember(note)).await {
            warn!(%error, "cannot publish this node's attributes yet");
        }
        let noted = hands
            .published
            .changed
            .until(|| hands.published.catalog().member_notes(hands.node) != notes);
        timeout(&hands.environment, ANNOUNCE_AGAIN, noted).await.ok();
    }
}
