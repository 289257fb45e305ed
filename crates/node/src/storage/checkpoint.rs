//! Checkpoints. The tables, the state machine's internal rows and the membership become durable atomically, after the
//! streams are synced.

use std::sync::Arc;

use bytes::Bytes;
use machine::log::codec::{Codec, Error, Reader};
use machine::{
    CheckpointMeta, EventView, GroupId, Index, NODE_TABLE, Row, RowSums, SYSTEM_TABLE, Shape, StateDigest, StateError,
    StateRead, StateTxn, TableId, Term,
};
use parking_lot::RwLock;
use store::log::Record;
use store::state::{Backend, Checkpoint, State, View, Written};
use store::streams::{Listing, Removal, StreamReader, Streams, SyncJob};
use tracing::warn;

use super::error::StorageError;
use super::snapshots::StorageProblem;
use crate::state::pending_digest::PendingDigest;
use crate::state::shared_state::SharedState;
use crate::storage::FILE_SNAPSHOT_LEVEL;

/// Key of the membership row. Node-local rows are not part of the state machine or of any digest.
const MEMBERS_KEY: &[u8] = b"members";
/// Key of the checksum of the state machine's internal rows, which the digest does not cover.
const SUMS_KEY: &[u8] = b"sums";

/// The log record of the entry that last set the membership.
#[derive(Debug, Clone)]
pub struct MembersRow(pub Record);

impl MembersRow {
    /// Encodes the row for storage and transmission.
    pub fn to_bytes(&self) -> Vec<u8> {
        let record = &self.0;
        let mut document = Vec::new();
        record.index.encode(&mut document);
        record.term.encode(&mut document);
        record.kind.encode(&mut document);
        record.payload.encode(&mut document);
        document
    }

    /// Decodes a row that [`MembersRow::to_bytes`] encoded.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn from_bytes(bytes: &[u8]) -> Result<MembersRow, Error> {
        let mut reader = Reader::new(bytes);
        Ok(MembersRow(Record {
            index: Codec::decode(&mut reader)?,
            term: Codec::decode(&mut reader)?,
            kind: Codec::decode(&mut reader)?,
            group: GroupId::FIRST,
            payload: Bytes::copy_from_slice(reader.bytes()?),
        }))
    }
}

/// Loads the membership as of the last checkpoint.
///
/// # Errors
/// Fails on an I/O error, or if the row cannot be decoded.
pub fn load_members(state: &dyn StateRead) -> Result<Option<MembersRow>, StateError> {
    let Some(row) = state.get(NODE_TABLE, MEMBERS_KEY)? else {
        return Ok(None);
    };
    let unreadable = |error: Error| StateError::Damaged(format!("cannot decode the membership row: {error}"));
    MembersRow::from_bytes(&row.document).map(Some).map_err(unreadable)
}

/// Loads the checksum of the state machine's internal rows as of the last checkpoint, without the row of the digest.
///
/// # Errors
/// Fails on an I/O error.
pub fn load_sums(state: &dyn StateRead) -> Result<RowSums, StateError> {
    let mut sums = RowSums::default();
    match stored_sum(state)? {
        Some(system) => sums.system = system,
        // Older binaries did not store the checksum, so compute it.
        None => state.scan(SYSTEM_TABLE, &[], None, false, &mut |key, row| {
            sums.add(SYSTEM_TABLE, key, row);
            true
        })?,
    }
    if let Some(position) = state.get(SYSTEM_TABLE, CheckpointMeta::KEY)? {
        sums.remove(SYSTEM_TABLE, CheckpointMeta::KEY, &position);
    }
    Ok(sums)
}

/// Returns the stored checksum of the state machine's internal rows.
pub fn stored_sum(rows: &dyn StateRead) -> Result<Option<u128>, StateError> {
    let row = rows.get(NODE_TABLE, SUMS_KEY)?;
    row.map(|row| u128::from_bytes(&row.document))
        .transpose()
        .map_err(|error| StateError::Damaged(format!("cannot decode the checksum row: {error}")))
}

