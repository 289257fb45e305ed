//! The rows of a store.
//!
//! Invariant: a store without records has no rows at all.

use bytes::Bytes;

use super::patch::Item;
use crate::log::codec::Codec;
use crate::state::system::decode;
use crate::{ClusterId, Digest, Shape, StateError, StateRead, TableId, TimeMs, Version, record};

/// The key of the store's [`Totals`].
pub(crate) const TOTALS: &[u8] = &[0];
/// The key prefix of the rows that lead from a further source row of a [`Group`] to its record.
const ALIAS: u8 = 1;
/// The key prefix of records, which sort after all other rows.
pub(crate) const RECORD: u8 = 2;

/// The size of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    /// The number of rows that have a remainder, or the number of displaced values.
    pub records: u64,
    pub bytes: u64,
    /// The number of rows that another version has changed since their remainder was stored.
    pub rewritten: u64,
    /// The number of rows that a move would create, but that the new version has deleted.
    pub absent: u64,
}
record!(Totals {
    records,
    bytes,
    rewritten,
    absent
});

impl Totals {
    pub(crate) fn load(state: &dyn StateRead, store: TableId) -> Result<Totals, StateError> {
        let row = state.get(store, TOTALS)?;
        row.map_or(Ok(Totals::default()), |row| decode(TOTALS, &row.document))
    }
}

/// A row that counts towards its store's [`Totals`].
pub(crate) trait Record: Codec {
    fn is_rewritten(&self) -> bool;

    fn counts_as_absent(&self) -> bool {
        false
    }
}

/// The difference between a row's true document in one shape, and the conversion of the stored row to that shape.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Remainder {
    pub(crate) items: Vec<Item>,
    /// The other shapes whose documents already account for these values.
    pub(crate) covers: Vec<Shape>,
    /// A hash of the converted values that the items replace. If a write does not change it, nothing is displaced.
    pub(crate) fingerprint: Option<u64>,
    /// The row that the items refer to, if that is not the stored row. It is set if the conversion fails, so that a
    /// later write or a corrected conversion can still determine which values were overwritten.
    pub(crate) anchor: Option<(Shape, Bytes)>,
    /// Documents that the row has had since the anchor, in its shape. See [`super::anchors`].
    pub(crate) detours: Vec<Bytes>,
    /// The cluster from which a migration has copied the values. Its writes replace them, and any other's displace them.
    pub(crate) copied_from: Option<ClusterId>,
    pub(crate) is_rewritten: bool,
}
record!(Remainder {
    items,
    covers,
    fingerprint,
    anchor,
    detours,
    copied_from,
    is_rewritten
});

impl Remainder {
    pub(crate) fn key(row: &[u8]) -> Vec<u8> {
        [&[RECORD], row].concat()
    }
}

impl Record for Remainder {
    fn is_rewritten(&self) -> bool {
        self.is_rewritten
    }
}

/// A row's table and key.
pub(crate) type Source = (TableId, Bytes);

/// The difference between a row of a move's target table, and the result of moving its source rows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Group {
    /// The key in the target table.
    pub(crate) key: Bytes,
    /// Whether the key program computes another key.
    pub(crate) is_pinned: bool,
    /// The source rows, which need not exist. Empty if the row has no key in the source tables.
    pub(crate) sources: Vec<Source>,
    pub(crate) items: Vec<Item>,
    pub(crate) expiry: Option<Expiry>,
    /// The source rows that the items refer to, if those are not the stored rows. It is set if the programs fail or are
    /// missing, so that the next version with this layout can determine which values were overwritten.
    pub(crate) anchor: Option<Vec<SourceRow>>,
    /// States that the source rows have had since the anchor. See [`super::anchors`].
    pub(crate) detours: Vec<Vec<SourceRow>>,
    /// See [`Remainder::copied_from`].
    pub(crate) copied_from: Option<ClusterId>,
    pub(crate) is_rewritten: bool,
}
record!(Group {
    key,
    is_pinned,
    sources,
    items,
    expiry,
    anchor,
    detours,
    copied_from,
    is_rewritten
});

/// A copy of a source row of a [`Group`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourceRow {
    pub(crate) table: TableId,
    pub(crate) key: Bytes,
    pub(crate) shape: Shape,
    pub(crate) document: Bytes,
}
record!(SourceRow {
    table,
    key,
    shape,
    document
});

/// The expiry time of a target row, where it differs from the time that is derived from the source rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Expiry {
    pub(crate) actual: Option<TimeMs>,
    /// `actual` applies only while the source rows give this time.
    pub(crate) derived: Option<TimeMs>,
}
record!(Expiry { actual, derived });

impl Group {
    /// Returns the key of the record of a group whose first source is the given row.
    pub(crate) fn source_key(table: TableId, key: &[u8]) -> Vec<u8> {
        [&[RECORD], &table.0.to_be_bytes()[..], key].concat()
    }

    /// Returns the key of the record of a group without sources. No application table has the id 0.
    pub(crate) fn orphan_key(key: &[u8]) -> Vec<u8> {
        Group::source_key(TableId(0), key)
    }

    pub(crate) fn alias_key(table: TableId, key: &[u8]) -> Vec<u8> {
        [&[ALIAS], &table.0.to_be_bytes()[..], key].concat()
    }

    pub(crate) fn record_key(&self) -> Vec<u8> {
        match self.sources.first() {
            Some((table, key)) => Group::source_key(*table, key),
            None => Group::orphan_key(&self.key),
        }
    }

    /// Returns whether the target row must not exist, although the moves would create it.
    pub(crate) fn is_absent(&self) -> bool {
        self.items == [Item::whole(None)]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty() && !self.is_pinned && self.expiry.is_none()
    }
}

impl Record for Group {
    fn counts_as_absent(&self) -> bool {
        self.is_absent()
    }

    fn is_rewritten(&self) -> bool {
        self.is_rewritten
    }
}

/// The latest displaced value of one field and version. Two clusters could not order the values of different versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Displaced {
    /// The table that the value came from.
    pub(crate) table: String,
    pub(crate) version: Version,
    pub(crate) item: Item,
}
record!(Displaced { table, version, item });

impl Displaced {
    /// Returns the prefix of the keys of a row's displaced values.
    pub(crate) fn prefix(row: &[u8]) -> Vec<u8> {
        let length = u16::try_from(row.len()).unwrap_or(u16::MAX);
        [&[RECORD], &length.to_be_bytes()[..], row].concat()
    }

    /// Returns the key of the record. The origin is hashed, because the key serves as a cursor for callers who may not
    /// read that table.
    pub(crate) fn key(&self, row: &[u8]) -> Vec<u8> {
        let (table, pointer) = (self.table.as_bytes(), self.item.pointer.as_bytes());
        let mut key = Displaced::prefix(row);
        key.extend(Digest::of(&[&self.version.0.to_be_bytes(), table, pointer].concat()).0);
        key
    }

    /// Extracts the row's key from the key of a record.
    pub(crate) fn row_key(key: &[u8]) -> Option<&[u8]> {
        let (length, rest) = key.get(1..)?.split_first_chunk()?;
        rest.get(..usize::from(u16::from_be_bytes(*length)))
    }
}

impl Record for Displaced {
    fn is_rewritten(&self) -> bool {
        false
    }
}
