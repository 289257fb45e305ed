//! Planning of a migration, which includes creating the collections that it needs.

use client::Admin;
use client::wire::{Code, Collection, MigrationRequest, Planned, TableList};
use machine::limits::MANIFEST_ITEMS_MAX;
use machine::{Body, Catalog, Change, ChangeId, ClusterId, Migration, MigrationTable, PlanMigration, TimeMs};

use crate::apps::programs;
use crate::codes::ApiError;
use crate::documents::collections;
use crate::http::check_numbers;
use crate::migration::remote::{announce, cluster_of, other_cluster, remote_error};
use crate::routing::forward::Forward;
use crate::service::{Api, Call, Encoded, Operation, RequestContext, Written};

/// The default rate limit, in rows per second. It is high enough to be effectively unlimited.
const RATE_DEFAULT: u64 = 1_000_000;

impl Operation for MigrationRequest {
    fn encode(&self) -> Result<Encoded, ApiError> {
        Encoded::json("/v1/migrations".to_owned(), self, "a migration")
    }
}

/// Plans a migration, or returns the running one that has the same source and tables.
pub(crate) async fn plan_migration(
    api: &Api,
    context: &RequestContext,
    call: Call<MigrationRequest>,
) -> Result<Written<Planned>, ApiError> {
    let (requested, request) = (call.input, call.request);
    check_numbers([requested.rows_per_second, requested.within_ms])?;
    if requested.from.is_empty() {
        return plan_import(api, request, &requested).await;
    }
    let source = other_cluster(api, &requested.from)?;
    let cluster = cluster_of(&source).await?;
    let tables = source.tables(&requested.application).await.map_err(remote_error)?;
    let events = requested
        .events
        .unwrap_or(requested.follow && requested.tables.is_empty());
    let mut streams = if events {
        streams_of(&source, &requested.application).await?
    } else {
        Vec::new()
    };
    let tables = if requested.tables.is_empty() {
        common_tables(api, context, &source, &requested.application, &tables).await?
    } else {
        read_tables(api, context, &source, &requested, &tables).await?
    };
    if let Some(change) = find_existing(&api.fresh_catalog().await?.1, cluster, &requested, &tables) {
        return Ok(Written::Unchanged(Planned { change: change.0 }));
    }
    let whole = events && requested.tables.iter().all(|table| table.command.is_none());
    if requested.follow && whole {
        add_implicit_streams(api, &requested.application, &mut streams);
    }
    if requested.follow {
        announce(api, &source, cluster).await?;
    }
    let plan = PlanMigration {
        application: requested.application,
        from: requested.from,
        cluster,
        tables,
        streams,
        since: None,
        follow: requested.follow,
        whole,
        rate: requested.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(api, requested.within_ms),
    };
    api.propose_plan(request, Body::PlanMigration(plan)).await
}

/// Returns the deadline in log time, which stays consistent across leader changes.
fn deadline(api: &Api, within_ms: Option<u64>) -> Option<TimeMs> {
    within_ms.map(|within| TimeMs(api.now().log.0.saturating_add(within)))
}

/// Returns a running migration with the same source and tables, so that a repeated request is idempotent.
fn find_existing(
    catalog: &Catalog,
    cluster: ClusterId,
    requested: &MigrationRequest,
    tables: &[MigrationTable],
) -> Option<ChangeId> {
    let mut all = catalog.migrations_from(cluster);
    let same = |(_, _, migration): &(ChangeId, &Change, &Migration)| {
        let plan = &migration.plan;
        plan.application == requested.application && plan.follow == requested.follow && plan.tables == tables
    };
    all.find(same).map(|(id, ..)| id)
}

