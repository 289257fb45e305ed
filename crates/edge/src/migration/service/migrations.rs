//! Planning of a migration.

use client::Admin;
use client::wire::{MigrationPlan, MigrationTableSpec, Planned};
use machine::limits::MANIFEST_ITEMS_MAX;
use machine::migration::model::mapping::Mapping;
use machine::migration::model::replication::{Replicate, ReplicationOptions};
use machine::{Body, Catalog, ChangeId, ClusterId, MigrationTable, PlanMigration, TimeMs};

use super::engine::{Engine, Source, journal_option, refusal};
use super::resumption::{self, Reverse};
use super::tables;
use crate::apps::programs;
use crate::codes::ApiError;
use crate::http::check_numbers;
use crate::migration::remote::{announce, remote_error, update_source};
use crate::routing::forward::Forward;
use crate::service::{Api, Call, Encoded, Operation, RequestContext, Written};

/// The default rate limit, in rows per second. It is high enough to be effectively unlimited.
const RATE_DEFAULT: u64 = 1_000_000;

impl Operation for MigrationPlan {
    fn encode(&self) -> Result<Encoded, ApiError> {
        Encoded::json("/v1/migrations".to_owned(), self, "a migration")
    }
}

/// Plans a migration, or returns the running one that has the same source, tables and mapping.
pub(crate) async fn plan_migration(
    api: &Api,
    context: &RequestContext,
    call: Call<MigrationPlan>,
) -> Result<Written<Planned>, ApiError> {
    let (requested, request) = (call.input, call.request);
    validate(api, &requested).await?;
    if requested.from.is_empty() {
        return plan_import(api, request, &requested).await;
    }
    let source = Source::fetch(api, &requested.from, &requested.application).await?;
    source.check_request(&api.cluster.catalog(), &requested)?;
    if api.cluster.catalog().cluster.service.successor().is_none() {
        return plan_copy(api, context, request, requested, source).await;
    }
    let catalog = api.fresh_catalog().await?.1;
    match resumption::find(&catalog, &source, &requested).await? {
        Some(Reverse::Running(change)) => repeat(api, request, &catalog, change, &source, &requested).await,
        Some(Reverse::Stopped(entry)) => {
            announce(api, &source.admin, source.layout.cluster).await?;
            api.propose_plan(request, Body::Replicate(*entry)).await
        }
        None => plan_copy(api, context, request, requested, source).await,
    }
}

async fn plan_copy(
    api: &Api,
    context: &RequestContext,
    request: Forward,
    requested: MigrationPlan,
    source: Source,
) -> Result<Written<Planned>, ApiError> {
    let events = requested
        .events
        .unwrap_or(requested.follow && requested.tables.is_empty());
    let mut streams = if events {
        streams_of(&source.admin, &requested.application).await?
    } else {
        Vec::new()
    };
    // If the version changes from here on, the first page is checked against the mapping.
    let local_version = (api.cluster.catalog().active_version(&requested.application)).map(|it| it.manifest.version);
    let (tables, mapping) = tables::select(api, context, &source, &requested).await?;
    let whole = events && requested.tables.iter().all(|table| table.command.is_none());
    if requested.follow && whole {
        add_implicit_streams(api, &requested.application, &mut streams);
    }
    let plan = PlanMigration {
        cluster: source.layout.cluster,
        streams,
        follow: requested.follow,
        whole,
        ..plan_of(api, &requested, tables)
    };
    let catalog = api.fresh_catalog().await?.1;
    if let Some(change) = find_existing(&catalog, &plan, &mapping) {
        return repeat(api, request, &catalog, change, &source, &requested).await;
    }
    if requested.follow {
        announce(api, &source.admin, plan.cluster).await?;
    }
    let body = match source.engine {
        Engine::Feed { .. } => Body::PlanMigration(plan),
        Engine::Journal { history } => {
            let options = ReplicationOptions {
                overwrite: requested.overwrite,
                accept_restored_source: requested.accept_restored_source,
                source_history: history,
                concurrency: requested.concurrency.unwrap_or_default(),
                page_size: requested.page_size.unwrap_or_default(),
                mirrors_source: false,
                source_version: Some(source.layout.version),
                source_shapes: source.layout.tables,
                local_version,
            };
            Body::Replicate(Replicate::Plan { plan, options, mapping })
        }
    };
    api.propose_plan(request, body).await
}

