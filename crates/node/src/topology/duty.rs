//! Proposes the planner's changes one at a time, and aborts one that is no longer safe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::health::Zones;
use environment::Instant;
use machine::{
    Body, Catalog, ChangeStep, LeaderWait, LeaderWaitKind, MembershipOptions, NodeId, PlanMembers, Roster, Setting,
    Stage, Step,
};

use super::deviations;
use super::planner::{Member, Situation, State};
use crate::background::{Due, Duty, LeaderView};
use crate::limits::{PROMOTE_LAG_MAX, REPLACE_AFTER};
use crate::members::absence_duty::Absent;
use crate::raft::is_alive;

/// The time for which a spare must respond before it is promoted. The nodes of a returning zone then join in one change.
const SPARE_STABLE: Duration = Duration::from_secs(5);
/// The time after an aborted change during which its spares are not promoted.
const RETRY_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Reconciler {
    absent: Absent,
    /// The time since which each member has responded.
    present: BTreeMap<NodeId, Instant>,
    /// The roster of the running change, if the leader planned it.
    running: Option<Roster>,
    /// The time since which a spare of the running change has lagged.
    lagging_since: Option<Instant>,
    /// The spares of aborted changes, each with the time from which it may be tried again.
    resting: BTreeMap<NodeId, Instant>,
}

impl Duty for Reconciler {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let dead = self.observe(view);
        let Some((change, record, roster)) = catalog.members_change() else {
            self.lagging_since = None;
            return self.plan(view, &dead);
        };
        self.running.as_ref()?;
        let lags = record.stage != Stage::Switched
            && !roster.after.difference(&roster.before).all(|node| is_near(view, *node));
        self.lagging_since = lags.then(|| self.lagging_since.unwrap_or(view.now));
        let is_stuck = self
            .lagging_since
            .is_some_and(|since| view.now - since >= REPLACE_AFTER);
        let reason = obstacle(view, roster, record.stage).or(is_stuck.then_some("a new voter does not catch up"))?;
        let reason = reason.to_owned();
        let step = Step::Abort;
        let body = Body::ChangeStep(ChangeStep { change, step, reason });
        Some(Due::new(body, "aborting a change towards the desired topology"))
    }

    fn waits(&self, view: &LeaderView<'_>) -> Vec<LeaderWait> {
        let waits = [
            deviations::of_voters(view.catalog()),
            deviations::of_leader(view),
            self.countdown(view),
        ];
        waits.into_iter().flatten().collect()
    }
}

impl Reconciler {
    /// Updates the timers, and returns the members that have been unreachable for too long.
    fn observe(&mut self, view: &LeaderView<'_>) -> BTreeSet<NodeId> {
        let catalog = view.catalog();
        let alive = view.members.iter().filter(|member| member.alive);
        let since = |node| self.present.get(&node).copied().unwrap_or(view.now);
        self.present = alive.map(|member| (member.node, since(member.node))).collect();
        let own = catalog
            .members_change()
            .filter(|(id, ..)| catalog.cluster.topology.change == Some(*id));
        let previous = std::mem::replace(&mut self.running, own.map(|(.., roster)| roster.clone()));
        if let Some(roster) = previous.filter(|roster| self.running.is_none() && roster.after != catalog.voters) {
            let spares = roster.after.difference(&roster.before);
            self.resting.extend(spares.map(|node| (*node, view.now + RETRY_AFTER)));
        }
        self.resting.retain(|_, until| view.now < *until);
        self.absent
            .observe(view.members, view.node, view.now, dead_after(catalog))
    }

    fn plan(&self, view: &LeaderView<'_>, dead: &BTreeSet<NodeId>) -> Option<Due> {
        let catalog = view.catalog();
        let members = catalog.voters.union(&catalog.learners).filter_map(|node| {
            Some(Member {
                node: *node,
                zone: catalog.zone_of(*node),
                state: self.state(view, *node, dead)?,
                leader_rank: catalog.leader_rank(*node),
            })
        });
        let situation = Situation {
            desired: catalog.desired_voters()?,
            members: members.collect(),
            leader: view.node,
            is_rolling: catalog.setting(Setting::RollingSince).is_some(),
        };
        // The catalog lags behind Raft while a member is being promoted outside of a change.
        let voters = view.members.iter().filter(|member| member.voter);
        if !voters.map(|member| member.node).eq(catalog.voters.iter().copied()) {
            return None;
        }
        let voters = situation.plan()?;
        let demoted = &catalog.voters - &voters;
        let actions = [("promoting", &voters - &catalog.voters), ("demoting", demoted.clone())];
        let actions = actions
            .iter()
            .filter(|(_, nodes)| !nodes.is_empty())
            .map(|(verb, nodes)| {
                let names = Vec::from_iter(nodes.iter().map(|node| catalog.node_name(*node)));
                format!("{verb} {}", names.join(" and "))
            });
        let description = Vec::from_iter(actions).join(", and ");
        let plan = PlanMembers {
            before: catalog.voters.clone(),
            voters,
            reason: "the voters differ from the desired topology".to_owned(),
            options: MembershipOptions {
                demoted,
                ..MembershipOptions::default()
            },
            ..PlanMembers::default()
        };
        Some(Due::new(Body::ReconcileMembers(plan), description))
    }

