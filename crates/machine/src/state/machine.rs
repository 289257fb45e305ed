//! The state machine: all state that the log determines, as of one index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::effects::Effects;
use super::sessions::Sessions;
use super::system::MODULE_TABLE;
use crate::apps::model::usage::UsageStore;
use crate::migration::model::journal::Tracking;
use crate::streams::model::ConsumerStore;
use crate::tables::model::timers::stamp::{Carrier, Stamp};
use crate::{
    Applications, Catalog, Comparison, Consumers, Decision, Index, Level, Offset, Outcome, Rehearser, Reply, Request,
    StateDigest, StateError, StateRead, StateTxn, TableId, TimeMs, record,
};

/// The highest level that this binary supports.
pub const LEVEL_MAX: Level = Level(5);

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
    /// The replies to the first requests, in order. From level 5, the remaining requests are deferred: they have had no
    /// effect, and neither will later ones until [`crate::Body::ResumeCommands`].
    Replies(Vec<Reply>),
    /// The result of a control entry.
    Decision(Decision),
    /// The requests were not applied, because they follow a fence. See [`crate::Service`].
    Void,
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
    /// Caches the summary row of the request keys.
    pub(crate) request_keys: crate::request_keys::model::Summary,
    pub(crate) consumers: ConsumerStore,
    pub(crate) usage: UsageStore,
    pub(crate) kafka: crate::kafka::State,
    /// See [`Machine::take_changed_partitions`].
    pub(crate) changed_partitions: BTreeSet<String>,
    pub(crate) tiering: Arc<crate::tiering::model::State>,
    /// Caches the summary row of the call table.
    pub(crate) calls: Arc<crate::calls::model::State>,
    pub(crate) tracking: Tracking,
    pub(crate) starts: BTreeMap<String, Offset>,
    /// See [`Machine::take_trims`].
    pub(crate) trims: BTreeMap<String, Option<Offset>>,
    pub(crate) starts_dirty: bool,
    pub(crate) comparison: Arc<Comparison>,
    pub(crate) comparison_dirty: bool,
    /// The last mark that this node applied, and its own digest just before that mark. This is node-local state, so it
    /// is not saved.
    pub(crate) marked: Option<(Index, StateDigest)>,
    pub(crate) catalog_dirty: bool,
    /// Caches [`Catalog::deadline`], which is checked for every entry.
    pub(crate) deadline: Option<TimeMs>,
    /// Caches [`Catalog::is_rehearsing`], which is checked for every entry. An observer sets it too, to run commands again.
    pub(crate) rehearsing: bool,
    /// Whether the running command imports a row. It is `false` between entries.
    pub(crate) is_importing: bool,
    /// Caches whether [`Catalog::importing_applications`] returns any application, which is checked for every entry.
    pub(crate) has_incoming_migration: bool,
    /// The due time of the next timer.
    pub(crate) timer_next: Option<TimeMs>,
    /// The due time of the timer whose command is running. `None` between commands.
    pub(crate) timer_due: Option<TimeMs>,
    /// The layout of the value that the running command's timer or call carries. `None` between commands.
    pub(crate) carried: Option<(Carrier, Stamp)>,
    /// The cause of the running command. It has its default value between commands.
    pub(crate) trigger: crate::calls::model::Trigger,
    /// The commands that the last control entry ran for timers, calls or Kafka clients.
    pub(crate) commands_run: Vec<(Request, Outcome)>,
    /// The end of the current hour of log time, and the tables whose write in this hour the catalog has already
    /// recorded.
    pub(crate) recently_written: (TimeMs, Vec<TableId>),
    /// The bytes to chain into the digest at the end of the entry. The buffer is reused to avoid an allocation.
    pub(crate) trail: Vec<u8>,
    /// The effects of the running command. It is empty between commands, and is reused to avoid allocations.
    pub(crate) effects: Effects,
    /// In a what-if replay, the positions of the entry's commands that drew predictable numbers in the original history.
    pub unkeyed_commands: Option<BTreeSet<usize>>,
    /// In the fork of a what-if replay, the commands that must draw predictable numbers for that reason.
    pub forced_unkeyed: BTreeSet<usize>,
    /// In a replay, the recorder of one application's writes.
    pub(crate) observer: Option<Box<crate::replay::model::Observer>>,
    /// Whether there may be an observer or a hold for a repair, which is checked for every command.
    pub(crate) watches_writes: bool,
    /// The fuel that the current entry's commands have used.
    pub entry_fuel: super::entry_fuel::EntryFuel,
    #[cfg(any(test, feature = "record-pins"))]
    pub(crate) recorder: crate::pins::recorder::Recorder,
}

impl Machine {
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

    /// Returns the first retained offset of each stream that does not start at 0.
    #[must_use]
    pub fn stream_starts(&self) -> &BTreeMap<String, Offset> {
        &self.starts
    }

    /// Returns the start offsets that have changed since the last call. `None` means that the stream was deleted.
    pub fn take_trims(&mut self) -> BTreeMap<String, Option<Offset>> {
        std::mem::take(&mut self.trims)
    }

    pub(crate) fn set_stream_start(&mut self, stream: String, start: Offset) {
        self.starts_dirty = true;
        self.trims.insert(stream.clone(), Some(start));
        self.starts.insert(stream, start);
    }

    pub(crate) fn remove_stream(&mut self, stream: String) {
        self.starts_dirty = true;
        self.position.streams.remove(&stream);
        if self.starts.remove(&stream).is_some() {
            self.trims.insert(stream, None);
        }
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

    /// Gives `copy` this catalog, applied index and log time.
    pub(crate) fn copy_position(&self, copy: &mut Machine) {
        copy.catalog = self.catalog.clone();
        copy.position.applied = self.position.applied;
        copy.position.time = self.position.time;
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

    pub(crate) fn advance_time(&mut self, stamp: crate::TimeMs) {
        // Log time never decreases, even if a leader's clock does.
        self.position.time = self.position.time.max(stamp);
    }
}
