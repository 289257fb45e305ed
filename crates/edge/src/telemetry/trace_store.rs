use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::wire::{Trace, TraceList};
use environment::Instant;
use parking_lot::Mutex;

use crate::limits::{TRACE_SLOWEST_TIME, TRACES_RECENT_MAX, TRACES_SLOWEST_MAX};

/// The most recent and the slowest traces, retained for display.
#[derive(Debug, Default)]
pub(super) struct TraceStore {
    traces: Mutex<Traces>,
    /// The duration of the fastest retained slow trace, in microseconds, or 0 until the list is full. A faster command
    /// does not need a trace.
    threshold_us: AtomicU64,
}

#[derive(Debug, Default)]
struct Traces {
    /// Slowest first.
    slowest: Vec<(Instant, Arc<Trace>)>,
    /// Newest first.
    recent: VecDeque<Arc<Trace>>,
}

impl TraceStore {
    /// Returns whether a command of this duration may be one of the slowest.
    pub fn is_slow(&self, total_us: u64) -> bool {
        total_us > self.threshold_us.load(Ordering::Relaxed)
    }

    /// Adds a trace to the slowest if it qualifies, and to the recent ones if `recent` is set.
    pub fn insert(&self, trace: Arc<Trace>, recent: bool, now: Instant) {
        let mut traces = self.traces.lock();
        if recent {
            traces.recent.push_front(trace.clone());
            traces.recent.truncate(TRACES_RECENT_MAX);
        }
        traces.slowest.retain(|(at, _)| now - *at < TRACE_SLOWEST_TIME);
        let position = traces
            .slowest
            .partition_point(|(_, other)| other.total_us >= trace.total_us);
        traces.slowest.insert(position, (now, trace));
        traces.slowest.truncate(TRACES_SLOWEST_MAX);
        let last_of_full_list = traces.slowest.get(TRACES_SLOWEST_MAX - 1);
        let threshold_us = last_of_full_list.map_or(0, |(_, last)| last.total_us);
        self.threshold_us.store(threshold_us, Ordering::Relaxed);
    }

    /// Returns the recent traces, and the slowest traces that have not expired.
    pub fn list(&self, now: Instant) -> TraceList {
        let traces = self.traces.lock();
        let slowest = traces.slowest.iter().filter(|(at, _)| now - *at < TRACE_SLOWEST_TIME);
        TraceList {
            slowest: slowest.map(|(_, trace)| Trace::clone(trace)).collect(),
            recent: traces.recent.iter().map(|trace| Trace::clone(trace)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn trace(total_us: u64) -> Arc<Trace> {
        Arc::new(Trace {
            trace_id: String::new(),
            span_id: String::new(),
            parent_span_id: None,
            node: 1,
            route: String::new(),
            application: String::new(),
            command: String::new(),
            status: 200,
            index: None,
            repeated: false,
            received_ms: 0,
            total_us,
            stages: Vec::new(),
        })
    }

    fn totals(traces: &[Trace]) -> Vec<u64> {
        traces.iter().map(|trace| trace.total_us).collect()
    }

    #[test]
    fn slowest_traces_raise_the_threshold() {
        let store = TraceStore::default();
        let now = Instant(Duration::from_secs(1));
        for total in 1..=TRACES_SLOWEST_MAX as u64 {
            assert!(store.is_slow(total));
            store.insert(trace(total), false, now);
        }
        assert!(!store.is_slow(1));
        store.insert(trace(1000), true, now);
        assert!(!store.is_slow(2), "1000 should have evicted 1");
        let list = store.list(now);
        assert_eq!(list.slowest.len(), TRACES_SLOWEST_MAX);
        assert_eq!(
            (list.slowest[0].total_us, list.slowest[TRACES_SLOWEST_MAX - 1].total_us),
            (1000, 2)
        );
        assert_eq!(totals(&list.recent), [1000]);
    }

    #[test]
    fn slow_traces_expire() {
        let store = TraceStore::default();
        let then = Instant(Duration::from_secs(1));
        store.insert(trace(1000), true, then);
        let later = then + TRACE_SLOWEST_TIME;
        assert!(store.list(later).slowest.is_empty());
        store.insert(trace(5), true, later);
        assert_eq!(totals(&store.list(later).slowest), [5]);
        assert_eq!(totals(&store.list(later).recent), [5, 1000]);
        (0..TRACES_RECENT_MAX).for_each(|_| store.insert(trace(1), true, later));
        assert_eq!(totals(&store.list(later).recent), [1; TRACES_RECENT_MAX]);
    }
}
