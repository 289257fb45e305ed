//! The results of sending a file: counts, the lines that were not applied, and how to resume.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use client::wire::{CommandOutcome, CommandReply};
use serde::Serialize;
use serde_json::value::RawValue;

use super::selection::Selection;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::data::payloads::{InvalidPayload, Skipped};

/// Maximum number of line errors that are listed individually. The rest are only counted.
const LISTED_MAX: usize = 10;
/// Maximum number of invalid lines for which the flag to send them again is printed.
const SELECTED_MAX: usize = 100;

/// Totals for one run.
#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    /// The sum of the next four fields at the end of a run. It includes the invalid lines, as in release 0.2.0.
    pub(super) sent: u64,
    pub(super) applied: u64,
    pub(super) refused: u64,
    /// Number of lines that failed, including the invalid ones.
    pub(super) failed: u64,
    pub(super) unknown: u64,
    /// Number of lines that were not sent: the sum of the next four fields.
    skipped: u64,
    invalid: u64,
    above_header: u64,
    empty: u64,
    repeated_headers: u64,
    /// Number of automatic retries by the client.
    pub(super) retried: u64,
    pub(super) seconds: f64,
    pub(super) per_second: f64,
    /// Log indexes of the first and the last command that received a reply.
    first_index: Option<u64>,
    last_index: Option<u64>,
    /// The detected format of the file.
    pub(super) format: String,
    /// The flags that make a later run send the remaining lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) go_on: Option<String>,
    /// Signs that the file was misread.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
}

/// An error for one line.
#[derive(Debug, Serialize)]
struct LineError {
    line: u64,
    code: &'static str,
    detail: String,
}

/// The details of a line that the rejects file records.
#[derive(Clone, Copy)]
enum Content<'a> {
    Payload(&'a Bytes),
    Cells(&'a [String]),
    Nothing,
}

/// A record in the rejects file.
#[derive(Serialize)]
struct Reject<'a> {
    #[serde(flatten)]
    error: &'a LineError,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<Box<RawValue>>,
    /// A payload that is not JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_text: Option<String>,
    /// The cells of a row that could not be converted to a payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    cells: Option<&'a [String]>,
}

pub(super) struct Report {
    pub(super) summary: Summary,
    errors: Vec<LineError>,
    error_count: u64,
    /// The first `SELECTED_MAX` invalid lines.
    invalid_lines: BTreeSet<u64>,
    rejects: Option<(BufWriter<File>, PathBuf)>,
}

impl Report {
    /// Creates a report. If `rejects` is given, opens that file for appending.
    pub(super) fn new(rejects: Option<&Path>) -> Result<Report, CliError> {
        let open = |path: &Path| {
            let file = File::options().append(true).create(true).open(path);
            file.map(|file| (BufWriter::new(file), path.to_owned()))
                .map_err(|error| CliError::failed(format!("cannot write {}: {error}", path.display()), ""))
        };
        Ok(Report {
            summary: Summary::default(),
            errors: Vec::new(),
            error_count: 0,
            invalid_lines: BTreeSet::new(),
            rejects: rejects.map(open).transpose()?,
        })
    }

    /// Records the application's reply to a line.
    pub(super) fn replied(&mut self, line: u64, reply: &CommandReply, payload: &Bytes) -> std::io::Result<()> {
        let summary = &mut self.summary;
        summary.first_index = Some(summary.first_index.map_or(reply.index, |index| index.min(reply.index)));
        summary.last_index = summary.last_index.max(Some(reply.index));
        match reply.outcome {
            CommandOutcome::Applied => {
                summary.applied += 1;
                Ok(())
            }
            CommandOutcome::Refused => {
                summary.refused += 1;
                let reason = format!("refused: {}", output::text(&reply.reply));
                self.record_error(line, "refused", reason, Content::Payload(payload))
            }
        }
    }

