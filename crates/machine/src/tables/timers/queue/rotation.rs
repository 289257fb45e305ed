//! Round-robin scheduling of a timer backlog.
//!
//! Each application has two queues, called *lanes*: one for its timers and one for its row expiries. The timers of a
//! lane run in order of due time. Lanes with due timers take turns, and a turn lasts at most one entry. The delay of a
//! lane therefore depends on the number of busy lanes and not on their length. An application's timers may run ahead of
//! its earlier row expiries, but not the reverse, so a timer can still read a row that expires at or after the timer's
//! due time.
//!
//! There is no index per lane, because it would cost an additional write for every timer. Instead, each lane is
//! represented by a position in the shared time index. The positions are stored in one row while there is a backlog, so
//! every node selects the same timers, even after a restart.

use bytes::Bytes;

use super::due_bound;
use crate::log::codec::Codec;
use crate::tables::model::timers::{Due, IndexKey, TIMER_TABLE, by_time};
use crate::{StateError, StateRead, TimeMs, limits, record};

/// The key of the [`Rotation`] in the timer table.
pub(super) const KEY: &[u8] = &[4];

// These values determine which timers an entry runs. Changing one requires a new level.

/// The maximum number of index keys that one entry visits to find new lanes. The same limit applies separately to
/// collecting timers. When the limit is reached, the remaining keys with the current due time are still visited.
const VISITS_PER_ENTRY: usize = 4096;
/// The number of consecutive skipped keys with the same time and owner after which a seek is cheaper than continuing
/// the scan.
const VISITS_BEFORE_SEEK: usize = 32;

/// The state of the scheduler between two entries.
///
/// Invariant: every timer before `scanned` belongs to one of `lanes`, and is not before that lane's `from`. Scheduling
/// a timer preserves this, because its time is never before the current log time.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    scanned: TimeMs,
    /// The lanes, in the order of their next turns.
    lanes: Vec<Lane>,
}
record!(Rotation { scanned, lanes });

#[derive(Debug)]
struct Lane {
    /// See [`lane_of`].
    name: Bytes,
    from: TimeMs,
}
record!(Lane { name, from });

/// Returns the lane of an owner: `APPLICATION` for timers, and `APPLICATION/` for the row expiries of all its tables.
fn lane_of(owner: &[u8]) -> &[u8] {
    let slash = owner.iter().position(|byte| *byte == b'/');
    slash.map_or(owner, |slash| &owner[..=slash])
}

impl Rotation {
    /// Loads the stored state. Returns the initial state instead if the stored one would skip `earliest`, the first due
    /// timer. That can happen because a takeover imports timers with their original times, which can break the
    /// invariant.
    pub(super) fn load(state: &dyn StateRead, earliest: &Due) -> Result<Rotation, StateError> {
        let row = state.get(TIMER_TABLE, KEY)?;
        let stored = row.and_then(|row| Rotation::from_bytes(&row.document).ok());
        let reaches_earliest = |rotation: &Rotation| {
            let lane = rotation.lane(lane_of(earliest.owner.as_bytes()));
            lane.map_or(rotation.scanned, |lane| lane.from) <= earliest.at
        };
        Ok(stored.filter(reaches_earliest).unwrap_or_default())
    }

    fn lane(&self, name: &[u8]) -> Option<&Lane> {
        self.lanes.iter().find(|lane| lane.name == name)
    }

    /// Returns the timers for one entry. The caller must remove them from the index or put them back before the next
    /// call.
    pub(super) fn select(&mut self, state: &dyn StateRead, now: TimeMs) -> Result<Vec<Due>, StateError> {
        let unvisited = self.find_lanes(state, now)?;
        let (mut timers, mut visits) = (Vec::new(), VISITS_PER_ENTRY);
        for _ in 0..self.lanes.len() {
            if timers.len() == limits::TIMERS_OF_ENTRY_MAX || visits == 0 {
                break;
            }
            let Lane { name, from } = self.lanes.remove(0);
            // Row expiries must not overtake the application's oldest pending timer.
            let barrier = name
                .strip_suffix(b"/")
                .and_then(|application| self.lane(application).map(|lane| lane.from).or(unvisited));
            let rest = walk(state, by_time(from, &name), self.scanned, &mut visits, |timer| {
                if barrier.is_some_and(|barrier| timer.at >= barrier) {
                    Step::Stop
                } else if lane_of(timer.owner) != name {
                    Step::SkipOwner
                } else if timers.len() == limits::TIMERS_OF_ENTRY_MAX {
                    Step::Stop
                } else {
                    timers.push(timer.to_due());
                    Step::Continue
                }
            })?;
            self.lanes.extend(rest.map(|from| Lane { name, from }));
        }
        Ok(timers)
    }

