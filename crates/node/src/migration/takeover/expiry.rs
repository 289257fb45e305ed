//! Repairs the expiry times of migrations that read table feeds.
//!
//! Below level 3, a feed has no record for a change of a row's expiry time alone. A file that the source has kept since
//! its upload would therefore still expire in this cluster. The takeover reads the rows that expire here again, and
//! imports those whose time differs at the source.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::wire::{FollowedRow, RowChangesParameters};
use client::{Admin, RowChanges};
use futures::{StreamExt, TryStreamExt};
use machine::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX};
use machine::{
    Body, Catalog, ChangeId, Consistency, Decision, EXPIRY, ImportRows, ImportedRow, MigrationTable, Read, ReadValue,
    Shape, TimeMs,
};

use super::TakeoverDriver;
use super::assessment::Assessment;
use crate::limits::{ARRIVAL_BYTES, TAKEOVER_CONCURRENT_READS, TAKEOVER_EXPIRIES_FENCED_MAX, TAKEOVER_EXPIRIES_MAX};
use crate::migration::Error;

/// The tables of the built-in `documents` application in which an expiry time can change without a write.
const DOCUMENTS_TABLES: [&str; 2] = ["history", "pieces"];

/// The keys of rows, each with its expiry time in this cluster.
type Expiries = Vec<(Bytes, Option<u64>)>;

/// The rows that are known to be outdated, by migration and table position. An import is refused if the table's feed has
/// advanced since the row was read, so the rows of a busy table can be repaired only after the fence.
#[derive(Default)]
pub(super) struct Outdated(BTreeMap<(ChangeId, usize), Expiries>);

/// A table that is copied from a feed.
#[derive(Clone, Copy)]
struct Table<'a> {
    change: ChangeId,
    position: usize,
    application: &'a str,
    spec: &'a MigrationTable,
}

impl TakeoverDriver {
    /// Repairs the rows while the source still serves.
    pub(super) async fn repair_expiries(&self, assessment: Assessment<'_>, source: &Admin) -> Result<Outdated, Error> {
        let mut all = Outdated::default();
        for table in tables(assessment) {
            let (mut outdated, mut start) = (Vec::new(), Bytes::new());
            for _ in 0..TAKEOVER_EXPIRIES_MAX.div_ceil(TAKEOVER_EXPIRIES_FENCED_MAX) {
                let page = self.expiries(table, start).await?;
                let Some((last, _)) = page.last() else { break };
                start = [last, &[0][..]].concat().into();
                outdated.extend(self.repair(table, source, &page).await?);
            }
            if outdated.len() > TAKEOVER_EXPIRIES_FENCED_MAX {
                return Err(Error::Blocked(format!(
                    "{} rows of table {} have outdated expiry times, and the table changes too often to repair them: switch \
                     when the load is lower",
                    outdated.len(),
                    table.spec.to
                )));
            }
            all.0.insert((table.change, table.position), outdated);
        }
        Ok(all)
    }

    /// Repairs a bounded number of rows per table, once the migrations have reached the fence.
    pub(super) async fn repair_expiries_at_fence(
        &self,
        assessment: Assessment<'_>,
        source: &Admin,
        outdated: &Outdated,
    ) -> Result<(), Error> {
        for table in tables(assessment) {
            let mut rows = outdated
                .0
                .get(&(table.change, table.position))
                .cloned()
                .unwrap_or_default();
            let mut first = self.expiries(table, Bytes::new()).await?;
            first.retain(|row| !rows.contains(row));
            rows.extend(first);
            rows.truncate(TAKEOVER_EXPIRIES_FENCED_MAX);
            rows.sort();
            if !self.repair(table, source, &rows).await?.is_empty() {
                let table = &table.spec.to;
                return Err(Error::Blocked(format!(
                    "cannot repair the expiry times of table {table}"
                )));
            }
        }
        Ok(())
    }