    /// Records a line that was definitely not applied, and that a retry would not fix.
    pub(super) fn failed(
        &mut self,
        line: u64,
        code: &'static str,
        detail: String,
        payload: Option<&Bytes>,
    ) -> std::io::Result<()> {
        self.summary.failed += 1;
        self.record_error(line, code, detail, payload.map_or(Content::Nothing, Content::Payload))
    }

    /// Records a line that has no payload.
    pub(super) fn not_sent(&mut self, line: u64, reason: InvalidPayload) -> std::io::Result<()> {
        let summary = &mut self.summary;
        summary.skipped += 1;
        let content = match &reason {
            InvalidPayload::Skipped(skipped) => {
                *match skipped {
                    Skipped::AboveHeader => &mut summary.above_header,
                    Skipped::Empty => &mut summary.empty,
                    Skipped::RepeatedHeader => &mut summary.repeated_headers,
                } += 1;
                return Ok(());
            }
            InvalidPayload::Cell { cells, .. } => Content::Cells(cells),
            InvalidPayload::TooLarge | InvalidPayload::CellCount { .. } => Content::Nothing,
        };
        summary.sent += 1;
        summary.invalid += 1;
        summary.failed += 1;
        if self.invalid_lines.len() < SELECTED_MAX {
            self.invalid_lines.insert(line);
        }
        self.record_error(line, "unreadable", reason.to_string(), content)
    }

    /// Returns instructions for sending the invalid lines without repeating the others. Empty if all lines are valid.
    pub(super) fn invalid_lines_remedy(&self) -> String {
        let flag = match self.summary.invalid {
            0 => return String::new(),
            count if count > self.invalid_lines.len() as u64 => "--lines".to_owned(),
            _ => Selection::of(&self.invalid_lines).flag(),
        };
        format!("The invalid lines were not sent. Correct them, and send only those lines with {flag}")
    }

    /// Records a line that may have been applied, but whose outcome can no longer be determined.
    pub(super) fn outcome_unknown(&mut self, line: u64, payload: &Bytes) -> std::io::Result<()> {
        self.summary.unknown += 1;
        let detail = "the session has expired, so it is no longer possible to tell whether the command was applied";
        self.record_error(line, "outcome_unknown", detail.to_owned(), Content::Payload(payload))
    }

    fn record_error(
        &mut self,
        line: u64,
        code: &'static str,
        detail: String,
        content: Content<'_>,
    ) -> std::io::Result<()> {
        let error = LineError { line, code, detail };
        if let Some((rejects, _)) = &mut self.rejects {
            let (payload, cells) = match content {
                Content::Payload(payload) => (Some(payload), None),
                Content::Cells(cells) => (None, Some(cells)),
                Content::Nothing => (None, None),
            };
            let json = payload.and_then(|payload| serde_json::from_slice(payload).ok());
            let text = payload.filter(|_| json.is_none());
            let reject = Reject {
                error: &error,
                payload: json,
                payload_text: text.map(|payload| String::from_utf8_lossy(payload).into_owned()),
                cells,
            };
            serde_json::to_writer(&mut *rejects, &reject)?;
            rejects.write_all(b"\n")?;
        }
        self.error_count += 1;
        if self.errors.len() < LISTED_MAX {
            self.errors.push(error);
        }
        Ok(())
    }

    /// Prints the errors and the summary at the end of the run, and syncs the rejects file.
    pub(super) fn show(&mut self, elapsed: Duration, json: bool) -> anyhow::Result<()> {
        let summary = &mut self.summary;
        let done = summary.applied + summary.refused;
        summary.seconds = (elapsed.as_secs_f64() * 1000.0).round() / 1000.0;
        summary.per_second = output::per_second(done, elapsed) as f64;
        for error in &self.errors {
            let text = format!("line {}: {}", error.line, error.detail);
            output::progress(if json { serde_json::to_string(error)? } else { text });
        }
        let others = self.error_count - self.errors.len() as u64;
        if others > 0 && !json {
            let all = match self.rejects {
                Some(_) => "",
                None => ": use --rejects FILE to record them all",
            };
            output::progress(format!("and {} more lines{all}", output::grouped(others)));
        }
        for warning in self.summary.warnings.iter().filter(|_| !json) {
            output::progress(format!("warning: {warning}"));
        }
        if let Some((rejects, path)) = &mut self.rejects {
            rejects.flush()?;
            crate::cli::durable_file::sync(rejects.get_ref(), path)?;
        }
        if json {
            output::json(&self.summary)
        } else {
            output::line(self.summary.text(elapsed))
        }
    }
}