    /// Returns a selected timer to its lane, because the entry did not run it.
    pub(super) fn put_back(&mut self, timer: &Due) {
        let name = lane_of(timer.owner.as_bytes());
        if let Some(lane) = self.lanes.iter_mut().find(|lane| lane.name == name) {
            lane.from = lane.from.min(timer.at);
        } else {
            let name = Bytes::copy_from_slice(name);
            self.lanes.push(Lane { name, from: timer.at });
        }
    }

    /// Advances `scanned` towards `now`, and adds a lane for each visited timer that has none. If the visit limit ends
    /// the scan early, returns the new `scanned`, whose timers have not been visited yet.
    fn find_lanes(&mut self, state: &dyn StateRead, now: TimeMs) -> Result<Option<TimeMs>, StateError> {
        let (start, mut visits) = (by_time(self.scanned, b""), VISITS_PER_ENTRY);
        let rest = walk(state, start, now, &mut visits, |timer| {
            let name = lane_of(timer.owner);
            if self.lane(name).is_none() {
                let name = Bytes::copy_from_slice(name);
                self.lanes.push(Lane { name, from: timer.at });
            }
            Step::SkipOwner
        })?;
        self.scanned = rest.unwrap_or(now);
        Ok(rest)
    }
}

/// The next step of [`walk`] after a key.
enum Step {
    Continue,
    /// The remaining keys with the same time and owner need not be visited.
    SkipOwner,
    Stop,
}