/// Responds to a request for a migration that is already running.
async fn repeat(
    api: &Api,
    request: Forward,
    catalog: &Catalog,
    change: ChangeId,
    source: &Source,
    requested: &MigrationPlan,
) -> Result<Written<Planned>, ApiError> {
    if let Some(response) = update_source(api, &request, source.layout.cluster, &requested.from).await? {
        return Ok(Written::Forwarded(response));
    }
    let planned = Planned { change: change.0 };
    match confirmation(catalog, change, source.engine, requested) {
        Some(body) => api.commit(request, body, false, |_| planned).await,
        None => Ok(Written::Unchanged(planned)),
    }
}

/// Plans a migration of tables that the source has gained since the running migration `parent` was planned. It has the
/// parent's source, engine and options, and copies the rows unchanged.
pub(crate) async fn plan_additional(
    api: &Api,
    context: &RequestContext,
    catalog: &Catalog,
    parent: ChangeId,
    names: Vec<String>,
) -> Result<ChangeId, ApiError> {
    let Some((.., migration)) = catalog.migrations().find(|(id, ..)| *id == parent) else {
        return Err(refusal(format!("migration {parent} has ended")));
    };
    let parent_plan = &migration.plan;
    let source = Source::fetch(api, &parent_plan.from, &parent_plan.application).await?;
    let plan = PlanMigration {
        tables: names.iter().map(|name| tables::unchanged(name)).collect(),
        streams: Vec::new(),
        since: None,
        follow: true,
        whole: false,
        deadline: None,
        ..parent_plan.clone()
    };
    for table in &plan.tables {
        tables::require_collection(api, context, &source, table).await?;
    }
    let call = context.call(request_for(&plan))?;
    let body = match (catalog.replications.get(&parent), source.engine) {
        (Some(replication), Engine::Journal { history }) => {
            let options = ReplicationOptions {
                // The source of a reverse migration is serving, so its rows are the newer ones.
                overwrite: replication.options.overwrite || parent_plan.since.is_some(),
                source_history: history,
                mirrors_source: false,
                source_version: Some(source.layout.version),
                source_shapes: source.layout.tables,
                local_version: None,
                ..replication.options.clone()
            };
            let mapping = replication.mapping.for_new_tables(plan.tables.len());
            Body::Replicate(Replicate::Plan { plan, options, mapping })
        }
        (None, _) | (_, Engine::Feed { .. }) => Body::PlanMigration(plan),
    };
    let planned = api.propose_plan(call.request, body).await?.into_result().await?;
    Ok(ChangeId(planned.change))
}

/// Returns the request that is equivalent to a plan of unchanged tables.
fn request_for(plan: &PlanMigration) -> MigrationPlan {
    let table = |table: &MigrationTable| MigrationTableSpec {
        from: table.from.clone(),
        to: None,
        program: None,
        undo: None,
        command: None,
    };
    let mut request = MigrationPlan::new(plan.from.clone(), &plan.application);
    request.tables = plan.tables.iter().map(table).collect();
    request.follow = plan.follow;
    request.events = Some(false);
    request.rows_per_second = Some(plan.rate);
    request
}

/// Checks what does not depend on the source, so that an invalid request creates no collections.
async fn validate(api: &Api, requested: &MigrationPlan) -> Result<(), ApiError> {
    let (concurrency, page_size) = (requested.concurrency, requested.page_size);
    check_numbers([requested.rows_per_second, requested.within_ms, concurrency, page_size])?;
    let problem = if concurrency == Some(0) || page_size == Some(0) {
        Some("`concurrency` and `page_size` must be at least 1")
    } else if requested.undo.is_some() && requested.program.is_none() {
        Some("`undo` requires `program`")
    } else if requested.program.is_some() && !requested.tables.is_empty() {
        Some("`program` applies to all tables, so omit `tables`, or specify a program for each of them")
    } else {
        None
    };
    if let Some(problem) = problem {
        return Err(ApiError::malformed(format!("{problem}; the request had no effect")));
    }
    let mut all: Vec<&String> = requested.mapping.programs().collect();
    all.extend(requested.program.iter().chain(&requested.undo));
    for table in &requested.tables {
        all.extend(table.program.iter().chain(&table.undo));
    }
    all.sort();
    all.dedup();
    for program in all {
        programs::require_program(api, program).await?;
    }
    Ok(())
}

