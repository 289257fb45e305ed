use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

const FIELDS_MAX: usize = 1000;
const UNREADABLE_KEYS_MAX: usize = 10;

/// The response to `POST /v1/changes/{change}/revert/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RevertPreview {
    /// The application's name.
    pub application: String,
    /// The version that would become active again.
    pub version: u32,
    /// The reason why the cluster would reject the revert. Absent if it would accept it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocker: Option<String>,
    /// Descriptions of the data that the revert can lose or leave incomplete.
    pub warnings: Vec<String>,
}

/// The response to `POST /v1/changes/{change}/revert`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RevertResponse {
    /// The change's id.
    pub change: u64,
    /// The index of the revert's log entry.
    pub index: u64,
    /// Descriptions of the data that the revert may have lost or left incomplete.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The element of `warnings` that reports that the cluster has not retained the change's remainders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_warning: Option<String>,
    /// The elements of `warnings` that name a reader which cannot read the events of the restored version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reader_warnings: Vec<String>,
}

/// The body of `POST /v1/changes/{change}/finalize/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct FinalizePreviewRequest {
    /// The `next` or `next_table` value of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The maximum number of rows to examine. The server may examine fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub limit: Option<u64>,
}

/// The response to `POST /v1/changes/{change}/finalize/dry-run`: the findings in a range of one table's rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FinalizePreview {
    /// The findings of this page. Absent if the change neither reshapes nor moves a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<DroppedValues>,
    /// Descriptions of losses that the findings cannot include. Only the first page lists the readers of old layouts.
    pub warnings: Vec<String>,
    /// The `cursor` for the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The `cursor` that skips the rest of this table, if another table follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_table: Option<String>,
}

/// The values of one table that finalizing a change discards.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DroppedValues {
    /// The table's name in the previous version.
    pub table: String,
    /// The number of rows examined.
    pub examined: u64,
    /// Whether the scan has reached the end of the table.
    pub is_complete: bool,
    /// The number of discarded values.
    pub dropped: u64,
    /// The number of discarded values by JSON pointer, for at most 1,000 fields. The empty pointer denotes a whole row.
    pub fields: BTreeMap<String, u64>,
    /// The number of rows that the new version cannot read.
    pub unreadable: u64,
    /// The keys of at most 10 unreadable rows, as strings.
    pub unreadable_keys: Vec<String>,
    /// Whether `fields` and `unreadable_keys` are empty because the caller may not read the table.
    pub is_redacted: bool,
    /// Whether the counts include renamed and converted values, because the new version cannot convert rows back.
    #[serde(default)]
    pub is_estimate: bool,
}

impl DroppedValues {
    /// Adds counts to `fields` and keys to `unreadable_keys`, within their limits.
    pub fn add_details(
        &mut self,
        fields: impl IntoIterator<Item = (String, u64)>,
        keys: impl IntoIterator<Item = String>,
    ) {
        for (pointer, count) in fields {
            if self.fields.len() < FIELDS_MAX || self.fields.contains_key(&pointer) {
                let total = self.fields.entry(pointer).or_default();
                *total = total.saturating_add(count);
            }
        }
        self.unreadable_keys.extend(keys);
        self.unreadable_keys.truncate(UNREADABLE_KEYS_MAX);
    }

    /// Adds the findings of the same table's next page.
    pub fn merge(&mut self, next: DroppedValues) {
        self.examined = self.examined.saturating_add(next.examined);
        self.dropped = self.dropped.saturating_add(next.dropped);
        self.unreadable = self.unreadable.saturating_add(next.unreadable);
        self.is_complete = next.is_complete;
        self.add_details(next.fields, next.unreadable_keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_details_are_bounded() {
        let names = || (0..=FIELDS_MAX).map(|number| format!("/{number}"));
        let mut found = DroppedValues::default();
        found.add_details(names().map(|name| (name, 1)), names());
        found.merge(found.clone());
        assert_eq!((found.fields.len(), found.fields["/0"]), (FIELDS_MAX, 2));
        assert_eq!(found.unreadable_keys.len(), UNREADABLE_KEYS_MAX);
    }
}
