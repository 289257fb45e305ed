//! The native application `records`, which has every kind of state that an application can have.
//!
//! Version 2 has another shape for the table `items`, and moves the field `note` of `profiles` to the table `notes`.

use std::collections::BTreeMap;

use client::wire::Manifest;
use host::NativeApplication;
use machine::{TIMERS, Version};
use sdk::{Blob, Command, Context, Migration, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use server::operator::package::{Package, PackagedCode};

pub(super) const APPLICATION: &str = "records";
/// The stream that has one event for each operation.
pub(super) const STREAM: &str = "records.log";

const DECLARATIONS: &str = r#"
application = "records"
commands = [{ name = "run" }, { name = "fire" }, { name = "piece" }]
queries = [{ name = "dump" }]
streams = [{ name = "records.log" }]
"#;
const VERSION_1: &str = r#"
version = 1
tables = [
    { name = "items", indexes = [{ name = "code", fields = ["code"], unique = true }] },
    { name = "profiles" }, { name = "files" }, { name = "pieces" }, { name = "firings" },
]
"#;
const VERSION_2: &str = r#"
version = 2
tables = [
    { name = "items", shape = 2, converts = [1], indexes = [{ name = "code", fields = ["code"], unique = true }] },
    { name = "profiles" }, { name = "notes" }, { name = "files" }, { name = "pieces" }, { name = "firings" },
]
moves = [{ from = "profiles", to = "notes", fields = ["note"] }]
"#;

/// The payload of the command `run`. Lifetimes and delays are in milliseconds from the command's log time.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Operation {
    Put {
        key: String,
        value: u64,
        lifetime: Option<u64>,
    },
    Delete {
        key: String,
    },
    /// Changes only the expiry time of an item.
    Expire {
        key: String,
        lifetime: Option<u64>,
    },
    /// Exchanges the unique codes of two items.
    Swap {
        keys: [String; 2],
    },
    /// Writes or deletes a profile.
    Profile {
        key: String,
        value: Option<u64>,
    },
    /// Replaces or deletes a file.
    Attach {
        key: String,
        file: Option<Blob>,
    },
    Schedule {
        key: String,
        delay: u64,
        fails: bool,
    },
    Cancel {
        key: String,
    },
}

/// The reply to the command `run`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// Nodes compare replies, so they must draw the same numbers.
    pub random: [u64; 2],
    pub time_ms: u64,
    pub index: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Item {
    pub value: u64,
    /// The value in the unique index.
    pub code: u64,
    pub expires_at: Option<u64>,
}

/// The contents of the tables, in a form that does not depend on the version.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tables {
    pub items: BTreeMap<String, Item>,
    /// The name and the note of each profile.
    pub profiles: BTreeMap<String, [Option<u64>; 2]>,
    /// The contents of each file, or `None` if one of its chunks is missing or has an expiry time.
    pub files: BTreeMap<String, Option<String>>,
}

/// The reply to the query `dump`, whose payload is a list of timer keys.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Dump {
    pub time_ms: u64,
    pub tables: Tables,
    /// The keys of the items, in the order of the unique index.
    pub indexed: Vec<String>,
    /// Whether each timer is pending, and how often it has fired.
    pub timers: Vec<(bool, u64)>,
}

pub(super) fn package(version: u32) -> anyhow::Result<Package> {
    let layout = if version == 1 { VERSION_1 } else { VERSION_2 };
    let manifest = Manifest::from_toml(&[DECLARATIONS, layout].concat())?;
    Ok(Package::new(manifest, PackagedCode::Native))
}

pub(in crate::workloads) fn versions() -> [NativeApplication; 2] {
    [1, 2].map(|version| NativeApplication::new(APPLICATION, Version(version.into()), Records { version }))
}

struct Records {
    /// The version, which is also the shape of `items`.
    version: u16,
}

/// Returns the name of the field that holds an item's value in a shape.
fn value_field(shape: u16) -> &'static str {
    if shape == 1 { "value" } else { "weight" }
}

fn number(document: &Value, field: &str) -> Result<u64, Refusal> {
    let number = document[field].as_u64();
    number.ok_or_else(|| Refusal::new(format!("{document} has no field {field}")))
}

