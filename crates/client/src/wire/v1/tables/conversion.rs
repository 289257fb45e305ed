use serde::{Deserialize, Serialize};

/// The progress of converting a table's rows to the newest shape.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConversionRecord {
    /// The table's name.
    pub table: String,
    /// The target shape.
    pub to: u16,
    /// The number of rows examined.
    pub looked: u64,
    /// The number of rows converted. Rows that already had the target shape are not counted.
    pub converted: u64,
    /// The number of rows that could not be converted. These rows are left unchanged.
    pub failed: u64,
    /// The key of the last row examined, as a string.
    pub reached: String,
    /// The log time at which the conversion started, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The log time at which the conversion finished examining all rows. Absent until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done_ms: Option<u64>,
    /// Whether the conversion is paused until an operator resumes it.
    pub paused: bool,
    /// The rate limit, in rows per second.
    pub rows_per_second: u64,
    /// A sample of the rows that could not be converted.
    pub samples: Vec<UnconvertedRow>,
}

/// A row that could not be converted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UnconvertedRow {
    /// The row's key, as a string.
    pub key: String,
    /// The reason that the conversion failed.
    pub why: String,
}

/// The request body of `POST /v1/apps/{app}/conversion`, which pauses, resumes or throttles row conversion.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ConversionRequest {
    /// Whether to pause the conversion. If omitted, the setting is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The rate limit, in rows per second. If omitted, the limit is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_per_second: Option<u64>,
}

/// The response to a [`ConversionRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ConversionSteered))]
pub struct ConversionControlled {
    /// The index of the log entry that applied the request.
    pub index: u64,
}

/// The result of a node's trial conversion of every stored row to the new shape and back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VerifiedRecord {
    /// The node's name.
    pub node: String,
    /// The log index of the state that was verified.
    pub as_of: u64,
    /// The number of rows in tables whose shape changes.
    pub rows: u64,
    /// The number of rows that failed the round-trip conversion.
    pub failed: u64,
    /// Whether an operator has approved this result.
    #[serde(default)]
    pub approved: bool,
    /// A sample of the rows that failed.
    pub samples: Vec<UnconvertedRow>,
}
