//! The counters of clients' data requests, for `GET /v1/activity`.
//!
//! They are separate from the metrics of each route, which also count the requests that a follower forwards to the leader,
//! and whose buckets are too wide for a chart of percentiles.

use std::time::Duration;

use client::wire::{ActivityCounters, LatencyBucket};
use environment::Instant;
use environment::metrics::Counter;

/// The upper bounds of the latency buckets, in microseconds. There are six for each power of ten.
const BOUNDS_US: [u32; 38] = [
    20, 30, 50, 70, 100, 150, 200, 300, 500, 700, 1_000, 1_500, 2_000, 3_000, 5_000, 7_000, 10_000, 15_000, 20_000,
    30_000, 50_000, 70_000, 100_000, 150_000, 200_000, 300_000, 500_000, 700_000, 1_000_000, 1_500_000, 2_000_000,
    3_000_000, 5_000_000, 7_000_000, 10_000_000, 15_000_000, 20_000_000, 30_000_000,
];

pub(crate) struct DataRequests {
    started: Instant,
    /// One counter for each bound, and one for slower requests.
    buckets: [Counter; BOUNDS_US.len() + 1],
    errors: Counter,
}

impl DataRequests {
    pub fn new(started: Instant) -> DataRequests {
        DataRequests {
            started,
            buckets: std::array::from_fn(|_| Counter::default()),
            errors: Counter::default(),
        }
    }

    /// Records requests that arrived and completed together, given the HTTP status of each. Every one of them waited for
    /// the whole of `took`.
    pub fn record(&self, statuses: impl IntoIterator<Item = u16>, took: Duration) {
        let (mut requests, mut errors) = (0, 0);
        for status in statuses {
            requests += 1;
            errors += u64::from(status >= 500);
        }
        let bucket = BOUNDS_US.partition_point(|bound| Duration::from_micros((*bound).into()) < took);
        self.buckets[bucket].add(requests);
        if errors > 0 {
            self.errors.add(errors);
        }
    }

    /// Returns the uptime and the request counters. The total comes from the same reading as the buckets, so that they agree.
    pub fn read(&self, now: Instant) -> ActivityCounters {
        let mut counters = ActivityCounters::default();
        counters.uptime_ms = u64::try_from((now - self.started).as_millis()).unwrap_or(u64::MAX);
        counters.errors = self.errors.get();
        for (position, bucket) in self.buckets.iter().enumerate() {
            counters.requests += bucket.get();
            if let Some(bound) = BOUNDS_US.get(position) {
                let bucket = LatencyBucket::new(f64::from(*bound) / 1e6, counters.requests);
                counters.latency.push(bucket);
            }
        }
        counters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batched_requests_each_take_the_whole_time() {
        let requests = DataRequests::new(Instant(Duration::from_secs(1)));
        requests.record([200, 404, 503], Duration::from_millis(2));
        requests.record([500], Duration::from_secs(31));
        let counters = requests.read(Instant(Duration::from_secs(3)));
        assert_eq!((counters.uptime_ms, counters.requests, counters.errors), (2000, 4, 2));
        let first = counters.latency.iter().find(|bucket| bucket.count > 0);
        assert_eq!(first, Some(&LatencyBucket::new(0.002, 3)));
        assert_eq!(counters.latency.last(), Some(&LatencyBucket::new(30.0, 3)));
        assert!(BOUNDS_US.is_sorted());
    }
}
