//! Reads of rows, with typed results.

use bytes::Bytes;
use client::wire::{Row, Rows};
use machine::{Consistency, Index, Read, ReadValue};

use super::Api;
use crate::codes::{self, ApiError};
use crate::http::cursor::{self, Range};
use crate::service::layouts::ClientVersion;

/// A request for at most `limit` rows of a key range.
pub(crate) struct Scan<'a> {
    application: &'a str,
    table: &'a str,
    range: Range,
    limit: usize,
    reverse: bool,
}

impl<'a> Scan<'a> {
    /// Returns a scan in ascending key order.
    pub fn new(application: &'a str, table: &'a str, range: Range, limit: usize) -> Self {
        Scan {
            application,
            table,
            range,
            limit,
            reverse: false,
        }
    }

    pub fn reverse(self, reverse: bool) -> Self {
        Scan { reverse, ..self }
    }
}

/// The result of a [`Scan`].
pub(crate) struct Page {
    pub index: Index,
    /// The keys and documents, in the order of the scan.
    pub pairs: Vec<(Bytes, Bytes)>,
    /// Whether the scan ended at its limit.
    pub more: bool,
    reverse: bool,
}

impl Page {
    /// Returns the key after which the next page starts, or `None` if this is the last page.
    pub fn continues_after(&self) -> Option<&Bytes> {
        self.pairs.last().filter(|_| self.more).map(|(key, _)| key)
    }

    /// Returns the cursor with which a client requests the next page.
    pub fn next_cursor(&self) -> Option<String> {
        self.continues_after().map(|key| cursor::at(key, self.reverse))
    }

    pub fn into_rows(self) -> Rows {
        let next = self.next_cursor();
        let rows = self.pairs.into_iter().map(|(key, document)| Row { key, document });
        Rows {
            index: self.index.0,
            next,
            rows: rows.collect(),
            more: self.more,
        }
    }
}

impl Api {
    /// Returns the index of the read, and the row's document if it exists.
    pub(crate) async fn get(
        &self,
        application: &str,
        table: &str,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<(Index, Option<Bytes>), ApiError> {
        self.get_for(&ClientVersion::default(), application, table, key.into(), consistency)
            .await
    }

    /// Like [`Api::get`], in the layout of the client's version.
    pub(crate) async fn get_for(
        &self,
        client: &ClientVersion,
        application: &str,
        table: &str,
        key: Bytes,
        consistency: Consistency,
    ) -> Result<(Index, Option<Bytes>), ApiError> {
        let read = Read::Get {
            application: application.to_owned(),
            table: table.to_owned(),
            key,
        };
        let result = client.read(self, read, consistency).await?;
        let ReadValue::Document(document) = result.value else {
            return Err(codes::wrong_value());
        };
        Ok((result.index, document))
    }

    pub(crate) async fn scan(&self, scan: Scan<'_>, consistency: Consistency) -> Result<Page, ApiError> {
        self.scan_for(&ClientVersion::default(), scan, consistency).await
    }

    /// Like [`Api::scan`], in the layout of the client's version.
    pub(crate) async fn scan_for(
        &self,
        client: &ClientVersion,
        scan: Scan<'_>,
        consistency: Consistency,
    ) -> Result<Page, ApiError> {
        let read = Read::Scan {
            application: scan.application.to_owned(),
            table: scan.table.to_owned(),
            start: scan.range.start,
            end: scan.range.end,
            limit: scan.limit,
            reverse: scan.reverse,
        };
        let result = client.read(self, read, consistency).await?;
        let ReadValue::Pairs { pairs, more } = result.value else {
            return Err(codes::wrong_value());
        };
        Ok(Page {
            index: result.index,
            pairs,
            more,
            reverse: scan.reverse,
        })
    }
}
