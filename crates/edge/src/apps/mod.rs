//! `GET /v1/apps` and `GET /v1/apps/{app}`

pub(crate) mod batch;
pub(crate) mod changes;
pub(crate) mod commands;
pub(crate) mod dry_run;
pub(crate) mod internal_commands;
pub(crate) mod manifest_depth;
pub(crate) mod modules;
pub(crate) mod programs;
pub(crate) mod queries;
pub(crate) mod rehearsal;
pub(crate) mod removal;
pub(crate) mod schema;
pub(crate) mod sessions;
pub(crate) mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use client::wire;
use client::wire::{ApplicationInfo, ApplicationList, Code, CodeSource, Named, RemovedAt, VersionInfo, VersionSwitch};
use machine::apps::manifest::{CommandSpec, TableSpec};
use machine::log::codec::Codec;
use machine::{
    Application, ApplicationVersion, ArchivedVersion, Catalog, CommandSchema, Consistency, Contract,
    DeclaredDifference, Digest, Downcast, EVENT_VERSION_FIRST, EventContract, Manifest, ReadValue, Shape, TableIndex,
    Upcast, Version,
};

use crate::codes::{self, ApiError};
use crate::http::Api;
use crate::http::extract::{UrlPath, parameter_bytes};
use crate::http::openapi::problems::{ANY, problems};
use crate::tables::{conversion, indexes, moves};

problems!(ListProblems: ANY, &[Code::Unavailable]);
problems!(ShowProblems: ANY, &[Code::UnknownApplication, Code::NotFound, Code::Unavailable]);

/// List applications
#[utoipa::path(
    get, path = "/v1/apps", tag = "applications", operation_id = "list_applications",
    responses((status = 200, description = "The applications, ordered by name.", body = ApplicationList), ListProblems),
)]
pub(super) async fn list(State(api): State<Arc<Api>>) -> Result<Json<ApplicationList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let apps = catalog
        .applications
        .iter()
        .map(|(name, application)| info(&catalog, name, application));
    Ok(Json(ApplicationList {
        index: index.0,
        apps: apps.collect(),
    }))
}

/// Show an application
///
/// Returns the application's versions with their manifests, the active version, and the running change. Archived
/// versions are omitted unless `version` names one.
#[utoipa::path(
    get, path = "/v1/apps/{app}", tag = "applications", operation_id = "show_application",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("version" = Option<u32>, Query, description = "Return only this version, even if it is archived.", example = 1),
    ),
    responses((status = 200, description = "The application.", body = ApplicationInfo), ShowProblems),
)]
pub(super) async fn show(
    State(api): State<Arc<Api>>,
    UrlPath(name): UrlPath<String>,
    uri: Uri,
) -> Result<Json<ApplicationInfo>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let Some(application) = catalog.applications.get(&name) else {
        return Err(codes::from_read_error(&machine::ReadError::UnknownApplication(name)));
    };
    let mut app = info(&catalog, &name, application);
    // Not `UrlQuery`: released versions of this route ignore unknown parameters.
    if let Some(version) = parameter_bytes(&uri, "version") {
        let version = std::str::from_utf8(&version).ok().and_then(|text| text.parse().ok());
        let version = version.ok_or_else(|| ApiError::malformed("`version` must be a version number"))?;
        select_version(&api, &mut app, version).await?;
    }
    Ok(Json(app))
}

/// Reduces `app` to one version, which is read from the archive if the catalog no longer has it.
async fn select_version(api: &Api, app: &mut ApplicationInfo, version: u32) -> Result<(), ApiError> {
    app.versions.retain(|known| known.manifest.version == version);
    app.history.retain(|switch| switch.version == version);
    if !app.versions.is_empty() {
        return Ok(());
    }
    let read = ArchivedVersion::read(&app.name, Version(version));
    // The state is at least as recent as the catalog from which `app` was built.
    let ReadValue::Document(Some(row)) = api.read(read, Consistency::Stale).await?.value else {
        return Err(ApiError::new(
            Code::NotFound,
            format!("{} has no version {version}", app.name),
        ));
    };
    let archived = ArchivedVersion::from_bytes(&row).map_err(|error| {
        ApiError::new(
            Code::Internal,
            format!("archived version {version} is unreadable: {error}"),
        )
    })?;
    app.versions = vec![show_version(&archived.version, archived.contract.as_ref(), true)];
    let switches = archived.switches.iter().map(|index| VersionSwitch {
        index: index.0,
        version,
    });
    app.history = switches.collect();
    Ok(())
}

pub(super) fn show_version(version: &ApplicationVersion, contract: Option<&Contract>, is_retired: bool) -> VersionInfo {
    VersionInfo {
        manifest: show_manifest(&version.manifest, contract),
        indexes: show_indexes(contract),
        moves: moves::show(contract),
        config: show_config(contract),
        code: show_code(&version.code),
        let_go: is_retired,
    }
}

