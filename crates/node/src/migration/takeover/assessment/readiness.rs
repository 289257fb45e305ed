//! Explains why this cluster's own state does not permit a takeover, or a complete revert.

use client::wire::{HandoverRecord, ServedBy};
use client::{Admin, Error};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Catalog, Change, ChangeId, Migration, Stage, TRANSFORM};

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

/// In a revert, reports that tables lack a reverse migration while the application that runs its programs is being
/// installed. The other findings are incomplete until that migration exists.
pub(super) fn reverse_migration_pending(assessment: Assessment<'_>, findings: &[Finding]) -> Option<Finding> {
    let (id, ..) = assessment.catalog.running_change(TRANSFORM)?;
    let lacks_migration = |finding: &Finding| {
        let mut following = assessment.following();
        finding.code == TABLE
            && finding.status == FindingStatus::Loss
            && !following.any(|(_, it)| finding.is_covered_by(&it.plan.application))
    };
    (assessment.is_revert() && findings.iter().any(lacks_migration)).then(|| {
        let message = format!(
            "the reverse migrations have not started, because the cluster that takes over is still installing the \
             application {TRANSFORM} (run `seachange change show {id} --here` there)"
        );
        Finding::new(Finding::REVERSE_PENDING, FindingStatus::Waiting, "", message)
    })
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

#[cfg(test)]
mod tests {
    use machine::{ClusterId, Fence, Index, PlanTakeover, Serving, Subject, TimeMs, Upgrade, Version};

    use super::*;

    /// Returns a cluster that has handed over to cluster 2, and whose installation of `transform` is at `stage`.
    fn handed_over(stage: Stage) -> Catalog {
        let fence = Fence {
            index: Index(1),
            to: ClusterId(2),
            change: ChangeId(4),
            addresses: Vec::new(),
            until: TimeMs(0),
        };
        let upgrade = Upgrade {
            application: TRANSFORM.to_owned(),
            from: None,
            to: Version(1),
            finalize: true,
            tables_before: [].into(),
        };
        let change = Change {
            subject: Subject::Application(upgrade),
            stage,
            readiness: [].into(),
            switch_index: None,
            history: Vec::new(),
        };
        let mut catalog = Catalog::default();
        catalog.cluster.service.serving = Serving::HandedOver { fence, index: Index(2) };
        catalog.changes.insert(ChangeId(3), change);
        catalog
    }

    #[test]
    fn early_revert_waits_for_transform() {
        let plan = &PlanTakeover {
            from: Vec::new(),
            cluster: ClusterId(2),
            hold_ms: 0,
            excluded: Vec::new(),
        };
        for (stage, status, expected) in [
            (Stage::Preparing, FindingStatus::Loss, Some(FindingStatus::Waiting)),
            (Stage::Preparing, FindingStatus::Accepted, None),
            (Stage::Aborted, FindingStatus::Loss, None),
        ] {
            let assessment = Assessment {
                catalog: &handed_over(stage),
                plan,
                is_planned: false,
            };
            let table = Finding::new(TABLE, status, "shop.orders", String::new());
            let wait = reverse_migration_pending(assessment, &[table]);
            assert_eq!(wait.map(|it| it.status), expected);
        }
    }
}
