//! The rows of the origin table: the provenance of migrated rows, and the work that a migration has deferred.
//!
//! A key consists of the origin's id, a [`Kind`], a space (see `OriginSpace`) and a suffix.

use bytes::Bytes;

use crate::log::codec::{Codec, put_bytes, put_varint};
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::Patch;
use crate::state::system::{ORIGIN_TABLE, decode};
use crate::tables::model::indexes::bounds::prefix_range;
use crate::{ChangeId, Index, StateError, StateRead, TableId, limits, record, variants};

/// A source row or a local row, identified by its space and its key.
pub(super) type RowId = (u64, Bytes);

/// The kinds of rows in the origin table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A [`Record`]. The suffix is the row's key.
    Record = 0,
    /// A source row that looks up a row of this space. See [`Ledger::dependency_key`].
    Dependent = 1,
    /// A changed row whose dependents must be queued. The value is the last dependent that has been queued.
    Fanout = 2,
    /// A source row that must be mapped again.
    Remap = 3,
    /// A value in a unique index that several rows may have. The suffix is the index's id and the value.
    Unique = 4,
    /// A chunk of the changes of an incomplete source entry. The suffix is the chunk's number.
    Staged = 5,
    /// The local rows of a source row that a reverse migration's scan has not reached. The suffix is the source row's key.
    Unscanned = 6,
    /// A local row, or a part of one, that belongs to such a source row. The suffix is its key and its slot. The value says
    /// whether the source row's key is known.
    Unclaimed = 7,
    /// The progress of creating the two previous kinds. It has no suffix.
    Listing = 8,
}

/// The provenance of the source row and of the local row that have the same [`RowId`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Record {
    pub(super) source: Option<SourceRecord>,
    pub(super) target: Option<TargetRecord>,
}
record!(Record { source, target });

/// The result of mapping a source row.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct SourceRecord {
    /// The row's contribution to the source's digest.
    pub(super) hash: u128,
    pub(super) status: Status,
    pub(super) outputs: Vec<Output>,
    /// The row itself, if its table is looked up or looks up other rows.
    pub(super) image: Option<RowImage>,
    /// The rows that were looked up, each with its hash at that time, or `None` if it did not exist.
    pub(super) lookups: Vec<(RowId, Option<u128>)>,
    /// The hash of the documents that were last sent to the application as a command.
    pub(super) sent: Option<u128>,
}
record!(SourceRecord {
    hash,
    status,
    outputs,
    image,
    lookups,
    sent
});

/// The state of a source row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Status {
    /// The row is queued, because the tables that it looks up are incomplete.
    #[default]
    Pending,
    Copied,
    Filtered,
    /// An operator skipped the row. It is retried when it changes, or when the rules no longer have this hash.
    Skipped {
        rules: u64,
    },
    /// The row was filtered or skipped by the reverse migration that follows the switch at this index.
    LeftOut {
        switch: Option<Index>,
        is_skipped: bool,
    },
    /// The row is copied, but the reverse mapping does not lead back to it.
    Irreversible,
    /// Another source row has overwritten this row's part of a local row, in the reverse migration that follows the
    /// switch at this index.
    Overwritten {
        switch: Option<Index>,
    },
}
variants!(Status {
    1 Pending {},
    2 Copied {},
    3 Filtered {},
    4 Skipped { rules },
    5 LeftOut { switch, is_skipped },
    6 Irreversible {},
    7 Overwritten { switch },
});

/// A local row, or a part of one, that a source row maps to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Output {
    pub(super) row: RowId,
    pub(super) patch: Option<Patch>,
}
record!(Output { row, patch });

impl Output {
    pub(super) fn slot(&self) -> Option<u64> {
        self.patch.as_ref().map(Patch::slot)
    }

    /// Returns whether both outputs are the same part of the same row.
    pub(super) fn replaces(&self, other: &Output) -> bool {
        self.row == other.row && self.slot() == other.slot()
    }
}

