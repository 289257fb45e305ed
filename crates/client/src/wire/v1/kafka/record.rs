use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::v1::{Consistency, from_base64, to_base64};

/// The query string of `GET /v1/topics/{topic}/partitions/{partition}/records` and `GET /v1/streams/{stream}/records`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct RecordsParameters {
    /// The start of the offset range, inclusive. Defaults to the oldest retained record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// Start the range at the first record whose timestamp is at or after this time, in milliseconds since the Unix
    /// epoch. Cannot be combined with `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// The end of the offset range, exclusive. Defaults to the end of the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
    /// Return the last records of the range instead of the first. They are still in ascending order.
    #[serde(default)]
    pub last: bool,
    /// The maximum number of records to return. Defaults to 100. The server has its own limits and may return fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<u64>,
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// All records of a partition or stream that have an offset from `from` up to, but not including, `next`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RecordPage {
    /// The partition's first retained offset.
    pub start: u64,
    /// The offset that the partition's next record will have.
    pub end: u64,
    /// The first offset that this page covers. To read the previous page, pass it as `before`, with `last=true`.
    pub from: u64,
    /// The first offset after this page. To read the next page, pass it as `from`.
    pub next: u64,
    /// The records, in offset order. In a compacted topic, their offsets can have gaps.
    pub records: Vec<PartitionRecord>,
}

/// A Kafka record, or an event in the form in which Kafka clients receive it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PartitionRecord {
    /// The record's position in its partition.
    pub offset: u64,
    /// The record's timestamp, in milliseconds since the Unix epoch, or 0 if it has none.
    pub time_ms: u64,
    /// The key, or null if the record has none.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub key: Option<RecordBytes>,
    /// The value, or null for a tombstone.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub value: Option<RecordBytes>,
    /// The headers, in their original order. Names can repeat.
    pub headers: Vec<RecordHeader>,
}

/// A header of a Kafka record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RecordHeader {
    /// The header's name.
    pub name: RecordBytes,
    /// The header's value, which can be null.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub value: Option<RecordBytes>,
}

impl RecordHeader {
    /// Encodes a header.
    #[must_use]
    pub fn new(name: &[u8], value: Option<&[u8]>) -> RecordHeader {
        RecordHeader {
            name: RecordBytes::new(name),
            value: value.map(RecordBytes::new),
        }
    }
}

/// A byte string in a lossless JSON encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RecordBytes {
    /// UTF-8 text without ASCII control characters other than tabs and line breaks. JSON is also returned as text.
    Text(String),
    /// Any other bytes, in base64.
    Base64(String),
}

impl RecordBytes {
    /// Encodes bytes as text if possible, and otherwise in base64.
    #[must_use]
    pub fn new(bytes: &[u8]) -> RecordBytes {
        // JSON would need six bytes for each control character.
        let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r".contains(byte);
        match std::str::from_utf8(bytes) {
            Ok(text) if !bytes.iter().any(is_binary) => RecordBytes::Text(text.to_owned()),
            Ok(_) | Err(_) => RecordBytes::Base64(to_base64(bytes)),
        }
    }

    /// Returns the original bytes.
    ///
    /// # Errors
    /// Returns a description of the error if the base64 is invalid.
    pub fn decode(&self) -> Result<Bytes, String> {
        match self {
            RecordBytes::Text(text) => Ok(text.clone().into()),
            RecordBytes::Base64(encoded) => from_base64(encoded).map(Bytes::from),
        }
    }
}
