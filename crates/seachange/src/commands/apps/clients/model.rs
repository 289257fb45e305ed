//! A language-independent model of an application for the client generators: its commands and their payload types.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{CommandSpec, Manifest};
use machine::manifest::is_name;
use serde_json::Value;

use super::syntax::pascal;
use crate::cli::exit::CliError;

/// The maximum depth to which nested schemas are followed. Deeper values get the type `Any`.
const DEPTH_MAX: usize = 16;

/// Type names that the generated code already uses in at least one language.
const RESERVED: [&str; 31] = [
    "AbortSignal",
    "Any",
    "Array",
    "Client",
    "CommandReply",
    "Connection",
    "Date",
    "Deserialize",
    "Dict",
    "Error",
    "Exception",
    "Failed",
    "False",
    "JSON",
    "List",
    "Literal",
    "None",
    "OSError",
    "Option",
    "Optional",
    "Promise",
    "Record",
    "Refused",
    "Response",
    "Result",
    "Self",
    "Serialize",
    "String",
    "True",
    "TypedDict",
    "Vec",
];

/// The input of a generator.
///
/// Invariant: the names of the application, its commands and its queries are valid, and record names are unique
/// identifiers. All other strings are arbitrary user text.
pub struct Model {
    pub application: String,
    pub version: u32,
    /// The application's one-line description.
    pub about: String,
    /// The record types, each listed after the records that it uses.
    pub records: Vec<Record>,
    pub commands: Vec<Command>,
    pub queries: Vec<String>,
}

/// A command, with its newest payload version.
pub struct Command {
    pub name: String,
    pub version: u16,
    pub payload: Type,
}

/// An object with known fields.
pub struct Record {
    pub name: String,
    pub about: String,
    pub fields: Vec<Field>,
}

/// A field of a [`Record`].
pub struct Field {
    pub name: String,
    pub about: String,
    pub required: bool,
    pub value: Type,
}

/// The type of a value, to the extent that its schema specifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    Any,
    Boolean,
    Integer,
    Number,
    Text,
    /// One of the listed strings.
    Choice(Vec<String>),
    List(Box<Type>),
    /// An object with arbitrary keys.
    Map(Box<Type>),
    /// A reference to the record with this name.
    Record(String),
    /// The inner type, or null.
    Nullable(Box<Type>),
}

impl Model {
    /// Returns the model of a manifest.
    ///
    /// # Errors
    /// Fails if a name is invalid. Names become parts of comments and request paths, and no cluster has checked a local
    /// manifest.
    pub fn of(manifest: &Manifest) -> Result<Model, CliError> {
        let commands = manifest.commands.iter().map(|command| &command.name);
        let queries = manifest.queries.iter().map(|query| &query.name);
        let mut names = commands.chain(queries).chain([&manifest.application]);
        if let Some(name) = names.find(|name| !is_name(name)) {
            let what = format!("cannot generate a client: the manifest has the invalid name {name:?}");
            let remedy = "Use 1 to 64 of a-z 0-9 - _, starting with a letter.";
            return Err(CliError::failed(what, remedy));
        }
        let mut records = Records {
            names: RESERVED.map(str::to_owned).into(),
            ..Records::default()
        };
        records.names.insert(format!("{}Client", pascal(&manifest.application)));
        let commands = manifest.commands.iter();
        let commands = commands.map(|command| records.command(command)).collect();
        Ok(Model {
            application: manifest.application.clone(),
            version: manifest.version,
            about: manifest.about.clone(),
            records: records.all,
            commands,
            queries: manifest.queries.iter().map(|query| query.name.clone()).collect(),
        })
    }
}

/// Collects records while traversing schemas.
#[derive(Default)]
struct Records {
    all: Vec<Record>,
    names: BTreeSet<String>,
    /// The references that are currently being resolved. A recursive reference gets the type `Any`.
    followed: Vec<String>,
    /// The generated records, keyed by the memory address of their schema in the manifest. Without this cache, each use
    /// of a `$ref` would generate its record again, which takes exponential time.
    generated: BTreeMap<*const Value, Generated>,
    /// The number of types so far that were truncated because their nesting exceeds [`DEPTH_MAX`].
    truncations: usize,
}

/// The record that was generated for an object schema.
struct Generated {
    value: Type,
    /// The depth at which the record was generated, if it contains a type that was truncated at [`DEPTH_MAX`].
    truncated_at: Option<usize>,
}

/// The position of a subschema within its root schema.
#[derive(Clone, Copy)]
struct SchemaPosition<'s> {
    /// The root schema, against which references are resolved.
    root: &'s Value,
    depth: usize,
}

