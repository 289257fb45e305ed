//! The dry runs of `change revert` and `change finalize`, and the report of the values that finalizing discards.

use std::time::Duration;

use client::Admin;
use client::wire::{ChangeRecord, Code, DroppedValues, FinalizePreviewRequest, Stage};
use environment::{Environment, timeout};
use serde::Serialize;

use super::StepArguments;
use crate::cli::connection::explain;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output::{self, JsonObject, grouped};
use crate::commands::apps::remainders::field_name;

/// The maximum number of rows per table that are examined before a real finalization.
const REPORT_ROWS_MAX: u64 = 10_000;
/// The maximum time by which the report delays a finalization.
const REPORT_TIME_MAX: Duration = Duration::from_secs(10);
/// The report is skipped if an automatic revert is due within this time, so that it cannot cause that revert.
const DEADLINE_MARGIN_MS: u64 = 60_000;
/// The maximum number of fields per table in text output.
const FIELDS_SHOWN: usize = 20;

/// The merged pages of a dry run.
#[derive(Default, Serialize)]
struct Report {
    tables: Vec<DroppedValues>,
    warnings: Vec<String>,
}

impl Report {
    /// Examines up to `rows_max` rows of each table. The findings so far remain if this fails or is cancelled.
    async fn scan(&mut self, admin: &Admin, change: u64, rows_max: u64) -> Result<(), client::Error> {
        let mut request = FinalizePreviewRequest::default();
        let mut examined = 0_u64;
        loop {
            request.limit = Some((rows_max - examined).min(REPORT_ROWS_MAX));
            let page = admin.preview_finalize(change, &request).await?;
            if request.cursor.is_none() {
                self.warnings = page.warnings;
            }
            if let Some(findings) = page.findings {
                examined += findings.examined;
                match self.tables.last_mut().filter(|last| last.table == findings.table) {
                    Some(last) => last.merge(findings),
                    None => self.tables.push(findings),
                }
            }
            if examined >= rows_max || page.next == page.next_table {
                (request.cursor, examined) = (page.next_table, 0);
            } else {
                request.cursor = page.next;
            }
            if request.cursor.is_none() {
                return Ok(());
            }
        }
    }
}

fn has_losses(table: &DroppedValues) -> bool {
    table.dropped > 0 || table.unreadable > 0
}

fn describe(table: &DroppedValues, label: &str) -> Vec<String> {
    let extent = if table.is_complete { "" } else { "only the first " };
    let (name, dropped, examined) = (&table.table, grouped(table.dropped), grouped(table.examined));
    let mut lines = vec![format!(
        "table {name}: {label}: {dropped} (rows examined: {extent}{examined})"
    )];
    let mut others = table.dropped;
    for (pointer, count) in table.fields.iter().take(FIELDS_SHOWN) {
        lines.push(format!("  {}: {}", field_name(pointer), grouped(*count)));
        others = others.saturating_sub(*count);
    }
    if table.is_redacted {
        lines.push("  fields, keys and further rows require the permission to read the table".to_owned());
    } else if others > 0 {
        lines.push(format!("  other fields: {}", grouped(others)));
    }
    if table.is_estimate {
        lines
            .push("  this includes renamed and converted values, because the rows cannot be converted back".to_owned());
    }
    if table.unreadable > 0 {
        lines.push(format!(
            "  rows that the new version cannot read: {}",
            grouped(table.unreadable)
        ));
        lines.extend(table.unreadable_keys.iter().map(|key| format!("    {key}")));
    }
    lines
}

/// Prints the values that a change has discarded, if it was finalized at its switch. The upgrade has succeeded, so a node
/// that cannot supply the report is not an error.
pub(in crate::commands::apps) async fn report_discards(
    admin: &Admin,
    change: &ChangeRecord,
    is_json: bool,
    environment: &Environment,
) -> anyhow::Result<()> {
    print_report(admin, change, (is_json, false), environment).await
}

/// Like [`report_discards`], but prints only a report that has values, and only as progress.
pub(in crate::commands::apps) async fn warn_of_discards(
    admin: &Admin,
    change: &ChangeRecord,
    environment: &Environment,
) -> anyhow::Result<()> {
    print_report(admin, change, (true, true), environment).await
}

async fn print_report(
    admin: &Admin,
    change: &ChangeRecord,
    (is_progress, only_losses): (bool, bool),
    environment: &Environment,
) -> anyhow::Result<()> {
    if !change.finalize || change.from.is_none() || change.stage != Stage::Finalized {
        return Ok(());
    }
    let list = timeout(environment, REPORT_TIME_MAX, admin.remainders(&change.application)).await;
    let Some(report) = list
        .ok()
        .and_then(|list| list.ok()?.discarded)
        .filter(|it| it.change == change.id)
    else {
        return Ok(());
    };
    if only_losses && !report.tables.iter().any(has_losses) {
        return Ok(());
    }
    let mut lines: Vec<String> = report
        .tables
        .iter()
        .flat_map(|table| describe(table, "discarded values"))
        .collect();
    lines.push("writes during the upgrade may be missing from these counts".to_owned());
    if is_progress {
        lines.iter().for_each(|line| output::progress(output::one_line(line)));
        return Ok(());
    }
    output::line(output::joined(&lines))
}

