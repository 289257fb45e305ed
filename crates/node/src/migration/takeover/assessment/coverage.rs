//! Finds the tables, streams, topics and remainders of the source that no migration copies.

use std::collections::BTreeSet;

use client::wire::{RemainderCounts, RetainedTable, RowsParameters, StreamRecord};
use client::{Admin, Error};
use futures::{StreamExt, TryStreamExt};
use machine::kafka::is_partition;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{AUDIT_STREAM, DOCUMENTS, Feature, Shape};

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
    let Assessment { catalog, plan, .. } = assessment;
    let can_accept = catalog.has(Feature::Remainders);
    for counts in &source.remainders {
        let counts = &unmapped(assessment, counts);
        let shape_of = |table: &str| catalog.shape_for_remainders(plan.cluster, &counts.application, table);
        findings.extend(remainders(counts, &shape_of, can_accept).map(|mut finding| {
            // Below level 4, nothing can accept the loss, and ordinary writes after a cutover displace values.
            if assessment.is_revert() && !can_accept && counts.count == counts.displaced {
                finding.status = FindingStatus::Warning;
            }
            finding
        }));
        findings.extend(unconverted(counts).map(|mut finding| {
            if can_accept && assessment.excludes(&finding.name) {
                finding.status = FindingStatus::Accepted;
            }
            finding
        }));
    }
    findings.extend(source.retained_tables.iter().map(retained_table));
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