    /// Returns `None` for a learner that cannot be promoted now.
    fn state(&self, view: &LeaderView<'_>, node: NodeId, dead: &BTreeSet<NodeId>) -> Option<State> {
        let catalog = view.catalog();
        if !catalog.voters.contains(&node) {
            let is_available = catalog.is_spare(node)
                && !catalog.is_drained(node)
                && !self.resting.contains_key(&node)
                && view.now - *self.present.get(&node)? >= SPARE_STABLE
                && is_near(view, node)
                && view.summary.tiering.may_vote(node);
            return is_available.then_some(State::Spare);
        }
        let is_live = node == view.node || self.present.contains_key(&node) && view.caught_up.contains(&node);
        Some(match () {
            () if catalog.is_drained(node) => State::Uncertain,
            () if dead.contains(&node) => State::Dead,
            () if !is_live => State::Uncertain,
            () if catalog.cluster.topology.pinned.contains(&node) => State::Pinned,
            () => State::Live,
        })
    }

    /// Describes the change that follows if the unreachable voters do not return.
    fn countdown(&self, view: &LeaderView<'_>) -> Option<LeaderWait> {
        let catalog = view.catalog();
        let mut silent = self.absent.countdowns(view.now, dead_after(catalog));
        silent.retain(|node, _| catalog.voters.contains(node) && catalog.members_change().is_none());
        let left = silent.values().max()?.as_secs();
        let due = self.plan(view, &silent.into_keys().collect())?;
        Some(LeaderWait {
            kind: LeaderWaitKind::Membership,
            message: format!(
                "{} within {left} s, unless the unreachable voters respond again",
                due.description
            ),
        })
    }
}

/// Returns whether a member has nearly all applied entries. [`LeaderView::caught_up`] omits a permanent learner, which
/// verifies its rows only when its promotion is planned.
fn is_near(view: &LeaderView<'_>, node: NodeId) -> bool {
    let matched = view
        .members
        .iter()
        .find(|member| member.node == node)
        .and_then(|member| member.matched);
    matched.is_some_and(|matched| view.summary.applied.0.saturating_sub(matched.0) <= PROMOTE_LAG_MAX)
}

/// Returns the time after which an unreachable voter is replaced or demoted.
fn dead_after(catalog: &Catalog) -> Duration {
    let seconds = catalog
        .setting(Setting::RemoveDeadSeconds)
        .filter(|seconds| *seconds > 0);
    seconds.map_or(REPLACE_AFTER, Duration::from_secs)
}

