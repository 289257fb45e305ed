//! The slow commands that have recently occupied the applier.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use environment::Instant;
use parking_lot::Mutex;

/// The time from which a run is slow. It also bounds the number of recorded runs.
pub const SLOW_RUN: Duration = Duration::from_millis(10);
pub const PERIOD: Duration = Duration::from_secs(10);
/// The number of slow runs from which an application is reported. A single one can be due to a pause of the process.
const RUNS_MIN: usize = 3;

#[derive(Default)]
pub struct SlowCommands(Mutex<VecDeque<Run>>);

struct Run {
    ended: Instant,
    application: String,
    command: String,
    took: Duration,
}

impl SlowCommands {
    /// Records a slow run. `took` includes the untimed runs that it represents.
    pub fn record(&self, application: &str, command: &str, took: Duration, now: Instant) {
        let mut runs = self.0.lock();
        while runs.front().is_some_and(|run| now - run.ended > PERIOD) {
            runs.pop_front();
        }
        runs.push_back(Run {
            ended: now,
            application: application.to_owned(),
            command: command.to_owned(),
            took,
        });
    }

    /// Returns the time of the slow runs in the last [`PERIOD`], by application and command.
    pub fn recent(&self, now: Instant) -> BTreeMap<(String, String), Duration> {
        let mut times: BTreeMap<(String, String), Duration> = BTreeMap::new();
        for run in self.0.lock().iter().filter(|run| now - run.ended <= PERIOD) {
            *times.entry((run.application.clone(), run.command.clone())).or_default() += run.took;
        }
        times
    }

    /// Returns the application and command with the most time, if slow runs have used at least half of the applier's.
    pub fn dominant(&self, now: Instant) -> Option<(String, String)> {
        let runs = self.0.lock().iter().filter(|run| now - run.ended <= PERIOD).count();
        let times = self.recent(now);
        let is_busy = runs >= RUNS_MIN && times.values().sum::<Duration>() >= PERIOD / 2;
        let (names, _) = times.into_iter().max_by_key(|(_, time)| *time)?;
        is_busy.then_some(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_applier_names_its_command() {
        let slow = SlowCommands::default();
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        slow.record("shop", "report", Duration::from_secs(5), at(5));
        assert_eq!(slow.dominant(at(5)), None);
        for seconds in [6, 7] {
            slow.record("ledger", "open", SLOW_RUN, at(seconds));
        }
        assert_eq!(slow.dominant(at(7)), Some(("shop".to_owned(), "report".to_owned())));
        assert_eq!(slow.dominant(at(16)), None);
    }
}
