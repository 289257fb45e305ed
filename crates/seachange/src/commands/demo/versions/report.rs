//! The results of the demo, as a table and as a JSON object.

use serde::Serialize;

pub use super::lossy::Checks;
use super::tally::Findings;
use crate::cli::output::{self, grouped};
use crate::commands::demo::failed_checks;
use crate::commands::demo::load::Impact;

/// The results of the demo.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// Number of commands that were acknowledged as applied.
    pub acknowledged: u64,
    /// Number of acknowledged commands that had no effect.
    pub lost: u64,
    /// Number of commands that were applied more than once.
    pub doubled: u64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients, over the whole run.
    pub retried: u64,
    /// Results for the rehearsal of the new version.
    pub rehearsal: RehearsalReport,
    /// Results for the version switch.
    pub switch: SwitchReport,
    /// Results for the phase in which the leader is killed and restarted.
    pub kill: Impact,
    /// Results for the conversion of rows to the new shape.
    pub conversion: ConversionReport,
    /// Results for the switch to the broken version and its revert.
    pub revert: RevertReport,
    /// Results for the change without an inverse.
    pub lossy: LossyReport,
    /// Results for the steady-state periods between the other phases.
    pub steady: SteadyReport,
    /// The sum of all balances.
    pub balance_sum: BalanceSum,
    /// Whether all nodes reported the same digest at the same index.
    pub digests_equal: bool,
    /// Number of transfers in the stream that were never sent, were altered, or were reported as not applied.
    pub invented: u64,
    /// Number of transfers whose fee does not match the version that was active when they were applied.
    pub wrong_fee: u64,
    /// Number of accounts whose balance does not match the events.
    pub wrong_balances: u64,
    /// Acknowledgements per second, over the whole run.
    pub per_second: u64,
    /// Whether all checks passed, and no request failed or was retried during the rehearsal, the switch, the conversion
    /// or the revert. During the change without an inverse, requests may be retried, but must not fail.
    pub ok: bool,
}

/// Results for the rehearsal of the new version, before the switch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RehearsalReport {
    /// Number of commands rehearsed.
    pub commands: u64,
    /// Number of commands whose results differed in an expected way.
    pub expected: u64,
    /// Number of commands whose results differed unexpectedly.
    pub differed: u64,
    /// Acknowledgements per second during the rehearsal.
    pub per_second: u64,
    /// Acknowledgements per second before the rehearsal.
    pub per_second_before: u64,
    #[serde(flatten)]
    pub impact: Impact,
}

/// Results for the version switch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SwitchReport {
    /// Index of the switch entry. The next entry ran under the new version.
    pub index: u64,
    #[serde(flatten)]
    pub impact: Impact,
}

/// Results for the background conversion of rows that had not been written since the switch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ConversionReport {
    /// Number of rows converted.
    pub rows: u64,
    #[serde(flatten)]
    pub impact: Impact,
}

/// Results for the switch to a version that traps, and its automatic revert.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RevertReport {
    /// Index of the entry in which the version was reverted.
    pub index: u64,
    /// Position in that entry, counted from 0, of the command that trapped. The previous version handled it instead.
    pub command: u64,
    #[serde(flatten)]
    pub impact: Impact,
}

/// Results for the change without an inverse, its revert, and the second upgrade.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LossyReport {
    #[serde(flatten)]
    pub checks: Checks,
    #[serde(flatten)]
    pub impact: Impact,
}

/// Results for the steady-state periods between the other phases.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SteadyReport {
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
}

/// The sum of all balances, in cents.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BalanceSum {
    /// The sum after the accounts were opened.
    pub before: i64,
    /// The sum at the end of the run.
    pub after: i64,
}

impl Report {
    /// Stores the discrepancies that the verification found, and sets `ok`.
    pub fn conclude(&mut self, findings: &Findings) {
        self.lost += findings.lost;
        self.doubled += findings.doubled;
        self.invented = findings.invented + findings.altered;
        self.wrong_fee = findings.wrong_fee;
        self.wrong_balances = findings.wrong_balances;
        self.ok = self.problems().is_empty();
    }

