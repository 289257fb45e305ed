//! Secondary indexes, which order a table's rows by fields of their documents.
//!
//! A version declares its indexes. Each index is stored in its own table, which only the host writes. The table has two
//! entries for each row: one keyed by the indexed values, for scans, and one keyed by the row's key, so that the first
//! can be removed without reading the old document. The command that writes a row also updates its indexes
//! ([`crate::apply`]). The indexes of an upcoming version are backfilled before its switch (`backfill.rs`), while the
//! active version keeps serving.

mod backfill;
mod bounds;
mod fingerprint;
mod listing;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use super::moves;
use crate::manifest::{Error, is_name};
use crate::{ApplicationVersion, Catalog, ChangeId, Manifest, Shape, Stage, TableId, TimeMs, Version, limits, record};

pub use backfill::{DropIndex, FillIndex, PendingIndex, next_drop, next_fill};
pub(crate) use backfill::{blockers, rescan_incomplete};
pub use bounds::{covers, row_key};
pub(crate) use bounds::{position_of, prefix_range, range};
pub(crate) use listing::{Listing, ViolationDelta};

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
    /// The number of rows that cannot be converted to the index's shape, and are therefore not indexed.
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

/// Returns the name that refers to an index wherever a table name is expected. It cannot collide with a table name.
#[must_use]
pub fn name_of(table: &str, index: &str) -> String {
    format!("{table}/{index}")
}

/// Validates the indexes that a version declares.
///
/// # Errors
/// Returns the first problem found, with advice on how to fix it.
pub(crate) fn check(indexes: &[TableIndex], manifest: &Manifest) -> Result<(), Error> {
    let mut of_table = BTreeMap::<&str, BTreeSet<&str>>::new();
    for index in indexes {
        let refuse = |reason: String| {
            Err(Error(format!(
                "index {:?} of table {}: {reason}",
                index.name, index.table
            )))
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
            return refuse(format!(
                "a table is limited to {} indexes",
                limits::INDEXES_OF_TABLE_MAX
            ));
        }
        let count = index.fields.len();
        if count == 0 || count > limits::INDEX_FIELDS_MAX {
            return refuse(format!(
                "it has {count} fields, but must have between 1 and {}",
                limits::INDEX_FIELDS_MAX
            ));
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

/// An index that some version needs.
struct Needed<'c> {
    spec: &'c TableIndex,
    rows_of: TableId,
    shape: Shape,
    ahead: Option<ChangeId>,
}

/// The `empty` argument of [`settle`] that marks no table as empty.
pub(crate) const NONE_EMPTY: TableId = TableId(u32::MAX);

/// Reconciles an application's tables and indexes with the needs of its active version, the version that a revert would
/// restore, and its upcoming version. Anything else is dropped. Tables with an id of at least `empty` are known to have
/// no rows.
pub(crate) fn settle(catalog: &mut Catalog, name: &str, time: TimeMs, empty: TableId) {
    // Rows that are moved into new tables are indexed as they are written, so those tables need no backfill.
    let empty = empty.min(catalog.table_next);
    moves::settle(catalog, name, time);
    let known = catalog.indexes.get(name);
    let mut settled = known.cloned().unwrap_or_default();
    let mut before = std::mem::take(&mut settled.stored);
    let mut table_next = catalog.table_next;
    for Needed {
        spec,
        rows_of,
        shape,
        ahead,
    } in needed(catalog, name)
    {
        if settled.find(spec, rows_of, shape).is_some() {
            continue;
        }
        let existing = known.and_then(|known| known.find(spec, rows_of, shape));
        let existing = existing.and_then(|id| Some((id, before.remove(&id)?)));
        let (id, mut index) = existing.unwrap_or_else(|| {
            let id = table_next;
            table_next.0 += 1;
            let index = StoredIndex {
                rows_of,
                spec: spec.clone(),
                shape,
                pending_change: ahead,
                reached: Bytes::new(),
                scanned: 0,
                since: time,
                done: (rows_of >= empty).then_some(time),
                duplicates: 0,
                failed: 0,
                samples: Vec::new(),
            };
            (id, index)
        });
        index.pending_change = ahead;
        settled.stored.insert(id, index);
    }
    settled.dropped.extend(before.into_keys());
    catalog.table_next = table_next;
    if settled.stored.is_empty() && settled.dropped.is_empty() {
        drop(catalog.indexes.remove(name))
    } else {
        drop(catalog.indexes.insert(name.to_owned(), settled))
    }
}

/// Returns the indexes that the application's versions need. The active version comes first, so that an index it needs
/// is not attributed to a pending change.
fn needed<'c>(catalog: &'c Catalog, name: &str) -> Vec<Needed<'c>> {
    let Some(application) = catalog.applications.get(name) else {
        return Vec::new();
    };
    let running = catalog.running_change(name);
    let before = running.and_then(|(_, change, upgrade)| upgrade.from.filter(|_| change.stage == Stage::Switched));
    let remaining = running.filter(|(_, change, _)| change.stage == Stage::Ready);
    let remaining = remaining.map(|(id, _, upgrade)| (upgrade.to, Some(id)));
    let versions = application
        .active
        .into_iter()
        .chain(before)
        .map(|version| (version, None));
    let version_needs = |(number, ahead): (Version, Option<ChangeId>)| {
        let version = application.versions.get(&number);
        let declared = catalog.contract(name, number).into_iter();
        declared.flat_map(|contract| &contract.indexes).filter_map(move |spec| {
            Some(Needed {
                spec,
                rows_of: catalog.table_of(name, number, &spec.table)?,
                shape: version?.manifest.table(&spec.table)?.shape,
                ahead,
            })
        })
    };
    versions.chain(remaining).flat_map(version_needs).collect()
}

impl Catalog {
    /// Returns the version whose queries move rows between tables, in either direction.
    pub(crate) fn moved_by(&self, name: &str) -> Option<&ApplicationVersion> {
        let to = self.moving(name)?.to;
        self.applications.get(name)?.versions.get(&to)
    }

    /// Returns the upcoming version whose `migrate` converts documents for an index backfill. Any command that writes
    /// may call it before the switch. Returns `None` if the indexes use the active version's shapes.
    pub(crate) fn filled_for(&self, name: &str) -> Option<&ApplicationVersion> {
        let indexes = self.indexes.get(name)?;
        let active = self.active_version(name);
        let is_new = |index: &&StoredIndex| {
            let table = active.and_then(|version| version.manifest.table(&index.spec.table));
            table.is_none_or(|table| table.shape != index.shape)
        };
        let change = indexes
            .stored
            .values()
            .filter(is_new)
            .find_map(|index| index.pending_change)?;
        let application = self.applications.get(name)?;
        application.versions.get(&self.upgrade(change)?.to)
    }
}
