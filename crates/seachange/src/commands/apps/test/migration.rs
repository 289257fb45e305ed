//! `seachange app test --from`: selects the rows of a migration test, and reports its result.

use std::path::{Path, PathBuf};

use host::Registry;
use machine::Grouping;
use rand::RngExt;
use serde_json::Value;

use super::generate::Generator;
use super::round_trip::{Failure, Passed, Rows, Versions, Write};
use super::shrink::shrink;
use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::apps::package::Package;
use crate::commands::migration::export::line::Line;
use crate::commands::migration::source::file::InputFile;

/// The size of the exported rows. A test holds several copies in memory.
const EXPORT_BYTES_MAX: usize = 256 << 20;
const LINES_SHOWN_MAX: usize = 20;
const LINE_BYTES_MAX: usize = 2000;

#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// Test the migration from the built version in this directory: upgrade, revert and upgrade again
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path(), conflicts_with = "recording")]
    pub from: Option<PathBuf>,
    /// Rows of the previous version, from `seachange migrate export` [default: generate them from the row schemas]
    #[arg(long, value_name = "FILE", requires = "from")]
    rows: Option<String>,
    /// Number of generated rows for each table and version
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000), requires = "from")]
    cases: u32,
    /// Seed of the generated rows
    #[arg(long, value_name = "N", default_value_t = 0, requires = "from")]
    seed: u64,
}

impl Flags {
    pub fn run(&self, previous: &Path, directory: &Path) -> anyhow::Result<()> {
        let [old, new] = [previous, directory].map(|it| Package::read(it, false)?.into_candidate());
        let versions = &Versions {
            registry: Registry::new(Vec::new()),
            old: old?,
            new: new?,
        };
        let [old, new] = [&versions.old, &versions.new].map(|it| &it.manifest.application);
        if old != new {
            return Err(CliError::usage(
                format!("{old} and {new} are different applications"),
                "Name two versions of one application.",
            )
            .into());
        }
        let generator = &mut Generator::new(self.seed, self.cases);
        let mut writes = match &self.rows {
            Some(path) => exported_rows(versions, path)?,
            None => self.old_rows(versions, generator),
        };
        if writes.is_empty() {
            return Err(CliError::failed(
                "the test has no rows",
                "Give the tables row schemas, or name an export that has rows with --rows.",
            )
            .into());
        }
        let run = |writes: &[Write]| {
            versions
                .run(writes)
                .or_else(|failure| report_failure(versions, writes, failure))
        };
        let (mut passed, count) = (run(&writes)?, writes.len());
        writes.extend(self.new_writes(versions, &passed.converted, generator));
        if writes.len() > count {
            passed = run(&writes)?;
        }
        report(versions, &writes, &passed)
    }

    fn old_rows(&self, versions: &Versions, generator: &mut Generator) -> Vec<Write> {
        let mut writes = Vec::new();
        for (table, schema) in &versions.old.contract.row_schemas {
            let grouping = versions
                .new
                .contract
                .steps
                .iter()
                .rev()
                .find_map(|it| it.from.get(table));
            for number in 1..=self.cases {
                let key = match grouping {
                    Some(Grouping::Prefix { separator }) => format!("{}{separator}{number}", generator.key()),
                    _ => number.to_string(),
                };
                let write = |it: Value| Write {
                    is_new: false,
                    table: table.clone(),
                    key: key.into(),
                    document: it.to_string().into(),
                };
                writes.extend(generator.document(schema).map(write));
            }
        }
        writes
    }

    /// Returns updates of converted rows. Each retains some fields, so that most references stay valid.
    fn new_writes(&self, versions: &Versions, converted: &Rows, generator: &mut Generator) -> Vec<Write> {
        let mut writes = Vec::new();
        for (table, schema) in &versions.new.contract.row_schemas {
            for ((_, key), stored) in converted
                .iter()
                .filter(|(name, _)| name.0 == *table)
                .take(self.cases as usize)
            {
                let Some(generated) = generator.document(schema) else {
                    continue;
                };
                let mut mixed = generated.clone();
                if let (Value::Object(fields), Ok(Value::Object(stored))) = (&mut mixed, json::parse(stored)) {
                    fields.extend(stored.into_iter().filter(|_| generator.rng.random_bool(0.5)));
                }
                let valid = [mixed, generated]
                    .into_iter()
                    .map(|it| it.to_string())
                    .find(|it| schema.violation(it.as_bytes()).is_none());
                writes.extend(valid.map(|it| Write {
                    is_new: true,
                    table: table.clone(),
                    key: key.clone(),
                    document: it.into(),
                }));
            }
        }
        writes
    }
}

