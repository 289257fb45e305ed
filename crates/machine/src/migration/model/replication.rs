//! The state of a verified migration, which reads the source's journal, and the entries that advance it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::journal::{JournalCursor, PageRequest, RowsDigest, SourcePage};
use super::mapping::Mapping;
use crate::log::codec::{Codec, Error, Reader};
use crate::{ChangeId, ClusterId, Index, MigrationTable, PlanMigration, Shape, TableId, Version, record, variants};

/// The options of a verified migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicationOptions {
    /// Whether source rows may replace rows that this cluster wrote or changed, and may be sent to a command again in
    /// another shape.
    pub overwrite: bool,
    /// Whether the operator has confirmed that a restored or recovered source replaces the source of earlier runs.
    pub accept_restored_source: bool,
    /// The source's [history](crate::HistoryId) when the migration was planned.
    pub source_history: u64,
    /// The number of tables that are scanned at the same time. Zero means one.
    pub concurrency: u64,
    /// The maximum number of rows in a page. If it is zero, the leader chooses the size.
    pub page_size: u64,
    /// For a reverse migration, whether the preceding migration left no source rows behind. Every local row that the
    /// source lacks can then be deleted during a resynchronization.
    pub mirrors_source: bool,
    /// The source's version for which the mapping was built, if it is known.
    pub source_version: Option<Version>,
    /// The shape of each table in `source_version`.
    pub source_shapes: BTreeMap<String, Shape>,
    /// This cluster's version for which the mapping was built. The default is the active version.
    pub local_version: Option<Version>,
}
record!(ReplicationOptions {
    overwrite,
    accept_restored_source,
    source_history,
    concurrency,
    page_size,
    mirrors_source,
    source_version,
    source_shapes,
    local_version
});

/// The state that a verified migration has in addition to its [`crate::Migration`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Replication {
    pub options: ReplicationOptions,
    pub mapping: Mapping,
    /// The position in the source's journal, or `None` before the first page.
    pub cursor: Option<JournalCursor>,
    /// The state of each source table, in the plan's order.
    pub sources: Vec<SourceState>,
    /// The state of each local table that receives rows, by name.
    pub targets: BTreeMap<String, TargetState>,
    pub verdict: ReplicationVerdict,
    /// The number of times that the migration has started to scan the source again.
    pub resynchronizations: u64,
    /// The key of the migration's [`Origin`] in the catalog.
    pub origin: ChangeId,
    /// The last source entry that has been applied. A page that was blocked is read again from its start.
    pub applied: Index,
    /// The source entry whose changes are incomplete, and the number of chunks in which they are staged.
    pub staged: Option<(Index, u64)>,
    /// The rows that an operator has chosen to skip when they are retried, by table position and key.
    pub skips: BTreeSet<(u64, Bytes)>,
    /// The source's and this cluster's active version at the last page.
    pub versions: Option<(Version, Version)>,
    /// The source index that this cluster's rows correspond to, if each [`SourceState::digest`] is known for it.
    pub consistent_at: Option<Index>,
    /// The local entry that applied the last page.
    pub last_page: Index,
    /// Whether rows may be waiting to be mapped again, or to be checked against a unique index.
    pub has_queue: bool,
    /// Whether the current difference has already caused a resynchronization.
    pub has_retried: bool,
    /// Whether the operator has confirmed that the next page may come from another history of the source.
    pub accepts_history: bool,
    /// The row that blocked the last page, by table position and key.
    pub last_stuck: Option<(u64, Bytes)>,
}
record!(Replication {
    options,
    mapping,
    cursor,
    sources,
    targets,
    verdict,
    resynchronizations,
    origin,
    applied,
    staged,
    skips,
    versions,
    consistent_at,
    last_page,
    has_queue,
    has_retried,
    accepts_history,
    last_stuck
});

impl Replication {
    /// Returns whether a source table has not been scanned completely.
    #[must_use]
    pub fn is_scanning(&self) -> bool {
        self.sources.iter().any(|source| source.scan.is_some())
    }

    /// Asserts the invariants that hold whenever the state is stored:
    ///
    /// - The rows correspond to a source index only if no scan or queued work remains, and all digests are known.
    /// - A verdict or such an index requires a position in the source's journal.
    pub(crate) fn debug_check(&self) {
        if self.consistent_at.is_some() {
            debug_assert!(
                !self.is_scanning() && !self.has_queue,
                "a consistent copy has no pending work"
            );
            debug_assert!(
                self.sources.iter().all(|source| source.digest.is_some()),
                "a consistent copy has every source digest"
            );
        }
        debug_assert!(
            self.cursor.is_some() || (self.consistent_at.is_none() && self.verdict == ReplicationVerdict::Pending),
            "a comparison requires a position in the journal"
        );
    }

    /// Starts to scan all tables again, from the current end of the source's journal.
    pub(crate) fn restart(&mut self, is_reverse: bool) {
        self.sources.iter_mut().for_each(|source| source.restart(is_reverse));
        self.targets.values_mut().for_each(TargetState::restart);
        (self.cursor, self.consistent_at) = (None, None);
        self.verdict = ReplicationVerdict::Pending;
        self.resynchronizations += 1;
    }
}

