//! Metric types, and their output in the Prometheus text format.
//!
//! Metrics are atomics. Recording a value takes a few nanoseconds, with no lock or allocation, so it is cheap enough to
//! do for every command. The cost of formatting is paid when the metrics are scraped.

mod histogram;
mod log_throttle;
mod page;

use std::sync::atomic::{AtomicU64, Ordering};

#[doc(hidden)]
#[deprecated(note = "renamed to `GaugeGuard`")]
pub use self::GaugeGuard as Held;
pub use histogram::Histogram;
pub use log_throttle::LogThrottle;
#[doc(hidden)]
#[deprecated(note = "renamed to `LogThrottle`")]
pub use log_throttle::LogThrottle as Rarely;
pub use page::{Number, Page, Samples};

/// A monotonically increasing counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increments the counter by one.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Increments the counter by `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the current count.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A metric whose value can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Sets the current value.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// Returns the current value.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Adds `count` to the gauge until the returned guard is dropped.
    #[must_use = "the gauge is decremented as soon as the guard is dropped"]
    pub fn hold(&self, count: u64) -> GaugeGuard<'_> {
        self.0.fetch_add(count, Ordering::Relaxed);
        GaugeGuard { gauge: self, count }
    }
}

/// A guard that adds to a [`Gauge`] until it is dropped.
#[derive(Debug)]
pub struct GaugeGuard<'a> {
    gauge: &'a Gauge,
    count: u64,
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.gauge.0.fetch_sub(self.count, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauge_counts_live_guards() {
        let gauge = Gauge::default();
        let one = gauge.hold(1);
        let other = gauge.hold(5);
        assert_eq!(gauge.get(), 6);
        drop(one);
        assert_eq!(gauge.get(), 5);
        drop(other);
        assert_eq!(gauge.get(), 0);
    }
}
