//! Reads the rows and changes of a table's feed, in the layout of the client's version if it has named one.

use bytes::Bytes;
use machine::limits::SCAN_ROWS_MAX;
use machine::{
    ChangePage, ChangesFrom, ChangesRequest, Consistency, Index, Read, ReadValue, Row, Shape, TableChange, TimeMs,
};

use super::service;
use crate::codes::{self, ApiError};
use crate::http::cursor::Range;
use crate::limits::EVENT_PAGE_BYTES;
use crate::service::layouts::ClientVersion;
use crate::service::{Api, Page, Scan};

pub(super) struct FeedReader {
    api: Api,
    client: ClientVersion,
    application: String,
    pub table: String,
    pub prefix: Bytes,
    /// The shape of the rows, as of the last page.
    shape: Shape,
    /// Whether rows can have expiry times, as of the last page.
    has_expiry: bool,
}

impl FeedReader {
    pub fn new(api: Api, client: ClientVersion, application: String, table: String, prefix: Bytes) -> FeedReader {
        FeedReader {
            api,
            client,
            application,
            table,
            prefix,
            shape: Shape(1),
            has_expiry: false,
        }
    }

    /// Returns the page of rows that follows the key `after`, and the shape of its documents.
    pub async fn rows(&mut self, after: &[u8]) -> Result<(Shape, Page), ApiError> {
        let mut range = Range::with_prefix(self.prefix.clone());
        if !after.is_empty() {
            range.start = Range::after(after).start;
        }
        self.read_layout(None, Vec::new()).await?;
        // The active version, and therefore the shape, can change during the read.
        loop {
            let before = self.shape;
            let scan = Scan::new(&self.application, &self.table, range.clone(), SCAN_ROWS_MAX);
            let page = self.api.scan_for(&self.client, scan, Consistency::Linearizable).await?;
            self.api.wait_for_applied(page.index).await;
            self.read_layout(None, Vec::new()).await?;
            if self.shape == before {
                return Ok((before, page));
            }
        }
    }

    /// Returns a page of changes. Those outside the prefix are included, but not converted.
    ///
    /// The layout is checked after the page is read, even an empty one. No change from after the end of a layout is therefore
    /// returned, and an idle reader learns of that end.
    pub async fn changes(&mut self, from: ChangesFrom, since: Option<Index>) -> Result<ChangePage, ApiError> {
        let wanted = ChangesRequest {
            application: self.application.clone(),
            table: self.table.clone(),
            from,
            since,
            bytes_max: EVENT_PAGE_BYTES,
        };
        let mut page = match self.api.cluster.changes(wanted).await {
            Ok(page) => page,
            Err(error) => {
                // It is pointless to enable the feed or to start again if the layout is unavailable.
                self.read_layout(None, Vec::new()).await?;
                return Err(error.into());
            }
        };
        self.read_layout(Some(page.since), Vec::new()).await?;
        if self.client.version().is_some() {
            self.convert(&mut page).await?;
        }
        Ok(page)
    }

    /// Converts a page's documents to the client's shape. If one read cannot convert them all, the page ends early.
    async fn convert(&mut self, page: &mut ChangePage) -> Result<(), ApiError> {
        loop {
            let shape = self.shape;
            let recorded = |(position, change): (usize, &TableChange)| {
                let is_needed = change.shape != shape && change.key.starts_with(&self.prefix);
                let document = change.document.clone().filter(|_| is_needed)?;
                Some((
                    position,
                    (
                        change.key.clone(),
                        Row {
                            shape: change.shape,
                            document,
                        },
                    ),
                ))
            };
            let (positions, written): (Vec<usize>, Vec<_>) =
                page.changes.iter().enumerate().filter_map(recorded).unzip();
            if written.is_empty() {
                return Ok(());
            }
            let documents = self.read_layout(Some(page.since), written).await?;
            if self.shape != shape {
                continue;
            }
            if let Some(unconverted) = positions.get(documents.len()) {
                page.changes.truncate(*unconverted);
            }
            for (position, document) in positions.into_iter().zip(documents) {
                page.changes[position].shape = shape;
                page.changes[position].document = Some(document);
            }
            return Ok(());
        }
    }

    /// Updates the layout, and returns the first of the `written` documents in it. See [`Read::Feed`].
    async fn read_layout(&mut self, since: Option<Index>, written: Vec<(Bytes, Row)>) -> Result<Vec<Bytes>, ApiError> {
        if self.client.version().is_none() {
            self.use_active_layout();
            return Ok(Vec::new());
        }
        let read = Read::Feed {
            application: self.application.clone(),
            table: self.table.clone(),
            since,
            written,
        };
        let response = self.client.read(&self.api, read, Consistency::Stale).await?;
        let ReadValue::Feed {
            shape,
            has_expiry,
            documents,
        } = response.value
        else {
            return Err(codes::wrong_value());
        };
        self.shape = shape;
        self.has_expiry = has_expiry;
        Ok(documents)
    }

    /// This cannot fail, because the feed of a name continues after an upgrade has renamed its table.
    fn use_active_layout(&mut self) {
        let catalog = self.api.cluster.catalog();
        let version = catalog.active_version(&self.application);
        let spec = version.and_then(|version| version.manifest.table(&self.table));
        self.shape = spec.map_or(Shape(1), |spec| spec.shape);
        let application = catalog.applications.get(&self.application);
        let table = application.and_then(|application| application.tables.get(&self.table));
        self.has_expiry = table.is_some_and(|table| catalog.expiring.contains(table));
    }

    /// Returns the time at which a row expires, if it has one.
    pub async fn expires_at(&self, key: &Bytes) -> Result<Option<u64>, ApiError> {
        if !self.has_expiry {
            return Ok(None);
        }
        service::expires_at_for(&self.api, &self.client, &self.application, &self.table, key.clone()).await
    }

    /// Returns the expiry time for a change record: the row's current one, or else, if the row has expired or was
    /// deleted, the one that was recorded with the change.
    ///
    /// A recorded time that was cleared since must not be reported. A migration at level 2 cannot clear a table's first
    /// expiry times in the batch that sets them, and would delete those rows.
    pub async fn changed_expiry(&self, key: &Bytes, recorded: Option<TimeMs>) -> Result<Option<u64>, ApiError> {
        let current = self.expires_at(key).await?;
        let (None, Some(recorded)) = (current, recorded) else {
            return Ok(current);
        };
        let read = self.api.get_for(
            &self.client,
            &self.application,
            &self.table,
            key.clone(),
            Consistency::Stale,
        );
        let (_, row) = read.await?;
        Ok(row.is_none().then_some(recorded.0))
    }
}
