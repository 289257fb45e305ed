//! Explains why this cluster's own state does not permit a takeover, or a complete revert.

use client::wire::{HandoverRecord, ServedBy};
use client::{Admin, Error};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Catalog, Change, ChangeId, Migration, Stage};

use super::{Assessment, TABLE};
use crate::migration::rollback::irreversible_tables;

fn not_ready(reason: String) -> Finding {
    Finding::new("not_ready", FindingStatus::Blocked, "", reason)
}

/// Returns the obstacle if the clusters' roles rule out the takeover. No other finding is meaningful then.
pub(super) fn wrong_role(assessment: Assessment<'_>) -> Option<Finding> {
    let Assessment { catalog, plan, .. } = assessment;
    let service = &catalog.cluster.service;
    let is_first = catalog.serves() && !service.predecessors.contains(&plan.cluster);
    let is_revert = service.successor().is_some_and(|fence| fence.to == plan.cluster);
    if catalog.takeover().is_none() && (is_first || is_revert) {
        return None;
    }
    catalog.takeover_obstacle(plan).map(not_ready)
}

/// Returns the obstacle if the source has handed over to a third cluster.
pub(super) fn other_successor(catalog: &Catalog, source: &HandoverRecord) -> Option<Finding> {
    let is_taken = source.served_by == ServedBy::Another && source.other != Some(catalog.cluster.id.name());
    is_taken.then(|| not_ready("a third cluster has taken over from the source".to_owned()))
}

/// Returns the other obstacles, except for the blocked rows of following migrations, which are separate findings.
pub(super) fn obstacles(assessment: Assessment<'_>) -> Vec<Finding> {
    let Assessment { catalog, plan, .. } = assessment;
    let Some(reason) = catalog.takeover_obstacle(plan) else {
        return Vec::new();
    };
    let is_stuck = |migration: &Migration| migration.tables.iter().any(|table| table.stuck.is_some());
    let has_blocked_row = |id| (assessment.following()).any(|(other, it)| other == id && is_stuck(it));
    let describe = |(id, change, migration): (ChangeId, &Change, &Migration)| {
        let (state, command) = if migration.paused {
            ("is paused", "resume")
        } else if has_blocked_row(id) {
            return None;
        } else if is_stuck(migration) || !migration.source_error.is_empty() {
            ("is blocked", "show")
        } else if change.stage != Stage::Ready {
            ("has not copied all rows", "show")
        } else {
            return None;
        };
        Some(not_ready(format!(
            "migration {id} {state}: run `seachange migrate {command} {id}` on the cluster that takes over"
        )))
    };
    let mut findings: Vec<Finding> = catalog.migrations_from(plan.cluster).filter_map(describe).collect();
    if findings.is_empty() && !assessment.following().any(|(_, migration)| is_stuck(migration)) {
        findings.push(not_ready(reason));
    }
    findings
}

/// In a revert, gives the cause for each table that stays behind because its migration has no inverse.
pub(super) async fn explain_irreversible(
    assessment: Assessment<'_>,
    source: &Admin,
    findings: &mut [Finding],
) -> Result<(), Error> {
    let cluster = &assessment.catalog.cluster;
    let has_losses = findings.iter().any(|finding| finding.code == TABLE);
    let Some(fence) = cluster.service.successor().filter(|_| has_losses) else {
        return Ok(());
    };
    let (takeovers, migrations) = futures::try_join!(source.takeovers(), source.list_migrations())?;
    let takeover = takeovers.takeovers.iter().find(|record| record.id == fence.change.0);
    let Some(opened) = takeover.and_then(|record| record.switch_index) else {
        return Ok(());
    };
    for record in migrations.migrations {
        if record.cluster != cluster.id.name() || record.ended != Some(opened) {
            continue;
        }
        for (table, reason) in irreversible_tables(&source.migration_status(record.id).await?) {
            let name = format!("{}.{table}", record.application);
            if let Some(finding) = findings.iter_mut().find(|it| it.code == TABLE && it.name == name) {
                finding.message = format!(
                    "table {name} cannot be replicated back, because {reason}. Excluding it discards its writes since \
                     the switch"
                );
            }
        }
    }
    Ok(())
}
