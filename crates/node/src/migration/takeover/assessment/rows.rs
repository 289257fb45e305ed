//! Finds the rows of migrated tables that stay behind, differ, cannot be reverted, or exist only in this cluster.

use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::migration::model::replication::{Replication, ReplicationVerdict, SourceState};
use machine::{ChangeId, Feature, Migration, MigrationTable};

use super::{Assessment, Inventory, layouts};

pub(super) fn findings(assessment: Assessment<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (id, migration) in assessment.following() {
        let replication = assessment.catalog.replications.get(&id);
        let has_remainders = replication.is_some_and(|state| layouts::has_copies(assessment.catalog, state));
        findings.extend(left_out(migration, replication, has_remainders));
        findings.extend(unreadable(assessment, migration, replication));
        let stuck = migration.plan.tables.iter().zip(&migration.tables);
        findings.extend(stuck.filter(|(_, progress)| progress.stuck.is_some()).map(|(spec, _)| {
            let table = &spec.from;
            let message = format!("a row of table {table} cannot be imported: see `seachange migrate show {id}`");
            Finding::new("blocked_row", FindingStatus::Blocked, "", message)
        }));
        if let Some(replication) = replication {
            findings.extend(verdict(id, &migration.plan.application, &replication.verdict));
            findings.extend(target_only(assessment, migration, replication));
            findings.extend(untraced(migration, replication));
            findings.extend(irreversible(migration, replication));
            let tables = migration.plan.tables.iter().zip(&replication.sources);
            findings.extend(tables.filter_map(|(spec, source)| {
                let table = format!("{}.{}", migration.plan.application, spec.from);
                let finding = overlap(&table, migration.plan.since.is_some(), source)?;
                // A revert cannot count the overwritten rows of a map with lookups, so their loss must be accepted now.
                let status = if replication.mapping.tables.iter().all(|it| it.lookups.is_empty()) {
                    finding.status
                } else {
                    FindingStatus::Loss
                };
                Some(Finding { status, ..finding })
            }));
        }
    }
    findings
}

/// Reports the applications whose digests the source is still computing.
pub(super) fn incomplete_digests(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let verified = assessment.following();
    let verified = verified.filter(|(id, _)| assessment.catalog.replications.contains_key(id));
    let is_incomplete = |name: &&String| (source.journals.iter()).any(|it| it.application == **name && !it.has_digests);
    let names = verified.map(|(_, migration)| &migration.plan.application);
    let finding = |name: &String| {
        let message = format!("the source is still computing the digests of {name}");
        Finding::new("incomplete_digests", FindingStatus::Waiting, name, message)
    };
    names.filter(is_incomplete).map(finding).collect()
}

/// Reports the filtered and skipped rows.
fn left_out(migration: &Migration, replication: Option<&Replication>, has_remainders: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (position, (spec, progress)) in migration.plan.tables.iter().zip(&migration.tables).enumerate() {
        let table = format!("{}.{}", migration.plan.application, spec.from);
        // A feed has one count for both causes, which includes the changes of such rows.
        let (mut filtered, skipped, unit) = match replication.and_then(|replication| replication.sources.get(position))
        {
            Some(source) => (source.filtered, source.skipped, "rows"),
            None if spec.program.is_empty() => (0, progress.left_out, "rows and changes"),
            None => (progress.left_out, 0, "rows and changes"),
        };
        let is_retained = replication.is_some_and(|it| it.mapping.retains_unmapped_rows(spec, position));
        if filtered > 0 && has_remainders && is_retained {
            let count = std::mem::take(&mut filtered);
            let message = format!(
                "rows of table {table} that have no `back_key`, and that the destination retains for the next upgrade \
                 without showing them to its version: at least {count}"
            );
            findings
                .push(Finding::new(Finding::RETAINED_ROWS, FindingStatus::Warning, &table, message).with_count(count));
        }
        let causes = [
            ("filtered_rows", "filtered", filtered),
            ("skipped_rows", "skipped", skipped),
        ];
        for (code, cause, count) in causes.into_iter().filter(|(.., count)| *count > 0) {
            // A reverse migration reads only the rows that have changed since the switch.
            let bound = migration.plan.since.map_or("", |_| "at least ");
            let message = format!("{cause} {unit} of table {table} stay behind: {bound}{count}");
            findings
                .push(Finding::new(code, FindingStatus::Loss, format!("{table}:{cause}"), message).with_count(count));
        }
    }
    findings
}