impl sdk::Application for Records {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "run" => {
                let (serial, operation): (u64, Operation) = command.json()?;
                self.run(context, operation)?;
                context.emit_unkeyed(STREAM, &serial)?;
                Reply::json(&Receipt {
                    time_ms: context.time_ms(),
                    index: context.index(),
                    random: [context.keyed_random(), context.keyed_random()],
                })
            }
            "fire" => {
                let (key, fails): (String, bool) = command.json()?;
                let count = context.table::<u64>("firings").get(&key)?.unwrap_or(0);
                context.table("firings").put(&key, &(count + 1))?;
                if fails {
                    // An invalid host call fails the command as a panic would, but prints nothing.
                    context.host().delete("missing", b"key");
                }
                Ok(Reply::empty())
            }
            "piece" => Blob::take(context, command),
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        let mut timers = Vec::new();
        for key in query.json::<Vec<String>>()? {
            let is_pending = context.host().get(TIMERS, key.as_bytes(), &mut Vec::new());
            timers.push((is_pending, context.table::<u64>("firings").get(&key)?.unwrap_or(0)));
        }
        let indexed = context.table::<Value>("items").index("code").rows()?;
        Reply::json(&Dump {
            time_ms: context.time_ms(),
            tables: self.tables(context)?,
            indexed: indexed.iter().map(sdk::Row::key_text).collect(),
            timers,
        })
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        let document: Value = row.json()?;
        let value = number(&document, value_field(row.from))?;
        sdk::to_json(&json!({"code": document["code"], value_field(row.to): value}))
    }
}

impl Records {
    fn run(&self, context: &mut Context<'_>, operation: Operation) -> Result<(), Refusal> {
        let now = context.time_ms();
        match operation {
            Operation::Put { key, value, lifetime } => {
                let item = Item {
                    value,
                    code: value,
                    expires_at: lifetime.map(|lifetime| now + lifetime),
                };
                self.store(context, &key, &item)?;
            }
            Operation::Delete { key } => context.table::<Value>("items").delete(key),
            Operation::Expire { key, lifetime } => {
                let mut items = context.table::<Value>("items");
                match lifetime {
                    _ if !items.contains(&key) => {}
                    Some(lifetime) => items.expire(key, now + lifetime),
                    None => items.keep(key),
                }
            }
            Operation::Swap { keys: [first, second] } => {
                if let Some((mut one, mut other)) = self.load(context, &first)?.zip(self.load(context, &second)?) {
                    std::mem::swap(&mut one.code, &mut other.code);
                    self.store(context, &first, &one)?;
                    self.store(context, &second, &other)?;
                }
            }
            Operation::Profile { key, value } => self.write_profile(context, &key, value)?,
            Operation::Attach { key, file } => {
                if let Some(replaced) = context.table::<Blob>("files").get(&key)? {
                    replaced.delete(context);
                    context.table::<Blob>("files").delete(&key);
                }
                if let Some(file) = file {
                    file.keep(context)?;
                    context.table("files").put(&key, &file)?;
                }
            }
            Operation::Schedule { key, delay, fails } => context.schedule(&key, now + delay, "fire", &(&key, fails))?,
            Operation::Cancel { key } => context.cancel(key),
        }
        Ok(())
    }

    fn load(&self, context: &mut Context<'_>, key: &str) -> Result<Option<Item>, Refusal> {
        let mut items = context.table::<Value>("items");
        let Some(document) = items.get(key)? else {
            return Ok(None);
        };
        Ok(Some(Item {
            value: number(&document, value_field(self.version))?,
            code: number(&document, "code")?,
            expires_at: items.expires_at(key),
        }))
    }

    fn store(&self, context: &mut Context<'_>, key: &str, item: &Item) -> Result<(), Refusal> {
        let document = json!({"code": item.code, value_field(self.version): item.value});
        match item.expires_at {
            Some(at) => context.table("items").put_until(key, &document, at),
            None => context.table("items").put(key, &document),
        }
    }

    fn write_profile(&self, context: &mut Context<'_>, key: &str, value: Option<u64>) -> Result<(), Refusal> {
        let rows = match self.version {
            1 => vec![("profiles", json!({"name": value, "note": value}))],
            _ => vec![("profiles", json!({"name": value})), ("notes", json!({"note": value}))],
        };
        for (table, document) in rows {
            match value {
                Some(_) => context.table(table).put(key, &document)?,
                None => context.table::<Value>(table).delete(key),
            }
        }
        Ok(())
    }

    fn tables(&self, context: &mut Context<'_>) -> Result<Tables, Refusal> {
        let mut tables = Tables::default();
        for row in context.table::<Value>("items").scan().rows()? {
            let item = self.load(context, &row.key_text())?;
            tables.items.extend(item.map(|item| (row.key_text(), item)));
        }
        let notes = if self.version == 1 { "profiles" } else { "notes" };
        for (position, (table, field)) in [("profiles", "name"), (notes, "note")].into_iter().enumerate() {
            for row in context.table::<Value>(table).scan().rows()? {
                tables.profiles.entry(row.key_text()).or_default()[position] = row.document[field].as_u64();
            }
        }
        for row in context.table::<Blob>("files").scan().rows()? {
            // The workload's files have one chunk.
            let chunk = format!(
                "{}/00000000",
                json!(row.document)["upload"].as_str().unwrap_or_default()
            );
            let is_kept = context.table::<()>("pieces").expires_at(chunk).is_none();
            let contents = row.document.read(context).ok().filter(|_| is_kept);
            let contents = contents.and_then(|bytes| String::from_utf8(bytes).ok());
            tables.files.insert(row.key_text(), contents);
        }
        Ok(tables)
    }
}