impl Records {
    fn command(&mut self, command: &CommandSpec) -> Command {
        let version = command.versions.iter().copied().max().unwrap_or(1);
        let schema = command.schemas.iter().find(|schema| schema.version == version);
        let payload = schema.map_or(Type::Any, |schema| {
            let position = SchemaPosition {
                root: &schema.schema,
                depth: 0,
            };
            self.value(&schema.schema, &command.name, position)
        });
        Command {
            name: command.name.clone(),
            version,
            payload,
        }
    }

    fn value(&mut self, schema: &Value, name: &str, position: SchemaPosition<'_>) -> Type {
        if position.depth >= DEPTH_MAX {
            self.truncations += 1;
            return Type::Any;
        }
        let within = SchemaPosition {
            depth: position.depth + 1,
            ..position
        };
        if let Some(reference) = schema["$ref"].as_str() {
            let path = reference.strip_prefix('#').unwrap_or("");
            let name = path.rsplit('/').next().unwrap_or(name);
            let is_new = !path.is_empty() && !self.followed.iter().any(|followed| followed == path);
            let Some(found) = position.root.pointer(path).filter(|_| is_new) else {
                return Type::Any;
            };
            self.followed.push(path.to_owned());
            let value = self.value(found, name, within);
            self.followed.pop();
            return value;
        }
        if let Some(choices) = schema["enum"].as_array() {
            let texts: Option<Vec<String>> = choices.iter().map(|choice| Some(choice.as_str()?.to_owned())).collect();
            return texts.filter(|texts| !texts.is_empty()).map_or(Type::Any, Type::Choice);
        }
        match &schema["type"] {
            Value::String(kind) => self.of_kind(kind, schema, name, within),
            Value::Array(kinds) => {
                let mut kinds: Vec<&str> = kinds.iter().filter_map(Value::as_str).collect();
                let before = kinds.len();
                kinds.retain(|kind| *kind != "null");
                match kinds[..] {
                    [kind] if before == 2 => Type::Nullable(Box::new(self.of_kind(kind, schema, name, within))),
                    _ => Type::Any,
                }
            }
            _ => Type::Any,
        }
    }

    fn of_kind(&mut self, kind: &str, schema: &Value, name: &str, position: SchemaPosition<'_>) -> Type {
        match kind {
            "boolean" => Type::Boolean,
            "integer" => Type::Integer,
            "number" => Type::Number,
            "string" => Type::Text,
            "array" => Type::List(Box::new(self.value(&schema["items"], name, position))),
            "object" => match schema["properties"].as_object() {
                Some(properties) if !properties.is_empty() => self.shared_record(schema, name, position),
                _ => Type::Map(Box::new(self.value(&schema["additionalProperties"], name, position))),
            },
            _ => Type::Any,
        }
    }

    /// Returns the record for an object schema, reusing an earlier one if possible. A truncated record is regenerated
    /// if its schema is used again at a smaller depth, so each schema is generated at most [`DEPTH_MAX`] times.
    fn shared_record(&mut self, schema: &Value, name: &str, position: SchemaPosition<'_>) -> Type {
        let address = std::ptr::from_ref(schema);
        if let Some(known) = self.generated.get(&address)
            && known.truncated_at.is_none_or(|depth| depth <= position.depth)
        {
            self.truncations += usize::from(known.truncated_at.is_some());
            return known.value.clone();
        }
        let truncations = self.truncations;
        let value = self.record(schema, name, position);
        let generated = Generated {
            value: value.clone(),
            truncated_at: (self.truncations > truncations).then_some(position.depth),
        };
        self.generated.insert(address, generated);
        value
    }

    fn record(&mut self, schema: &Value, name: &str, position: SchemaPosition<'_>) -> Type {
        let required = schema["required"].as_array().into_iter().flatten();
        let required: BTreeSet<&str> = required.filter_map(Value::as_str).collect();
        let properties = schema["properties"].as_object().into_iter().flatten();
        let fields: Vec<Field> = properties
            .map(|(key, value)| Field {
                name: key.clone(),
                about: value["description"].as_str().unwrap_or_default().to_owned(),
                required: required.contains(key.as_str()),
                value: self.value(value, key, position),
            })
            .collect();
        let plain = pascal(name);
        let plain = if plain.is_empty() { "Record".to_owned() } else { plain };
        let numbered = (2..).map(|number| format!("{plain}{number}"));
        let mut free = [plain.clone()]
            .into_iter()
            .chain(numbered)
            .filter(|name| !self.names.contains(name));
        let name = free.next().unwrap_or(plain);
        self.names.insert(name.clone());
        self.all.push(Record {
            name: name.clone(),
            about: schema["description"].as_str().unwrap_or_default().to_owned(),
            fields,
        });
        Type::Record(name)
    }
}