/// Returns the reason why a change that the leader has planned must not continue, if there is one.
fn obstacle(view: &LeaderView<'_>, roster: &Roster, stage: Stage) -> Option<&'static str> {
    let catalog = view.catalog();
    let lives = |node: &NodeId| is_alive(view.members, view.node, *node);
    let [before, after] = [&roster.before, &roster.after].map(|voters| {
        Zones::from_iter(
            voters
                .iter()
                .map(|node| (catalog.zone_of(*node), lives(node) && !catalog.is_drained(*node))),
        )
    });
    if stage == Stage::Switched {
        // Raft may be about to change, unless the new voters have no quorum.
        let voters = view.members.iter().filter(|member| member.voter);
        let has_started = !voters.map(|member| member.node).eq(roster.before.iter().copied());
        let is_blocked = roster.after.iter().filter(|node| lives(node)).count() * 2 <= roster.after.len();
        return (is_blocked && !has_started).then_some("most of the new voters do not respond");
    }
    let mut changed = roster.after.symmetric_difference(&roster.before);
    match () {
        () if catalog.desired_voters().is_none() => Some("the setting voters was unset"),
        () if changed.any(|node| catalog.is_drained(*node)) => Some("one of its members was drained"),
        () if !roster.after.difference(&roster.before).all(lives) => Some("a new voter does not respond"),
        () if after.voters_may_fail() < before.voters_may_fail() || after.may_fail() < before.may_fail() => {
            Some("it would now lower the fault tolerance")
        }
        () => None,
    }
}

#[cfg(test)]
mod tests {
    use machine::{Change, ChangeId, Index, Subject, TimeMs};

    use super::*;
    use crate::raft::MemberView;
    use crate::state::applied_state::AppliedSummary;

    /// A leader, node 1, with the voters 1 to 3 and the spare 4.
    struct Leader {
        duty: Reconciler,
        catalog: Catalog,
        now: Instant,
        applied: Index,
    }

    fn ids(nodes: [u64; 3]) -> BTreeSet<NodeId> {
        nodes.map(NodeId).into()
    }

    impl Leader {
        fn new() -> Leader {
            let mut catalog = Catalog {
                voters: ids([1, 2, 3]),
                learners: [NodeId(4)].into(),
                ..Catalog::default()
            };
            catalog.cluster.settings.insert(Setting::Voters, 3);
            let (duty, now, applied) = Default::default();
            Leader {
                duty,
                catalog,
                now,
                applied,
            }
        }

        fn after(&mut self, time: Duration, down: &[u64]) -> Option<Body> {
            self.now = self.now + time;
            let summary = AppliedSummary {
                catalog: self.catalog.clone().into(),
                applied: self.applied,
                ..AppliedSummary::default()
            };
            let members = [1, 2, 3, 4].map(|node| MemberView {
                node: NodeId(node),
                voter: node < 4,
                matched: Some(Index(0)),
                alive: !down.contains(&node),
            });
            let view = LeaderView {
                level_warning: None,
                summary: &summary,
                members: &members,
                caught_up: &ids([1, 2, 3]),
                levels: &BTreeMap::new(),
                node: NodeId(1),
                now: self.now,
                log_time: TimeMs(0),
            };
            self.duty.next(&view).map(|due| due.body)
        }

        fn start_replacement(&mut self) {
            let change = Change {
                subject: Subject::Members(Roster {
                    before: ids([1, 2, 3]),
                    after: ids([1, 2, 4]),
                }),
                stage: Stage::Preparing,
                readiness: BTreeMap::new(),
                switch_index: None,
                history: Vec::new(),
            };
            self.catalog.changes.insert(ChangeId(7), change);
        }
    }

    #[test]
    fn replacement_waits_for_both_timers() {
        let mut leader = Leader::new();
        assert_eq!(leader.after(Duration::ZERO, &[3]), None);
        assert_eq!(leader.after(SPARE_STABLE, &[3]), None, "the voter may return");
        assert_eq!(leader.after(REPLACE_AFTER, &[3, 4]), None);
        assert_eq!(leader.after(SPARE_STABLE, &[3]), None, "the spare has just returned");
        let due = leader.after(SPARE_STABLE, &[3]);
        assert!(matches!(due, Some(Body::ReconcileMembers(plan)) if plan.voters == ids([1, 2, 4])));
        leader
            .catalog
            .cluster
            .members
            .attributes
            .entry(NodeId(3))
            .or_default()
            .drained = true;
        assert_eq!(leader.after(REPLACE_AFTER, &[3]), None);
    }

    #[test]
    fn lagging_spare_is_given_up() {
        let mut leader = Leader::new();
        leader.start_replacement();
        leader.catalog.cluster.topology.change = Some(ChangeId(7));
        leader.applied = Index(PROMOTE_LAG_MAX + 1);
        assert_eq!(leader.after(Duration::ZERO, &[3]), None);
        assert!(matches!(leader.after(REPLACE_AFTER, &[3]), Some(Body::ChangeStep(_))));
    }

    #[test]
    fn only_own_change_is_aborted() {
        let mut leader = Leader::new();
        leader.start_replacement();
        assert_eq!(leader.after(Duration::ZERO, &[3, 4]), None);
        leader.catalog.cluster.topology.change = Some(ChangeId(7));
        assert_eq!(leader.after(REPLACE_AFTER, &[3]), None);
        let due = leader.after(Duration::ZERO, &[3, 4]);
        assert!(matches!(due, Some(Body::ChangeStep(step)) if step.step == Step::Abort));
        leader.catalog.changes = Default::default();
        assert_eq!(leader.after(Duration::ZERO, &[3]), None);
        assert_eq!(leader.after(SPARE_STABLE, &[3]), None, "the spare has just failed");
        assert!(leader.after(RETRY_AFTER, &[3]).is_some());
    }
}
