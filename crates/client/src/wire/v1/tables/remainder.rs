use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::wire::DroppedValues;
use crate::wire::v1::content;

/// The response to `GET /v1/apps/{app}/remainders`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RemainderList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The summaries, none of which has a count of zero.
    pub remainders: Vec<RemainderSummary>,
    /// The report of the latest upgrade that was finalized at its switch, if it has examined rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discarded: Option<DiscardReport>,
}

/// The values that an upgrade with `finalize` has discarded from the first 10,000 rows of each table. Writes during the
/// upgrade may be missing from the counts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DiscardReport {
    /// The upgrade's change.
    pub change: u64,
    /// The examined tables.
    pub tables: Vec<DroppedValues>,
}

/// The amount of one table's values that the cluster retains because a conversion or a move would lose them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RemainderSummary {
    /// The table's name.
    pub table: String,
    /// The version that the values belong to. Absent for displaced values, which can belong to several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The reason for retaining the values: `active` (the active version reads them), `previous` (a revert restores
    /// them), `reverted` (another upgrade restores them) or `displaced` (another version has overwritten them).
    pub purpose: String,
    /// The number of rows that have a remainder, or the number of displaced values.
    pub count: u64,
    /// The stored size, in bytes.
    pub bytes: u64,
    /// The number of rows that another version has changed since their remainder was stored.
    pub rewritten: u64,
}

/// The query string of `GET /v1/apps/{app}/tables/{table}/remainders`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct RemainderParameters {
    /// The maximum number of remainders to read, each of which can have several values. The server may read fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// The `next` value of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The response to `GET /v1/apps/{app}/tables/{table}/remainders`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RemainderPage {
    /// The log index that the response reflects.
    pub index: u64,
    /// The values that the caller may read. A page can be empty although more pages follow.
    pub values: Vec<RemainderValue>,
    /// The `cursor` for the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A retained value. In JSON, the key is in `key` or `key_base64`, and the value is in `value` or `value_base64`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(into = "ValueJson", try_from = "ValueJson")]
#[non_exhaustive]
pub struct RemainderValue {
    /// The table that the value came from. After a move, it can differ from the requested table.
    pub table: String,
    /// The row's key in the requested table.
    pub key: Bytes,
    /// The JSON pointer of the field. It is empty for a whole document.
    pub pointer: String,
    /// The value, or `None` if the field or the row is absent in this version.
    pub value: Option<Bytes>,
    /// The version that the value belongs to.
    pub version: u32,
    /// See [`RemainderSummary::purpose`].
    pub purpose: String,
    /// Whether another version has changed the row since the value was written.
    pub is_rewritten: bool,
}

/// A retained value. Without `value` and `value_base64`, the field or the row is absent in this version.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct ValueJson {
    table: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    pointer: String,
    #[serde(
        default,
        deserialize_with = "content::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<serde_json::Value>))]
    value: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    version: u32,
    purpose: String,
    is_rewritten: bool,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(RemainderValue as "RemainderValue" in ValueJson);

impl From<RemainderValue> for ValueJson {
    fn from(from: RemainderValue) -> Self {
        let (key, key_base64) = content::key_of(&from.key);
        let (value, value_base64) = match &from.value {
            // An empty document must differ from an absent one.
            Some(value) if value.is_empty() => (None, Some(String::new())),
            Some(value) => content::value_of(value),
            None => (None, None),
        };
        ValueJson {
            table: from.table,
            key,
            key_base64,
            pointer: from.pointer,
            value,
            value_base64,
            version: from.version,
            purpose: from.purpose,
            is_rewritten: from.is_rewritten,
        }
    }
}

impl TryFrom<ValueJson> for RemainderValue {
    type Error = String;
    fn try_from(from: ValueJson) -> Result<Self, String> {
        let value = match (from.value, from.value_base64) {
            (None, None) => None,
            present => Some(content::value_from("value", present)?),
        };
        Ok(RemainderValue {
            table: from.table,
            key: content::key_from((from.key, from.key_base64))?.ok_or("a remainder without a key")?,
            pointer: from.pointer,
            value,
            version: from.version,
            purpose: from.purpose,
            is_rewritten: from.is_rewritten,
        })
    }
}

/// The body of `POST /v1/apps/{app}/remainders/purge`. At least one of `reverted` and `displaced` must be true.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct PurgeRemaindersRequest {
    /// The table whose remainders are deleted. Defaults to all tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether to delete the values of reverted versions.
    #[serde(default)]
    pub reverted: bool,
    /// Whether to delete displaced values.
    #[serde(default)]
    pub displaced: bool,
}

/// The response to `POST /v1/apps/{app}/remainders/purge`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RemaindersPurged {
    /// The index of the log entry that applied the request.
    pub index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_null_and_binary_values_round_trip() {
        for value in [None, Some(""), Some("null"), Some("\u{1}")] {
            let value = RemainderValue {
                key: Bytes::from_static(b"\xff"),
                value: value.map(Bytes::from),
                ..RemainderValue::default()
            };
            let text = serde_json::to_string(&value).unwrap();
            assert_eq!(serde_json::from_str::<RemainderValue>(&text).unwrap(), value);
        }
    }
}
