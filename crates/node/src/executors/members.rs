//! The leader takes in nodes that have registered: as learners first, as voters once they have caught up. It has the Raft group change
//! to the voters that were planned.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::{Catalog, Feature, Index, NodeId, Roster, Stage, Way};
use tracing::{info, warn};

use super::Hands;
use super::leadership::hand_over_to;
use crate::calls::answering;
use crate::raft::View;

/// How long a change of members may take: it is answered when it is applied.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        let view = hands.group.view();
        let now = hands.environment.clock.now();
        let near = hands.followers.look(&view.members, &hands.log, view.last, now);
        // A change of members under way goes on by itself; here nobody waits for it for ever.
        let taken = timeout(&hands.environment, MEMBERS_TIMEOUT, look(&hands, &view, &near)).await;
        if taken.is_err() {
            warn!("a change of members takes long: looking again");
        }
    }
}

async fn look(hands: &Hands, view: &View, near: &BTreeSet<NodeId>) {
    let catalog = hands.published.catalog();
    if hands.published.facts().applied < view.members_at {
        // What the catalog says is of other members than those that the group has: a leader that has just begun has yet to apply
        // what it lacks.
        return;
    }
    if view.joint {
        // Only one that a former leader left: this one does its changes one after the other, to the end.
        if let Err(error) = hands.group.settle_members().await {
            warn!(%error, "a change of members could not be finished yet");
        }
        return;
    }
    // One whose node never came, and whose plan was given up.
    let strangers = view.members.iter().filter(|member| !member.voter);
    let strangers = strangers.filter(|member| !catalog.cluster.nodes.contains_key(&member.node));
    let strangers: BTreeSet<NodeId> = strangers.map(|member| member.node).collect();
    if catalog.has(Feature::Members) && !strangers.is_empty() {
        if let Err(error) = hands.group.drop_learners(&strangers).await {
            warn!(%error, "members that were given up could not be taken out yet");
        }
        return;
    }
    match catalog.members_change() {
        Some((_, record, roster)) if record.stage == Stage::Switched => change(hands, view, &catalog, roster).await,
        change => take_in(hands, view, &catalog, (near, change.is_some())).await,
    }
}

/// Adds whoever has registered, and gives those a vote that are to have one. While others are `planned`, they are who votes next.
async fn take_in(hands: &Hands, view: &View, catalog: &Catalog, (near, planned): (&BTreeSet<NodeId>, bool)) {
    for (node, known) in &catalog.cluster.nodes {
        let result = match view.members.iter().find(|member| member.node == *node) {
            None => {
                let added = hands.group.add_learner(*node, &known.peer_address).await;
                added.map(|()| "a node joins as a learner")
            }
            Some(member) if member.voter => continue,
            Some(_) => {
                if planned || !near.contains(node) || !is_promotable(catalog, *node) {
                    continue;
                }
                // The node's notes follow its registration in the log, and a new leader may not have applied them yet.
                if hands.cluster.fresh().await.is_err() || !is_promotable(&hands.published.catalog(), *node) {
                    return;
                }
                let promoted = hands.group.promote(*node).await;
                promoted.map(|()| "a node has caught up and votes")
            }
        };
        match result {
            Ok(what) => info!(%node, name = known.name, what),
            Err(error) => warn!(%node, %error, "a node could not be taken in yet"),
        }
        // The membership has changed: look at it afresh before the next one.
        return;
    }
}

/// Returns whether a learner becomes an additional voter. One that has the name of a voter replaces that voter instead.
fn is_promotable(catalog: &Catalog, node: NodeId) -> bool {
    let replaces = catalog.has(Feature::Members) && catalog.namesake(node).is_some();
    !replaces && !catalog.member_notes(node).learner
}

/// Has the group change to the planned members. A leader that has no vote then hands over first.
async fn change(hands: &Hands, view: &View, catalog: &Catalog, roster: &Roster) {
    let (voters, beside) = (&roster.after, &catalog.cluster.members.beside);
    let is_unknown = |node: &&NodeId| !view.members.iter().any(|member| member.node == **node);
    if let Some(node) = voters.iter().find(is_unknown) {
        // One that is to vote before it has the data may not even follow yet.
        let address = catalog.cluster.nodes.get(node).map(|known| known.peer_address.as_str());
        if let Err(error) = hands.group.add_learner(*node, address.unwrap_or_default()).await {
            warn!(%node, %error, "a node could not be taken in yet");
        }
        return;
    }
    // From the first step on writes wait for a majority of them too, and nothing takes that back.
    if (voters & &answering(&hands.group).await).len() * 2 <= voters.len() {
        return;
    }
    let with_vote = |votes: bool| -> BTreeSet<NodeId> {
        let members = view.members.iter().filter(|member| member.voter == votes);
        members.map(|member| member.node).collect()
    };
    let now = with_vote(true);
    let dropped = &with_vote(false) & &beside.dropped;
    if now == *voters && dropped.is_empty() {
        // What came of it is applied soon.
        return;
    }
    let changed = match () {
        () if now == *voters => hands.group.drop_learners(&dropped).await,
        () if !voters.contains(&hands.node) && !voters.is_disjoint(&now) => {
            let staying: Vec<NodeId> = voters.iter().copied().collect();
            hand_over_to(&hands.environment, &hands.group, hands.node, &staying).await;
            return;
        }
        // Another may have been given a vote since it was planned.
        () if beside.way == Way::OneStep && now.symmetric_difference(voters).count() == 1 => {
            hands.group.set_voters_at_once(voters).await
        }
        // Where none of them votes yet, one of theirs takes over in the middle of it and finishes it: would this leader take itself out,
        // they would elect somebody only once its lease is over.
        () if voters.is_disjoint(&now) => {
            let begun = hands.group.begin_voters(voters).await;
            if begun.is_ok() {
                let staying: Vec<NodeId> = voters.iter().copied().collect();
                hand_over_to(&hands.environment, &hands.group, hands.node, &staying).await;
            }
            begun
        }
        () => hands.group.set_voters(voters).await,
    };
    match changed {
        Ok(()) => info!(?voters, "the members have changed"),
        Err(error) => warn!(%error, "the members could not be changed yet"),
    }
}
