//! Lists and counts of documents. Each response comes from one bounded scan, so it reflects one log index.

use std::sync::Arc;

use bytes::Bytes;
use client::wire::{DocumentsParameters, IndexRowsParameters, RowsParameters};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Catalog, Feature, TableIndex, row_key};
use serde::Serialize;

use super::{DocumentList, Stored, as_unknown_collection, expires_at, reject_dropped};
use crate::codes::ApiError;
use crate::documents::collections::{APPLICATION, unmatched_fields};
use crate::documents::filter::Filter;
use crate::http::cursor::{self, Range};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::layouts::ClientVersion;
use crate::service::{Api, Page};
use crate::tables;

/// The minimum number of rows in the first scan of a filtered list. If too few match, the longest scan replaces it.
const FIRST_SCAN_ROWS: usize = 256;

/// The number of matching documents in one page.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct DocumentCount {
    /// The log index as of which the page was read.
    index: u64,
    /// The number of matching documents in this page only.
    count: usize,
    /// Whether further documents remain to be counted.
    more: bool,
    /// The `cursor` of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The fields of the filter that no examined document has. Only a first page without matches has warnings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

pub(crate) struct Search {
    pub collection: String,
    /// The range of ids. Without an index, it replaces the bounds in `parameters`.
    pub ids: Range,
    pub parameters: DocumentsParameters,
    pub filter: Option<Arc<Filter>>,
}

/// The result of examining the rows of one scan.
struct Found {
    index: u64,
    /// The matching rows, each with its key or its position in the index.
    matches: Vec<(Bytes, Bytes)>,
    examined: usize,
    next: Option<String>,
    warnings: Vec<String>,
}

/// The part of a search that runs on a worker thread.
struct Selection {
    filter: Option<Arc<Filter>>,
    /// The index and the bounds of a scan that can return a row once for each of its elements.
    elements: Option<(TableIndex, String)>,
    matches_max: usize,
    is_first_page: bool,
    reverse: bool,
}

