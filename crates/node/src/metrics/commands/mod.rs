//! The last hour of each command's runs. Runs are dated by log time, so entries that a node replays do not look new.

mod lines;
#[cfg(test)]
mod tests;
mod windows;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use machine::{Catalog, CommandRun, LoggedLine, Outcome, RecentCommands, TimeMs};
use parking_lot::Mutex;

use lines::Lines;
pub use windows::Timing;
use windows::{Windows, is_recent, window_of};

/// The maximum number of recorded commands of all applications. Each uses 5 KiB, and at most 30 KiB for its lines.
const SERIES_MAX: usize = 512;
/// The inverse weight of the latest run in a command's expected fuel. Two runs that exhaust their fuel fill a turn.
const AVERAGED_RUNS: u64 = 8;
const LINES_MAX: usize = 40;
const FAILURES_MAX: usize = 10;
/// The name under which all undeclared commands are recorded. It is not a valid name.
const UNDECLARED: &str = "";

#[derive(Default)]
pub struct CommandMetrics(Mutex<State>);

#[derive(Default)]
struct State {
    /// By application and command.
    series: BTreeMap<String, BTreeMap<String, Box<Series>>>,
    series_count: usize,
    /// The window in which idle series were last removed.
    pruned: u64,
    /// The last time at which a run was not recorded because of [`SERIES_MAX`].
    overflowed: Option<TimeMs>,
    /// The expected fuel of those runs, by application.
    overflow_fuel: BTreeMap<String, u64>,
    /// The number of runs so far. It orders the lines of one entry.
    runs: u64,
}

#[derive(Default)]
struct Series {
    last: TimeMs,
    /// A moving average of the fuel of recent runs.
    expected_fuel: u64,
    windows: Windows,
    lines: Lines<LINES_MAX>,
    /// Separate from `lines`, so that a command that logs often does not displace its failures.
    failures: Lines<FAILURES_MAX>,
}

impl Series {
    fn record(&mut self, sequence: u64, run: CommandRun<'_>, fuel: u64, timing: Option<Timing>, lines: &str) {
        self.last = run.time;
        self.expected_fuel = averaged(self.expected_fuel, fuel);
        self.windows.record(run, timing);
        for line in lines.lines() {
            self.lines.push(sequence, run, None, line);
        }
        if let Outcome::Failed(failure) = run.outcome {
            self.failures
                .push(sequence, run, Some(failure.code()), &failure.message());
        }
    }
}

fn averaged(average: u64, fuel: u64) -> u64 {
    (average * (AVERAGED_RUNS - 1) + fuel) / AVERAGED_RUNS
}

impl State {
    fn find(&mut self, application: &str, command: &str) -> Option<&mut Box<Series>> {
        self.series.get_mut(application)?.get_mut(command)
    }

    /// Returns the series for a name that has no separate one, unless the limit prevents its creation.
    #[cold]
    fn admit(&mut self, run: CommandRun<'_>) -> Option<&mut Box<Series>> {
        let application = &run.manifest.application;
        let command = run.manifest.command(run.command).map_or(UNDECLARED, |_| run.command);
        if self.find(application, command).is_none() {
            if self.series_count >= SERIES_MAX {
                self.overflowed = Some(run.time);
                return None;
            }
            self.series_count += 1;
            let commands = self.series.entry(application.clone()).or_default();
            commands.insert(command.to_owned(), Box::default());
        }
        self.find(application, command)
    }

    #[cold]
    fn prune(&mut self, now: TimeMs) {
        self.pruned = window_of(now);
        self.series.retain(|_, commands| {
            commands.retain(|_, series| is_recent(series.last, now));
            !commands.is_empty()
        });
        self.series_count = self.series.values().map(BTreeMap::len).sum();
    }

    fn of(&self, application: &str) -> impl Iterator<Item = (Option<&str>, &Series)> {
        let commands = self.series.get(application).into_iter().flatten();
        commands.map(|(name, series)| ((name != UNDECLARED).then_some(name.as_str()), &**series))
    }
}

impl CommandMetrics {
    /// Records a run and the lines that it logged. Once a command's buffers exist, only a failure allocates.
    pub fn record(&self, run: CommandRun<'_>, fuel: u64, timing: Option<Timing>, lines: &str) {
        let mut state = self.0.lock();
        if state.pruned != window_of(run.time) {
            state.prune(run.time);
        }
        state.runs += 1;
        let sequence = state.runs;
        if let Some(series) = state.find(&run.manifest.application, run.command) {
            series.record(sequence, run, fuel, timing, lines);
        } else if let Some(series) = state.admit(run) {
            series.record(sequence, run, fuel, timing, lines);
        } else {
            let average = state.overflow_fuel.entry(run.manifest.application.clone()).or_default();
            *average = averaged(*average, fuel);
        }
    }

    /// Returns the fuel that the command's next run is expected to use, or zero if it has not run recently.
    pub fn expected_fuel(&self, application: &str, command: &str) -> u64 {
        let mut state = self.0.lock();
        let own = state.find(application, command).map(|series| series.expected_fuel);
        own.or_else(|| state.overflow_fuel.get(application).copied())
            .unwrap_or(0)
    }

    /// Discards the runs of purged applications, whose log lines must not reappear after an installation of the same name.
    pub fn forget_purged(&self, catalog: &Catalog) {
        let mut state = self.0.lock();
        state.series.retain(|name, _| catalog.applications.contains_key(name));
        state
            .overflow_fuel
            .retain(|name, _| catalog.applications.contains_key(name));
        state.series_count = state.series.values().map(BTreeMap::len).sum();
    }

    pub fn summaries(&self, application: &str, now: TimeMs) -> RecentCommands {
        let state = self.0.lock();
        let summaries = state
            .of(application)
            .map(|(command, series)| series.windows.summary(command, now));
        RecentCommands {
            commands: summaries.filter(|summary| summary.runs > 0).collect(),
            is_truncated: state.overflowed.is_some_and(|time| is_recent(time, now)),
        }
    }

    /// Returns the retained lines and failures, newest first.
    pub fn lines(&self, application: &str, now: TimeMs) -> Vec<LoggedLine> {
        let mut lines = Vec::new();
        for (command, series) in self.0.lock().of(application) {
            lines.extend(series.failures.newest_first(command));
            lines.extend(series.lines.newest_first(command));
        }
        lines.retain(|(_, line)| is_recent(line.time, now));
        lines.sort_by_key(|(sequence, _)| Reverse(*sequence));
        lines.into_iter().map(|(_, line)| line).collect()
    }
}