    /// Returns one page of the rows that expire in this cluster.
    async fn expiries(&self, table: Table<'_>, start: Bytes) -> Result<Expiries, Error> {
        let read = Read::Scan {
            application: table.application.to_owned(),
            table: format!("{EXPIRY}{}", table.spec.to),
            start,
            end: None,
            limit: TAKEOVER_EXPIRIES_FENCED_MAX,
            reverse: false,
        };
        let ReadValue::Pairs { pairs, .. } = self.reads.read(read, Consistency::Stale).await?.value else {
            return Ok(Vec::new());
        };
        let time = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse().ok();
        Ok(pairs.into_iter().map(|(key, at)| (key, time(&at))).collect())
    }

    /// Imports the rows whose expiry times differ at the source. Returns those that could not be imported. `rows` must
    /// be sorted.
    async fn repair(&self, table: Table<'_>, source: &Admin, rows: &Expiries) -> Result<Expiries, Error> {
        // The cursor is read before the rows. The import requires that it is unchanged, and so never replaces a later write.
        let Some(cursor) = cursor_of(&self.watch.catalog(), table) else {
            return Ok(Vec::new());
        };
        let name = (table.application, table.spec.from.as_str());
        let groups = rows.chunk_by(|one, next| prefix_of(&one.0) == prefix_of(&next.0));
        let reads: Vec<_> = groups.map(|rows| read_different(source, name, rows)).collect();
        let reads = futures::stream::iter(reads).buffered(TAKEOVER_CONCURRENT_READS);
        let read: Vec<Vec<Option<FollowedRow>>> = reads.try_collect().await?;
        let pairs = read.into_iter().flatten().zip(rows);
        let different: Vec<_> = pairs.filter_map(|(theirs, ours)| Some((theirs?, ours))).collect();
        let mut different = different.into_iter().peekable();
        let mut outdated = Vec::new();
        while different.peek().is_some() {
            let (mut batch, mut keys, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some((theirs, ours)) = different.next_if(|_| bytes < ARRIVAL_BYTES) {
                let (shape, document) = theirs.document.unzip();
                bytes += theirs.key.len() + cursor.len() + document.as_ref().map_or(0, Bytes::len);
                keys.push(ours.clone());
                batch.push(ImportedRow {
                    cursor: cursor.clone(),
                    key: theirs.key,
                    shape: Shape(shape.unwrap_or_default()),
                    document,
                    until: theirs.expires_at_ms.map(TimeMs),
                });
            }
            let import = Body::ImportRows(ImportRows {
                change: table.change,
                table: table.position as u64,
                after: cursor.clone(),
                rows: batch,
                next: cursor.clone(),
                reached: None,
            });
            if matches!(self.commands.propose(import).await?, Decision::Refused { .. }) {
                outdated.extend(keys);
            }
        }
        Ok(outdated)
    }
}

/// Returns the tables in which an outdated expiry time is possible.
fn tables(assessment: Assessment<'_>) -> Vec<Table<'_>> {
    let (catalog, mut tables) = (assessment.catalog, Vec::new());
    for (change, _, migration) in catalog.migrations_from(assessment.plan.cluster) {
        let application = migration.plan.application.as_str();
        if !migration.plan.follow || catalog.replications.contains_key(&change) {
            continue;
        }
        for (position, spec) in migration.plan.tables.iter().enumerate() {
            let id = (catalog.applications.get(application)).and_then(|known| known.tables.get(&spec.to));
            let is_collection = catalog.is_builtin_documents(application) && !DOCUMENTS_TABLES.contains(&&*spec.to);
            let is_copied = spec.command.is_empty() && !assessment.excludes(&format!("{application}.{}", spec.from));
            if is_copied && !is_collection && id.is_some_and(|id| catalog.expiring.contains(id)) {
                tables.push(Table {
                    change,
                    position,
                    application,
                    spec,
                });
            }
        }
    }
    tables
}

fn cursor_of(catalog: &Catalog, table: Table<'_>) -> Option<String> {
    let (.., migration) = catalog.migrations().find(|(id, ..)| *id == table.change)?;
    Some(migration.tables.get(table.position)?.cursor.clone())
}

/// Returns the prefix with which a feed selects the row `key`. Only a feed reports expiry times, and its prefix must be
/// valid UTF-8, so it can also select many other rows if the key is binary.
fn prefix_of(key: &[u8]) -> &str {
    let ascii = || &key[..key.iter().take_while(|byte| byte.is_ascii()).count()];
    let prefix = std::str::from_utf8(key).or_else(|_| std::str::from_utf8(ascii()));
    prefix.unwrap_or_default()
}

/// Returns, for each of `rows`, the source's row if it exists and has another expiry time. The keys must be in ascending
/// order, and have the same [prefix](prefix_of).
async fn read_different(
    source: &Admin,
    (application, table): (&str, &str),
    rows: &[(Bytes, Option<u64>)],
) -> Result<Vec<Option<FollowedRow>>, client::Error> {
    let open = |cursor| {
        let parameters = RowChangesParameters {
            prefix: rows.first().map(|(key, _)| prefix_of(key).to_owned()),
            cursor,
            ..RowChangesParameters::default()
        };
        source.row_changes(application, table, parameters)
    };
    let (mut feed, mut different) = (open(None), Vec::new());
    let mut current = next_row(&mut feed).await?;
    for (key, expires_at_ms) in rows {
        let (mut skipped, mut bytes, mut has_jumped) = (0, 0, false);
        while let Some((cursor, row)) = current.as_ref().filter(|(_, row)| row.key < *key) {
            skipped += 1;
            bytes += row.document.as_ref().map_or(0, |(_, document)| document.len());
            // The source reads whole pages, so a jump within a page would save nothing.
            if !has_jumped && (skipped >= SCAN_ROWS_MAX || bytes >= SCAN_BYTES_MAX) {
                has_jumped = true;
                feed = cursor_before(cursor, key).map_or(feed, |cursor| open(Some(cursor)));
            }
            current = next_row(&mut feed).await?;
        }
        let row = current.as_ref().map(|(_, row)| row);
        let row = row.filter(|row| row.key == *key && row.expires_at_ms != *expires_at_ms);
        different.push(row.cloned());
    }
    Ok(different)
}

/// Returns the next of a feed's initial rows, with its cursor.
async fn next_row(feed: &mut RowChanges) -> Result<Option<(String, FollowedRow)>, client::Error> {
    let record = feed.next().await?.filter(|record| record.by.is_none());
    Ok(record.and_then(|record| Some((record.cursor, record.row?))))
}

/// Moves the cursor of an initial row to a position shortly before `key`. In every release, such a cursor has the form
/// `rNUMBERS-KEY[.HISTORY]`, with the row's key in hexadecimal.
fn cursor_before(cursor: &str, key: &[u8]) -> Option<String> {
    let (position, history) = cursor.split_at(cursor.find('.').unwrap_or(cursor.len()));
    let (numbers, _) = position.strip_prefix('r')?.rsplit_once('-')?;
    let (last, head) = key.split_last()?;
    let before = head.iter().copied().chain(last.checked_sub(1));
    let digits: Vec<String> = before.map(|byte| format!("{byte:02x}")).collect();
    Some(format!("r{numbers}-{}{history}", digits.concat()))
}

#[cfg(test)]
mod tests {
    use client::wire::to_base64;

    use super::*;
    use crate::migration::mock_cluster;

    #[tokio::test]
    async fn binary_keys_need_no_table_scan() {
        let line = |key: &[u8], at: u64| {
            let row = format!(r#""key_base64":"{}","document":1,"shape":1"#, to_base64(key));
            format!("{{\"cursor\":\"r5-0-9-80.ab\",\"index\":9,{row},\"expires_at_ms\":{at}}}\n")
        };
        let source = mock_cluster::serve(move |path| {
            if path.contains("r5-0-9-ff00.ab") {
                line(&[0xff, 1], 7) + &line(&[0xff, 3], 1)
            } else {
                line(&[0x80], 1).repeat(SCAN_ROWS_MAX)
            }
        });
        let rows = [1, 2, 3].map(|last| (Bytes::from(vec![0xff, last]), Some(1)));
        let read = read_different(&source.await, ("shop", "orders"), &rows).await.unwrap();
        let times = Vec::from_iter(read.iter().map(|row| row.as_ref()?.expires_at_ms));
        assert_eq!(times, [Some(7), None, None]);
    }
}
