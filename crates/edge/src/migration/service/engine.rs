//! The source of a migration, and the choice between the two engines.

use client::Admin;
use client::wire::InternalCommands;
use client::wire::{Code, MigrationPlan, MoveSpec};
use machine::MigrationHistory;
use machine::change::pending_migrations;
use machine::migration::model::mapping::Mapping;
use machine::{Catalog, Feature, MigrationTable, Shape, Version};

use super::mapping::SourceLayout;
use crate::codes::{self, ApiError};
use crate::migration::remote::{cluster_id, other_cluster, remote_error};
use crate::service::Api;

/// The method by which a migration copies rows.
#[derive(Debug, Clone, Copy)]
pub(super) enum Engine {
    /// Table feeds, because one of the clusters is below level 3.
    Feed {
        /// The cluster that is below that level, for messages.
        older: &'static str,
    },
    /// The source's journal, with verification.
    Journal { history: u64 },
}

impl Engine {
    pub(super) fn is_feed(self) -> bool {
        matches!(self, Engine::Feed { .. })
    }
}

/// An application in the source cluster.
pub(super) struct Source {
    pub(super) admin: Admin,
    pub(super) application: String,
    pub(super) engine: Engine,
    pub(super) layout: SourceLayout,
    /// The names of the tables, in the manifest's order.
    pub(super) tables: Vec<String>,
}

/// Returns the error for a plan that is refused before it reaches the log.
pub(super) fn refusal(reason: impl AsRef<str>) -> ApiError {
    codes::from_rejection("migration_invalid", reason.as_ref())
}

/// Returns the name of an option in the request that only the journal engine supports.
pub(super) fn journal_option(requested: &MigrationPlan) -> Option<&'static str> {
    let options = [
        (!requested.mapping.is_empty(), "a filter, map, lookup or --history"),
        (requested.concurrency.is_some(), "--concurrency"),
        (requested.page_size.is_some(), "--page-size"),
        (requested.accept_restored_source, "--accept-restored-source"),
    ];
    options.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
}

impl Source {
    /// Reads the application's tables from the cluster at `addresses`, and chooses the engine.
    pub(super) async fn fetch(api: &Api, addresses: &[String], application: &str) -> Result<Source, ApiError> {
        let admin = other_cluster(api, addresses)?;
        let status = admin.status().await.map_err(remote_error)?;
        let required = Feature::Takeovers.level().0;
        // A cluster that has just been founded reports level 0.
        if (1..required).contains(&status.level) {
            return Err(refusal(format!(
                "the source cluster is at level {}, and a migration requires level {required}: upgrade its nodes to \
                 release 0.2.0 or later, and raise its level (seachange level raise)",
                status.level
            )));
        }
        let list = admin.tables(application).await.map_err(remote_error)?;
        let engine = choose_engine(&api.fresh_catalog().await?.1, &admin).await?;
        let shapes = list.tables.iter().map(|table| (table.name.clone(), Shape(table.shape)));
        let layout = SourceLayout {
            cluster: cluster_id(&status.cluster)?,
            version: Version(list.version),
            tables: shapes.collect(),
        };
        Ok(Source {
            admin,
            application: application.to_owned(),
            engine,
            layout,
            tables: list.tables.into_iter().map(|table| table.name).collect(),
        })
    }

    /// Rejects a request that the feed engine would ignore in part, or whose source has outdated rows. Apply repeats
    /// some of these checks, but only after the collections have been created.
    pub(super) fn check_request(&self, catalog: &Catalog, requested: &MigrationPlan) -> Result<(), ApiError> {
        let (service, cluster) = (&catalog.cluster.service, self.layout.cluster);
        let is_successor = service.successor().is_some_and(|fence| fence.to == cluster);
        if service.predecessors.contains(&cluster) && !is_successor && !requested.overwrite {
            return Err(refusal(
                "this cluster has taken over from the source cluster, so the migration would replace newer rows with \
                 older ones: if that is intended, use --overwrite",
            ));
        }
        match (self.engine, journal_option(requested)) {
            (Engine::Feed { older }, Some(option)) => Err(refusal(format!(
                "{option} requires level 3 in both clusters, and {older} is below it: upgrade that cluster and raise \
                 its level, or omit the option"
            ))),
            (Engine::Journal { history }, _) if !requested.accept_restored_source && cluster != catalog.cluster.id => {
                let origin = catalog.origin_of(&self.application, cluster, &requested.from);
                if origin.is_some_and(|(_, origin)| (origin.cluster, origin.history) != (cluster, history)) {
                    return Err(refusal(
                        "the source has been restored, recovered or replaced since rows were copied from it, so the \
                         copied rows that it now lacks would be deleted here: to confirm, use --accept-restored-source",
                    ));
                }
                Ok(())
            }
            (Engine::Feed { .. } | Engine::Journal { .. }, _) => Ok(()),
        }
    }

