//! The results of the scenario, as a table and as a JSON object.

use serde::Serialize;

use super::tally::Findings;
use crate::cli::output::{self, grouped};
use crate::commands::demo::failed_checks;
use crate::commands::demo::load::Impact;

/// The results of the scenario.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// Number of resources.
    pub resources: u32,
    /// Number of commands that were acknowledged as applied.
    pub acknowledged: u64,
    /// Number of resources that are missing, or that lack an acknowledged write.
    pub lost: u64,
    /// Number of resources that received more writes than the clients sent.
    pub doubled: u64,
    /// Number of rows that belong to no imported resource.
    pub invented: u64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
    /// The files that were uploaded, if the scenario has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<WritesReport>,
    /// The records that were written to a Kafka topic, if the scenario has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka_records: Option<WritesReport>,
    /// One record for each time that rows were moved or copied.
    pub moved: Vec<MovedReport>,
    /// The phases, in order.
    pub phases: Vec<PhaseReport>,
    /// Whether all nodes reported the same digest at the same index.
    pub digests_equal: bool,
    /// Whether all checks passed and no request failed.
    pub ok: bool,
}

/// The outcomes of writes other than commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct WritesReport {
    /// Number of writes that were acknowledged.
    pub acknowledged: u64,
    /// Number of acknowledged writes that are missing or damaged.
    pub lost: u64,
    /// Number of acknowledged writes that are stored more than once.
    pub doubled: u64,
    /// Number of writes that failed despite retries.
    pub failed: u64,
}

/// Statistics for the rows that were moved before a switch.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct MovedReport {
    /// Number of rows moved.
    pub rows: u64,
    /// Duration of the move.
    pub seconds: f64,
    /// Rows moved per second.
    pub per_second: u64,
}

/// Throughput and errors seen by the clients during one phase.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PhaseReport {
    /// Description of the phase.
    pub what: &'static str,
    /// Duration of the phase.
    pub seconds: f64,
    /// Acknowledgements per second.
    pub per_second: u64,
    #[serde(flatten)]
    pub impact: Impact,
}

impl Report {
    /// Stores the discrepancies that the verification found, and sets `ok`.
    pub fn conclude(&mut self, findings: Findings) {
        (self.lost, self.doubled, self.invented) = (findings.lost, findings.doubled, findings.invented);
        self.ok = self.problems().is_empty();
    }

    /// Stores the verified files and Kafka records, and sets `ok`.
    pub fn add_writes(&mut self, files: WritesReport, kafka_records: WritesReport) {
        (self.files, self.kafka_records) = (Some(files), Some(kafka_records));
        self.ok = self.problems().is_empty();
    }

    /// Returns a description of each failed check.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let (files, records) = (self.files.unwrap_or_default(), self.kafka_records.unwrap_or_default());
        let mut problems = failed_checks(&[
            (self.lost, "resources lack an acknowledged write"),
            (self.doubled, "resources were written more often than requested"),
            (self.invented, "rows belong to no resource"),
            (self.failed + files.failed + records.failed, "requests failed"),
            (files.lost, "files are missing or damaged"),
            (records.lost, "Kafka records are missing"),
            (records.doubled, "Kafka records are duplicated"),
        ]);
        if !self.digests_equal {
            problems.push("the nodes' digests differ".into());
        }
        problems
    }

    /// Formats the report as a text table.
    #[must_use]
    pub fn table(&self) -> String {
        let verdict = match self.problems().as_slice() {
            [] => "Nothing lost, nothing applied twice, no request failed.".to_owned(),
            problems => format!("FAILED: {}.", problems.join("; ")),
        };
        format!("{}\n\n{}\n\n{verdict}", self.totals_table(), self.phases_table())
    }

    fn totals_table(&self) -> String {
        let moved = self.moved.iter().map(|moved| {
            let (rows, per_second) = (grouped(moved.rows), grouped(moved.per_second));
            let seconds = moved.seconds;
            (
                "rows moved",
                format!("{rows} in {seconds:.1} s, {per_second} per second"),
            )
        });
        let mut summary = vec![
            ("resources", grouped(self.resources.into())),
            ("commands acknowledged", grouped(self.acknowledged)),
            ("lost", grouped(self.lost)),
            ("applied twice", grouped(self.doubled)),
        ];
        for (name, writes) in [("files", self.files), ("Kafka records", self.kafka_records)] {
            summary.extend(writes.map(|writes| {
                let [acknowledged, lost, doubled] = [writes.acknowledged, writes.lost, writes.doubled].map(grouped);
                (
                    name,
                    format!("{acknowledged} acknowledged, {lost} lost, {doubled} stored twice"),
                )
            }));
        }
        summary.extend(moved);
        let digests = if self.digests_equal { "equal" } else { "DIFFERENT" };
        summary.push(("running digest on all nodes", digests.into()));
        output::fields(summary)
    }

    fn phases_table(&self) -> String {
        let head = [
            "",
            "seconds",
            "acknowledged per second",
            "longest gap",
            "failed",
            "retried",
        ];
        let phases = self.phases.iter().map(|phase| {
            [
                phase.what.to_owned(),
                format!("{:.1}", phase.seconds),
                grouped(phase.per_second),
                format!("{:.1} ms", phase.impact.gap_ms),
                grouped(phase.impact.failed),
                grouped(phase.impact.retried),
            ]
        });
        output::table(head, phases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_single_problem_fails_the_report() {
        let report = |findings: Findings, digests_equal: bool, failed: u64| {
            let mut report = Report {
                resources: 1000,
                acknowledged: 12_345,
                lost: 0,
                doubled: 0,
                invented: 0,
                failed,
                retried: 0,
                files: None,
                kafka_records: None,
                moved: vec![MovedReport {
                    rows: 2000,
                    seconds: 0.5,
                    per_second: 4000,
                }],
                phases: Vec::new(),
                digests_equal,
                ok: false,
            };
            report.conclude(findings);
            report
        };
        let passing = report(Findings::default(), true, 0);
        assert!(
            passing.ok && passing.table().contains("2,000 in 0.5 s, 4,000 per second"),
            "{}",
            passing.table()
        );
        let one = |spoil: fn(&mut Findings)| {
            let mut findings = Findings::default();
            spoil(&mut findings);
            findings
        };
        let with_writes = |spoil: fn(&mut [WritesReport; 2])| {
            let (mut report, mut writes) = (passing.clone(), [WritesReport::default(); 2]);
            spoil(&mut writes);
            report.add_writes(writes[0], writes[1]);
            report
        };
        for wrong in [
            with_writes(|[files, _]| files.lost = 1),
            with_writes(|[files, _]| files.failed = 1),
            with_writes(|[_, records]| records.lost = 1),
            with_writes(|[_, records]| records.doubled = 1),
            report(one(|findings| findings.lost = 1), true, 0),
            report(one(|findings| findings.doubled = 1), true, 0),
            report(one(|findings| findings.invented = 1), true, 0),
            report(Findings::default(), false, 0),
            report(Findings::default(), true, 1),
        ] {
            assert!(!wrong.ok && wrong.table().contains("FAILED"), "{wrong:?}");
        }
    }
}