    /// Returns a description of each failed check.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let (rehearsal, switch) = (self.rehearsal.impact, self.switch.impact);
        let (conversion, revert) = (self.conversion.impact, self.revert.impact);
        let mut problems = failed_checks(&[
            (self.lost, "acknowledged commands were lost"),
            (self.doubled, "commands were applied twice"),
            (self.invented, "transfers in the stream do not match what was sent"),
            (self.wrong_fee, "transfers were applied by the wrong version"),
            (self.wrong_balances, "balances do not match the events"),
            (
                self.rehearsal.differed,
                "commands had unexpected results in the rehearsal",
            ),
            (rehearsal.failed, "requests failed in the rehearsal"),
            (rehearsal.retried, "requests were retried in the rehearsal"),
            (switch.failed, "requests failed at the switch"),
            (switch.retried, "requests were retried at the switch"),
            (conversion.failed, "requests failed while rows were converted"),
            (conversion.retried, "requests were retried while rows were converted"),
            (revert.failed, "requests failed at the revert"),
            (revert.retried, "requests were retried at the revert"),
            (self.lossy.checks.wrong, "rows were wrong after the lossy change"),
            (self.lossy.impact.failed, "requests failed during the lossy change"),
        ]);
        if self.balance_sum.before != self.balance_sum.after {
            problems.push("the sum of all balances has changed".into());
        }
        if !self.digests_equal {
            problems.push("the nodes' digests differ".into());
        }
        problems
    }

    /// Formats the report as a text table.
    #[must_use]
    pub fn table(&self) -> String {
        let verdict = match self.problems().as_slice() {
            [] => {
                "Nothing lost, nothing applied twice, no request failed during the rehearsal, the switch or the revert."
                    .to_owned()
            }
            problems => format!("FAILED: {}.", problems.join("; ")),
        };
        format!("{}\n\n{}\n\n{verdict}", self.totals_table(), self.phases_table())
    }

    fn totals_table(&self) -> String {
        let (total, rate) = (grouped(self.acknowledged), grouped(self.per_second));
        let rehearsal = format!(
            "ledger 2 was rehearsed on {} commands before the switch: {} expected differences, {} unexpected",
            grouped(self.rehearsal.commands),
            grouped(self.rehearsal.expected),
            grouped(self.rehearsal.differed)
        );
        let [during, before] = [self.rehearsal.per_second, self.rehearsal.per_second_before].map(grouped);
        let [switch, rows] = [self.switch.index, self.conversion.rows].map(grouped);
        let switch = format!("at index {switch}: ledger 1 up to that entry, ledger 2 after it");
        let conversion = format!("{rows} accounts that had not been written since the switch");
        let revert = format!(
            "ledger 3 trapped on command {} of entry {}: ledger 2 handled that command and all later ones",
            self.revert.command,
            grouped(self.revert.index)
        );
        let lossy = match self.lossy.checks {
            Checks { checked: 0, .. } => "skipped".to_owned(),
            Checks { checked, wrong } => format!(
                "ledger 4 was reverted and deployed again: {} rows checked, {} wrong",
                grouped(checked),
                grouped(wrong)
            ),
        };
        let digests = if self.digests_equal { "equal" } else { "DIFFERENT" };
        output::fields([
            ("commands acknowledged", format!("{total} ({rate} per second)")),
            ("lost", grouped(self.lost)),
            ("applied twice", grouped(self.doubled)),
            ("rehearsal", rehearsal),
            (
                "acknowledged during the rehearsal",
                format!("{during} per second; {before} before"),
            ),
            ("version switch", switch),
            ("rows converted", conversion),
            ("broken version", revert),
            ("lossy change", lossy),
            ("sum of all balances before", money(self.balance_sum.before)),
            ("sum of all balances after", money(self.balance_sum.after)),
            ("running digest on all nodes", digests.into()),
        ])
    }

    /// Formats each phase's longest interval without an acknowledgement, and its error and retry counts.
    fn phases_table(&self) -> String {
        let phases = [
            self.rehearsal.impact,
            self.switch.impact,
            self.kill,
            self.conversion.impact,
            self.revert.impact,
            self.lossy.impact,
        ];
        let steady = Impact {
            gap_ms: self.steady.gap_ms,
            failed: self.failed.saturating_sub(phases.iter().map(|it| it.failed).sum()),
            retried: self.retried.saturating_sub(phases.iter().map(|it| it.retried).sum()),
        };
        let row = |name: &str, cell: fn(Impact) -> String| {
            let [rehearsal, switch, kill, conversion, revert, lossy] = phases.map(cell);
            [
                name.into(),
                cell(steady),
                rehearsal,
                switch,
                kill,
                conversion,
                revert,
                lossy,
            ]
        };
        let heading = [
            "",
            "steady state",
            "rehearsal",
            "version switch",
            "leader killed",
            "rows converted",
            "broken version",
            "lossy change",
        ];
        let rows = [
            row("longest time without an acknowledgement", |it| {
                format!("{:.1} ms", it.gap_ms)
            }),
            row("requests that failed", |it| grouped(it.failed)),
            row("automatic retries", |it| grouped(it.retried)),
        ];
        output::table(heading, rows)
    }
}

