//! Journals, table digests, and the pages in which another cluster reads them.
//!
//! A journal is a stream that records every change to an application's rows and their expiry times, whatever its cause.
//! A table digest summarizes a table's rows, and can be compared between clusters.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3Default;

use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::tables::model::remainders::patch::Item;
use crate::{ClusterId, Index, Offset, Shape, TableId, TimeMs, Version, numbered, record, variants};

/// The table name under which grants and stream names refer to a journal. It is not a valid name for a table.
pub const JOURNAL: &str = "_journal";

/// Returns the name of the stream that stores an application's journal.
#[must_use]
pub fn journal_of(application: &str) -> String {
    crate::feed_of(application, JOURNAL)
}

/// The journal of an application. While it exists, the application's tables have digests.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Journal {
    /// The clusters that read the journal. Changes are recorded only while there is a reader.
    pub readers: BTreeMap<ClusterId, JournalReader>,
    /// Whether the existing rows of some table still have to be added to its digest.
    pub needs_backfill: bool,
}
record!(Journal {
    readers,
    needs_backfill
});

/// A cluster that reads a journal.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JournalReader {
    /// The index of the entry that added the reader. The journal has the changes of all later entries.
    pub since: Index,
    /// The journal's end offset after that entry.
    pub offset: Offset,
    /// If the reader has handed over to this cluster, the complete table digests at that time, by table name. Such a
    /// reader also receives the previous state of each changed row.
    pub at_switch: Option<BTreeMap<String, RowsDigest>>,
}
record!(JournalReader {
    since,
    offset,
    at_switch
});

/// An entry that controls a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlJournal {
    pub application: String,
    pub step: JournalStep,
}
record!(ControlJournal { application, step });

/// A step of a [`ControlJournal`] entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JournalStep {
    /// Adds a reader, unless it exists.
    AddReader { cluster: ClusterId },
    /// Removes a reader. Removing the last one discards the recorded changes.
    RemoveReader { cluster: ClusterId },
    /// Adds a batch of existing rows to the table digests.
    Backfill,
}
variants!(JournalStep {
    1 AddReader { cluster },
    2 RemoveReader { cluster },
    3 Backfill {},
});

/// A row with its expiry time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowImage {
    pub shape: Shape,
    pub document: Bytes,
    pub expires_at: Option<TimeMs>,
}
record!(RowImage {
    shape,
    document,
    expires_at
});

impl RowImage {
    /// Returns the row's contribution to a [`RowsDigest`]. It depends neither on the cluster nor on the table.
    #[must_use]
    pub fn hash(&self, key: &[u8]) -> u128 {
        let mut hasher = Xxh3Default::new();
        hasher.update(&(key.len() as u64).to_le_bytes());
        hasher.update(key);
        hasher.update(&self.shape.0.to_le_bytes());
        hasher.update(&[u8::from(self.expires_at.is_some())]);
        hasher.update(&self.expires_at.map_or(0, |at| at.0).to_le_bytes());
        hasher.update(&self.document);
        hasher.digest128()
    }
}

/// The digest of a set of rows. It does not depend on the order in which rows are added and removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RowsDigest {
    /// The wrapping sum of the rows' hashes.
    pub sum: u128,
    /// The number of rows.
    pub rows: u64,
}
record!(RowsDigest { sum, rows });

impl RowsDigest {
    /// Replaces the row whose hash is `before` with the row whose hash is `after`. `None` stands for a missing row.
    pub fn replace(&mut self, before: Option<u128>, after: Option<u128>) {
        self.sum = (self.sum.wrapping_sub(before.unwrap_or(0))).wrapping_add(after.unwrap_or(0));
        self.rows = (self.rows.wrapping_sub(before.is_some().into())).wrapping_add(after.is_some().into());
    }

    /// Returns the digest of the union of two disjoint sets.
    #[must_use]
    pub fn plus(self, other: RowsDigest) -> RowsDigest {
        RowsDigest {
            sum: self.sum.wrapping_add(other.sum),
            rows: self.rows.wrapping_add(other.rows),
        }
    }
}

