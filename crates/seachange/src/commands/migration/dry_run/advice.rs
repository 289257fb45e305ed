//! The findings that a destination of release 0.2.0 neither reports nor refuses a takeover for.

use client::wire::{
    Collection, MigrationStatus, MigrationTableRecord, TakeoverFinding, TakeoverFindingStatus as Status,
};
use machine::kafka::is_partition;
use machine::migration::model::assessment::Finding;
use machine::{DOCUMENTS, Feature, Level, Setting, TRANSFORM};

use super::finding;
use super::inventory::{Cluster, Inventory};
use super::losses::accepts;

/// The code of the check that is missing only if the source is below level 3 too.
const EXPIRY: &str = "unverified_expiry";

/// The checks and guarantees that a destination of release 0.2.0 does not provide, with their codes.
const MISSING_CHECKS: [(&str, &str); 10] = [
    (
        "unverified_rows",
        "rows and expiry times are not verified with digests (`seachange migrate compare` compares the documents)",
    ),
    (
        "unverified_target_rows",
        "rows that exist only at the destination are not detected (`seachange migrate compare` lists them)",
    ),
    (
        "unverified_overwrites",
        "a migration replaces rows that the destination wrote itself, even after `migrate finalize`",
    ),
    (
        "unverified_moves",
        "the moves of a later application version do not run on copied rows",
    ),
    (
        EXPIRY,
        "it misses a change of an expiry time alone at a source below level 3, and may delete files that were kept",
    ),
    (
        "unverified_streams",
        "the end offsets and last events of the copied streams are not compared at the fence",
    ),
    (
        "unverified_losses",
        "it does not refuse the switch for filtered or skipped rows, including those that arrive later",
    ),
    (
        "unverified_changes",
        "changes to collections and applications during the switch are not detected",
    ),
    ("index_order", "context.index() can go backwards"),
    (
        "kafka_clients",
        "Kafka clients are not redirected, and their producer state and group members stay behind",
    ),
];

/// Returns the checks that the destination omits. `source` is the source's level, if it is known.
pub(super) fn missing_checks(source: Option<Level>) -> impl Iterator<Item = TakeoverFinding> {
    let has_complete_feeds = source >= Some(Feature::VerifiedMigrations.level());
    let missing = MISSING_CHECKS
        .into_iter()
        .filter(move |(code, _)| *code != EXPIRY || !has_complete_feeds);
    missing.map(|(code, effect)| {
        let message = format!("the destination runs release 0.2.0, so {effect}");
        finding(code, Status::Unverified, "", message)
    })
}

/// Reports the rows that a migration has filtered or skipped. Release 0.2.0 has one count for both causes, and counts a
/// copied row that a transform later filters as deleted.
pub(super) fn left_out(migration: &MigrationStatus, excluded: &[String]) -> Vec<TakeoverFinding> {
    let mut findings = Vec::new();
    for record in &migration.tables {
        let (table, count) = (format!("{}.{}", migration.application, record.from), record.left_out);
        let (code, causes): (_, &[&str]) = match record.program {
            Some(_) => ("filtered_rows", &["filtered", "skipped"]),
            None => ("skipped_rows", &["skipped"]),
        };
        let mut message = format!(
            "{} rows and changes of table {table} stay behind: {count}",
            causes.join(" or ")
        );
        if record.program.is_some() && record.deleted > 0 {
            message += &format!(", and up to {} that are counted as deleted", record.deleted);
        } else if count == 0 {
            continue;
        }
        let named = |cause: &&str| finding(code, Status::Warning, &format!("{table}:{cause}"), &message);
        let is_accepted = |loss: &TakeoverFinding| excluded.iter().any(|name| accepts(name, loss));
        let accepted = causes.iter().map(named).find(is_accepted);
        let mut loss = accepted.unwrap_or_else(|| named(&causes[0]));
        loss.count = Some(count);
        if is_accepted(&loss) {
            loss.status = Status::Accepted;
        }
        findings.push(loss);
    }
    findings
}

