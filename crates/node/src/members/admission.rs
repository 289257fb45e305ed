//! Keeps the Raft membership in line with the catalog. The leader adds registered nodes as learners, promotes them once
//! they have caught up, and carries out planned changes of voters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use environment::timeout;
use machine::{Catalog, Feature, NodeId, PlanDirection, Reads, Roster, Stage};
use store::log::Log;
use tracing::{debug, info, warn};

use super::followers::Followers;
use super::leadership::transfer_leadership_to;
use super::probes::responsive_members;
use crate::background::StateWatch;
use crate::metrics::debug_log::CHANGE;
use crate::raft::{Group, View};

/// Timeout for a membership change, which completes when its entry is applied.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's task that changes the Raft membership.
#[derive(Clone)]
pub struct MembershipReconciler {
    pub watch: StateWatch,
    pub group: Group,
    pub log: Log,
    pub followers: Followers,
    pub reads: Arc<dyn Reads>,
}

impl MembershipReconciler {
    pub async fn run(mut self) {
        self.watch.report_rounds("membership");
        while self.watch.changed().await {
            let view = self.group.view();
            let now = self.watch.now();
            let caught_up = self.followers.observe(&view.members, &self.log, view.last, now);
            // A membership change continues in Raft after the timeout, so this task need not wait for it indefinitely.
            let reconciling = self.reconcile(&view, &caught_up);
            let reconciled = timeout(&self.watch.environment, MEMBERS_TIMEOUT, reconciling).await;
            if reconciled.is_err() {
                warn!("a membership change is taking a long time; checking again");
            }
        }
    }

    async fn reconcile(&self, view: &View, caught_up: &BTreeSet<NodeId>) {
        let catalog = self.watch.catalog();
        if self.watch.state.summary().applied < view.members_at {
            // The catalog does not reflect the current Raft membership yet. A new leader must first apply the missing
            // entries.
            return;
        }
        if view.joint {
            // This joint configuration was left by a former leader, because this task completes each of its own changes
            // before starting the next.
            return self.finish_joint_change(&catalog).await;
        }
        // Remove learners whose node never joined and whose plan was aborted.
        let orphans = view.members.iter().filter(|member| !member.voter);
        let orphans = orphans.filter(|member| !catalog.cluster.nodes.contains_key(&member.node));
        let orphans: BTreeSet<NodeId> = orphans.map(|member| member.node).collect();
        if catalog.has(Feature::Members) && !orphans.is_empty() {
            if let Err(error) = self.group.drop_learners(&orphans).await {
                warn!(%error, "cannot remove abandoned learners yet");
            }
            return;
        }
        match catalog.members_change() {
            Some((_, record, roster)) if record.stage == Stage::Switched => self.change(view, &catalog, roster).await,
            change => self.admit_nodes(view, &catalog, caught_up, change.is_some()).await,
        }
    }

    async fn finish_joint_change(&self, catalog: &Catalog) {
        let [before, after] = &self.group.voter_sets()[..] else {
            return;
        };
        // A leader that became a learner would keep leading, so it must remove itself unless it can hand over.
        let stays = after.contains(&self.group.node());
        let retains = stays && stay_as_learners(catalog, &(before - after));
        if let Err(error) = self.group.finish_joint_change(retains).await {
            warn!(%error, "cannot finish the membership change yet");
        }
    }

    /// Adds a registered node as a learner, or promotes an eligible learner. No learner is promoted while a membership
    /// change is `planned`, because the plan determines the next voters.
    async fn admit_nodes(&self, view: &View, catalog: &Catalog, caught_up: &BTreeSet<NodeId>, planned: bool) {
        for (node, known) in &catalog.cluster.nodes {
            let result = match view.members.iter().find(|member| member.node == *node) {
                None => {
                    let added = self.group.add_learner(*node, &known.peer_address).await;
                    added.map(|()| "added a node as a learner")
                }
                Some(member) if member.voter => continue,
                Some(_) => {
                    let is_ready = caught_up.contains(node) && self.watch.state.tiering().may_vote(*node);
                    if planned || !is_ready || !is_promotable(catalog, *node) {
                        continue;
                    }
                    // The node's attributes follow its registration in the log, and a new leader may not have applied
                    // them yet.
                    if self.reads.fresh().await.is_err() || !is_promotable(&self.watch.catalog(), *node) {
                        return;
                    }
                    let promoted = self.group.promote(*node).await;
                    promoted.map(|()| "promoted a caught-up learner to voter")
                }
            };
            match result {
                Ok(what) => info!(%node, name = known.name, what),
                Err(error) => warn!(%node, %error, "cannot add or promote the node yet"),
            }
            // The membership may have changed, so reread it before handling the next node.
            return;
        }
    }

