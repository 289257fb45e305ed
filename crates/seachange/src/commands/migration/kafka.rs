//! The `migrate` commands for a source that is given as `kafka://`.

use client::Admin;
use client::wire::{KafkaMigrationReport, KafkaMigrationRequest, KafkaSwitchRequest, MigrationStatus, Stage};
use environment::Environment;

use super::switch::SwitchArguments;
use super::{StartArguments, control, show};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

const SCHEME: &str = "kafka://";

/// The flags of `migrate start` that apply only to a Kafka cluster.
#[derive(Debug, clap::Args)]
pub struct KafkaFlags {
    /// From Kafka, copy only this topic, or those that match PREFIX*; can be repeated
    #[arg(long = "include-topic", value_name = "TOPIC")]
    pub included_topics: Vec<String>,
    /// From Kafka, copy a topic under another name; can be repeated
    #[arg(long = "rename-topic", value_name = "TOPIC=TOPIC", value_parser = rename)]
    pub renamed_topics: Vec<(String, String)>,
    /// From Kafka, copy the ACLs at the switch
    #[arg(long)]
    pub acls: bool,
    /// With --dry-run, assume that the switch from Kafka will have this flag; can be repeated
    #[arg(long = "map-principal", value_name = "PRINCIPAL=NAME", value_parser = principal, requires = "dry_run")]
    pub principals: Vec<(String, String)>,
    /// Change nothing, and list a file's types and problems, or the topics, configs, groups and ACLs that cannot be copied from Kafka
    #[arg(long)]
    pub dry_run: bool,
}

impl KafkaFlags {
    pub(super) fn are_set(&self) -> bool {
        self.acls || !self.included_topics.is_empty() || !self.renamed_topics.is_empty() || !self.principals.is_empty()
    }
}

fn rename(text: &str) -> Result<(String, String), &'static str> {
    let (from, to) = text.split_once('=').ok_or("expected SOURCE=TARGET")?;
    Ok((from.to_owned(), to.to_owned()))
}

/// Splits at the last equals sign, because a certificate's subject contains others.
pub(super) fn principal(text: &str) -> Result<(String, String), &'static str> {
    let (from, to) = text.rsplit_once('=').ok_or("expected PRINCIPAL=NAME")?;
    Ok((from.to_owned(), to.to_owned()))
}

/// Returns the brokers in `--from`, if it names a Kafka cluster.
pub(super) fn brokers(from: &[String]) -> Option<Vec<String>> {
    let bare = from
        .iter()
        .map(|it| it.trim().trim_start_matches(SCHEME).trim_end_matches('/').to_owned());
    from.first()?.starts_with(SCHEME).then(|| bare.collect())
}

pub(super) async fn start(
    admin: &Admin,
    from: Vec<String>,
    arguments: &StartArguments,
    environment: &Environment,
) -> anyhow::Result<()> {
    let (flags, cluster, mut request) = (&arguments.kafka, &arguments.cluster, KafkaMigrationRequest::default());
    (request.from, request.acls) = (from, flags.acls);
    (request.include, request.exclude) = (flags.included_topics.clone(), arguments.topics.excluded_topics.clone());
    request.principals = flags.principals.iter().cloned().collect();
    request.rename = flags.renamed_topics.iter().cloned().collect();
    (request.records_per_second, request.within_ms) = (arguments.rows_per_second, arguments.time_limit_ms());
    if flags.dry_run {
        let mut report = admin.dry_run_kafka_migration(&request).await?;
        // The dry run is still useful if the members' metrics are unavailable.
        if let Some(needed) = report.source_bytes.filter(|bytes| *bytes > 0)
            && let Ok(health) = admin.health_with_metrics(1).await
        {
            let free = health
                .metrics
                .iter()
                .filter_map(|it| Some((it.name.as_str(), it.disk_free_bytes?)));
            report.warnings.extend(space_warnings(needed as f64, free));
        }
        return print_dry_run(&report, cluster);
    }
    let id = admin.plan_kafka_migration(&request).await?.change;
    let status = control::wait_for_copy(admin, id, cluster, environment).await?;
    show::print(&status, cluster)?;
    if status.stage == Stage::Aborted {
        return Err(CliError::failed(
            "the migration was stopped before all records were copied",
            "Delete the copied topics before you start it again.",
        )
        .into());
    }
    control::check_outcome(&status)?;
    if status.kafka.is_some_and(|kafka| !kafka.problems.is_empty()) {
        let remedy = "The others are being followed. Fix the causes, or repeat the command with --rename-topic or --exclude-topic.";
        return Err(CliError::failed("some topics cannot be copied", remedy).into());
    }
    Ok(())
}

