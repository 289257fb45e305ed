//! Decides when a leader hands over to a voter in a more preferred zone.

use std::time::Duration;

use environment::Instant;
use machine::{Catalog, Index, NodeId, Setting, Term};

/// The interval between two checks of the preferred voters. A voter must pass two consecutive checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The number of terms after an operator's request within which its node must be elected. A split vote takes one more.
const REQUEST_TERMS_MAX: u64 = 2;

/// The state of the preference during one period as the leader.
#[derive(Default)]
pub(crate) struct Preference {
    /// The operator's request that made this node the leader. It overrides the preference.
    requested: Option<Index>,
    checked_at: Option<Instant>,
    /// The voters that were fit to lead at the last check.
    fit: Vec<NodeId>,
}

impl Preference {
    /// Records an operator's request, in an entry of term `requested`, that this node should lead.
    pub fn record_request(&mut self, index: Index, requested: Term, current: Term) {
        if current.0.saturating_sub(requested.0) <= REQUEST_TERMS_MAX {
            self.requested = Some(index);
        }
    }

    /// Returns the voters that are preferred to `leader`, best first, if they are due to be checked.
    pub fn candidates(&mut self, catalog: &Catalog, leader: NodeId, now: Instant) -> Vec<NodeId> {
        let request = catalog.cluster.members.leadership_request.map(|(index, _)| index);
        let is_suspended = self.requested.is_some() && self.requested == request
            || catalog.members_change().is_some()
            || catalog.setting(Setting::RollingSince).is_some()
            || catalog.cluster.service.is_undecided();
        let rank = |node: &NodeId| catalog.leader_rank(*node).unwrap_or(usize::MAX);
        let better = catalog.voters.iter().copied().filter(|node| rank(node) < rank(&leader));
        let mut better = Vec::from_iter(better.filter(|node| !is_suspended && !catalog.is_drained(*node)));
        self.fit.retain(|node| better.contains(node));
        if better.is_empty() || self.checked_at.is_some_and(|at| now - at < CHECK_INTERVAL) {
            return Vec::new();
        }
        self.checked_at = Some(now);
        better.sort_by_key(rank);
        better
    }

    /// Records the candidates that are fit to lead, best first. Returns the best if it also passed the previous check.
    pub fn successor(&mut self, fit: Vec<NodeId>) -> Option<NodeId> {
        let previous = std::mem::replace(&mut self.fit, fit);
        self.fit.first().copied().filter(|node| previous.contains(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the candidates of the leader 1, where node 2 is in the second zone, and node 3 in the first.
    fn check(change: fn(&mut Catalog, &mut Preference)) -> Vec<u64> {
        let mut catalog = Catalog::default();
        for (node, zone) in [(1, "x"), (2, "y"), (3, "z")] {
            catalog.voters.insert(NodeId(node));
            catalog.cluster.members.attributes.entry(NodeId(node)).or_default().zone = zone.into();
        }
        catalog.cluster.topology.leader_zones = vec!["z".into(), "y".into()];
        catalog.cluster.members.leadership_request = Some((Index(9), NodeId(1)));
        let mut preference = Preference::default();
        change(&mut catalog, &mut preference);
        let candidates = preference.candidates(&catalog, NodeId(1), Instant::default());
        candidates.iter().map(|node| node.0).collect()
    }

    #[test]
    fn preference_yields_to_operators() {
        assert_eq!(check(|_, _| {}), [3, 2]);
        assert_eq!(check(|_, it| it.record_request(Index(9), Term(4), Term(5))), [0; 0]);
        assert_eq!(check(|_, it| it.record_request(Index(9), Term(4), Term(7))), [3, 2]);
        assert_eq!(
            check(|it, _| it.cluster.settings.extend([(Setting::RollingSince, 1)])),
            [0; 0]
        );
        assert_eq!(
            check(|it, _| it.cluster.members.attributes.entry(NodeId(3)).or_default().drained = true),
            [2]
        );
        assert_eq!(check(|it, _| it.cluster.standby.zones = ["z".to_owned()].into()), [2]);
    }

    #[test]
    fn successor_passes_two_checks() {
        let mut preference = Preference::default();
        let checks = [vec![NodeId(2)], vec![], vec![NodeId(2)], vec![NodeId(2)]];
        assert_eq!(
            checks.map(|fit| preference.successor(fit)),
            [None, None, None, Some(NodeId(2))]
        );
    }
}