    /// Changes the Raft configuration to the planned members. A leader that will not be a voter transfers leadership
    /// first.
    async fn change(&self, view: &View, catalog: &Catalog, roster: &Roster) {
        let (voters, beside) = (&roster.after, &catalog.cluster.members.options);
        let is_unknown = |node: &&NodeId| !view.members.iter().any(|member| member.node == **node);
        if let Some(node) = voters.iter().find(is_unknown) {
            // A node that becomes a voter before it has the data may not even be a learner yet.
            let address = catalog.cluster.nodes.get(node).map(|known| known.peer_address.as_str());
            if let Err(error) = self.group.add_learner(*node, address.unwrap_or_default()).await {
                warn!(%node, %error, "cannot add the node as a learner yet");
            }
            return;
        }
        // Once the change starts, writes also require a majority of the new voters, and the change cannot be undone.
        if (voters & &responsive_members(&self.group).await).len() * 2 <= voters.len() {
            debug!(target: CHANGE, ?voters, "waiting for a majority of the new voters to respond");
            return;
        }
        let with_vote = |votes: bool| -> BTreeSet<NodeId> {
            let members = view.members.iter().filter(|member| member.voter == votes);
            members.map(|member| member.node).collect()
        };
        let now = with_vote(true);
        let dropped = &with_vote(false) & &beside.dropped;
        if now == *voters && dropped.is_empty() {
            // Raft has completed the change, and the result will be applied soon.
            return;
        }
        let staying: Vec<NodeId> = voters.iter().copied().collect();
        let changed = match () {
            () if now == *voters => self.group.drop_learners(&dropped).await,
            () if !voters.contains(&self.group.node()) && !voters.is_disjoint(&now) => {
                transfer_leadership_to(&self.watch.environment, &self.group, &staying).await;
                return;
            }
            // Check again that only one voter differs, because another node may have been promoted since the plan was
            // made.
            () if beside.direction == PlanDirection::OneStep && now.symmetric_difference(voters).count() == 1 => {
                self.group.set_voters_at_once(voters).await
            }
            // None of the new voters is a voter yet, so transfer leadership to one of them during the joint
            // configuration and let it finish the change. If this leader removed itself, the new voters would not hold
            // an election until its lease expired.
            () if voters.is_disjoint(&now) => {
                let started = self.group.begin_voters(voters).await;
                if started.is_ok() {
                    transfer_leadership_to(&self.watch.environment, &self.group, &staying).await;
                }
                started
            }
            () => {
                self.group
                    .set_voters(voters, stay_as_learners(catalog, &(&now - voters)))
                    .await
            }
        };
        match changed {
            Ok(()) => info!(?voters, "membership changed"),
            Err(error) => warn!(%error, "cannot change the membership yet"),
        }
    }
}

/// Returns whether all of the `former` voters remain members. They then keep receiving entries without a gap.
fn stay_as_learners(catalog: &Catalog, former: &BTreeSet<NodeId>) -> bool {
    match catalog.members_change() {
        Some(_) => former.is_subset(&catalog.cluster.members.options.demoted),
        None => former.iter().all(|node| catalog.cluster.nodes.contains_key(node)),
    }
}

/// Returns whether a learner may be promoted to an additional voter. A learner with the same name as a voter replaces
/// that voter instead.
fn is_promotable(catalog: &Catalog, node: NodeId) -> bool {
    let replaces = catalog.has(Feature::Members) && catalog.namesake(node).is_some();
    // With a desired topology, the leader chooses among the spares instead.
    !replaces
        && catalog.desired_voters().is_none()
        && !catalog.member_attributes(node).learner
        && !catalog.is_with_standbys(node)
}
