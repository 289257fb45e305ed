//! Filtered lists and counts of rows. Each response comes from one bounded scan, so it reflects one log index.

use std::sync::Arc;

use axum::http::Uri;
use bytes::Bytes;
use client::wire::{Consistency, DocumentCount, DocumentsParameters, IndexRowsParameters, Row, Rows, RowsParameters};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Catalog, Feature, TableIndex, row_key};
use serde::Deserialize;

use super::filter::{Filter, warn_if_unmatched};
use crate::codes::ApiError;
use crate::http::cursor::{self, Range};
use crate::http::extract::{Parameters, parameter_bytes};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::layouts::ClientVersion;
use crate::service::{Api, Page};
use crate::tables;

/// The minimum number of rows in the first scan of a filtered list. If too few match, the longest scan replaces it.
const FIRST_SCAN_ROWS: usize = 256;

/// The query string of a count.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CountParameters {
    /// The index to which the bounds apply. If omitted, they apply to the key or id.
    by: Option<String>,
    /// The values that the index's leading fields must equal: a single value, or a list.
    equals: Option<String>,
    /// The prefix with which string values must begin.
    prefix: Option<String>,
    /// The inclusive start of the range.
    start: Option<String>,
    /// The exclusive end of the range.
    end: Option<String>,
    /// The `next` value of the previous response. All other parameters must be unchanged.
    cursor: Option<String>,
    /// The consistency of the read.
    #[serde(default)]
    consistency: Consistency,
}

impl Parameters for CountParameters {
    const NAMES: &'static [&'static str] = &[
        "by",
        "equals",
        "prefix",
        "start",
        "end",
        "filter",
        "cursor",
        "consistency",
        "view",
    ];
}

impl From<CountParameters> for DocumentsParameters {
    fn from(parameters: CountParameters) -> Self {
        DocumentsParameters {
            by: parameters.by,
            equals: parameters.equals,
            prefix: parameters.prefix,
            start: parameters.start,
            end: parameters.end,
            cursor: parameters.cursor,
            consistency: parameters.consistency,
            ..DocumentsParameters::default()
        }
    }
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FilterParameter {
    /// A JSON object that maps fields to values, or to the operators `$eq`, `$ne`, `$in`, `$nin`, `$gt`, `$gte`, `$lt`, `$lte`,
    /// `$prefix` and `$exists`. `$and`, `$or` and `$not` combine filters. A page can be empty although `more` is true.
    #[param(example = r#"{"year":{"$gte":1960}}"#)]
    #[expect(dead_code, reason = "the filter is read as bytes, and this type only documents it")]
    filter: Option<String>,
}

/// The place of the document within a row.
#[derive(Clone, Copy)]
pub(crate) struct RowForm {
    /// The document's JSON pointer.
    pub root: &'static str,
    pub matches: fn(&Filter, &[u8]) -> Result<bool, ApiError>,
}

/// A row that is not JSON matches no filter.
const WHOLE_ROW: RowForm = RowForm {
    root: "",
    matches: |filter, row| Ok(serde_json::from_slice(row).is_ok_and(|it| filter.matches(it))),
};

pub(crate) struct Search<'a> {
    client: ClientVersion,
    application: &'a str,
    table: &'a str,
    form: RowForm,
    /// The range of keys. Without an index, it replaces the bounds in `parameters`.
    ids: Range,
    parameters: DocumentsParameters,
    filter: Option<Arc<Filter>>,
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
    form: RowForm,
    filter: Option<Arc<Filter>>,
    /// The index and the bounds of a scan that can return a row once for each of its elements.
    elements: Option<(TableIndex, String)>,
    matches_max: usize,
    is_first_page: bool,
    reverse: bool,
}

impl<'a> Search<'a> {
    pub fn new(
        client: ClientVersion,
        application: &'a str,
        table: &'a str,
        uri: &Uri,
        parameters: DocumentsParameters,
    ) -> Result<Self, ApiError> {
        let pairs = uri.query().unwrap_or_default().split('&');
        let filter = match pairs.filter(|pair| pair.split('=').next() == Some("filter")).count() {
            0 => None,
            1 => Some(Filter::parse(&parameter_bytes(uri, "filter").unwrap_or_default())?.into()),
            _ => {
                return Err(ApiError::malformed(
                    "`filter` appears more than once: combine the filters with $and",
                ));
            }
        };
        Ok(Search {
            client,
            application,
            table,
            form: WHOLE_ROW,
            ids: tables::range(uri),
            parameters,
            filter,
        })
    }

    pub fn with_form(self, form: RowForm) -> Self {
        Search { form, ..self }
    }

    /// Returns a page of matching rows, and the warnings about the filter.
    pub async fn list(&self, api: &Api) -> Result<(Rows, Vec<String>), ApiError> {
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
        let row = |(key, document): (Bytes, Bytes)| Row {
            key: if self.parameters.by.is_some() {
                key.slice_ref(row_key(&key))
            } else {
                key
            },
            document,
        };
        Ok((
            Rows {
                index: found.index,
                rows: found.matches.into_iter().map(row).collect(),
                more: found.next.is_some(),
                next: found.next,
            },
            found.warnings,
        ))
    }

    pub async fn count(&self, api: &Api) -> Result<DocumentCount, ApiError> {
        let found = self.examine(api, SCAN_ROWS_MAX, SCAN_ROWS_MAX).await?;
        let mut page = DocumentCount::default();
        (page.index, page.count, page.more) = (found.index, found.matches.len(), found.next.is_some());
        (page.next, page.warnings) = (found.next, found.warnings);
        Ok(page)
    }

    /// Scans at most `rows` rows, and examines them until `matches_max` have matched.
    async fn examine(&self, api: &Api, rows: usize, matches_max: usize) -> Result<Found, ApiError> {
        let page = self.scan(api, rows).await?;
        let elements = self.element_index(&api.read_catalog());
        let selection = Selection {
            form: self.form,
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
        let (table, parameters) = (self.table, &self.parameters);
        if let Some(index) = &parameters.by {
            let parameters = self.index_parameters(rows);
            return tables::service::scan_positions(api, &self.client, self.application, table, index, &parameters)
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
            &self.client,
            self.application,
            table,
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
        let contract = catalog.contract(
            self.application,
            catalog.active_version(self.application)?.manifest.version,
        )?;
        let mut indexes = contract.indexes.iter();
        let index = indexes.find(|index| index.table == self.table && index.name == *name)?;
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
        let warnings = fields.filter_map(|field| warn_if_unmatched("the filter", self.form.root, field, &page.pairs));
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
        (self.form.matches)(filter, row)
    }
}