pub(super) fn info(catalog: &Catalog, name: &str, application: &Application) -> ApplicationInfo {
    let target = catalog.running_change(name).map(|(_, _, upgrade)| upgrade.to);
    let show = |version: &ApplicationVersion| {
        let number = version.manifest.version;
        let is_retired = catalog.is_retired(name, number) && target != Some(number);
        show_version(version, catalog.contract(name, number), is_retired)
    };
    ApplicationInfo {
        name: name.to_owned(),
        in_force: application.active.map(|version| version.0),
        versions: application.versions.values().map(show).collect(),
        change: catalog.running_change(name).map(|(id, ..)| id.0),
        reversible: application.reversible.map(|id| id.0),
        history: application
            .history
            .iter()
            .map(|(index, version)| VersionSwitch {
                index: index.0,
                version: version.0,
            })
            .collect(),
        removed: catalog.removed.get(name).map(|removed| RemovedAt {
            index: removed.index.0,
            time_ms: removed.time.0,
            version: removed.version.0,
            reason: removed.reason.clone(),
        }),
        conversions: conversion::records(catalog, name),
        kept_tables: catalog.kept_tables(name).map(|(table, _)| table.to_owned()).collect(),
        indexes: indexes::records(catalog, name),
        moves: moves::records(catalog, name),
    }
}

/// Returns the version's `config`. It was validated as a JSON object when the version was planned.
fn show_config(contract: Option<&Contract>) -> serde_json::Map<String, serde_json::Value> {
    let config = contract.and_then(|contract| json::parse_object(&contract.config).ok());
    config.unwrap_or_default()
}

fn show_code(code: &machine::Code) -> CodeSource {
    match code {
        machine::Code::Wasm { module, meter } => CodeSource::Module {
            digest: module.to_string(),
            meter: Some(meter.0),
        },
        machine::Code::Native => CodeSource::Native,
    }
}

fn show_manifest(manifest: &Manifest, contract: Option<&Contract>) -> wire::Manifest {
    let upcasts = |command: &str| {
        let casts = contract.into_iter().flat_map(|contract| &contract.upcasts);
        let of_command = casts.filter(|cast| cast.command == command);
        of_command
            .map(|cast| wire::UpcastSpec {
                from: cast.from,
                to: cast.to,
                program: cast.program.clone(),
            })
            .collect()
    };
    let named = |names: &[String]| names.iter().map(|name| Named { name: name.clone() }).collect();
    let stream = |name: &String| show_stream(name, contract.map(|contract| &contract.events));
    wire::Manifest {
        application: manifest.application.clone(),
        version: manifest.version.0,
        about: manifest.about.clone(),
        module: None,
        commands: manifest
            .commands
            .iter()
            .map(|command| wire::CommandSpec {
                name: command.name.clone(),
                versions: command.versions.clone(),
                upcasts: upcasts(&command.name),
                schemas: schemas(&command.name, contract),
            })
            .collect(),
        queries: named(&manifest.queries),
        tables: manifest.tables.iter().map(show_table).collect(),
        streams: manifest.streams.iter().map(stream).collect(),
        expected_differences: differences(contract),
        // Moves and config are returned in separate fields of `VersionInfo`.
        moves: Vec::new(),
        config: serde_json::Map::new(),
    }
}

fn differences(contract: Option<&Contract>) -> Vec<wire::DifferenceSpec> {
    let declared = contract.into_iter().flat_map(|contract| &contract.differences);
    declared
        .map(|declared| wire::DifferenceSpec {
            at: declared.at.to_string(),
            when: declared.when.clone(),
        })
        .collect()
}

fn schemas(command: &str, contract: Option<&Contract>) -> Vec<wire::SchemaSpec> {
    let schemas = contract.into_iter().flat_map(|contract| &contract.schemas);
    let of_command = schemas.filter(|schema| schema.command == command);
    of_command
        .map(|schema| wire::SchemaSpec {
            version: schema.version,
            file: None,
            // The schema was validated as JSON when the version was planned.
            schema: json::parse(&schema.schema).unwrap_or_default(),
        })
        .collect()
}

fn show_stream(name: &str, events: Option<&EventContract>) -> wire::StreamSpec {
    let casts = events.into_iter().flat_map(|events| &events.downcasts);
    let downcasts = casts.filter(|cast| cast.stream == name).map(|cast| wire::DowncastSpec {
        from: cast.from,
        to: cast.to,
        program: cast.program.clone(),
    });
    wire::StreamSpec {
        name: name.to_owned(),
        event_version: events.map_or(EVENT_VERSION_FIRST, |events| events.version_of(name)),
        downcasts: downcasts.collect(),
    }
}

/// Converts a table to its wire form. Its indexes are returned separately by [`show_indexes`].
pub(super) fn show_table(table: &TableSpec) -> wire::TableSpec {
    wire::TableSpec {
        name: table.name.clone(),
        shape: table.shape.0,
        converts: table.converts.iter().map(|shape| shape.0).collect(),
        indexes: Vec::new(),
    }
}