/// Returns the node-local rows to write together with the rows of a snapshot.
pub fn node_rows(members: &[u8], sums: &RowSums) -> Vec<(TableId, Bytes, Option<Row>)> {
    let row = |document: Vec<u8>| {
        Some(Row {
            shape: Shape(0),
            document: document.into(),
        })
    };
    let mut rows = vec![(NODE_TABLE, Bytes::from_static(SUMS_KEY), row(sums.system.to_bytes()))];
    if !members.is_empty() {
        rows.push((NODE_TABLE, Bytes::from_static(MEMBERS_KEY), row(members.to_vec())));
    }
    rows
}

/// Reads every row and verifies the digest and the internal checksum.
///
/// # Errors
/// See [`StorageProblem`].
pub fn check_rows(view: &dyn View) -> Result<(Option<CheckpointMeta>, RowSums), StorageProblem> {
    let meta = CheckpointMeta::of(view)?;
    let mut sums = RowSums::default();
    let add = &mut |table, key: &[u8], row: &Row| {
        sums.add(table, key, row);
        true
    };
    view.rows(add)?;
    let digest = meta.as_ref().map(|meta| meta.digest).unwrap_or_default();
    let applied = meta.as_ref().map(|meta| meta.applied).unwrap_or_default();
    if sums.digested != digest.rows {
        return Err(StorageProblem::Damaged(format!(
            "the state's rows at entry {applied} have checksum {:032x}, expected {:032x}",
            sums.digested, digest.rows
        )));
    }
    check_system(view, &sums)?;
    Ok((meta, sums))
}

/// Reads the state machine's internal rows, and verifies their checksum.
pub fn verify_system(view: &dyn View) -> Result<(), StorageProblem> {
    let mut sums = RowSums::default();
    view.scan(SYSTEM_TABLE, &[], None, false, &mut |key, row| {
        sums.add(SYSTEM_TABLE, key, row);
        true
    })?;
    check_system(view, &sums)
}

/// Compares the checksum of the state machine's internal rows with the stored checksum.
///
/// # Errors
/// See [`StorageProblem`].
pub fn check_system(view: &dyn View, sums: &RowSums) -> Result<(), StorageProblem> {
    match stored_sum(view)? {
        Some(stored) if stored != sums.system => Err(StorageProblem::Damaged(format!(
            "the state machine's internal rows have checksum {:032x}, expected {stored:032x}",
            sums.system
        ))),
        Some(_) | None => Ok(()),
    }
}

/// The data, other than rows, that is needed to create a snapshot from a checkpoint.
pub struct Plan {
    /// Index of the last entry applied before the checkpoint.
    pub index: Index,
    /// Term of that entry.
    pub term: Term,
    /// The digest at that index.
    pub digest: StateDigest,
    /// The encoded membership at that index.
    pub members: Bytes,
    /// The stream segments at that index.
    pub streams: Listing,
    /// Whether there is no other voter, from which this node could be repaired.
    pub is_alone: bool,
}

/// A pending checkpoint write, to be run on a worker thread.
pub struct Job {
    streams: SyncJob,
    state: Checkpoint,
    /// The row of the digest. It bypasses the state, like the rows that depend on it, because the digest is not known yet.
    position: Option<Row>,
    digest: PendingDigest,
    members: Vec<u8>,
    sums: RowSums,
    /// The backend, if the level allows its conversion.
    convertible: Option<Arc<dyn Backend>>,
    plan: Option<Plan>,
}

/// A checkpoint that has become durable.
pub struct Done {
    /// Proof that the state was written.
    pub written: Written,
    /// The snapshot metadata, if it was requested.
    pub plan: Option<Plan>,
}

