use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::wire::v1::content;

/// The consistency level of a read, set with `?consistency=`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// The read reflects every command that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The read reflects the local state of the node that serves it, which may lack recent commands.
    Stale,
}

impl Consistency {
    /// Returns the name used in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Stale => "stale",
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The error for a string that is not the name of a consistency level.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid consistency {0:?}: use linearizable or stale")]
pub struct InvalidConsistency(pub String);

impl FromStr for Consistency {
    type Err = InvalidConsistency;
    fn from_str(text: &str) -> Result<Self, InvalidConsistency> {
        match text {
            "linearizable" => Ok(Consistency::Linearizable),
            "stale" => Ok(Consistency::Stale),
            other => Err(InvalidConsistency(other.to_owned())),
        }
    }
}

/// The query string of a read whose only parameter is the consistency level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct ConsistencyParameter {
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// The query string of `GET /v1/apps/{app}/tables/{table}/rows`. Keys are byte strings, and bytes that are not text
/// must be percent-encoded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct RowsParameters {
    /// Return only keys with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The start of the key range, inclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// The end of the key range, exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// The maximum number of rows to return. The server has its own limit and may return fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// Return rows in descending key order.
    #[serde(default)]
    pub reverse: bool,
    /// The `next` value of the previous page. All other parameters must be unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^([fr]([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// The query string of `GET /v1/apps/{app}/tables/{table}/digest`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct RangeParameters {
    /// The start of the range: the `next` value of the previous range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^([fr]([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
    /// The end of the range: the `next` value of the range that this one is compared with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^([fr]([0-9a-f]{2})*)?$"))]
    pub until: Option<String>,
}

/// The response to `GET /v1/apps/{app}/tables/{table}/digest`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RangeDigest {
    /// The log index that the response reflects.
    pub index: u64,
    /// The number of rows in the range.
    pub rows: u64,
    /// The sum of the rows' hashes, in hexadecimal. The digests of two ranges add up to the digest of the combined
    /// range.
    pub digest: String,
    /// The cursor at the end of the range, if more rows follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The query string of `GET /v1/apps/{app}/tables/{table}/indexes/{index}/rows`. Values are parsed as JSON, and invalid
/// JSON is treated as a string: `Ada` equals `"Ada"`, but `12` differs from `"12"`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct IndexRowsParameters {
    /// The value of the first indexed field, or an array of values for the leading fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equals: Option<String>,
    /// A string prefix for the first field that `equals` does not cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The inclusive lower bound for the first field that `equals` does not cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// The exclusive upper bound for the first field that `equals` does not cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// The maximum number of rows to return. The server has its own limit and may return fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// Return rows in descending index order.
    #[serde(default)]
    pub reverse: bool,
    /// The `next` value of the previous page. All other parameters must be unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^([fr]([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// The query string of `GET /v1/apps/{app}/timers`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct TimersParameters {
    /// The maximum number of timers to return. The server has its own limit and may return fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// The `next` value of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^(f([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// A table row. In JSON, the key is in `key` or `key_base64`, and the document is in `document` or `document_base64`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "RowJson", try_from = "RowJson")]
pub struct Row {
    /// The row's key.
    pub key: Bytes,
    /// The document, in the shape of the active version.
    pub document: Bytes,
}

/// The response to `GET /v1/apps/{app}/tables/{table}/rows/{key}`: a [`Row`] and the log index at which it was read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "RowJson", try_from = "RowJson")]
pub struct RowAnswer {
    /// The log index that the response reflects.
    pub index: u64,
    /// The requested row.
    pub row: Row,
}

/// The response to `GET /v1/apps/{app}/tables/{table}/rows`: one page of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Rows {
    /// The log index that the response reflects.
    pub index: u64,
    /// The rows, in the requested order.
    pub rows: Vec<Row>,
    /// Whether more rows follow this page.
    pub more: bool,
    /// The `cursor` for the next page, if more rows follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct RowJson {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(
        default,
        deserialize_with = "content::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<serde_json::Value>))]
    document: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    document_base64: Option<String>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(Row as "Row" in RowJson);
#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(RowAnswer as "RowAnswer" in RowJson);

impl From<Row> for RowJson {
    fn from(from: Row) -> Self {
        let (key, key_base64) = content::key_of(&from.key);
        let (document, document_base64) = content::value_of(&from.document);
        RowJson {
            index: None,
            key,
            key_base64,
            document,
            document_base64,
        }
    }
}

impl TryFrom<RowJson> for Row {
    type Error = String;
    fn try_from(from: RowJson) -> Result<Self, String> {
        Ok(Row {
            key: content::key_from((from.key, from.key_base64))?.ok_or("a row without a key")?,
            document: content::value_from("document", (from.document, from.document_base64))?,
        })
    }
}

impl From<RowAnswer> for RowJson {
    fn from(from: RowAnswer) -> Self {
        RowJson {
            index: Some(from.index),
            ..from.row.into()
        }
    }
}

impl TryFrom<RowJson> for RowAnswer {
    type Error = String;
    fn try_from(from: RowJson) -> Result<Self, String> {
        Ok(RowAnswer {
            index: from.index.ok_or("a row without an index")?,
            row: from.try_into()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_as_json() {
        let row = |key: &'static [u8], document: &'static [u8]| Row {
            key: key.into(),
            document: document.into(),
        };
        let rows = Rows {
            index: 9,
            rows: vec![row(b"a", b"{\"n\":1}"), row(b"\xff", b"\x01")],
            more: true,
            next: Some("Zv8".into()),
        };
        let text = serde_json::to_string(&rows).unwrap();
        expect_test::expect![[r#"{"index":9,"rows":[{"key":"a","document":{"n":1}},{"key_base64":"/w==","document_base64":"AQ=="}],"more":true,"next":"Zv8"}"#]]
        .assert_eq(&text);
        assert_eq!(serde_json::from_str::<Rows>(&text).unwrap(), rows);

        let response = RowAnswer {
            index: 9,
            row: row(b"a", b"1"),
        };
        let text = serde_json::to_string(&response).unwrap();
        expect_test::expect![[r#"{"index":9,"key":"a","document":1}"#]].assert_eq(&text);
        assert_eq!(serde_json::from_str::<RowAnswer>(&text).unwrap(), response);
    }
}
