//! `seachange app upgrade --only-rehearse`: rehearses a version on live commands without ever activating it.

use client::Admin;
use client::wire::{ChangeRecord, RehearsalRequest};
use environment::Environment;
use machine::RehearsalPlan;

use super::change::describe_rehearsal;
use super::change_progress::{OutputMode, Watch};
use super::package::{Package, PlanOptions};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;
use crate::cli::waiter::Waiter;

/// Rehearses a version, prints the results, and aborts the upgrade.
///
/// # Errors
/// Fails if the cluster rejects the request or does not respond, or if some commands had different results.
pub(super) async fn run(
    admin: &Admin,
    package: &Package,
    options: PlanOptions,
    flags: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let requested = options.rehearse.clone().unwrap_or_default();
    let endless = RehearsalRequest {
        commands: Some(RehearsalPlan::ENDLESS.saturating_add(requested.commands.unwrap_or_default())),
        ..requested.clone()
    };
    let options = PlanOptions {
        rehearse: Some(endless),
        ..options
    };
    let id = package.plan(admin, &options).await?;
    let is_enough = |change: &ChangeRecord| {
        change.rehearsal.as_ref().is_some_and(|seen| {
            seen.commands >= requested.commands.unwrap_or_default()
                && seen.lasted_ms >= requested.for_ms.unwrap_or_default()
        })
    };
    let shown = if flags.json {
        OutputMode::Nothing
    } else {
        OutputMode::Lines
    };
    let watch = Watch::new(shown, environment).of_planned();
    let seen = unless_interrupted(watch.until(admin, id, is_enough)).await;
    let reason = Some("it was only to be rehearsed".to_owned());
    let aborted = admin.abort(id, reason).await;
    let change = seen?;
    if let Err(error) = aborted {
        return Err(Waiter::change(admin, environment, id).await.explain(error));
    }
    let Some(rehearsal) = &change.rehearsal else {
        return Err(CliError::failed(format!("change {id} was not rehearsed"), "").into());
    };
    if flags.json {
        output::json(rehearsal)?
    } else {
        describe_rehearsal(rehearsal).iter().try_for_each(output::line)?
    }
    if rehearsal.differed == 0 {
        return Ok(());
    }
    let differed = output::grouped(rehearsal.differed);
    let what = format!("{differed} commands had different results; the version was not activated");
    let remedy = "Declare intended differences with --expect-difference.";
    Err(CliError::new(Exit::Warnings, what, remedy).into())
}
