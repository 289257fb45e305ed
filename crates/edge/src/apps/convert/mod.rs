//! Conversion of manifests between the public API's types and the log's types.
//!
//! The log stores a version as a [`Manifest`] and an optional [`Contract`]. The `read_` functions split an API manifest
//! into those two, and the `show_` functions reassemble it in the form that released clients can parse.

pub(crate) mod history;
mod moves;
mod schema;
pub(crate) mod steps;

use client::wire::{self, CodeSource, Named, VersionInfo};
use machine::manifest::{CommandSpec, Error, TableSpec};
use machine::{
    ApplicationVersion, CommandSchema, Contract, DeclaredDifference, Digest, Downcast, EVENT_VERSION_FIRST,
    EventContract, Manifest, MeterNumber, ParseExpectedError, RowSchema, Shape, TableIndex, Upcast, Version,
};

use crate::codes::ApiError;
use crate::tables::spec::{show_indexes, show_table};

/// Converts a manifest to the form stored in the log. The state machine validates it.
pub(crate) fn read_manifest(manifest: wire::AppManifest) -> Manifest {
    let command = |command: wire::CommandDeclaration| CommandSpec {
        name: command.name,
        versions: command.versions,
    };
    let table = |table: wire::TableDeclaration| TableSpec {
        name: table.name,
        shape: Shape(table.shape),
        converts: table.converts.into_iter().map(Shape).collect(),
    };
    // `read_contract` reports an invalid history.
    let history = history::read(&manifest).unwrap_or_default();
    let mut tables: Vec<_> = manifest.tables.into_iter().map(table).collect();
    if !history.is_empty() {
        history.assign_shapes(&mut tables);
    }
    Manifest {
        application: manifest.application,
        version: Version(manifest.version),
        about: manifest.about,
        commands: manifest.commands.into_iter().map(command).collect(),
        queries: manifest.queries.into_iter().map(|query| query.name).collect(),
        tables,
        streams: manifest.streams.into_iter().map(|stream| stream.name).collect(),
    }
}

/// Extracts the parts of a manifest that the log stores as a contract. Returns `None` if the contract would be empty.
///
/// # Errors
/// Returns a human-readable message if one of those parts is invalid.
pub(crate) fn read_contract(manifest: &wire::AppManifest) -> Result<Option<Contract>, Error> {
    let streams = manifest.streams.iter();
    let versioned = streams.filter(|stream| stream.event_version != EVENT_VERSION_FIRST);
    let versions = versioned.map(|stream| (stream.name.clone(), stream.event_version));
    let differences = manifest.expected_differences.iter().enumerate().map(read_difference);
    let history = history::read(manifest)?;
    let (mut steps, mut chains) = (
        history.steps(),
        history.chains(manifest.tables.iter().map(|it| &it.name)),
    );
    steps.extend(
        manifest
            .steps
            .iter()
            .enumerate()
            .map(steps::read)
            .collect::<Result<Vec<_>, _>>()?,
    );
    chains.extend(manifest.tables.iter().filter_map(chain_of));
    let contract = Contract {
        // The version that runs the programs is chosen when the plan is applied.
        transform: None,
        upcasts: manifest.commands.iter().flat_map(upcasts_of).collect(),
        events: EventContract {
            versions: versions.collect(),
            downcasts: manifest.streams.iter().flat_map(downcasts_of).collect(),
        },
        schemas: manifest.commands.iter().flat_map(schemas_of).collect(),
        differences: differences.collect::<Result<_, _>>()?,
        indexes: manifest.tables.iter().flat_map(indexes_of).collect(),
        moves: moves::read(manifest)?,
        steps,
        history,
        internal: manifest.internal_commands(),
        endpoints: manifest.endpoints.clone(),
        propagates_keys: manifest.propagate_idempotency_keys,
        chains,
        row_schemas: manifest.tables.iter().filter_map(row_schema_of).collect(),
        config: if manifest.config.is_empty() {
            String::new()
        } else {
            serde_json::to_string(&manifest.config).map_err(|error| Error::new("/config", error.to_string()))?
        },
    };
    Ok((!contract.is_empty()).then_some(contract))
}

fn read_difference((position, spec): (usize, &wire::DifferenceSpec)) -> Result<DeclaredDifference, Error> {
    let invalid =
        |error: ParseExpectedError| Error::new(format!("/expected_differences/{position}/at"), error.to_string());
    Ok(DeclaredDifference {
        at: spec.at.parse().map_err(invalid)?,
        when: spec.when.clone(),
    })
}

