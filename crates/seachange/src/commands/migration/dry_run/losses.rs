//! Predicts why a destination of release 0.2.0 would refuse a takeover. The rules are those of that release.

use client::wire::{MigrationStatus, ServedBy, Stage, TakeoverFinding, TakeoverFindingStatus as Status};
use machine::kafka::is_partition;
use machine::migration::model::assessment::Finding;
use machine::{AUDIT_STREAM, DOCUMENTS};

use super::finding;
use super::inventory::Inventory;

/// Returns the obstacle if the clusters' roles rule out the takeover. No other finding is meaningful then.
pub(super) fn wrong_role(inventory: &Inventory) -> Option<TakeoverFinding> {
    let (theirs, own) = (&inventory.source.handover, &inventory.destination.handover);
    let source = &theirs.cluster;
    let reason = match own.served_by {
        _ if own.cluster == *source => "a cluster cannot take over from itself",
        _ if theirs.served_by == ServedBy::Another && theirs.other.as_ref() != Some(&own.cluster) => {
            "a third cluster has taken over from the source"
        }
        ServedBy::Itself if own.predecessors.contains(source) => {
            "the destination has already taken over from the source"
        }
        ServedBy::Another if own.other.as_ref() != Some(source) => {
            "a third cluster has taken over from the destination"
        }
        ServedBy::Undecided => "a takeover is in progress or unresolved at the destination",
        ServedBy::Itself | ServedBy::Another => return None,
    };
    Some(finding("not_ready", Status::Blocked, "", reason))
}

/// Returns the findings that decide whether the takeover proceeds. `excluded` are the accepted names.
pub(super) fn findings(inventory: &Inventory, excluded: &[String]) -> Vec<TakeoverFinding> {
    let mut findings: Vec<_> = inventory.migrations.iter().filter_map(not_ready).collect();
    findings.extend(inventory.unportable_timers.iter().map(|name| {
        let message = format!(
            "the source does not hand over to level 2 while {name} has failed timers, or timers that apply a change of a \
             collection. Retry or cancel them (seachange app timers failed {name}), or wait until they have finished"
        );
        finding("unportable_timers", Status::Blocked, name, message)
    }));
    findings.extend(inventory.with_calls.iter().map(|name| {
        let message = format!(
            "the source does not hand over to level 2 while {name} has calls. Wait for them or cancel them (seachange call \
             list {name})"
        );
        finding("unportable_calls", Status::Blocked, name, message)
    }));
    let mut acceptable = applications(inventory, excluded);
    acceptable.extend(streams(inventory));
    for topic in inventory.topics.iter().map(|topic| &topic.name) {
        let message = format!("topic {topic} stays behind, because release 0.2.0 cannot copy topics");
        acceptable.push(finding("topic", Status::Loss, topic, message));
    }
    for finding in acceptable.iter_mut().filter(|it| it.status != Status::Change) {
        if excluded.iter().any(|name| accepts(name, finding)) {
            finding.status = Status::Accepted;
        }
    }
    findings.extend(acceptable);
    findings
}

/// Returns whether an excluded name is that of the finding, or of its table or application.
pub(super) fn accepts(excluded: &str, finding: &TakeoverFinding) -> bool {
    let before = |separator| finding.name.split(separator).next() == Some(excluded);
    // A dot in a topic's name does not separate an application's name.
    finding.name == excluded || (finding.code != "topic" && (before(':') || before('.')))
}

fn not_ready(migration: &MigrationStatus) -> Option<TakeoverFinding> {
    let (state, command) = if migration.paused {
        ("is paused", "resume")
    } else if migration.trouble.is_some() || migration.tables.iter().any(|table| table.stuck.is_some()) {
        ("is blocked", "show")
    } else if migration.stage != Stage::Ready {
        ("has not copied all rows", "show")
    } else {
        return None;
    };
    let id = migration.id;
    let message =
        format!("migration {id} {state}: run `seachange migrate {command} {id}` on the cluster that takes over");
    Some(finding("not_ready", Status::Blocked, "", message))
}

/// Reports the source's later versions, and the tables that no migration follows.
fn applications(inventory: &Inventory, excluded: &[String]) -> Vec<TakeoverFinding> {
    let mut findings = Vec::new();
    for (application, theirs) in inventory.source.active() {
        let (own, version) = (
            inventory.destination.active_version(application),
            theirs.manifest.version,
        );
        // Each cluster numbers the versions of the built-in application itself.
        if application != DOCUMENTS && own.is_some_and(|own| own.manifest.version < version) {
            let message = format!(
                "version {version} of {application} is active at the source, but the destination has an earlier version \
                 that may not support all commands: upgrade it there first"
            );
            findings.push(finding("earlier_version", Status::Blocked, application, message));
        }
        for table in theirs.manifest.tables.iter().map(|spec| &spec.name) {
            let migrations = inventory.following().filter(|it| it.application == application);
            if migrations.flat_map(|it| &it.tables).any(|it| it.from == *table) {
                continue;
            }
            let name = format!("{application}.{table}");
            let message = format!("no migration copies table {name} (seachange migrate start --follow)");
            let loss = finding("table", Status::Loss, &name, message);
            let mut own_tables = own.iter().flat_map(|own| &own.manifest.tables);
            let has_target = application == DOCUMENTS || own_tables.any(|spec| spec.name == *table);
            if has_target && inventory.copies_whole(application) && !excluded.iter().any(|it| accepts(it, &loss)) {
                let message = format!("table {name} is new at the source, and the switch copies it first");
                findings.push(finding(Finding::NEW_TABLE, Status::Change, &name, message));
            } else {
                findings.push(loss);
            }
        }
    }
    findings
}

fn streams(inventory: &Inventory) -> Vec<TakeoverFinding> {
    let mut findings = Vec::new();
    for stream in inventory.streams.iter().filter(|stream| stream.end > 0) {
        let (name, events) = (&stream.name, stream.end.saturating_sub(stream.start));
        let is_local = name == AUDIT_STREAM || name.ends_with(".changes");
        if !is_local && !is_partition(name) && !inventory.copies_stream(name) {
            let message = format!("no migration copies stream {name} (retained events: {events})");
            let mut loss = finding("stream", Status::Loss, name, message);
            loss.count = Some(events);
            findings.push(loss);
        }
    }
    findings
}
