//! Polls the other members' clocks. Every node does this, so that a new leader already knows the time. A node logs a
//! warning if its own clock is skewed. The round-trip times also measure the latency between members, and the
//! responses contain the members' progress reports.

use std::sync::Arc;
use std::time::Duration;

use machine::NodeId;
use tracing::{info, warn};

use super::followers::Followers;
use crate::background::StateWatch;
use crate::health::Vitals;
use crate::limits::{CLOCK_INTERVAL, CLOCK_SKEW_MAX};
use crate::metrics::Metrics;
use crate::peer::latency::Latencies;
use crate::peer::report::ReportRequest;
use crate::raft::Group;
use crate::state::clocks::Clocks;

/// The task that polls the members' clocks.
pub struct ClockPoller {
    pub watch: StateWatch,
    pub group: Group,
    pub clocks: Clocks,
    pub followers: Followers,
    pub vitals: Arc<Vitals>,
    pub metrics: Arc<Metrics>,
}

impl ClockPoller {
    pub async fn run(mut self) {
        self.watch.report_rounds("member polls");
        let mut latencies = Latencies::default();
        let (mut was_skewed, mut was_ahead) = (false, false);
        loop {
            let members = self.group.view().members;
            let others = members.iter().filter(|member| member.node != self.group.node());
            let polls = others.map(|member| self.poll_clock(member.node));
            for (node, took) in futures::future::join_all(polls).await.into_iter().flatten() {
                latencies.record(node, took);
            }
            let voters = members.iter().filter(|member| member.voter).map(|member| member.node);
            self.watch.state.set_round_trip(latencies.unloaded(voters.clone()));
            latencies.adjust_pace(&self.watch.environment, voters);
            was_skewed = self.report_skew(was_skewed);
            was_ahead = self.report_log_time_ahead(was_ahead);
            if !self.watch.pause(CLOCK_INTERVAL).await {
                return;
            }
        }
    }

    /// Reads a member's clock and returns the round-trip time. A response after the timeout is ignored.
    async fn poll_clock(&self, node: NodeId) -> Option<(NodeId, Duration)> {
        let started = self.watch.now();
        let (wall_ms, report) = self.vitals.poll(node, ReportRequest::default(), started).await?;
        let took = self.watch.now() - started;
        self.followers
            .record_verification(node, report.is_none_or(|report| !report.is_unverified));
        // Assume that the response took half of the round trip.
        let one_way_ms = u64::try_from(took.as_millis() / 2).unwrap_or(u64::MAX);
        self.clocks.record(node, wall_ms.saturating_add(one_way_ms));
        Some((node, took))
    }

    /// Logs once when this node's clock becomes skewed, and once when it recovers. Returns whether it is skewed.
    fn report_skew(&self, was_skewed: bool) -> bool {
        let off_ms = self.clocks.skew_ms();
        self.metrics.clock_skew_ms.set(off_ms.unsigned_abs());
        let is_skewed = u128::from(off_ms.unsigned_abs()) > CLOCK_SKEW_MAX.as_millis();
        match (was_skewed, is_skewed) {
            (false, true) => warn!(
                node = %self.group.node(),
                off_ms,
                "this node's clock differs from the majority of the voters' clocks; synchronize it (log time follows \
                     the majority)"
            ),
            (true, false) => info!(node = %self.group.node(), "this node's clock is synchronized again"),
            (false, false) | (true, true) => {}
        }
        is_skewed
    }

    /// Logs once when log time gets ahead of the clocks, and once when they catch up. Returns whether it is ahead.
    fn report_log_time_ahead(&self, was_ahead: bool) -> bool {
        let ahead_ms = self.clocks.ahead_ms();
        self.metrics.log_ahead_ms.set(ahead_ms);
        let is_ahead = u128::from(ahead_ms) > CLOCK_SKEW_MAX.as_millis();
        match (was_ahead, is_ahead) {
            (false, true) => warn!(
                node = %self.group.node(),
                ahead_ms,
                "log time is ahead of the clocks because they were previously too fast; it advances 10% more slowly \
                     until they catch up, which lengthens deadlines accordingly; keep the clocks synchronized"
            ),
            (true, false) => info!(node = %self.group.node(), "the clocks have caught up with log time"),
            (false, false) | (true, true) => {}
        }
        is_ahead
    }
}
