//! The metadata of a checkpoint, and the checksums that verify its rows.

use std::collections::BTreeMap;

use super::machine::Position;
use super::system::{POSITION_KEY, system_row};
use crate::log::codec::Codec;
use crate::{
    Index, NODE_TABLE, Offset, Row, RowHash, SYSTEM_TABLE, StateDigest, StateError, StateRead, TableId, record,
};

/// The position of the state on disk, and the digest that its rows must match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointMeta {
    /// The last applied index.
    pub applied: Index,
    /// The digest as of `applied`.
    pub digest: StateDigest,
    /// The end offset of each stream.
    pub streams: BTreeMap<String, Offset>,
}

/// The sums of the hashes of the rows on disk, for comparison with their [`CheckpointMeta`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RowSums {
    /// The sum for the rows that the digest covers.
    pub digested: u128,
    /// The sum for the system rows.
    pub system: u128,
    /// The number of rows in both sums.
    pub rows: u64,
}
record!(RowSums { digested, system, rows });

impl RowSums {
    /// Adds a row to the sums. Node-local rows are ignored.
    pub fn add(&mut self, table: TableId, key: &[u8], row: &Row) {
        self.change(table, key, row, u128::wrapping_add, 1);
    }

    /// Removes a row from the sums.
    pub fn remove(&mut self, table: TableId, key: &[u8], row: &Row) {
        self.change(table, key, row, u128::wrapping_sub, -1);
    }

    fn change(&mut self, table: TableId, key: &[u8], row: &Row, how: fn(u128, u128) -> u128, count: i64) {
        let sum = match table {
            NODE_TABLE => return,
            SYSTEM_TABLE => &mut self.system,
            _ => &mut self.digested,
        };
        *sum = how(*sum, RowHash::of(table, key, row).number());
        self.rows = self.rows.wrapping_add_signed(count);
    }
}

impl CheckpointMeta {
    /// The key of the system row that holds the metadata.
    pub const KEY: &[u8] = POSITION_KEY;

    /// Replaces the digest in the row under [`CheckpointMeta::KEY`].
    ///
    /// # Errors
    /// Fails if the row cannot be decoded.
    pub fn set_digest(row: &mut Row, digest: StateDigest) -> Result<(), StateError> {
        let position = Position::from_bytes(&row.document).map_err(|error| StateError::Failed(error.to_string()))?;
        row.document = Position { digest, ..position }.to_bytes().into();
        Ok(())
    }

    /// Reads the metadata from the system table. Returns `None` if no checkpoint has been written.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the row cannot be decoded.
    pub fn of(rows: &dyn StateRead) -> Result<Option<CheckpointMeta>, StateError> {
        let position: Option<Position> = system_row(rows, POSITION_KEY)?;
        Ok(position.map(|position| CheckpointMeta {
            applied: position.applied,
            digest: position.digest,
            streams: position.streams,
        }))
    }
}
