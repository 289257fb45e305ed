//! Reads an application's tables page by page, with shapes and expiry times.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use client::wire::{Code, ExportParameters, ImportRow, Row, RowsParameters};
use client::{Admin, Error};

/// The number of rows per request to a node of release 0.2.0.
const PAGE_ROWS: usize = 1000;

/// A reader of one application's tables.
pub struct TableReader<'a> {
    admin: &'a Admin,
    application: &'a str,
    /// The tables of the active version with their shapes, in the manifest's order.
    tables: Vec<(String, u16)>,
    /// Whether a node lacked the export route, which release 0.3.0 added.
    is_legacy: AtomicBool,
}

/// The remaining pages of a table.
pub struct Pages<'a> {
    reader: &'a TableReader<'a>,
    table: String,
    /// The parameters of the next request, or `None` after the last page.
    next: Option<ExportParameters>,
}

impl<'a> TableReader<'a> {
    pub async fn new(admin: &'a Admin, application: &'a str) -> Result<TableReader<'a>, Error> {
        let tables = admin.tables(application).await?.tables.into_iter();
        Ok(TableReader {
            admin,
            application,
            tables: tables.map(|table| (table.name, table.shape)).collect(),
            is_legacy: AtomicBool::new(false),
        })
    }

    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the shape of each table in the active version.
    pub fn shapes(&self) -> BTreeMap<String, u16> {
        self.tables.iter().cloned().collect()
    }

    /// Returns whether any page was read without expiry times.
    pub fn lacks_expiry_times(&self) -> bool {
        self.is_legacy.load(Ordering::Relaxed)
    }

    /// Reads an empty page of `table`, so that [`Self::lacks_expiry_times`] is known before any row is read.
    pub async fn detect_release(&self, table: &str) {
        // Reading the table fails in the same way, and reports the error.
        let _ = self.pages(table, &char::MAX.to_string()).next().await;
    }

    /// Starts reading the rows whose keys have `prefix`.
    pub fn pages(&self, table: &str, prefix: &str) -> Pages<'_> {
        let mut parameters = ExportParameters::default();
        parameters.prefix = Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty());
        Pages {
            reader: self,
            table: table.to_owned(),
            next: Some(parameters),
        }
    }

    /// Returns a page of rows, and the cursor of the next page.
    async fn page(
        &self,
        table: &str,
        parameters: &ExportParameters,
    ) -> Result<(Vec<ImportRow>, Option<String>), Error> {
        if !self.lacks_expiry_times() {
            match self.admin.export_rows(self.application, table, parameters).await {
                Err(error) if error.code() == Code::NotFound => self.is_legacy.store(true, Ordering::Relaxed),
                result => return result.map(|page| (page.rows, page.next)),
            }
        }
        let parameters = RowsParameters {
            prefix: parameters.prefix.clone(),
            cursor: parameters.cursor.clone(),
            limit: Some(PAGE_ROWS),
            ..RowsParameters::default()
        };
        let page = self.admin.scan_rows(self.application, table, &parameters).await?;
        let shape = self.shapes().get(table).copied();
        let extend = |Row { key, document }| {
            let mut row = ImportRow::new(key, Some(document));
            row.shape = shape;
            row
        };
        Ok((
            page.rows.into_iter().map(extend).collect(),
            page.next.filter(|_| page.more),
        ))
    }
}

impl Pages<'_> {
    /// Returns the rows of the next page, or `None` after the last page.
    pub async fn next(&mut self) -> Result<Option<Vec<ImportRow>>, Error> {
        let Some(mut parameters) = self.next.take() else {
            return Ok(None);
        };
        let (rows, cursor) = self.reader.page(&self.table, &parameters).await?;
        parameters.cursor = cursor;
        self.next = parameters.cursor.is_some().then_some(parameters);
        Ok(Some(rows))
    }
}
