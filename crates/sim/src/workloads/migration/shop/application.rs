//! The native application `shop`, which stores the rows that its client sends.
//!
//! The first cluster runs version 1, and the second cluster version 2, which has one more table. No move connects them.

use std::collections::BTreeMap;

use client::wire::Manifest;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Context, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use server::operator::package::{Package, PackagedCode};

pub(in crate::workloads::migration) const APPLICATION: &str = "shop";

/// The tables in the first and in the second cluster.
const TABLES: [&[&str]; 2] = [&["customers", "orders"], &["customers", "orders", "lines"]];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Row {
    pub document: Value,
    pub expires_at: Option<u64>,
}

/// Rows by `TABLE/KEY`.
pub(super) type Rows = BTreeMap<String, Row>;
/// Rows to write or to delete, by `TABLE/KEY`. The payload of the command `write` has one such map for each cluster,
/// because the client does not know which cluster will apply it.
pub(super) type Writes = BTreeMap<String, Option<Row>>;

/// The reply to the command `write`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The cluster that applied the command: the first (0) or the second (1).
    pub side: usize,
    pub time_ms: u64,
    /// All rows before the command.
    pub rows: Rows,
}

/// Returns the version for the first (0) or the second (1) cluster.
pub(in crate::workloads::migration) fn package(side: usize) -> anyhow::Result<Package> {
    let mut text = format!("application = {APPLICATION:?}\nversion = {}\n", side + 1);
    text.push_str("[[commands]]\nname = \"write\"\n");
    text.extend(TABLES[side].iter().map(|name| format!("[[tables]]\nname = {name:?}\n")));
    Ok(Package::new(Manifest::from_toml(&text)?, PackagedCode::Native))
}

pub(in crate::workloads) fn versions() -> [NativeApplication; 2] {
    [0, 1].map(|side| NativeApplication::new(APPLICATION, Version(side + 1), Shop { side: side as usize }))
}

struct Shop {
    side: usize,
}

impl sdk::Application for Shop {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let receipt = Receipt {
            side: self.side,
            time_ms: context.time_ms(),
            rows: self.rows(context)?,
        };
        for (name, row) in &command.json::<[Writes; 2]>()?[self.side] {
            let (table, key) = name.split_once('/').unwrap_or_default();
            let mut table = context.table::<Value>(table);
            match row.as_ref().map(|row| (&row.document, row.expires_at)) {
                Some((document, Some(at))) => table.put_until(key, document, at)?,
                Some((document, None)) => table.put(key, document)?,
                None => table.delete(key),
            }
        }
        Reply::json(&receipt)
    }
}

impl Shop {
    fn rows(&self, context: &mut Context<'_>) -> Result<Rows, Refusal> {
        let mut rows = Rows::new();
        for name in TABLES[self.side] {
            let mut table = context.table::<Value>(name);
            for row in table.scan().rows()? {
                let (id, expires_at) = (format!("{name}/{}", row.key_text()), table.expires_at(&row.key));
                let document = row.document;
                rows.insert(id, Row { document, expires_at });
            }
        }
        Ok(rows)
    }
}