/// Visits the time index from `start` up to and including the time `until`. Returns the time at which to resume if the
/// visitor stopped or the budget in `visits` was exhausted. The budget is checked only when the due time changes, so
/// that resuming always makes progress.
fn walk(
    state: &dyn StateRead,
    start: Vec<u8>,
    until: TimeMs,
    visits: &mut usize,
    mut visit: impl FnMut(&IndexKey<'_>) -> Step,
) -> Result<Option<TimeMs>, StateError> {
    let end = due_bound(until);
    let (mut seek, mut resume) = (Some(start), None);
    let (mut time, mut owner, mut skipped) = (None, Vec::new(), 0);
    while let Some(start) = seek.take() {
        state.scan(TIMER_TABLE, &start, Some(&end), false, &mut |key, _| {
            let Some(timer) = IndexKey::parse(key) else {
                return true;
            };
            if *visits == 0 && time.is_some_and(|time| time != timer.at) {
                resume = Some(timer.at);
                return false;
            }
            *visits = visits.saturating_sub(1);
            if time != Some(timer.at) || owner != timer.owner {
                (time, skipped) = (Some(timer.at), 0);
                timer.owner.clone_into(&mut owner);
            }
            match visit(&timer) {
                Step::Continue => {}
                Step::SkipOwner => skipped += 1,
                Step::Stop => resume = Some(timer.at),
            }
            if skipped == VISITS_BEFORE_SEEK {
                // A zero byte follows the owner in each of its keys.
                seek = Some(by_time(timer.at, &[timer.owner, &[1]].concat()));
            }
            resume.is_none() && seek.is_none()
        })?;
    }
    Ok(resume)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;
    use crate::tables::model::timers::due_key;
    use crate::tables::timers::queue::due;
    use crate::{Row, Shape, TableId};

    /// A time index and the stored rotation.
    #[derive(Default)]
    struct Queue {
        index: BTreeSet<Vec<u8>>,
        rotation: Option<Bytes>,
        visited: Cell<usize>,
    }

    fn row(document: Bytes) -> Row {
        let shape = Shape(0);
        Row { shape, document }
    }

    impl StateRead for Queue {
        fn get(&self, _: TableId, _: &[u8]) -> Result<Option<Row>, StateError> {
            Ok(self.rotation.clone().map(row))
        }

        fn scan(
            &self,
            _: TableId,
            start: &[u8],
            end: Option<&[u8]>,
            _: bool,
            visit: &mut dyn FnMut(&[u8], &Row) -> bool,
        ) -> Result<(), StateError> {
            for key in self.index.range(start.to_vec()..) {
                self.visited.set(self.visited.get() + 1);
                if end.is_some_and(|end| key.as_slice() >= end) || !visit(key, &row(Bytes::new())) {
                    break;
                }
            }
            Ok(())
        }
    }

    impl Queue {
        fn add(&mut self, owner: &str, times: impl IntoIterator<Item = u64>) {
            for (number, at) in times.into_iter().enumerate() {
                self.index.insert(due_key(TimeMs(at), owner, &number.to_be_bytes()));
            }
        }

        /// Runs one entry. Returns `None` if nothing is due.
        fn entry(&mut self, now: u64) -> Option<Vec<Due>> {
            let earliest = due(self, TimeMs(now)).unwrap();
            let mut rotation = Rotation::load(self, earliest.first()?).unwrap();
            let timers = rotation.select(self, TimeMs(now)).unwrap();
            self.rotation = Some(rotation.to_bytes().into());
            for timer in &timers {
                assert!(self.index.remove(&due_key(timer.at, &timer.owner, &timer.key)));
            }
            Some(timers)
        }

        fn entries_until(&mut self, owner: &str, now: u64) -> usize {
            let runs_owner = |timers: Vec<Due>| timers.iter().any(|timer| timer.owner == owner);
            1 + std::iter::from_fn(|| self.entry(now)).position(runs_owner).unwrap()
        }
    }

    #[test]
    fn spike_is_skipped_without_reading_it() {
        let mut queue = Queue::default();
        queue.add("busy", std::iter::repeat_n(5, 20_000));
        queue.add("quiet", [6]);
        assert_eq!(queue.entries_until("quiet", 9), 2);
        assert!(queue.visited.get() < 1000, "{}", queue.visited.get());
    }

    #[test]
    fn new_timer_passes_a_spread_backlog() {
        let mut queue = Queue::default();
        queue.add("busy", 0..3 * VISITS_PER_ENTRY as u64);
        queue.add("early", [20_000]);
        assert_eq!(queue.entries_until("early", 20_000), 5);
        for (owner, now) in [("late", 20_000), ("late/16", 20_001)] {
            queue.add(owner, [now]);
            assert_eq!(queue.entries_until(owner, now), 2);
        }
    }

    #[test]
    fn imported_overdue_timers_are_found() {
        let mut queue = Queue::default();
        queue.add("busy", 100..1000);
        queue.entry(1000);
        queue.add("imported", [3]);
        assert_eq!(queue.entries_until("imported", 1000), 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn every_lane_runs_completely_and_in_order(
            steps in proptest::collection::vec((0_usize..5, 0_u64..200, 0_u64..3, 0_u64..20), 1..20),
        ) {
            let (mut queue, mut now, mut ran) = (Queue::default(), 0, Vec::new());
            for (owner, count, spacing, pause) in steps {
                let owner = ["a", "a-b", "a/16", "a/17", "b"][owner];
                queue.add(owner, (0..count).map(|number| now + number * spacing / 2));
                now += pause;
                let timers = queue.entry(now).unwrap_or_default();
                prop_assert!(timers.len() <= limits::TIMERS_OF_ENTRY_MAX && timers.iter().all(|it| it.at.0 <= now));
                ran.extend(timers);
            }
            ran.extend(std::iter::from_fn(|| queue.entry(1000)).take(1000).flatten());
            prop_assert!(queue.index.is_empty());
            let mut last = BTreeMap::new();
            for timer in &ran {
                // An expiry precedes a timer of the same time only if that was scheduled later.
                prop_assert!(timer.owner != "a" || last.get(&b"a/"[..]) <= Some(&timer.at));
                prop_assert!(last.insert(lane_of(timer.owner.as_bytes()), timer.at) <= Some(timer.at));
            }
        }
    }
}
