//! Queues the commands of an application during the last step of a repair.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use environment::Instant;
use machine::repair::HOLD_MS;
use machine::{Catalog, TimeMs};

use super::Submission;

/// The interval at which the driver checks whether a hold has ended.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Holds {
    queued: Vec<Submission>,
    /// The time at which each hold was first seen. The log time does not advance while it is ahead of the clock.
    seen: BTreeMap<TimeMs, Instant>,
}

impl Holds {
    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Takes the submissions that must wait from `waiting`, and returns those to it whose hold has ended.
    pub fn update(
        &mut self,
        waiting: &mut Vec<Submission>,
        catalog: &Catalog,
        times: impl FnOnce() -> (TimeMs, Instant),
    ) {
        if self.has_queued() {
            waiting.append(&mut self.queued);
            waiting.sort_by_key(Submission::rank);
        }
        if catalog.repair_holds.is_empty() {
            self.seen.clear();
            return;
        }
        let ((log_time, now), mut held, mut orders) = (times(), BTreeSet::new(), BTreeSet::new());
        for (application, hold) in catalog.repair_holds.iter().filter(|(_, hold)| log_time < hold.until) {
            if now - *self.seen.entry(hold.until).or_insert(now) < Duration::from_millis(HOLD_MS) {
                held.insert(application.as_str());
            }
        }
        self.queued.extend(waiting.extract_if(.., |submission| {
            let must_wait = submission.order.is_some_and(|order| orders.contains(&order))
                || submission
                    .requests
                    .sized()
                    .any(|(request, _)| held.contains(request.application));
            orders.extend(submission.order.filter(|_| must_wait));
            must_wait
        }));
    }
}
