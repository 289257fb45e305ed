//! `seachange app test --from`: selects the rows of a migration test, and reports its result.

use std::path::{Path, PathBuf};

use host::Registry;

use super::edits::Edits;
use super::generate::Generator;
use super::round_trip::{Failure, Passed, Phase, Versions, Write};
use super::shrink::{Test, shrink};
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
    /// Test the migration from the built version in this directory: upgrade, revert and upgrade again. Repeat the flag to
    /// compare the result with that of upgrading through the further versions
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path(), conflicts_with = "recording")]
    pub from: Vec<PathBuf>,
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
    pub fn run(&self, previous: &Path, skipped: &[PathBuf], directory: &Path) -> anyhow::Result<()> {
        let [old, new] = [previous, directory].map(|it| Package::read(it, false));
        let (old, new) = (old?, new?);
        let has_history = new.manifest.migrations.is_some() || new.manifest.baseline.is_some();
        let versions = &Versions {
            registry: Registry::new(Vec::new()),
            old: old.into_candidate()?,
            new: new.into_candidate()?,
        };
        let skipped = skipped.iter().map(|it| Package::read(it, false)?.into_candidate());
        let skipped = skipped.collect::<Result<Vec<_>, _>>()?;
        let earlier = skipped.iter().chain([&versions.old]);
        require_application(
            earlier.map(|it| &it.manifest.application),
            &versions.new.manifest.application,
        )?;
        let edits = &mut Edits {
            versions,
            generator: Generator::new(self.seed, self.cases),
            cases: self.cases,
        };
        let rows = self
            .rows
            .as_ref()
            .map_or_else(|| Ok(edits.old_rows()), |path| exported_rows(versions, path))?;
        if rows.is_empty() {
            let remedy = "Give the tables row schemas, or name an export that has rows with --rows.";
            return Err(CliError::failed("the test has no rows", remedy).into());
        }
        let test: Test<'_> = &|writes| versions.run(writes).map(drop);
        let run = |writes: &[Write]| {
            versions
                .run(writes)
                .or_else(|it| report_failure(versions, test, writes, it))
        };
        let mut passed = run(&rows)?;
        let mut findings = versions.findings(&passed);
        if !skipped.is_empty() {
            let failed = |reason: String| {
                CliError::failed(
                    format!("the upgrade through each version failed: {}", shortened(&reason)),
                    "",
                )
            };
            findings
                .mistakes
                .extend(versions.skipping_difference(&skipped, &rows, &passed).map_err(failed)?);
        }
        if let Some((first, others)) = findings.mistakes.split_first().filter(|_| has_history) {
            others.iter().for_each(|it| warn(it));
            return Err(CliError::failed(shortened(first), "")
                .with_code("migration_failed")
                .into());
        }
        (passed
            .warnings
            .iter()
            .chain(&findings.mistakes)
            .chain(&findings.warnings))
        .for_each(|it| warn(it));
        let updates = edits.updates(&passed.converted);
        if !updates.is_empty() {
            passed = run(&[&rows[..], &updates].concat())?;
        }
        let edited = test_retention(edits, &rows, &passed, has_history)?;
        report(versions, &rows, updates.len() + edited, &passed)
    }
}

fn require_application<'a>(mut names: impl Iterator<Item = &'a String>, expected: &str) -> Result<(), CliError> {
    names.find(|it| *it != expected).map_or(Ok(()), |other| {
        let what = format!("{other} and {expected} are different applications");
        Err(CliError::usage(what, "Name versions of one application."))
    })
}

/// Tests both versions with updates, inserts, deletions and changes of parent. Returns the number of those writes.
fn test_retention(edits: &mut Edits<'_>, rows: &[Write], passed: &Passed, is_strict: bool) -> anyhow::Result<usize> {
    let versions = edits.versions;
    let mut writes = [rows, &edits.mixture(Phase::New, &passed.converted)].concat();
    // A failure occurs again below, where its input is reduced.
    if let Ok((_, reverted)) = versions.acceptable(&writes) {
        writes.extend(edits.mixture(Phase::Reverted, &reverted));
        writes = versions.acceptable(&writes).map_or(writes, |(accepted, _)| accepted);
    }
    match versions.check_retention(&writes) {
        Err(failure) if is_strict => report_failure(versions, &|it| versions.check_retention(it), &writes, failure)?,
        Err(Failure { stage, reason }) => warn(&format!("{stage} failed: {reason}")),
        Ok(()) => {}
    }
    Ok(writes.iter().filter(|it| it.phase != Phase::Old).count())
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
            phase: Phase::Old,
            table,
            key: row.key,
            document: Some(document),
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

fn report_failure<T>(versions: &Versions, test: Test<'_>, writes: &[Write], failure: Failure) -> anyhow::Result<T> {
    let (mut writes, Failure { stage, reason }) = shrink(versions, test, writes.to_vec(), failure);
    writes.sort_by_key(|it| it.phase as u8);
    if !writes.is_empty() {
        output::line(format!("smallest failing input (rows: {}):", writes.len()))?;
    }
    for write in writes.iter().take(LINES_SHOWN_MAX) {
        let (version, table) = (versions.writer(write.phase).manifest.version, &write.table);
        let key = String::from_utf8_lossy(&write.key);
        output::line(match &write.document {
            Some(document) => format!(
                "  version {version} writes {table} {key:?}: {}",
                shortened(&String::from_utf8_lossy(document))
            ),
            None => format!("  version {version} deletes {table} {key:?}"),
        })?;
    }
    let remedy = if writes.is_empty() {
        ""
    } else {
        "Correct the conversion. If the application never writes such a row, narrow the schema of the version that \
         writes it, or test with real rows (--rows)."
    };
    Err(
        CliError::failed(format!("{stage} failed: {}", shortened(&reason)), remedy)
            .with_code("migration_failed")
            .into(),
    )
}

fn report(versions: &Versions, writes: &[Write], edits: usize, passed: &Passed) -> anyhow::Result<()> {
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
    for ((table, pointer), (count, key)) in passed.discards.iter().take(LINES_SHOWN_MAX) {
        let what = if pointer.is_empty() {
            "whole rows".to_owned()
        } else {
            format!("values of {pointer:?}")
        };
        output::line(shortened(&format!(
            "finalizing would discard {what} in table {table}: {count}"
        )))?;
        if let Some(document) = passed.original.get(&(table.clone(), key.clone())) {
            let [key, document] = [key, document].map(|it| String::from_utf8_lossy(it));
            output::line(format!("  for example, row {key:?}: {}", shortened(&document)))?;
        }
    }
    if passed.discards.len() > LINES_SHOWN_MAX {
        output::line(format!(
            "further fields with discarded values: {}",
            passed.discards.len() - LINES_SHOWN_MAX
        ))?;
    }
    let rows = writes.len();
    let [from, to] = [&versions.old, &versions.new].map(|it| it.manifest.version);
    output::line(format!(
        "the migration from version {from} to {to} passed upgrade, revert and upgrade (rows: {rows}, generated writes: {edits})"
    ))
}
