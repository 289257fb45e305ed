//! Reports what a cluster lacks if it serves without the source of its migrations.

use client::Admin;
use client::wire::{Code, TakeoverFinding, TakeoverFindingStatus, TimersParameters};
use machine::Feature;

use crate::cli::output;

/// The number of timers that are listed for each application.
const TIMERS_LISTED: usize = 20;

/// Returns the cluster's findings for serving without `lost`. A released node has none.
pub(super) async fn fetch(admin: &Admin, lost: &str) -> anyhow::Result<Vec<TakeoverFinding>> {
    match admin.gaps(lost).await {
        Err(error) if error.code() == Code::NotFound => Ok(Vec::new()),
        listed => Ok(listed?.findings),
    }
}

pub(super) fn print(finding: &TakeoverFinding) {
    let is_note = finding.status == TakeoverFindingStatus::Note;
    let label = if is_note { "note" } else { "warning" };
    output::progress(format!("{label}: {}", output::one_line(&finding.message)));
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

/// Lists the pending timers before a reopening below level 5, which deletes those that are due and runs the others.
pub(super) async fn report_outdated_timers(admin: &Admin) -> anyhow::Result<()> {
    if admin.level().await?.level >= Feature::JournaledTimers.level().0 {
        return Ok(());
    }
    for application in admin.apps().await?.apps {
        // The operator may lack the right to read them.
        let Ok(page) = admin.timers(&application.name, &TimersParameters::default()).await else {
            continue;
        };
        if !page.rows.is_empty() {
            output::progress(format!(
                "warning: these timers of {} are from before the cutover, and the lost cluster may have run or \
                 cancelled them. Those that are due are deleted, and the others will run:",
                application.name
            ));
        }
        for timer in page.rows.iter().take(TIMERS_LISTED) {
            output::progress(format!("  {}", output::one_line(&serde_json::to_string(timer)?)));
        }
        if page.rows.len() > TIMERS_LISTED {
            output::progress(format!("  For all of them, read /v1/apps/{}/timers.", application.name));
        }
    }
    Ok(())
}
