//! `seachange migrate start --estimate`: counts the rows that would be copied.

use std::collections::BTreeMap;

use client::Admin;
use client::wire::RangeParameters;
use serde::Serialize;

use super::{StartArguments, tables_or_all};
use crate::cli::output;

/// The estimated size of a migration.
#[derive(Debug, Serialize)]
struct Estimate {
    /// The number of rows in each source table.
    tables: BTreeMap<String, u64>,
    rows: u64,
    /// The minimum duration at the requested rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    seconds: Option<u64>,
}

/// Counts the rows in the source cluster, without changing anything.
pub(super) async fn run(source: &Admin, arguments: &StartArguments) -> anyhow::Result<()> {
    let application = &arguments.app;
    let mut tables = BTreeMap::new();
    for table in tables_or_all(source, application, &arguments.tables).await? {
        let name = source_table(&table);
        tables.insert(name.to_owned(), count(source, application, name).await?);
    }
    let rows: u64 = tables.values().sum();
    let seconds = arguments.rows_per_second.map(|rate| rows.div_ceil(rate.max(1)));
    if arguments.cluster.json {
        return output::json(&Estimate { tables, rows, seconds });
    }
    for (name, count) in &tables {
        output::line(format!("  {name}: {} rows", output::grouped(*count)))?;
    }
    let pace = seconds.map(|seconds| format!(", in at least {} s", output::grouped(seconds)));
    output::line(format!(
        "{} rows would be copied{}; nothing was done.",
        output::grouped(rows),
        pace.unwrap_or_default()
    ))
}

/// Returns the source table's name from a `--table` value.
fn source_table(table: &str) -> &str {
    table.split_once('=').map_or(table, |(from, _)| from)
}

async fn count(source: &Admin, application: &str, table: &str) -> anyhow::Result<u64> {
    let mut parameters = RangeParameters::default();
    let mut rows = 0;
    loop {
        let range = source.range_digest(application, table, &parameters).await?;
        rows += range.rows;
        match range.next {
            Some(next) => parameters.cursor = Some(next),
            None => return Ok(rows),
        }
    }
}
