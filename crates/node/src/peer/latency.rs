//! Measures the latency between members, and scales heartbeat and election timeouts to match.
//!
//! The Raft library's timeouts are fixed at startup: 50 ms between heartbeats, a leader lease of 450 ms, and a further
//! 200 to 450 ms before an election. They suit a low-latency network. If a round trip takes longer than 50 ms, the
//! library's clock is slowed down ([`environment::Pace`]), which lengthens all timeouts by the same factor.
//!
//! Each node uses its own latency to its farthest voter. For any two nodes, these latencies differ by at most a factor
//! of two (by the triangle inequality over the two voters that are farthest apart), so their timeouts are compatible
//! without a shared setting. A node with shorter timeouts requests votes too early, but an election starts only after a
//! pre-vote, which every node that hears from the leader rejects. This also applies to nodes of earlier releases, whose
//! timeouts are never scaled.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use environment::Environment;
use machine::NodeId;
use tracing::info;

use crate::limits::{HEARTBEAT_MS, ROUND_TRIPS, TIMEOUT_SCALE_MAX};

/// Granularity of the timeout scale, in percent.
const STEP_PERCENT: u32 = 25;

/// Recent round-trip times to each member.
#[derive(Debug, Default)]
pub struct Latencies {
    members: BTreeMap<NodeId, VecDeque<Duration>>,
    /// The scale that was last logged, in percent.
    logged_percent: u32,
}

impl Latencies {
    /// Records the round-trip time of a call that the peer handles immediately.
    pub fn record(&mut self, node: NodeId, round_trip: Duration) {
        let samples = self.members.entry(node).or_default();
        samples.push_back(round_trip);
        if samples.len() > ROUND_TRIPS {
            samples.pop_front();
        }
    }

    /// Scales the heartbeat and election timeouts to the latency of the farthest voter.
    pub fn adjust_pace(&mut self, environment: &Environment, voters: impl Iterator<Item = NodeId>) {
        let farthest = self.farthest(voters);
        let percent = percent_for(farthest);
        if percent == environment.pace.percent() {
            return;
        }
        environment.pace.set(percent, environment.clock.now());
        let logged = self.logged_percent.max(100);
        if percent >= 2 * logged || 2 * percent <= logged {
            self.logged_percent = percent;
            let round_trip_ms = farthest.as_millis();
            info!(
                round_trip_ms,
                percent, "scaled heartbeat and election timeouts to the latency between voters"
            );
        }
    }

    /// Returns the shortest recent round trip to the farthest voter. A busy processor rarely affects it.
    pub fn unloaded(&self, voters: impl Iterator<Item = NodeId>) -> Duration {
        let shortest = voters.filter_map(|voter| self.members.get(&voter)?.iter().min());
        shortest.max().copied().unwrap_or_default()
    }

    /// Returns the typical round-trip time to the farthest voter. A single slow sample is ignored, because it may be
    /// due to a retransmission or CPU contention. Two consecutive slow samples indicate that the latency has increased.
    fn farthest(&self, voters: impl Iterator<Item = NodeId>) -> Duration {
        let usual = |samples: &VecDeque<Duration>| {
            let mut sorted: Vec<Duration> = samples.iter().copied().collect();
            sorted.sort_unstable();
            let usual = sorted.get(sorted.len().saturating_sub(1) / 2).copied();
            usual.max(samples.iter().rev().take(2).min().copied())
        };
        let known = voters.filter_map(|voter| self.members.get(&voter).and_then(usual));
        known.max().unwrap_or_default()
    }
}

/// Returns the timeout scale, in percent, at which heartbeats are at least one round trip apart.
fn percent_for(round_trip: Duration) -> u32 {
    let needed = round_trip.as_millis() * 100 / u128::from(HEARTBEAT_MS);
    let percent = u32::try_from(needed).unwrap_or(u32::MAX).min(TIMEOUT_SCALE_MAX * 100);
    percent.next_multiple_of(STEP_PERCENT).max(100)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use environment::real;

    use super::*;

    #[test]
    fn timeouts_scale_with_round_trip() {
        let percent = [0, 2, 20, 50, 51, 80, 200, 330, 5_000].map(|ms| percent_for(Duration::from_millis(ms)));
        assert_eq!(
            percent,
            [100, 100, 100, 100, 125, 175, 400, 675, TIMEOUT_SCALE_MAX * 100]
        );
    }

    #[tokio::test]
    async fn farthest_voter_sets_pace_ignoring_outliers() {
        let environment = Environment {
            pace: Arc::default(),
            ..real::environment()
        };
        let mut distances = Latencies::default();
        let ms = Duration::from_millis;
        for round in 0..20 {
            distances.record(NodeId(1), ms(1));
            distances.record(NodeId(2), ms(if round % 4 == 0 { 900 } else { 80 }));
            distances.record(NodeId(3), ms(300));
        }
        let voters = || [1, 2].into_iter().map(NodeId);
        assert_eq!(distances.farthest(voters()), ms(80), "node 3 is not a voter");
        distances.adjust_pace(&environment, voters());
        assert_eq!(environment.pace.percent(), 175);
        distances.adjust_pace(&environment, [NodeId(1)].into_iter());
        assert_eq!(environment.pace.percent(), 100);
    }
}