impl fmt::Display for RowsDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.sum)
    }
}

/// The application of each tracked table.
pub(crate) type TrackedTables = BTreeMap<TableId, String>;

/// The tables whose writes are tracked, and their digests. Both maps have the same keys.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) tables: Arc<TrackedTables>,
    pub(crate) digests: BTreeMap<TableId, TableDigest>,
    /// Whether the next checkpoint must save both maps.
    pub(crate) is_dirty: bool,
    pub(crate) items: super::precopy::RecentChanges,
    /// A key before which the staging table of a takeover is empty. It only saves scanning deleted rows.
    pub(crate) staged_from: Bytes,
}

/// The digest of one table, which is updated at the end of each entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableDigest {
    /// The index of the entry after which writes to the table have been tracked without interruption.
    pub(crate) since: Index,
    /// The digest of the rows up to `backfilled_to`.
    pub(crate) digest: RowsDigest,
    /// The last key that the backfill has added, or `None` if the digest covers all rows.
    pub(crate) backfilled_to: Option<Bytes>,
}
record!(TableDigest {
    since,
    digest,
    backfilled_to
});

/// The encoded remainders of one row, by store.
pub(crate) type RowRemainders = BTreeMap<TableId, Bytes>;

/// A change that an entry or a command made to a row or to its expiry time. `before` and `after` differ, unless the row
/// is recreated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TrackedChange {
    pub(crate) table: TableId,
    pub(crate) key: Bytes,
    pub(crate) before: Option<RowImage>,
    pub(crate) after: Option<RowImage>,
    /// The remainders of `before` and `after`.
    pub(crate) remainders: (RowRemainders, RowRemainders),
    /// Whether the entry has deleted the row and created it again. Always false below level 4.
    pub(crate) is_recreated: bool,
}

/// The value of a journal event. The event's key is the row's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JournalRecord {
    pub(crate) index: Index,
    /// See [`SourceChange::command`]. It is encoded last, and only if it is not zero.
    pub(crate) command: u64,
    pub(crate) table: TableId,
    /// The row before the change. It is recorded only while a reader [needs it](JournalReader::at_switch).
    pub(crate) before: Option<RowImage>,
    pub(crate) after: Option<RowImage>,
    /// Whether this is the entry's last record.
    pub(crate) is_last: bool,
    /// The remainders of `before` and `after`. They are encoded only if there are any, so never below level 4.
    pub(crate) remainders: (RowRemainders, RowRemainders),
    /// See [`SourceRow::has_expired`]. It is encoded with the remainders.
    pub(crate) has_expired: Option<bool>,
}

impl Codec for JournalRecord {
    fn encode(&self, out: &mut Vec<u8>) {
        self.index.encode(out);
        self.table.encode(out);
        self.before.encode(out);
        self.after.encode(out);
        self.is_last.encode(out);
        let has_remainders = !self.remainders.0.is_empty() || !self.remainders.1.is_empty();
        if has_remainders || self.has_expired.is_some() || self.command > 0 {
            self.remainders.encode(out);
            self.has_expired.encode(out);
        }
        if self.command > 0 {
            self.command.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(JournalRecord {
            index: Codec::decode(reader)?,
            table: Codec::decode(reader)?,
            before: Codec::decode(reader)?,
            after: Codec::decode(reader)?,
            is_last: Codec::decode(reader)?,
            remainders: if reader.left() > 0 {
                Codec::decode(reader)?
            } else {
                Default::default()
            },
            has_expired: if reader.left() > 0 {
                Codec::decode(reader)?
            } else {
                None
            },
            command: if reader.left() > 0 { Codec::decode(reader)? } else { 0 },
        })
    }
}

/// A position in a journal, from which any node of the source cluster can continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JournalCursor {
    /// The source's [history](crate::HistoryId). It changes if the source is recovered or restored.
    pub history: u64,
    /// See [`JournalReader::since`].
    pub since: Index,
    /// The offset of the next record.
    pub offset: Offset,
}
record!(JournalCursor { history, since, offset });

