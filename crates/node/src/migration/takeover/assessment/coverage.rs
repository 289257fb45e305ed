//! Finds the tables, streams, topics and remainders of the source that no migration copies.

use std::collections::BTreeSet;

use client::wire::{OmittedRemainders, RowsParameters, StreamRecord};
use client::{Admin, Error};
use futures::{StreamExt, TryStreamExt};
use machine::kafka::is_partition;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{AUDIT_STREAM, DOCUMENTS, Feature};

use super::{Assessment, Inventory, TABLE, TOPIC};
use crate::limits::TAKEOVER_CONCURRENT_READS;

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (application, active) in source.active() {
        for spec in &active.manifest.tables {
            let is_empty = source
                .empty_tables
                .contains(&(application.name.clone(), spec.name.clone()));
            findings.extend(table(assessment, &application.name, &spec.name).filter(|_| !is_empty));
        }
    }
    findings.extend(source.streams.iter().filter_map(|record| stream(assessment, record)));
    let can_accept = assessment.catalog.has(Feature::Remainders);
    findings.extend(source.remainders.iter().map(|it| remainders(it, can_accept)));
    for name in source.topics.iter().map(|topic| &topic.name) {
        if !assessment.catalog.follows_topic(assessment.plan.cluster, name) {
            let message = format!(
                "no migration copies topic {name} (seachange migrate start --topics --follow, with both clusters at level 3)"
            );
            findings.push(Finding::new(TOPIC, FindingStatus::Loss, name, message));
        }
    }
    findings
}

/// Returns the tables that a migrated application has only in the source's version, and that are empty there. They have
/// nothing to lose, and no migration can copy them.
pub(super) async fn empty_tables(
    assessment: Assessment<'_>,
    inventory: &Inventory,
    source: &Admin,
) -> Result<BTreeSet<(String, String)>, Error> {
    let mut reads = Vec::new();
    for (application, active) in inventory.active() {
        let name = &application.name;
        let is_followed = assessment.following().any(|(_, it)| it.plan.application == *name);
        let own = assessment.catalog.active_version(name);
        let Some(own) = own.filter(|_| is_followed && name != DOCUMENTS) else {
            continue;
        };
        for spec in &active.manifest.tables {
            if own.manifest.table(&spec.name).is_none() && table(assessment, name, &spec.name).is_some() {
                reads.push(if_empty(source, name, &spec.name));
            }
        }
    }
    let reads = futures::stream::iter(reads).buffered(TAKEOVER_CONCURRENT_READS);
    let tables: Vec<_> = reads.try_collect().await?;
    Ok(tables.into_iter().flatten().collect())
}

async fn if_empty(source: &Admin, application: &str, table: &str) -> Result<Option<(String, String)>, Error> {
    let first = RowsParameters {
        limit: Some(1),
        ..RowsParameters::default()
    };
    let page = source.scan_rows(application, table, &first).await?;
    Ok((page.rows.is_empty() && !page.more).then(|| (application.to_owned(), table.to_owned())))
}

fn table(assessment: Assessment<'_>, application: &str, table: &str) -> Option<Finding> {
    let plans = assessment.following().map(|(_, migration)| &migration.plan);
    let plans: Vec<_> = plans.filter(|plan| plan.application == application).collect();
    if plans
        .iter()
        .flat_map(|plan| &plan.tables)
        .any(|spec| spec.from == table)
    {
        return None;
    }
    let name = format!("{application}.{table}");
    let own = assessment.catalog.active_version(application);
    let has_target = application == DOCUMENTS || own.is_some_and(|own| own.manifest.table(table).is_some());
    let is_whole = plans.iter().any(|plan| plan.whole);
    if is_whole && has_target && !assessment.is_planned && !assessment.excludes(&name) {
        let message = format!("table {name} is new at the source, and the switch copies it first");
        return Some(Finding::new(Finding::NEW_TABLE, FindingStatus::Change, name, message));
    }
    let message = if has_target || plans.is_empty() {
        format!("no migration copies table {name} (seachange migrate start --follow)")
    } else {
        format!("table {name} has rows, and the destination's version has no such table")
    };
    Some(Finding::new(TABLE, FindingStatus::Loss, name, message))
}

/// Reports a table's remainders. The source does not hand over to a cluster whose level predates them.
fn remainders(omitted: &OmittedRemainders, can_accept: bool) -> Finding {
    let (table, count) = (format!("{}.{}", omitted.application, omitted.table), omitted.count);
    let message =
        format!("no migration copies the reverted or displaced values of table {table} (remainders: {count})");
    let finding = if can_accept {
        Finding::new(
            "remainders",
            FindingStatus::Loss,
            format!("{table}:remainders"),
            message,
        )
    } else {
        let message = format!("{message}: purge them, or raise the destination's level and accept the loss");
        Finding::new("remainders", FindingStatus::Blocked, "", message)
    };
    finding.with_count(count)
}

fn stream(assessment: Assessment<'_>, stream: &StreamRecord) -> Option<Finding> {
    let name = &stream.name;
    // A stream that was never written to has nothing to lose.
    if stream.end == 0 || is_local(name) || is_partition(name) || is_copied(assessment, name) {
        return None;
    }
    let events = stream.end.saturating_sub(stream.start);
    let message = format!("no migration copies stream {name} (retained events: {events})");
    Some(Finding::new("stream", FindingStatus::Loss, name, message).with_count(events))
}

/// Returns whether a stream belongs to one cluster: the audit log, a feed or a journal.
fn is_local(stream: &str) -> bool {
    stream == AUDIT_STREAM || stream.ends_with(".changes")
}

pub(super) fn is_copied(assessment: Assessment<'_>, stream: &str) -> bool {
    let migrations = assessment.catalog.migrations_from(assessment.plan.cluster);
    let mut streams = migrations.flat_map(|(.., migration)| &migration.plan.streams);
    streams.any(|copied| copied == stream)
}

#[cfg(test)]
mod tests {
    use super::super::accepts;
    use super::*;

    #[test]
    fn remainders_require_acceptance() {
        let mut omitted = OmittedRemainders::default();
        (omitted.application, omitted.table, omitted.count) = ("shop".into(), "orders".into(), 2);
        for (can_accept, status) in [(true, FindingStatus::Loss), (false, FindingStatus::Blocked)] {
            let finding = remainders(&omitted, can_accept);
            assert_eq!((finding.status, finding.count), (status, Some(2)));
            assert_eq!(accepts("shop.orders:remainders", &finding), can_accept);
        }
    }
}