fn upcasts_of(command: &wire::CommandDeclaration) -> impl Iterator<Item = Upcast> {
    command.upcasts.iter().map(|cast| Upcast {
        command: command.name.clone(),
        from: cast.from,
        to: cast.to,
        program: cast.program.clone(),
    })
}

fn downcasts_of(stream: &wire::StreamSpec) -> impl Iterator<Item = Downcast> {
    stream.downcasts.iter().map(|cast| Downcast {
        stream: stream.name.clone(),
        from: cast.from,
        to: cast.to,
        program: cast.program.clone(),
    })
}

fn schemas_of(command: &wire::CommandDeclaration) -> impl Iterator<Item = CommandSchema> {
    command.schemas.iter().map(|spec| CommandSchema {
        command: command.name.clone(),
        version: spec.version,
        schema: spec.schema.to_string(),
        constraints: Digest::of(schema::constraints(&spec.schema).as_bytes()),
    })
}

fn chain_of(table: &wire::TableDeclaration) -> Option<(String, Vec<Shape>)> {
    (!table.chain.is_empty()).then(|| (table.name.clone(), table.chain.iter().copied().map(Shape).collect()))
}

fn row_schema_of(table: &wire::TableDeclaration) -> Option<(String, RowSchema)> {
    Some((table.name.clone(), RowSchema::new(table.schema.as_ref()?.to_string())))
}

fn indexes_of(table: &wire::TableDeclaration) -> impl Iterator<Item = TableIndex> {
    table.indexes.iter().map(|index| TableIndex {
        name: index.name.clone(),
        table: table.name.clone(),
        fields: index.fields.iter().map(|field| pointer(field)).collect(),
        unique: index.unique,
    })
}

/// Returns a field as a JSON pointer with a leading slash.
fn pointer(field: &str) -> String {
    format!("/{}", field.strip_prefix('/').unwrap_or(field))
}

pub(super) fn read_code(code: CodeSource, meter_default: MeterNumber) -> Result<machine::Code, ApiError> {
    match code {
        CodeSource::Native => Ok(machine::Code::Native),
        CodeSource::Module { digest, meter } => Ok(machine::Code::Wasm {
            module: Digest::parse(&digest).ok_or_else(|| {
                ApiError::malformed(format!(
                    "{digest:?} is not a SHA-256 digest: specify 64 hexadecimal digits; the request had no effect"
                ))
            })?,
            meter: meter.map_or(meter_default, MeterNumber),
        }),
    }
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
    let command = |command| show_command(command, contract);
    let named = |names: &[String]| names.iter().map(|name| Named { name: name.clone() }).collect();
    let differences = contract.into_iter().flat_map(|contract| &contract.differences);
    let differences = differences.map(|declared| wire::DifferenceSpec {
        at: declared.at.to_string(),
        when: declared.when.clone(),
    });
    let stream = |name: &String| show_stream(name, contract.map(|contract| &contract.events));
    wire::Manifest {
        application: manifest.application.clone(),
        version: manifest.version.0,
        about: manifest.about.clone(),
        module: None,
        commands: manifest.commands.iter().map(command).collect(),
        queries: named(&manifest.queries),
        tables: manifest.tables.iter().map(|table| show_table(table).into()).collect(),
        streams: manifest.streams.iter().map(stream).collect(),
        expected_differences: differences.collect(),
        // Moves and config are returned in separate fields of `VersionInfo`.
        moves: Vec::new(),
        config: serde_json::Map::new(),
    }
}

fn show_command(command: &CommandSpec, contract: Option<&Contract>) -> wire::CommandSpec {
    let upcasts = contract.into_iter().flat_map(|contract| &contract.upcasts);
    let upcasts = upcasts.filter(|cast| cast.command == command.name);
    let upcasts = upcasts.map(|cast| wire::UpcastSpec {
        from: cast.from,
        to: cast.to,
        program: cast.program.clone(),
    });
    let schemas = contract.into_iter().flat_map(|contract| &contract.schemas);
    let schemas = schemas.filter(|schema| schema.command == command.name);
    let schemas = schemas.map(|schema| wire::SchemaSpec {
        version: schema.version,
        file: None,
        // The schema was validated as JSON when the version was planned.
        schema: json::parse(&schema.schema).unwrap_or_default(),
    });
    wire::CommandSpec {
        name: command.name.clone(),
        versions: command.versions.clone(),
        upcasts: upcasts.collect(),
        schemas: schemas.collect(),
    }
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
