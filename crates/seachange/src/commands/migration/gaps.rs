//! Reports what a cluster lacks if it serves without the source of its migrations.

use client::Admin;
use client::wire::{CallsParameters, Code, TakeoverFinding, TakeoverFindingStatus, TimersParameters};
use machine::Feature;

use crate::cli::output;

/// The number of timers, and of calls, that are listed for each application.
const ITEMS_LISTED: usize = 20;

/// Returns the cluster's findings for serving without `lost`. A released node has none.
pub(super) async fn fetch(admin: &Admin, lost: &str) -> anyhow::Result<Vec<TakeoverFinding>> {
    match admin.gaps(lost).await {
        Err(error) if error.code() == Code::NotFound => Ok(Vec::new()),
        listed => Ok(listed?.findings),
    }
}

fn describe(finding: &TakeoverFinding) -> String {
    let is_note = finding.status == TakeoverFindingStatus::Note;
    let label = if is_note { "note" } else { "warning" };
    format!("{label}: {}", output::one_line(&finding.message))
}

pub(super) fn print(finding: &TakeoverFinding) {
    output::progress(describe(finding));
}

/// Prints how to end the hold of each application whose timers and calls are held.
pub(super) async fn report_held(admin: &Admin) {
    let held = admin.lineage().await.map(|lineage| lineage.held_applications);
    for name in held.unwrap_or_default() {
        let name = output::one_line(&name);
        output::progress(format!(
            "warning: the timers and calls of {name} are held. Review them, and then run `seachange app timers \
             resume-held {name}` or `seachange app timers cancel-held {name}`"
        ));
    }
}

/// Describes what a reopening without the clusters `lost` would lack. Below level 5, that includes the pending timers and
/// calls, which it does not hold.
pub(super) async fn describe_reopening(admin: &Admin, lost: &[String]) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for cluster in lost {
        lines.extend(fetch(admin, cluster).await?.iter().map(describe));
    }
    if lost.is_empty() || admin.level().await?.level >= Feature::JournaledTimers.level().0 {
        return Ok(lines);
    }
    for application in admin.apps().await?.apps {
        let name = &application.name;
        // The operator may lack the right to read them.
        if let Ok(page) = admin.timers(name, &TimersParameters::default()).await {
            let effect = "A reopening deletes those that are due, and the others will run";
            lines.extend(list(name, "timers", effect, &page.rows)?);
        }
        if let Ok(page) = admin.calls(name, &CallsParameters::default()).await {
            let effect = "A reopening pauses them until `seachange call resume`";
            lines.extend(list(name, "calls", effect, &page.calls)?);
        }
    }
    Ok(lines)
}

fn list(application: &str, kind: &str, effect: &str, items: &[impl serde::Serialize]) -> anyhow::Result<Vec<String>> {
    let heading = format!(
        "warning: these {kind} of {application} are from before the cutover, and the lost cluster may have completed or \
         cancelled them. {effect}:"
    );
    let mut lines = Vec::from_iter((!items.is_empty()).then_some(heading));
    for item in items.iter().take(ITEMS_LISTED) {
        lines.push(format!("  {}", output::one_line(&serde_json::to_string(item)?)));
    }
    if items.len() > ITEMS_LISTED {
        lines.push(format!("  For all of them, read /v1/apps/{application}/{kind}."));
    }
    Ok(lines)
}
