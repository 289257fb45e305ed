//! The declaration and state of a secondary index, and the entries that fill and drop it.

pub(crate) mod bounds;
mod elements;
pub(crate) mod field_value;
mod fingerprint;
pub(crate) mod listing;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::manifest::{Error, is_name, nested_pointers};
use crate::{ChangeId, Manifest, Shape, TableId, TimeMs, limits, record};

/// An index declaration of a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableIndex {
    pub name: String,
    /// The indexed table.
    pub table: String,
    /// JSON pointers (RFC 6901) to the indexed fields.
    pub fields: Vec<String>,
    /// Whether two rows are forbidden to have the same values.
    pub unique: bool,
}
record!(TableIndex {
    name,
    table,
    fields,
    unique
});

/// The replicated state of an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredIndex {
    /// The indexed table.
    pub rows_of: TableId,
    /// The declaration. It has the name under which the index was first declared.
    pub spec: TableIndex,
    /// The shape of the documents that the field pointers refer to.
    pub shape: Shape,
    /// The change whose upcoming version is the only one to declare the index. `None` if the active version, or the
    /// version that a revert would restore, declares it.
    pub pending_change: Option<ChangeId>,
    /// The backfill cursor. The index contains all rows up to this key, and all rows written since the backfill began.
    pub reached: Bytes,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// The log time at which the backfill began.
    pub since: TimeMs,
    /// The log time at which the backfill completed. It is reset to `None` during a rescan.
    pub done: Option<TimeMs>,
    /// For a unique index, the number of rows that have the same values as another row.
    pub duplicates: u64,
    /// The number of rows that are not indexed, because they cannot be converted to the index's shape or have too many
    /// elements.
    pub failed: u64,
    /// Examples of duplicate and failed rows.
    pub samples: Vec<RowViolation>,
}
record!(StoredIndex {
    rows_of,
    spec,
    shape,
    pending_change,
    reached,
    scanned,
    since,
    done,
    duplicates,
    failed,
    samples
});

/// A row that prevents an index from being completed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowViolation {
    pub key: Bytes,
    /// The key of the row with the same values, if this row is a duplicate.
    pub duplicate_of: Option<Bytes>,
    /// A human-readable description of the problem, if this row is not a duplicate.
    pub reason: String,
}
record!(RowViolation {
    key,
    duplicate_of,
    reason
});

/// Formats a row count followed by the singular or plural predicate. Returns `None` if the count is zero.
pub(crate) fn describe_rows(count: u64, one: &str, more: &str) -> Option<String> {
    match count {
        0 => None,
        1 => Some(format!("1 row {one}")),
        count => Some(format!("{count} rows {more}")),
    }
}

impl RowViolation {
    /// Returns the description for display. `Display` produces the frozen description for replicated state.
    #[must_use]
    pub fn message(&self) -> String {
        let key = String::from_utf8_lossy(&self.key);
        match &self.duplicate_of {
            Some(other) => format!("{key:?} conflicts with {:?}", String::from_utf8_lossy(other)),
            None => format!("{key:?}: {}", crate::translate(&self.reason)),
        }
    }

    /// Returns whether this sample refers to the row `key`.
    pub(crate) fn refers_to(&self, key: &[u8]) -> bool {
        self.key == key || self.duplicate_of.as_ref().is_some_and(|like| like == key)
    }
}

impl fmt::Display for RowViolation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = String::from_utf8_lossy(&self.key);
        match &self.duplicate_of {
            Some(like) => write!(formatter, "{key:?}, like {:?}", String::from_utf8_lossy(like)),
            None => write!(formatter, "{key:?}: {}", self.reason),
        }
    }
}

/// The indexes of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Indexes {
    /// The indexes, by the id of the table that stores each one.
    pub stored: BTreeMap<TableId, StoredIndex>,
    /// The tables of indexes that no version needs any more, and that are not yet empty.
    pub dropped: BTreeSet<TableId>,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The maximum backfill rate, in rows per second.
    pub rate: u64,
}
record!(Indexes {
    stored,
    dropped,
    paused,
    rate
});

impl Default for Indexes {
    fn default() -> Self {
        Indexes {
            stored: BTreeMap::new(),
            dropped: BTreeSet::new(),
            paused: false,
            rate: limits::CONVERSION_RATE_DEFAULT,
        }
    }
}

impl Indexes {
    /// Returns the stored index that matches a declaration for the given table and shape.
    pub(crate) fn find(&self, spec: &TableIndex, rows_of: TableId, shape: Shape) -> Option<TableId> {
        let is_it = |index: &StoredIndex| {
            index.rows_of == rows_of
                && index.shape == shape
                && index.spec.fields == spec.fields
                && index.spec.unique == spec.unique
        };
        let found = self.stored.iter().find(|(_, index)| is_it(index));
        found.map(|(id, _)| *id)
    }