/// The position from which a page reads the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JournalPosition {
    /// The current end. The page has no changes.
    End,
    /// The entry at which the source took over from the reader.
    Switch,
    /// The end of an earlier page.
    After { cursor: JournalCursor },
}
variants!(JournalPosition {
    1 End {},
    2 Switch {},
    3 After { cursor },
});

/// A request for a [`SourcePage`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageRequest {
    /// The cluster that reads.
    pub reader: ClusterId,
    pub from: JournalPosition,
    /// The tables to read. The page refers to a table by its position in this list.
    pub tables: Vec<RequestedTable>,
    /// The maximum number of rows in all scans together.
    pub rows_max: u64,
}
record!(PageRequest {
    reader,
    from,
    tables,
    rows_max
});

/// A table in a [`PageRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestedTable {
    /// The table's name in the source cluster.
    pub name: String,
    /// The latest shape that the reader can handle. Documents are converted to the earlier of this shape and the one
    /// that the source's active version reads.
    pub shape_max: Option<Shape>,
    /// If set, the page also scans the rows after this key. An empty key starts with the first row.
    pub scan_after: Option<Bytes>,
}
record!(RequestedTable {
    name,
    shape_max,
    scan_after
});

/// Changes from a journal, followed by existing rows.
///
/// A page has existing rows only if it [is current](SourcePage::is_current), and those rows are read at the same index
/// as its last change. A reader that applies the changes and then the rows therefore has the source's rows as of one
/// index, even during the initial copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourcePage {
    /// The source cluster's id.
    pub cluster: ClusterId,
    /// The source's applied index, at which `tables` was read.
    pub index: Index,
    /// The source's active version of the application.
    pub version: Version,
    pub status: PageStatus,
    /// The changes to the requested tables, in log order. An entry can have several changes of one row.
    pub changes: Vec<SourceChange>,
    /// The entry whose changes continue in the next page, if any.
    pub partial_entry: Option<Index>,
    /// The position after this page.
    pub next: JournalCursor,
    /// Whether the page includes all changes up to `index`.
    pub is_current: bool,
    /// The state of each requested table, or `None` if the active version has no such table.
    pub tables: Vec<Option<SourceTable>>,
}
record!(SourcePage {
    cluster,
    index,
    version,
    status,
    changes,
    partial_entry,
    next,
    is_current,
    tables
});

impl SourcePage {
    pub(crate) fn is_gap(&self) -> bool {
        self.status == PageStatus::Gap
    }

    /// Removes the numbers of commands, which a reader below level 5 cannot decode.
    pub fn omit_commands(&mut self) {
        self.changes.iter_mut().for_each(|change| change.command = 0);
    }

    /// Removes the fields of rows that a reader below level 4 cannot decode.
    pub fn omit_extensions(&mut self) {
        let changed = self
            .changes
            .iter_mut()
            .flat_map(|it| it.before.iter_mut().chain(&mut it.after));
        let scanned = self.tables.iter_mut().flatten().flat_map(|table| &mut table.rows);
        for row in changed.chain(scanned.map(|(_, row)| row)) {
            (row.later, row.has_expired) = (None, None);
        }
    }
}

/// Whether a page continues at the requested position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageStatus {
    Continuous,
    /// Changes after the requested position are no longer available, or do not fit in a log entry. The page has no
    /// changes or rows, and [`SourcePage::next`] is the journal's end.
    Gap,
    /// The requesting cluster is not a reader of the journal. The page has no changes or rows.
    UnknownReader,
}
numbered!(PageStatus {
    Continuous = 1,
    Gap = 2,
    UnknownReader = 3,
});

