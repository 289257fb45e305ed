//! The leader's view of the pending calls: which of them to send next, and which have passed their deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use environment::Instant;
use machine::calls::{CallId, CallRef, Queued, Route};
use machine::{CallAttempts, OldestCall, TimeMs};

/// The delay before the second attempt. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The due time of a call that waits for its result handler. Its deadline still applies.
const NEVER: Instant = Instant(Duration::MAX);
const NO_HANDLER: &str = "held until a version of the application accepts its result";

/// The leader's permission to send the calls of one application to one endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// The calls wait, because they are paused, or this cluster does not serve the application.
    Held,
    /// This node must not send the calls, and gives up on them at their deadlines.
    Denied,
    /// The calls are sent, with at most this many requests in progress at the endpoint.
    Open(usize),
}

/// Returns the access to an application's calls to an endpoint.
pub(super) type Policy<'a> = &'a dyn Fn(&str, &str) -> Access;

struct Tracked {
    queued: Queued,
    /// The time of the next attempt, or `None` while one is in progress.
    due: Option<Instant>,
    failures: u32,
    last_error: Option<String>,
    /// The time of the first response with status 409 that was retried.
    conflict_since: Option<Instant>,
    /// The number of requests that this leader has begun to send.
    requests: u32,
}

/// The calls of one application to one endpoint that wait for an attempt.
#[derive(Default)]
struct Lane {
    /// By due time, and then in the order of their requests.
    due: BTreeSet<(Instant, u64, CallId)>,
    deadlines: BTreeSet<(TimeMs, CallId)>,
}

/// Invariant: a call is either in its lane or counted in `in_progress`, depending on [`Tracked::due`].
#[derive(Default)]
pub(super) struct Schedule {
    calls: BTreeMap<CallId, Tracked>,
    /// By application and endpoint. Empty lanes are removed.
    lanes: BTreeMap<(String, String), Lane>,
    /// By endpoint.
    in_progress: BTreeMap<String, usize>,
    /// The routes of the calls that wait for their result handlers.
    held: BTreeSet<Route>,
    /// The sequence number before which another leader or cluster may have sent the calls.
    pub inherited_before: u64,
}

fn lane_of(queued: &Queued) -> (String, String) {
    (queued.call.application.clone(), queued.endpoint.clone())
}

impl Schedule {
    pub fn len(&self) -> usize {
        self.calls.len()
    }

    fn insert(&mut self, call: Tracked) {
        let (queued, id) = (&call.queued, call.queued.call.id);
        if let Some(due) = call.due {
            let lane = self.lanes.entry(lane_of(queued)).or_default();
            lane.due.insert((due, queued.sequence, id));
            lane.deadlines.insert((queued.deadline, id));
        } else {
            *self.in_progress.entry(queued.endpoint.clone()).or_default() += 1;
        }
        self.calls.insert(id, call);
    }

    fn remove(&mut self, id: CallId) -> Option<Tracked> {
        let call = self.calls.remove(&id)?;
        let queued = &call.queued;
        if let Some(due) = call.due {
            let key = lane_of(queued);
            let lane = self.lanes.get_mut(&key)?;
            lane.due.remove(&(due, queued.sequence, id));
            lane.deadlines.remove(&(queued.deadline, id));
            if lane.due.is_empty() {
                self.lanes.remove(&key);
            }
        } else {
            *self.in_progress.get_mut(&queued.endpoint)? -= 1;
        }
        Some(call)
    }

    /// Makes a call due now, unless an attempt is in progress. A known call is queued again if an operator retries it.
    pub fn track(&mut self, queued: Queued, now: Instant) {
        let known = self.remove(queued.call.id);
        let requests = known.as_ref().map_or(0, |it| it.requests);
        let (due, failures, last_error) = match known {
            Some(known) => (known.due.map(|_| now), known.failures, known.last_error),
            None => (Some(now), 0, None),
        };
        self.insert(Tracked {
            queued,
            due,
            failures,
            last_error,
            conflict_since: None,
            requests,
        });
    }

    pub fn has_attempts(&self) -> bool {
        self.in_progress.values().any(|count| *count > 0)
    }

    pub fn count_request(&mut self, id: CallId) {
        self.calls
            .entry(id)
            .and_modify(|it| it.requests = it.requests.saturating_add(1));
    }

    /// Records a response with status 409, and returns the time of the first one. Returns `None` if the endpoint cannot have received an
    /// earlier request.
    pub fn record_conflict(&mut self, id: CallId, now: Instant) -> Option<Instant> {
        let call = self.calls.get_mut(&id)?;
        (call.requests > 1 || call.queued.sequence < self.inherited_before)
            .then(|| *call.conflict_since.get_or_insert(now))
    }

