//! The disk space that a quorum of the voters has.

use std::collections::{BTreeMap, BTreeSet};

use machine::NodeId;

use crate::peer::report::Space;

/// Returns the most space that a majority of each voter set has, given that of the members that respond. Returns `None` if
/// those are not a quorum, because disk space is then not the problem.
pub(super) fn of(voter_sets: &[BTreeSet<NodeId>], spaces: &BTreeMap<NodeId, Space>) -> Option<Space> {
    let of_majority = |voters: &BTreeSet<NodeId>| {
        let mut known: Vec<Space> = voters.iter().filter_map(|voter| spaces.get(voter).copied()).collect();
        known.sort_unstable();
        known.into_iter().nth_back(voters.len() / 2)
    };
    voter_sets.iter().map(of_majority).min().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Space::{Ample, Exhausted, Reserve};

    fn space(sets: &[&[u64]], spaces: &[Space]) -> Option<Space> {
        let sets: Vec<_> = sets
            .iter()
            .map(|set| set.iter().copied().map(NodeId).collect())
            .collect();
        of(&sets, &(1..).map(NodeId).zip(spaces.iter().copied()).collect())
    }

    #[test]
    fn responding_majority_determines_the_space() {
        assert_eq!(space(&[&[1, 2, 3]], &[Ample, Exhausted, Ample]), Some(Ample));
        assert_eq!(space(&[&[1, 2, 3]], &[Ample, Exhausted, Reserve]), Some(Reserve));
        assert_eq!(space(&[&[1, 2, 3]], &[Ample, Reserve]), Some(Reserve));
        assert_eq!(space(&[&[1, 2, 3]], &[Ample]), None);
        assert_eq!(space(&[&[1]], &[Ample, Exhausted, Exhausted]), Some(Ample));
        assert_eq!(space(&[&[1, 2, 3], &[1, 3]], &[Ample, Ample, Reserve]), Some(Reserve));
    }
}
