//! Publishes a member's attributes other than its name and addresses. Also clears its drained flag after a restart.

use environment::timeout;
use machine::{Body, Feature, Index, MemberAttributes, MemberNote, NoteMember};
use tracing::warn;

use crate::limits::ANNOUNCE_RETRY;
use crate::tasks::TaskContext;

/// Runs until the catalog matches `own`, which contains the configured zone, the Kafka address, and whether the node
/// was named explicitly.
pub async fn run(context: TaskContext, own: MemberAttributes) {
    let mut seen = Index::default();
    while context.wait_for_change(&mut seen).await {
        let catalog = context.published.catalog();
        if !catalog.has(Feature::Members) || !catalog.cluster.nodes.contains_key(&context.node) {
            continue;
        }
        // The local state may be stale after a restart.
        if context.cluster.fresh().await.is_err() {
            continue;
        }
        let notes = context.published.catalog().member_attributes(context.node);
        let what = match () {
            () if notes.drained => MemberNote::Drained { is: false },
            () if own.named && !notes.named => MemberNote::Named,
            () if notes.zone != own.zone => MemberNote::Zone { name: own.zone.clone() },
            () if notes.kafka != own.kafka => MemberNote::Kafka {
                address: own.kafka.clone(),
            },
            () => return,
        };
        let note = NoteMember {
            node: context.node,
            what,
        };
        if let Err(error) = context.leader.propose(&*context.cluster, Body::NoteMember(note)).await {
            warn!(%error, "cannot publish this node's attributes yet");
        }
        let noted = context
            .published
            .changed
            .until(|| context.published.catalog().member_attributes(context.node) != notes);
        timeout(&context.environment, ANNOUNCE_RETRY, noted).await.ok();
    }
}
