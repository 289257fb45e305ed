//! Membership changes.
//!
//! A plan names the complete set of future voters. Once the new voters have caught up, the leader changes the Raft
//! configuration in one joint-consensus step, however many voters differ. The entry with the new configuration
//! completes the change. Removed members are deleted from the catalog, and their ids are never reused.

pub(crate) mod admission;
mod attributes;
mod fault_tolerance;
pub(crate) mod model;
mod newcomers;
mod recovery;
mod registration;

use std::collections::BTreeSet;

use crate::change::lifecycle;
use crate::{
    Blocker, BlockerKind, Catalog, Change, ChangeEventKind, ChangeId, Decision, Feature, Index, NamedNode, NodeId,
    Report, Stage, Step, Subject, TimeMs, limits, refused, standby, topology,
};
use model::{MemberAttributes, MembershipOptions, PlanDirection, PlanMembers, Recovered, Roster};

pub(crate) use attributes::update_member;
pub use fault_tolerance::may_fail;
pub(crate) use recovery::{promote_standbys, recover};
pub(crate) use registration::found;

/// The default node name. A node with this name does not implicitly replace a member with the same name.
pub const UNNAMED: &str = "a";

impl PlanMembers {
    /// Returns a plan that removes a voter or a learner.
    #[must_use]
    pub fn without(catalog: &Catalog, node: NodeId, reason: &str) -> PlanMembers {
        let mut voters = catalog.voters.clone();
        let voted = voters.remove(&node);
        let dropped = (!voted).then_some(node).into_iter().collect();
        PlanMembers {
            before: catalog.voters.clone(),
            voters,
            reason: reason.to_owned(),
            options: MembershipOptions {
                dropped,
                ..MembershipOptions::default()
            },
            ..PlanMembers::default()
        }
    }
}

/// Returns the reason why apply would reject the plan, if it would.
#[must_use]
pub fn check_members(catalog: &Catalog, request: &PlanMembers) -> Option<String> {
    match check(catalog, request) {
        Err(Decision::Refused { reason, .. }) => Some(reason),
        _ => None,
    }
}

/// Plans a membership change, or rejects it.
pub(crate) fn plan(catalog: &mut Catalog, at: (Index, TimeMs), request: PlanMembers) -> Decision {
    if let Err(refused) = check(catalog, &request) {
        return refused;
    }
    catalog.cluster.standby.is_switching = request.is_switchover(catalog);
    let after = request.after(catalog);
    let demotes_only_learners = after == catalog.voters && request.options.dropped.is_empty();
    catalog.expect(&request.options.expected);
    let (before, reason, beside) = (request.before, request.reason, request.options);
    let names = |ids: BTreeSet<NodeId>| -> Vec<NamedNode> { ids.into_iter().map(|id| catalog.named(id)).collect() };
    let what = ChangeEventKind::MembersPlanned {
        added: names(&after - &catalog.voters),
        removed: names(&(&(&catalog.voters - &after) - &beside.demoted) | &beside.dropped),
    };
    catalog.cluster.members.options = beside;
    let subject = Subject::Members(Roster { before, after });
    let change = lifecycle::begin(catalog, at, subject, what, &reason);
    if demotes_only_learners {
        // No Raft configuration follows that would complete the change.
        settle(catalog, at);
    }
    Decision::Planned(change)
}

/// Plans a change of the leader towards the desired topology, or rejects it.
pub(crate) fn reconcile(catalog: &mut Catalog, at: (Index, TimeMs), request: PlanMembers) -> Decision {
    let decision = topology::refusal(catalog, &request).unwrap_or_else(|| plan(catalog, at, request));
    if let Decision::Planned(change) = decision {
        catalog.cluster.topology.change = Some(change);
    }
    decision
}

