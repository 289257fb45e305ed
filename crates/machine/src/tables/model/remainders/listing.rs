//! Requests for remainders, and their results.

use bytes::Bytes;

use super::rows::Totals;
use crate::{ChangeId, TableId, Version};

/// A read of an application's remainders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Summarizes the stores that are not empty.
    Summary,
    /// Lists the retained tables that have rows.
    RetainedTables,
    /// Lists the values of up to `limit` records of a store. `after` is empty, or the `next` of the previous page.
    Values { store: TableId, after: Bytes, limit: usize },
    /// Lists the values that finalizing the open migration would discard from up to `limit` rows. `table` is a table of
    /// the previous version.
    Dropped { table: String, after: Bytes, limit: usize },
    /// Like `Dropped`, for a finalization of `change` and the earlier changes. Their versions can use the name `table`
    /// for several tables, of which this request examines `id`.
    Finalization {
        change: ChangeId,
        id: TableId,
        table: String,
        after: Bytes,
        limit: usize,
    },
}

/// The result of a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// The summaries, in ascending order of their store ids.
    pub stores: Vec<Summary>,
    /// The name of each retained table, and the last version that declared it if that version was reverted.
    pub retained_tables: Vec<(String, Option<Version>)>,
    pub values: Vec<Value>,
    /// The number of rows or records that were read.
    pub examined: u64,
    /// The keys of the examined rows that the new version cannot read.
    pub unreadable: Vec<Bytes>,
    /// The cursor of the next page, if there is one.
    pub next: Option<Bytes>,
}

/// The size and purpose of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub store: TableId,
    pub table: String,
    /// The version that the values belong to. Displaced values can belong to several.
    pub version: Option<Version>,
    pub purpose: Purpose,
    pub totals: Totals,
}

/// The reason for retaining a store's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The active version reads the values.
    Active,
    /// A revert restores the values, and finalizing discards them.
    Previous,
    /// The values are restored if a version with their layout becomes active again.
    Reverted,
    /// Another version has overwritten the values.
    Displaced,
}

/// One retained value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// The table that the value came from. After a move, it can differ from the table of the store, and a reader needs
    /// permission for both.
    pub table: String,
    /// The key of the row in the store's table.
    pub key: Bytes,
    /// A JSON pointer. It is empty for a whole document.
    pub pointer: String,
    /// The value, or `None` if the field or the row is absent in this version.
    pub value: Option<Bytes>,
    pub version: Version,
    /// Whether another version has changed the row since the value was written.
    pub is_rewritten: bool,
}
