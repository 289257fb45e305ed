//! Sends rows to a migration in batches.

use std::collections::BTreeMap;
use std::time::Duration;

use client::wire::{Code, ImportBatch, ImportRow, Retry, Stage};
use client::{Admin, Error};
use environment::Environment;

use super::super::compat;
use super::super::export::line::quoted;
use super::stop::StopSignal;
use super::target::Target;
use crate::cli::connection::reason;
use crate::cli::exit::CliError;
use crate::cli::output::{self, Progress};

/// The maximum number of rows in a batch.
const BATCH_ROWS: usize = 1000;
/// The maximum size of a batch with more than one row. Its JSON is at most twice as large.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// The maximum number of retries of a batch, unless the import follows its source.
const RETRIES_MAX: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns half of the maximum size of a row in a request. JSON can expand a key sixfold, and a document twofold.
pub(super) fn encoded_bytes(row: &ImportRow) -> usize {
    3 * row.key.len() + row.document.as_ref().map_or(0, |document| document.len())
}

/// A running migration that receives rows.
pub(super) struct Uploader<'a> {
    admin: &'a Admin,
    environment: &'a Environment,
    stop: StopSignal,
    id: u64,
    tables: Vec<String>,
    /// The shape of each table in the active version.
    shapes: BTreeMap<String, u16>,
    /// Whether each row is imported with a command of the application.
    sends_commands: bool,
    /// Whether to wait indefinitely for an unavailable cluster.
    follows: bool,
    /// Whether a node of release 0.2.0 has rejected a batch because of the extended fields.
    is_legacy: bool,
    batch: ImportBatch,
    batch_bytes: usize,
    sent: u64,
    /// The number of rows whose expiry time could not be passed to a command.
    dropped_expiry_times: u64,
    progress: Progress,
}

/// The cause of a rejected batch, as the migration's record shows it.
enum Rejection {
    /// An earlier attempt of the last batch has completed the migration.
    Complete,
    Paused,
    /// An earlier attempt of the batch was applied during this one.
    Stale,
}

