use std::time::Duration;

/// Samples of the number of completed commands over time.
#[derive(Debug, Default)]
pub struct Pace {
    /// Sorted by time.
    notes: Vec<(Duration, u64)>,
}

impl Pace {
    /// Records that `done` commands had completed at time `after`.
    pub fn note(&mut self, after: Duration, done: u64) {
        self.notes.push((after, done));
    }

    /// Records the time at which the last command completed, and discards later samples.
    pub fn end(&mut self, after: Duration, done: u64) {
        self.notes.retain(|&(noted, _)| noted < after);
        self.note(after, done);
    }

    /// Returns the commands per second in the first and in the last interval of length `part`. If the run is shorter
    /// than two intervals, its halves are used.
    pub fn first_and_last(&self, part: Duration) -> (f64, f64) {
        let (end, all) = self.notes.last().copied().unwrap_or_default();
        let part = part.min(end / 2);
        // Use the nearest sample, because samples are delayed when all processors are busy.
        let nearest = |wanted: Duration| {
            let beginning = (Duration::ZERO, 0);
            let notes = std::iter::once(beginning).chain(self.notes.iter().copied());
            notes
                .min_by_key(|&(after, _)| after.abs_diff(wanted))
                .unwrap_or(beginning)
        };
        let (first, last) = (nearest(part), nearest(end - part));
        (per_second(first.1, first.0), per_second(all - last.1, end - last.0))
    }
}

fn per_second(done: u64, time: Duration) -> f64 {
    done as f64 / time.as_secs_f64().max(1e-6)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pace(notes: &[(u64, u64)]) -> Pace {
        let mut pace = Pace::default();
        for &(ms, done) in notes {
            pace.note(Duration::from_millis(ms), done);
        }
        pace
    }

    #[test]
    fn first_and_last_rates_are_separate() {
        let mut pace = pace(&[(1000, 500), (2000, 1000), (3000, 1100), (4000, 1200), (4100, 1200)]);
        pace.end(Duration::from_millis(4000), 1200);
        assert_eq!(pace.first_and_last(Duration::from_secs(1)), (500.0, 100.0));
        // The run is shorter than two intervals, so its halves are used.
        assert_eq!(pace.first_and_last(Duration::from_secs(5)), (500.0, 100.0));
    }

    #[test]
    fn rates_are_zero_without_samples() {
        assert_eq!(pace(&[]).first_and_last(Duration::from_secs(1)), (0.0, 0.0));
    }
}
