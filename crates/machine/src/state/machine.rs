//! The state machine: all state that the log determines, as of one index.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;

use crate::apply::Effects;
use crate::apply::sessions::Sessions;
use crate::apps::usage::UsageStore;
use crate::log::codec::Codec;
use crate::streams::consumers::{ConsumerStore, Consumers};
use crate::tables::timers::next_due;
use crate::{
    Applications, Catalog, Comparison, Decision, Index, Level, NodeId, Offset, Outcome, Rehearser, Reply, Request, Row,
    Shape, StateDigest, StateError, StateRead, StateTxn, TableId, TimeMs, record,
};

/// The highest level that this binary supports.
pub const LEVEL_MAX: Level = Level(3);
/// The table of the state machine's own rows.
pub const SYSTEM_TABLE: TableId = TableId(0);
/// The table of module chunks.
pub(crate) const MODULE_TABLE: TableId = TableId(1);
/// The staging table for the client state that is transferred in a takeover. It is used until this cluster starts to
/// serve.
pub(crate) const CLIENT_STATE_TABLE: TableId = TableId(4);
/// The table of Kafka producers, groups and compacted partitions.
pub(crate) const KAFKA_TABLE: TableId = TableId(5);
/// The table of the archived versions of all applications.
pub(crate) const ARCHIVE_TABLE: TableId = TableId(15);
/// The table that is reserved for node-local rows. The state machine never reads it.
pub const NODE_TABLE: TableId = TableId(2);
/// The lowest id of an application table.
pub(crate) const TABLE_FIRST: TableId = TableId(16);
/// The key prefix of sessions in the system table. The big-endian session id follows.
pub(crate) const SESSION_PREFIX: &[u8] = b"session/";
/// The key prefix of consumers in the system table. The stream, a slash and the consumer's name follow.
pub(crate) const CONSUMER_PREFIX: &[u8] = b"consumer/";
/// The key prefix of command counts in the system table. The application, command and version follow, separated by
/// slashes.
pub(crate) const USAGE_PREFIX: &[u8] = b"usage/";
/// The key of the row that stores the start offsets of trimmed streams.
const STARTS_KEY: &[u8] = b"starts";
const COMPARISON_KEY: &[u8] = b"comparison";
pub(crate) const CATALOG_KEY: &[u8] = b"catalog";
pub(crate) const POSITION_KEY: &[u8] = b"position";

/// The resources that applying an entry may use.
pub struct World<'a> {
    /// The write transaction on the state.
    pub txn: &'a mut dyn StateTxn,
    /// Runs commands.
    pub applications: &'a mut dyn Applications,
    /// Converts documents between shapes, using instances that are separate from those that run commands.
    pub converter: &'a mut dyn Applications,
    /// Runs upcoming versions for rehearsals, if this node can take part in them.
    pub rehearser: Option<&'a mut dyn Rehearser>,
    /// The highest level that this node supports: [`LEVEL_MAX`], unless it emulates another binary. The node parks at
    /// anything above this level, so that nodes never apply an entry differently.
    pub level_max: Level,
}

/// The result of applying one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// A reply for each request, in order.
    Replies(Vec<Reply>),
    /// The result of a control entry.
    Decision(Decision),
    /// The requests were not applied, because they follow a fence. See [`crate::Service`].
    Void,
}

/// The reason why an entry was not applied. No part of the entry has taken effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stop {
    /// The entry cannot be applied yet, or not by this binary. The node must stay at this entry, keep replicating and
    /// retry.
    Park(String),
    /// The node is broken and must stop. Its in-memory state is invalid.
    Halt(String),
    /// The server failed at this particular entry, and the application is not at fault. This is handled like
    /// [`Stop::Halt`], but the failure is likely to recur.
    Fault(String),
    /// The state has diverged from the log. It is invalid, and must be replaced with another node's state.
    Diverged {
        /// The entry that this node applied although the log skips it.
        entry: Index,
        /// The entry that orders the skip.
        by: Index,
        /// A human-readable reason.
        reason: String,
    },
}

impl Stop {
    /// Runs `work`, and converts a panic into [`Stop::Fault`]. After a panic, any state that `work` modified is
    /// invalid.
    ///
    /// # Errors
    /// Returns the error of `work`, or [`Stop::Fault`] if it panics.
    pub fn catch_panic<T>(work: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(Stop::Fault(panic_message(&*panic))))
    }

    /// Returns the human-readable reason.
    #[must_use]
    pub fn reason(&self) -> &str {
        match self {
            Stop::Park(reason) | Stop::Halt(reason) | Stop::Fault(reason) | Stop::Diverged { reason, .. } => reason,
        }
    }
}

/// Returns the message of a panic.
fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("a panic: {}", text.unwrap_or("no message"))
}

impl From<StateError> for Stop {
    fn from(error: StateError) -> Self {
        Stop::Halt(error.to_string())
    }
}

