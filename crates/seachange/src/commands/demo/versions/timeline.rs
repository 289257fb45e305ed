//! Records when each phase of the demo began and ended, and computes its effect on the clients.

use environment::Instant;

use super::report::{
    BalanceSum, ConversionReport, KillReport, RehearsalReport, Report, RevertReport, SteadyReport, SwitchReport,
    gap_ms, per_second,
};
use super::tally::Transfer;
use crate::commands::demo::acknowledgements::Window;
use crate::commands::demo::load::{Counts, End, Sent};

/// A point in time, with the clients' cumulative error and retry counts at that time.
#[derive(Debug, Clone, Copy)]
struct Mark {
    at: Instant,
    counts: Counts,
}

/// The times at which the phases of a run began and ended, in chronological order. A [`Mark`] that has not been
/// recorded yet equals `start`.
#[derive(Debug)]
pub struct Timeline {
    start: Mark,
    rehearsal_requested: Mark,
    rehearsal_start: Mark,
    rehearsal_end: Mark,
    switch_requested: Mark,
    switch_end: Mark,
    killed: Mark,
    kill_end: Mark,
    finalizing: Mark,
    converted: Mark,
    broken_requested: Mark,
    broken_end: Mark,
    end: Mark,
    /// Index of the switch entry.
    pub switch_index: u64,
    /// Index of the entry in which the broken version was reverted, and the position of the command in it.
    pub reverted: (u64, u64),
    pub rehearsed: Rehearsed,
    /// Number of rows converted to the new shape in the background.
    pub rows_converted: u64,
}

/// The results of a rehearsal.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rehearsed {
    /// Number of commands rehearsed.
    pub commands: u64,
    /// Number of commands whose results differed in an expected way.
    pub expected: u64,
    /// Number of commands whose results differed unexpectedly.
    pub differed: u64,
}

impl Timeline {
    /// Creates a timeline that starts at `at`.
    pub fn start(at: Instant, counts: Counts) -> Timeline {
        let mark = Mark { at, counts };
        Timeline {
            start: mark,
            rehearsal_requested: mark,
            rehearsal_start: mark,
            rehearsal_end: mark,
            switch_requested: mark,
            switch_end: mark,
            killed: mark,
            kill_end: mark,
            finalizing: mark,
            converted: mark,
            broken_requested: mark,
            broken_end: mark,
            end: mark,
            switch_index: 0,
            reverted: (0, 0),
            rehearsed: Rehearsed::default(),
            rows_converted: 0,
        }
    }

    /// Returns the start time.
    pub fn started(&self) -> Instant {
        self.start.at
    }

    /// Marks the time just before the upgrade and its rehearsal are requested.
    pub fn mark_rehearsal_requested(&mut self, at: Instant, counts: Counts) {
        self.rehearsal_requested = Mark { at, counts };
    }

    /// Marks the time when every node has compiled the new version.
    pub fn mark_rehearsal_start(&mut self, at: Instant, counts: Counts) {
        self.rehearsal_start = Mark { at, counts };
    }

    /// Marks the time when the rehearsal has passed.
    pub fn mark_rehearsal_end(&mut self, at: Instant, counts: Counts) {
        self.rehearsal_end = Mark { at, counts };
    }

    /// Marks the time just before the switch.
    pub fn mark_switch_requested(&mut self, at: Instant, counts: Counts) {
        self.switch_requested = Mark { at, counts };
    }

    /// Marks the end of the stabilization period that follows the switch.
    pub fn mark_switch_end(&mut self, at: Instant, counts: Counts) {
        self.switch_end = Mark { at, counts };
    }

    /// Marks the time just before the leader is killed.
    pub fn mark_killed(&mut self, at: Instant, counts: Counts) {
        self.killed = Mark { at, counts };
    }

    /// Marks the time when the killed node has restarted and caught up.
    pub fn mark_kill_end(&mut self, at: Instant, counts: Counts) {
        self.kill_end = Mark { at, counts };
    }

    /// Marks the time just before the upgrade is finalized.
    pub fn mark_finalizing(&mut self, at: Instant, counts: Counts) {
        self.finalizing = Mark { at, counts };
    }