pub(super) async fn switch(admin: &Admin, from: &[String], arguments: SwitchArguments) -> anyhow::Result<()> {
    if arguments.force {
        let remedy = "If the source is lost, run `seachange migrate stop` to open the topics as they are.";
        return Err(CliError::usage("a switch from Kafka cannot be forced", remedy).into());
    }
    let is_named = |it: &MigrationStatus| {
        !it.stage.is_final()
            && it
                .kafka
                .iter()
                .flat_map(|kafka| &kafka.brokers)
                .any(|broker| from.contains(broker))
    };
    let running = admin.list_migrations().await?.migrations.into_iter().find(is_named);
    let id = running
        .ok_or_else(|| {
            CliError::failed(
                "no migration from these brokers is running",
                "`seachange migrate show` lists the migrations.",
            )
        })?
        .id;
    let mut request = KafkaSwitchRequest::default();
    request.accept = arguments.takeover.exclude;
    request.principals = arguments.principals.into_iter().collect();
    if arguments.takeover.dry_run {
        return print_dry_run(&admin.dry_run_kafka_switch(id, &request).await?, &arguments.cluster);
    }
    let report = admin.switch_kafka_migration(id, &request).await?;
    let mut lines = findings(&report);
    lines.push(format!(
        "migration {id} has switched: point the clients at this cluster, and then run `seachange migrate finalize`"
    ));
    arguments.cluster.print(&report, output::joined(&lines))
}

/// Returns the migration from Kafka that has switched, and is not finalized.
pub(super) async fn switched(admin: &Admin) -> anyhow::Result<Option<MigrationStatus>> {
    Ok(admin
        .list_migrations()
        .await?
        .migrations
        .into_iter()
        .find(|it| it.kafka.is_some() && it.stage == Stage::Switched))
}

pub(super) async fn has_open_takeover(admin: &Admin) -> anyhow::Result<bool> {
    Ok(admin
        .takeovers()
        .await?
        .takeovers
        .iter()
        .any(|it| it.stage == Stage::Switched))
}

pub(super) async fn finalize(
    admin: &Admin,
    status: &MigrationStatus,
    is_forced: bool,
    cluster: &ClusterFlags,
) -> anyhow::Result<()> {
    if has_open_takeover(admin).await? {
        let remedy = format!(
            "Finalize the migration first, with `seachange change finalize {}`.",
            status.id
        );
        return Err(CliError::failed("both a takeover and a migration from Kafka can be finalized", remedy).into());
    }

    admin
        .finalize(status.id, is_forced.then(|| "forced".to_owned()))
        .await?;
    show::print(&show::fetch(admin, status.id).await?, cluster)
}

/// Returns a warning for each node whose free bytes are fewer than those that the source stores.
fn space_warnings<'a>(
    needed: f64,
    free: impl Iterator<Item = (&'a str, f64)>,
) -> impl Iterator<Item = (String, String)> {
    free.filter(move |(_, free)| *free < needed).map(move |(node, free)| {
        let [free, needed] = [free, needed].map(client::health::format::bytes);
        let what = format!(
            "the node has {free} free, and the source stores {needed}: enlarge its disk, or use tiered storage"
        );
        (format!("disk:{node}"), what)
    })
}

fn findings(report: &KafkaMigrationReport) -> Vec<String> {
    let kinds = [
        ("waiting", &report.blockers),
        ("not copied", &report.losses),
        ("accepted", &report.accepted),
        ("warning", &report.warnings),
    ];
    let lines = kinds.into_iter().flat_map(|(kind, found)| {
        found
            .iter()
            .map(move |(name, what)| format!("{kind:<10}  {name}  {what}"))
    });
    lines.collect()
}

fn print_dry_run(report: &KafkaMigrationReport, cluster: &ClusterFlags) -> anyhow::Result<()> {
    let describe = |(from, to): (&String, &String)| {
        if from == to {
            format!("copied      topic:{from}")
        } else {
            format!("copied      topic:{from}  as {to}")
        }
    };
    let mut lines: Vec<String> = report.topics.iter().map(describe).chain(findings(report)).collect();
    lines.push(format!(
        "topics: {}, groups: {}, ACLs: {}",
        report.topics.len(),
        report.groups,
        report.acls
    ));
    let size = report
        .source_bytes
        .map(|bytes| client::health::format::bytes(bytes as f64));
    lines.extend(size.map(|size| format!("size at the source: {size}, which each node must store")));
    cluster.print(report, output::joined(&lines))?;
    if !report.blockers.is_empty() {
        return Err(CliError::failed(
            "the switch would have to wait",
            "Resolve the conditions that are listed as waiting.",
        )
        .into());
    }
    if !report.losses.is_empty() {
        return Err(CliError::failed(
            "some data or clients cannot be moved",
            "Fix the causes, or accept each loss with `seachange migrate switch --accept NAME`.",
        )
        .into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_small_disks_are_reported() {
        let free = [("a", 99.0), ("b", 100.0)].into_iter();
        let names = Vec::from_iter(super::space_warnings(100.0, free).map(|(name, _)| name));
        assert_eq!(names, ["disk:a"]);
    }
}
