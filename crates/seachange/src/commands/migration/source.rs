//! Reads rows from a file or from etcd, and uploads them to the cluster in batches.

use std::collections::BTreeSet;
use std::path::Path;

use client::wire::{MigrationRequest, MigrationRow, MigrationRows, MigrationRowsTaken, MigrationTableSpec};
use client::{Admin, Error};
use environment::Environment;
use futures::FutureExt;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::etcd::{Changed, Etcd};
use super::remote::Remote;
use super::{POLL_INTERVAL, StartArguments, tables_or_all};
use crate::cli::exit::CliError;
use crate::cli::interrupt::Interrupts;
use crate::cli::output::{self, Progress};
use crate::commands::data::payloads::{Payloads, ReadOptions};

/// The maximum number of rows in a batch.
const BATCH_ROWS: usize = 1000;
/// The size at which a batch is sent. Its last row may take it above this size.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum number of retries of a batch whose outcome is unknown.
const SENDS_MAX: u32 = 5;
/// The prefix of an etcd address.
const ETCD: &str = "etcd://";

/// A source of rows other than a cluster.
pub(super) enum Source {
    File(String),
    Etcd { address: String, prefix: String },
}

/// A row, with the table that its input line names, if any.
struct SourceRow {
    table: Option<String>,
    row: MigrationRow,
}

/// A line of `seachange migrate export`.
#[derive(Deserialize)]
struct Exported {
    table: Option<String>,
    key: String,
    /// The document's original JSON text.
    document: Option<Box<RawValue>>,
}

impl Source {
    /// Parses `--from`. Returns `None` if it refers to a cluster.
    pub fn of(from: &[String]) -> Option<Source> {
        let [one] = from else {
            return None;
        };
        if let Some(rest) = one.strip_prefix(ETCD) {
            let (address, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            let (address, prefix) = (address.to_owned(), prefix.to_owned());
            return Some(Source::Etcd { address, prefix });
        }
        // A URL, such as one copied from a browser, is a cluster address and not a path.
        let is_address = one.starts_with("http://") || one.starts_with("https://");
        let is_file = one == "-" || !is_address && one.contains('/') || Path::new(one).exists();
        is_file.then(|| Source::File(one.clone()))
    }
}

/// Rejects flags that do not apply to this source.
fn check_flags(source: &Source, arguments: &StartArguments) -> anyhow::Result<()> {
    let named = &arguments.tables;
    if named.len() > 1 || named.iter().any(|name| name.contains('=')) {
        let remedy = "Specify --table once, or omit it if each line names its table.";
        let what = "an import from a file or etcd accepts only one --table, without renaming";
        return Err(CliError::usage(what, remedy).into());
    }
    if arguments.follow && matches!(source, Source::File(_)) {
        let remedy = "Omit --follow: a file is imported once.";
        return Err(CliError::usage("a file cannot be followed", remedy).into());
    }
    if arguments.follow && arguments.time_limit.is_some() {
        let remedy = "Omit --time-limit: the import runs until Ctrl-C.";
        return Err(CliError::usage("--time-limit cannot be used with --follow", remedy).into());
    }
    Ok(())
}

/// Uploads all rows of the source.
pub(super) async fn run(
    source: Source,
    arguments: &StartArguments,
    admin: &Admin,
    remote: &Remote,
) -> anyhow::Result<()> {
    check_flags(&source, arguments)?;
    let environment = &remote.etcd(&arguments.etcd)?;
    let tables = tables_or_all(admin, &arguments.app, &arguments.tables).await?;
    let spec = |name: &String| MigrationTableSpec {
        from: name.clone(),
        to: None,
        program: arguments.transform.clone(),
        undo: None,
        command: arguments.as_command.clone(),
    };
    let request = MigrationRequest {
        application: arguments.app.clone(),
        tables: tables.iter().map(spec).collect(),
        within_ms: arguments.time_limit_ms(),
        ..MigrationRequest::default()
    };
    let id = admin.plan_migration(&request).await?.change;
    let mut sending = Uploader {
        admin,
        id,
        sends_commands: arguments.as_command.is_some(),
        default: arguments.tables.first().cloned(),
        known: tables.into_iter().collect(),
        batch: MigrationRows::default(),
        bytes: 0,
        sent: 0,
        progress: Progress::new(None, arguments.cluster.json),
    };
    let upload = async {
        match source {
            Source::File(path) => sending.file(&path, arguments.key.as_deref()).await?,
            Source::Etcd { address, prefix } => {
                let etcd = Etcd::new(environment, &address, &prefix)?;
                sending.etcd(etcd, arguments.follow, environment).await?;
            }
        }
        sending.end().await
    };
    let ended = upload.await;
    sending.progress.clear();
    if let Err(error) = ended {
        // The imported rows are kept, and a repeated import writes them again with the same result.
        admin.abort(id, None).await?;
        return Err(error);
    }
    Ok(())
}

struct Uploader<'a> {
    admin: &'a Admin,
    id: u64,
    /// Whether each row is imported with a command of the application.
    sends_commands: bool,
    /// The table given by `--table`, which takes precedence over the table that a row names.
    default: Option<String>,
    known: BTreeSet<String>,
    batch: MigrationRows,
    bytes: usize,
    sent: u64,
    progress: Progress,
}

