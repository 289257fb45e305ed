//! `GET /v1/apps/{app}/tables/{table}/indexes/{index}/rows`

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use client::wire::{Code, IndexRecord, IndexRowsParameters, Row, Rows};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Catalog, Read, ReadValue, covers, name_of, row_key};
use serde::de::IgnoredAny;

use crate::codes::{self, ApiError};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::openapi::problems::{READ, problems};
use crate::http::{Api, consistency, cursor};
use crate::limits::SCAN_ROWS_DEFAULT;

problems!(RowsProblems: READ, &[
    Code::UnknownTable,
    Code::UnknownIndex,
    Code::MigrationFailed,
]);

impl Parameters for IndexRowsParameters {
    const NAMES: &'static [&'static str] = &[
        "equals",
        "prefix",
        "start",
        "end",
        "limit",
        "reverse",
        "cursor",
        "consistency",
    ];
}

/// Scan rows by secondary index
///
/// Returns one page of rows in index order, as of a single log index. Null and missing values sort first, followed by
/// false, true, numbers and strings. While `more` is true, repeat the request with `cursor` set to `next` to get the
/// next page.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/indexes/{index}/rows", tag = "reads", operation_id = "scan_index",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("table" = String, Path, description = "The table's name.", example = "accounts"),
        ("index" = String, Path, description = "The index's name.", example = "owner"),
        IndexRowsParameters,
    ),
    responses((status = 200, description = "One page of rows.", body = Rows), RowsProblems),
)]
pub(crate) async fn rows(
    State(api): State<Arc<Api>>,
    UrlPath((application, table, index)): UrlPath<(String, String, String)>,
    UrlQuery(parameters): UrlQuery<IndexRowsParameters>,
) -> Result<Json<Rows>, ApiError> {
    let (start, end) = bounds(&parameters)?;
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let read = Read::Scan {
        application,
        table: name_of(&table, &index),
        start,
        end: Some(end),
        limit: limit.min(SCAN_ROWS_MAX),
        reverse: parameters.reverse,
    };
    let answer = api.read(read, consistency(parameters.consistency)).await;
    let answer = answer.map_err(|refusal| match refusal.0.code {
        // The scan's arguments came from this request, so report misuse as a client error.
        Code::ApplicationMisuse => {
            let detail = &refusal.0.detail;
            ApiError::malformed(format!(
                "{detail}; `equals` accepts at most one value per indexed field, or one fewer if `prefix`, \
                     `start` or `end` is given"
            ))
        }
        _ => refusal,
    })?;
    let ReadValue::Pairs { pairs, more } = answer.value else {
        return Err(codes::wrong_value());
    };
    let last = pairs.last().filter(|_| more);
    Ok(Json(Rows {
        index: answer.index.0,
        next: last.map(|(index_key, _)| cursor::at(index_key, parameters.reverse)),
        rows: pairs
            .iter()
            .map(|(index_key, document)| Row {
                key: index_key.slice_ref(row_key(index_key)),
                document: document.clone(),
            })
            .collect(),
        more,
    }))
}

/// Returns the start and end bounds of the scan. Each is either the JSON filter or an index key from the cursor.
fn bounds(parameters: &IndexRowsParameters) -> Result<(Bytes, Bytes), ApiError> {
    let wanted = Bytes::from(encode_filter(parameters));
    let Some(cursor) = parameters.cursor.as_ref().filter(|cursor| !cursor.is_empty()) else {
        return Ok((wanted.clone(), wanted));
    };
    let index_key = cursor::last_key(cursor, parameters.reverse);
    // Accept the cursor if the filter is invalid, because the scan then reports the better error.
    let index_key = index_key.filter(|index_key| covers(&wanted, index_key) != Some(false));
    let index_key = index_key.ok_or_else(|| cursor::invalid_cursor(cursor))?;
    Ok(if parameters.reverse {
        (wanted, index_key)
    } else {
        // Appending a zero byte gives the smallest index key after the cursor.
        ([&index_key, &[0][..]].concat().into(), wanted)
    })
}

/// Encodes the parameters as the JSON filter that an index scan expects.
fn encode_filter(parameters: &IndexRowsParameters) -> String {
    let quoted = |text: &String| serde_json::Value::from(text.as_str()).to_string();
    // Pass valid JSON through unchanged, because parsing a number could lose precision.
    let value = |text: &String| match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => text.clone(),
        Err(_) => quoted(text),
    };
    let members = [
        ("equals", parameters.equals.as_ref().map(value)),
        ("prefix", parameters.prefix.as_ref().map(quoted)),
        ("start", parameters.start.as_ref().map(value)),
        ("end", parameters.end.as_ref().map(value)),
    ];
    let given = members
        .into_iter()
        .filter_map(|(name, value)| Some(format!("\"{name}\":{}", value?)));
    format!("{{{}}}", given.collect::<Vec<_>>().join(","))
}

/// Returns an application's secondary indexes and their build progress.
pub(crate) fn records(catalog: &Catalog, application: &str) -> Vec<IndexRecord> {
    let indexes = catalog.indexes.get(application).into_iter();
    let indexes = indexes.flat_map(|indexes| indexes.stored.values().map(move |index| (indexes, index)));
    let records = indexes.map(|(indexes, index)| IndexRecord {
        table: index.spec.table.clone(),
        name: index.spec.name.clone(),
        change: index.pending_change.map(|change| change.0),
        looked: index.scanned,
        done_ms: index.done.map(|done| done.0),
        duplicates: index.duplicates,
        failed: index.failed,
        samples: index.samples.iter().map(ToString::to_string).collect(),
        paused: indexes.paused,
        rows_per_second: indexes.rate,
    });
    records.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_json_values_become_strings() {
        let given = |text: &str| Some(text.to_owned());
        let parameters = IndexRowsParameters {
            equals: given(r#"["Ada", 1.50]"#),
            prefix: given("12"),
            start: given("12345678901234567890123"),
            end: given("say \"no\""),
            ..IndexRowsParameters::default()
        };
        let expected = r#"{"equals":["Ada", 1.50],"prefix":"12","start":12345678901234567890123,"end":"say \"no\""}"#;
        assert_eq!(encode_filter(&parameters), expected);
        assert_eq!(encode_filter(&IndexRowsParameters::default()), "{}");
    }

    #[test]
    fn cursor_resumes_after_row_within_filter() {
        // An index key: a two-byte length, the encoded string "Ada", and the row's key.
        let index_key = b"\0\x06\x07Ada\0\x01k";
        let ask = |equals: &str, reverse: bool| {
            bounds(&IndexRowsParameters {
                equals: Some(equals.to_owned()),
                cursor: Some(cursor::at(index_key, reverse)),
                reverse,
                ..IndexRowsParameters::default()
            })
        };
        let wanted = br#"{"equals":"Ada"}"#;
        let forward = ask("Ada", false).unwrap();
        assert_eq!(
            (&forward.0[..], &forward.1[..]),
            (&[&index_key[..], &[0]].concat()[..], &wanted[..])
        );
        let back = ask("Ada", true).unwrap();
        assert_eq!((&back.0[..], &back.1[..]), (&wanted[..], &index_key[..]));
        assert!(ask("Bob", false).is_err());
    }
}
