//! The results of the demo, as a table and as a JSON object.

use std::time::Duration;

use serde::Serialize;

use super::tally::Findings;
use crate::cli::output::{columns, grouped};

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
    pub kill: KillReport,
    /// Results for the conversion of rows to the new shape.
    pub conversion: ConversionReport,
    /// Results for the switch to the broken version and its revert.
    pub revert: RevertReport,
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
    /// or the revert.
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
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
}

/// Results for the version switch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SwitchReport {
    /// Index of the switch entry. The next entry ran under the new version.
    pub index: u64,
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
}

/// Results for the phase in which the leader is killed and restarted.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct KillReport {
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
}

/// Results for the background conversion of rows that had not been written since the switch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ConversionReport {
    /// Number of rows converted.
    pub rows: u64,
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
}

/// Results for the switch to a version that traps, and its automatic revert.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RevertReport {
    /// Index of the entry in which the version was reverted.
    pub index: u64,
    /// Position in that entry, counted from 0, of the command that trapped. The previous version handled it instead.
    pub command: u64,
    /// Longest interval without an acknowledgement, in milliseconds.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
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

/// Converts a duration to milliseconds, rounded to one decimal place.
#[must_use]
pub fn gap_ms(gap: Duration) -> f64 {
    (gap.as_secs_f64() * 10_000.0).round() / 10.0
}

/// Returns the average rate per second.
#[must_use]
pub fn per_second(count: u64, elapsed: Duration) -> u64 {
    let us = elapsed.as_micros().max(1);
    u64::try_from(u128::from(count) * 1_000_000 / us).unwrap_or(u64::MAX)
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
        let counts = [
            (self.lost, "acknowledged commands were lost"),
            (self.doubled, "commands were applied twice"),
            (self.invented, "transfers in the stream do not match what was sent"),
            (self.wrong_fee, "transfers were applied by the wrong version"),
            (self.wrong_balances, "balances do not match the events"),
            (
                self.rehearsal.differed,
                "commands had unexpected results in the rehearsal",
            ),
            (self.rehearsal.failed, "requests failed in the rehearsal"),
            (self.rehearsal.retried, "requests were retried in the rehearsal"),
            (self.switch.failed, "requests failed at the switch"),
            (self.switch.retried, "requests were retried at the switch"),
            (self.conversion.failed, "requests failed while rows were converted"),
            (
                self.conversion.retried,
                "requests were retried while rows were converted",
            ),
            (self.revert.failed, "requests failed at the revert"),
            (self.revert.retried, "requests were retried at the revert"),
        ];
        let mut problems: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{} {what}", grouped(*count)))
            .collect();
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

    fn failed_at_events(&self) -> u64 {
        let early = self.rehearsal.failed + self.switch.failed + self.kill.failed;
        early + self.conversion.failed + self.revert.failed
    }

    fn retried_at_events(&self) -> u64 {
        let early = self.rehearsal.retried + self.switch.retried + self.kill.retried;
        early + self.conversion.retried + self.revert.retried
    }

    fn totals_table(&self) -> String {
        columns(&[
            vec![
                "commands acknowledged".into(),
                format!(
                    "{} ({} per second)",
                    grouped(self.acknowledged),
                    grouped(self.per_second)
                ),
            ],
            vec!["lost".into(), grouped(self.lost)],
            vec!["applied twice".into(), grouped(self.doubled)],
            vec![
                "rehearsal".into(),
                format!(
                    "ledger 2 was rehearsed on {} commands before the switch: {} expected differences, {} \
                         unexpected",
                    grouped(self.rehearsal.commands),
                    grouped(self.rehearsal.expected),
                    grouped(self.rehearsal.differed),
                ),
            ],
            vec![
                "acknowledged during the rehearsal".into(),
                format!(
                    "{} per second; {} before",
                    grouped(self.rehearsal.per_second),
                    grouped(self.rehearsal.per_second_before),
                ),
            ],
            vec![
                "version switch".into(),
                format!(
                    "at index {}: ledger 1 up to that entry, ledger 2 after it",
                    grouped(self.switch.index)
                ),
            ],
            vec![
                "rows converted".into(),
                format!(
                    "{} accounts that had not been written since the switch",
                    grouped(self.conversion.rows)
                ),
            ],
            vec![
                "broken version".into(),
                format!(
                    "ledger 3 trapped on command {} of entry {}: ledger 2 handled that command and all later ones",
                    self.revert.command,
                    grouped(self.revert.index)
                ),
            ],
            vec!["sum of all balances before".into(), money(self.balance_sum.before)],
            vec!["sum of all balances after".into(), money(self.balance_sum.after)],
            vec![
                "running digest on all nodes".into(),
                if self.digests_equal { "equal" } else { "DIFFERENT" }.into(),
            ],
        ])
    }

    /// Formats each phase's longest interval without an acknowledgement, and its error and retry counts.
    fn phases_table(&self) -> String {
        let gap = |ms: f64| format!("{ms:.1} ms");
        columns(&[
            [
                "",
                "steady state",
                "rehearsal",
                "version switch",
                "leader killed",
                "rows converted",
                "broken version",
            ]
            .map(str::to_owned)
            .to_vec(),
            vec![
                "longest time without an acknowledgement".into(),
                gap(self.steady.gap_ms),
                gap(self.rehearsal.gap_ms),
                gap(self.switch.gap_ms),
                gap(self.kill.gap_ms),
                gap(self.conversion.gap_ms),
                gap(self.revert.gap_ms),
            ],
            vec![
                "requests that failed".into(),
                grouped(self.failed.saturating_sub(self.failed_at_events())),
                grouped(self.rehearsal.failed),
                grouped(self.switch.failed),
                grouped(self.kill.failed),
                grouped(self.conversion.failed),
                grouped(self.revert.failed),
            ],
            vec![
                "automatic retries".into(),
                grouped(self.retried.saturating_sub(self.retried_at_events())),
                grouped(self.rehearsal.retried),
                grouped(self.switch.retried),
                grouped(self.kill.retried),
                grouped(self.conversion.retried),
                grouped(self.revert.retried),
            ],
        ])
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
                gap_ms: 4.5,
                failed: 0,
                retried: 0,
            },
            switch: SwitchReport {
                index: 4711,
                gap_ms: 5.0,
                failed: 0,
                retried: 0,
            },
            kill: KillReport {
                gap_ms: 612.5,
                failed: 0,
                retried: 64,
            },
            conversion: ConversionReport {
                rows: 12,
                gap_ms: 5.5,
                failed: 0,
                retried: 0,
            },
            revert: RevertReport {
                index: 9000,
                command: 17,
                gap_ms: 6.1,
                failed: 0,
                retried: 0,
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
        let spoil: [fn(&mut Report); 11] = [
            |report| report.lost = 1,
            |report| report.digests_equal = false,
            |report| report.balance_sum.after += 1,
            |report| report.rehearsal.differed = 1,
            |report| report.rehearsal.failed = 1,
            |report| report.switch.retried = 1,
            |report| report.switch.failed = 1,
            |report| report.conversion.failed = 1,
            |report| report.conversion.retried = 1,
            |report| report.revert.retried = 1,
            |report| report.revert.failed = 1,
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
            ("steady", "gap_ms"),
            ("balance_sum", "before"),
            ("balance_sum", "after"),
        ] {
            assert!(json[part].get(key).is_some(), "{part}.{key}");
        }
    }
}
