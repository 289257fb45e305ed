//! `seachange collection export`. The records go to a temporary file first, because a CSV header depends on all of them,
//! and so that a failed export writes nothing.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Seek, Write};
use std::path::PathBuf;

use anyhow::Context;
use client::wire::CollectionRules;
use environment::Environment;
use serde_json::json;

use super::api::counted;
use super::columns::Columns;
use super::find::{PAGE_DOCUMENTS, Pages, Search};
use super::record;
use crate::cli::exit::CliError;
use crate::cli::interrupt::InterruptibleFile;
use crate::cli::output_file::{self, Compressor};
use crate::cli::{durable_file, home, output};

/// The format of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One JSON object per line
    Ndjson,
    /// Comma-separated values, with a column for each top-level field
    Csv,
}

/// Flags of `collection export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection export books --output books.csv

`seachange collection import` restores the ids, documents and explicit expiry times. Rules, earlier versions and files
are not exported. All documents reflect one log index.")]
pub struct Arguments {
    #[command(flatten)]
    pub search: Search,
    /// File to create or replace, which is compressed if its name ends in .gz or .zst [default: standard output]
    #[arg(long, value_name = "FILE", value_parser = home::path())]
    pub output: Option<PathBuf>,
    /// Format of the export [default: csv with --plain or if the file is named .csv, and otherwise ndjson]
    #[arg(long)]
    pub format: Option<Format>,
    /// Write CSV for other tools: ordinary titles, and empty cells for null. An import cannot restore all types, ids and text from it
    #[arg(long)]
    pub plain: bool,
    /// Leave out the documents that are files, instead of failing
    #[arg(long)]
    pub skip_files: bool,
}

/// The records of an export, one per line.
struct Spool {
    records: File,
    /// `None` for NDJSON.
    columns: Option<Columns>,
    documents: u64,
    skipped_files: u64,
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        if self.plain && !self.is_csv() {
            return Err(CliError::usage("--plain applies only to CSV", "Omit --plain or --format.").into());
        }
        if let Some(path) = &self.output {
            output_file::warn_if_misleading(path, if self.is_csv() { "csv" } else { "ndjson" });
        }
        let spool = self
            .search
            .consistently("/documents", environment, |pages| self.read(pages))
            .await?;
        let (documents, skipped_files) = (spool.documents, spool.skipped_files);
        let mut text = format!("exported {}", counted(documents, "document"));
        if skipped_files > 0 {
            text += &format!(", and skipped {}", counted(skipped_files, "file"));
        }
        // A summary on the standard output would become a part of the export.
        let Some(path) = self.output.as_ref().filter(|it| !durable_file::is_standard_output(it)) else {
            spool.write_to(std::io::stdout().lock())?;
            if !self.search.cluster.json {
                output::progress(text);
            }
            return Ok(());
        };
        let written = durable_file::replace(path, |file| {
            let mut out = Compressor::new(path, InterruptibleFile::new(file)?);
            spool.write_to(&mut out)?;
            out.finish()
        });
        written.with_context(|| format!("cannot write {}", path.display()))?;
        let summary = json!({"documents": documents, "skipped_files": skipped_files});
        self.search.cluster.print(&summary, text)
    }

    fn is_csv(&self) -> bool {
        let is_named_csv = self
            .output
            .as_ref()
            .is_some_and(|path| output_file::extension(path) == "csv");
        self.format
            .map_or(self.plain || is_named_csv, |format| format == Format::Csv)
    }

    async fn read(&self, mut pages: Pages) -> anyhow::Result<Spool> {
        let mut columns = None;
        if self.is_csv() {
            columns = Some(Columns::new(pages.collection.schema().await?.as_ref(), self.plain));
        }
        let mut records = BufWriter::new(tempfile::tempfile().context("cannot create a temporary file")?);
        let (mut documents, mut skipped_files) = (0, 0);
        let mut rules: Option<CollectionRules> = None;
        while let Some(page) = pages.next(Some(PAGE_DOCUMENTS)).await? {
            if rules.is_none() && page.documents.iter().any(|listed| listed.expires_at_ms.is_some()) {
                rules = Some(pages.collection.describe().await?.rules);
            }
            for mut listed in page.documents {
                if listed.value.is_some() && !self.skip_files {
                    let what = format!("nothing was exported, because document {:?} is a file", listed.id);
                    let remedy = "Add --skip-files, or use `seachange migrate export`, which includes files.";
                    return Err(CliError::failed(what, remedy).into());
                } else if listed.value.is_some() {
                    skipped_files += 1;
                    continue;
                }
                // An import makes every expiry time explicit, after which neither writes nor the rule would change it.
                listed.omit_expiry_by_rule(rules.as_ref().and_then(|rules| rules.expire_after_ms));
                let line = record::encode(&listed, |fields| columns.as_ref().is_none_or(|it| it.can_hold(fields)));
                if let Some(columns) = &mut columns {
                    columns.observe(&record::members(&line).unwrap_or_default());
                }
                writeln!(records, "{line}").context("cannot write a temporary file")?;
                documents += 1;
            }
        }
        Ok(Spool {
            records: records.into_inner().context("cannot write a temporary file")?,
            columns,
            documents,
            skipped_files,
        })
    }
}

impl Spool {
    fn write_to(mut self, mut out: impl Write) -> std::io::Result<()> {
        self.records.rewind()?;
        let Some(layout) = self.columns.map(Columns::finish) else {
            std::io::copy(&mut self.records, &mut out)?;
            return out.flush();
        };
        layout
            .notes()
            .iter()
            .for_each(|note| output::progress(format!("note: {}", output::one_line(note))));
        // The error keeps its kind, so that a closed pipe is recognized.
        let as_io = |error: csv::Error| match error.kind() {
            csv::ErrorKind::Io(cause) => std::io::Error::new(cause.kind(), error.to_string()),
            _ => error.into(),
        };
        let mut table = csv::Writer::from_writer(out);
        table.write_record(layout.header()).map_err(as_io)?;
        for line in BufReader::new(self.records).lines() {
            let row = layout.row(&record::members(&line?).unwrap_or_default());
            table.write_record(row).map_err(as_io)?;
        }
        table.flush()
    }
}
