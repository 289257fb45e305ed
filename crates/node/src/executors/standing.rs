//! What a member says of itself beside its name and addresses. Whoever has started again is not about to be stopped any more.

use environment::timeout;
use machine::{Body, Feature, Index, MemberNote, MemberNotes, NoteMember};
use tracing::warn;

use super::Hands;
use crate::limits::ANNOUNCE_AGAIN;

/// `own`: its zone, its address for Kafka's clients and whether it was given its name, as it was told.
pub async fn run(hands: Hands, own: MemberNotes) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        let catalog = hands.published.catalog();
        if !catalog.has(Feature::Members) || !catalog.cluster.nodes.contains_key(&hands.node) {
            continue;
        }
        // What was applied before the last stop may be out of date.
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
            warn!(%error, "what this node says of itself could not be noted yet");
        }
        let noted = hands
            .published
            .changed
            .until(|| hands.published.catalog().member_notes(hands.node) != notes);
        timeout(&hands.environment, ANNOUNCE_AGAIN, noted).await.ok();
    }
}
