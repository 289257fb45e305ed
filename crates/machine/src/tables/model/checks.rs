//! The state of row checks, which find the rows that an upcoming version could not read.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::{ChangeId, RowViolation, Shape, TableId, Version, record};

/// The number of rows that a blocker names.
const NAMED_ROWS_MAX: usize = 5;

/// The row checks of an application's upcoming change, or its background checks, whose versions are both the active one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChecks {
    pub change: ChangeId,
    /// The active version, whose writes are checked.
    pub from: Version,
    /// The version that must be able to read the rows.
    pub to: Version,
    /// The checks, by the id of the table that stores the keys of each one's failed rows.
    pub tables: BTreeMap<TableId, RowCheck>,
}
record!(RowChecks {
    change,
    from,
    to,
    tables
});

/// The check of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowCheck {
    /// The table's name in the upcoming version.
    pub table: String,
    pub rows_of: TableId,
    /// The table's shape in the upcoming version.
    pub shape: Shape,
    /// The last key that was scanned.
    pub reached: Bytes,
    pub scanned: u64,
    /// Whether the scan has finished. Writes are still checked afterwards.
    pub done: bool,
    /// Whether an operator has accepted the table's failed rows, including later ones.
    pub approved: bool,
    /// The number of rows that currently fail.
    pub failed: u64,
    /// Examples of the failed rows.
    pub samples: Vec<RowViolation>,
}
record!(RowCheck {
    table,
    rows_of,
    shape,
    reached,
    scanned,
    done,
    approved,
    failed,
    samples
});

/// The status of a row check that is incomplete or has failed rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingCheck {
    pub change: ChangeId,
    pub application: String,
    pub version: Version,
    pub table: String,
    pub scanned: u64,
    pub paused: bool,
    /// The number of failed rows that block the switch. It is zero until the scan has finished.
    pub failed: u64,
    /// Examples of the failed rows. Both keys and reasons can quote the table's data.
    pub samples: Vec<RowViolation>,
}

/// Describes the problem and how to fix it. The console matches the start of the message about failed rows.
impl fmt::Display for PendingCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingCheck {
            change,
            application,
            version,
            table,
            scanned,
            failed,
            ..
        } = self;
        if *failed == 0 {
            write!(formatter, "table {table} is being checked: {scanned} rows so far")?;
            if self.paused {
                write!(formatter, "; paused (seachange app convert {application} --resume)")?;
            }
            return Ok(());
        }
        let rows = if *failed == 1 { "row" } else { "rows" };
        write!(
            formatter,
            "version {version} cannot read {failed} {rows} of table {table}"
        )?;
        let named: Vec<String> = self
            .samples
            .iter()
            .take(NAMED_ROWS_MAX)
            .map(RowViolation::message)
            .collect();
        if !named.is_empty() {
            let partial = if *failed > named.len() as u64 {
                "for example "
            } else {
                ""
            };
            write!(formatter, " ({partial}{})", named.join("; "))?;
        }
        let remedy = format!(
            "update or delete the {rows}, abort the change, or accept unreadable rows with \
             `seachange change approve {change}`"
        );
        write_remedy(formatter, &remedy)
    }
}

/// Appends an operator's remedy for rows that block a change. The alternate form of a blocker omits it.
pub(super) fn write_remedy(formatter: &mut fmt::Formatter<'_>, remedy: &str) -> fmt::Result {
    if formatter.alternate() {
        return Ok(());
    }
    write!(formatter, ": {remedy}")
}