/// Returns the secondary indexes, by table name.
pub(super) fn show_indexes(contract: Option<&Contract>) -> BTreeMap<String, Vec<wire::IndexSpec>> {
    let mut indexes = BTreeMap::<String, Vec<wire::IndexSpec>>::new();
    for index in contract.into_iter().flat_map(|contract| &contract.indexes) {
        let of_table = indexes.entry(index.table.clone()).or_default();
        of_table.push(show_index(index));
    }
    indexes
}

fn show_index(index: &TableIndex) -> wire::IndexSpec {
    // Strip the leading slash, which `indexes_of` restores when it parses a manifest.
    let field = |pointer: &String| match pointer.strip_prefix('/') {
        Some(field) if !field.starts_with('/') => field.to_owned(),
        Some(_) | None => pointer.clone(),
    };
    wire::IndexSpec {
        name: index.name.clone(),
        fields: index.fields.iter().map(field).collect(),
        unique: index.unique,
    }
}

fn indexes_of(table: &wire::TableSpec) -> impl Iterator<Item = TableIndex> {
    let pointer = |field: &String| {
        if field.starts_with('/') {
            field.clone()
        } else {
            format!("/{field}")
        }
    };
    table.indexes.iter().map(move |index| TableIndex {
        name: index.name.clone(),
        table: table.name.clone(),
        fields: index.fields.iter().map(pointer).collect(),
        unique: index.unique,
    })
}

/// Extracts the parts of a manifest that the log stores as a contract. Returns `None` if the contract would be empty.
///
/// # Errors
/// Returns a human-readable message if one of those parts is invalid.
pub(crate) fn read_contract(manifest: &wire::Manifest) -> Result<Option<Contract>, String> {
    let of_command = |command: &wire::CommandSpec| {
        let name = command.name.clone();
        command.upcasts.clone().into_iter().map(move |cast| Upcast {
            command: name.clone(),
            from: cast.from,
            to: cast.to,
            program: cast.program,
        })
    };
    let of_stream = |stream: &wire::StreamSpec| {
        let name = stream.name.clone();
        stream.downcasts.clone().into_iter().map(move |cast| Downcast {
            stream: name.clone(),
            from: cast.from,
            to: cast.to,
            program: cast.program,
        })
    };
    let other = manifest
        .streams
        .iter()
        .filter(|stream| stream.event_version != EVENT_VERSION_FIRST);
    let contract = Contract {
        // Apply chooses the version that runs the programs when it applies the plan.
        transform: None,
        upcasts: manifest.commands.iter().flat_map(of_command).collect(),
        events: EventContract {
            versions: other
                .map(|stream| (stream.name.clone(), stream.event_version))
                .collect(),
            downcasts: manifest.streams.iter().flat_map(of_stream).collect(),
        },
        schemas: manifest.commands.iter().flat_map(schemas_of).collect(),
        differences: manifest
            .expected_differences
            .iter()
            .map(read_difference)
            .collect::<Result<_, _>>()?,
        indexes: manifest.tables.iter().flat_map(indexes_of).collect(),
        moves: moves::read(manifest)?,
        // The caller adds these: `wire::Manifest` cannot represent them.
        internal: Default::default(),
        config: if manifest.config.is_empty() {
            String::new()
        } else {
            serde_json::to_string(&manifest.config).map_err(|error| error.to_string())?
        },
    };
    Ok((!contract.is_empty()).then_some(contract))
}

fn read_difference(spec: &wire::DifferenceSpec) -> Result<DeclaredDifference, String> {
    Ok(DeclaredDifference {
        at: spec.at.parse()?,
        when: spec.when.clone(),
    })
}

fn schemas_of(command: &wire::CommandSpec) -> impl Iterator<Item = CommandSchema> {
    command.schemas.iter().map(|spec| CommandSchema {
        command: command.name.clone(),
        version: spec.version,
        schema: spec.schema.to_string(),
        constraints: Digest::of(schema::constraints(&spec.schema).as_bytes()),
    })
}

/// Converts a manifest to the form stored in the log. The state machine validates it.
pub(crate) fn read_manifest(manifest: wire::Manifest) -> Manifest {
    let names = |named: Vec<Named>| named.into_iter().map(|named| named.name).collect();
    Manifest {
        application: manifest.application,
        version: Version(manifest.version),
        about: manifest.about,
        commands: manifest
            .commands
            .into_iter()
            .map(|command| CommandSpec {
                name: command.name,
                versions: command.versions,
            })
            .collect(),
        queries: names(manifest.queries),
        tables: manifest
            .tables
            .into_iter()
            .map(|table| TableSpec {
                name: table.name,
                shape: Shape(table.shape),
                converts: table.converts.into_iter().map(Shape).collect(),
            })
            .collect(),
        streams: manifest.streams.into_iter().map(|stream| stream.name).collect(),
    }
}
