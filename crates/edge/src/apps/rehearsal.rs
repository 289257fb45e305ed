//! Conversion of rehearsals to and from their API form.

use client::wire::{Code, DifferenceRecord, RehearsalRecord, RehearsalRequest};
use machine::{Catalog, ChangeId, Expected, RehearsalPlan};

use crate::codes::ApiError;

pub(crate) fn read(requested: RehearsalRequest) -> Result<RehearsalPlan, ApiError> {
    let invalid = |reason| ApiError::new(Code::ChangeRefused, format!("{reason}; the request had no effect"));
    let expected: Result<Vec<Expected>, _> = requested.expected.iter().map(|text| text.parse()).collect();
    Ok(RehearsalPlan {
        commands: requested.commands.unwrap_or(0),
        for_ms: requested.for_ms.unwrap_or(0),
        one_in: requested.one_in.unwrap_or(1),
        differences_max: requested.differences_max.unwrap_or(0),
        expected: expected.map_err(invalid)?,
    })
}

/// Returns the progress of a change's rehearsal, if the plan requested one.
pub(crate) fn record(catalog: &Catalog, id: ChangeId) -> Option<RehearsalRecord> {
    let (requested, plan) = catalog.safeguards(id).zip(catalog.rehearsal_plan(id))?;
    let rehearsal = catalog.rehearsals.get(&id).cloned().unwrap_or_default();
    let open = rehearsal.open.and_then(|open| rehearsal.windows.get(&open));
    let nodes = open.into_iter().flat_map(|window| &window.nodes);
    let found = &rehearsal.found;
    let samples = found.samples.iter().map(|sample| DifferenceRecord {
        index: sample.index.0,
        place: sample.position,
        command: sample.command.clone(),
        what: machine::translate(&sample.description),
    });
    Some(RehearsalRecord {
        asked: RehearsalRequest {
            commands: plan.commands_requested(),
            for_ms: (plan.for_ms > 0).then_some(plan.for_ms),
            one_in: (plan.one_in > 1).then_some(plan.one_in),
            differences_max: (plan.differences_max > 0).then_some(plan.differences_max),
            expected: plan.expected.iter().map(Expected::to_string).collect(),
        },
        commands: found.commands,
        lasted_ms: rehearsal.lasted_ms(),
        differed: found.differed,
        expected: found.expected,
        trapped: found.trapped,
        nodes: nodes.map(|node| catalog.node_name(*node)).collect(),
        unlike: rehearsal.divergent_window.is_some(),
        approved: rehearsal.approved,
        passed: rehearsal.has_passed(requested),
        samples: samples.collect(),
    })
}