impl Job {
    /// Writes the checkpoint. Streams are synced first, so that the offsets in the state never exceed the durable
    /// events.
    ///
    /// # Errors
    /// Fails on an I/O error, after which the node must stop.
    pub fn write(mut self) -> Result<Done, StorageError> {
        self.streams.run()?;
        let (digest, mut rows) = (self.digest.resolve()?, Vec::new());
        if let Some(mut position) = self.position {
            CheckpointMeta::set_digest(&mut position, digest)?;
            self.sums.add(SYSTEM_TABLE, CheckpointMeta::KEY, &position);
            rows.push((SYSTEM_TABLE, Bytes::from_static(CheckpointMeta::KEY), Some(position)));
        }
        rows.extend(node_rows(&self.members, &self.sums));
        if let Some(backend) = self.convertible {
            backend.convert()?;
        }
        let written = self.state.write_with(rows)?;
        Ok(Done {
            written,
            plan: self.plan.map(|plan| Plan { digest, ..plan }),
        })
    }
}

/// Freezes the current state for a checkpoint. Returns `None` if a checkpoint is already in progress. If `planned` is
/// the term of the last applied entry, the job includes a [`Plan`] for a snapshot.
///
/// # Errors
/// Fails on an I/O error, after which the node must stop.
pub fn begin(
    shared: &Arc<RwLock<SharedState>>,
    streams: &mut Streams,
    members: Option<&MembersRow>,
    sums: &mut RowSums,
    planned: Option<Term>,
) -> Result<Option<Job>, StorageError> {
    let mut shared = shared.write();
    let SharedState { machine, state } = &mut *shared;
    if state.is_freezing() {
        return Ok(None);
    }
    let mut rows = Rows {
        state,
        sums,
        failed: None,
        position: None,
    };
    machine.save(&mut rows);
    let position = rows.position;
    if let Some(error) = rows.failed {
        return Err(error.into());
    }
    let members = members.map(MembersRow::to_bytes).unwrap_or_default();
    let digest = PendingDigest::new(machine.digest(), state.correction());
    let convertible = (machine.catalog().cluster.level >= FILE_SNAPSHOT_LEVEL).then(|| state.backend());
    let plan = planned.map(|term| Plan {
        index: machine.applied(),
        term,
        // The job fills in the digest.
        digest: StateDigest::default(),
        members: members.clone().into(),
        is_alone: machine.catalog().voters.len() <= 1,
        streams: streams.listing(),
    });
    Ok(state.freeze().map(|state| Job {
        streams: streams.begin_sync(),
        state,
        position,
        digest,
        members,
        sums: *sums,
        convertible,
        plan,
    }))
}

/// Deletes stream files that the durable checkpoint no longer needs. A failure is only logged, because the files are
/// also deleted at the next startup.
pub fn remove(removal: Removal) {
    if let Err(error) = removal.run() {
        warn!(%error, "cannot delete the files of trimmed events; they still use disk space");
    }
}

/// Writes the index files of closed segments. A failure is only logged, because the next checkpoint tries again.
pub fn write_indexes(streams: &StreamReader) {
    if let Err(error) = streams.write_indexes() {
        warn!(%error, "cannot write the index of a stream segment; the next startup will read the whole segment");
    }
}

/// A transaction for saving the state machine's internal rows. It maintains their checksum and does not support events.
struct Rows<'a> {
    state: &'a mut State,
    sums: &'a mut RowSums,
    failed: Option<StateError>,
    position: Option<Row>,
}

impl Rows<'_> {
    /// Subtracts the existing row from the checksum before the row is replaced or deleted.
    fn subtract_existing(&mut self, table: TableId, key: &[u8]) {
        match self.state.get(table, key) {
            Ok(Some(before)) => self.sums.remove(table, key, &before),
            Ok(None) => {}
            Err(error) => self.failed = Some(error),
        }
    }
}

impl StateRead for Rows<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.state.scan(table, start, end, reverse, visit)
    }
}

impl StateTxn for Rows<'_> {
    fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        if (table, key) == (SYSTEM_TABLE, CheckpointMeta::KEY) {
            self.position = Some(row);
            return;
        }
        self.subtract_existing(table, key);
        self.sums.add(table, key, &row);
        self.state.put(table, key, row);
    }

    fn delete(&mut self, table: TableId, key: &[u8]) {
        self.subtract_existing(table, key);
        self.state.delete(table, key);
    }

    fn emit(&mut self, _stream: &str, _event: EventView<'_>) {
        debug_assert!(false, "saving the state machine's internal rows must not emit events");
    }
}
