//! The accounting of live and stored bytes.

use std::ops::{Add, Sub};

use machine::{NODE_TABLE, Row, RowHash, TableId, record};

/// The number of some rows, and their exact size in a row snapshot. The arithmetic wraps, so that it can also be a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Size {
    pub rows: u64,
    pub bytes: u64,
}
record!(Size { rows, bytes });

impl Size {
    /// Returns the size of one row. Node-local rows do not count.
    #[must_use]
    pub fn of(table: TableId, key: &[u8], row: &Row) -> Size {
        Size::of_parts(table, key, row.shape, row.document.len() as u64)
    }

    pub(super) fn of_parts(table: TableId, key: &[u8], shape: machine::Shape, document: u64) -> Size {
        if table == NODE_TABLE {
            return Size::default();
        }
        let varint = |number: u64| u64::from((number | 1).ilog2() / 7 + 1);
        let key = key.len() as u64;
        let lengths = varint(table.0.into()) + varint(shape.0.into()) + varint(key) + varint(document);
        Size {
            rows: 1,
            bytes: lengths + key + document,
        }
    }
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            rows: self.rows.wrapping_add(other.rows),
            bytes: self.bytes.wrapping_add(other.bytes),
        }
    }
}

impl Sub for Size {
    type Output = Size;

    fn sub(self, other: Size) -> Size {
        Size {
            rows: self.rows.wrapping_sub(other.rows),
            bytes: self.bytes.wrapping_sub(other.bytes),
        }
    }
}

/// The contribution of some rows to the digest and to the live size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Footprint {
    pub hash: u128,
    pub size: Size,
}
record!(Footprint { hash, size });

impl Footprint {
    #[must_use]
    pub fn of(table: TableId, key: &[u8], row: &Row) -> Footprint {
        Footprint {
            hash: RowHash::of(table, key, row).number(),
            size: Size::of(table, key, row),
        }
    }
}

/// The disk usage of the checkpointed rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// The size of the current rows. It is `None` until they have been counted after a conversion.
    pub live_bytes: Option<u64>,
    /// The size of the files, which include overwritten and deleted rows.
    pub stored_bytes: u64,
    /// The free space that reclaiming the difference needs.
    pub working_bytes: u64,
    pub reclaim: Reclaim,
}

/// The state of the compaction that frees the space of overwritten and deleted rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reclaim {
    #[default]
    NotDue,
    Running,
    /// It is due, but its output does not fit on the disk.
    Starved,
}

/// Returns the number of bytes that a background job may write. Only a job that frees space or that writes depend on
/// `is_urgent`. It may use half of the reserve, or half of the remaining space.
#[must_use]
pub fn write_budget(free_bytes: u64, reserve_bytes: u64, is_urgent: bool) -> u64 {
    if is_urgent {
        free_bytes - reserve_bytes.min(free_bytes) / 2
    } else {
        free_bytes.saturating_sub(reserve_bytes)
    }
}