impl Summary {
    pub(super) fn progress(&self, elapsed: Duration) -> String {
        let done = self.applied + self.refused;
        format!(
            "{} done, {} per second",
            output::grouped(done),
            output::grouped(output::per_second(done, elapsed))
        )
    }

    fn text(&self, elapsed: Duration) -> String {
        let counts = [
            ("applied", self.applied),
            ("refused", self.refused),
            ("failed", self.failed - self.invalid),
            ("of unknown outcome", self.unknown),
        ];
        let counts = counts.iter().filter(|(name, count)| *count > 0 || *name == "applied");
        let counts = counts.map(|(name, count)| format!("{} {name}", output::grouped(*count)));
        let mut text = format!(
            "{} sent: {} in {:.1} s, {} per second",
            output::grouped(self.sent - self.invalid),
            counts.collect::<Vec<_>>().join(", "),
            elapsed.as_secs_f64(),
            output::grouped(output::per_second(self.applied + self.refused, elapsed))
        );
        if self.skipped > 0 {
            let counts = [
                ("invalid", self.invalid),
                ("above the header", self.above_header),
                ("empty", self.empty),
                ("repeating the header", self.repeated_headers),
            ];
            let counts = counts.iter().filter(|(_, count)| *count > 0);
            let counts: Vec<String> = counts
                .map(|(name, count)| format!("{} {name}", output::grouped(*count)))
                .collect();
            text.push_str(&format!(
                "; {} skipped: {}",
                output::grouped(self.skipped),
                counts.join(", ")
            ));
        }
        if self.retried > 0 {
            let retried = output::grouped(self.retried);
            text.push_str(&format!("; {retried} automatic retries"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_per_second() {
        assert_eq!(output::per_second(500, Duration::from_millis(250)), 2000);
        assert_eq!(output::per_second(0, Duration::ZERO), 0);
    }

    #[test]
    fn invalid_rows_count_as_sent_in_json() {
        let mut report = Report::new(None).unwrap();
        let invalid = InvalidPayload::CellCount { row: 1, header: 2 };
        report.not_sent(2, invalid).unwrap();
        report.not_sent(3, InvalidPayload::Skipped(Skipped::Empty)).unwrap();
        let json = serde_json::to_value(&report.summary).unwrap();
        assert_eq!([&json["sent"], &json["failed"], &json["skipped"]], [1, 1, 2]);
        assert!(report.summary.text(Duration::ZERO).starts_with("0 sent"));
    }

    #[test]
    fn all_rejects_are_written_with_reason_and_payload() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rejects.ndjson");
        let mut report = Report::new(Some(&path)).unwrap();
        for line in 1..=20 {
            let payload = Bytes::from_static(if line == 1 { b"no json" } else { b"{\"a\": 1}" });
            report
                .failed(line, "malformed", "because".into(), Some(&payload))
                .unwrap();
        }
        assert_eq!((report.errors.len(), report.error_count), (LISTED_MAX, 20));
        report.rejects.take().unwrap().0.flush().unwrap();
        let written = std::fs::read_to_string(&path).unwrap();
        assert_eq!(written.lines().count(), 20);
        let mut lines = written.lines();
        let first = r#"{"line":1,"code":"malformed","detail":"because","payload_text":"no json"}"#;
        let second = r#"{"line":2,"code":"malformed","detail":"because","payload":{"a": 1}}"#;
        assert_eq!([lines.next(), lines.next()], [Some(first), Some(second)]);
    }
}
