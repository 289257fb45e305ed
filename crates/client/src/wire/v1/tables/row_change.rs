use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::wire::v1::content;

/// The query string of `GET /v1/apps/{app}/tables/{table}/changes`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct RowChangesParameters {
    /// Start with the changes at this log index, and skip the table's initial rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// Resume after the record with this cursor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^([rec][0-9a-f-]+)?$"))]
    pub cursor: Option<String>,
    /// Return only rows whose keys have this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Keep the response open and send new changes as they occur.
    #[serde(default)]
    pub follow: bool,
}

/// A record of a table's feed: an initial row, or a change to a row. In JSON, it has `key` or `key_base64`, and one of
/// `document`, `document_base64` and `deleted`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "RowChangeJson", try_from = "RowChangeJson")]
pub struct RowChange {
    /// The `cursor` for resuming after this record. It is valid on every node.
    pub cursor: String,
    /// The index of the log entry that changed the row. If `by` is `None`, the index at which the row was read.
    pub index: u64,
    /// The command that changed the row, or `None` for an initial row.
    pub by: Option<ChangedBy>,
    /// The row, or `None` for the marker that all initial rows have been sent, as of `index`.
    pub row: Option<FollowedRow>,
}

/// The state of a row in a feed record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowedRow {
    /// The row's key.
    pub key: Bytes,
    /// The shape and document as they were written, or `None` if the row was deleted.
    pub document: Option<(u16, Bytes)>,
    /// The row's expiry time in milliseconds since the Unix epoch, or `None` if the row does not expire. It is the
    /// row's time when the record was read. From level 3, it is the time as of the change if the row no longer exists.
    pub expires_at_ms: Option<u64>,
}

/// A command that changed a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedBy {
    /// The command's zero-based position in its log entry.
    pub place: u64,
    /// The command's name.
    pub command: String,
    /// The log time of the command's entry, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// The response to `PUT` and `DELETE /v1/apps/{app}/tables/{table}/changes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FeedSwitched {
    /// Whether the feed is enabled.
    pub on: bool,
    /// The log index from which the setting applies.
    pub index: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct RowChangeJson {
    cursor: String,
    index: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    place: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    command: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shape: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    complete: bool,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(RowChange as "RowChange" in RowChangeJson);

impl From<RowChange> for RowChangeJson {
    fn from(from: RowChange) -> Self {
        let RowChange { cursor, index, by, row } = from;
        let (key, key_base64) = row.as_ref().map(|row| content::key_of(&row.key)).unwrap_or_default();
        let document = row.as_ref().and_then(|row| row.document.as_ref());
        let expires_at_ms = row.as_ref().and_then(|row| row.expires_at_ms);
        let (shape, deleted) = (document.map(|(shape, _)| *shape), row.is_some() && document.is_none());
        let document = document.map(|(_, document)| content::value_of(document));
        let (document, document_base64) = document.unwrap_or_default();
        RowChangeJson {
            cursor,
            index,
            place: by.as_ref().map(|by| by.place),
            time_ms: by.as_ref().map(|by| by.time_ms),
            command: by.map(|by| by.command),
            key,
            key_base64,
            document,
            document_base64,
            shape,
            expires_at_ms,
            deleted,
            complete: row.is_none(),
        }
    }
}

impl TryFrom<RowChangeJson> for RowChange {
    type Error = String;
    fn try_from(from: RowChangeJson) -> Result<Self, String> {
        let key = content::key_from((from.key, from.key_base64))?;
        let document = content::value_from("document", (from.document, from.document_base64))?;
        let document = (!from.deleted).then_some((from.shape.unwrap_or(1), document));
        if key.is_none() != from.complete {
            return Err("a change must have either a key or `complete`".to_owned());
        }
        let by = from.command.zip(from.place).map(|(command, position)| ChangedBy {
            place: position,
            command,
            time_ms: from.time_ms.unwrap_or_default(),
        });
        Ok(RowChange {
            cursor: from.cursor,
            index: from.index,
            by,
            row: key.map(|key| FollowedRow {
                key,
                document,
                expires_at_ms: from.expires_at_ms,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_as_json() {
        let by = || {
            Some(ChangedBy {
                place: 0,
                command: "transfer".into(),
                time_ms: 5,
            })
        };
        let record = |by, row| RowChange {
            cursor: "c7".into(),
            index: 9,
            by,
            row,
        };
        let row = |document: Option<&'static [u8]>| {
            Some(FollowedRow {
                key: Bytes::from_static(b"ada"),
                document: document.map(|document| (2, Bytes::from_static(document))),
                expires_at_ms: document.filter(|document| document.len() < 2).map(|_| 7),
            })
        };
        let records = [
            record(None, row(Some(b"{\"n\":1}"))),
            record(by(), row(Some(b"\xff"))),
            record(by(), row(None)),
            record(None, None),
        ];
        let text = serde_json::to_string(&records).unwrap();
        expect_test::expect![[r#"[{"cursor":"c7","index":9,"key":"ada","document":{"n":1},"shape":2},{"cursor":"c7","index":9,"place":0,"command":"transfer","time_ms":5,"key":"ada","document_base64":"/w==","shape":2,"expires_at_ms":7},{"cursor":"c7","index":9,"place":0,"command":"transfer","time_ms":5,"key":"ada","deleted":true},{"cursor":"c7","index":9,"complete":true}]"#]]
        .assert_eq(&text);
        assert_eq!(serde_json::from_str::<Vec<RowChange>>(&text).unwrap(), records);
        assert!(serde_json::from_str::<RowChange>(r#"{"cursor":"c7","index":9}"#).is_err());
    }
}
