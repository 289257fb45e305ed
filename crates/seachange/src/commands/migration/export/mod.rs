//! `seachange migrate export`: writes rows as newline-delimited JSON.

pub(super) mod documents;
pub(crate) mod line;
mod omissions;
pub(super) mod reader;

use std::collections::BTreeSet;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use anyhow::Context;
use client::Admin;
use client::wire::{Code, Collection, CollectionList, Consistency, ImportRow, ServedBy};
use environment::Environment;
use machine::DOCUMENTS;

use self::documents::{CHUNKS, HISTORY};
use self::line::{Line, quoted};
use self::omissions::Omission;
use self::reader::{Pages, TableReader};
use crate::cli::connection::ClusterFlags;
use crate::cli::durable_file::{self, Replacement};
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;
use crate::cli::output_file::{self, Compressor};
use crate::commands::tables::view::with_view;

/// Flags of `migrate export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate export --app ledger --out ledger.ndjson
  seachange migrate export --app ledger --table accounts
  seachange migrate export --app ledger --out ledger.ndjson --strict --exclude ledger.transfers

All rows reflect one log index.
Each line contains a row with its table, shape and expiry time. A collection is exported with its rules, files and earlier versions.
Streams, consumers, timers and calls are not exported. The command first lists those that the application has on standard error.
Import the file with `seachange migrate start --from ledger.ndjson --app ledger`.")]
pub struct ExportArguments {
    /// Name of the application
    #[arg(long)]
    pub app: String,
    /// Table to export; can be repeated [default: all]
    #[arg(long = "table", value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Output file, which is compressed if its name ends in .gz or .zst [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Write nothing and fail if the export would omit state that --exclude does not name
    #[arg(long)]
    pub strict: bool,
    /// Omission to accept, as named by the error of --strict; can be repeated
    #[arg(long, visible_alias = "accept", value_name = "NAME", requires = "strict")]
    pub exclude: Vec<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl ExportArguments {
    /// Exports the rows.
    ///
    /// # Errors
    /// Fails if the cluster does not respond, or if the file cannot be written.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        with_view(
            &admin,
            &self.app,
            Consistency::default(),
            &environment,
            |admin, view| self.run_with(admin, view.err()),
        )
        .await
        .map(drop)
    }

    async fn run_with(&self, admin: Admin, view_error: Option<Code>) -> anyhow::Result<()> {
        let selection = Selection::fetch(&admin, self).await?;
        warn_if_stale(&admin).await;
        let mut omitted = selection.omissions(&self.app).await;
        omitted.extend(omissions::outside_tables(&admin, &self.app).await);
        omitted.extend(view_error.map(|_| {
            Omission::new(
                "consistency",
                format!("{}:consistency", self.app),
                None,
                "a single log index for all rows, because the node cannot open a read view".to_owned(),
            )
        }));
        omitted.iter().for_each(|omission| omission.report(self.cluster.json));
        // A strict export from a release without views has never had to accept that.
        omitted.pop_if(|_| view_error == Some(Code::NotFound));
        if self.strict {
            omissions::require_accepted(&omitted, &self.exclude)?;
        }
        // A second descriptor of the standard output would have its own offset.
        let Some(path) = self.out.as_ref().filter(|it| !durable_file::is_standard_output(it)) else {
            return self.export(&selection, std::io::stdout()).await.map(drop);
        };
        let cannot_write = || format!("cannot write {}", path.display());
        let destination = Replacement::create(path).with_context(cannot_write)?;
        output_file::warn_if_misleading(path, "ndjson");
        let mut out = Compressor::new(path, destination.file());
        let export = self.export(&selection, &mut out);
        // A write to a pipe can block, and a signal must then end the process.
        let count = if destination.is_temporary() {
            unless_interrupted(export).await?
        } else {
            export.await?
        };
        out.finish().with_context(cannot_write)?;
        destination.complete().with_context(cannot_write)?;
        let count = output::grouped(count);
        output::progress(format!("exported {count} rows to {}", path.display()));
        Ok(())
    }

    /// Writes the selected tables to `out`, and returns the number of rows.
    async fn export(&self, selection: &Selection<'_>, out: impl Write) -> anyhow::Result<u64> {
        let Selection {
            reader,
            collections,
            tables,
        } = selection;
        let lacked_expiry_times = reader.lacks_expiry_times();
        let mut exporter = Exporter {
            reader,
            out: BufWriter::new(out),
            count: 0,
            adds_chunks: !selection.has(CHUNKS),
            adds_history: !selection.has(HISTORY),
            uploads: BTreeSet::new(),
        };
        let mut exported = BTreeSet::new();
        for table in tables.iter().filter(|table| exported.insert(*table)) {
            match collections.iter().find(|collection| collection.name == *table) {
                Some(collection) => exporter.write_collection(collection).await?,
                None => exporter.write_table(table).await?,
            }
        }
        exporter.out.flush()?;
        // During a rolling upgrade, a later page can come from a node of an earlier release.
        if reader.lacks_expiry_times() && !lacked_expiry_times {
            let omission = Omission::of_expiry_times(&self.app);
            omission.report(self.cluster.json);
            if self.strict && !self.exclude.contains(&omission.name) {
                anyhow::bail!("the export is incomplete, because a node of an earlier release responded: try again");
            }
        }
        Ok(exporter.count)
    }
}

/// The tables to export.
struct Selection<'a> {
    reader: TableReader<'a>,
    /// All collections, if the application is the built-in one.
    collections: Vec<Collection>,
    tables: Vec<String>,
}