/// The source table of a command, followed by the table of each lookup. A table has no shape if the source has never had
/// it.
pub type SentShapes = Vec<(String, Option<Shape>)>;

/// The state of one source table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SourceState {
    /// The digest of the source rows that this cluster has processed, including filtered and skipped ones.
    pub consumed: RowsDigest,
    /// The number of current source rows for which the mapping produces nothing. A reverse migration counts only the
    /// rows that it has read, so this and `skipped` are lower bounds there.
    pub filtered: u64,
    /// The number of current source rows that an operator has skipped.
    pub skipped: u64,
    /// The number of changes for which a reverse migration could not find the local rows that corresponded to the
    /// previous source row. Such rows may remain with outdated contents.
    pub untraced: u64,
    /// The number of current source rows whose outputs the reverse mapping does not lead back to the row.
    pub irreversible: u64,
    /// The key of the row that was last found to be irreversible. The row may have been fixed since.
    pub irreversible_key: Bytes,
    /// The number of rows and changes that a program, a move or a shape conversion has transformed.
    pub transformed: u64,
    /// The number of times that a failed row has been retried.
    pub retried: u64,
    /// The table's position in [`Origin::spaces`].
    pub space: u64,
    /// The last key that the scan has processed, which is empty at its start. `None` if the scan is complete.
    pub scan: Option<Bytes>,
    /// The table's [`super::journal::SourceTable::since`] in the last page, or `None` if the source lacked the table.
    pub since: Option<Index>,
    /// The source's digest of the table in the last page.
    pub digest: Option<RowsDigest>,
    /// The shape in which the source last sent the table or, before the first page, was expected to send it.
    pub shape: Option<Shape>,
    /// The shapes in which the table's command has received documents. Empty if the table has no command.
    pub sent_shapes: SentShapes,
    /// A hash of the programs that decide which rows are copied.
    pub selection: u64,
    /// Whether an earlier migration copied rows with another `selection`, and this one has not mapped them all yet.
    pub has_new_selection: bool,
    /// In a reverse migration, the number of current source rows whose part of a local row another source row has
    /// overwritten.
    pub overwritten: u64,
    /// The key of the row that was last overwritten or, in a forward migration, last found to have outputs that would
    /// overwrite each other in a revert. The row may have been fixed since. Empty below level 5.
    pub overlap_key: Bytes,
}

/// Added to the byte of [`SourceState::has_new_selection`] if the fields of level 5 follow.
const HAS_OVERLAP: u8 = 2;

impl Codec for SourceState {
    fn encode(&self, out: &mut Vec<u8>) {
        self.consumed.encode(out);
        self.filtered.encode(out);
        self.skipped.encode(out);
        self.untraced.encode(out);
        self.irreversible.encode(out);
        self.irreversible_key.encode(out);
        self.transformed.encode(out);
        self.retried.encode(out);
        self.space.encode(out);
        self.scan.encode(out);
        self.since.encode(out);
        self.digest.encode(out);
        self.shape.encode(out);
        self.sent_shapes.encode(out);
        self.selection.encode(out);
        let has_overlap = self.overwritten > 0 || !self.overlap_key.is_empty();
        out.push(u8::from(self.has_new_selection) | if has_overlap { HAS_OVERLAP } else { 0 });
        if has_overlap {
            self.overwritten.encode(out);
            self.overlap_key.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut state = SourceState {
            consumed: Codec::decode(reader)?,
            filtered: Codec::decode(reader)?,
            skipped: Codec::decode(reader)?,
            untraced: Codec::decode(reader)?,
            irreversible: Codec::decode(reader)?,
            irreversible_key: Codec::decode(reader)?,
            transformed: Codec::decode(reader)?,
            retried: Codec::decode(reader)?,
            space: Codec::decode(reader)?,
            scan: Codec::decode(reader)?,
            since: Codec::decode(reader)?,
            digest: Codec::decode(reader)?,
            shape: Codec::decode(reader)?,
            sent_shapes: Codec::decode(reader)?,
            selection: Codec::decode(reader)?,
            ..SourceState::default()
        };
        let flags = reader.byte()?;
        if flags > HAS_OVERLAP + 1 {
            return Err(reader.invalid("a source table has unknown flags"));
        }
        state.has_new_selection = flags & 1 != 0;
        if flags & HAS_OVERLAP != 0 {
            (state.overwritten, state.overlap_key) = Codec::decode(reader)?;
        }
        Ok(state)
    }
}

impl SourceState {
    /// Restarts the table's scan. A reverse migration has no records to merge the scan with, so it resets its counts.
    pub(crate) fn restart(&mut self, is_reverse: bool) {
        self.scan = Some(Bytes::new());
        if is_reverse {
            (self.consumed, self.filtered, self.skipped) = (RowsDigest::default(), 0, 0);
        }
    }
}

/// The state of one local table that receives rows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TargetState {
    /// The digest of the rows that the mapping has produced.
    pub produced: RowsDigest,
    /// The digest of the rows that exist only in this cluster, and that the migration leaves alone.
    pub target_only: RowsDigest,
    /// The table's position in [`Origin::spaces`].
    pub space: u64,
    /// The id that the table's name referred to at the last page, if any.
    pub table: Option<TableId>,
    /// The last key that `target_only` covers, which is empty at the start of the audit. `None` if it covers all keys.
    pub audit: Option<Bytes>,
}
record!(TargetState {
    produced,
    target_only,
    space,
    table,
    audit
});

