//! `seachange migrate switch --dry-run` and `revert --dry-run`: list what a takeover would leave behind or change.
//!
//! The cluster that takes over computes the findings. Release 0.2.0 cannot, so the submodules then derive them from the
//! public APIs of both clusters.

mod advice;
mod inventory;
mod losses;

use client::Admin;
use client::wire::{Code, TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus, TakeoverRequest};
use machine::migration::model::assessment::Finding;

use self::inventory::Inventory;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// Prints the findings for the cluster that would take over, and fails if it would refuse. `source` is awaited only if
/// that cluster has no dry run. `warnings` are added unless that cluster reports them itself.
pub(super) async fn run(
    destination: &Admin,
    source: impl Future<Output = anyhow::Result<Admin>>,
    request: &TakeoverRequest,
    warnings: Vec<TakeoverFinding>,
    cluster: &ClusterFlags,
) -> anyhow::Result<()> {
    let mut dry_run = match fetch(destination, request).await? {
        Some(dry_run) => dry_run,
        None => assess(
            &Inventory::fetch(&source.await?, destination).await?,
            &request.leave_behind,
        ),
    };
    add_warnings(&mut dry_run, warnings);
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

/// Returns the findings for a destination of release 0.2.0.
fn assess(inventory: &Inventory, excluded: &[String]) -> TakeoverDryRun {
    let mut findings = Vec::from_iter(losses::wrong_role(inventory));
    if findings.is_empty() {
        findings = losses::findings(inventory, excluded);
        findings.extend(inventory.following().flat_map(|it| advice::left_out(it, excluded)));
        findings.extend(advice::findings(inventory));
        findings.extend(advice::unmatched_names(excluded, &findings));
        findings.extend(advice::missing_checks(Some(inventory.source_level)));
        findings.sort_by_key(|finding| finding.status as u8);
    }
    let mut dry_run = TakeoverDryRun::default();
    dry_run.cluster.clone_from(&inventory.source.handover.cluster);
    dry_run.can_revert = findings.iter().all(|finding| finding.code != Finding::NO_REVERT);
    dry_run.findings = findings;
    let refusing = [TakeoverFindingStatus::Blocked, TakeoverFindingStatus::Loss];
    let is_ready = with_status(&dry_run, &refusing).next().is_none();
    dry_run.ready = is_ready;
    dry_run
}

/// Returns what a takeover by a destination of release 0.2.0 leaves behind or omits without refusing. It does not
/// connect to the source, because a switch must work without access to that cluster.
pub(super) async fn unenforced(
    destination: &Admin,
    request: &TakeoverRequest,
) -> Result<TakeoverDryRun, client::Error> {
    let migrations = destination.list_migrations().await?.migrations;
    let following = migrations.iter().filter(|it| it.follow && !it.stage.is_final());
    let left_out = following.flat_map(|migration| advice::left_out(migration, &request.leave_behind));
    let mut dry_run = TakeoverDryRun::default();
    dry_run.findings = left_out.chain(advice::missing_checks(None)).collect();
    Ok(dry_run)
}

/// Adds the warnings that the cluster has not reported itself.
pub(super) fn add_warnings(dry_run: &mut TakeoverDryRun, mut warnings: Vec<TakeoverFinding>) {
    warnings.retain(|new| {
        dry_run
            .findings
            .iter()
            .all(|known| (&known.code, &known.name) != (&new.code, &new.name))
    });
    dry_run.findings.extend(warnings);
}

pub(super) fn finding(
    code: &str,
    status: TakeoverFindingStatus,
    name: &str,
    message: impl Into<String>,
) -> TakeoverFinding {
    let mut finding = TakeoverFinding::default();
    (finding.code, finding.status) = (code.to_owned(), status);
    (finding.name, finding.message) = (name.to_owned(), message.into());
    finding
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
