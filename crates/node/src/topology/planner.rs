//! Chooses the next set of voters.
//!
//! A set replaces the current one only if it tolerates at least as many failures of nodes and of zones, and has a
//! strictly better [`Score`]. The score does not depend on the leader, so the changes end unless members fail or return.
//! A joint configuration tolerates the minimum of its two sets, so the tolerance does not drop during a change either.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use client::health::Zones;
use machine::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// A learner that can be promoted now.
    Spare,
    /// A voter that responds and has caught up.
    Live,
    /// A live voter that an operator has chosen.
    Pinned,
    /// A voter that is drained, lagging or briefly unreachable. It remains a voter, but does not count as alive.
    Uncertain,
    /// A voter that has been unreachable for too long.
    Dead,
}

/// A voter, or a spare that is available.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member<'a> {
    pub node: NodeId,
    pub zone: &'a str,
    pub state: State,
    /// The position of its zone among those that are preferred for the leader.
    pub leader_rank: Option<usize>,
}

impl Member<'_> {
    fn is_live(&self) -> bool {
        matches!(self.state, State::Spare | State::Live | State::Pinned)
    }
}

/// The input of the planner.
#[derive(Debug, Clone)]
pub(super) struct Situation<'a> {
    pub members: Vec<Member<'a>>,
    pub desired: usize,
    pub leader: NodeId,
    /// Whether a rolling restart is in progress.
    pub is_rolling: bool,
}

/// The quality of a set of voters. The fields are compared in order, and greater is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    excess: Reverse<usize>,
    nodes_may_fail: Option<usize>,
    zones_may_fail: usize,
    missing: Reverse<usize>,
    live: usize,
    /// The sum of the squared sizes of the zones, which is lowest if the voters are spread evenly.
    crowding: Reverse<usize>,
    leader_rank: Reverse<usize>,
}

impl<'a> Situation<'a> {
    /// Returns the voters after the next change, or `None` if no change is both safe and an improvement.
    pub fn plan(&self) -> Option<BTreeSet<NodeId>> {
        let current = self.with(|state| state != State::Spare);
        let (uncertain, dead) = (
            self.with(|state| state == State::Uncertain),
            self.with(|state| state == State::Dead),
        );
        // Exchanging a dead voter for a spare is safe whichever of the other voters are alive.
        let only_replaces = self.is_rolling || !uncertain.is_empty();
        let fixed = self.with(|state| state == State::Pinned || state == State::Live && only_replaces);
        let now = self.score(&current);
        now.nodes_may_fail?;
        let ranked = self.ranked(&fixed, &uncertain);
        let mut candidates = Vec::new();
        for live in fixed.len().max(now.live.min(self.desired))..=ranked.len() {
            for kept in 0..=dead.len() {
                let size = live + uncertain.len() + kept;
                if size == current.len() || !only_replaces && size <= self.desired.max(current.len()) {
                    candidates.push([&ranked[..live], &uncertain[..], &dead[..kept]].concat());
                }
            }
        }
        let scored = candidates.into_iter().map(|voters| (self.score(&voters), voters));
        let safe = scored
            .filter(|(score, _)| score.nodes_may_fail >= now.nodes_may_fail)
            .filter(|(score, _)| score.zones_may_fail >= now.zones_may_fail);
        let (best, voters) = safe.max_by_key(|(score, _)| *score)?;
        (best > now).then(|| voters.iter().map(|member| member.node).collect())
    }

    fn with(&self, has: impl Fn(State) -> bool) -> Vec<Member<'a>> {
        self.members
            .iter()
            .filter(|member| has(member.state))
            .copied()
            .collect()
    }

    /// Returns the live members, starting with `fixed`, in an order whose every prefix is spread as evenly as possible.
    /// Ties favor a zone for the leader, and then the fewest changes.
    fn ranked(&self, fixed: &[Member<'a>], uncertain: &[Member<'a>]) -> Vec<Member<'a>> {
        let mut ranked = fixed.to_vec();
        let mut left = self.members.clone();
        left.retain(|member| member.is_live() && fixed.iter().all(|taken| taken.node != member.node));
        let live = self.members.iter().filter(|member| member.is_live());
        let best_rank = live.filter_map(|member| member.leader_rank).min();
        let mut sizes = sizes(fixed.iter().chain(uncertain));
        loop {
            let next = left.iter().enumerate().min_by_key(|(_, member)| {
                let size = sizes.get(member.zone).copied().unwrap_or(0);
                let is_for_leader = size == 0 && best_rank.is_some() && member.leader_rank == best_rank;
                let is_spare = member.state == State::Spare;
                (size, !is_for_leader, is_spare, member.node != self.leader, member.node)
            });
            let Some((position, _)) = next else {
                return ranked;
            };
            let member = left.swap_remove(position);
            *sizes.entry(member.zone).or_default() += 1;
            ranked.push(member);
        }
    }

    fn score(&self, voters: &[Member<'a>]) -> Score {
        let zones: Zones<'_> = voters.iter().map(|member| (member.zone, member.is_live())).collect();
        let live = || voters.iter().filter(|member| member.is_live());
        let present = voters.iter().filter(|member| member.state != State::Dead);
        Score {
            excess: Reverse(voters.len().saturating_sub(self.desired)),
            nodes_may_fail: zones.voters_may_fail(),
            zones_may_fail: zones.may_fail(),
            missing: Reverse(self.desired.saturating_sub(voters.len())),
            live: live().count(),
            crowding: Reverse(sizes(present).values().map(|size| size * size).sum()),
            leader_rank: Reverse(
                live()
                    .filter_map(|member| member.leader_rank)
                    .min()
                    .unwrap_or(usize::MAX),
            ),
        }
    }
}