/// The progress of the state machine: the applied index, the log time, the digest and the end of each stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Position {
    pub(crate) applied: Index,
    pub(crate) time: TimeMs,
    pub(crate) digest: StateDigest,
    pub(crate) streams: BTreeMap<String, Offset>,
}
record!(Position {
    applied,
    time,
    digest,
    streams
});

/// All state that the log determines, as of one index. Tables are stored separately and accessed through [`StateTxn`].
#[derive(Debug, Default)]
pub struct Machine {
    pub(crate) position: Position,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) sessions: Sessions,
    pub(crate) consumers: ConsumerStore,
    pub(crate) usage: UsageStore,
    pub(crate) kafka: crate::kafka::State,
    starts: Arc<BTreeMap<String, Offset>>,
    starts_dirty: bool,
    comparison: Arc<Comparison>,
    comparison_dirty: bool,
    /// The last mark that this node applied, and its own digest just before that mark. This is node-local state, so it
    /// is not saved.
    pub(crate) marked: Option<(Index, StateDigest)>,
    catalog_dirty: bool,
    /// Caches [`Catalog::deadline`], which is checked for every entry.
    pub(crate) deadline: Option<TimeMs>,
    /// Caches [`Catalog::is_rehearsing`], which is checked for every entry.
    pub(crate) rehearsing: bool,
    /// Caches whether [`Catalog::importing_applications`] returns any application, which is checked for every entry.
    pub(crate) has_incoming_migration: bool,
    /// The due time of the next timer.
    pub(crate) timer_next: Option<TimeMs>,
    /// The due time of the timer whose command is running. `None` between commands.
    pub(crate) timer_due: Option<TimeMs>,
    /// The commands that the last control entry ran for timers or Kafka clients.
    pub(crate) commands_run: Vec<(Request, Outcome)>,
    /// The end of the current hour of log time, and the tables whose write in this hour the catalog has already
    /// recorded.
    pub(crate) recently_written: (TimeMs, Vec<TableId>),
    /// The bytes to chain into the digest at the end of the entry. The buffer is reused to avoid an allocation.
    pub(crate) trail: Vec<u8>,
    /// The effects of the running command. It is empty between commands, and is reused to avoid allocations.
    pub(crate) effects: Effects,
}

impl Machine {
    /// Loads the saved state machine, or returns a new one if none was saved.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the rows cannot be decoded.
    pub fn load(rows: &dyn StateRead) -> Result<Machine, StateError> {
        let mut machine = Machine {
            sessions: Sessions::load(rows)?,
            consumers: ConsumerStore::load(rows)?,
            usage: UsageStore::load(rows)?,
            kafka: crate::kafka::State::load(rows)?,
            timer_next: next_due(rows)?,
            ..Machine::default()
        };
        if let Some(position) = system_row(rows, POSITION_KEY)? {
            machine.position = position;
        }
        if let Some(catalog) = system_row(rows, CATALOG_KEY)? {
            machine.catalog = Arc::new(catalog);
            machine.deadline = machine.catalog.deadline();
            machine.rehearsing = machine.catalog.is_rehearsing();
            machine.has_incoming_migration = machine.catalog.importing_applications().next().is_some();
        }
        if let Some(comparison) = system_row(rows, COMPARISON_KEY)? {
            machine.comparison = Arc::new(comparison);
        }
        if let Some(starts) = system_row(rows, STARTS_KEY)? {
            machine.starts = Arc::new(starts);
        }
        Ok(machine)
    }

    /// Writes the machine's own rows, so that they become durable with the tables at the next checkpoint.
    pub fn save(&mut self, txn: &mut dyn StateTxn) {
        if std::mem::take(&mut self.catalog_dirty) {
            put_system(txn, CATALOG_KEY, self.catalog.to_bytes());
        }
        for (id, session) in self.sessions.take_dirty() {
            let key = [SESSION_PREFIX, &id.0.to_be_bytes()].concat();
            match session {
                Some(bytes) => put_system(txn, &key, bytes),
                None => txn.delete(SYSTEM_TABLE, &key),
            }
        }
        if std::mem::take(&mut self.comparison_dirty) {
            put_system(txn, COMPARISON_KEY, self.comparison.to_bytes());
        }
        if std::mem::take(&mut self.starts_dirty) {
            put_system(txn, STARTS_KEY, self.starts.to_bytes());
        }
        let consumers = self.consumers.take_dirty().into_iter();
        for (key, row) in consumers.chain(self.usage.take_dirty()) {
            match row {
                Some(bytes) => put_system(txn, &key, bytes),
                None => txn.delete(SYSTEM_TABLE, &key),
            }
        }
        put_system(txn, POSITION_KEY, self.position.to_bytes());
    }