/// A local row that a migration has written or adopted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct TargetRecord {
    /// The hash of the row as the migration left it, or `None` if the row has expired since.
    pub(super) hash: Option<u128>,
    pub(super) owners: Vec<Owner>,
    /// See `PatchedRow::lacks_main_part`.
    pub(super) lacks_main_part: bool,
    /// Whether the row had several parts when it expired. Only a scan can restore them. In a reverse migration, whether
    /// the row is a part that has outlived its source row.
    pub(super) has_lost_parts: bool,
}
record!(TargetRecord {
    hash,
    owners,
    lacks_main_part,
    has_lost_parts
});

/// A source row that a local row is derived from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) row: RowId,
    /// The part of the local row that the source row provides, or `None` for the whole row.
    pub(super) slot: Option<u64>,
}
record!(Owner { row, slot });

/// The first byte of a record in the general encoding.
const GENERAL: u8 = 0;
/// The first byte of the record of a row that maps to its own key. One hash follows, or two if they differ.
const IN_PLACE: u8 = 1;

impl Record {
    /// Returns the record of a source row whose only output is the local row with the same id.
    fn in_place(id: &RowId, source_hash: u128, target_hash: u128) -> Record {
        let (row, patch, slot) = (id.clone(), None, None);
        Record {
            target: Some(TargetRecord {
                hash: Some(target_hash),
                owners: vec![Owner { row: row.clone(), slot }],
                ..TargetRecord::default()
            }),
            source: Some(SourceRecord {
                hash: source_hash,
                status: Status::Copied,
                outputs: vec![Output { row, patch }],
                ..SourceRecord::default()
            }),
        }
    }

    /// Returns the two hashes if the record is [in place](Record::in_place).
    fn hashes_in_place(&self, id: &RowId) -> Option<(u128, u128)> {
        let (source, target) = self.source.as_ref().zip(self.target.as_ref())?;
        let is_plain = source.status == Status::Copied
            && source.image.is_none()
            && source.lookups.is_empty()
            && source.sent.is_none()
            && !target.lacks_main_part
            && matches!(&source.outputs[..], [Output { row, patch: None }] if row == id)
            && matches!(&target.owners[..], [Owner { row, slot: None }] if row == id);
        is_plain.then_some((source.hash, target.hash?))
    }

    /// Encodes the record. Returns `None` if it is empty, and so must not be stored.
    pub(super) fn pack(&self, id: &RowId) -> Option<Bytes> {
        match self.hashes_in_place(id) {
            Some((source, target)) => Some(Record::pack_in_place(source, target)),
            None if self.source.is_none() && self.target.is_none() => None,
            None => {
                let mut out = vec![GENERAL];
                self.encode(&mut out);
                Some(out.into())
            }
        }
    }

    /// Encodes a record that is [in place](Record::in_place).
    pub(super) fn pack_in_place(source_hash: u128, target_hash: u128) -> Bytes {
        let mut out = Vec::with_capacity(1 + size_of::<u128>());
        out.push(IN_PLACE);
        source_hash.encode(&mut out);
        if target_hash != source_hash {
            target_hash.encode(&mut out);
        }
        out.into()
    }

    /// Decodes the result of [`Record::pack`].
    pub(super) fn unpack(id: &RowId, stored: Option<&[u8]>) -> Result<Record, StateError> {
        match stored {
            None => Ok(Record::default()),
            Some([IN_PLACE, hash @ ..]) if hash.len() == size_of::<u128>() => {
                decode(&id.1, hash).map(|hash| Record::in_place(id, hash, hash))
            }
            Some([IN_PLACE, hashes @ ..]) => {
                decode(&id.1, hashes).map(|(source, target)| Record::in_place(id, source, target))
            }
            Some(stored) => decode(&id.1, stored.get(1..).unwrap_or_default()),
        }
    }
}

