//! `seachange migrate export`: writes rows as newline-delimited JSON.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use client::wire::{Row, RowsParameters};
use environment::Environment;
use serde::Serialize;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// The number of rows per request.
const PAGE_ROWS: usize = 1000;

/// Flags of `migrate export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate export --app ledger --out ledger.ndjson
  seachange migrate export --app ledger --table accounts

Each line contains the table, the key and the document. Import the file with `seachange migrate start --from ledger.ndjson`.")]
pub struct ExportArguments {
    /// Name of the application
    #[arg(long)]
    pub app: String,
    /// Table to export; can be repeated [default: all]
    #[arg(long = "table", value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Output file [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

#[derive(Serialize)]
struct Line<'l> {
    table: &'l str,
    #[serde(flatten)]
    row: &'l Row,
}

impl ExportArguments {
    /// Exports the rows.
    ///
    /// # Errors
    /// Fails if the cluster does not respond, or if the file cannot be written.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let tables = super::tables_or_all(&admin, &self.app, &self.tables).await?;
        let create =
            |path: &Path| std::fs::File::create(path).with_context(|| format!("cannot write {}", path.display()));
        let file = self.out.as_deref().map(create).transpose()?;
        let mut out: Box<dyn Write> = match &file {
            Some(file) => Box::new(std::io::BufWriter::new(file)),
            None => Box::new(std::io::BufWriter::new(std::io::stdout())),
        };
        let mut count = 0_u64;
        for table in &tables {
            let mut parameters = RowsParameters {
                limit: Some(PAGE_ROWS),
                ..RowsParameters::default()
            };
            loop {
                let page = admin.scan_rows(&self.app, table, &parameters).await?;
                for row in &page.rows {
                    let line = serde_json::to_vec(&Line { table, row })?;
                    out.write_all(&line)?;
                    out.write_all(b"\n")?;
                }
                count += page.rows.len() as u64;
                match page.next.filter(|_| page.more) {
                    Some(next) => parameters.cursor = Some(next),
                    None => break,
                }
            }
        }
        out.flush()?;
        if let Some((file, path)) = file.as_ref().zip(self.out.as_ref()) {
            crate::cli::durable_file::sync(file, path).with_context(|| format!("cannot write {}", path.display()))?;
            output::progress(format!(
                "exported {} rows to {}",
                output::grouped(count),
                path.display()
            ));
        }
        Ok(())
    }
}