impl<'a> Uploader<'a> {
    /// Plans the migration.
    pub async fn start(
        target: &Target<'a>,
        environment: &'a Environment,
        stop: StopSignal,
    ) -> anyhow::Result<Uploader<'a>> {
        let (plan, arguments) = (target.plan(), target.arguments);
        Ok(Uploader {
            admin: target.admin,
            environment,
            stop,
            id: target.admin.start_migration(&plan).await?.change,
            tables: plan.tables.into_iter().map(|table| table.from).collect(),
            shapes: target.reader.shapes(),
            sends_commands: arguments.as_command.is_some(),
            follows: arguments.follow,
            is_legacy: false,
            batch: ImportBatch::default(),
            batch_bytes: 0,
            sent: 0,
            dropped_expiry_times: 0,
            progress: Progress::new(None, arguments.cluster.json),
        })
    }

    /// Returns the number of rows that the cluster has accepted.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Fails if the user has interrupted the import.
    pub fn check_stop(&self) -> Result<(), CliError> {
        self.stop.check()
    }

    /// Adds a row to the batch. Returns whether the row has started a new batch.
    pub async fn push(&mut self, table: &str, mut row: ImportRow) -> anyhow::Result<bool> {
        if self.sends_commands {
            row.shape = None;
            self.dropped_expiry_times += u64::from(row.expires_at_ms.take().is_some());
        }
        let bytes = encoded_bytes(&row);
        let is_full = self.batch.rows.len() >= BATCH_ROWS || self.batch_bytes + bytes > BATCH_BYTES;
        if is_full || table != self.batch.table {
            self.flush().await?;
            table.clone_into(&mut self.batch.table);
        }
        self.batch_bytes += bytes;
        self.batch.rows.push(row);
        Ok(self.batch.rows.len() == 1)
    }

    /// Sends the rows that have not been sent yet.
    pub async fn flush(&mut self) -> anyhow::Result<()> {
        if self.batch.rows.is_empty() && !self.batch.all {
            return Ok(());
        }
        self.send_with_retries().await?;
        self.sent += self.batch.rows.len() as u64;
        self.batch.rows.clear();
        self.batch_bytes = 0;
        let sent = self.sent;
        self.progress
            .show(0, || format!("{} rows so far", output::grouped(sent)));
        Ok(())
    }

    /// Completes the migration if `result` is a success, and otherwise stops it. The imported rows are kept either way.
    pub async fn end(mut self, result: anyhow::Result<()>) -> anyhow::Result<()> {
        let result = match result {
            Ok(()) => self.complete().await,
            Err(error) => Err(error),
        };
        self.progress.clear();
        if self.dropped_expiry_times > 0 {
            let count = output::grouped(self.dropped_expiry_times);
            output::progress(format!(
                "warning: {count} rows had an expiry time, which a command does not receive"
            ));
        }
        if result.is_err()
            && let Err(error) = self.admin.abort(self.id, None).await
            && is_transient(&error)
        {
            let id = self.id;
            output::progress(format!(
                "warning: migration {id} may still be running. Before the next import, run `seachange migrate stop {id}`."
            ));
        }
        result
    }

    async fn complete(&mut self) -> anyhow::Result<()> {
        // The user may already have pressed Ctrl-C to end the following, so that signal cannot end these retries.
        self.follows = false;
        self.flush().await?;
        self.batch.all = true;
        for table in std::mem::take(&mut self.tables) {
            self.batch.table = table;
            self.flush().await?;
        }
        Ok(())
    }

    /// Sends the batch. Writing rows is idempotent, but commands may not be, so a batch that is imported with commands
    /// is not retried if its outcome is unknown.
    async fn send_with_retries(&mut self) -> anyhow::Result<()> {
        let (mut retries, mut is_waiting) = (0, false);
        loop {
            if self.is_legacy {
                self.downgrade_batch()?;
            }
            let error = match self.admin.import_rows(self.id, &self.batch).await {
                Ok(taken) => return taken.stuck.map_or(Ok(()), |reason| Err(stuck(&reason).into())),
                Err(error) => error,
            };
            let waits = match error.code() {
                _ if !self.is_legacy && compat::rejects_newer_field(&error) => {
                    self.is_legacy = true;
                    continue;
                }
                Code::ChangeRefused | Code::UnknownChange => match self.explain_rejection().await? {
                    Rejection::Complete => return Ok(()),
                    Rejection::Paused => Some("the migration is paused".to_owned()),
                    Rejection::Stale => None,
                },
                _ if error.is_outcome_unknown() && self.sends_commands => return Err(error.into()),
                _ if self.follows && is_transient(&error) => Some(reason(&error)),
                _ if error.is_outcome_unknown() => None,
                _ => return Err(error.into()),
            };
            match waits {
                Some(cause) => {
                    self.stop.check()?;
                    if !std::mem::replace(&mut is_waiting, true) {
                        output::progress(format!("waiting for the cluster: {}", output::one_line(&cause)));
                    }
                }
                None if retries == RETRIES_MAX => return Err(error.into()),
                None => retries += 1,
            }
            self.environment.sleep(RETRY_PAUSE).await;
        }
    }

    /// Looks up why the cluster has rejected the batch. Fails if a retry cannot succeed.
    async fn explain_rejection(&self) -> Result<Rejection, CliError> {
        let all = self.admin.list_migrations().await.map(|list| list.migrations);
        let Some(record) = all.into_iter().flatten().find(|record| record.id == self.id) else {
            return Ok(Rejection::Stale);
        };
        if let Some(reason) = record.tables.iter().find_map(|table| table.stuck.as_ref()) {
            return Err(stuck(reason));
        }
        match record.stage {
            Stage::Finalized if self.batch.all => Ok(Rejection::Complete),
            Stage::Preparing if record.paused => Ok(Rejection::Paused),
            Stage::Preparing => Ok(Rejection::Stale),
            _ => {
                let what = format!("migration {} was stopped before all rows were imported", self.id);
                Err(CliError::failed(
                    what,
                    "The imported rows are kept. Run the command again to import the rest.",
                ))
            }
        }
    }

    /// Removes the shapes that need no conversion, and fails if a row still needs release 0.3.0.
    fn downgrade_batch(&mut self) -> Result<(), CliError> {
        let shape = self.shapes.get(&self.batch.table);
        for row in &mut self.batch.rows {
            row.shape.take_if(|own| Some(&*own) == shape);
            if let Some(extension) = row.extension() {
                let (key, table) = (quoted(&row.key), &self.batch.table);
                let what = format!(
                    "row {key} of table {table} cannot be imported: it has {extension}, which a node of release 0.2.0 \
                     does not accept"
                );
                return Err(CliError::failed(
                    what,
                    "Upgrade the cluster's nodes, and run the command again.",
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether the request can succeed once the cluster is available again.
fn is_transient(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_))
        || error.is_outcome_unknown()
        || matches!(error.code().retry(), Retry::Elsewhere | Retry::Later)
}

fn stuck(reason: &str) -> CliError {
    let what = format!("a row cannot be imported: {}", output::one_line(reason));
    let remedy = "Fix the row, or omit it with --transform, and start again; importing the same rows again is safe.";
    CliError::failed(what, remedy)
}
