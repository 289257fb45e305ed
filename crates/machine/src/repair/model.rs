//! The entry that writes corrected rows, and the hold that precedes it.

use bytes::Bytes;

use crate::{Index, TimeMs, record, variants};

/// The time for which the leader queues an application's commands after [`RepairStep::Hold`].
pub const HOLD_MS: u64 = 2000;
/// The maximum number of rows in one entry.
pub const ROWS_MAX: usize = 20_000;
/// The maximum total of [`RepairedRow::bytes`] in one entry.
pub const BYTES_MAX: usize = 2 << 20;

/// A step of the repair of an application's rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repair {
    pub application: String,
    pub step: RepairStep,
}
record!(Repair { application, step });

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairStep {
    /// Starts to record the application's last write, and asks the leader to queue its commands.
    Hold,
    /// Ends the hold without a write.
    Release,
    /// Writes all rows or none, and ends the hold.
    Write {
        /// The last entry that the rows reflect. Nothing is written if the application has changed since.
        through: Index,
        range: RepairRange,
        reason: String,
        rows: Vec<RepairedRow>,
    },
}
variants!(RepairStep {
    1 Hold {},
    2 Release {},
    3 Write { through, range, reason, rows },
});

/// The entries whose commands a repair corrects. A later plan uses it to recognize the repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepairRange {
    pub first: Index,
    pub last: Index,
}
record!(RepairRange { first, last });

impl RepairRange {
    /// Returns the idempotency key of a command that compensates for this range. `name` distinguishes it from the others.
    #[must_use]
    pub fn compensation_key(self, name: &str) -> String {
        format!("repair:{}-{}:{name}", self.first.0, self.last.0)
    }

    /// Returns the range and the name in a [`RepairRange::compensation_key`].
    #[must_use]
    pub fn of_compensation(key: &str) -> Option<(RepairRange, &str)> {
        let (range, name) = key.strip_prefix("repair:")?.split_once(':')?;
        let (first, last) = range.split_once('-')?;
        let (first, last) = (Index(first.parse().ok()?), Index(last.parse().ok()?));
        Some((RepairRange { first, last }, name))
    }

    #[must_use]
    pub fn overlaps(self, other: RepairRange) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    pub(crate) fn contains(self, other: RepairRange) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairedRow {
    pub table: String,
    pub key: Bytes,
    /// The document in the active version's shape, or `None` to delete the row.
    pub document: Option<Bytes>,
}
record!(RepairedRow { table, key, document });

impl RepairedRow {
    /// Returns the size that counts towards [`BYTES_MAX`].
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.table.len() + self.key.len() + self.document.as_ref().map_or(0, Bytes::len)
    }
}

/// The state of an application between [`RepairStep::Hold`] and the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The log time at which the leader stops queuing commands. The next write after it ends the hold.
    pub until: TimeMs,
    /// The last entry that may have changed the application's rows.
    pub written: Index,
}
record!(Hold { until, written });