/// Finalizes a change, and reports the discarded values as far as they could be counted beforehand.
pub(super) async fn finalize(arguments: StepArguments, environment: Environment) -> anyhow::Result<()> {
    let StepArguments {
        change,
        reason,
        cluster,
    } = arguments;
    let admin = cluster.admin(&environment)?;
    let change = change.switched(&admin).await?;
    let mut report = Report::default();
    let scan = async {
        let deadline = admin.change(change).await?.confirm_by_ms;
        if deadline.is_some_and(|deadline| deadline < environment.clock.wall_ms() + DEADLINE_MARGIN_MS) {
            return Ok(());
        }
        report.scan(&admin, change, REPORT_ROWS_MAX).await
    };
    let has_finished = matches!(timeout(&environment, REPORT_TIME_MAX, scan).await, Ok(Ok(())));
    let result = admin.finalize(change, reason).await?;
    let mut lines = vec![format!("change {change} is finalized, at index {}", result.index)];
    let mut json = JsonObject::of(&result)?;
    report.tables.retain(|table| has_losses(table) || !table.is_complete);
    if !report.tables.is_empty() {
        json = json.with("discarded", &report.tables)?;
        lines.extend(
            report
                .tables
                .iter()
                .flat_map(|table| describe(table, "discarded values")),
        );
        if !has_finished {
            lines.push("the count was interrupted, so other tables may also be affected".to_owned());
        }
    }
    cluster.print(&json, output::joined(&lines))
}

/// Returns the values that finalizing a change would discard, and its warnings.
pub(crate) async fn finalization_findings(admin: &Admin, change: u64) -> Result<(Vec<String>, Vec<String>), CliError> {
    let mut report = Report::default();
    report.scan(admin, change, u64::MAX).await.map_err(dry_run_error)?;
    let lossy = report
        .tables
        .iter()
        .filter(|table| has_losses(table) || !table.is_complete);
    Ok((
        lossy.flat_map(|table| describe(table, "values to discard")).collect(),
        report.warnings,
    ))
}

pub(super) async fn dry_run_finalize(arguments: StepArguments, environment: Environment) -> anyhow::Result<()> {
    let StepArguments { change, cluster, .. } = arguments;
    let admin = cluster.admin(&environment)?;
    let change = change.switched(&admin).await?;
    let mut report = Report::default();
    report.scan(&admin, change, u64::MAX).await.map_err(dry_run_error)?;
    let mut lines = vec![format!("finalizing change {change} would make it permanent")];
    if report.tables.is_empty() {
        lines.push("no values would be discarded, because no table is reshaped or moved".to_owned());
    }
    lines.extend(
        report
            .tables
            .iter()
            .flat_map(|table| describe(table, "values to discard")),
    );
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    cluster.print(&report, output::joined(&lines))?;
    let may_lose = report
        .tables
        .iter()
        .any(|table| has_losses(table) || !table.is_complete);
    conclude(may_lose || !report.warnings.is_empty())
}

pub(super) async fn dry_run_revert(
    arguments: StepArguments,
    to: Option<u32>,
    environment: Environment,
) -> anyhow::Result<()> {
    let StepArguments { change, cluster, .. } = arguments;
    let admin = cluster.admin(&environment)?;
    let change = super::targets::select(&admin, &change, to).await?;
    let preview = admin.preview_revert(change).await.map_err(dry_run_error)?;
    let (app, version) = (&preview.application, preview.version);
    let mut lines = vec![format!(
        "reverting change {change} would make version {version} of {app} active again"
    )];
    lines.extend(preview.warnings.iter().map(|warning| format!("warning: {warning}")));
    cluster.print(&preview, output::joined(&lines))?;
    if let Some(blocker) = &preview.blocker {
        let what = format!("change {change} cannot be reverted yet, because {blocker}");
        return Err(CliError::new(Exit::Blocked, what, "").into());
    }
    conclude(!preview.warnings.is_empty())
}

fn conclude(has_warnings: bool) -> anyhow::Result<()> {
    if has_warnings {
        let remedy = "To proceed anyway, run the command without --dry-run.";
        return Err(CliError::new(Exit::Warnings, "the step would be accepted, but has warnings", remedy).into());
    }
    Ok(())
}

fn dry_run_error(error: client::Error) -> CliError {
    if error.code() != Code::NotFound {
        return explain(error);
    }
    let what = "the node's release has no dry run for this step, and nothing was changed";
    let remedy =
        "Upgrade the nodes. On their release, a revert can lose the values that only one version can represent.";
    CliError::failed(what, remedy).with_code("not_found")
}
