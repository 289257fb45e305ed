//! `seachange migrate switch --dry-run` and `revert --dry-run`: list what a takeover would leave behind or change.

use client::Admin;
use client::wire::{Code, TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus, TakeoverRequest};

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The checks and guarantees that a destination with release 0.2.0 does not provide.
const MISSING_CHECKS: [&str; 5] = [
    "rows and expiry times are not verified with digests (`seachange migrate compare` compares the documents)",
    "the switch does not report skipped or filtered rows, or rows that exist only at the destination",
    "changes to collections and applications during the switch are not detected",
    "context.index() can go backwards",
    "Kafka clients may not be redirected, and their producer state and group members stay behind",
];

/// Prints the findings of the cluster that would take over, and fails if it would refuse.
pub(super) async fn run(admin: &Admin, request: &TakeoverRequest, cluster: &ClusterFlags) -> anyhow::Result<()> {
    let Some(dry_run) = fetch(admin, request).await? else {
        if !cluster.json {
            report_missing_checks();
        }
        let what = "the cluster that would take over does not support a dry run";
        let remedy = "Upgrade it to release 0.3.0 or later, or switch without one. Nothing was changed.";
        return Err(CliError::failed(what, remedy).with_code(Code::NotFound.name()).into());
    };
    if cluster.json {
        output::json(&dry_run)?;
    } else {
        let row = |finding: &TakeoverFinding| {
            [
                finding.status.to_string(),
                finding.name.clone(),
                finding.message.clone(),
            ]
        };
        output::line(output::table(
            ["STATUS", "NAME", "FINDING"],
            dry_run.findings.iter().map(row),
        ))?;
        if !dry_run.can_revert {
            output::line("The takeover could NOT be reverted afterwards.")?;
        } else if dry_run.ready {
            output::line("The takeover could be reverted afterwards.")?;
        }
    }
    if dry_run.ready {
        output::progress("The takeover would be accepted. Nothing was changed.");
        return Ok(());
    }
    let losses = with_status(&dry_run, &[TakeoverFindingStatus::Loss]);
    let flags: Vec<_> = losses
        .map(|loss| format!("--exclude {}", output::one_line(&loss.name)))
        .collect();
    let remedy = if flags.is_empty() {
        "Resolve the findings that are marked as blocked.".to_owned()
    } else {
        format!("Resolve the findings, or accept each loss by name: {}", flags.join(" "))
    };
    let error = CliError::failed("the takeover would be refused", remedy);
    Err(error.with_code(Code::ChangeRefused.name()).into())
}

/// Returns `None` if the cluster runs a release without dry runs.
pub(super) async fn fetch(admin: &Admin, request: &TakeoverRequest) -> Result<Option<TakeoverDryRun>, client::Error> {
    match admin.dry_run_takeover(request).await {
        Err(error) if matches!(error.code(), Code::NotFound | Code::MethodNotAllowed) => Ok(None),
        result => result.map(Some),
    }
}

/// Writes the checks that a destination without dry runs omits to standard error.
pub(super) fn report_missing_checks() {
    for check in MISSING_CHECKS {
        output::progress(format!("unverified: the destination runs release 0.2.0, so {check}"));
    }
}

/// Writes the findings that have one of these statuses to standard error.
pub(super) fn report(dry_run: &TakeoverDryRun, statuses: &[TakeoverFindingStatus]) {
    for finding in with_status(dry_run, statuses) {
        output::progress(format!("{}: {}", finding.status, output::one_line(&finding.message)));
    }
}

fn with_status<'a>(
    dry_run: &'a TakeoverDryRun,
    statuses: &'a [TakeoverFindingStatus],
) -> impl Iterator<Item = &'a TakeoverFinding> {
    (dry_run.findings.iter()).filter(|finding| statuses.contains(&finding.status))
}
