//! Log time. No single clock determines it: log time never decreases, so a clock that is an hour ahead would expire
//! every deadline at once.
//!
//! The nodes poll each other's clocks. Log time advances at the rate of the leader's clock, within two bounds: the time
//! that a majority of the voters' clocks have reached, and the time that a majority have not passed. With three known
//! clocks, both bounds are the median.
//!
//! If a majority of the clocks (or a cluster's only clock) was wrong for a while, log time can be ahead of the
//! corrected clocks. It then advances 10% more slowly than the clocks until they catch up. If it stopped instead, every
//! deadline would be delayed by the whole difference.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::{Clock, Instant};
use machine::{NodeId, TimeMs};
use parking_lot::Mutex;

use super::applied_state::AppliedState;
use crate::limits::CLOCK_READING_TTL;

/// This node's view of the voters' clocks. Clones share the same state.
#[derive(Clone)]
pub struct Clocks(Arc<Shared>);

struct Shared {
    node: NodeId,
    clock: Arc<dyn Clock>,
    applied_state: Arc<AppliedState>,
    known: Mutex<Known>,
}

struct Known {
    /// The last wall-clock reading of each other node, and when it was taken.
    others: BTreeMap<NodeId, (u64, Instant)>,
    /// The last log time that was returned, and when.
    last: (u64, Instant),
}

/// Bounds on the current time according to the voters' clocks, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bounds {
    /// The latest time that a majority of the clocks have reached.
    reached: u64,
    /// The earliest time that a majority of the clocks have not passed.
    not_passed: u64,
}

impl Bounds {
    /// Computes the bounds from the known clocks. Returns `None` if they are not a majority of `voters`.
    fn of(mut clocks: Vec<u64>, voters: usize) -> Option<Bounds> {
        clocks.sort_unstable();
        let majority = voters / 2 + 1;
        Some(Bounds {
            reached: *clocks.get(clocks.len().checked_sub(majority)?)?,
            not_passed: *clocks.get(majority - 1)?,
        })
    }

    fn nearest(self, time: u64) -> u64 {
        time.min(self.not_passed).max(self.reached)
    }
}

impl Clocks {
    /// Creates a view with no readings from other nodes.
    pub fn new(node: NodeId, clock: Arc<dyn Clock>, applied_state: Arc<AppliedState>) -> Clocks {
        let known = Known {
            others: BTreeMap::new(),
            last: (0, clock.now()),
        };
        Clocks(Arc::new(Shared {
            node,
            clock,
            applied_state,
            known: Mutex::new(known),
        }))
    }

    /// Returns the log time for the leader's next entry. The result never decreases.
    pub fn log_time(&self) -> TimeMs {
        let in_log = self.0.applied_state.time().0;
        if self.0.applied_state.is_paused() {
            return TimeMs(in_log);
        }
        let mut known = self.0.known.lock();
        let now = self.0.clock.now();
        let (last, at) = known.last;
        let advanced = in_log.max(last.saturating_add(milliseconds(now - at)));
        let floor = last.max(in_log);
        known.last = match self.bounds(&known, now) {
            Some(bounds) if bounds.not_passed < floor => {
                // If another leader's entry set the time, start measuring elapsed time from now.
                let since = if in_log > last { now } else { at };
                advance_slowly(floor, since, now)
            }
            Some(bounds) => (bounds.nearest(advanced).max(floor), now),
            None => (advanced, now),
        };
        TimeMs(known.last.0)
    }

    /// Returns a lower bound on the time of every entry proposed from now on. It is the later of log time and the time
    /// that a majority of the voters' clocks have reached. Unlike [`Clocks::log_time`], this is meaningful on any node.
    pub fn lower_bound(&self) -> TimeMs {
        if self.0.applied_state.is_paused() {
            return self.0.applied_state.time();
        }
        let bounds = self.bounds(&self.0.known.lock(), self.0.clock.now());
        let reached = TimeMs(bounds.map_or(0, |bounds| bounds.reached));
        reached.max(self.0.applied_state.time())
    }