/// Returns the advice that depends on the state of both clusters.
pub(super) fn findings(inventory: &Inventory) -> Vec<TakeoverFinding> {
    let mut findings = applications(inventory);
    findings.extend(inventory.following().flat_map(|it| omitted_moves(inventory, it)));
    findings.extend(collections(inventory));
    findings.extend(consumers(inventory));
    findings.extend(settings(&inventory.source, &inventory.destination));
    for migration in inventory.following() {
        let name = &migration.application;
        findings.extend(revert_obstacles(inventory, migration).into_iter().map(|reason| {
            let message = format!("the switch cannot be reverted for {name}: {reason}");
            finding(Finding::NO_REVERT, Status::Warning, name, message)
        }));
    }
    findings
}

/// Reports the excluded names that accept none of `findings`.
pub(super) fn unmatched_names(excluded: &[String], findings: &[TakeoverFinding]) -> Vec<TakeoverFinding> {
    let is_accepted = |it: &&TakeoverFinding| it.status == Status::Accepted || it.code == "missing_application";
    let is_unmatched = |name: &&String| !findings.iter().filter(is_accepted).any(|it| accepts(name, it));
    let warning = |name: &String| {
        let message = format!("the excluded name {name:?} matches nothing that currently stays behind");
        finding("unmatched_name", Status::Warning, name, message)
    };
    excluded.iter().filter(is_unmatched).map(warning).collect()
}

fn applications(inventory: &Inventory) -> Vec<TakeoverFinding> {
    let (source, mut findings) = (&inventory.source, Vec::new());
    for (name, theirs) in source.active().filter(|(name, _)| *name != DOCUMENTS) {
        let Some(own) = inventory.destination.active_version(name) else {
            let message = format!(
                "application {name} is not installed at the destination, so its commands fail after the switch"
            );
            findings.push(finding("missing_application", Status::Warning, name, message));
            continue;
        };
        for table in own.manifest.tables.iter().map(|spec| &spec.name) {
            let migrations = inventory.following().filter(|it| it.application == name);
            let is_filled = migrations.flat_map(|it| &it.tables).any(|it| it.to == *table);
            if !is_filled && theirs.manifest.tables.iter().all(|spec| spec.name != *table) {
                let name = format!("{name}.{table}");
                let message = format!(
                    "the source's version has no table {name}, so a revert would leave its rows behind, and any rows \
                     that it already has become visible to clients"
                );
                findings.push(finding("one_way_table", Status::Warning, &name, message));
            }
        }
    }
    for application in source.applications.iter().filter(|it| it.name != TRANSFORM) {
        if let (name, Some(change)) = (&application.name, application.change) {
            let message =
                format!("change {change} of {name} is in progress at the source, and the switch does not copy it");
            findings.push(finding("pending_change", Status::Warning, name, message));
        }
    }
    findings
}

/// Reports the tables whose rows the destination's version would have moved in an upgrade from the source's version.
fn omitted_moves(inventory: &Inventory, migration: &MigrationStatus) -> Vec<TakeoverFinding> {
    let application = &migration.application;
    let versions = [&inventory.source, &inventory.destination].map(|cluster| cluster.active_version(application));
    let [Some(theirs), Some(own)] = versions else {
        return Vec::new();
    };
    let (earlier, later) = (theirs.manifest.version, own.manifest.version);
    let due = own.moves.iter().filter(|one| one.since.unwrap_or(later) > earlier);
    let tables = migration.tables.iter();
    let tables = tables.filter(|table| table.program.is_none() && table.command.is_none());
    let tables = tables.filter(|table| due.clone().any(|one| one.from == table.from));
    let warning = |table: &MigrationTableRecord| {
        let name = format!("{application}.{}", table.from);
        let message = format!(
            "version {later} moves data out of table {name}, but release 0.2.0 does not run moves on copied rows, so \
             that data is lost at the switch. Upgrade the source to version {later} and migrate again, or upgrade the \
             destination to release 0.3.0"
        );
        finding("omitted_moves", Status::Warning, &name, message)
    };
    tables.map(warning).collect()
}

