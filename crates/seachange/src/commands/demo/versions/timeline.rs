//! The phases of the demo, and their effect on the clients.

use std::collections::BTreeMap;

use client::wire::{RehearsalRecord, RevertedAt};

use super::lossy::Checks;
use super::report::{
    BalanceSum, ConversionReport, LossyReport, RehearsalReport, Report, RevertReport, SteadyReport, SwitchReport,
};
use super::tally::Transfer;
use crate::cli::output::per_second;
use crate::commands::demo::load::{End, Mark, Phase, Sent};

/// The phases of a run in chronological order, and their results. The time between the phases is steady state.
pub struct Timeline {
    pub whole: Phase,
    /// From the request for the upgrade until its rehearsal has passed.
    pub rehearsal: Phase,
    /// The time when every node had compiled the new version.
    pub rehearsal_start: Mark,
    pub rehearsed: RehearsalRecord,
    /// The switch, and the stabilization period that follows it.
    pub switch: Phase,
    pub switch_index: u64,
    /// From the leader's death until it has restarted and caught up.
    pub kill: Phase,
    /// From the finalization until all rows have the new shape.
    pub conversion: Phase,
    pub rows_converted: u64,
    /// The upgrade to the broken version, its revert, and the stabilization period that follows it.
    pub revert: Phase,
    pub reverted: RevertedAt,
    /// The change without an inverse, its revert, and the second upgrade.
    pub lossy: Phase,
    pub checks: Checks,
    /// The balances of the accounts that were opened during that change.
    pub opened: BTreeMap<String, i64>,
}

impl Timeline {
    /// Builds a report from the clients' observations. The caller must fill in the fields that depend on the nodes'
    /// data; until then, `ok` is false.
    pub fn report(&self, sent: &Sent<Vec<Transfer>>) -> Report {
        let before = Phase::between(self.whole.from, self.rehearsal.from);
        let steady = [
            before,
            Phase::between(self.switch.to, self.kill.from),
            Phase::between(self.kill.to, self.conversion.from),
            Phase::between(self.lossy.to, self.whole.to),
        ];
        let steady_gaps_ms = steady.into_iter().map(|phase| sent.impact(phase).gap_ms);
        let ends = || sent.by_client.iter().flatten().map(|transfer| transfer.end);
        let acknowledged = ends().filter(|end| matches!(end, End::Acknowledged { .. })).count() as u64;
        Report {
            acknowledged,
            lost: 0,
            doubled: 0,
            failed: ends().count() as u64 - acknowledged,
            retried: self.whole.to.retried,
            rehearsal: RehearsalReport {
                commands: self.rehearsed.commands,
                expected: self.rehearsed.expected,
                differed: self.rehearsed.differed,
                per_second: sent.per_second(Phase::between(self.rehearsal_start, self.rehearsal.to)),
                per_second_before: sent.per_second(before),
                impact: sent.impact(self.rehearsal),
            },
            switch: SwitchReport {
                index: self.switch_index,
                impact: sent.impact(self.switch),
            },
            kill: sent.impact(self.kill),
            conversion: ConversionReport {
                rows: self.rows_converted,
                impact: sent.impact(self.conversion),
            },
            revert: RevertReport {
                index: self.reverted.index,
                command: self.reverted.command,
                impact: sent.impact(self.revert),
            },
            lossy: LossyReport {
                checks: self.checks,
                impact: sent.impact(self.lossy),
            },
            steady: SteadyReport {
                gap_ms: steady_gaps_ms.fold(0.0, f64::max),
            },
            balance_sum: BalanceSum { before: 0, after: 0 },
            digests_equal: false,
            invented: 0,
            wrong_fee: 0,
            wrong_balances: 0,
            per_second: per_second(acknowledged, self.whole.length()),
            ok: false,
        }
    }
}