    /// Returns the number of milliseconds by which log time is ahead of a majority of the voters' clocks.
    pub fn ahead_ms(&self) -> u64 {
        let time = self.log_time().0;
        let bounds = self.bounds(&self.0.known.lock(), self.0.clock.now());
        bounds.map_or(0, |bounds| time.saturating_sub(bounds.not_passed))
    }

    /// Records the current reading of another voter's clock.
    pub fn record(&self, node: NodeId, ms: u64) {
        let now = self.0.clock.now();
        self.0.known.lock().others.insert(node, (ms, now));
    }

    /// Returns this node's clock skew relative to the majority, in milliseconds. It is negative if the local clock is
    /// slow.
    pub fn skew_ms(&self) -> i64 {
        let here = self.0.clock.wall_ms();
        let bounds = self.bounds(&self.0.known.lock(), self.0.clock.now());
        let agreed = bounds.map_or(here, |bounds| bounds.nearest(here));
        here.cast_signed().saturating_sub(agreed.cast_signed())
    }

    /// Returns whether a majority of the voters, counting this node, have responded recently.
    pub fn sees_majority(&self) -> bool {
        self.bounds(&self.0.known.lock(), self.0.clock.now()).is_some()
    }

    fn bounds(&self, known: &Known, now: Instant) -> Option<Bounds> {
        let catalog = self.0.applied_state.catalog();
        let voters = &catalog.voters;
        let others = known.others.iter().filter(|(node, _)| voters.contains(node));
        let others = others.map(|(_, (ms, at))| (*ms, now - *at));
        let others = others.filter(|(_, age)| *age < CLOCK_READING_TTL);
        let mut clocks: Vec<u64> = others.map(|(ms, age)| ms.saturating_add(milliseconds(age))).collect();
        // Before its first entry, a cluster has no voters and consists only of this node.
        if voters.is_empty() || voters.contains(&self.0.node) {
            clocks.push(self.0.clock.wall_ms());
        }
        Bounds::of(clocks, voters.len())
    }
}