    /// Stops tracking a call, because it has a result or no longer exists.
    pub fn forget(&mut self, id: CallId) {
        self.remove(id);
    }

    /// Forgets the waiting calls in a range of the queue that are not among `present`. They have been cancelled.
    pub fn retain(&mut self, range: Range<u64>, present: &[Queued]) {
        let is_gone = |call: &&Tracked| {
            let sequence = call.queued.sequence;
            let is_absent = || present.binary_search_by_key(&sequence, |it| it.sequence).is_err();
            call.due.is_some() && range.contains(&sequence) && is_absent()
        };
        let gone = self.calls.values().filter(is_gone).map(|call| call.queued.call.id);
        gone.collect::<Vec<_>>().into_iter().for_each(|id| self.forget(id));
    }

    /// Schedules the next attempt of a call, without counting a failure.
    pub fn postpone(&mut self, id: CallId, due: Instant) {
        if let Some(call) = self.remove(id) {
            self.insert(Tracked { due: Some(due), ..call });
        }
    }

    /// Suspends a call whose result the active version does not accept, until [`Schedule::release`].
    pub fn hold(&mut self, id: CallId, route: Route) {
        self.held.insert(route);
        self.postpone(id, NEVER);
    }

    /// Makes all held calls due if any of their routes is no longer held. The queue does not record routes, so the
    /// executor must hold the calls of the other routes again.
    pub fn release(&mut self, now: Instant, is_held: impl Fn(&Route) -> bool) {
        if self.held.iter().all(is_held) {
            return;
        }
        self.held.clear();
        let held = self.calls.values().filter(|call| call.due == Some(NEVER));
        let held: Vec<CallId> = held.map(|call| call.queued.call.id).collect();
        for id in held {
            self.postpone(id, now);
        }
    }

