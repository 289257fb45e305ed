//! Selection of the tables that a migration copies, which includes creating the collections that it needs.

use client::wire::{Code, Collection, CollectionRules, MigrationPlan, MigrationTableSpec};
use machine::migration::model::mapping::{Mapping, TableMapping};
use machine::{Catalog, MigrationTable};

use super::engine::{Engine, Source, refusal};
use super::mapping;
use crate::blobs::CHUNKS_TABLE;
use crate::codes::ApiError;
use crate::documents::collections;
use crate::migration::remote::remote_error;
use crate::service::{Api, RequestContext};

/// Returns the tables of the plan, with their mapping. The feed engine always has an empty mapping.
pub(super) async fn select(
    api: &Api,
    context: &RequestContext,
    source: &Source,
    requested: &MigrationPlan,
) -> Result<(Vec<MigrationTable>, Mapping), ApiError> {
    let application = &requested.application;
    let is_whole = requested.tables.is_empty();
    let mut tables = if is_whole {
        let names = source.tables.iter();
        names.map(|name| with_general_program(requested, name)).collect()
    } else {
        selected(source, requested)?
    };
    for table in &tables {
        require_collection(api, context, source, table).await?;
    }
    for target in requested.mapping.tables.iter().flat_map(|rules| &rules.targets) {
        if is_collection(application, target) {
            collections::migrated::create(api, context, target, &CollectionRules::default()).await?;
        }
    }
    // Creating the first collection may have installed the application and its internal tables.
    let catalog = api.fresh_catalog().await?.1;
    let moves = source.moves(&catalog).await?;
    if is_whole {
        tables.retain(|table| can_receive(&catalog, application, &moves, &table.to));
    }
    if source.engine.is_feed() {
        source.reject_moves(&tables, &moves)?;
        return Ok((tables, Mapping::default()));
    }
    let resolved = mapping::resolve(&catalog, application, &source.layout, &mut tables, &requested.mapping);
    let mut mapping = resolved.map_err(refusal)?;
    if is_whole {
        add_dropped(&catalog, source, &requested.from, &mut tables, &mut mapping);
    }
    Ok((tables, mapping))
}

/// Returns whether this cluster has a table, or a move that reads it.
fn can_receive(catalog: &Catalog, application: &str, moves: &Mapping, table: &str) -> bool {
    let local = catalog.active_version(application);
    local.is_some_and(|local| local.manifest.table(table).is_some()) || moves.consumes(table)
}

/// Returns a table that is copied under its own name, without a program.
pub(super) fn unchanged(name: &str) -> MigrationTable {
    MigrationTable {
        from: name.to_owned(),
        to: name.to_owned(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    }
}

fn with_general_program(requested: &MigrationPlan, name: &str) -> MigrationTable {
    let application = &requested.application;
    if name == CHUNKS_TABLE || (application == collections::APPLICATION && collections::is_internal_table(name)) {
        return unchanged(name);
    }
    MigrationTable {
        program: adapt_program(application, requested.program.as_ref()),
        undo: adapt_program(application, requested.undo.as_ref()),
        ..unchanged(name)
    }
}

/// Returns the tables that the request names. Fails if the source lacks one.
fn selected(source: &Source, requested: &MigrationPlan) -> Result<Vec<MigrationTable>, ApiError> {
    let (application, specs) = (&requested.application, &requested.tables);
    if let Some(unknown) = specs.iter().find(|spec| !source.tables.contains(&spec.from)) {
        let detail = format!(
            "{application} has no table {:?} in the other cluster; its tables are {}; the request had no effect",
            unknown.from,
            source.tables.join(", ")
        );
        return Err(ApiError::new(Code::UnknownTable, detail));
    }
    Ok(specs.iter().map(|spec| read_table(application, spec)).collect())
}

/// Converts a table of a request to the form that the log stores.
pub(super) fn read_table(application: &str, spec: &MigrationTableSpec) -> MigrationTable {
    MigrationTable {
        from: spec.from.clone(),
        to: spec.to.clone().unwrap_or_else(|| spec.from.clone()),
        program: adapt_program(application, spec.program.as_ref()),
        undo: adapt_program(application, spec.undo.as_ref()),
        command: spec.command.clone().unwrap_or_default(),
    }
}

/// Adds the tables that earlier migrations copied and that the source has dropped, so that their rows are deleted.
fn add_dropped(
    catalog: &Catalog,
    source: &Source,
    addresses: &[String],
    tables: &mut Vec<MigrationTable>,
    mapping: &mut Mapping,
) {
    let application = &source.application;
    let Some((_, origin)) = catalog.origin_of(application, source.layout.cluster, addresses) else {
        return;
    };
    for space in origin.copied_tables() {
        let is_dropped = !source.tables.contains(&space.from) && tables.iter().all(|table| table.from != space.from);
        // The effects of a command cannot be reverted.
        if is_dropped && space.command.is_empty() && can_receive(catalog, application, mapping, &space.to) {
            tables.push(MigrationTable {
                to: space.to.clone(),
                ..unchanged(&space.from)
            });
        }
    }
    if !mapping.tables.is_empty() {
        mapping.tables.resize_with(tables.len(), TableMapping::default);
    }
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

fn is_collection(application: &str, table: &str) -> bool {
    application == collections::APPLICATION && !collections::is_internal_table(table)
}

/// Creates a collection that is missing in this cluster, with its rules from the source cluster.
pub(super) async fn require_collection(
    api: &Api,
    context: &RequestContext,
    source: &Source,
    table: &MigrationTable,
) -> Result<(), ApiError> {
    if !is_collection(&source.application, &table.from) {
        return Ok(());
    }
    let path = format!("/v1/collections/{}", client::escape(&table.from));
    let Collection { rules, .. } = source.admin.http().get_json(&path).await.map_err(remote_error)?;
    match source.engine {
        Engine::Feed { .. } => collections::service::require_with(api, context, &table.to, &rules).await,
        Engine::Journal { .. } => collections::migrated::create(api, context, &table.to, &rules).await,
    }
}
