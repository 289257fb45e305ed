//! Conversion of manifests between the public API's types and the log's types.
//!
//! The log stores a version as a [`Manifest`] and an optional [`Contract`]. The `read_` functions split an API manifest
//! into those two, and the `show_` functions reassemble it.

mod moves;
mod schema;

use client::wire::{self, CodeSource, Named, VersionInfo};
use machine::manifest::{CommandSpec, TableSpec};
use machine::{
    ApplicationVersion, CommandSchema, Contract, DeclaredDifference, Digest, Downcast, EVENT_VERSION_FIRST,
    EventContract, Manifest, MeterNumber, Shape, TableIndex, Upcast, Version,
};

use crate::codes::ApiError;
use crate::tables::spec::{show_indexes, show_table};

/// The part of a manifest that cannot be converted to a contract.
#[derive(Debug, thiserror::Error)]
pub enum ContractError {
    /// An expected difference names an unknown aspect.
    #[error("{0}")]
    Aspect(machine::ParseExpectedError),
    #[error("the move from table {from} to table {to}: {reason}")]
    Move {
        from: String,
        to: String,
        reason: &'static str,
    },
    #[error(transparent)]
    Config(#[from] serde_json::Error),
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

/// Extracts the parts of a manifest that the log stores as a contract. Returns `None` if the contract would be empty.
///
/// # Errors
/// Returns a human-readable message if one of those parts is invalid.
pub(crate) fn read_contract(manifest: &wire::Manifest) -> Result<Option<Contract>, ContractError> {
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
        // The version that runs the programs is chosen when the plan is applied.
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
        // The caller adds the internal commands, because `wire::Manifest` cannot represent them.
        internal: Default::default(),
        config: if manifest.config.is_empty() {
            String::new()
        } else {
            serde_json::to_string(&manifest.config)?
        },
    };
    Ok((!contract.is_empty()).then_some(contract))
}

fn read_difference(spec: &wire::DifferenceSpec) -> Result<DeclaredDifference, ContractError> {
    Ok(DeclaredDifference {
        at: spec.at.parse().map_err(ContractError::Aspect)?,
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