impl<'a> Selection<'a> {
    async fn fetch(admin: &'a Admin, arguments: &'a ExportArguments) -> Result<Selection<'a>, client::Error> {
        let reader = TableReader::new(admin, &arguments.app).await?;
        let mut collections = Vec::new();
        if arguments.app == DOCUMENTS {
            let list: CollectionList = admin.http().get_json("/v1/collections").await?;
            collections = list.collections;
        }
        let tables = arguments.tables.clone();
        let mut selection = Selection {
            reader,
            collections,
            tables,
        };
        if selection.tables.is_empty() {
            selection.tables = selection.selectable().map(str::to_owned).collect();
        }
        Ok(selection)
    }

    /// Returns all tables, except those that are exported as part of each collection.
    fn selectable(&self) -> impl Iterator<Item = &str> {
        (self.reader.tables()).filter(|table| self.collections.is_empty() || !documents::is_internal(table))
    }

    fn has(&self, table: &str) -> bool {
        self.tables.iter().any(|selected| selected == table)
    }

    /// Returns the tables that are not selected, and the expiry times if the node cannot export them.
    async fn omissions(&self, application: &str) -> Vec<Omission> {
        let unselected = |table: &str| {
            let content = if table == CHUNKS {
                ", which stores the application's blobs"
            } else {
                ""
            };
            let message = format!("table {table}{content}. To include it, add --table {table}");
            Omission::new("table", format!("{application}.{table}"), None, message)
        };
        let mut omissions: Vec<_> = self
            .selectable()
            .filter(|table| !self.has(table))
            .map(unselected)
            .collect();
        if let Some(table) = self.tables.first() {
            self.reader.detect_release(table).await;
        }
        omissions.extend(
            self.reader
                .lacks_expiry_times()
                .then(|| Omission::of_expiry_times(application)),
        );
        omissions
    }
}

/// Warns if another cluster serves this cluster's clients, or may do so.
async fn warn_if_stale(admin: &Admin) {
    // Release 0.1.0 has no takeovers. Any other failure also affects the export, which reports it.
    let Ok(handover) = admin.handover().await else {
        return;
    };
    match handover.served_by {
        ServedBy::Itself => {}
        ServedBy::Undecided => output::progress(
            "warning: the exported rows may be stale, because a takeover is in progress or unresolved. \
             `seachange status` shows its state.",
        ),
        ServedBy::Another => output::progress(format!(
            "warning: the exported rows are stale, because cluster {} has taken over from this one. To export the \
             current rows, use --at {}.",
            handover.other.unwrap_or_default(),
            output::one_line(&handover.addresses.join(","))
        )),
    }
}

struct Exporter<'a, W: Write> {
    reader: &'a TableReader<'a>,
    out: BufWriter<W>,
    count: u64,
    /// Whether a collection brings its files along. It does not if the whole table of chunks is exported anyway.
    adds_chunks: bool,
    /// Whether a collection brings its earlier versions along.
    adds_history: bool,
    /// The files whose chunks have been written.
    uploads: BTreeSet<String>,
}

impl<W: Write> Exporter<'_, W> {
    async fn write_table(&mut self, table: &str) -> anyhow::Result<()> {
        let mut pages = self.reader.pages(table, "");
        while let Some(rows) = pages.next().await? {
            self.write_rows(table, rows)?;
        }
        Ok(())
    }

    async fn write_collection(&mut self, collection: &Collection) -> anyhow::Result<()> {
        let Collection { name, rules } = collection;
        Line::Collection(collection.clone()).write(&mut self.out)?;
        self.write_documents(name, self.reader.pages(name, "")).await?;
        if !self.adds_history {
            return Ok(());
        }
        let versions = self.reader.pages(HISTORY, &documents::history_prefix(name));
        let result = self.write_documents(HISTORY, versions).await;
        // A principal that may read only this collection can still export it if it retains no versions.
        let is_optional = rules.versions.is_none() && rules.versions_for_ms.is_none();
        let error = result
            .as_ref()
            .err()
            .and_then(|error| error.downcast_ref::<client::Error>());
        if is_optional && error.is_some_and(|error| error.code() == Code::PermissionDenied) {
            return Ok(());
        }
        result
    }

    /// Writes documents after their files, so that an import never exposes a document without its file.
    async fn write_documents(&mut self, table: &str, mut pages: Pages<'_>) -> anyhow::Result<()> {
        while let Some(rows) = pages.next().await? {
            for row in &rows {
                self.write_file_of(table, row).await?;
            }
            self.write_rows(table, rows)?;
        }
        Ok(())
    }

    async fn write_file_of(&mut self, table: &str, row: &ImportRow) -> anyhow::Result<()> {
        let file = documents::file_of(row).filter(|_| self.adds_chunks);
        let Some(file) = file.filter(|file| self.uploads.insert(file.upload.clone())) else {
            return Ok(());
        };
        let before = self.count;
        let mut pages = self.reader.pages(CHUNKS, &documents::chunk_prefix(&file.upload));
        while let Some(chunks) = pages.next().await? {
            self.write_rows(CHUNKS, chunks)?;
        }
        if self.count - before != u64::from(file.pieces) {
            output::progress(format!(
                "warning: the file of {} in {table} is incomplete in the export. If it was replaced or deleted \
                 meanwhile, export again.",
                quoted(&row.key)
            ));
        }
        Ok(())
    }

    fn write_rows(&mut self, table: &str, rows: Vec<ImportRow>) -> anyhow::Result<()> {
        for row in rows {
            let table = Some(table.to_owned());
            Line::Row { table, row }.write(&mut self.out)?;
            self.count += 1;
        }
        Ok(())
    }
}
