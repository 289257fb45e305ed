//! The reserved tables, and the rows of the system table.

use crate::log::codec::Codec;
use crate::{Row, StateError, StateRead, StateTxn, TableId};

/// The tables that do not belong to an application, with their ids.
#[derive(Clone, Copy)]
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
        TableId(self as u32)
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
pub(crate) const TABLE_FIRST: TableId = TableId(16);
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