/// Returns the plan that copies `tables` once, without streams, and without a source cluster's id.
fn plan_of(api: &Api, requested: &MigrationPlan, tables: Vec<MigrationTable>) -> PlanMigration {
    // The deadline is in log time, which stays consistent across leader changes.
    let deadline = |within: u64| TimeMs(api.now().log.0.saturating_add(within));
    PlanMigration {
        application: requested.application.clone(),
        from: requested.from.clone(),
        cluster: ClusterId(0),
        tables,
        streams: Vec::new(),
        since: None,
        follow: false,
        whole: false,
        rate: requested.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: requested.within_ms.map(deadline),
    }
}

/// Returns a running migration with the same source, tables and mapping, so that a repeated request is idempotent.
fn find_existing(catalog: &Catalog, plan: &PlanMigration, mapping: &Mapping) -> Option<ChangeId> {
    catalog.migrations_from(plan.cluster).find_map(|(id, _, migration)| {
        let running = &migration.plan;
        let has_mapping = match catalog.replications.get(&id) {
            Some(replication) => replication.mapping == *mapping,
            None => *mapping == Mapping::default(),
        };
        let is_same = (&running.application, running.follow) == (&plan.application, plan.follow);
        (is_same && running.tables == plan.tables && has_mapping).then_some(id)
    })
}

/// Returns the entry that applies a repeated request's confirmations to the running migration, if it lacks them.
fn confirmation(catalog: &Catalog, change: ChangeId, engine: Engine, requested: &MigrationPlan) -> Option<Body> {
    let (replication, Engine::Journal { history }) = (catalog.replications.get(&change)?, engine) else {
        return None;
    };
    let known = (replication.cursor).map_or(replication.options.source_history, |cursor| cursor.history);
    let overwrite = requested.overwrite && !replication.options.overwrite;
    let accept_restored_source = requested.accept_restored_source && known != history;
    (overwrite || accept_restored_source).then_some(Body::Replicate(Replicate::Resynchronize {
        change,
        overwrite,
        accept_restored_source,
    }))
}

/// Plans a migration whose rows are sent by a client.
async fn plan_import(api: &Api, request: Forward, requested: &MigrationPlan) -> Result<Written<Planned>, ApiError> {
    if let Some(option) = journal_option(requested) {
        return Err(refusal(format!("{option} applies only to a migration from a cluster")));
    }
    let table = |spec| MigrationTable {
        undo: String::new(),
        ..tables::read_table(&requested.application, spec)
    };
    let plan = plan_of(api, requested, requested.tables.iter().map(table).collect());
    api.propose_plan(request, Body::PlanMigration(plan)).await
}

/// Returns the application's streams in the source cluster, excluding table feeds.
async fn streams_of(source: &Admin, application: &str) -> Result<Vec<String>, ApiError> {
    let streams = source.streams().await.map_err(remote_error)?.streams.into_iter();
    let names = streams.map(|stream| stream.name);
    let belongs_to_application =
        |name: &String| name.split('.').next() == Some(application) && !name.ends_with(".changes");
    Ok(names.filter(belongs_to_application).collect())
}

/// Adds the streams that the source may begin to write later. A takeover is refused if it would leave them behind.
fn add_implicit_streams(api: &Api, application: &str, streams: &mut Vec<String>) {
    let own = api.cluster.streams();
    for name in PlanMigration::implicit_streams(application) {
        // Events keep their offsets, so a stream that already has events in this cluster would block the migration.
        let is_empty_here = own.get(&name).is_none_or(|stream| stream.end.0 == 0);
        if is_empty_here && !streams.contains(&name) && streams.len() < MANIFEST_ITEMS_MAX {
            streams.push(name);
        }
    }
}