/// A table of the source cluster, as of [`SourcePage::index`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceTable {
    /// The index after which the source has tracked this table. If it differs from that in an earlier page, the name
    /// refers to other rows, for example after a table migration, and the reader must scan the table again.
    pub since: Index,
    /// The shape in which rows are sent.
    pub shape: Shape,
    /// The digest of all stored rows, including expired ones. `None` until its backfill is complete.
    pub digest: Option<RowsDigest>,
    /// The digest at [`JournalPosition::Switch`]. Set only if the page starts there, and the digest is known.
    pub digest_at_switch: Option<RowsDigest>,
    /// The scanned rows, in key order.
    pub rows: Vec<(Bytes, SourceRow)>,
    /// Whether a requested scan has reached the end of the table.
    pub is_scanned: bool,
}
record!(SourceTable {
    since,
    shape,
    digest,
    digest_at_switch,
    rows,
    is_scanned
});

/// A row of the source cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceRow {
    /// The row in the [requested shape](RequestedTable::shape_max), or in its stored shape if the conversion failed.
    pub image: RowImage,
    /// The hash of the row as the source stores it, which is its contribution to [`SourceTable::digest`].
    pub hash: u128,
    /// Set if the source's active version reads the row in a later shape than that of `image`.
    pub later: Option<LaterValues>,
    /// For the last state of a deleted row that had an expiry time, whether that time had passed. Unknown below level 4.
    pub has_expired: Option<bool>,
}

impl SourceRow {
    /// Returns the shape in which the source's active version reads the row.
    pub(crate) fn active_shape(&self) -> Shape {
        self.later.as_ref().map_or(self.image.shape, |later| later.shape)
    }
}

/// Precedes the fields that later levels have added to rows and changes. No shape or table position has this number, so
/// values without those fields keep the encoding of level 3.
const EXTENSION: u64 = 1 << 16;

impl Codec for SourceRow {
    fn encode(&self, out: &mut Vec<u8>) {
        if self.later.is_some() || self.has_expired.is_some() {
            put_varint(EXTENSION, out);
            self.later.encode(out);
            self.has_expired.encode(out);
        }
        self.image.encode(out);
        self.hash.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let (mut later, mut has_expired) = (None, None);
        if reader.clone().varint()? == EXTENSION {
            reader.varint()?;
            (later, has_expired) = Codec::decode(reader)?;
        }
        let (image, hash) = Codec::decode(reader)?;
        Ok(SourceRow {
            image,
            hash,
            later,
            has_expired,
        })
    }
}

/// The values that a row loses in the conversion to the reader's shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LaterValues {
    /// The shape in which the source's active version reads the row.
    pub(crate) shape: Shape,
    pub(crate) items: Vec<Item>,
}
record!(LaterValues { shape, items });

/// A change to a row of the source cluster, or to its expiry time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceChange {
    /// The source entry. All changes of one entry must become visible together.
    pub index: Index,
    /// A number that the changes of one command share within the entry. It is zero if the source has recorded only the
    /// entry's net changes.
    pub command: u64,
    /// The table's position in the request.
    pub table: u64,
    pub key: Bytes,
    /// The row before the change, if it existed. Set only for a reader that has handed over to the source.
    pub before: Option<SourceRow>,
    /// The row after the change, or `None` if it was deleted.
    pub after: Option<SourceRow>,
}

impl Codec for SourceChange {
    fn encode(&self, out: &mut Vec<u8>) {
        self.index.encode(out);
        if self.command > 0 || self.table == EXTENSION {
            put_varint(EXTENSION, out);
            self.command.encode(out);
        }
        self.table.encode(out);
        self.key.encode(out);
        self.before.encode(out);
        self.after.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let index = Codec::decode(reader)?;
        let (command, table): (u64, u64) = match reader.varint()? {
            EXTENSION => Codec::decode(reader)?,
            table => (0, table),
        };
        Ok(SourceChange {
            index,
            command,
            table,
            key: Codec::decode(reader)?,
            before: Codec::decode(reader)?,
            after: Codec::decode(reader)?,
        })
    }
}