impl Uploader<'_> {
    async fn push(&mut self, found: SourceRow, location: &str) -> anyhow::Result<()> {
        let table = self.default.clone().or(found.table);
        let Some(table) = table.filter(|table| self.known.contains(table)) else {
            let known: Vec<&str> = self.known.iter().map(String::as_str).collect();
            let what = format!(
                "{location} does not name one of the application's tables: {}",
                known.join(", ")
            );
            return Err(CliError::failed(what, "Specify the target table with --table.").into());
        };
        if table != self.batch.table || self.batch.rows.len() >= BATCH_ROWS || self.bytes >= BATCH_BYTES {
            self.send(false).await?;
            self.batch.table = table;
        }
        self.bytes += found.row.key.len() + found.row.document.as_ref().map_or(0, String::len);
        self.batch.rows.push(found.row);
        Ok(())
    }

    async fn send(&mut self, all: bool) -> anyhow::Result<()> {
        self.bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        if batch.rows.is_empty() && !all {
            return Ok(());
        }
        let rows = MigrationRows { all, ..batch };
        let result = self.send_with_retries(&rows).await?;
        self.sent += result.taken;
        let sent = self.sent;
        self.progress
            .show(0, || format!("{} rows so far", output::grouped(sent)));
        match result.stuck {
            None => Ok(()),
            Some(reason) => {
                let what = format!("row {} cannot be imported: {}", sent + 1, output::one_line(&reason));
                let remedy =
                    "Fix the row, or omit it with --transform, and start again; importing the same rows again is safe.";
                Err(CliError::failed(what, remedy).into())
            }
        }
    }

    /// Sends a batch, and retries if its outcome is unknown. Writing rows is idempotent, but commands may not be, so a
    /// batch that is imported with commands is not retried.
    async fn send_with_retries(&self, rows: &MigrationRows) -> anyhow::Result<MigrationRowsTaken> {
        let mut tries = 0;
        loop {
            match self.admin.send_rows(self.id, rows).await {
                Err(Error::OutcomeUnknown(_)) if !self.sends_commands && tries < SENDS_MAX => tries += 1,
                result => return Ok(result?),
            }
        }
    }

    /// Sends the remaining rows, and marks every table as complete.
    async fn end(&mut self) -> anyhow::Result<()> {
        self.send(false).await?;
        for table in std::mem::take(&mut self.known) {
            self.batch.table = table;
            self.send(true).await?;
        }
        Ok(())
    }

    async fn file(&mut self, path: &str, key: Option<&str>) -> anyhow::Result<()> {
        let unreadable = |unreadable: crate::commands::data::payloads::Unreadable| {
            CliError::failed(format!("cannot read {path}: {}", unreadable.what), unreadable.remedy)
        };
        let file: Box<dyn std::io::Read + Send> = match path {
            "-" => Box::new(std::io::stdin()),
            path => {
                let opened = std::fs::File::open(path);
                Box::new(opened.map_err(|error| CliError::failed(format!("cannot open {path}: {error}"), ""))?)
            }
        };
        let mut payloads = Payloads::open(file, &ReadOptions::default()).map_err(unreadable)?;
        while let Some(payload) = payloads.next_payload().map_err(unreadable)? {
            let location = format!("line {}", payload.position);
            let content = payload
                .content
                .map_err(|reason| CliError::failed(format!("{location}: {reason}"), ""))?;
            let found = read(&content, key).map_err(|reason| {
                let remedy =
                    "Each line must be {\"key\", \"document\"}, or any object with the key field that --key names.";
                CliError::failed(format!("{location}: {reason}"), remedy)
            })?;
            self.push(found, &location).await?;
        }
        Ok(())
    }

    /// Imports all keys with the prefix. With `follow`, then imports their changes until the process is interrupted.
    async fn etcd(&mut self, mut etcd: Etcd, follow: bool, environment: &Environment) -> anyhow::Result<()> {
        loop {
            let page = etcd.page().await?;
            if page.is_empty() {
                break;
            }
            for row in page {
                self.push(SourceRow { table: None, row }, "etcd").await?;
            }
        }
        if follow {
            self.send(false).await?;
            let sent = output::grouped(self.sent);
            output::progress(format!("{sent} rows imported; following changes until Ctrl-C"));
            self.follow(&mut etcd, environment).await?;
        }
        Ok(())
    }

    /// Imports changes until the process is interrupted. Each batch is sent before the next is awaited, so an
    /// interruption loses nothing.
    async fn follow(&mut self, etcd: &mut Etcd, environment: &Environment) -> anyhow::Result<()> {
        let mut stop = Interrupts::listen()?;
        loop {
            let mut changes = etcd.changes().await?;
            loop {
                let next = futures::select_biased! {
                    () = stop.next().fuse() => return Ok(()),
                    next = changes.next().fuse() => next,
                };
                let Some(Changed { rows, revision }) = next? else {
                    // Reconnect. A persistent problem is reported by the next attempt.
                    break;
                };
                for row in rows {
                    self.push(SourceRow { table: None, row }, "etcd").await?;
                }
                self.send(false).await?;
                etcd.mark_imported(revision);
            }
            environment.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Parses one line of a file as a row.
fn read(content: &[u8], key: Option<&str>) -> anyhow::Result<SourceRow> {
    let Some(name) = key else {
        let line: Exported = serde_json::from_slice(content)?;
        return Ok(SourceRow {
            table: line.table,
            row: MigrationRow {
                key: line.key,
                document: line.document.map(|document| document.get().to_owned()),
            },
        });
    };
    let line = json::parse(content)?;
    let key = match line.get(name) {
        Some(Value::String(key)) => key.clone(),
        Some(Value::Number(key)) => key.to_string(),
        _ => anyhow::bail!("the object has no string or number field {name:?}"),
    };
    let document = Some(String::from_utf8_lossy(content).into_owned());
    Ok(SourceRow {
        table: None,
        row: MigrationRow { key, document },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_exported_row_or_keyed_object() {
        let found = read(br#"{"table":"accounts","key":"ada","document":{"a":1}}"#, None).unwrap();
        assert_eq!(
            (found.table.as_deref(), found.row.document.as_deref()),
            (Some("accounts"), Some(r#"{"a":1}"#))
        );
        let found = read(br#"{"id":7,"a":1}"#, Some("id")).unwrap();
        assert_eq!(
            (found.row.key.as_str(), found.row.document.as_deref()),
            ("7", Some(r#"{"id":7,"a":1}"#))
        );
        assert!(read(br#"{"a":1}"#, Some("id")).is_err());
        assert!(read(br#"{"a":1}"#, None).is_err());
    }

    #[test]
    fn source_is_cluster_unless_path_or_etcd() {
        let of = |text: &str| Source::of(&[text.to_owned()]);
        assert!(of("127.0.0.1:7070").is_none() && of("http://127.0.0.1:7070/").is_none());
        assert!(matches!(of("./rows.ndjson"), Some(Source::File(_))));
        assert!(
            matches!(of("etcd://a:2379/x/y"), Some(Source::Etcd { address, prefix }) if (address.as_str(), prefix.as_str()) == ("a:2379", "x/y"))
        );
    }
}