impl TargetState {
    /// Starts to audit the table again.
    pub(crate) fn restart(&mut self) {
        (self.target_only, self.audit) = (RowsDigest::default(), Some(Bytes::new()));
    }
}

/// Returns whether a scan or an audit with this cursor has passed `key`.
pub(crate) fn has_passed(cursor: Option<&Bytes>, key: &[u8]) -> bool {
    cursor.is_none_or(|last| key <= &last[..])
}

/// A source from which rows of an application have been migrated. It outlives its migrations, so that a later one can
/// distinguish copied rows from local ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub application: String,
    /// The source's id in the latest migration.
    pub cluster: ClusterId,
    /// The source's [history](crate::HistoryId) in the latest migration.
    pub history: u64,
    /// The source's HTTP addresses in the latest migration.
    pub addresses: Vec<String>,
    /// Whether it belongs to reverse migrations, which store pending work but no provenance.
    pub is_reverse: bool,
    /// The key spaces of its records. Records refer to a space by its position, so none is ever removed.
    pub spaces: Vec<OriginSpace>,
}
record!(Origin {
    application,
    cluster,
    history,
    addresses,
    is_reverse,
    spaces
});

impl Origin {
    /// Returns the spaces of the source tables that migrations have read, including tables that are now empty.
    pub fn copied_tables(&self) -> impl Iterator<Item = &OriginSpace> {
        let is_source = |space: &&OriginSpace| !space.targets.is_empty() || !space.command.is_empty();
        self.spaces.iter().filter(is_source)
    }

    /// Returns the name of the local table that has this space.
    pub(crate) fn table_of(&self, space: u64) -> &str {
        let space = usize::try_from(space).ok().and_then(|space| self.spaces.get(space));
        space.map_or("", |space| &space.to)
    }
}

/// The provenance of the rows of one source table in a plan, and of one local table.
///
/// A local table uses the space that has its name as both `from` and `to`. If a row keeps its table and key, one record
/// therefore describes both the source row and the local row.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OriginSpace {
    /// See [`MigrationTable::from`].
    pub from: String,
    /// See [`MigrationTable::to`].
    pub to: String,
    /// See [`MigrationTable::command`].
    pub command: String,
    /// The local tables that the source rows have ever been mapped to.
    pub targets: BTreeSet<String>,
    /// See [`SourceState::consumed`].
    pub consumed: RowsDigest,
    /// See [`SourceState::filtered`].
    pub filtered: u64,
    /// See [`SourceState::skipped`].
    pub skipped: u64,
    /// See [`SourceState::irreversible`].
    pub irreversible: u64,
    /// See [`SourceState::sent_shapes`].
    pub sent_shapes: SentShapes,
    /// The [`SourceState::selection`] of the last migration that mapped all rows.
    pub selection: u64,
    /// See [`TargetState::produced`].
    pub produced: RowsDigest,
}
record!(OriginSpace {
    from,
    to,
    command,
    targets,
    consumed,
    filtered,
    skipped,
    irreversible,
    sent_shapes,
    selection,
    produced
});

impl OriginSpace {
    /// Returns whether the space describes the source rows of `table`.
    #[must_use]
    pub fn is_for(&self, table: &MigrationTable) -> bool {
        (&self.from, &self.to, &self.command) == (&table.from, &table.to, &table.command)
    }
}

/// The result of the latest comparison of digests.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ReplicationVerdict {
    /// No comparison has been possible since the last scan began.
    #[default]
    Pending,
    /// All tables matched as of this source index.
    Equal { index: Index },
    /// The listed tables differed as of this source index.
    Different { index: Index, tables: Vec<String> },
}
variants!(ReplicationVerdict {
    1 Pending {},
    2 Equal { index },
    3 Different { index, tables },
});

/// An entry that plans or advances a verified migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Replicate {
    /// Plans the migration. If [`PlanMigration::since`] is set, it is a reverse migration.
    Plan {
        plan: PlanMigration,
        options: ReplicationOptions,
        mapping: Mapping,
    },
    /// Applies the source's response to `request`. The entry is refused unless that is still the migration's next
    /// request.
    Page {
        change: ChangeId,
        request: PageRequest,
        page: SourcePage,
    },
    /// Scans the source again, to repair a difference.
    Resynchronize {
        change: ChangeId,
        /// Whether to enable [`ReplicationOptions::overwrite`].
        overwrite: bool,
        /// Whether to continue although the source has been recovered since the migration began.
        accept_restored_source: bool,
    },
}
variants!(Replicate {
    1 Plan { plan, options, mapping },
    2 Page { change, request, page },
    3 Resynchronize { change, overwrite, accept_restored_source },
});
