//! `seachange migrate show`, and the description of a migration that the other subcommands print.

use client::Admin;
use client::wire::{
    Code, KafkaMigrationState, MigrationStatus, MigrationTableRecord, MigrationVerdictState, Stage, TOPICS_APPLICATION,
};

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// Prints one migration, or all of them.
pub(super) async fn run(admin: &Admin, id: Option<u64>, cluster: &ClusterFlags) -> anyhow::Result<()> {
    if let Some(id) = id {
        return print(&fetch(admin, id).await?, cluster);
    }
    let all = admin.list_migrations().await?.migrations;
    if all.is_empty() && !cluster.json {
        return output::line("There are no migrations.");
    }
    for record in all {
        match admin.migration_status(record.id).await {
            Ok(details) => print(&details, cluster)?,
            // The record has been discarded since it was listed.
            Err(error) if error.code() == Code::UnknownChange => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(super) async fn fetch(admin: &Admin, id: u64) -> anyhow::Result<MigrationStatus> {
    admin.migration_status(id).await.map_err(|error| match error.code() {
        Code::UnknownChange => {
            let remedy = "`seachange migrate show` lists them.";
            CliError::failed(format!("there is no migration {id}"), remedy).into()
        }
        _ => error.into(),
    })
}

pub(super) fn is_stuck(details: &MigrationStatus) -> bool {
    details.tables.iter().any(|table| table.stuck.is_some())
}

/// Returns the result of the verification, or `None` for a migration that is not verified.
pub(super) fn verdict(details: &MigrationStatus) -> Option<MigrationVerdictState> {
    details.verdict.as_ref().map(|verdict| verdict.state)
}

pub(super) fn print(details: &MigrationStatus, cluster: &ClusterFlags) -> anyhow::Result<()> {
    if cluster.json {
        return output::json(details);
    }
    lines(details).iter().try_for_each(output::line)
}

fn state(details: &MigrationStatus) -> &'static str {
    match details.stage {
        Stage::Preparing | Stage::Ready if is_stuck(details) => "BLOCKED by a row that cannot be imported",
        Stage::Preparing if details.paused => "paused",
        Stage::Preparing => "copying",
        Stage::Ready if details.paused => "paused; changes are pending at the source",
        Stage::Ready if details.trouble.is_some() => "BLOCKED; changes are pending at the source",
        Stage::Ready => match verdict(details) {
            Some(MigrationVerdictState::Pending) => "following changes; comparing with the source",
            Some(MigrationVerdictState::Different) => "following changes; DIFFERS from the source",
            _ => "all rows are copied; following changes",
        },
        Stage::Finalized => "done",
        Stage::Aborted => "stopped",
        Stage::Switched | Stage::Reverted => details.stage.name(),
    }
}

fn kafka_lines(details: &MigrationStatus, kafka: &KafkaMigrationState) -> Vec<String> {
    let is_following = details.stage == Stage::Ready && !details.paused && details.trouble.is_none();
    let state = if is_following {
        format!("following, {} s behind", kafka.lag_seconds)
    } else {
        state(details).to_owned()
    };
    let records = output::grouped(details.streams.iter().map(|stream| stream.taken).sum());
    let mut lines = vec![
        format!(
            "migration {}: topics from kafka://{}, {state}",
            details.id,
            kafka.brokers.join(",")
        ),
        format!(
            "  topics: {}, verified: {}, records and markers: {records}",
            kafka.topics, kafka.verified_topics
        ),
    ];
    if details.resynchronizations > 0 {
        lines.push(format!(
            "  topics that were copied again after a missed tombstone: {}. If that recurs, raise the rate, or \
             delete.retention.ms at the source",
            details.resynchronizations
        ));
    }
    let problems = kafka
        .problems
        .iter()
        .map(|(topic, what)| format!("NOT COPIED  topic:{topic}  {what}"));
    let skipped = kafka
        .skipped
        .iter()
        .map(|(topic, what)| format!("SKIPPED     topic:{topic}  {what}"));
    let groups = kafka
        .late_groups
        .iter()
        .map(|(group, what)| format!("NOT MOVED   group:{group}  {what}"));
    lines.extend(
        details
            .trouble
            .clone()
            .into_iter()
            .chain(problems)
            .chain(groups)
            .chain(skipped)
            .map(|text| format!("  {}", output::one_line(&text))),
    );
    lines
}

fn lines(details: &MigrationStatus) -> Vec<String> {
    if let Some(kafka) = &details.kafka {
        return kafka_lines(details, kafka);
    }
    let from = if details.from.is_empty() && details.application == TOPICS_APPLICATION {
        "a Kafka cluster".to_owned()
    } else if details.from.is_empty() {
        "uploaded rows".to_owned()
    } else {
        format!("cluster {} ({})", details.cluster, details.from.join(", "))
    };
    let (id, application) = (details.id, &details.application);
    let mut lines = vec![format!("migration {id}: {application} from {from}, {}", state(details))];
    lines.extend(
        details
            .trouble
            .iter()
            .map(|text| format!("  {}", output::one_line(text))),
    );
    for (position, table) in details.tables.iter().enumerate() {
        lines.push(describe_table(details, position, table));
        let stuck = table.stuck.iter().map(|reason| output::one_line(reason));
        lines.extend(stuck.map(|reason| format!("    blocked by a row that cannot be imported: {reason}")));
    }
    for stream in &details.streams {
        lines.push(format!("  {}: {} events", stream.name, output::grouped(stream.taken)));
    }
    // A move that takes fields out of a table implies another one for the remaining fields.
    for one in details.mapping.moves.iter().filter(|one| one.from != one.to) {
        lines.push(format!("  moves rows from {} to {}", one.from, one.to));
    }
    for target in details.targets.iter().filter(|target| target.target_only > 0) {
        let (table, count) = (&target.table, output::grouped(target.target_only));
        lines.push(format!(
            "  rows of {table} that exist only in this cluster, and are left alone: {count}"
        ));
    }
    if details.resynchronizations > 0 {
        lines.push(format!("  resynchronizations: {}", details.resynchronizations));
    }
    lines.extend(describe_verdict(details));
    lines
}

fn describe_table(details: &MigrationStatus, position: usize, table: &MigrationTableRecord) -> String {
    let name = match table.to.as_str() {
        "" => format!("{} (for lookups)", table.from),
        to if to == table.from => to.to_owned(),
        to => format!("{} to {to}", table.from),
    };
    let mut counts = vec![("written", table.written), ("deleted", table.deleted)];
    match details.sources.get(position) {
        Some(source) => counts.extend([
            ("transformed", source.transformed),
            ("filtered", source.filtered),
            ("skipped", source.skipped),
            ("retried", source.retried),
        ]),
        None => counts.push(("skipped", table.left_out)),
    }
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    let counts: String = counts
        .map(|(what, count)| format!(", {} {what}", output::grouped(*count)))
        .collect();
    // Uploaded rows have no source index.
    let reached = table.reached.filter(|reached| *reached > 0);
    let reached = reached.map(|index| format!(", as of source entry {index}"));
    let read = output::grouped(table.read);
    format!("  {name}: {read} read{counts}{}", reached.unwrap_or_default())
}

fn describe_verdict(details: &MigrationStatus) -> Option<String> {
    let Some(verdict) = &details.verdict else {
        let has_source_rows = !details.from.is_empty() && !details.tables.is_empty();
        let cause = match details.reverse_since {
            Some(_) => "it reverses a migration that was not verified",
            None => "a cluster was below level 3 when it started",
        };
        let remedy = if details.follow && !details.stage.is_final() {
            "; when both clusters are at level 3, you can stop it and start a new one with --overwrite"
        } else {
            ""
        };
        return has_source_rows.then(|| format!("  not verified: {cause}{remedy}"));
    };
    let index = verdict.index.unwrap_or_default();
    Some(match verdict.state {
        MigrationVerdictState::Equal => format!("  verified: the digests match as of source entry {index}"),
        MigrationVerdictState::Different => {
            let tables = verdict.tables.join(", ");
            format!("  the digests DIFFER as of source entry {index}: {tables}")
        }
        _ if details.stage.is_final() => "  not verified".to_owned(),
        _ if details.stage == Stage::Ready => {
            "  not verified yet; the source may be computing digests, or recomputing expiry times".to_owned()
        }
        _ => "  not verified yet".to_owned(),
    })
}