    /// Returns whether `table` has any index.
    pub(crate) fn has_index_on(&self, table: TableId) -> bool {
        self.stored.values().any(|index| index.rows_of == table)
    }
}

/// Validates the indexes that a version declares.
///
/// # Errors
/// Returns the first problem found, with advice on how to fix it.
pub(crate) fn check(indexes: &[TableIndex], manifest: &Manifest) -> Result<(), Error> {
    let mut of_table = BTreeMap::<&str, BTreeSet<&str>>::new();
    let tables = indexes.iter().map(|index| manifest.table_pointer(&index.table));
    for (index, pointer) in indexes.iter().zip(nested_pointers(tables, "indexes")) {
        let (name, table) = (&index.name, &index.table);
        let refuse = |reason: String| {
            Err(Error::new(
                &pointer,
                format!("index {name:?} of table {table}: {reason}"),
            ))
        };
        if !is_name(&index.name) {
            return refuse("invalid name: use characters from a-z 0-9 - _, starting with a letter".into());
        }
        if manifest.table(&index.table).is_none() {
            return refuse("the table is not declared".into());
        }
        let of_table = of_table.entry(&index.table).or_default();
        if !of_table.insert(&index.name) {
            return refuse("another index of the table has the same name".into());
        }
        if of_table.len() > limits::INDEXES_OF_TABLE_MAX {
            let max = limits::INDEXES_OF_TABLE_MAX;
            return refuse(format!("a table is limited to {max} indexes"));
        }
        let count = index.fields.len();
        if count == 0 || count > limits::INDEX_FIELDS_MAX {
            let max = limits::INDEX_FIELDS_MAX;
            return refuse(format!("it has {count} fields, but must have between 1 and {max}"));
        }
        let is_pointer = |field: &&String| field.starts_with('/') && field.len() <= limits::POINTER_BYTES_MAX;
        if let Some(field) = index.fields.iter().find(|field| !is_pointer(field)) {
            return refuse(format!(
                "{field:?} is not a JSON pointer of at most {} bytes",
                limits::POINTER_BYTES_MAX
            ));
        }
    }
    Ok(())
}

/// Backfills the next batch of a table's rows into an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FillIndex {
    pub application: String,
    /// The table that stores the index.
    pub index: TableId,
    /// The expected backfill cursor. It ensures that a stale batch from an earlier leader has no effect.
    pub after: Bytes,
    /// The maximum number of rows to scan.
    pub rows: u64,
}
record!(FillIndex {
    application,
    index,
    after,
    rows
});

/// Deletes a batch of rows from an index, or from the source table of a move, that no version needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropIndex {
    pub application: String,
    /// The table to delete rows from.
    pub index: TableId,
}
record!(DropIndex { application, index });

/// The status of a change's new index that is incomplete or has violations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingIndex {
    /// The index's name.
    pub index: String,
    /// The indexed table.
    pub table: String,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The number of rows that violate uniqueness.
    pub duplicates: u64,
    /// The number of rows that cannot be converted to the index's shape.
    pub failed: u64,
    /// An example of a duplicate or failed row.
    pub first: Option<RowViolation>,
    /// Whether the example was removed because the reader may not see it.
    pub is_redacted: bool,
}

impl PendingIndex {
    /// Returns whether any rows are duplicates or cannot be converted.
    pub(crate) fn has_violations(&self) -> bool {
        self.duplicates + self.failed > 0
    }
}

/// Describes the problem and how to fix it.
impl fmt::Display for PendingIndex {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingIndex {
            index, table, scanned, ..
        } = self;
        if !self.has_violations() {
            write!(
                formatter,
                "index {index} of table {table} is being backfilled: {scanned} rows so far"
            )?;
            return if self.paused {
                formatter.write_str("; paused (seachange app convert APP --resume)")
            } else {
                Ok(())
            };
        }
        let equal = describe_rows(
            self.duplicates,
            "has the same values as another row",
            "have the same values as other rows",
        );
        let failed = describe_rows(self.failed, "cannot be indexed", "cannot be indexed");
        let unique = if equal.is_some() { "unique " } else { "" };
        let kinds: Vec<String> = equal.into_iter().chain(failed).collect();
        write!(
            formatter,
            "{unique}index {index} of table {table}: {}",
            kinds.join(", and ")
        )?;
        if let Some(first) = &self.first {
            write!(formatter, " ({})", first.message())?;
        }
        let remedy = if self.first.is_some() || self.is_redacted {
            "update or delete those rows, or abort the change"
        } else {
            "abort the change, and plan it again to identify the rows"
        };
        super::checks::write_remedy(formatter, remedy)
    }
}
