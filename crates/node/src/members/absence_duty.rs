//! Detects voters that have been unresponsive for so long that changes proceed without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use environment::Instant;
use machine::NodeId;

use crate::raft::MemberView;

/// For each unresponsive member, the time at which this leader first saw it unresponsive.
#[derive(Default)]
pub struct Absent(BTreeMap<NodeId, Instant>);

impl Absent {
    /// Records the members' status at `now`, and returns the members that have been unresponsive for at least `threshold`.
    pub fn observe(
        &mut self,
        members: &[MemberView],
        me: NodeId,
        now: Instant,
        threshold: Duration,
    ) -> BTreeSet<NodeId> {
        let silent = members.iter().filter(|member| member.node != me && !member.alive);
        let before = std::mem::take(&mut self.0);
        self.0 = silent
            .map(|member| (member.node, before.get(&member.node).copied().unwrap_or(now)))
            .collect();
        let gone = self.0.iter().filter(|(_, since)| now - **since >= threshold);
        gone.map(|(node, _)| *node).collect()
    }

    /// Returns the members that were unresponsive at the last observation, each with the time until `threshold`.
    pub fn countdowns(&self, now: Instant, threshold: Duration) -> BTreeMap<NodeId, Duration> {
        let left = |(node, since): (&NodeId, &Instant)| (*node, threshold.saturating_sub(now - *since));
        self.0.iter().map(left).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::ABSENT_AFTER;

    #[test]
    fn voter_is_absent_after_continuous_silence() {
        let member = |node, alive| MemberView {
            node: NodeId(node),
            voter: true,
            matched: None,
            alive,
        };
        let (silent, alive) = (
            [member(1, false), member(2, false)],
            [member(1, false), member(2, true)],
        );
        let started = Instant::default();
        let mut absent = Absent::default();
        let mut observe =
            |members: &[MemberView], after| absent.observe(members, NodeId(1), started + after, ABSENT_AFTER);
        let nearly = ABSENT_AFTER - Duration::from_millis(1);
        assert!(observe(&silent, Duration::ZERO).is_empty());
        assert!(observe(&silent, nearly).is_empty());
        assert!(observe(&alive, ABSENT_AFTER).is_empty());
        assert!(
            observe(&silent, ABSENT_AFTER + nearly).is_empty(),
            "a response in between resets the timer"
        );
        assert_eq!(
            observe(&silent, ABSENT_AFTER + nearly + ABSENT_AFTER),
            [NodeId(2)].into()
        );
    }
}