    /// Records a failed attempt, and schedules the next one after the backoff, but not before `earliest`.
    pub fn back_off(&mut self, id: CallId, error: String, now: Instant, earliest: Instant, random: u64) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let full = BACKOFF_MIN.saturating_mul(1 << call.failures.min(20)).min(BACKOFF_MAX);
        // The jitter spreads out the calls that have failed together.
        let delay = full / 2 + full / 2048 * (random % 1024) as u32;
        (call.failures, call.last_error) = (call.failures.saturating_add(1), Some(error));
        self.postpone(id, earliest.max(now + delay));
    }

    /// Forgets and returns the waiting calls whose deadline has passed.
    pub fn take_expired(&mut self, now: TimeMs, policy: Policy<'_>) -> Vec<CallRef> {
        let lanes = self.lanes.iter();
        let lanes = lanes.filter(|((application, endpoint), _)| policy(application, endpoint) != Access::Held);
        let expired = lanes.flat_map(|(_, lane)| lane.deadlines.iter().take_while(|(deadline, _)| *deadline <= now));
        let expired: Vec<CallId> = expired.map(|(_, id)| *id).collect();
        let removed = expired.into_iter().filter_map(|id| self.remove(id));
        removed.map(|call| call.queued.call).collect()
    }

    /// Returns the earliest call whose endpoint can accept another request, and its due time.
    pub fn next(&self, policy: Policy<'_>) -> Option<(Instant, CallId)> {
        let has_capacity = |(application, endpoint): &(String, String)| match policy(application, endpoint) {
            Access::Open(concurrency) => self.in_progress.get(endpoint).is_none_or(|count| *count < concurrency),
            Access::Held | Access::Denied => false,
        };
        let open = self.lanes.iter().filter(|(key, _)| has_capacity(key));
        let (due, _, id) = open.filter_map(|(_, lane)| lane.due.first()).min()?;
        (*due != NEVER).then_some((*due, *id))
    }

    /// Marks the next call that is due as in progress, and returns it.
    pub fn start_next(&mut self, now: Instant, policy: Policy<'_>) -> Option<CallRef> {
        let (_, id) = self.next(policy).filter(|(due, _)| *due <= now)?;
        let call = self.remove(id)?;
        let reference = call.queued.call.clone();
        self.insert(Tracked { due: None, ..call });
        Some(reference)
    }

    pub fn attempts(&self, id: CallId, now: Instant) -> Option<CallAttempts> {
        let call = self.calls.get(&id)?;
        if call.due == Some(NEVER) {
            return Some(CallAttempts {
                failures: call.failures,
                last_error: Some(NO_HANDLER.to_owned()),
                next_in_ms: None,
            });
        }
        Some(CallAttempts {
            failures: call.failures,
            last_error: call.last_error.clone(),
            next_in_ms: call.due.map(|due| (due - now).as_millis() as u64),
        })
    }

    /// Returns the oldest call by application and endpoint.
    pub fn oldest(&self, now: TimeMs) -> BTreeMap<(String, String), OldestCall> {
        let mut oldest = BTreeMap::<(&str, &str), &Tracked>::new();
        for call in self.calls.values() {
            let Queued {
                endpoint, requested, ..
            } = &call.queued;
            let known = oldest.entry((&call.queued.call.application, endpoint)).or_insert(call);
            if *requested < known.queued.requested {
                *known = call;
            }
        }
        let describe = |call: &Tracked| OldestCall {
            age_ms: now.0.saturating_sub(call.queued.requested.0),
            last_error: call.last_error.clone(),
        };
        oldest
            .into_values()
            .map(|call| (lane_of(&call.queued), describe(call)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(Duration::ZERO);
    const OPEN: Policy<'static> = &|_, _| Access::Open(2);

    fn queued(number: u64, application: &str, endpoint: &str) -> Queued {
        Queued {
            call: CallRef {
                application: application.to_owned(),
                key: number.to_string(),
                id: CallId(number.into()),
            },
            sequence: number,
            endpoint: endpoint.to_owned(),
            requested: TimeMs(number),
            deadline: TimeMs(100),
        }
    }

    fn schedule(lanes: &[(&str, &str)]) -> Schedule {
        let mut schedule = Schedule::default();
        for (number, (application, endpoint)) in (0..).zip(lanes) {
            schedule.track(queued(number, application, endpoint), START);
        }
        schedule
    }

    fn started(schedule: &mut Schedule, policy: Policy<'_>) -> Vec<u128> {
        std::iter::from_fn(|| Some(schedule.start_next(START, policy)?.id.0)).collect()
    }

    #[test]
    fn concurrency_is_limited_per_endpoint() {
        let mut schedule = schedule(&[("a", "x"), ("b", "x"), ("a", "x"), ("a", "y")]);
        assert_eq!(started(&mut schedule, OPEN), [0, 1, 3]);
        schedule.track(queued(0, "a", "x"), START);
        assert_eq!(started(&mut schedule, OPEN), [], "a retry does not overlap an attempt");
        schedule.forget(CallId(1));
        assert_eq!(started(&mut schedule, OPEN), [2]);
    }

    #[test]
    fn backoff_doubles_up_to_its_limit() {
        let mut schedule = schedule(&[("a", "x")]);
        let mut delay_ms = |earliest| {
            schedule.back_off(CallId(0), "status 503".to_owned(), START, earliest, 0);
            schedule.attempts(CallId(0), START).unwrap().next_in_ms.unwrap()
        };
        assert_eq!([delay_ms(START), delay_ms(START), delay_ms(START)], [100, 200, 400]);
        assert_eq!(delay_ms(START + Duration::from_secs(7)), 7000);
        assert_eq!((0..40).map(|_| delay_ms(START)).max(), Some(150_000));
        schedule.track(queued(0, "a", "x"), START);
        assert_eq!(started(&mut schedule, OPEN), [0], "a retry ends the backoff");
    }

    #[test]
    fn held_and_denied_calls_are_not_sent() {
        let mut schedule = schedule(&[("held", "x"), ("denied", "x")]);
        let policy: Policy<'_> = &|application, _| {
            if application == "held" {
                Access::Held
            } else {
                Access::Denied
            }
        };
        assert_eq!(started(&mut schedule, policy), []);
        assert_eq!(schedule.take_expired(TimeMs(99), policy), []);
        assert_eq!(
            schedule.take_expired(TimeMs(100), policy),
            [queued(1, "denied", "x").call]
        );
    }

    #[test]
    fn call_without_handler_waits_for_release() {
        let mut schedule = schedule(&[("a", "x"); 2]);
        let route = Route {
            application: "a".to_owned(),
            endpoint: "x".to_owned(),
            then: Some(("done".to_owned(), 2)),
        };
        schedule.hold(CallId(0), route.clone());
        schedule.release(START, |_| true);
        assert_eq!(started(&mut schedule, OPEN), [1]);
        assert!(schedule.next(OPEN).is_none());
        assert_eq!(schedule.attempts(CallId(0), START).unwrap().next_in_ms, None);
        schedule.release(START, |_| false);
        assert_eq!(started(&mut schedule, OPEN), [0]);
        schedule.hold(CallId(0), route);
        assert_eq!(schedule.take_expired(TimeMs(100), OPEN), [queued(0, "a", "x").call]);
    }

    #[test]
    fn cancelled_calls_do_not_count_as_oldest() {
        let mut schedule = schedule(&[("a", "x"); 3]);
        let age_ms = |schedule: &Schedule| schedule.oldest(TimeMs(10)).pop_first().unwrap().1.age_ms;
        assert_eq!(age_ms(&schedule), 10);
        schedule.retain(0..2, &[queued(1, "a", "x")]);
        assert_eq!((age_ms(&schedule), schedule.len()), (9, 2));
    }
}