fn money(cents: i64) -> String {
    let whole = grouped((cents / 100).unsigned_abs());
    let sign = if cents < 0 { "-" } else { "" };
    format!("{sign}{whole}.{:02}", (cents % 100).abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let impact = |gap_ms, retried| Impact {
            gap_ms,
            failed: 0,
            retried,
        };
        Report {
            acknowledged: 1_234_567,
            lost: 0,
            doubled: 0,
            failed: 0,
            retried: 64,
            rehearsal: RehearsalReport {
                commands: 5_000,
                expected: 4_990,
                differed: 0,
                per_second: 9_000,
                per_second_before: 10_000,
                impact: impact(4.5, 0),
            },
            switch: SwitchReport {
                index: 4711,
                impact: impact(5.0, 0),
            },
            kill: impact(612.5, 64),
            conversion: ConversionReport {
                rows: 12,
                impact: impact(5.5, 0),
            },
            revert: RevertReport {
                index: 9000,
                command: 17,
                impact: impact(6.1, 0),
            },
            lossy: LossyReport {
                checks: Checks {
                    checked: 2_042,
                    wrong: 0,
                },
                impact: impact(7.0, 0),
            },
            steady: SteadyReport { gap_ms: 4.2 },
            balance_sum: BalanceSum {
                before: 100_000_000,
                after: 100_000_000,
            },
            digests_equal: true,
            invented: 0,
            wrong_fee: 0,
            wrong_balances: 0,
            per_second: 12_345,
            ok: false,
        }
    }

    #[test]
    fn clean_report_is_ok() {
        let mut report = report();
        report.conclude(&Findings::default());
        assert!(report.ok);
        assert!(
            report.table().contains("1,234,567 (12,345 per second)"),
            "{}",
            report.table()
        );
        assert!(report.table().contains("1,000,000.00"));
        assert!(
            report
                .table()
                .ends_with("no request failed during the rehearsal, the switch or the revert.")
        );
        assert!(report.table().contains("trapped on command 17 of entry 9,000"));
    }

    #[test]
    fn any_single_problem_fails_the_report() {
        let spoil: [fn(&mut Report); 13] = [
            |report| report.lost = 1,
            |report| report.digests_equal = false,
            |report| report.balance_sum.after += 1,
            |report| report.rehearsal.differed = 1,
            |report| report.rehearsal.impact.failed = 1,
            |report| report.switch.impact.retried = 1,
            |report| report.switch.impact.failed = 1,
            |report| report.conversion.impact.failed = 1,
            |report| report.conversion.impact.retried = 1,
            |report| report.revert.impact.retried = 1,
            |report| report.revert.impact.failed = 1,
            |report| report.lossy.checks.wrong = 1,
            |report| report.lossy.impact.failed = 1,
        ];
        for spoil in spoil {
            let mut report = report();
            spoil(&mut report);
            report.conclude(&Findings::default());
            assert!(!report.ok, "{report:?}");
            assert!(report.table().contains("FAILED"));
        }
        let mut twice = report();
        twice.conclude(&Findings {
            doubled: 1,
            ..Findings::default()
        });
        assert!(!twice.ok);
    }

    #[test]
    fn json_report_has_stable_keys() {
        let json = serde_json::to_value(report()).unwrap();
        for key in [
            "acknowledged",
            "lost",
            "doubled",
            "failed",
            "retried",
            "digests_equal",
            "ok",
        ] {
            assert!(json.get(key).is_some(), "{key}");
        }
        for (part, key) in [
            ("rehearsal", "commands"),
            ("rehearsal", "gap_ms"),
            ("switch", "index"),
            ("switch", "gap_ms"),
            ("switch", "retried"),
            ("kill", "gap_ms"),
            ("kill", "retried"),
            ("conversion", "gap_ms"),
            ("revert", "index"),
            ("revert", "gap_ms"),
            ("lossy", "checked"),
            ("lossy", "wrong"),
            ("steady", "gap_ms"),
            ("balance_sum", "before"),
            ("balance_sum", "after"),
        ] {
            assert!(json[part].get(key).is_some(), "{part}.{key}");
        }
    }
}
