//! Decides when the leader sends its next append request to a follower (docs/adr/0034).
//!
//! openraft builds a request when its stream is polled, from all entries and the commit index that it has by then. Polling
//! later therefore merges requests. No request is ever held or dropped, so responses still match requests by order.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::{Environment, Instant, timeout};
use futures::future::{Either, select};
use machine::Index;
use parking_lot::Mutex;

use crate::limits::{APPEND_BUSY_INTERVAL, APPEND_DELAY_MAX, LATE_RESPONSES_MAX, LATE_RESPONSES_MIN};
use crate::state::progress::Progress;

/// The positions in the local log that all append streams follow.
#[derive(Default)]
pub(super) struct LogPositions {
    appended: Progress,
    committed: AtomicU64,
    /// A counter that ends all current delays when it advances.
    expedited: Progress,
}

impl LogPositions {
    pub(super) fn record_append(&self, last: Index) {
        self.appended.set(last);
    }

    pub(super) fn record_commit(&self, index: Index) {
        self.committed.store(index.0, Ordering::Relaxed);
    }

    /// Ends all current delays, so that every follower receives the entries and the commit index now.
    pub(super) fn expedite(&self) {
        self.expedited.advance(self.expedited.get().next());
    }
}

/// The pacing of one append stream.
pub(super) struct Pacer {
    environment: Environment,
    positions: Arc<LogPositions>,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// The time of the last request that had entries.
    sent_at: Option<Instant>,
    /// The highest index that the follower has acknowledged.
    acknowledged: Index,
    /// The number of consecutive acknowledgements whose entries were already committed.
    late: u32,
}

/// The conditions that end the delay after a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delay {
    until: Instant,
    /// The index whose arrival ends the delay. It is `None` if the quorum does not need the follower.
    next_entry: Option<Index>,
    expedited: Index,
}

impl Pacer {
    pub(super) fn new(environment: Environment, positions: Arc<LogPositions>) -> Pacer {
        Pacer {
            environment,
            positions,
            history: Mutex::default(),
        }
    }

    /// Records a request whose last entry is `last`. Returns the delay before the next request, unless the stream is
    /// quiet or the follower is catching up.
    pub(super) fn record_request(&self, last: Index, now: Instant) -> Option<Delay> {
        let mut history = self.history.lock();
        let previous = history.sent_at.replace(now);
        let is_busy = previous.is_some_and(|previous| now - previous <= APPEND_BUSY_INTERVAL);
        let is_needed = history.late < LATE_RESPONSES_MIN;
        (is_busy && last >= self.positions.appended.get()).then(|| Delay {
            until: now + APPEND_DELAY_MAX,
            next_entry: is_needed.then(|| last.next()),
            expedited: self.positions.expedited.get(),
        })
    }

    /// Records that the follower has stored the log up to `matched`. Must be called before openraft sees the response.
    pub(super) fn record_acknowledgement(&self, matched: Index) {
        let mut history = self.history.lock();
        if matched <= history.acknowledged {
            return;
        }
        history.acknowledged = matched;
        let is_late = matched.0 <= self.positions.committed.load(Ordering::Relaxed);
        // The count wraps, so that a follower that has become the fastest one gets the chance to show it.
        history.late = if is_late {
            (history.late + 1) % LATE_RESPONSES_MAX
        } else {
            0
        };
    }

    /// Waits until the delay ends.
    pub(super) async fn wait(&self, delay: Delay) {
        let appended = match delay.next_entry {
            Some(index) => Either::Left(self.positions.appended.reach(index)),
            None => Either::Right(pending()),
        };
        let expedited = self.positions.expedited.reach(delay.expedited.next());
        let limit = delay.until - self.environment.clock.now();
        timeout(&self.environment, limit, select(pin!(appended), pin!(expedited)))
            .await
            .ok();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;

    /// Returns a time that the real clock does not reach during a test.
    fn at(ms: u64) -> Instant {
        Instant(Duration::from_secs(1 << 20) + Duration::from_millis(ms))
    }

    /// Returns a pacer that has just sent entry 1.
    fn pacer() -> Pacer {
        let pacer = Pacer::new(environment::real::environment(), Arc::default());
        assert_eq!(send(&pacer, 1), None, "the first request is not followed by a delay");
        pacer
    }

    fn send(pacer: &Pacer, index: u64) -> Option<Delay> {
        pacer.positions.record_append(Index(index));
        pacer.record_request(Index(index), at(0))
    }

    /// Sends an entry that is committed before the follower responds, and returns whether the quorum needed the follower.
    fn respond_late(pacer: &Pacer, index: u64) -> bool {
        let delay = send(pacer, index).unwrap();
        pacer.positions.record_commit(Index(index));
        pacer.record_acknowledgement(Index(index));
        delay.next_entry.is_some()
    }

    fn is_over(pacer: &Pacer, delay: Delay) -> bool {
        pacer.wait(delay).now_or_never().is_some()
    }

    #[tokio::test]
    async fn commit_waits_for_the_next_entry() {
        let pacer = pacer();
        let delay = send(&pacer, 2).unwrap();
        pacer.positions.record_commit(Index(2));
        assert!(!is_over(&pacer, delay));
        pacer.positions.record_append(Index(3));
        assert!(is_over(&pacer, delay));
    }

    #[tokio::test]
    async fn quiet_or_lagging_stream_is_not_delayed() {
        let pacer = pacer();
        let later = at(1) + APPEND_BUSY_INTERVAL;
        assert_eq!(pacer.record_request(Index(1), later), None);
        pacer.positions.record_append(Index(900));
        assert_eq!(pacer.record_request(Index(513), later), None);
    }

    #[tokio::test]
    async fn late_follower_waits_until_expedited() {
        let pacer = pacer();
        let last = 1 + u64::from(LATE_RESPONSES_MIN);
        assert!((2..=last).all(|index| respond_late(&pacer, index)));
        let delay = send(&pacer, last + 1).unwrap();
        pacer.positions.record_append(Index(last + 2));
        assert!(!is_over(&pacer, delay));
        pacer.positions.expedite();
        assert!(is_over(&pacer, delay));
    }

    #[tokio::test]
    async fn needed_acknowledgement_ends_batching() {
        let pacer = pacer();
        assert!(!(2..10).all(|index| respond_late(&pacer, index)));
        pacer.record_acknowledgement(Index(10));
        assert!(respond_late(&pacer, 11));
    }

    #[tokio::test]
    async fn late_follower_is_tried_again() {
        let pacer = pacer();
        let responses = 2..2 + 3 * u64::from(LATE_RESPONSES_MAX);
        let prompt = responses.filter(|index| respond_late(&pacer, *index)).count();
        assert_eq!(prompt, 3 * LATE_RESPONSES_MIN as usize);
    }

    #[tokio::test]
    async fn response_to_a_commit_is_not_late() {
        let pacer = pacer();
        pacer.record_acknowledgement(Index(1));
        pacer.positions.record_commit(Index(1));
        (0..LATE_RESPONSES_MIN).for_each(|_| pacer.record_acknowledgement(Index(1)));
        assert!(respond_late(&pacer, 2));
    }
}