/// Returns the counts without the values that this cluster has in its rows, or adopts through a migration's mapping.
fn unmapped(assessment: Assessment<'_>, counts: &RemainderCounts) -> RemainderCounts {
    let (catalog, name, mut counts) = (assessment.catalog, &counts.application, counts.clone());
    let is_reverse = (assessment.following()).any(|(_, it)| it.plan.application == *name && it.plan.since.is_some());
    if counts.held_by == Some(catalog.cluster.id.name()) {
        // The source does not send these values, and a new migration has overwritten the rows that had them.
        counts.reverted = 0;
        counts.count = if is_reverse { 0 } else { counts.count };
    } else if catalog.maps_displaced_values(assessment.plan.cluster, name, &counts.table) {
        counts.count = counts.count.saturating_sub(std::mem::take(&mut counts.displaced));
    }
    counts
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

/// Reports a table whose rows may hold values of a reverted version that the source cannot send yet.
fn unconverted(counts: &RemainderCounts) -> Option<Finding> {
    let (application, table) = (&counts.application, &counts.table);
    counts.converting.then(|| {
        let message = format!(
            "the source has not finished converting table {application}.{table}, whose rows may hold values of a \
             reverted version (seachange app convert {application})"
        );
        let name = format!("{application}.{table}:remainders");
        Finding::new("unconverted_remainders", FindingStatus::Waiting, name, message)
    })
}

/// Returns the shape in which this cluster adopts a table's remainders, or the reason why it does not.
type ShapeOf<'a> = &'a dyn Fn(&str) -> Result<Shape, &'static str>;

/// Returns the number of remainders that this cluster adopts, and the reason why any others stay behind.
fn adopted(counts: &RemainderCounts, shape_of: ShapeOf<'_>) -> (u64, &'static str) {
    let own = (counts.sources.is_empty()).then_some((&counts.table, counts.shape));
    let sources = counts.sources.iter().map(|(table, shape)| (table, Some(*shape)));
    for (table, shape) in sources.chain(own) {
        match shape_of(table) {
            Err(reason) => return (0, reason),
            Ok(own) if shape != Some(own.0) => return (counts.displaced, "the target uses another shape"),
            Ok(_) => {}
        }
    }
    let count = counts.displaced.saturating_add(counts.reverted);
    (
        count,
        "they belong to a retained table, a step, or a move that is running",
    )
}

/// Reports the remainders that stay behind. The source does not hand over to a cluster whose level predates them.
fn remainders(counts: &RemainderCounts, shape_of: ShapeOf<'_>, can_accept: bool) -> Option<Finding> {
    let (adopted, reason) = adopted(counts, shape_of);
    let count = counts.count.checked_sub(adopted).filter(|count| *count > 0)?;
    let table = format!("{}.{}", counts.application, counts.table);
    let message =
        format!("reverted or displaced values of table {table} stay behind, because {reason} (remainders: {count})");
    let finding = if can_accept {
        Finding::new(
            Finding::REMAINDERS,
            FindingStatus::Loss,
            format!("{table}:remainders"),
            message,
        )
    } else {
        let message = format!("{message}: purge them, or raise the destination's level");
        Finding::new(Finding::REMAINDERS, FindingStatus::Blocked, "", message)
    };
    Some(finding.with_count(count))
}

/// Reports a retained table. Its rows are a loss if a revert, and not an upgrade, removed the table.
fn retained_table(retained: &RetainedTable) -> Finding {
    let table = format!("{}.{}", retained.application, retained.table);
    let Some(version) = retained.reverted_version else {
        let message = format!("the rows of table {table} stay behind, because the active version does not declare it");
        return Finding::new("retained_table", FindingStatus::Note, table, message);
    };
    let message =
        format!("the rows of table {table} stay behind, because it belongs to the reverted version {version}");
    Finding::new(
        "reverted_table",
        FindingStatus::Loss,
        format!("{table}:remainders"),
        message,
    )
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
    fn only_reverted_tables_require_acceptance() {
        let mut table = RetainedTable::default();
        (table.application, table.table) = ("shop".into(), "orders".into());
        assert_eq!(retained_table(&table).status, FindingStatus::Note);
        table.reverted_version = Some(2);
        let finding = retained_table(&table);
        assert_eq!(finding.status, FindingStatus::Loss);
        assert!(accepts("shop.orders:remainders", &finding));
    }

    #[test]
    fn remainders_require_acceptance() {
        let mut omitted = RemainderCounts::default();
        (omitted.application, omitted.table, omitted.count) = ("shop".into(), "orders".into(), 2);
        for (can_accept, status) in [(true, FindingStatus::Loss), (false, FindingStatus::Blocked)] {
            let finding = remainders(&omitted, &|_| Err("it is mapped"), can_accept).unwrap();
            assert_eq!((finding.status, finding.count), (status, Some(2)));
            assert_eq!(accepts("shop.orders:remainders", &finding), can_accept);
        }
    }

    #[test]
    fn transferred_remainders_are_not_reported() {
        let mut counts = RemainderCounts::default();
        (counts.reverted, counts.displaced, counts.shape) = (2, 1, Some(1));
        for (count, shape, lost) in [(3, 1, None), (3, 2, Some(2)), (7, 1, Some(4))] {
            counts.count = count;
            assert_eq!(
                remainders(&counts, &|_| Ok(Shape(shape)), true).and_then(|it| it.count),
                lost
            );
        }
    }

    #[test]
    fn moved_values_need_every_source_table() {
        let mut counts = RemainderCounts::default();
        (counts.table, counts.count, counts.reverted) = ("merged".into(), 2, 2);
        counts.sources = [("codes".into(), 1), ("users".into(), 1)].into();
        for (missing, lost) in [("merged", None), ("users", Some(2))] {
            let shape_of = |table: &str| {
                if table == missing {
                    Err("not copied")
                } else {
                    Ok(Shape(1))
                }
            };
            assert_eq!(remainders(&counts, &shape_of, true).and_then(|it| it.count), lost);
        }
    }

    #[test]
    fn takeover_waits_for_the_conversion() {
        let mut counts = RemainderCounts::default();
        assert_eq!(unconverted(&counts), None);
        counts.converting = true;
        assert_eq!(unconverted(&counts).unwrap().status, FindingStatus::Waiting);
    }
}
