//! Reads of rows: by key, in key order, and by secondary index.

use bytes::Bytes;
use client::wire::{Code, IndexRowsParameters, Row, RowAnswer, Rows, RowsParameters};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Consistency, Read, ReadValue, covers, name_of, row_key};
use serde::de::IgnoredAny;

use crate::codes::{self, ApiError};
use crate::http::consistency;
use crate::http::cursor::{self, Range};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::Api;

/// Reads one row. Fails with `row_not_found` if it does not exist.
pub(crate) async fn row(
    api: &Api,
    application: String,
    table: String,
    key: Bytes,
    consistency: Consistency,
) -> Result<RowAnswer, ApiError> {
    let read = Read::Get {
        application,
        table: table.clone(),
        key: key.clone(),
    };
    let result = api.read(read, consistency).await?;
    let ReadValue::Document(document) = result.value else {
        return Err(codes::wrong_value());
    };
    let Some(document) = document else {
        let key = String::from_utf8_lossy(&key);
        let detail = format!("table {table:?} had no row {key:?} as of index {}", result.index);
        return Err(ApiError::new(Code::RowNotFound, detail).at(result.index));
    };
    Ok(RowAnswer {
        index: result.index.0,
        row: Row { key, document },
    })
}

/// Reads one page of rows in key order. `range` replaces the bounds in `parameters`, which cannot hold arbitrary bytes.
pub(crate) async fn scan(
    api: &Api,
    application: String,
    table: String,
    mut range: Range,
    parameters: &RowsParameters,
) -> Result<Rows, ApiError> {
    if let Some(cursor) = parameters.cursor.as_ref().filter(|cursor| !cursor.is_empty()) {
        range = cursor::remaining_range(cursor, range, parameters.reverse)?;
    }
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit=0 selects no rows: use 1 or more"));
    }
    let read = Read::Scan {
        application,
        table: plain(table)?,
        start: range.start,
        end: range.end,
        limit: limit.min(SCAN_ROWS_MAX),
        reverse: parameters.reverse,
    };
    let result = api.read(read, consistency(parameters.consistency)).await?;
    match result.value {
        ReadValue::Pairs { pairs, more } => Ok(Rows {
            index: result.index.0,
            next: match pairs.last() {
                Some((last, _)) if more => Some(cursor::at(last, parameters.reverse)),
                Some(_) | None => None,
            },
            rows: pairs.into_iter().map(|(key, document)| Row { key, document }).collect(),
            more,
        }),
        ReadValue::Document(_) | ReadValue::Usage(_) | ReadValue::Reply(_) | ReadValue::Refused(_) => {
            Err(codes::wrong_value())
        }
    }
}

/// Reads one page of rows in the order of a secondary index.
pub(crate) async fn scan_index(
    api: &Api,
    application: String,
    table: &str,
    index: &str,
    parameters: &IndexRowsParameters,
) -> Result<Rows, ApiError> {
    let (start, end) = bounds(parameters)?;
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let read = Read::Scan {
        application,
        table: name_of(table, index),
        start,
        end: Some(end),
        limit: limit.min(SCAN_ROWS_MAX),
        reverse: parameters.reverse,
    };
    let result = api.read(read, consistency(parameters.consistency)).await;
    let result = result.map_err(|error| match error.0.code {
        // The scan's arguments came from this request, so report misuse as a client error.
        Code::ApplicationMisuse => {
            let detail = &error.0.detail;
            ApiError::malformed(format!(
                "{detail}; `equals` accepts at most one value per indexed field, or one fewer if `prefix`, \
                     `start` or `end` is given"
            ))
        }
        _ => error,
    })?;
    let ReadValue::Pairs { pairs, more } = result.value else {
        return Err(codes::wrong_value());
    };
    let last = pairs.last().filter(|_| more);
    Ok(Rows {
        index: result.index.0,
        next: last.map(|(index_key, _)| cursor::at(index_key, parameters.reverse)),
        rows: pairs
            .iter()
            .map(|(index_key, document)| Row {
                key: index_key.slice_ref(row_key(index_key)),
                document: document.clone(),
            })
            .collect(),
        more,
    })
}

/// Returns the start and end bounds of the scan. Each is either the JSON filter or an index key from the cursor.
fn bounds(parameters: &IndexRowsParameters) -> Result<(Bytes, Bytes), ApiError> {
    let filter = Bytes::from(encode_filter(parameters));
    let Some(cursor) = parameters.cursor.as_ref().filter(|cursor| !cursor.is_empty()) else {
        return Ok((filter.clone(), filter));
    };
    let index_key = cursor::last_key(cursor, parameters.reverse);
    // Accept the cursor if the filter is invalid, because the scan then reports the better error.
    let index_key = index_key.filter(|index_key| covers(&filter, index_key) != Some(false));
    let index_key = index_key.ok_or_else(|| cursor::invalid_cursor(cursor))?;
    Ok(if parameters.reverse {
        (filter, index_key)
    } else {
        // Appending a zero byte gives the smallest index key after the cursor.
        ([&index_key, &[0][..]].concat().into(), filter)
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
    let provided = members
        .into_iter()
        .filter_map(|(name, value)| Some(format!("\"{name}\":{}", value?)));
    format!("{{{}}}", provided.collect::<Vec<_>>().join(","))
}

/// Rejects a table name that contains `/`. Such names denote indexes internally, and indexes have their own route.
pub(crate) fn plain(table: String) -> Result<String, ApiError> {
    if table.contains('/') {
        Err(ApiError::new(
            Code::UnknownTable,
            format!("there is no table {table:?}"),
        ))
    } else {
        Ok(table)
    }
}

/// Returns the first key after all keys that start with `prefix`, or `None` if there is no such key.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_prefix_increments_last_byte() {
        assert_eq!(after_prefix(b"ab"), Some(Bytes::from_static(b"ac")));
        assert_eq!(after_prefix(b"a\xff\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(after_prefix(b"\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }

    #[test]
    fn non_json_values_become_strings() {
        let provided = |text: &str| Some(text.to_owned());
        let parameters = IndexRowsParameters {
            equals: provided(r#"["Ada", 1.50]"#),
            prefix: provided("12"),
            start: provided("12345678901234567890123"),
            end: provided("say \"no\""),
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
        let filter = br#"{"equals":"Ada"}"#;
        let forward = ask("Ada", false).unwrap();
        assert_eq!(
            (&forward.0[..], &forward.1[..]),
            (&[&index_key[..], &[0]].concat()[..], &filter[..])
        );
        let back = ask("Ada", true).unwrap();
        assert_eq!((&back.0[..], &back.1[..]), (&filter[..], &index_key[..]));
        assert!(ask("Bob", false).is_err());
    }
}
