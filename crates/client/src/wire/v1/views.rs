//! Read views and counts of rows.

use serde::{Deserialize, Serialize};

/// A view of an application's tables as of one log index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReadView {
    /// The value for the `view` parameter of a read.
    pub view: String,
    /// The log index that all reads of the view reflect.
    pub index: u64,
}

/// The number of matching rows or documents in one page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DocumentCount {
    /// The log index as of which the page was read.
    pub index: u64,
    /// The number of matching documents in this page only.
    pub count: usize,
    /// Whether further documents remain to be counted.
    pub more: bool,
    /// The `cursor` of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The fields of the filter that no examined document has. Only a first page without matches has warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