fn check(catalog: &Catalog, request: &PlanMembers) -> Result<(), Decision> {
    let invalid = |reason: &str| Err(refused("members_invalid", reason));
    if request.reason.len() > limits::REASON_BYTES_MAX {
        let detail = format!("the reason exceeds the limit of {} bytes", limits::REASON_BYTES_MAX);
        return Err(refused("reason_too_long", detail));
    }
    let (after, options) = (request.after(catalog), &request.options);
    if after.is_empty() {
        return invalid("a cluster requires at least one voter");
    }
    if let Some(stranger) = request.voters.iter().find(|id| !catalog.cluster.nodes.contains_key(id)) {
        let detail = format!("node {stranger} is not registered: start it with --join first");
        return Err(refused("unknown_node", detail));
    }
    if request.before != catalog.voters {
        return invalid("the voters have changed since the plan was made: review the members, and try again");
    }
    if after == catalog.voters && options.dropped.is_empty() && demoted_learners(catalog, &after, options).is_empty() {
        return invalid("the cluster already has exactly those voters");
    }
    if let Err(reason) = newcomers::check(catalog, options).and_then(|()| check_options(catalog, &after, options)) {
        return invalid(&reason);
    }
    if standby::lifts_bound(catalog, request) {
        return invalid(
            "no standby would remain, so standby-lag-max-ms would no longer stop these voters after a promotion: run \
             `seachange settings unset standby-lag-max-ms` first",
        );
    }
    match catalog.members_change() {
        Some((id, ..)) => {
            let detail = format!("membership change {id} is in progress: wait for it, or abort it");
            Err(refused("change_running", detail))
        }
        None => Ok(()),
    }
}

/// Returns the learners that a plan demotes, which means that they are no longer spares.
fn demoted_learners(catalog: &Catalog, after: &BTreeSet<NodeId>, options: &MembershipOptions) -> BTreeSet<NodeId> {
    if !catalog.has(Feature::Topology) {
        return BTreeSet::new();
    }
    &(&(&options.demoted & &catalog.learners) - after) - &options.dropped
}

fn check_options(catalog: &Catalog, after: &BTreeSet<NodeId>, options: &MembershipOptions) -> Result<(), String> {
    let MembershipOptions { demoted, dropped, .. } = options;
    let others = &(&catalog.voters - after) | &demoted_learners(catalog, after, options);
    if let Some(node) = demoted.difference(&others).next() {
        let name = catalog.node_name(*node);
        return Err(format!(
            "{name} cannot be demoted, because the plan does not remove it from the voters"
        ));
    }
    let is_learner = |node: &NodeId| catalog.cluster.nodes.contains_key(node) && !catalog.voters.contains(node);
    if let Some(node) = dropped.iter().find(|node| !is_learner(node) || after.contains(node)) {
        let name = catalog.node_name(*node);
        return Err(format!("{name} is not a learner"));
    }
    let differ = after.symmetric_difference(&catalog.voters).count();
    if options.direction == PlanDirection::OneStep && differ != 1 {
        return Err(format!(
            "the plan changes {differ} voters, but a single step can safely change only one, because the old and new \
             quorums must overlap: omit --one-step"
        ));
    }
    Ok(())
}

/// Performs a step of a membership change whose Raft configuration has not started to change.
pub(super) fn perform_step(
    catalog: &mut Catalog,
    index: Index,
    id: ChangeId,
    step: Step,
) -> Result<ChangeEventKind, Decision> {
    match step {
        Step::Abort => {
            lifecycle::end(catalog, id, Stage::Aborted);
            catalog.remove_placeholders();
            catalog.cluster.standby.is_switching = false;
            catalog.cluster.members.options = MembershipOptions::default();
            Ok(ChangeEventKind::Aborted)
        }
        Step::Switch => {
            if let Some(change) = catalog.changes.get_mut(&id) {
                change.stage = Stage::Switched;
                change.switch_index = Some(index);
            }
            Ok(ChangeEventKind::MembersSwitched)
        }
        Step::Approve | Step::Finalize | Step::Revert | Step::Confirm => Err(refused(
            "step_refused",
            format!("membership change {id} does not support that step: abort it, or let it complete"),
        )),
    }
}

/// Returns whether the Raft group still has the voters that it had when the change was planned.
pub(super) fn has_not_started(catalog: &Catalog, subject: &Subject) -> bool {
    matches!(subject, Subject::Members(roster) if roster.before == catalog.voters && roster.after != roster.before)
}

