//! Compares the options of a repeated upgrade with its open change, whose options cannot be modified.

use client::Admin;
use client::wire::{ChangeRecord, RehearsalRequest, Stage};

use super::package::{Package, PlanOptions};
use crate::cli::compat;
use crate::cli::exit::{CliError, Exit};

/// Nodes convert a deadline from log time to wall-clock time with an estimate that is rounded to seconds.
const DEADLINE_TOLERANCE_MS: u128 = 2000;

/// Fails if the change lacks a requested option. Options that only omit a check are satisfied after the switch.
pub(crate) async fn require_options(admin: &Admin, change: &ChangeRecord, options: &PlanOptions) -> anyhow::Result<()> {
    let is_switched = match change.stage {
        Stage::Preparing | Stage::Ready => false,
        Stage::Switched => true,
        Stage::Finalized | Stage::Aborted | Stage::Reverted => return Ok(()),
    };
    let planned = change.rehearsal.as_ref().map(|it| normalized(&it.asked));
    let is_other_rehearsal = options.rehearse.is_some() && options.rehearse.as_ref().map(normalized) != planned;
    let is_other_threshold = options.refusals_max.is_some() && options.refusals_max != change.refusals_max;
    let is_other_deadline = is_switched && !has_deadline(admin, change, options).await?;
    let mut codes = change.blockers.iter().map(|blocker| blocker.code.as_str());
    let is_checking = codes.any(|code| code == "checked_rows" || (code == "unfit_rows" && !options.verify_data));
    let compared = [
        ("--skip-scan", options.skip_scan && is_checking),
        ("--finalize", options.finalize != change.finalize),
        ("--confirm-within", is_other_deadline),
        (
            "--no-revert-on-trap",
            options.no_revert_on_trap && change.reverts_on_trap,
        ),
        ("--refusals-max", is_other_threshold),
        ("--rehearse", is_other_rehearsal),
        (
            "--verify-data",
            is_switched && options.verify_data && change.verified.is_empty(),
        ),
    ];
    let differing = compared.into_iter().filter(|(_, differs)| *differs);
    let flags: Vec<&str> = differing.map(|(flag, _)| flag).collect();
    if flags.is_empty() {
        return Ok(());
    }
    Err(conflict(change, &flags).into())
}

/// Fails if a version that was already deployed has not had the requested effects on its streams.
pub(super) async fn require_stream_options(
    admin: &Admin,
    package: &Package,
    options: &PlanOptions,
) -> anyhow::Result<()> {
    let mut flag = None;
    for (stream, topic) in &options.continue_topics {
        if admin
            .stream_formats(stream)
            .await?
            .continues
            .is_none_or(|it| it.topic != *topic)
        {
            flag = Some("--continue-topic");
        }
    }
    for replacement in &options.replace_downcasts {
        let streams = package
            .manifest
            .streams
            .iter()
            .filter(|it| it.name == replacement.stream);
        let declared = Vec::from_iter(streams.flat_map(|it| &it.downcasts));
        let ranges = admin.stream_formats(&replacement.stream).await?.ranges;
        let selected = ranges.iter().filter(|it| {
            replacement
                .offset
                .is_none_or(|offset| (it.start..it.end).contains(&offset))
        });
        let mut stored = selected.flat_map(|range| range.chains.iter().flatten());
        if stored.any(|cast| {
            declared
                .iter()
                .any(|it| (it.from, it.to) == (cast.from, cast.to) && it.program != cast.program)
        }) {
            flag = Some("--replace-downcasts");
        }
    }
    let Some(flag) = flag else {
        return Ok(());
    };
    let what = format!("{flag} was not applied, because this version was deployed without it");
    Err(CliError::new(Exit::Blocked, what, "Deploy it again with a higher version number.").into())
}

/// Returns the error for a change that differs from the request in the given flags.
pub(super) fn conflict(change: &ChangeRecord, flags: &[&str]) -> CliError {
    let (id, name, version) = (change.id, &change.application, change.to);
    let what = format!(
        "the options were not applied: change {id} to {name} version {version} is already {}, and its plan differs in {}",
        change.stage,
        flags.join(", ")
    );
    let remedy = match change.stage {
        Stage::Preparing | Stage::Ready => format!("Run `seachange change abort {id}`, and repeat the upgrade."),
        Stage::Switched if flags.contains(&"--finalize") => {
            format!("To make the upgrade permanent: seachange change finalize {id}")
        }
        Stage::Switched => format!("To use these options, run `seachange change revert {id}`, and repeat the upgrade."),
        Stage::Finalized | Stage::Aborted | Stage::Reverted => format!("For details: seachange change show {id}"),
    };
    CliError::new(Exit::Blocked, what, remedy)
}

/// Returns whether a switched change satisfies `--confirm-within`. A confirmed change always does.
async fn has_deadline(admin: &Admin, change: &ChangeRecord, options: &PlanOptions) -> anyhow::Result<bool> {
    let Some(within) = options.confirm_within else {
        return Ok(true);
    };
    let Some(deadline_ms) = change.confirm_by_ms else {
        return Ok(change.history.iter().any(compat::is_confirmation));
    };
    let Some(switch) = change.history.iter().find(|it| Some(it.index) == change.switch_index) else {
        return Ok(true);
    };
    let planned = u128::from(deadline_ms) + u128::from(admin.status().await?.log_ahead_ms);
    Ok(planned.abs_diff(u128::from(switch.time_ms) + within.as_millis()) <= DEADLINE_TOLERANCE_MS)
}

/// Omits default values and sorts the expected differences, so that equivalent requests are equal.
fn normalized(request: &RehearsalRequest) -> RehearsalRequest {
    let mut expected = request.expected.clone();
    expected.sort_unstable();
    RehearsalRequest {
        commands: request.commands.filter(|commands| *commands > 0),
        for_ms: request.for_ms.filter(|time| *time > 0),
        one_in: request.one_in.filter(|interval| *interval > 1),
        differences_max: request.differences_max.filter(|max| *max > 0),
        expected,
    }
}