/// Reports the copied collections that the source has dropped, or whose rules differ.
fn collections(inventory: &Inventory) -> Vec<TakeoverFinding> {
    fn find<'c>(cluster: &'c Cluster, name: &str) -> Option<&'c Collection> {
        cluster.collections.iter().find(|collection| collection.name == name)
    }
    let mut findings = Vec::new();
    let migrations = inventory.following().filter(|it| it.application == DOCUMENTS);
    for table in migrations.flat_map(|it| &it.tables) {
        let (from, to, name) = (&table.from, &table.to, format!("{DOCUMENTS}.{}", table.from));
        let Some(own) = find(&inventory.destination, to) else {
            continue;
        };
        let (code, status, message) = match find(&inventory.source, from) {
            None => (
                Finding::DROPPED_COLLECTION,
                Status::Warning,
                format!("collection {from} was dropped at the source, and the destination retains its copy"),
            ),
            // Transformed documents may need different rules from those at the source.
            Some(theirs) if theirs.rules == own.rules || table.program.is_some() => continue,
            Some(_) if inventory.copies_whole(DOCUMENTS) => (
                "collection_rules",
                Status::Change,
                format!("the switch gives collection {to} the source's rules"),
            ),
            Some(_) => (
                "collection_rules",
                Status::Warning,
                format!("the rules of collection {from} differ between the clusters, and are not copied"),
            ),
        };
        findings.push(finding(code, status, &name, message));
    }
    findings
}

fn consumers(inventory: &Inventory) -> Vec<TakeoverFinding> {
    let mut findings = Vec::new();
    for consumer in inventory.consumers.iter().filter(|consumer| consumer.end > 0) {
        let (name, stream, lag) = (&consumer.name, &consumer.stream, consumer.lag);
        if !is_partition(stream) && !inventory.copies_stream(stream) {
            let message = format!(
                "the position of consumer {name} refers to stream {stream}, which stays behind, so the consumer can miss \
                 events at the destination (unread events at the source: {lag})"
            );
            let mut warning = finding("reset_consumer", Status::Warning, stream, message);
            warning.count = Some(lag);
            findings.push(warning);
        }
    }
    findings
}

fn settings(source: &Cluster, destination: &Cluster) -> Vec<TakeoverFinding> {
    let names = source.settings.iter().map(|setting| &setting.name);
    let difference = |name: &String| {
        let value = |cluster: &Cluster| cluster.settings.iter().find(|it| it.name == *name)?.value;
        let values = [value(source), value(destination)];
        if values[0] == values[1] || Setting::named(name) == Some(Setting::RollingSince) {
            return None;
        }
        let [theirs, ours] = values.map(|value| value.map_or("unset".to_owned(), |value| value.to_string()));
        let message =
            format!("setting {name} is {theirs} at the source and {ours} at the destination, and is not copied");
        Some(finding("different_setting", Status::Warning, name, message))
    };
    names.filter_map(difference).collect()
}

/// Returns the reasons why the source cannot replicate a migration's rows back after the takeover.
fn revert_obstacles(inventory: &Inventory, migration: &MigrationStatus) -> Vec<String> {
    let (source, name, mut reasons) = (&inventory.source, &migration.application, Vec::new());
    for table in &migration.tables {
        if table.command.is_some() {
            reasons.push(format!("table {} is imported through a command", table.from));
        } else if table.program.is_some() != table.undo.is_some() {
            reasons.push(format!("the transform of table {} has no inverse", table.from));
        }
    }
    if source.active_version(TRANSFORM).is_none() && migration.tables.iter().any(|table| table.undo.is_some()) {
        reasons.push(format!(
            "the source lacks the application {TRANSFORM}, which runs the inverse"
        ));
    }
    let version = |cluster: &Cluster| Some(cluster.active_version(name)?.manifest.version);
    if let Some((own, theirs)) = version(&inventory.destination).zip(version(source))
        && name != DOCUMENTS
        && own > theirs
    {
        reasons.push(format!("the source must first be upgraded to version {own}"));
    }
    reasons
}
