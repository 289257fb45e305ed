//! The last hour of a node's counters and resource usage.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use client::wire::ActivityCounters;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub(crate) const READING_INTERVAL: Duration = Duration::from_secs(10);
/// One more than the intervals of an hour.
const READINGS_MAX: usize = 361;

/// A callback that measures the node's resource usage. It may block.
pub type MeasureResources = Arc<dyn Fn() -> NodeResources + Send + Sync>;

/// A node's resource usage. A value is null if the operating system does not provide it.
#[derive(Clone, Copy, Default, Serialize, Deserialize, utoipa::ToSchema)]
pub struct NodeResources {
    /// The CPU time of all threads since the process started.
    pub cpu_ms: Option<u64>,
    /// The resident memory of the process.
    pub memory_bytes: Option<u64>,
    /// The free space of the file system that contains the data directory.
    pub disk_free_bytes: Option<u64>,
    /// The size of that file system.
    pub disk_total_bytes: Option<u64>,
}

/// A node's counters at one time. They have the same meaning as in `GET /v1/activity`.
#[derive(Clone, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct ActivityReading {
    /// The node's uptime at the reading.
    uptime_ms: u64,
    /// The node's Raft term.
    term: u64,
    /// The commands that the node had applied.
    commands: u64,
    /// The applied commands that failed.
    command_failures: u64,
    /// The data requests that clients had sent to the node.
    requests: u64,
    /// The requests that failed with a server error.
    errors: u64,
    /// The cumulative number of requests for each of `latency_bounds_seconds`.
    latency_counts: Vec<u64>,
    /// The node's resource usage.
    resources: NodeResources,
}

#[derive(Default)]
pub(crate) struct History(Mutex<VecDeque<ActivityReading>>);

impl History {
    pub fn record(&self, counters: &ActivityCounters, resources: NodeResources) {
        let mut readings = self.0.lock();
        if readings.len() >= READINGS_MAX {
            readings.pop_front();
        }
        readings.push_back(ActivityReading {
            uptime_ms: counters.uptime_ms,
            term: counters.term,
            commands: counters.commands,
            command_failures: counters.command_failures,
            requests: counters.requests,
            errors: counters.errors,
            latency_counts: counters.latency.iter().map(|bucket| bucket.count).collect(),
            resources,
        });
    }

    /// Returns the readings from `uptime_ms` on, oldest first.
    pub fn since(&self, uptime_ms: u64) -> Vec<ActivityReading> {
        let readings = self.0.lock();
        readings
            .iter()
            .filter(|it| it.uptime_ms >= uptime_ms)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_retains_one_hour() {
        let (history, mut counters) = (History::default(), ActivityCounters::default());
        for _ in 0..1000 {
            counters.uptime_ms += READING_INTERVAL.as_millis() as u64;
            history.record(&counters, NodeResources::default());
        }
        assert_eq!(history.since(0)[0].uptime_ms, counters.uptime_ms - 3_600_000);
        assert_eq!(history.since(counters.uptime_ms - 15_000).len(), 2);
    }
}