/// Reports the rows of the target tables that this cluster's version cannot read. As in an upgrade, the operator must
/// accept them if the cutover changes their reader or their content. They never prevent a revert.
fn unreadable(assessment: Assessment<'_>, migration: &Migration, replication: Option<&Replication>) -> Vec<Finding> {
    let (catalog, plan) = (assessment.catalog, &migration.plan);
    let is_changed = |state: &Replication| {
        let mut tables = plan.tables.iter().enumerate();
        state.versions.is_some_and(|(source, own)| source != own)
            || tables.any(|(position, spec)| !state.mapping.changes_only_layout(spec, position))
    };
    // A row can lack some of its parts until the copy is verified.
    let verified = replication.filter(|state| matches!(state.verdict, ReplicationVerdict::Equal { .. }));
    let is_forward = plan.since.is_none() && !assessment.is_revert();
    let status = if catalog.has(Feature::CheckedImports) && is_forward && verified.is_some_and(is_changed) {
        FindingStatus::Loss
    } else {
        FindingStatus::Warning
    };
    let is_target = |table: &str| match replication {
        Some(state) => state.targets.contains_key(table),
        None => plan.tables.iter().any(|spec| spec.to == table),
    };
    let application = &plan.application;
    let checks = catalog
        .unreadable_tables(application)
        .filter(|check| is_target(&check.table));
    let findings = checks.map(|check| {
        let (table, count) = (format!("{application}.{}", check.table), check.failed);
        let message = format!(
            "rows of table {table} that the destination's version cannot read: {count} (`seachange app convert \
             {application}` in the destination names some of them)"
        );
        Finding::new("unreadable_rows", status, format!("{table}:unreadable"), message).with_count(count)
    });
    findings.collect()
}

fn verdict(id: ChangeId, application: &str, verdict: &ReplicationVerdict) -> Vec<Finding> {
    match verdict {
        ReplicationVerdict::Equal { .. } => Vec::new(),
        ReplicationVerdict::Pending => {
            let message = format!(
                "migration {id} has not verified the rows of {application} yet. It must finish scanning, and \
                 the source must finish recomputing any expiry times"
            );
            vec![Finding::new(
                "pending_verification",
                FindingStatus::Waiting,
                application,
                message,
            )]
        }
        ReplicationVerdict::Different { index, tables } => {
            let finding = |table: &String| {
                let name = format!("{application}.{table}");
                let message = format!(
                    "table {name} differs between the clusters as of source entry {index}: repair it with `seachange migrate \
                     resume {id} --resync`"
                );
                Finding::new("different_digests", FindingStatus::Blocked, name, message)
            };
            tables.iter().map(finding).collect()
        }
    }
}

/// Reports the changes after which a reverse migration may have retained outdated rows.
fn untraced(migration: &Migration, replication: &Replication) -> Vec<Finding> {
    let tables = migration.plan.tables.iter().zip(&replication.sources);
    let tables =
        tables.map(|(spec, source)| (format!("{}.{}", migration.plan.application, spec.from), source.untraced));
    let finding = |(table, count): (String, u64)| {
        let message = format!(
            "changes of table {table} that could not be matched with the destination's rows, so that outdated or \
             deleted rows may return: {count}"
        );
        let name = format!("{table}:untraced");
        Finding::new("untraced_rows", FindingStatus::Loss, name, message).with_count(count)
    };
    tables.filter(|(_, count)| *count > 0).map(finding).collect()
}