/// Rows that follow each other in a table.
#[derive(Debug, Default)]
pub(super) struct Listed {
    /// The keys, without the prefix of the scan, and the values.
    pub(super) rows: Vec<(Bytes, Bytes)>,
    /// Whether a limit ended the list before the end of the range.
    pub(super) is_truncated: bool,
}

impl Listed {
    /// Lists up to `limit` rows under `prefix` whose remaining keys are greater than `after`, and at most `until`.
    pub(super) fn scan(
        state: &dyn StateRead,
        table: TableId,
        prefix: &[u8],
        (after, until): (&[u8], Option<&[u8]>),
        limit: usize,
    ) -> Result<Listed, StateError> {
        // No key is empty, so an empty `after` starts at the first row.
        let start = [prefix, after, &[0]].concat();
        let end = match until {
            Some(until) => Some([prefix, until, &[0]].concat()),
            None => (!prefix.is_empty()).then(|| prefix_range(prefix.to_vec()).end),
        };
        let (mut listed, mut bytes) = (Listed::default(), 0);
        state.scan(table, &start, end.as_deref(), false, &mut |key, row| {
            listed.is_truncated = listed.rows.len() >= limit.max(1) || bytes >= limits::SCAN_BYTES_MAX;
            if !listed.is_truncated {
                bytes += key.len() + row.document.len();
                let key = Bytes::copy_from_slice(key.get(prefix.len()..).unwrap_or_default());
                listed.rows.push((key, row.document.clone()));
            }
            !listed.is_truncated
        })?;
        Ok(listed)
    }

    /// Returns the last key, if more rows follow it.
    pub(super) fn cut_at(&self) -> Option<&Bytes> {
        self.rows.last().filter(|_| self.is_truncated).map(|(key, _)| key)
    }
}

/// The rows of one origin.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ledger(pub(super) ChangeId);

impl Ledger {
    /// Returns the prefix of all of the origin's keys.
    pub(super) fn prefix(self) -> Vec<u8> {
        self.0.to_bytes()
    }

    pub(super) fn key(self, kind: Kind, space: u64, suffix: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(size_of::<u64>() + suffix.len());
        self.0.encode(&mut key);
        key.push(kind as u8);
        put_varint(space, &mut key);
        key.extend_from_slice(suffix);
        key
    }

    /// Returns the stored form of a record.
    pub(super) fn get(self, state: &dyn StateRead, id: &RowId) -> Result<Option<Bytes>, StateError> {
        let row = state.get(ORIGIN_TABLE, &self.key(Kind::Record, id.0, &id.1))?;
        Ok(row.map(|row| row.document))
    }

    pub(super) fn load(self, state: &dyn StateRead, id: &RowId) -> Result<Record, StateError> {
        Record::unpack(id, self.get(state, id)?.as_deref())
    }

    /// Lists rows of one kind in a space. See [`Listed::scan`].
    pub(super) fn list(
        self,
        state: &dyn StateRead,
        (kind, space): (Kind, u64),
        range: (&[u8], Option<&[u8]>),
        limit: usize,
    ) -> Result<Listed, StateError> {
        Listed::scan(state, ORIGIN_TABLE, &self.key(kind, space, &[]), range, limit)
    }

    /// Returns the key that records that `dependent` looks up `row`.
    pub(super) fn dependency_key(self, row: &RowId, dependent: &RowId) -> Vec<u8> {
        let mut key = self.dependents_prefix(row);
        dependent.encode(&mut key);
        key
    }

    /// Lists the rows that look up `row`. Each key is an encoded [`RowId`].
    pub(super) fn dependents(
        self,
        state: &dyn StateRead,
        row: &RowId,
        after: &[u8],
        limit: usize,
    ) -> Result<Listed, StateError> {
        Listed::scan(state, ORIGIN_TABLE, &self.dependents_prefix(row), (after, None), limit)
    }

    fn dependents_prefix(self, row: &RowId) -> Vec<u8> {
        let mut key = self.key(Kind::Dependent, row.0, &[]);
        put_bytes(&row.1, &mut key);
        key
    }
}