/// Plans a migration whose rows are sent by a client.
async fn plan_import(api: &Api, request: Forward, requested: &MigrationRequest) -> Result<Written<Planned>, ApiError> {
    let mut tables = Vec::new();
    for table in &requested.tables {
        if let Some(program) = &table.program {
            programs::require_program(api, program).await?;
        }
        tables.push(MigrationTable {
            from: table.from.clone(),
            to: table.to.clone().unwrap_or_else(|| table.from.clone()),
            program: adapt_program(&requested.application, table.program.as_ref()),
            undo: String::new(),
            command: table.command.clone().unwrap_or_default(),
        });
    }
    let plan = PlanMigration {
        application: requested.application.clone(),
        from: Vec::new(),
        cluster: ClusterId(0),
        tables,
        streams: Vec::new(),
        since: None,
        follow: false,
        whole: false,
        rate: requested.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(api, requested.within_ms),
    };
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

/// Returns all tables that exist in both clusters. For `documents`, it first creates the missing collections.
async fn common_tables(
    api: &Api,
    context: &RequestContext,
    source: &Admin,
    application: &str,
    tables: &TableList,
) -> Result<Vec<MigrationTable>, ApiError> {
    // Creating the first collection may install the application and its internal tables, so read the catalog
    // afterwards.
    for table in &tables.tables {
        require_collection(api, context, source, application, &table.name, &table.name).await?;
    }
    let catalog = api.fresh_catalog().await?.1;
    let local = catalog.active_version(application).map(|version| &version.manifest);
    let both = tables
        .tables
        .iter()
        .filter(|table| local.is_some_and(|local| local.table(&table.name).is_some()));
    let both = both.map(|table| MigrationTable {
        from: table.name.clone(),
        to: table.name.clone(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    });
    Ok(both.collect())
}

async fn read_tables(
    api: &Api,
    context: &RequestContext,
    source: &Admin,
    requested: &MigrationRequest,
    tables: &TableList,
) -> Result<Vec<MigrationTable>, ApiError> {
    let mut read = Vec::new();
    for spec in &requested.tables {
        let from = &spec.from;
        if tables.tables.iter().all(|table| table.name != *from) {
            let names: Vec<&str> = tables.tables.iter().map(|table| table.name.as_str()).collect();
            let detail = format!(
                "{} has no table {from:?} in the other cluster; its tables are {}; the request had no effect",
                requested.application,
                names.join(", ")
            );
            return Err(ApiError::new(Code::UnknownTable, detail));
        }
        let to = spec.to.as_ref().unwrap_or(from);
        require_collection(api, context, source, &requested.application, from, to).await?;
        for program in spec.program.iter().chain(&spec.undo) {
            programs::require_program(api, program).await?;
        }
        read.push(MigrationTable {
            from: from.clone(),
            to: to.clone(),
            program: adapt_program(&requested.application, spec.program.as_ref()),
            undo: adapt_program(&requested.application, spec.undo.as_ref()),
            command: spec.command.clone().unwrap_or_default(),
        });
    }
    Ok(read)
}

/// Adapts a user's program to the application's row format.
fn adapt_program(application: &str, program: Option<&String>) -> String {
    match program {
        Some(program) if application == collections::APPLICATION => within_document(program),
        program => program.cloned().unwrap_or_default(),
    }
}

/// Wraps a program so that it transforms the document inside a collection's row. Files are left unchanged, and a
/// transformed document gets a different ETag.
fn within_document(program: &str) -> String {
    format!(
        ".document as $row | if $row.value then $row else ({{key, document: $row.document}} | ({program}\n)) as $new | \
         if $new == null then null else $row + {{document: $new, etag: ($row.etag + \"x\")}} end end"
    )
}

/// Creates a collection that is missing in this cluster, with its rules from the source cluster.
async fn require_collection(
    api: &Api,
    context: &RequestContext,
    source: &Admin,
    application: &str,
    from: &str,
    to: &str,
) -> Result<(), ApiError> {
    if application != collections::APPLICATION || collections::is_internal_table(from) {
        return Ok(());
    }
    let path = format!("/v1/collections/{}", client::escape(from));
    let collection: Collection = source.http().get_json(&path).await.map_err(remote_error)?;
    collections::service::require_with(api, context, to, &collection.rules).await
}
