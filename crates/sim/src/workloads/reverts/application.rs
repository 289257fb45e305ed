//! The native application `tickets`. Each version drops a field and an enum value of its predecessor, and adds its own.
//!
//! Every ticket is stored twice. An upgrade changes the shape of one table, and moves the rows of the other.

use std::collections::BTreeMap;

use client::wire::Manifest;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Context, Migration, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use server::operator::package::{Package, PackagedCode};

use super::model::{Model, Operation, detail_field};

pub(in crate::workloads) const APPLICATION: &str = "tickets";
pub(super) const VERSION_MAX: u16 = 4;

/// The payload of the command `write`.
#[derive(Serialize, Deserialize)]
pub(in crate::workloads) struct Batch {
    pub operations: Vec<(String, Operation)>,
    /// The version that traps after it has performed the operations.
    pub traps_in: Option<u16>,
}

/// Returns the number in a version's manifest. Each version also has a fix, with the same code and the next number.
pub(super) fn number(version: u16, is_fix: bool) -> u32 {
    2 * u32::from(version) - 1 + u32::from(is_fix)
}

pub(in crate::workloads) fn package(version: u16, is_fix: bool) -> anyhow::Result<Package> {
    package_with(version, is_fix, r#"query = "up", back_query = "down""#)
}

/// Returns a package whose move has jq programs, which a cluster without its code can run too.
pub(in crate::workloads) fn portable_package(version: u16) -> anyhow::Result<Package> {
    let [up, down] = [version, version - 1].map(|to| {
        let state = r#"(if .state == "closed" then .state else "open" end)"#;
        format!(".document | {{count, state: {state}, {}: 0}}", detail_field(to))
    });
    let programs = format!("key = '.key', back_key = '.key', document = '{up}', back = '{down}'");
    package_with(version, false, &programs)
}

fn package_with(version: u16, is_fix: bool, programs: &str) -> anyhow::Result<Package> {
    let number = number(version, is_fix);
    let converts: Vec<u16> = (1..version).collect();
    let mut manifest = format!(
        r#"
application = "{APPLICATION}"
version = {number}
commands = [{{ name = "write" }}]
queries = [{{ name = "up" }}, {{ name = "down" }}]
tables = [
    {{ name = "reshaped", shape = {version}, converts = {converts:?} }},
    {{ name = "moved{version}" }},
    {{ name = "model" }},
]
"#
    );
    manifest.extend(
        converts
            .last()
            .map(|previous| format!(r#"moves = [{{ from = "moved{previous}", to = "moved{version}", {programs} }}]"#)),
    );
    Ok(Package::new(Manifest::from_toml(&manifest)?, PackagedCode::Native))
}

pub(in crate::workloads) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=VERSION_MAX).flat_map(|version| {
        [false, true]
            .map(|is_fix| NativeApplication::new(APPLICATION, Version(number(version, is_fix)), Tickets { version }))
    })
}

struct Tickets {
    /// The version, which is also the shape of the table `reshaped`.
    version: u16,
}

impl sdk::Application for Tickets {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let batch: Batch = command.json()?;
        let mut model = context.table::<Model>("model").get("all")?.unwrap_or_default();
        let now_ms = context.time_ms();
        model.remove_expired(now_ms);
        for table in ["reshaped".to_owned(), format!("moved{}", self.version)] {
            self.check(context, &table, &model)?;
            for (key, operation) in &batch.operations {
                self.write(context, &table, key, *operation)?;
            }
        }
        for (key, operation) in &batch.operations {
            model.apply(self.version, now_ms, key, *operation);
        }
        context.table("model").put("all", &model)?;
        if batch.traps_in == Some(self.version) {
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("the workload requested a trap"));
        }
        Ok(Reply::empty())
    }

    fn query(&self, _: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        let input: Value = query.json()?;
        let to = self.version - u16::from(query.name == "down");
        let document = input.get("document").filter(|it| !it.is_null());
        Reply::json(&document.map(|it| convert(it, to)))
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        sdk::to_json(&convert(&row.json::<Value>()?, row.to))
    }
}

fn convert(document: &Value, to: u16) -> Value {
    let state = if document["state"] == "closed" {
        "closed"
    } else {
        "open"
    };
    json!({"count": document["count"], "state": state, detail_field(to): 0})
}

impl Tickets {
    fn check(&self, context: &mut Context<'_>, table: &str, model: &Model) -> Result<(), Refusal> {
        let rows = context.table::<Value>(table).scan().rows()?;
        let actual: BTreeMap<String, Value> = rows.into_iter().map(|row| (row.key_text(), row.document)).collect();
        let expected = model.rows(self.version);
        let mut keys = actual.keys().chain(expected.keys());
        let Some(key) = keys.find(|key| actual.get(*key) != expected.get(*key)) else {
            return Ok(());
        };
        Err(Refusal::json(&json!({
            "version": self.version,
            "table": table,
            "key": key,
            "actual": actual.get(key),
            "expected": expected.get(key),
        })))
    }

    fn write(&self, context: &mut Context<'_>, table: &str, key: &str, operation: Operation) -> Result<(), Refusal> {
        let now_ms = context.time_ms();
        let mut table = context.table::<Value>(table);
        let initial = || json!({"count": 0, "state": "open", detail_field(self.version): 0});
        let mut document = table.get(key)?.unwrap_or_else(initial);
        match operation {
            Operation::Delete => {
                table.delete(key);
                return Ok(());
            }
            Operation::ExpireAfter(ms) => {
                table.put(key, &document)?;
                table.expire(key, now_ms + ms);
                return Ok(());
            }
            Operation::Increment => document["count"] = json!(document["count"].as_u64().map(|count| count + 1)),
            Operation::SetDetail(detail) => document[detail_field(self.version)] = json!(detail),
            Operation::SetState(state) => document["state"] = json!(state.name(self.version)),
        }
        table.put(key, &document)
    }
}