/// Reports the rows that a reverse migration would fail to update, or would confuse with other rows.
fn irreversible(migration: &Migration, replication: &Replication) -> Vec<Finding> {
    let finding = |(spec, source): (&MigrationTable, &SourceState)| {
        let (table, count) = (
            format!("{}.{}", migration.plan.application, spec.from),
            source.irreversible,
        );
        let message = format!(
            "rows of table {table} that the reverse map or `back_key` does not map back to their own key, so that a \
             revert may restore outdated rows: {count} (last found: {:?})",
            String::from_utf8_lossy(&source.irreversible_key)
        );
        let name = format!("{table}:irreversible");
        Finding::new("irreversible_rows", FindingStatus::Loss, name, message).with_count(count)
    };
    let tables = migration.plan.tables.iter().zip(&replication.sources);
    tables
        .filter(|(_, source)| source.irreversible > 0)
        .map(finding)
        .collect()
}

/// Reports the rows that a reverse map sends to the same field. That loses nothing until one of them changes after the
/// switch, so a forward migration only warns.
fn overlap(table: &str, is_reverse: bool, source: &SourceState) -> Option<Finding> {
    let (name, count) = (format!("{table}:overlapping"), source.overwritten);
    let key = String::from_utf8_lossy(&source.overlap_key);
    if count > 0 {
        let message = format!(
            "rows of table {table} whose values the destination lacks, because the map sends another row to the same \
             field: {count} (last found: {key:?}). To resolve an overlap, delete all but one of its rows, and then \
             change that row"
        );
        return Some(Finding::new("overlapping_rows", FindingStatus::Loss, name, message).with_count(count));
    }
    if is_reverse || key.is_empty() {
        return None;
    }
    let message = format!(
        "the reverse map sends several outputs of row {key:?} of table {table} to the same field. If one of them \
         changes after the switch, a revert loses the others. To prevent that, start the migration again with a \
         reverse map that gives each output its own `fields`"
    );
    Some(Finding::new("overlapping_map", FindingStatus::Warning, name, message))
}

/// Reports the rows that the source lacks. If this cluster has handed over to the source, the source had its rows too,
/// and has probably deleted them while no migration was running.
fn target_only(assessment: Assessment<'_>, migration: &Migration, replication: &Replication) -> Vec<Finding> {
    let (application, successor) = (
        &migration.plan.application,
        assessment.catalog.cluster.service.successor(),
    );
    let are_stale = migration.plan.since.is_none() && successor.is_some_and(|fence| fence.to == migration.plan.cluster);
    let tables = replication.targets.iter();
    let tables = tables.map(|(table, target)| (format!("{application}.{table}"), target.target_only.rows));
    let finding = |(name, count): (String, u64)| {
        if are_stale {
            let message = format!(
                "rows of table {name} that remain from when the destination served, and that the source may have \
                 deleted since, become visible to clients again: {count}"
            );
            return Finding::new("stale_rows", FindingStatus::Loss, format!("{name}:stale"), message).with_count(count);
        }
        let message =
            format!("rows of table {name} that exist only at the destination become visible to clients: {count}");
        Finding::new("target_only_rows", FindingStatus::Warning, name, message).with_count(count)
    };
    tables.filter(|(_, count)| *count > 0).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use machine::Index;
    use machine::migration::model::assessment::refusal;

    use super::*;

    #[test]
    fn only_overwritten_rows_prevent_a_takeover() {
        let status = |is_reverse, overwritten, key: &'static str| {
            let source = SourceState {
                overwritten,
                overlap_key: key.into(),
                ..SourceState::default()
            };
            overlap("shop.lines", is_reverse, &source).map(|finding| finding.status)
        };
        assert_eq!(status(false, 0, ""), None);
        assert_eq!(status(false, 0, "a"), Some(FindingStatus::Warning));
        assert_eq!(status(true, 2, "a"), Some(FindingStatus::Loss));
        assert_eq!(status(true, 0, "a"), None);
    }

    #[test]
    fn different_digests_name_their_tables() {
        let different = ReplicationVerdict::Different {
            index: Index(9),
            tables: vec!["accounts".into(), "owners".into()],
        };
        let reason = refusal(&verdict(ChangeId(4), "ledger", &different)).unwrap();
        assert!(
            reason.contains("ledger.accounts") && reason.contains("ledger.owners"),
            "{reason}"
        );
        let pending = verdict(ChangeId(4), "ledger", &ReplicationVerdict::Pending);
        assert_eq!((pending[0].status, refusal(&pending)), (FindingStatus::Waiting, None));
    }
}
