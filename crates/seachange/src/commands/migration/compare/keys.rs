//! Finds the rows of a table that differ between two clusters. It compares the digests of key ranges, and then the rows
//! of the ranges that differ.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use client::wire::{Code, Consistency, RangeDigest, RangeParameters, Row, RowsParameters};
use client::{Admin, Error};
use environment::Environment;

/// The maximum number of differing rows that are rechecked. A row that just changed in the source may still be in
/// transit.
pub(super) const DIFFERENT_MAX: usize = 1000;
/// The number of rechecks.
const RECHECKS: usize = 10;
const RECHECK_INTERVAL: Duration = Duration::from_millis(300);
/// The number of rows per request.
const PAGE_ROWS: usize = 1000;

/// A reader of a table in one of the clusters, in key order.
pub(super) struct Side<'a> {
    admin: &'a Admin,
    application: &'a str,
    table: &'a str,
    page: VecDeque<Row>,
    /// The cursor of the next page. `None` means that reading has not started, and `Some(None)` that it has finished.
    next: Option<Option<String>>,
    /// The cursor of the range's last key, or `None` if the range is unbounded.
    until: Option<String>,
}

/// The result of comparing one table.
pub(super) struct Compared {
    /// The number of rows that were compared.
    pub rows: u64,
    pub different: Vec<Bytes>,
    /// Whether the comparison ended early, after [`DIFFERENT_MAX`] differences.
    pub is_truncated: bool,
}

impl<'a> Side<'a> {
    pub fn new(admin: &'a Admin, application: &'a str, table: &'a str) -> Self {
        Side {
            admin,
            application,
            table,
            page: VecDeque::new(),
            next: None,
            until: None,
        }
    }

    /// Returns the next row without consuming it.
    async fn peek(&mut self) -> anyhow::Result<Option<&Row>> {
        while self.page.is_empty() && self.next != Some(None) {
            let parameters = RowsParameters {
                limit: Some(PAGE_ROWS),
                cursor: self.next.take().flatten(),
                ..RowsParameters::default()
            };
            let rows = self.admin.scan_rows(self.application, self.table, &parameters).await?;
            self.page = rows.rows.into();
            self.next = Some(rows.next.filter(|_| rows.more));
            if let Some(until) = self.until.as_deref().and_then(key_of) {
                let count = self.page.partition_point(|row| row.key[..] <= until[..]);
                if count < self.page.len() {
                    self.page.truncate(count);
                    self.next = Some(None);
                }
            }
        }
        Ok(self.page.front())
    }

    /// Returns the number of rows in the range, and their digest.
    async fn sum(&self) -> anyhow::Result<(u64, u128)> {
        let mut parameters = RangeParameters {
            cursor: self.next.clone().flatten(),
            until: self.until.clone(),
        };
        let (mut rows, mut sum) = (0, 0_u128);
        loop {
            let range = self.admin.range_digest(self.application, self.table, &parameters);
            let range = range.await?;
            rows += range.rows;
            sum = sum.wrapping_add(parse_digest(&range)?);
            match range.next {
                Some(next) => parameters.cursor = Some(next),
                None => return Ok((rows, sum)),
            }
        }
    }

    async fn document(&self, key: &Bytes) -> anyhow::Result<Option<Bytes>> {
        let read = self
            .admin
            .get_row(self.application, self.table, key, Consistency::Linearizable);
        match read.await {
            Ok(response) => Ok(Some(response.row.document)),
            Err(Error::Problem(problem)) if problem.code == Code::RowNotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// Compares the documents of a table in both clusters.
pub(super) async fn compare<'s>(
    mut ours: Side<'s>,
    mut theirs: Side<'s>,
    environment: &Environment,
) -> anyhow::Result<Compared> {
    let (rows, mut different) = compare_ranges(&mut ours, &mut theirs).await?;
    let is_truncated = different.len() > DIFFERENT_MAX;
    if is_truncated {
        different.truncate(DIFFERENT_MAX);
    } else {
        different = settle(&ours, &theirs, different, environment).await?;
    }
    Ok(Compared {
        rows,
        different,
        is_truncated,
    })
}

/// Compares both tables range by range, and reads rows only if the digests differ. Returns the number of rows, and the
/// keys that may differ.
async fn compare_ranges<'s>(ours: &mut Side<'s>, theirs: &mut Side<'s>) -> anyhow::Result<(u64, Vec<Bytes>)> {
    let (mut rows, mut suspects, mut from) = (0, Vec::new(), None);
    loop {
        let parameters = RangeParameters {
            cursor: from.clone(),
            until: None,
        };
        let range = theirs.admin.range_digest(theirs.application, theirs.table, &parameters);
        let range = range.await?;
        for side in [&mut *ours, &mut *theirs] {
            side.next = from.clone().map(Some);
            side.until.clone_from(&range.next);
            side.page.clear();
        }
        let sum = (range.rows, parse_digest(&range)?);
        if ours.sum().await? == sum {
            rows += range.rows;
        } else {
            rows += read_suspects(ours, theirs, &mut suspects).await?;
        }
        match range.next {
            Some(next) if suspects.len() <= DIFFERENT_MAX => from = Some(next),
            _ => return Ok((rows, suspects)),
        }
    }
}

/// Parses a range's digest.
fn parse_digest(range: &RangeDigest) -> anyhow::Result<u128> {
    u128::from_str_radix(&range.digest, 16)
        .with_context(|| format!("a cluster returned the invalid digest {:?}", range.digest))
}

/// Decodes the key from a cursor.
fn key_of(cursor: &str) -> Option<Vec<u8>> {
    let digits = cursor.strip_prefix('f')?.as_bytes();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    digits.chunks(2).map(byte).collect()
}

/// Adds the keys of a range's differing rows to `suspects`, and returns the range's number of rows.
async fn read_suspects(ours: &mut Side<'_>, theirs: &mut Side<'_>, suspects: &mut Vec<Bytes>) -> anyhow::Result<u64> {
    let mut rows = 0;
    loop {
        let (our, their) = (ours.peek().await?.cloned(), theirs.peek().await?.cloned());
        let key = match (&our, &their) {
            (None, None) => return Ok(rows),
            (Some(one), None) | (None, Some(one)) => one.key.clone(),
            (Some(our), Some(their)) => our.key.clone().min(their.key.clone()),
        };
        let take = |row: Option<Row>, side: &mut Side<'_>| {
            let row = row.filter(|row| row.key == key)?;
            side.page.pop_front();
            Some(row.document)
        };
        let equal = take(our, ours) == take(their, theirs);
        rows += 1;
        if !equal {
            suspects.push(key);
        }
        if suspects.len() > DIFFERENT_MAX {
            return Ok(rows);
        }
    }
}

/// Compares the rows in `suspects` repeatedly, to allow pending changes to reach the target. Returns the keys that
/// still differ.
async fn settle(
    ours: &Side<'_>,
    theirs: &Side<'_>,
    mut suspects: Vec<Bytes>,
    environment: &Environment,
) -> anyhow::Result<Vec<Bytes>> {
    for _ in 0..RECHECKS {
        let mut left = Vec::new();
        for key in suspects {
            // Source changes reach the target later, so a row matches if it equals the source's value before or after
            // the read.
            let before = theirs.document(&key).await?;
            let our = ours.document(&key).await?;
            if our != before && our != theirs.document(&key).await? {
                left.push(key);
            }
        }
        suspects = left;
        if suspects.is_empty() {
            break;
        }
        environment.sleep(RECHECK_INTERVAL).await;
    }
    Ok(suspects)
}