    /// Marks the time when all rows have the new shape.
    pub fn mark_converted(&mut self, at: Instant, counts: Counts) {
        self.converted = Mark { at, counts };
    }

    /// Marks the time just before the upgrade to the broken version is requested.
    pub fn mark_broken_requested(&mut self, at: Instant, counts: Counts) {
        self.broken_requested = Mark { at, counts };
    }

    /// Marks the end of the stabilization period that follows the revert.
    pub fn mark_broken_end(&mut self, at: Instant, counts: Counts) {
        self.broken_end = Mark { at, counts };
    }

    /// Marks the time just before the transfers stop.
    pub fn mark_end(&mut self, at: Instant, counts: Counts) {
        self.end = Mark { at, counts };
    }

    /// Builds a report from the clients' observations. The caller must fill in the fields that depend on the nodes'
    /// data; until then, `ok` is false.
    pub fn report(&self, sent: &Sent<Transfer>) -> Report {
        let gap = |from: Mark, to: Mark| sent.acknowledged().longest_gap(from.window(to));
        let steady = [
            (self.start, self.rehearsal_requested),
            (self.switch_end, self.killed),
            (self.kill_end, self.finalizing),
            (self.broken_end, self.end),
        ];
        let steady = steady
            .into_iter()
            .map(|(from, to)| gap(from, to))
            .max()
            .unwrap_or_default();
        let ends = || sent.by_client.iter().flatten();
        let acknowledged = ends()
            .filter(|transfer| matches!(transfer.end, End::Acknowledged { .. }))
            .count() as u64;
        let failed = ends().count() as u64 - acknowledged;
        Report {
            acknowledged,
            lost: 0,
            doubled: 0,
            failed,
            retried: self.end.counts.retried,
            rehearsal: self.rehearsal(sent),
            switch: SwitchReport {
                index: self.switch_index,
                gap_ms: gap_ms(gap(self.switch_requested, self.switch_end)),
                failed: self.switch_end.counts.failed - self.switch_requested.counts.failed,
                retried: self.switch_end.counts.retried - self.switch_requested.counts.retried,
            },
            kill: KillReport {
                gap_ms: gap_ms(gap(self.killed, self.kill_end)),
                failed: self.kill_end.counts.failed - self.killed.counts.failed,
                retried: self.kill_end.counts.retried - self.killed.counts.retried,
            },
            conversion: ConversionReport {
                rows: self.rows_converted,
                gap_ms: gap_ms(gap(self.finalizing, self.converted)),
                failed: self.converted.counts.failed - self.finalizing.counts.failed,
                retried: self.converted.counts.retried - self.finalizing.counts.retried,
            },
            revert: RevertReport {
                index: self.reverted.0,
                command: self.reverted.1,
                gap_ms: gap_ms(gap(self.broken_requested, self.broken_end)),
                failed: self.broken_end.counts.failed - self.broken_requested.counts.failed,
                retried: self.broken_end.counts.retried - self.broken_requested.counts.retried,
            },
            steady: SteadyReport { gap_ms: gap_ms(steady) },
            balance_sum: BalanceSum { before: 0, after: 0 },
            digests_equal: false,
            invented: 0,
            wrong_fee: 0,
            wrong_balances: 0,
            per_second: per_second(acknowledged, self.end.at - self.start.at),
            ok: false,
        }
    }

    fn rehearsal(&self, sent: &Sent<Transfer>) -> RehearsalReport {
        let (from, to) = (self.rehearsal_requested, self.rehearsal_end);
        let seen = sent.acknowledged();
        let pace = |from: Mark, to: Mark| per_second(seen.count_in(from.window(to)) as u64, to.at - from.at);
        RehearsalReport {
            commands: self.rehearsed.commands,
            expected: self.rehearsed.expected,
            differed: self.rehearsed.differed,
            per_second: pace(self.rehearsal_start, to),
            per_second_before: pace(self.start, from),
            gap_ms: gap_ms(seen.longest_gap(from.window(to))),
            failed: to.counts.failed - from.counts.failed,
            retried: to.counts.retried - from.counts.retried,
        }
    }
}

impl Mark {
    fn window(self, to: Mark) -> Window {
        Window {
            from: self.at,
            to: to.at,
        }
    }
}
