//! The finalization of an application's previous upgrade, which must precede the next one. From level 5, only an open
//! migration must precede another one.

use std::time::Duration;

use client::wire::{AppManifest, ApplicationInfo, ChangeRecord, PlanPreview, Stage, VersionSwitch};

use super::difference::Difference;
use super::{Target, trial};
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;
use crate::commands::apps::change::finalization_findings;
use crate::commands::apps::package::{Package, PlanOptions};
use crate::commands::apps::rehearsal::is_trial;

/// A concurrent run can start a trial just before this run starts its own, and again just before it finalizes.
const ATTEMPTS_MAX: usize = 5;

pub(super) struct Finalization {
    change: u64,
    /// The options of the next upgrade, if it must pass a trial first.
    trial: Option<PlanOptions>,
    /// Whether the comparison has listed the values that the finalization discards.
    is_previewed: bool,
}

impl Finalization {
    /// Adds the finalization of an open change to `difference`, or adds a blocker and returns `None`. `after` is the age from
    /// which the project file allows it.
    pub async fn check(
        id: u64,
        app: &ApplicationInfo,
        after: Option<Duration>,
        difference: &mut Difference<'_>,
        target: &Target<'_>,
    ) -> anyhow::Result<Option<Self>> {
        let change = target.admin.change(id).await?;
        let switched_ms = latest_switch_ms(&change, app.reversible == Some(id), &app.history).unwrap_or(u64::MAX);
        let age = Duration::from_secs(target.environment.clock.wall_ms().saturating_sub(switched_ms) / 1000);
        let name = &change.application;
        let obstacle = match after {
            None if app.reversible != Some(id) => {
                format!("is still open: run `seachange change finalize {id}`, or set finalize_previous_after")
            }
            None => format!("is still open: run `seachange change finalize {name}`, or set finalize_previous_after"),
            Some(_) if change.confirm_by_ms.is_some() => {
                format!("is not confirmed: run `seachange change confirm {name}`, or revert it")
            }
            Some(after) if age < after => format!(
                "must remain revertible for another {}: wait, or finalize it yourself",
                humantime::format_duration(after - age)
            ),
            Some(_) => {
                difference.details.insert(0, format!("finalize change {id}"));
                // The cluster rejects the dry run of a finalization during a trial. `perform` repeats it in any case.
                let is_previewed = running_trial(target.latest_change(name).await?).is_none();
                if is_previewed {
                    let (discards, warnings) = finalization_findings(&target.admin, id).await?;
                    difference.destructive.extend(discards);
                    difference.warnings.extend(warnings);
                } else {
                    difference.warnings.push(format!(
                        "finalizing change {id} may discard values, which cannot be listed while a trial is running"
                    ));
                }
                return Ok(Some(Finalization {
                    change: id,
                    trial: None,
                    is_previewed,
                }));
            }
        };
        difference
            .blockers
            .push(format!("the previous change, {id}, {obstacle}"));
        Ok(None)
    }

    /// Requires a trial if the next version has checks that its dry run, `preview`, cannot decide. If the cluster cannot run
    /// a trial, as beside an open migration, the finalization is destructive.
    pub async fn add_trial(
        &mut self,
        next: &Package,
        options: &PlanOptions,
        preview: &PlanPreview,
        difference: &mut Difference<'_>,
        target: &Target<'_>,
    ) -> anyhow::Result<()> {
        let checks = remaining_checks(next, preview, target).await?.join(", ");
        let (id, version) = (self.change, next.manifest.version);
        if checks.is_empty() {
            return Ok(());
        }
        if preview.finalize_first.is_some() {
            let effect = format!("change {id} is finalized before the checks of version {version} ({checks})");
            difference.destructive.push(effect);
        } else if let Some(obstacle) = trial::obstacle(next, options, target).await? {
            difference.destructive.push(format!(
                "change {id} is finalized before the checks of version {version} ({checks}). A trial is not possible: {obstacle}"
            ));
        } else {
            difference
                .details
                .insert(0, format!("run a trial of version {version}: {checks}"));
            self.trial = Some(options.clone());
        }
        Ok(())
    }

    /// Runs the trial, if there is one, and finalizes the change. Succeeds also if a concurrent run finalizes it.
    pub async fn perform(&self, next: &Package, target: &Target<'_>) -> anyhow::Result<()> {
        let mut attempts = 0;
        loop {
            let mut newest_seen = 0;
            let Err(error) = self.attempt(next, &mut newest_seen, target).await else {
                return Ok(());
            };
            attempts += 1;
            let latest = target.latest_change(&next.manifest.application).await.ok().flatten();
            match target.admin.change(self.change).await.map(|it| it.stage) {
                Ok(Stage::Finalized) => return Ok(()),
                Ok(Stage::Reverted) => {
                    let what = format!(
                        "version {} was not deployed, because change {} was reverted",
                        next.manifest.version, self.change
                    );
                    return Err(CliError::new(Exit::Blocked, what, "To deploy it anyway, repeat the command.").into());
                }
                Ok(_) | Err(_) => {}
            }
            if attempts == ATTEMPTS_MAX || !latest.is_some_and(|it| it.id > newest_seen && is_trial(&it)) {
                return Err(error);
            }
        }
    }

