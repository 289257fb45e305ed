//! `seachange migrate start`: plans a migration, and waits for its initial copy.

use client::Admin;
use client::wire::{MappingSpec, MigrationEngine, MigrationPlan, MigrationStatus, MigrationTableSpec, Stage};
use environment::Environment;
use machine::DOCUMENTS;

use super::remote::Remote;
use super::source::{self, Source};
use super::{StartArguments, collections, compat, control, estimate, kafka, request_keys, show};
use crate::cli::connection::bare_address;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::waiter::Waiter;
use crate::commands::apps::package::install_transform;

impl StartArguments {
    pub(super) fn time_limit_ms(&self) -> Option<u64> {
        self.time_limit.map(|seconds| seconds.saturating_mul(1000))
    }

    /// Returns the name of a flag that is set, and applies only to the rows of another cluster.
    fn cluster_flag(&self, mapping: &MappingSpec) -> Option<&'static str> {
        let flags = [
            (self.estimate, "--estimate"),
            (self.remote.from_token_file.is_some(), "--from-token-file"),
            (!mapping.is_empty(), "--filter, --map, --lookup or --history"),
            (self.concurrency.is_some(), "--concurrency"),
            (self.page_size.is_some(), "--page-size"),
            (self.overwrite, "--overwrite"),
            (self.accept_restored_source, "--accept-restored-source"),
            (self.topics.enabled, "--topics"),
        ];
        flags.into_iter().find_map(|(is_set, flag)| is_set.then_some(flag))
    }

    fn check_kafka_flags(&self, mapping: &MappingSpec) -> Result<(), CliError> {
        self.import.check(None)?;
        let names_rows =
            !self.app.is_empty() || !self.tables.is_empty() || self.transform.is_some() || self.key.is_some();
        let flag = names_rows
            .then_some("--app, --table, --key or --transform")
            .or(self.cluster_flag(mapping).filter(|flag| *flag != "--topics"));
        flag.map_or(Ok(()), |flag| {
            Err(CliError::usage(
                format!("{flag} does not apply to a Kafka cluster"),
                "Omit the flag.",
            ))
        })
    }

    /// Rejects flags that do not apply to the kind of source. `None` stands for a cluster.
    fn check_flags(&self, source: Option<&Source>, mapping: &MappingSpec) -> Result<(), CliError> {
        self.import.check(source)?;
        if self.kafka.dry_run && !matches!(source, Some(Source::File(_))) {
            return Err(CliError::usage(
                "--dry-run requires a file or --from kafka://HOST:PORT",
                "Omit the flag.",
            ));
        }
        if self.kafka.are_set() {
            return Err(CliError::usage(
                "--acls, --include-topic, --map-principal and --rename-topic require --from kafka://HOST:PORT",
                "Omit the flag.",
            ));
        }
        if !self.topics.enabled && self.app.is_empty() {
            return Err(CliError::usage(
                "--app is required",
                "Specify the application, or --topics.",
            ));
        }
        if !self.topics.enabled && !self.topics.excluded_topics.is_empty() {
            return Err(CliError::usage("--exclude-topic requires --topics", "Add that flag."));
        }
        if source.is_some() && self.transform.is_some() && self.tables.is_empty() {
            let what = "--transform requires --table if --from names a file or etcd";
            return Err(CliError::usage(what, "Specify the table."));
        }
        if self.app.is_empty() && (self.transform.is_some() || !self.tables.is_empty() || !mapping.is_empty()) {
            let what = "tables, transforms, filters and maps apply only to an application";
            return Err(CliError::usage(what, "Specify it with --app."));
        }
        if self.estimate && self.topics.enabled {
            return Err(CliError::usage(
                "--estimate does not count Kafka records",
                "Omit --topics.",
            ));
        }
        let (flag, kind) = match self.cluster_flag(mapping) {
            Some(flag) if source.is_some() => (flag, "a cluster"),
            _ if self.etcd.are_set() && !matches!(source, Some(Source::Etcd { .. })) => {
                ("--etcd-ca or --etcd-certificate", "etcd")
            }
            _ => return Ok(()),
        };
        let what = format!("{flag} applies only if --from names {kind}");
        Err(CliError::usage(what, "Omit the flag."))
    }

    pub(super) async fn run(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let source = Source::of(&self.from);
        let mapping = self.mapping.spec().map_err(|what| CliError::usage(what, ""))?;
        if let Some(brokers) = kafka::brokers(&self.from) {
            self.check_kafka_flags(&mapping)?;
            return kafka::start(&admin, brokers, &self, &environment).await;
        }
        self.check_flags(source.as_ref(), &mapping)?;
        if self.estimate {
            let source_cluster = remote.estimated_cluster(&self.cluster.at, &self.from).await?;
            return estimate::run(&source_cluster, &self).await;
        }
        if let Some(name) = self.from.iter().find(|one| source.is_none() && !one.contains(':')) {
            let remedy = "Specify another cluster as HOST:PORT, and etcd as etcd://HOST:PORT/PREFIX.";
            return Err(CliError::failed(format!("there is no file {name}"), remedy).into());
        }
        if self.kafka.dry_run
            && let Some(source) = source
        {
            return source::run(source, &self, &admin, remote).await;
        }
        // Earlier versions of documents are selected and renamed with jq programs.
        let copies_history =
            mapping.history || (self.app == DOCUMENTS && self.tables.iter().any(|name| name == "history"));
        if self.transform.is_some() || mapping.has_programs() || copies_history {
            install_transform(&admin).await?;
        }
        if (self.reverse_transform.is_some() || mapping.has_reverse_programs()) && source.is_none() {
            install_transform(&remote.cluster_at(&admin, &self.from).await?).await?;
        }
        if let Some(source) = source {
            source::run(source, &self, &admin, remote).await?;
            let (accepted, check) = ("the rows were imported".to_owned(), "seachange migrate show".to_owned());
            let waiter = Waiter::start(&admin, &environment, accepted, check).await;
            return match waiter.read(|| admin.list_migrations()).await?.migrations.last() {
                Some(last) => show::print(&waiter.read(|| admin.migration_status(last.id)).await?, &self.cluster),
                None => Ok(()),
            };
        }
        let mut planned = Vec::new();
        if !self.app.is_empty() || !self.topics.enabled {
            let id = self.plan(&admin, mapping, &environment).await?;
            warn_if_unverified(&control::status_of(&admin, id, &environment).await?);
            planned.push(id);
        }
        if self.topics.enabled {
            planned.push(self.topics.plan(&admin, &self).await?);
        }
        for id in planned {
            warn_if_addresses_ignored(&control::status_of(&admin, id, &environment).await?, &self.from);
            let details = control::wait_for_copy(&admin, id, &self.cluster, &environment).await?;
            show::print(&details, &self.cluster)?;
            if details.stage == Stage::Aborted {
                control::notify_source(&admin, &details, remote, &environment).await?;
            }
            control::check_outcome(&details)?;
            request_keys::warn_after_copy(&details, remote.cluster_at(&admin, &self.from), &environment).await;
        }
        Ok(())
    }

    /// Plans the migration of the application, and returns its id.
    async fn plan(&self, admin: &Admin, mapping: MappingSpec, environment: &Environment) -> anyhow::Result<u64> {
        let table = |name: &String| {
            let (from, to) = name.split_once('=').unwrap_or((name, name));
            MigrationTableSpec {
                from: from.to_owned(),
                to: Some(to.to_owned()),
                program: self.transform.clone(),
                undo: self.reverse_transform.clone(),
                command: self.as_command.clone(),
            }
        };
        let from = self.from.iter().map(|one| bare_address(one)).collect();
        let mut request = MigrationPlan::new(from, &self.app);
        request.tables = self.tables.iter().map(table).collect();
        request.follow = self.follow;
        request.events = self.no_events.then_some(false);
        request.rows_per_second = self.rows_per_second;
        request.within_ms = self.time_limit_ms();
        if self.tables.is_empty() {
            request.program.clone_from(&self.transform);
            request.undo.clone_from(&self.reverse_transform);
        }
        request.mapping = mapping;
        (request.concurrency, request.page_size) = (self.concurrency, self.page_size);
        (request.overwrite, request.accept_restored_source) = (self.overwrite, self.accept_restored_source);
        let send = || admin.start_migration(&request);
        let result = if self.app == DOCUMENTS {
            collections::retry_after_change(admin, environment, send).await
        } else {
            send().await
        };
        match result {
            Ok(planned) => Ok(planned.change),
            Err(error) if compat::rejects_newer_field(&error) => {
                let what = "the cluster in --at runs a release that does not support one of these flags";
                let remedy = "Upgrade it to release 0.3.0, or use only the flags that its release has.";
                Err(CliError::failed(what, remedy).with_code(error.code().name()).into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Warns if a migration that was already running uses none of the addresses in `--from`.
fn warn_if_addresses_ignored(planned: &MigrationStatus, from: &[String]) {
    let (id, recorded) = (planned.id, &planned.from);
    if !from.iter().any(|one| recorded.contains(&bare_address(one))) {
        output::progress(format!(
            "warning: migration {id} still reads from {}, because changing its addresses requires level 5. Raise this \
             cluster's level and repeat the command, or stop the migration and start a new one.",
            recorded.join(",")
        ));
    }
}

/// Warns if a migration lacks the checks that require level 3 in both clusters.
fn warn_if_unverified(planned: &MigrationStatus) {
    if planned.engine != Some(MigrationEngine::Journal) {
        output::progress(
            "warning: one of the clusters is below level 3, so this migration does not verify its copy, replaces rows \
             that the target wrote, and does not run the moves of a later application version.",
        );
    }
}
