//! The dry run of an import, which reads the whole file and writes nothing.

use std::collections::BTreeMap;

use serde::Serialize;

use super::payloads::{InvalidPayload, Survey};
use super::send::reading::{Batch, Reading};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;

/// The number of rows that are shown as examples, and of invalid rows that are listed.
const SAMPLES_MAX: usize = 3;
const INVALID_SHOWN_MAX: usize = 20;

#[derive(Default, Serialize)]
pub(crate) struct DryRun {
    types: BTreeMap<String, String>,
    rows: u64,
    invalid: u64,
    samples: Vec<String>,
    errors: Vec<String>,
    pub warnings: Vec<String>,
}

impl DryRun {
    pub fn new(survey: &Survey) -> DryRun {
        DryRun {
            types: survey.types.iter().cloned().collect(),
            ..DryRun::default()
        }
    }

    /// Reads the rest of a file. `check` receives each row with its position, and returns the reason why it is invalid.
    pub async fn of(
        reading: &mut Reading,
        mut check: impl FnMut(u64, &[u8]) -> Result<(), String>,
    ) -> Result<DryRun, CliError> {
        let (mut found, unit) = (
            DryRun::new(&reading.survey),
            if reading.counts_values { "value" } else { "line" },
        );
        loop {
            let payloads = match reading.next_batch().await {
                Batch::Payloads(payloads) => payloads,
                Batch::Warnings(warnings) => return Ok(DryRun { warnings, ..found }),
                Batch::Unreadable(error) => {
                    return Err(CliError::failed(error.what, error.remedy).with_code("unreadable"));
                }
            };
            for payload in payloads {
                let checked = match payload.content {
                    Ok(row) => check(payload.position, &row).map(|()| found.add(&row)),
                    Err(InvalidPayload::Skipped(_)) => Ok(()),
                    Err(error) => Err(error.to_string()),
                };
                if let Err(reason) = checked {
                    found.add_invalid(format!("{unit} {}: {reason}", payload.position));
                }
            }
        }
    }

    pub fn add(&mut self, row: &[u8]) {
        self.rows += 1;
        if self.samples.len() < SAMPLES_MAX {
            self.samples.push(output::text(row));
        }
    }

    fn add_invalid(&mut self, error: String) {
        self.invalid += 1;
        self.errors.push(error);
        self.errors.truncate(INVALID_SHOWN_MAX);
    }

    /// Counts a row as invalid that [`DryRun::add`] has counted as readable.
    pub fn reject(&mut self, error: String) {
        self.rows = self.rows.saturating_sub(1);
        self.add_invalid(error);
    }

    /// Prints the findings. Fails if there are invalid rows or warnings.
    pub fn conclude(&self, flags: &ClusterFlags) -> anyhow::Result<()> {
        let mut lines = [&self.samples[..], &self.errors].concat();
        lines.extend(self.warnings.iter().map(|it| format!("warning: {it}")));
        lines.push(format!(
            "readable rows: {}, invalid: {}; nothing was written",
            output::grouped(self.rows),
            output::grouped(self.invalid)
        ));
        flags.print(self, output::joined(&lines))?;
        match (self.invalid, self.warnings.len()) {
            (0, 0) => Ok(()),
            (0, _) => Err(CliError::new(
                Exit::Warnings,
                "the file has warnings",
                "Review them before you repeat the command without --dry-run.",
            )
            .into()),
            _ => Err(CliError::failed("the file has invalid rows", "")
                .with_code("refused")
                .into()),
        }
    }
}