    /// Sets `newest_seen` to the id of the application's newest change that this attempt takes into account.
    async fn attempt(&self, next: &Package, newest_seen: &mut u64, target: &Target<'_>) -> anyhow::Result<()> {
        let latest = target.latest_change(&next.manifest.application).await?;
        *newest_seen = latest.as_ref().map_or(0, |it| it.id);
        match (&self.trial, running_trial(latest)) {
            (Some(options), running) => {
                *newest_seen = trial::start(next, options, running, target).await?;
                trial::finish(*newest_seen, options, self.change, target).await?;
            }
            (None, Some(running)) => trial::discard(running.id, target).await?,
            (None, None) => {}
        }
        // The comparison may be as old as the trial and the run's earlier changes.
        let name = &next.manifest.application;
        let is_allowed = target.allows_destructive(name);
        let (discards, warnings) = if is_allowed && self.is_previewed {
            Default::default()
        } else {
            finalization_findings(&target.admin, self.change).await?
        };
        if let Some(discard) = discards.first().filter(|_| !is_allowed) {
            let what = format!(
                "change {} was not finalized: {}",
                self.change,
                output::one_line(discard)
            );
            let remedy = format!("To accept that, add --allow-destructive={name}.");
            return Err(CliError::new(Exit::Blocked, what, remedy)
                .with_code("destructive")
                .into());
        }
        for finding in discards.iter().chain(&warnings).filter(|_| !self.is_previewed) {
            output::progress(format!("warning: {}", output::one_line(finding)));
        }
        target.admin.finalize(self.change, None).await?;
        Ok(())
    }
}

/// Returns the time at which the open change's current version became active. A replacement has a later switch than the change.
/// Unless the change `is_newest`, the later switches belong to other releases.
fn latest_switch_ms(change: &ChangeRecord, is_newest: bool, switches: &[VersionSwitch]) -> Option<u64> {
    let is_own = |it: &&VersionSwitch| is_newest && it.version == change.to && Some(it.index) >= change.switch_index;
    let index = switches
        .iter()
        .find(is_own)
        .map(|it| it.index)
        .or(change.switch_index)?;
    change.history.iter().find(|it| it.index >= index).map(|it| it.time_ms)
}

fn running_trial(latest: Option<ChangeRecord>) -> Option<ChangeRecord> {
    latest.filter(|it| is_trial(it) && !it.stage.is_final())
}

/// Names the checks that can block an upgrade whose dry run has passed.
async fn remaining_checks(
    next: &Package,
    preview: &PlanPreview,
    target: &Target<'_>,
) -> anyhow::Result<Vec<&'static str>> {
    let (admin, manifest) = (&target.admin, &next.manifest);
    let app = admin.app(&manifest.application).await?;
    let active = match app.versions.iter().find(|it| Some(it.manifest.version) == preview.from) {
        Some(version) => admin.manifest(version).await?,
        None => AppManifest::new(&manifest.application, 0),
    };
    let has_step = |name: &str| preview.steps.iter().any(|it| it.name == name);
    // The dry run omits the indexes that a running trial is building.
    let has_new_index = manifest.tables.iter().any(|table| {
        let mut old = active.tables.iter().filter(|it| it.name == table.name);
        old.any(|old| table.indexes.iter().any(|it| !old.indexes.contains(it)))
    });
    let checks = [
        ("new endpoints", !manifest.endpoints.is_subset(&active.endpoints)),
        ("moved rows", has_step("move")),
        ("new indexes", has_step("index") || has_new_index),
        ("row check", has_step("check")),
        ("data verification", has_step("verify")),
        ("rehearsal", has_step("rehearse")),
    ];
    Ok(checks
        .into_iter()
        .filter(|(_, is_due)| *is_due)
        .map(|(name, _)| name)
        .collect())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn replacement_restarts_the_age() {
        let events = [(5, 100), (7, 200), (9, 300), (11, 400)];
        let history = events.map(|(index, time)| json!({"index": index, "time_ms": time, "what": ""}));
        let change = json!({
            "id": 5, "kind": "application", "application": "ledger", "to": 3, "stage": "switched", "finalize": false,
            "switch_index": 7, "blockers": [], "readiness": [], "history": history,
        });
        let switches = json!([{"index": 7, "version": 2}, {"index": 9, "version": 3}]);
        let switches: Vec<VersionSwitch> = from_value(switches).unwrap();
        let change = from_value(change).unwrap();
        assert_eq!(latest_switch_ms(&change, true, &switches), Some(300));
        assert_eq!(latest_switch_ms(&change, false, &switches), Some(200));
    }
}
