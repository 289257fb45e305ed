use std::time::Duration;

/// A histogram of latencies in microseconds. A bucket's width is at most 1/64 of its values.
#[derive(Debug, Clone)]
pub struct Histogram {
    counts: Vec<u64>,
    total: u64,
}

/// The number of buckets for each power of two.
const FINE: u64 = 64;
const FINE_BITS: u32 = FINE.trailing_zeros();

impl Default for Histogram {
    fn default() -> Self {
        Histogram {
            counts: vec![0; bucket_of(u64::MAX) as usize + 1],
            total: 0,
        }
    }
}

impl Histogram {
    /// Records one latency.
    pub fn record(&mut self, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.counts[bucket_of(us) as usize] += 1;
        self.total += 1;
    }

    /// Merges another histogram into this one.
    pub fn add(&mut self, other: &Histogram) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        self.total += other.total;
    }

    /// Returns the number of recorded latencies.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the latency at the given quantile in microseconds, or zero if the histogram is empty.
    #[must_use]
    pub fn quantile_us(&self, quantile: f64) -> u64 {
        let rank = (self.total as f64 * quantile).ceil().max(1.0) as u64;
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return upper_edge(bucket as u64);
            }
        }
        0
    }
}

fn bucket_of(us: u64) -> u64 {
    if us < FINE {
        return us;
    }
    let exponent = us.ilog2() - FINE_BITS;
    u64::from(exponent) * FINE + (us >> exponent)
}

/// Returns the largest value in the bucket.
fn upper_edge(bucket: u64) -> u64 {
    if bucket < 2 * FINE {
        return bucket;
    }
    let exponent = bucket / FINE - 1;
    let mantissa = bucket % FINE + FINE;
    (mantissa << exponent) + ((1 << exponent) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_error_is_bounded() {
        for us in (0..4096).chain([10_000, 123_456, 9_999_999, u64::MAX / 2]) {
            let edge = upper_edge(bucket_of(us));
            assert!(edge >= us && edge - us <= us / FINE, "{us} {edge}");
            assert_eq!(bucket_of(edge), bucket_of(us), "{us}");
        }
    }

    #[test]
    fn quantiles_match_recorded_values() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.quantile_us(0.5), 0);
        for us in 1..=1000 {
            histogram.record(Duration::from_micros(us));
        }
        let near = |quantile: f64, wanted: u64| {
            let found = histogram.quantile_us(quantile);
            assert!(
                found >= wanted && found <= wanted + wanted / 60,
                "{quantile}: {found}, not {wanted}"
            );
        };
        near(0.5, 500);
        near(0.99, 990);
        near(0.999, 999);
        near(1.0, 1000);
    }
}
