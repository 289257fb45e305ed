//! The end of the leader's log over time, which converts a standby's progress from entries to time.

use std::time::Duration;

use environment::Instant;
use machine::{Index, Term};

/// The number of samples at which old ones are thinned out.
const SAMPLES_MAX: usize = 2048;
/// After thinning, the distance between samples is about their age divided by this number.
const RESOLUTION: u32 = 32;

/// The samples of one leader term, oldest first. There is at least one.
pub(super) struct Timeline {
    pub term: Term,
    began: Instant,
    samples: Vec<Sample>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub at: Instant,
    /// The end of the log at that time or later.
    pub last: Index,
    /// The lowest bound that was in effect at this sample or a later one, and `None` if there was ever none. A standby
    /// that has `last` may have any later entry too, and its promotion waits only for the bound that it knows.
    pub bound: Option<Duration>,
}

/// The evidence that a standby has everything up to some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Confirmation {
    /// The standby has every entry from before this time, and had not promised a promotion by then.
    pub at: Instant,
    /// The time before which no promotion that includes this standby can complete.
    pub safe_until: Option<Instant>,
}

impl Timeline {
    pub fn new(term: Term, first: Sample) -> Timeline {
        Timeline {
            term,
            began: first.at,
            samples: vec![first],
        }
    }

    pub fn record(&mut self, sample: Sample) {
        match self.samples.last_mut() {
            Some(newest) if newest.bound != sample.bound => {
                for earlier in &mut self.samples {
                    earlier.bound = earlier.bound.min(sample.bound);
                }
            }
            Some(newest) if newest.last == sample.last => {
                newest.at = sample.at;
                return;
            }
            Some(_) | None => {}
        }
        self.samples.push(sample);
        if self.samples.len() >= SAMPLES_MAX {
            // A missing sample can only make a standby appear further behind.
            self.samples
                .dedup_by(|later, kept| later.at - kept.at < (sample.at - later.at) / RESOLUTION);
        }
    }

    /// Returns what a standby has confirmed, given the end of its log and the send time of its last heartbeat. Without any
    /// confirmation in this term, its lag counts from the start of the term.
    pub fn confirmation(&self, matched: Option<Index>, heartbeat: Option<Instant>) -> Confirmation {
        let stored = self.samples.partition_point(|sample| Some(sample.last) <= matched);
        let Some((sample, heartbeat)) = self.samples[..stored].last().zip(heartbeat) else {
            return Confirmation {
                at: self.began,
                safe_until: None,
            };
        };
        let at = sample.at.min(heartbeat);
        Confirmation {
            at,
            safe_until: sample.bound.map(|bound| at + bound),
        }
    }
}

/// Returns the highest value that a majority of `values` reaches.
pub(super) fn of_majority<T: Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    let others = values.len() / 2;
    values.into_iter().nth_back(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    /// Builds a timeline from the time, the last index and the bound of each sample.
    fn timeline(samples: impl IntoIterator<Item = (u64, u64, Option<u64>)>) -> Timeline {
        let mut samples = samples.into_iter().map(|(ms, last, bound)| Sample {
            at: at(ms),
            last: Index(last),
            bound: bound.map(Duration::from_millis),
        });
        let mut timeline = Timeline::new(Term(1), samples.next().unwrap());
        samples.for_each(|sample| timeline.record(sample));
        timeline
    }

    fn check(timeline: &Timeline, matched: u64, heartbeat: u64) -> (u128, Option<u128>) {
        let confirmation = timeline.confirmation(Some(Index(matched)), Some(at(heartbeat)));
        let milliseconds = |time: Instant| time.0.as_millis();
        (milliseconds(confirmation.at), confirmation.safe_until.map(milliseconds))
    }

    #[test]
    fn confirmation_needs_entries_and_heartbeats() {
        let timeline = timeline([(100, 5), (200, 5), (300, 8), (400, 8)].map(|(ms, last)| (ms, last, Some(1000))));
        assert_eq!(check(&timeline, 8, 450), (400, Some(1400)));
        assert_eq!(check(&timeline, 7, 450), (200, Some(1200)));
        assert_eq!(check(&timeline, 8, 350), (350, Some(1350)));
        assert_eq!(check(&timeline, 4, 450), (100, None));
        assert_eq!(timeline.confirmation(Some(Index(8)), None).safe_until, None);
    }

    #[test]
    fn raised_bound_counts_once_stored() {
        let timeline = timeline([(100, 5, None), (200, 6, Some(1000)), (300, 7, Some(9000))]);
        let safe_until = [5, 6, 7].map(|matched| check(&timeline, matched, 300).1);
        assert_eq!(safe_until, [None, Some(1200), Some(9300)]);
    }

    #[test]
    fn lowered_bound_counts_at_once() {
        let lowered = timeline([(100, 5, Some(9000)), (200, 6, Some(1000)), (300, 7, Some(9000))]);
        assert_eq!(check(&lowered, 5, 300).1, Some(1100));
        let unset = timeline([(100, 5, Some(9000)), (200, 6, None), (300, 7, Some(9000))]);
        assert_eq!(check(&unset, 5, 300).1, None);
    }

    #[test]
    fn old_lag_stays_accurate() {
        let (step, count) = (25, 200_000);
        let timeline = timeline((1..=count).map(|index| (index * step, index, None)));
        assert!(timeline.samples.len() < SAMPLES_MAX);
        for behind in [0, 10, 1_000, 100_000, count - 1] {
            let lag = count * step - check(&timeline, count - behind, u64::MAX).0 as u64;
            assert!(
                (behind * step..=behind * step * 11 / 10).contains(&lag),
                "{behind}: {lag}"
            );
        }
    }

    #[test]
    fn majority_is_more_than_half() {
        let values: [&[u64]; 5] = [&[], &[4], &[4, 9], &[9, 1, 4], &[1, 4, 7, 9]];
        let reached = values.map(|values| of_majority(values.iter().copied()));
        assert_eq!(reached, [None, Some(4), Some(4), Some(4), Some(4)]);
    }
}
