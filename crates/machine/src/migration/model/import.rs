//! The plan and progress of an import, and the entries that contain its rows and events.

use std::fmt;

use bytes::Bytes;

use crate::kafka::replies_of;
use crate::tables::model::timers::failed_timers_of;
use crate::{ChangeId, ClusterId, Index, Offset, RowViolation, Shape, TimeMs, record};

/// The plan of a migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanMigration {
    /// The application, which must be installed on both clusters.
    pub application: String,
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// The source cluster's id.
    pub cluster: ClusterId,
    /// The tables, in the order in which they are copied.
    pub tables: Vec<MigrationTable>,
    /// The streams whose events are copied unchanged.
    pub streams: Vec<String>,
    /// If set, this cluster already has all rows as of this source index, and only later writes are copied.
    pub since: Option<Index>,
    /// Whether to keep replicating the source's writes after the initial copy.
    pub follow: bool,
    /// Whether the whole application is migrated. It then accepts no commands on this cluster during the migration,
    /// because their writes would be overwritten or missing at the source.
    pub whole: bool,
    /// The maximum number of rows per second.
    pub rate: u64,
    /// The time at which the migration is stopped if the initial copy has not finished.
    pub deadline: Option<TimeMs>,
}
record!(PlanMigration {
    application,
    from,
    cluster,
    tables,
    streams,
    since,
    follow,
    whole,
    rate,
    deadline
});

impl PlanMigration {
    /// Returns the streams that every application has without declaring them. A cluster lists them only after their
    /// first event.
    #[must_use]
    pub fn implicit_streams(application: &str) -> [String; 2] {
        [failed_timers_of(application), replies_of(application)]
    }
}

/// A table that a migration copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationTable {
    /// The table's name in the source cluster.
    pub from: String,
    /// The table's name in this cluster.
    pub to: String,
    /// A jq program that computes the local document from the source row's key and document. A `null` result skips the
    /// row. If empty, documents are copied unchanged.
    pub program: String,
    /// The inverse of `program`, used to replicate rows back to the source. If empty, rows can be replicated back only
    /// if they are copied unchanged.
    pub undo: String,
    /// The application command that imports each row and each later write. If empty, rows are written directly.
    pub command: String,
}
record!(MigrationTable {
    from,
    to,
    program,
    undo,
    command
});

/// A migration and its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Migration {
    pub plan: PlanMigration,
    /// Whether an operator has paused the migration.
    pub paused: bool,
    /// A human-readable error that prevents the leader from reading the source, or an empty string.
    pub source_error: String,
    /// The progress of each table, in the plan's order.
    pub tables: Vec<TableProgress>,
    /// The progress of each stream, in the plan's order.
    pub streams: Vec<StreamProgress>,
}
record!(Migration {
    plan,
    paused,
    source_error,
    tables,
    streams
});

impl Migration {
    /// Returns whether the migration needs an operator, because it is paused or stuck on a row.
    pub(crate) fn needs_operator(&self) -> bool {
        self.paused || self.tables.iter().any(|one| one.stuck.is_some())
    }

    /// Returns whether everything up to the source's index `entry` has been copied.
    #[must_use]
    pub fn has_reached(&self, entry: Index) -> bool {
        let tables = self.tables.iter().map(|one| one.reached);
        let mut all = tables.chain(self.streams.iter().map(|one| one.reached));
        all.all(|reached| reached >= Some(entry))
    }
}

/// The progress of one table in a migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableProgress {
    /// The source's cursor after the last imported row or write. Empty before the first one.
    pub cursor: String,
    /// The source index up to which the table is complete. `None` until the initial copy has finished.
    pub reached: Option<Index>,
    /// The number of rows and writes processed.
    pub read: u64,
    /// The number of rows written.
    pub written: u64,
    /// The number of rows deleted.
    pub deleted: u64,
    /// The number of rows that the program or an operator skipped.
    pub left_out: u64,
    /// A row that cannot be imported, and that blocks the following rows.
    pub stuck: Option<RowViolation>,
    /// The key of a row that an operator chose to skip when it is retried.
    pub skip: Option<Bytes>,
}
record!(TableProgress {
    cursor,
    reached,
    read,
    written,
    deleted,
    left_out,
    stuck,
    skip
});

impl TableProgress {
    pub(crate) fn since(entry: Option<Index>) -> TableProgress {
        TableProgress {
            // This is the feed cursor syntax for a log index.
            cursor: entry.map(|entry| format!("e{entry}")).unwrap_or_default(),
            reached: entry,
            ..TableProgress::default()
        }
    }
}