    /// Returns the last applied index.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.position.applied
    }

    /// Returns the log time of the last applied entry.
    #[must_use]
    pub fn time(&self) -> TimeMs {
        self.position.time
    }

    /// Returns the digest as of the last applied entry.
    #[must_use]
    pub fn digest(&self) -> StateDigest {
        self.position.digest
    }

    /// Returns the end offset of each stream.
    #[must_use]
    pub fn streams(&self) -> &BTreeMap<String, Offset> {
        &self.position.streams
    }

    /// Returns the catalog of applications, changes and nodes.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Returns the first retained offset of each stream that does not start at 0. The same `Arc` is returned until an
    /// offset changes.
    #[must_use]
    pub fn stream_starts(&self) -> &Arc<BTreeMap<String, Offset>> {
        &self.starts
    }

    pub(crate) fn stream_starts_mut(&mut self) -> &mut BTreeMap<String, Offset> {
        self.starts_dirty = true;
        Arc::make_mut(&mut self.starts)
    }

    /// Returns the digests that the nodes have reported for the last mark.
    #[must_use]
    pub fn comparison(&self) -> &Arc<Comparison> {
        &self.comparison
    }

    /// Returns the last mark that this node applied, and its own digest just before that mark.
    #[must_use]
    pub fn marked(&self) -> Option<(Index, StateDigest)> {
        self.marked
    }

    pub(crate) fn comparison_mut(&mut self) -> &mut Comparison {
        self.comparison_dirty = true;
        Arc::make_mut(&mut self.comparison)
    }

    /// Returns the named consumers.
    #[must_use]
    pub fn consumers(&self) -> &Arc<Consumers> {
        self.consumers.shared()
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub fn sessions_open(&self) -> usize {
        self.sessions.count()
    }

    /// Applies a blank Raft entry, which only advances the applied index.
    pub fn apply_blank(&mut self, index: Index) {
        self.position.applied = index;
    }

    /// Applies the Raft membership entry at `index`.
    pub fn apply_members(&mut self, index: Index, voters: BTreeSet<NodeId>, learners: BTreeSet<NodeId>) {
        let catalog = self.catalog_mut();
        catalog.voters = voters;
        catalog.learners = learners;
        let time = self.position.time;
        crate::change::settle_readiness(self.catalog_mut(), index, time);
        crate::members::settle(self.catalog_mut(), (index, time));
        self.position.applied = index;
    }

    /// Creates a state machine from a catalog, an index and a log time, without any other state. It is used to replay a
    /// recording.
    #[must_use]
    pub fn of(catalog: Catalog, applied: Index, time: TimeMs) -> Machine {
        let mut machine = Machine {
            deadline: catalog.deadline(),
            catalog: Arc::new(catalog),
            catalog_dirty: true,
            ..Machine::default()
        };
        machine.position.applied = applied;
        machine.position.time = time;
        machine
    }

    /// Activates a version from the next entry on, without adding an entry to the log. Log indexes are unchanged, and
    /// so are the session ids and random numbers that derive from them.
    ///
    /// This is only for replay, which explores what would have happened, and the caller must provide the code. If the
    /// version can be run although a plan for it would be refused, returns those refusals.
    ///
    /// # Errors
    /// Returns the refusal if the version's results would be meaningless.
    pub fn force_version(
        &mut self,
        manifest: crate::Manifest,
        contract: crate::Contract,
        code: crate::Code,
    ) -> Result<Vec<Decision>, Decision> {
        let index = self.position.applied;
        // Modify a copy, so that a refusal leaves the catalog unchanged.
        let mut catalog = Catalog::clone(&self.catalog);
        let refusals = crate::change::force(&mut catalog, index, manifest, contract, code)?;
        *self.catalog_mut() = catalog;
        self.deadline = self.catalog.deadline();
        Ok(refusals)
    }

    pub(crate) fn catalog_mut(&mut self) -> &mut Catalog {
        self.catalog_dirty = true;
        Arc::make_mut(&mut self.catalog)
    }

    /// Returns the bytes of a fully uploaded module.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn module_bytes(rows: &dyn StateRead, module: crate::Digest) -> Result<Vec<u8>, StateError> {
        let mut bytes = Vec::new();
        let mut end = module.0.to_vec();
        end.extend_from_slice(&[0xff; 9]);
        rows.scan(MODULE_TABLE, &module.0, Some(&end), false, &mut |_, row| {
            bytes.extend_from_slice(&row.document);
            true
        })?;
        Ok(bytes)
    }
}

fn put_system(txn: &mut dyn StateTxn, key: &[u8], bytes: Vec<u8>) {
    txn.put(
        SYSTEM_TABLE,
        key,
        Row {
            shape: Shape(0),
            document: Bytes::from(bytes),
        },
    );
}

pub(crate) fn system_row<T: Codec>(rows: &dyn StateRead, key: &[u8]) -> Result<Option<T>, StateError> {
    match rows.get(SYSTEM_TABLE, key)? {
        Some(row) => decode(key, &row.document).map(Some),
        None => Ok(None),
    }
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
