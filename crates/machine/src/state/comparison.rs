//! Comparison of digests between nodes.
//!
//! A mark entry selects a log index, and each node reports its digest at that index in another entry. A node can then
//! detect that it differs from a majority of the voters.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Index, NodeId, StateDigest, record};

/// The digests that the nodes have reported for one mark.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Comparison {
    /// The index of the mark entry, or zero if there has been no mark yet.
    pub mark: Index,
    /// Each node's digest just before the mark entry.
    pub found: BTreeMap<NodeId, StateDigest>,
}
record!(Comparison { mark, found });

/// A mismatch between a node's digest and the majority's digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Difference {
    /// The index of the mark entry.
    pub mark: Index,
    /// The node's digest.
    pub own: StateDigest,
    /// The digest of a majority of the voters.
    pub majority: StateDigest,
}

impl Comparison {
    /// Returns the mismatch if `node` differs from a majority of `voters`. Returns `None` if no majority agrees,
    /// because the correct digest is then unknown.
    #[must_use]
    pub fn difference(&self, node: NodeId, voters: &BTreeSet<NodeId>) -> Option<Difference> {
        let own = *self.found.get(&node)?;
        let majority = self.majority(voters)?;
        (majority != own).then_some(Difference {
            mark: self.mark,
            own,
            majority,
        })
    }

    /// Returns the digest that more than half of `voters` have reported, if any.
    #[must_use]
    pub fn majority(&self, voters: &BTreeSet<NodeId>) -> Option<StateDigest> {
        let mut counts: BTreeMap<(u128, u128), usize> = BTreeMap::new();
        for voter in voters {
            if let Some(digest) = self.found.get(voter) {
                *counts.entry((digest.rows, digest.history)).or_default() += 1;
            }
        }
        let ((rows, history), _) = counts.into_iter().find(|(_, count)| count * 2 > voters.len())?;
        Some(StateDigest { rows, history })
    }

    /// Returns the nodes that differ from a majority of `voters`. If there is no majority, returns all nodes that have
    /// reported, unless their digests are all equal.
    #[must_use]
    pub fn differing(&self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let right = self.majority(voters);
        let first = self.found.values().next();
        let differ = self.found.values().any(|digest| Some(digest) != first);
        let is_doubtful = |digest: &StateDigest| right.map_or(differ, |right| right != *digest);
        let doubtful = self.found.iter().filter(|(_, digest)| is_doubtful(digest));
        doubtful.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(rows: u128) -> StateDigest {
        StateDigest { rows, history: 0 }
    }

    fn check(voters: u64, found: &[(u64, u128)], node: u64) -> Option<u128> {
        let comparison = Comparison {
            mark: Index(9),
            found: found
                .iter()
                .map(|(node, rows)| (NodeId(*node), digest(*rows)))
                .collect(),
        };
        let voters = (1..=voters).map(NodeId).collect();
        comparison
            .difference(NodeId(node), &voters)
            .map(|difference| difference.majority.rows)
    }

    #[test]
    fn difference_requires_majority() {
        assert_eq!(check(3, &[(1, 7), (2, 7), (3, 8)], 3), Some(7));
        assert_eq!(check(3, &[(1, 7), (2, 7), (3, 8)], 1), None);
        assert_eq!(check(3, &[(1, 7), (3, 8)], 3), None, "a tie");
        assert_eq!(check(2, &[(1, 7), (2, 8)], 2), None, "there is no majority");
        assert_eq!(check(1, &[(1, 7)], 1), None);
        assert_eq!(check(5, &[(1, 7), (2, 7), (3, 8), (4, 7), (5, 9)], 5), Some(7));
        // A learner is compared with the majority, but does not count towards it.
        assert_eq!(check(3, &[(1, 7), (2, 7), (4, 8)], 4), Some(7));
        assert_eq!(check(3, &[(1, 7), (4, 8), (5, 8), (6, 8)], 1), None);
    }

    #[test]
    fn all_nodes_are_suspect_without_majority() {
        let check = |found: &[(u64, u128)]| -> Vec<u64> {
            let found = found.iter().map(|(node, rows)| (NodeId(*node), digest(*rows)));
            let comparison = Comparison {
                mark: Index(9),
                found: found.collect(),
            };
            let voters = (1..=3).map(NodeId).collect();
            comparison.differing(&voters).into_iter().map(|node| node.0).collect()
        };
        assert_eq!(check(&[]), [0; 0]);
        assert_eq!(check(&[(1, 5)]), [0; 0], "a single node cannot differ");
        assert_eq!(check(&[(1, 5), (2, 5), (3, 5)]), [0; 0]);
        assert_eq!(check(&[(1, 5), (2, 5), (3, 6)]), [3]);
        assert_eq!(check(&[(1, 5), (2, 5), (4, 6)]), [4], "a learner");
        assert_eq!(check(&[(1, 5), (2, 6)]), [1, 2]);
        assert_eq!(check(&[(1, 5), (2, 6), (3, 7)]), [1, 2, 3]);
    }
}