fn exported_rows(versions: &Versions, path: &str) -> anyhow::Result<Vec<Write>> {
    let (file, manifest) = (InputFile::open(path, None, false)?, &versions.old.manifest);
    let (mut lines, mut writes, mut bytes) = (file.lines()?, Vec::new(), 0);
    while let Some((number, line)) = lines.next_line()? {
        let invalid = |reason: String| CliError::failed(format!("line {number} of {}: {reason}", file.name()), "");
        let Line::Row { table, row } = line else { continue };
        let table = table.ok_or_else(|| invalid("it names no table".to_owned()))?;
        if manifest
            .table(&table)
            .is_none_or(|spec| row.shape.is_some_and(|it| it != spec.shape.0))
        {
            return Err(invalid(format!(
                "version {} has no table {table:?} in the row's shape",
                manifest.version
            ))
            .into());
        }
        let document = row.document.ok_or_else(|| invalid("it has no document".to_owned()))?;
        bytes += size_of::<Write>() + row.key.len() + document.len();
        if bytes > EXPORT_BYTES_MAX {
            return Err(invalid(format!(
                "the rows exceed the limit of {} MiB: test a part of them",
                EXPORT_BYTES_MAX >> 20
            ))
            .into());
        }
        writes.push(Write {
            is_new: false,
            table,
            key: row.key,
            document,
        });
    }
    lines.warnings().iter().for_each(|it| warn(it));
    Ok(writes)
}

fn shortened(text: &str) -> String {
    output::one_line(&machine::truncate_middle(text, LINE_BYTES_MAX)).to_string()
}

fn warn(text: &str) {
    output::progress(format!("warning: {}", shortened(text)));
}

fn report_failure(versions: &Versions, writes: &[Write], failure: Failure) -> anyhow::Result<Passed> {
    let (writes, Failure { stage, reason }) = shrink(versions, writes.to_vec(), failure);
    if !writes.is_empty() {
        output::line(format!("smallest failing input (rows: {}):", writes.len()))?;
    }
    for write in writes.iter().take(LINES_SHOWN_MAX) {
        let version = if write.is_new { &versions.new } else { &versions.old }
            .manifest
            .version;
        let [key, document] = [&write.key, &write.document].map(|it| String::from_utf8_lossy(it));
        output::line(format!(
            "  version {version} writes {} {key:?}: {}",
            write.table,
            shortened(&document)
        ))?;
    }
    let remedy = if writes.is_empty() {
        ""
    } else {
        "Correct the conversion. If the application never writes such a row, narrow its schema."
    };
    Err(
        CliError::failed(format!("{stage} failed: {}", shortened(&reason)), remedy)
            .with_code("migration_failed")
            .into(),
    )
}

fn report(versions: &Versions, writes: &[Write], passed: &Passed) -> anyhow::Result<()> {
    for table in versions
        .old
        .manifest
        .tables
        .iter()
        .filter(|table| writes.iter().all(|it| it.table != table.name))
    {
        warn(&format!("table {} was not tested, because it has no rows", table.name));
    }
    if let Some(first) = passed.skipped.first() {
        warn(&format!(
            "{} of the writes were rejected, as they would be in a cluster. The first reason: {first}",
            passed.skipped.len()
        ));
    }
    for ((table, pointer), count) in passed.discards.iter().take(LINES_SHOWN_MAX) {
        let what = if pointer.is_empty() {
            "whole rows".to_owned()
        } else {
            format!("values of {pointer:?}")
        };
        output::line(shortened(&format!(
            "finalizing would discard {what} in table {table}: {count}"
        )))?;
    }
    if passed.discards.len() > LINES_SHOWN_MAX {
        output::line(format!(
            "further fields with discarded values: {}",
            passed.discards.len() - LINES_SHOWN_MAX
        ))?;
    }
    let [old, new] = [false, true].map(|is_new| writes.iter().filter(|it| it.is_new == is_new).count());
    let [from, to] = [&versions.old, &versions.new].map(|it| it.manifest.version);
    output::line(format!(
        "the migration from version {from} to {to} passed upgrade, revert and upgrade (rows: {old}, generated updates: {new})"
    ))
}
