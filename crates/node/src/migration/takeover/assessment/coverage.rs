//! Finds the tables, streams and topics of the source that no migration copies.

use client::wire::StreamRecord;
use machine::kafka::is_partition;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{AUDIT_STREAM, DOCUMENTS};

use super::{Assessment, Inventory, TOPIC};

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (application, active) in source.active() {
        let tables = active.manifest.tables.iter();
        findings.extend(tables.filter_map(|spec| table(assessment, &application.name, &spec.name)));
    }
    findings.extend(source.streams.iter().filter_map(|record| stream(assessment, record)));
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
    let message = format!("no migration copies table {name} (seachange migrate start --follow)");
    Some(Finding::new("table", FindingStatus::Loss, name, message))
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
