//! `get --as-of` and `scan --as-of`: read rows from a replayed state.

use bytes::Bytes;
use client::wire::{Row, RowAnswer};
use environment::Environment;
use machine::{Index, Read, ReadValue};

use super::{BackupFlags, History, Point};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;

/// The flags with which `get` and `scan` read a past state.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_arg("backup", |backup| backup.requires("as_of")))]
pub(crate) struct AsOf {
    /// Read the state after this log index or at this time, by replaying the log; requires the permission `backup`
    #[arg(long, value_name = "INDEX|TIME", conflicts_with_all = ["stale", "app_version"])]
    pub as_of: Option<Point>,
    #[command(flatten)]
    source: BackupFlags,
}

/// The keys to read.
pub(crate) struct Range<'a> {
    pub app: &'a str,
    pub table: &'a str,
    pub start: Bytes,
    pub end: Option<Bytes>,
    pub reverse: bool,
    pub limit: usize,
}

impl AsOf {
    /// Returns one row as of `point`.
    pub async fn get(
        &self,
        point: Point,
        (app, table, key): (&str, &str, &str),
        flags: &ClusterFlags,
        environment: &Environment,
    ) -> anyhow::Result<RowAnswer> {
        let (start, end) = (Bytes::from(key.to_owned()), Some(format!("{key}\0").into()));
        let range = Range {
            app,
            table,
            start,
            end,
            reverse: false,
            limit: 1,
        };
        let (index, mut rows) = self.scan(point, range, flags, environment).await?;
        let missing = || {
            CliError::failed(format!("table {table} had no row {key:?} after entry {index}"), "")
                .with_code("row_not_found")
        };
        Ok(RowAnswer {
            index: index.0,
            row: rows.pop().ok_or_else(missing)?,
        })
    }

    /// Returns the last entry up to `point`, and the rows after it.
    pub async fn scan(
        &self,
        point: Point,
        range: Range<'_>,
        flags: &ClusterFlags,
        environment: &Environment,
    ) -> anyhow::Result<(Index, Vec<Row>)> {
        unless_interrupted(async {
            let mut history = History::open(flags, Some(&self.source), Some(point), environment).await?;
            history.advance_to(point).await?;
            let (index, time, app) = (history.replay.applied(), history.replay.time(), range.app);
            if matches!(point, Point::Index(wanted) if wanted > index) {
                return Err(CliError::failed(format!("the history ends with entry {index}"), "")
                    .with_code("not_committed")
                    .into());
            }
            let rows = read(&mut history, range)?;
            while history.step().await?.is_some() {
                if !history.replay.catalog().applications.contains_key(app) {
                    return Err(CliError::failed(format!("{app} has been purged since"), "")
                        .with_code("unknown_application")
                        .into());
                }
            }
            output::progress(format!("as of entry {index}, at {}", output::date(time.0)));
            Ok((index, rows))
        })
        .await
    }
}

fn read(history: &mut History, mut range: Range<'_>) -> Result<Vec<Row>, CliError> {
    let mut rows = Vec::new();
    loop {
        let read = Read::Scan {
            application: range.app.to_owned(),
            table: range.table.to_owned(),
            start: range.start.clone(),
            end: range.end.clone(),
            limit: (range.limit - rows.len()).min(machine::limits::SCAN_ROWS_MAX),
            reverse: range.reverse,
        };
        let value = history
            .replay
            .read(&read)
            .map_err(|error| CliError::failed(error.to_string(), ""))?;
        let ReadValue::Pairs { pairs, more } = value else {
            return Ok(rows);
        };
        rows.extend(pairs.into_iter().map(|(key, document)| Row { key, document }));
        match rows.last().filter(|_| more && rows.len() < range.limit) {
            Some(last) if range.reverse => range.end = Some(last.key.clone()),
            Some(last) => range.start = [&last.key, &b"\0"[..]].concat().into(),
            None => return Ok(rows),
        }
    }
}