impl Search {
    pub async fn list(&self, api: &Api) -> Result<DocumentList, ApiError> {
        let wanted = self.parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT).min(SCAN_ROWS_MAX);
        let rows = if self.filter.is_some() && wanted > 0 {
            wanted.max(FIRST_SCAN_ROWS)
        } else {
            wanted
        };
        let mut found = self.examine(api, rows, wanted).await?;
        if found.matches.len() < wanted && found.examined == rows && rows < SCAN_ROWS_MAX {
            found = self.examine(api, SCAN_ROWS_MAX, wanted).await?;
        }
        let mut documents = Vec::with_capacity(found.matches.len());
        for (key, row) in &found.matches {
            let key = if self.parameters.by.is_some() {
                row_key(key)
            } else {
                &key[..]
            };
            let id = String::from_utf8_lossy(key).into_owned();
            let expires_at_ms = expires_at(api, &self.collection, &id).await?;
            documents.push(Stored::read(row)?.show(id, expires_at_ms));
        }
        Ok(DocumentList {
            index: found.index,
            documents,
            more: found.next.is_some(),
            next: found.next,
            warnings: found.warnings,
        })
    }

    pub async fn count(&self, api: &Api) -> Result<DocumentCount, ApiError> {
        let found = self.examine(api, SCAN_ROWS_MAX, SCAN_ROWS_MAX).await?;
        Ok(DocumentCount {
            index: found.index,
            count: found.matches.len(),
            more: found.next.is_some(),
            next: found.next,
            warnings: found.warnings,
        })
    }

    /// Scans at most `rows` rows, and examines them until `matches_max` have matched.
    async fn examine(&self, api: &Api, rows: usize, matches_max: usize) -> Result<Found, ApiError> {
        let page = self.scan(api, rows).await;
        reject_dropped(api, &self.collection)?;
        let page = page.map_err(|error| as_unknown_collection(error, &self.collection))?;
        let elements = self.element_index(&api.cluster.catalog());
        let selection = Selection {
            filter: self.filter.clone(),
            elements: elements.map(|index| (index, tables::service::encode_filter(&self.index_parameters(rows)))),
            matches_max,
            is_first_page: self.parameters.cursor.as_ref().is_none_or(String::is_empty),
            reverse: self.parameters.reverse,
        };
        if selection.filter.is_none() && selection.elements.is_none() {
            return selection.select(&page);
        }
        let bytes = page.pairs.iter().map(|(_, row)| row.len()).sum();
        api.workers.run_if_large(bytes, move || selection.select(&page)).await
    }

    async fn scan(&self, api: &Api, rows: usize) -> Result<Page, ApiError> {
        let (collection, parameters) = (&self.collection, &self.parameters);
        if let Some(index) = &parameters.by {
            let parameters = self.index_parameters(rows);
            return tables::service::scan_positions(
                api,
                &ClientVersion::default(),
                APPLICATION,
                collection,
                index,
                &parameters,
            )
            .await;
        }
        if parameters.equals.is_some() {
            return Err(ApiError::malformed("`equals` requires an index: specify one with `by`"));
        }
        let parameters = RowsParameters {
            limit: Some(rows),
            reverse: parameters.reverse,
            cursor: parameters.cursor.clone(),
            consistency: parameters.consistency,
            ..RowsParameters::default()
        };
        tables::service::scan_keys(
            api,
            &ClientVersion::default(),
            APPLICATION,
            collection,
            self.ids.clone(),
            &parameters,
        )
        .await
    }

    fn index_parameters(&self, rows: usize) -> IndexRowsParameters {
        let parameters = self.parameters.clone();
        IndexRowsParameters {
            equals: parameters.equals,
            prefix: parameters.prefix,
            start: parameters.start,
            end: parameters.end,
            limit: Some(rows),
            reverse: parameters.reverse,
            cursor: parameters.cursor,
            consistency: parameters.consistency,
        }
    }

    /// Returns the searched index, if it is one over array elements.
    fn element_index(&self, catalog: &Catalog) -> Option<TableIndex> {
        let name = self
            .parameters
            .by
            .as_ref()
            .filter(|_| catalog.has(Feature::ElementIndexes))?;
        let contract = catalog.contract(APPLICATION, catalog.active_version(APPLICATION)?.manifest.version)?;
        let mut indexes = contract.indexes.iter();
        let index = indexes.find(|index| index.table == self.collection && index.name == *name)?;
        index.element_field().map(|_| index.clone())
    }
}

impl Selection {
    fn select(&self, page: &Page) -> Result<Found, ApiError> {
        let (mut matches, mut examined) = (Vec::new(), 0);
        for (key, row) in &page.pairs {
            if matches.len() == self.matches_max {
                break;
            }
            examined += 1;
            if self.is_match(key, row)? {
                matches.push((key.clone(), row.clone()));
            }
        }
        let has_more = page.more || examined < page.pairs.len();
        let last = page.pairs[..examined].last().filter(|_| has_more);
        let unmatched = self
            .filter
            .as_ref()
            .filter(|_| matches.is_empty() && self.is_first_page);
        let fields = unmatched.into_iter().flat_map(|filter| &filter.fields);
        let warnings = fields.filter_map(|field| unmatched_fields::warn("the filter", field, &page.pairs));
        Ok(Found {
            index: page.index.0,
            warnings: warnings.collect(),
            next: last.map(|(key, _)| cursor::at(key, self.reverse)),
            matches,
            examined,
        })
    }

    fn is_match(&self, key: &[u8], row: &[u8]) -> Result<bool, ApiError> {
        if let Some((index, bounds)) = &self.elements
            && !index.is_first_match(bounds.as_bytes(), key, row)
        {
            return Ok(false);
        }
        let Some(filter) = &self.filter else { return Ok(true) };
        let stored = Stored::read(row)?;
        Ok(stored.value.is_none() && filter.matches(&stored.document))
    }
}