    /// Rejects a migration between layouts that differ by a step, or that may come to do so.
    async fn reject_steps(&self, catalog: &Catalog) -> Result<(), ApiError> {
        let (name, theirs) = (&self.application, self.layout.version.0);
        let source = self.admin.internal_commands(name).await.map_err(remote_error)?;
        if source.has_open_steps || catalog.has_open_steps(name) {
            return Err(refusal(format!(
                "{name} has an open step or conversion in one of the clusters: finalize or revert it first"
            )));
        }
        let Some(own) = catalog.active_version(name).map(|it| it.manifest.version) else {
            return Ok(());
        };
        if let Some(reason) = history_obstacle(catalog.history_of(name, own), own, &source, theirs) {
            return Err(refusal(format!(
                "rows of {name} cannot be copied between versions {theirs} and {own}: {reason}. Run the same version in both clusters, \
                 and upgrade in place before or after the copy"
            )));
        }
        let applied = catalog.applied_steps(name, own);
        let only_here = applied
            .iter()
            .find(|(step, since)| since.0 > theirs && !source.applied_steps.contains_key(*step));
        let only_there = source
            .applied_steps
            .iter()
            .find(|(step, since)| **since > own.0 && !applied.contains_key(*step));
        match only_here.map(|it| it.0).or(only_there.map(|it| it.0)) {
            Some(step) => Err(refusal(format!(
                "versions {theirs} and {own} of {name} differ by the step {step}, which a migration cannot run: run the same version \
                 in both clusters, and upgrade in place before or after the migration"
            ))),
            None => Ok(()),
        }
    }

    /// Returns a mapping with the moves from the source's version to this cluster's. Fails if they cannot run.
    pub(super) async fn moves(&self, catalog: &Catalog) -> Result<Mapping, ApiError> {
        let (application, version) = (&self.application, self.layout.version);
        self.reject_steps(catalog).await?;
        let moves = Mapping::between(catalog, application, version, &self.layout.tables).map_err(refusal)?;
        let local = catalog.active_version(application).map(|local| local.manifest.version);
        let is_unchecked = moves.moves.is_empty() && !catalog.is_builtin_documents(application);
        let Some(local) = local.filter(|local| is_unchecked && *local < version) else {
            return Ok(moves);
        };
        // This cluster does not know the moves of a later version that it has never had.
        let info = self.admin.app(application).await.map_err(remote_error)?;
        let active = info.versions.iter().filter(|one| one.manifest.version == version.0);
        let is_due = |one: &&MoveSpec| one.since.unwrap_or(version.0) > local.0;
        match active.flat_map(|one| &one.moves).find(is_due) {
            Some(one) => Err(refusal(format!(
                "version {version} of {application} at the source has moved rows from table {} to table {}, which \
                 version {local} in this cluster would not find: upgrade the application in this cluster first",
                one.from, one.to
            ))),
            None => Ok(moves),
        }
    }

    /// Rejects a plan for the feed engine that would copy rows without the moves that they need. A table with a program
    /// or a command is exempt, because the user then determines the rows' layout.
    pub(super) fn reject_moves(&self, tables: &[MigrationTable], moves: &Mapping) -> Result<(), ApiError> {
        let needs_move = |table: &&MigrationTable| {
            table.program.is_empty() && table.command.is_empty() && moves.consumes(&table.from)
        };
        match (self.engine, tables.iter().find(needs_move)) {
            (Engine::Feed { older }, Some(table)) => Err(refusal(format!(
                "the clusters run versions of {} with a move of table {}, which a migration can run only if both are \
                 at level 3, and {older} is below it: raise its level, or run the same version in both clusters",
                self.application, table.from
            ))),
            (Engine::Journal { .. }, _) | (_, None) => Ok(()),
        }
    }
}

async fn choose_engine(catalog: &Catalog, source: &Admin) -> Result<Engine, ApiError> {
    if !catalog.has(Feature::VerifiedMigrations) {
        return Ok(Engine::Feed { older: "this cluster" });
    }
    match source.journals().await {
        Ok(list) if list.enabled => Ok(Engine::Journal { history: list.history }),
        // Release 0.2.0 does not have the route.
        Err(error) if error.code() != Code::NotFound => Err(remote_error(error)),
        Ok(_) | Err(_) => Ok(Engine::Feed {
            older: "the source cluster",
        }),
    }
}

/// Describes a difference between this cluster's history and the source's, unless one only adds migrations of single rows.
fn history_obstacle(own: &MigrationHistory, local: Version, source: &InternalCommands, version: u32) -> Option<String> {
    let migrations = source.migrations.get(&version).map_or(&[][..], Vec::as_slice);
    let theirs = crate::apps::history::read_declared(source.baselines.get(&version), migrations).unwrap_or_default();
    for (history, other) in [(own, Version(version)), (&theirs, local)] {
        if let Some(moved) = history.baseline.version.filter(|it| *it > other) {
            return Some(format!("a baseline includes a move of version {moved}"));
        }
    }
    let Ok(missing) = pending_migrations(&theirs, own).or_else(|_| pending_migrations(own, &theirs)) else {
        return Some("neither history of migrations continues the other".to_owned());
    };
    let other = missing.into_iter().find(|it| !it.converts_only_rows())?;
    Some(format!(
        "they differ by {}, which converts more than single rows",
        other.name
    ))
}