/// An entry that pauses, resumes or throttles a migration, or reports its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlMigration {
    /// The migration.
    pub change: ChangeId,
    /// The new paused state, if it changes. Resuming also retries a row that could not be imported.
    pub paused: Option<bool>,
    /// The new limit in rows per second, if it changes.
    pub rate: Option<u64>,
    /// Whether to skip a row that cannot be imported.
    pub skip: bool,
    /// An error that prevents the leader from reading the source. `None` leaves the recorded error unchanged.
    pub source_error: Option<String>,
}
record!(ControlMigration {
    change,
    paused,
    rate,
    skip,
    source_error
});

/// The status of a table whose copy is incomplete or stuck.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingImport {
    /// The table's name in this cluster.
    pub table: String,
    /// The number of rows and writes processed.
    pub read: u64,
    /// Whether an operator has paused the migration.
    pub paused: bool,
    /// The error that prevents the leader from reading the source, or an empty string.
    pub source_error: String,
    /// A row that cannot be imported.
    pub stuck: Option<RowViolation>,
}

/// Describes the status and any remedy.
impl fmt::Display for PendingImport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (table, read, source_error) = (&self.table, self.read, &self.source_error);
        match &self.stuck {
            Some(row) => write!(
                formatter,
                "a row cannot be imported into table {table} ({}): fix the cause and resume (seachange migrate \
                 resume), or skip the row (--skip)",
                row.message()
            ),
            None if self.paused => write!(formatter, "table {table} is paused after {read} rows"),
            None if !source_error.is_empty() => {
                write!(
                    formatter,
                    "{read} rows of table {table} have been copied: {source_error}"
                )
            }
            None => write!(formatter, "{read} rows of table {table} have been copied"),
        }
    }
}

/// The progress of one stream in a migration. The copy resumes at the local stream's end offset.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamProgress {
    /// The source index up to which the stream is complete. `None` until the initial copy has finished.
    pub reached: Option<Index>,
    /// The number of events copied.
    pub imported: u64,
}
record!(StreamProgress { reached, imported });

/// An entry that imports the next batch of a stream's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportEvents {
    /// The migration.
    pub change: ChangeId,
    /// The stream's position in the plan.
    pub stream: u64,
    /// The offset at which the local stream must end. This makes an outdated batch from a former leader a no-op.
    ///
    /// If `events` is empty, the local stream may also end earlier. It then restarts at this offset, because the source
    /// has trimmed the events in between.
    pub from: Offset,
    /// The events, in offset order.
    pub events: Vec<ImportedEvent>,
    /// The source index up to which the stream is complete after this batch, if the initial copy has finished.
    pub reached: Option<Index>,
}
record!(ImportEvents {
    change,
    stream,
    from,
    events,
    reached
});

/// An event of the source cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedEvent {
    /// The log time of the event's entry in the source cluster.
    pub time: TimeMs,
    /// The key, if any.
    pub key: Option<Bytes>,
    pub value: Bytes,
    /// The event version.
    pub version: u16,
}
record!(ImportedEvent {
    time,
    key,
    value,
    version
});

/// An entry that imports the next batch of one table's rows and writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportRows {
    /// The migration.
    pub change: ChangeId,
    /// The table's position in the plan.
    pub table: u64,
    /// The cursor that the table must have reached. This makes an outdated batch from a former leader a no-op.
    pub after: String,
    /// The rows, in the source's order.
    pub rows: Vec<ImportedRow>,
    /// The cursor after the whole batch, including any source positions that yielded no row.
    pub next: String,
    /// The source index up to which the table is complete after this batch, if the initial copy has finished.
    pub reached: Option<Index>,
}
record!(ImportRows {
    change,
    table,
    after,
    rows,
    next,
    reached
});

/// A row of the source cluster, either from the initial copy or as written by a later command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedRow {
    /// The source's cursor after this row.
    pub cursor: String,
    pub key: Bytes,
    /// The document's shape.
    pub shape: Shape,
    /// The document, or `None` if the row was deleted.
    pub document: Option<Bytes>,
    /// The row's expiry time, if it has one.
    pub until: Option<TimeMs>,
}
record!(ImportedRow {
    cursor,
    key,
    shape,
    document,
    until
});

/// The result of importing one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportResult {
    Written,
    Deleted,
    /// The program produced no document for the row, or an operator skipped it.
    LeftOut,
    /// The local row was already identical.
    Same,
}