/// Advances `time` by 9 ms for every 10 ms elapsed since `since`. The remainder is carried over to the next call.
fn advance_slowly(time: u64, since: Instant, now: Instant) -> (u64, Instant) {
    let tens = milliseconds(now - since) / 10;
    (
        time.saturating_add(tens.saturating_mul(9)),
        since + Duration::from_millis(tens.saturating_mul(10)),
    )
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::future::BoxFuture;
    use machine::Catalog;

    use super::*;
    use crate::state::applied_state::AppliedSummary;

    /// A clock whose wall time can be set independently of its monotonic time.
    #[derive(Default)]
    struct FakeClock {
        passed_ms: AtomicU64,
        date_ms: AtomicU64,
    }

    impl Clock for FakeClock {
        fn now(&self) -> Instant {
            Instant(Duration::from_millis(self.passed_ms.load(Ordering::Relaxed)))
        }
        fn wall_ms(&self) -> u64 {
            self.date_ms.load(Ordering::Relaxed)
        }
        fn sleep_until(&self, _: Instant) -> BoxFuture<'static, ()> {
            unreachable!("these tests do not sleep")
        }
    }

    impl FakeClock {
        fn pass(&self, ms: u64) {
            self.passed_ms.fetch_add(ms, Ordering::Relaxed);
            self.date_ms.fetch_add(ms, Ordering::Relaxed);
        }
    }

    /// Creates node 1, with log time 1,000 ms and wall time `date_ms`.
    fn node(voters: &[u64], date_ms: u64) -> (Clocks, Arc<FakeClock>) {
        let dial = Arc::new(FakeClock::default());
        dial.date_ms.store(date_ms, Ordering::Relaxed);
        let applied_state = Arc::new(AppliedState::default());
        applied_state.publish(AppliedSummary {
            time: TimeMs(1_000),
            catalog: Arc::new(Catalog {
                voters: voters.iter().copied().map(NodeId).collect(),
                ..Catalog::default()
            }),
            ..AppliedSummary::default()
        });
        (Clocks::new(NodeId(1), dial.clone(), applied_state), dial)
    }

    #[test]
    fn outlier_clock_is_ignored() {
        for date_ms in [9_000_000, 3] {
            let (clocks, dial) = node(&[1, 2, 3], date_ms);
            clocks.record(NodeId(2), 5_000);
            clocks.record(NodeId(3), 5_010);
            let (time, off) = (clocks.log_time().0, clocks.skew_ms());
            match date_ms {
                3 => assert_eq!((time, off), (5_000, -4_997)),
                _ => assert_eq!((time, off), (5_010, 9_000_000 - 5_010)),
            }
            dial.pass(100);
            assert_eq!(clocks.log_time().0, time + 100);
        }
    }

    #[test]
    fn time_advances_without_a_majority() {
        let (clocks, dial) = node(&[1, 2, 3], 9_000_000);
        assert_eq!((clocks.log_time().0, clocks.skew_ms()), (1_000, 0));
        dial.pass(250);
        assert_eq!(clocks.log_time().0, 1_250);
        // If two clocks disagree, neither is trusted, and time advances between their readings.
        clocks.record(NodeId(2), 500);
        assert_eq!(clocks.log_time().0, 1_250);
        clocks.record(NodeId(2), 5_000);
        assert_eq!(clocks.log_time().0, 5_000);
        dial.pass(100);
        assert_eq!(clocks.log_time().0, 5_100);
        dial.pass(u64::try_from(CLOCK_READING_TTL.as_millis()).unwrap());
        clocks.record(NodeId(3), 2_000_000);
        assert_eq!(clocks.log_time().0, 2_000_000, "the reading of node 2 has expired");
    }

    #[test]
    fn log_time_never_decreases() {
        let (clocks, dial) = node(&[1], 7_000);
        assert_eq!(clocks.log_time().0, 7_000);
        dial.date_ms.store(2_000, Ordering::Relaxed);
        assert_eq!(clocks.log_time().0, 7_000);
        dial.date_ms.store(8_000, Ordering::Relaxed);
        assert_eq!(clocks.log_time().0, 8_000);
        let (clocks, _) = node(&[1], 10);
        assert_eq!(
            clocks.log_time().0,
            1_000,
            "log time is at least the time of the last entry"
        );
    }

    #[test]
    fn log_time_slows_until_clocks_catch_up() {
        let (clocks, dial) = node(&[1], 7_000);
        assert_eq!((clocks.log_time().0, clocks.ahead_ms()), (7_000, 0));
        dial.date_ms.store(6_000, Ordering::Relaxed);
        assert_eq!(clocks.ahead_ms(), 1_000);
        // The rate does not depend on how often log time is read.
        for _ in 0..1_000 {
            dial.pass(3);
            clocks.log_time();
        }
        assert_eq!((clocks.log_time().0, clocks.ahead_ms()), (9_700, 700));
        for _ in 0..100 {
            dial.pass(100);
            clocks.log_time();
        }
        assert_eq!((clocks.log_time().0, clocks.ahead_ms()), (19_000, 0));
        // Time that elapsed before another leader's entry does not count.
        let (clocks, dial) = node(&[1], 10);
        dial.pass(500);
        assert_eq!(clocks.log_time().0, 1_000);
        dial.pass(100);
        assert_eq!(clocks.log_time().0, 1_090);
    }

    #[test]
    fn learner_clock_is_ignored() {
        let (clocks, _) = node(&[2, 3, 4], 9_000_000);
        for other in [2, 3, 4] {
            clocks.record(NodeId(other), other * 1_000);
        }
        assert_eq!(clocks.skew_ms(), 9_000_000 - 3_000);
    }
}