fn sizes<'m, 'a: 'm>(members: impl Iterator<Item = &'m Member<'a>>) -> BTreeMap<&'a str, usize> {
    let mut sizes = BTreeMap::new();
    for member in members {
        *sizes.entry(member.zone).or_default() += 1;
    }
    sizes
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATES: [(char, State); 5] = [
        ('v', State::Live),
        ('s', State::Spare),
        ('d', State::Dead),
        ('u', State::Uncertain),
        ('p', State::Pinned),
    ];

    /// Parses members such as `xv`, a live voter in zone x. The first one leads, and zone w is preferred for the leader.
    fn situation(desired: usize, members: &str) -> Situation<'_> {
        let members = members.split(' ').zip(0..).map(|(member, node)| Member {
            node: NodeId(node),
            zone: &member[..1],
            state: STATES.iter().find(|(letter, _)| member.ends_with(*letter)).unwrap().1,
            leader_rank: member.starts_with('w').then_some(0),
        });
        Situation {
            members: members.collect(),
            desired,
            leader: NodeId(0),
            is_rolling: false,
        }
    }

    /// Returns the positions of the next voters.
    fn check(desired: usize, members: &str) -> String {
        let voters = situation(desired, members).plan().unwrap_or_default();
        voters.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn dead_voter_is_replaced_from_its_zone() {
        assert_eq!(check(3, "xv yv zd xs zs"), "014");
        assert_eq!(check(3, "xv yv zd xs"), "013");
        assert_eq!(check(3, "xv yv zd"), "", "two voters tolerate no more");
        assert_eq!(check(5, "zv yv yv xd xd"), "012");
    }

    #[test]
    fn returned_zone_restores_the_spread() {
        assert_eq!(check(3, "xv xv yv zs"), "023");
        assert_eq!(check(5, "zv yv yv xs xs"), "01234");
        assert_eq!(check(3, "xv yv zv xs ys"), "");
        assert_eq!(check(3, "xv yv zv ws"), "013", "the leader's zone needs a voter");
    }

    #[test]
    fn count_yields_to_tolerance() {
        assert_eq!(check(3, "xv yv zv xv"), "012");
        assert_eq!(check(3, "xv yv zv xv yv"), "");
        assert_eq!(check(4, "xv yv zv xs"), "");
    }

    #[test]
    fn operator_and_maintenance_take_precedence() {
        assert_eq!(check(3, "xv yv zv yp"), "023");
        assert_eq!(check(3, "xv xv yu zs"), "");
        assert_eq!(check(5, "xv xv yv yu zd zs"), "01235");
        let mut rolling = situation(3, "xv xv yv zs");
        rolling.is_rolling = true;
        assert_eq!(rolling.plan(), None);
    }

    /// Returns the tolerance of nodes and of zones, by trying every set of failed zones.
    fn tolerance(voters: &[Member<'_>], is_alive: impl Fn(&Member<'_>) -> bool) -> [i64; 2] {
        let margin = |lost: u32| {
            let is_lost = |member: &Member<'_>| lost >> (member.zone.as_bytes()[0] - b'w') & 1 == 1;
            let left = voters.iter().filter(|member| is_alive(member) && !is_lost(member));
            left.count() as i64 - (voters.len() / 2 + 1) as i64
        };
        let fatal = (0..8).filter(|lost| margin(*lost) < 0).map(u32::count_ones).min();
        [margin(0), i64::from(fatal.unwrap()) - 1]
    }

    /// Applies plans until there is none, and checks each.
    fn converge(mut situation: Situation<'_>) {
        for _ in 0..3 {
            let Some(next) = situation.plan() else { return };
            let before = situation.with(|state| state != State::Spare);
            let mut after = situation.members.clone();
            after.retain(|member| next.contains(&member.node));
            for uncertain_lives in [false, true] {
                let is_alive =
                    |member: &Member<'_>| member.is_live() || member.state == State::Uncertain && uncertain_lives;
                let [old, new] = [&before, &after].map(|voters| tolerance(voters, is_alive));
                assert!(new[0] >= old[0] && new[1] >= old[1], "{situation:?} {next:?}");
            }
            assert!(after.len() <= situation.desired.max(before.len()));
            situation.members.retain_mut(|member| {
                let old = member.state;
                member.state = match (old, next.contains(&member.node)) {
                    (State::Spare, true) => State::Live,
                    (State::Live, false) => State::Spare,
                    (State::Pinned | State::Uncertain, false) => panic!("{member:?} was demoted"),
                    (state, _) => state,
                };
                old != State::Dead || next.contains(&member.node)
            });
            situation.leader = next.last().copied().unwrap();
        }
        panic!("no fixed point: {situation:?}");
    }

    /// Visits every multiset of up to `more` further kinds.
    fn extend(members: &str, kinds: &[String], more: usize) {
        (1..=5).for_each(|desired| converge(situation(desired, members)));
        for (position, kind) in kinds.iter().enumerate().filter(|_| more > 0) {
            extend(&format!("{members} {kind}"), &kinds[position..], more - 1);
        }
    }

    #[test]
    fn plans_keep_the_tolerance_and_converge() {
        let kinds = |states: &str| -> Vec<String> {
            let of_zone = |zone| states.chars().map(move |state| format!("{zone}{state}"));
            "wxy".chars().flat_map(of_zone).collect()
        };
        extend("xv", &kinds("vsd"), 6);
        extend("xv", &kinds("vsdup"), 4);
    }
}
