//! Reads of rows: by key, in key order, and by secondary index.

use bytes::Bytes;
use client::wire::{Code, IndexRowsParameters, Row, RowAnswer, Rows, RowsParameters};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Consistency, EXPIRY, covers, name_of, row_key};
use serde::de::IgnoredAny;

use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::cursor::{self, Range};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::layouts::ClientVersion;
use crate::service::{Api, Page, Scan};

/// Reads one row. Fails with `row_not_found` if it does not exist.
pub(crate) async fn row(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    key: Bytes,
    consistency: Consistency,
) -> Result<RowAnswer, ApiError> {
    let (index, document) = api
        .get_for(client, application, table, key.clone(), consistency)
        .await?;
    let Some(document) = document else {
        let key = String::from_utf8_lossy(&key);
        let detail = format!("table {table:?} had no row {key:?} as of index {index}");
        return Err(ApiError::new(Code::RowNotFound, detail).at(index));
    };
    Ok(RowAnswer {
        index: index.0,
        row: Row { key, document },
    })
}

/// Reads one page of rows in key order. `range` replaces the bounds in `parameters`, which cannot hold arbitrary bytes.
pub(crate) async fn scan(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    range: Range,
    parameters: &RowsParameters,
) -> Result<Rows, ApiError> {
    Ok(scan_keys(api, client, application, table, range, parameters)
        .await?
        .into_rows())
}

/// Like [`scan`], but returns the page in its internal form.
pub(crate) async fn scan_keys(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    mut range: Range,
    parameters: &RowsParameters,
) -> Result<Page, ApiError> {
    if let Some(cursor) = parameters.cursor.as_ref().filter(|cursor| !cursor.is_empty()) {
        range = cursor::remaining_range(cursor, range, parameters.reverse)?;
    }
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit=0 selects no rows: use 1 or more"));
    }
    let scan = Scan::new(application, plain(table)?, range, limit.min(SCAN_ROWS_MAX)).reverse(parameters.reverse);
    api.scan_for(client, scan, consistency(parameters.consistency)).await
}

/// Reads one page of rows in the order of a secondary index.
pub(crate) async fn scan_index(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    index: &str,
    parameters: &IndexRowsParameters,
) -> Result<Rows, ApiError> {
    let page = scan_positions(api, client, application, table, index, parameters).await?;
    let mut page = page.into_rows();
    for row in &mut page.rows {
        row.key = row.key.slice_ref(row_key(&row.key));
    }
    Ok(page)
}

/// Like [`scan_index`], but the page has each row's position in the index in place of its key.
pub(crate) async fn scan_positions(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    index: &str,
    parameters: &IndexRowsParameters,
) -> Result<Page, ApiError> {
    let (start, end) = bounds(parameters)?;
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let (name, range) = (name_of(table, index), Range { start, end: Some(end) });
    let scan = Scan::new(application, &name, range, limit.min(SCAN_ROWS_MAX)).reverse(parameters.reverse);
    let page = api.scan_for(client, scan, consistency(parameters.consistency)).await;
    page.map_err(|error| match error.0.code {
        // The scan's arguments came from this request, so report misuse as a client error.
        Code::ApplicationMisuse => {
            let detail = &error.0.detail;
            ApiError::malformed(format!(
                "{detail}; `equals` accepts at most one value per indexed field, or one fewer if `prefix`, \
                     `start` or `end` is given"
            ))
        }
        _ => error,
    })
}

/// Returns the expiry time of a row that this node has just read.
pub(crate) async fn expires_at(api: &Api, application: &str, table: &str, key: Bytes) -> Result<Option<u64>, ApiError> {
    expires_at_for(api, &ClientVersion::default(), application, table, key).await
}

/// Like [`expires_at`], in the layout of the client's version.
pub(crate) async fn expires_at_for(
    api: &Api,
    client: &ClientVersion,
    application: &str,
    table: &str,
    key: Bytes,
) -> Result<Option<u64>, ApiError> {
    let table = format!("{EXPIRY}{table}");
    let (_, at_ms) = api
        .get_for(client, application, &table, key, Consistency::Stale)
        .await?;
    Ok(at_ms.and_then(|at_ms| std::str::from_utf8(&at_ms).ok()?.parse().ok()))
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
        (Range::after(&index_key).start, filter)
    })
}

/// Encodes the parameters as the JSON filter that an index scan expects.
pub(crate) fn encode_filter(parameters: &IndexRowsParameters) -> String {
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
pub(crate) fn plain(table: &str) -> Result<&str, ApiError> {
    if table.contains('/') {
        return Err(ApiError::new(
            Code::UnknownTable,
            format!("there is no table {table:?}"),
        ));
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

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
