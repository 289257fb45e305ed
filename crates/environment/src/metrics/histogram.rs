use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Bucket bounds for durations, in nanoseconds, from 1 µs to 100 s.
const SHORT_DURATIONS: &[u64] = &[
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
    25_000_000_000,
    50_000_000_000,
    100_000_000_000,
];
/// Bucket bounds from 10 µs upward. Any wait for a disk, a thread or the network takes at least that long.
const DURATIONS: &[u64] = SHORT_DURATIONS.split_at(3).1;

/// Bucket bounds for counts (powers of two, then powers of four above 1024) and for sizes in bytes (powers of four from
/// 256).
const COUNTS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096, 16_384, 65_536];
const BYTES: &[u64] = &[
    256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304, 16_777_216,
];

/// A histogram with fixed buckets.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [u64],
    /// Number of recorded units per exported unit, such as nanoseconds per second.
    scale: u64,
    /// One bucket for each bound, plus an overflow bucket.
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    /// Creates a histogram of durations, exported in seconds.
    #[must_use]
    pub fn seconds() -> Histogram {
        Histogram::with_bounds(DURATIONS, 1_000_000_000)
    }

    /// Creates a histogram of durations with buckets down to 1 µs, exported in seconds.
    #[must_use]
    pub fn short_seconds() -> Histogram {
        Histogram::with_bounds(SHORT_DURATIONS, 1_000_000_000)
    }

    /// Creates a histogram of counts.
    #[must_use]
    pub fn counts() -> Histogram {
        Histogram::with_bounds(COUNTS, 1)
    }

    /// Creates a histogram of sizes in bytes.
    #[must_use]
    pub fn bytes() -> Histogram {
        Histogram::with_bounds(BYTES, 1)
    }

    fn with_bounds(bounds: &'static [u64], scale: u64) -> Histogram {
        Histogram {
            bounds,
            scale,
            buckets: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            sum: AtomicU64::new(0),
        }
    }

    /// Records a duration.
    pub fn time(&self, took: Duration) {
        self.observe(nanoseconds(took), 1);
    }

    /// Records `count` concurrent operations, each of which lasted `took`.
    pub fn time_concurrent(&self, took: Duration, count: u64) {
        self.observe(nanoseconds(took), count);
    }

    /// Records `count` observations of equal duration that add up to `took`.
    pub fn time_each(&self, took: Duration, count: u64) {
        if let Some(each) = nanoseconds(took).checked_div(count) {
            self.observe(each, count);
        }
    }

    /// Records a count or a size.
    pub fn size(&self, size: usize) {
        self.observe(size as u64, 1);
    }

    fn observe(&self, value: u64, count: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.buckets[bucket].fetch_add(count, Ordering::Relaxed);
        self.sum.fetch_add(value.saturating_mul(count), Ordering::Relaxed);
    }

    /// Returns the sum of all recorded durations.
    #[must_use]
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.sum.load(Ordering::Relaxed))
    }

    /// Returns the number of recorded values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).sum()
    }

    /// Returns each bucket's inclusive upper bound, in the exported unit, with its cumulative count. The last bound is
    /// infinite.
    pub(super) fn cumulative(&self) -> impl Iterator<Item = (f64, u64)> + '_ {
        let bounds = self.bounds.iter().map(|bound| *bound as f64 / self.scale as f64);
        let counts = self.buckets.iter().scan(0, |total, bucket| {
            *total += bucket.load(Ordering::Relaxed);
            Some(*total)
        });
        bounds.chain([f64::INFINITY]).zip(counts)
    }

    /// Returns the sum of all values, in the exported unit.
    pub(super) fn sum(&self) -> f64 {
        self.sum.load(Ordering::Relaxed) as f64 / self.scale as f64
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(histogram: &Histogram) -> Vec<u64> {
        histogram.cumulative().map(|(_, count)| count).collect()
    }

    #[test]
    fn bucket_counts_are_cumulative() {
        let histogram = Histogram::counts();
        for size in [0, 1, 2, 4, 5, 1 << 20] {
            histogram.size(size);
        }
        assert_eq!(counts(&histogram)[..5], [2, 3, 4, 5, 5]);
        assert_eq!(counts(&histogram)[COUNTS.len() - 1..], [5, 6]);
        assert_eq!(histogram.sum(), f64::from(12 + (1 << 20)));
    }

    #[test]
    fn durations_are_exported_in_seconds() {
        let histogram = Histogram::seconds();
        histogram.time(Duration::from_micros(100));
        histogram.time_each(Duration::from_millis(3), 2);
        histogram.time_each(Duration::from_millis(3), 0);
        let shown: Vec<_> = histogram.cumulative().skip(3).take(5).collect();
        assert_eq!(shown, [(0.0001, 1), (0.00025, 1), (0.0005, 1), (0.001, 1), (0.0025, 3)]);
        assert_eq!(histogram.sum(), 0.0031);
    }

    #[test]
    fn short_buckets_resolve_microseconds() {
        let histogram = Histogram::short_seconds();
        histogram.time(Duration::from_micros(2));
        histogram.time(Duration::from_micros(10));
        let shown: Vec<_> = histogram.cumulative().take(4).collect();
        assert_eq!(shown, [(0.000001, 0), (0.0000025, 1), (0.000005, 1), (0.00001, 2)]);
    }
}
