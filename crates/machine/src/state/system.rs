//! The reserved tables, and the rows of the system table.
//!
//! | Ids | Use |
//! |---|---|
//! | Below [`TABLE_FIRST`] | Reserved tables of levels 1 to 4 |
//! | From [`TABLE_FIRST`] | Allocated in ascending order, to the tables, indexes and other stores of applications |
//! | [`RESERVED_FROM_LEVEL_5`] | Reserved tables of later levels |
//! | Above | Placeholders in rehearsals, which never have rows |

use std::ops::Range;

use crate::log::codec::Codec;
use crate::{Row, StateError, StateRead, StateTxn, TableId};

/// The ids for reserved tables that are added at level 5 or later. Such a table must stay empty below its level.
///
/// Every release allocates ids consecutively, so a cluster reaches this range only after it has created more than four
/// billion tables.
pub(crate) const RESERVED_FROM_LEVEL_5: Range<TableId> = TableId(0xffff_0000)..TableId(0xffff_1000);

/// The tables that do not belong to an application, with their ids. A new table takes the next id in
/// [`RESERVED_FROM_LEVEL_5`].
#[derive(Clone, Copy)]
#[repr(u32)]
pub(crate) enum ReservedTable {
    System = 0,
    Modules = 1,
    Node = 2,
    Timers = 3,
    ClientState = 4,
    Kafka = 5,
    Origins = 6,
    Tiering = 8,
    Calls = 9,
    Precopy = 10,
    RequestKeys = 11,
    Archive = 15,
}

impl ReservedTable {
    pub(crate) const fn id(self) -> TableId {
        let id = TableId(self as u32);
        // Each id initializes a constant, so a table outside the ranges does not compile.
        assert!(id.is_reserved(), "the id of a reserved table is in a reserved range");
        id
    }
}

impl TableId {
    /// Returns whether the id is in one of the ranges for reserved tables.
    #[must_use]
    pub const fn is_reserved(self) -> bool {
        self.0 < TABLE_FIRST.0 || (RESERVED_FROM_LEVEL_5.start.0 <= self.0 && self.0 < RESERVED_FROM_LEVEL_5.end.0)
    }

    /// Returns whether the id is in the range that is allocated to applications.
    #[must_use]
    pub const fn is_allocatable(self) -> bool {
        TABLE_FIRST.0 <= self.0 && self.0 < RESERVED_FROM_LEVEL_5.start.0
    }
}

/// The table of the state machine's own rows.
pub const SYSTEM_TABLE: TableId = ReservedTable::System.id();
/// The table of module chunks.
pub(crate) const MODULE_TABLE: TableId = ReservedTable::Modules.id();
/// The staging table for the client state that is transferred in a takeover. It is used until this cluster starts to
/// serve.
pub(crate) const CLIENT_STATE_TABLE: TableId = ReservedTable::ClientState.id();
/// The table of Kafka producers, groups and compacted partitions.
pub(crate) const KAFKA_TABLE: TableId = ReservedTable::Kafka.id();
/// The table of the sessions and Kafka producers that a takeover has copied before its fence.
pub(crate) const PRECOPY_TABLE: TableId = ReservedTable::Precopy.id();
/// The table that records where migrated rows came from, and the pending work of verified migrations.
pub(crate) const ORIGIN_TABLE: TableId = ReservedTable::Origins.id();
/// The table of the stream segments that are in object storage.
pub(crate) const TIERING_TABLE: TableId = ReservedTable::Tiering.id();
/// The table of the archived versions of all applications.
pub(crate) const ARCHIVE_TABLE: TableId = ReservedTable::Archive.id();
/// The table that is reserved for node-local rows. The state machine never reads it.
pub const NODE_TABLE: TableId = ReservedTable::Node.id();
/// The lowest id of an application table.
pub const TABLE_FIRST: TableId = TableId(16);
/// The key prefix of sessions in the system table. The big-endian session id follows.
pub(crate) const SESSION_PREFIX: &[u8] = b"session/";
/// The key prefix of consumers in the system table. The stream, a slash and the consumer's name follow.
pub(crate) const CONSUMER_PREFIX: &[u8] = b"consumer/";
pub(crate) const CONSUMER_SPACES_KEY: &[u8] = b"consumer-spaces";
/// The key prefix of command counts in the system table. The application, command and version follow, separated by
/// slashes.
pub(crate) const USAGE_PREFIX: &[u8] = b"usage/";
/// The key of the row that stores the start offsets of trimmed streams.
pub(crate) const STARTS_KEY: &[u8] = b"starts";
/// The key of the row that stores the table digests.
pub(crate) const TABLE_DIGESTS_KEY: &[u8] = b"table-digests";
pub(crate) const COMPARISON_KEY: &[u8] = b"comparison";
pub(crate) const CATALOG_KEY: &[u8] = b"catalog";
pub(crate) const POSITION_KEY: &[u8] = b"position";

pub(crate) fn put_system(txn: &mut dyn StateTxn, key: &[u8], bytes: Vec<u8>) {
    txn.put(SYSTEM_TABLE, key, Row::system(bytes));
}

pub(crate) fn system_row<T: Codec>(rows: &dyn StateRead, key: &[u8]) -> Result<Option<T>, StateError> {
    let row = rows.get(SYSTEM_TABLE, key)?;
    row.map(|row| decode(key, &row.document)).transpose()
}

/// Returns the system rows under `prefix`, each with the number that follows the prefix in its key.
pub(crate) fn system_rows<T: Codec>(rows: &dyn StateRead, prefix: &[u8]) -> Result<Vec<(u64, T)>, StateError> {
    let mut found = Vec::new();
    let mut failed = None;
    rows.scan(SYSTEM_TABLE, prefix, None, false, &mut |key, row| {
        let Some(number) = key.strip_prefix(prefix).and_then(|rest| rest.try_into().ok()) else {
            return false;
        };
        match decode(key, &row.document) {
            Ok(value) => found.push((u64::from_be_bytes(number), value)),
            Err(error) => failed = Some(error),
        }
        failed.is_none()
    })?;
    match failed {
        Some(error) => Err(error),
        None => Ok(found),
    }
}

pub(crate) fn decode<T: Codec>(key: &[u8], bytes: &[u8]) -> Result<T, StateError> {
    T::from_bytes(bytes).map_err(|error| {
        StateError::Damaged(format!(
            "system row {:?} cannot be decoded: {error}",
            String::from_utf8_lossy(key)
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_ranges_do_not_overlap() {
        for (id, is_reserved, is_allocatable) in [
            (0, true, false),
            (15, true, false),
            (16, false, true),
            (0xfffe_ffff, false, true),
            (0xffff_0000, true, false),
            (0xffff_0fff, true, false),
            (0xffff_1000, false, false),
            (u32::MAX, false, false),
        ] {
            assert_eq!(TableId(id).is_reserved(), is_reserved, "{id:x}");
            assert_eq!(TableId(id).is_allocatable(), is_allocatable, "{id:x}");
        }
    }
}