/// Completes the running membership change, if the Raft configuration now matches its plan.
pub(crate) fn settle(catalog: &mut Catalog, at: (Index, TimeMs)) {
    let Some((id, _, roster)) = catalog.members_change() else {
        return;
    };
    let options = &catalog.cluster.members.options;
    if catalog.voters != roster.after || !options.dropped.is_disjoint(&catalog.learners) {
        return;
    }
    let (new, old) = (&roster.after - &roster.before, &roster.before - &roster.after);
    let gone = &(&old - &options.demoted) | &options.dropped;
    let options = std::mem::take(&mut catalog.cluster.members.options);
    let gone = &gone - &catalog.learners;
    catalog.unregister(gone.iter().copied());
    topology::settle(catalog, id, &new, &options.demoted);
    let is_automatic = catalog.cluster.topology.change == Some(id);
    let is_switchover = catalog.cluster.standby.is_switching;
    if is_switchover {
        standby::exchange_roles(catalog, at.0, &options.demoted);
    } else {
        standby::leave(catalog, at.0, &(&gone | &new));
    }
    let notes = &mut catalog.cluster.members.attributes;
    notes.retain(|node, _| !gone.contains(node));
    for node in options.demoted.iter().filter(|_| !is_switchover && !is_automatic) {
        notes.entry(*node).or_default().learner = true;
    }
    for node in new {
        notes.entry(node).or_default().learner = false;
    }
    notes.retain(|_, notes| *notes != MemberAttributes::default());
    lifecycle::end(catalog, id, Stage::Finalized);
    catalog.record_event(id, at, ChangeEventKind::MembersChanged);
}

/// Returns the change's blockers. No step is ever reported as due, because only the leader knows when a node has caught
/// up.
pub(super) fn report(catalog: &Catalog, change: &Change, roster: &Roster) -> Report {
    let planned = change.history.first().map_or(TimeMs(0), |event| event.time);
    let new = roster.after.difference(&catalog.voters);
    let waits = catalog.cluster.members.options.direction != PlanDirection::BeforeData;
    let blocker = |id: &NodeId| Blocker {
        node: Some(*id),
        since: planned,
        kind: BlockerKind::CaughtUp {
            node: catalog.named(*id),
        },
    };
    let is_blocked = waits && matches!(change.stage, Stage::Preparing | Stage::Ready);
    let mut blockers: Vec<Blocker> = new.filter(|_| is_blocked).map(blocker).collect();
    if blockers.is_empty() && !change.stage.is_final() {
        let voters = roster.after.iter().map(|node| catalog.named(*node)).collect();
        blockers.push(Blocker {
            node: None,
            since: planned,
            kind: BlockerKind::FutureVoters { voters },
        });
    }
    Report { blockers, due: None }
}

impl Catalog {
    /// Returns the running membership change, if any.
    #[must_use]
    pub fn members_change(&self) -> Option<(ChangeId, &Change, &Roster)> {
        self.changes.iter().find_map(|(id, change)| match &change.subject {
            Subject::Members(roster) if !change.stage.is_final() => Some((*id, change, roster)),
            Subject::Members(_)
            | Subject::Application(_)
            | Subject::Level(_)
            | Subject::Migration(_)
            | Subject::Takeover(_)
            | Subject::Security(_) => None,
        })
    }

    /// Returns the voter that a learner may replace: the only voter with the same name. A standby replaces no voter.
    #[must_use]
    pub fn namesake(&self, learner: NodeId) -> Option<NodeId> {
        if self.is_standby(learner) {
            return None;
        }
        let is_voter = |node: &NodeId| *node != learner && self.voters.contains(node);
        let mut voters = self.members_with_same_name(learner).filter(is_voter);
        let only = voters.next()?;
        voters.next().is_none().then_some(only)
    }

    /// Returns all members with the same name as `node`, including `node`. Returns none if `node` only has the default
    /// name.
    pub fn members_with_same_name(&self, node: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        let name = |node: &NodeId| self.cluster.nodes.get(node).map(|node| node.name.as_str());
        let own = name(&node).filter(|own| *own != UNNAMED || self.member_attributes(node).named);
        let members = self.voters.union(&self.learners).copied();
        members.filter(move |other| own.is_some() && name(other) == own)
    }

    /// Returns a message that explains why a former member was removed.
    #[must_use]
    pub fn removal_reason(&self, node: NodeId) -> String {
        if let Some(notice) = self.supersession(node) {
            return notice.reason();
        }
        let recoveries = self.cluster.members.recoveries.iter().zip(2..);
        let without = |(recovered, _): &(&Recovered, u64)| recovered.request.dead.contains(&node);
        match recoveries.into_iter().find(without) {
            Some((recovered, epoch)) => format!(
                "the cluster lost its quorum, and was recovered without node {node} in epoch {epoch}, starting at \
                 entry {}; any entries that this node has accepted since then exist on no other node",
                recovered.index
            ),
            None => format!("node {node} was removed from the cluster"),
        }
    }

    /// Returns whether a node with this id was a member and has been removed. Ids are never reused.
    #[must_use]
    pub fn was_removed(&self, node: NodeId) -> bool {
        node != NodeId(0) && node < self.cluster.node_next && !self.cluster.nodes.contains_key(&node)
    }
}
