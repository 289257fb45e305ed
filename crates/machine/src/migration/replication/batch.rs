//! A batch of source rows that is applied completely or not at all.
//!
//! All writes are buffered: those to local rows in a write path, and all others in a [`Staged`].

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;

use super::ledger::{Kind, Record, RowId};
use super::pass::Pass;
use super::targets::LocalRow;
use crate::command::imports::Imports;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::migration::journal::tracker::Tracker;
use crate::migration::model::journal::{RowImage, SourceRow};
use crate::migration::model::replication::{SourceState, TargetState};
use crate::migration::rows::violation;
use crate::state::machine::{Machine, World};
use crate::{Misuse, Rehearser, RowViolation, StateError, StateRead, Stop, TableProgress};

/// The work to do for one source row.
#[derive(Debug, Clone)]
pub(super) struct Update {
    /// The table's position in the plan.
    pub(super) position: usize,
    pub(super) key: Bytes,
    pub(super) cause: UpdateCause,
}

/// The reason why a source row is processed.
#[derive(Debug, Clone)]
pub(super) enum UpdateCause {
    /// The source changed the row. Only a reverse migration receives `before`.
    Changed {
        before: Option<SourceRow>,
        after: Option<SourceRow>,
        /// Whether the source deleted the row before it wrote `after`.
        is_recreated: bool,
    },
    /// A scan found the row, or found that the source no longer has it.
    Scanned {
        row: Option<SourceRow>,
        /// Whether the row is known to have no record, which saves a read.
        is_unrecorded: bool,
    },
    /// The row is unchanged, but its outputs may be outdated.
    Queued,
}

/// The reason why a batch was not applied.
#[derive(Debug)]
pub(super) enum Fault {
    /// A row of the table at this position in the plan needs an operator.
    Stuck(usize, RowViolation),
    Stop(Stop),
}

impl Fault {
    pub(super) fn stuck(position: usize, key: &Bytes, reason: impl Into<String>) -> Fault {
        Fault::Stuck(position, violation(key, reason.into()))
    }

    pub(super) fn of(position: usize, key: &Bytes, misuse: Misuse) -> Fault {
        match misuse {
            Misuse::Failed(failure) => Fault::stuck(position, key, failure.to_string()),
            Misuse::Stop(stop) => Fault::Stop(stop),
        }
    }
}

impl From<Stop> for Fault {
    fn from(stop: Stop) -> Fault {
        Fault::Stop(stop)
    }
}

impl From<StateError> for Fault {
    fn from(error: StateError) -> Fault {
        Fault::Stop(error.into())
    }
}

/// The effects of a batch, other than its writes to the application's tables.
#[derive(Default)]
pub(super) struct Staged {
    /// The records that the batch has read, each with its stored form.
    records: BTreeMap<RowId, (Record, Option<Bytes>)>,
    /// The other writes to the origin table.
    pub(super) writes: BTreeMap<Vec<u8>, Option<Bytes>>,
    sources: BTreeMap<usize, (SourceState, TableProgress)>,
    /// The changed target tables, by space.
    pub(super) targets: BTreeMap<u64, TargetState>,
    /// The operator's skips that the batch has used.
    pub(super) skips: Vec<(u64, Bytes)>,
    pub(super) has_queue: bool,
    /// See [`Pass::needs_rescan`].
    pub(super) needs_rescan: bool,
    /// The number of unchanged source rows that the batch has mapped to find overlaps.
    pub(super) compared: usize,
    /// The number of dependents that the batch has mapped again.
    pub(super) remapped: usize,
    /// The payload to send to the application. A row of a table with a command is alone in its batch.
    pub(super) command: Option<Bytes>,
}

/// A batch that is being computed.
pub(super) struct Batch<'b> {
    pub(super) pass: &'b Pass<'b>,
    pub(super) state: &'b dyn StateRead,
    pub(super) imports: Imports<'b>,
    pub(super) staged: Staged,
    /// The local rows that the earlier rounds have written or deleted. `state` does not have those writes yet.
    pub(super) written: BTreeMap<RowId, Option<RowImage>>,
    /// The local rows that the current round affects.
    pub(super) rows: BTreeMap<RowId, LocalRow>,
    /// The local rows that each source row maps to, by table position and key. Empty unless values are retained.
    pub(super) claimed: BTreeMap<(usize, Bytes), Vec<RowId>>,
    /// The documents that become displaced values of a local row, each with the space of its table.
    pub(super) displaced_parts: Vec<(RowId, u64, Bytes)>,
}

impl Batch<'_> {
    /// Returns a row's record. Changes to it are stored when the batch is committed.
    pub(super) fn record(&mut self, id: &RowId) -> Result<&mut Record, StateError> {
        Ok(match self.staged.records.entry(id.clone()) {
            Entry::Occupied(known) => &mut known.into_mut().0,
            Entry::Vacant(unread) => {
                let stored = self.pass.ledger.get(self.state, id)?;
                &mut unread.insert((Record::unpack(id, stored.as_deref())?, stored)).0
            }
        })
    }

    pub(super) fn assume_unrecorded(&mut self, id: RowId) {
        self.staged.records.entry(id).or_default();
    }

    /// Returns the counters of the table at `position` in the plan.
    pub(super) fn counters(&mut self, position: usize) -> &mut (SourceState, TableProgress) {
        let pass = self.pass;
        let current = || (pass.state.sources[position].clone(), pass.progress[position].clone());
        self.staged.sources.entry(position).or_insert_with(current)
    }

    /// Returns whether the operator has chosen to skip a row, and marks that choice as used.
    pub(super) fn take_skip(&mut self, position: usize, key: &Bytes) -> bool {
        let is_skipped = self.pass.is_skipped(position, key);
        if is_skipped {
            self.staged.skips.push((position as u64, key.clone()));
        }
        is_skipped
    }

    /// Adds an item to the migration's queue.
    pub(super) fn enqueue(&mut self, kind: Kind, space: u64, suffix: &[u8]) {
        let key = self.pass.ledger.key(kind, space, suffix);
        self.staged.writes.insert(key, Some(Bytes::new()));
        self.staged.has_queue = true;
    }

    fn compute(&mut self, updates: &[Update]) -> Result<(), Fault> {
        for update in updates {
            let (source, progress) = self.counters(update.position);
            progress.read += u64::from(!matches!(update.cause, UpdateCause::Queued));
            if let UpdateCause::Scanned { .. } = update.cause {
                source.scan = Some(update.key.clone());
            }
        }
        if self.pass.is_reverse() {
            self.replace_outputs(updates)?;
        } else {
            self.map_sources(updates)?;
            self.combine_expiry_times()?;
        }
        Ok(())
    }
}

impl Machine {
    /// Applies the updates atomically. After [`Fault::Stuck`], neither a row nor `pass` has changed.
    pub(super) fn apply_batch(
        &mut self,
        pass: &mut Pass<'_>,
        updates: &[Update],
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        self.apply_rounds(pass, updates, &[updates.len()], world)
    }

    /// Like [`Machine::apply_batch`], for updates that are divided into rounds of the given lengths. A round has at
    /// most one update for each source row, and sees the writes of the earlier rounds.
    pub(super) fn apply_rounds(
        &mut self,
        pass: &mut Pass<'_>,
        updates: &[Update],
        lengths: &[usize],
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        let Some(first) = updates.first() else {
            return Ok(());
        };
        self.open_later_stores(pass, updates);
        // An earlier batch may have changed the catalog, for example by setting a table's first expiry time.
        let catalog = self.catalog.clone();
        let Some(tables) = Tables::of(&catalog, &pass.plan.application) else {
            let reason = catalog.no_application(&pass.plan.application).message();
            return Err(Fault::stuck(first.position, &first.key, reason));
        };
        let origin = WriteOrigin {
            cause: WriteCause::Replication,
            index: pass.index,
            position: pass.batches,
        };
        let state = &*world.txn;
        let mut batch = Batch {
            pass: &*pass,
            state,
            imports: Imports::new(WritePath::new(&origin, &tables, state, world.converter, pass.time)),
            staged: Staged::default(),
            written: BTreeMap::new(),
            rows: BTreeMap::new(),
            claimed: BTreeMap::new(),
            displaced_parts: Vec::new(),
        };
        let (mut rest, mut affected) = (updates, BTreeMap::new());
        for length in lengths {
            let (round, later) = rest.split_at(*length);
            batch.compute(round)?;
            batch.write_with_later_values(&catalog, round)?;
            affected.extend(std::mem::take(&mut batch.rows));
            batch.claimed.clear();
            batch.displaced_parts.clear();
            rest = later;
        }
        batch.rows = affected;
        batch.index_rows(updates)?;
        let Batch { imports, staged, .. } = batch;
        let mut writes = imports.into_path().take_writes();
        if let Some(payload) = &staged.command {
            let sent = self.send_command(pass, first.position, payload, world)?;
            sent.map_err(|reason| Fault::stuck(first.position, &first.key, reason))?;
        }
        self.commit(&mut writes, &origin, &tables, world.txn)?;
        Ok(self.commit_staged(pass, staged, world)?)
    }

    /// Runs a table's command, whose writes count as local ones. The inner error is the reason why it did not succeed.
    fn send_command(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        payload: &[u8],
        world: &mut World<'_>,
    ) -> Result<Result<(), String>, Stop> {
        let (plan, catalog) = (pass.plan, self.catalog.clone());
        let mut tracker = Tracker::new(&mut *world.txn, self.tracking.tables.clone(), &catalog);
        let mut tracked = World {
            txn: &mut tracker,
            applications: &mut *world.applications,
            converter: &mut *world.converter,
            rehearser: world.rehearser.as_deref_mut().map(|it| -> &mut dyn Rehearser { it }),
            level_max: world.level_max,
        };
        let (at, command) = ((pass.index, pass.batches), &plan.tables[position].command);
        let sent = self.send_payload(at, &plan.application, command, payload, &mut tracked)?;
        let changes = tracker.into_changes(&self.catalog)?;
        let updated = self.account_for_rows(&pass.state, pass.origin, &changes, world.txn)?;
        pass.state.targets.extend(updated);
        Ok(sent)
    }

    fn commit_staged(&mut self, pass: &mut Pass<'_>, staged: Staged, world: &mut World<'_>) -> Result<(), StateError> {
        pass.compared += staged.compared;
        for (id, (record, stored)) in staged.records {
            let packed = record.pack(&id);
            if packed != stored {
                self.put_origin(&pass.ledger.key(Kind::Record, id.0, &id.1), packed, world.txn)?;
            }
        }
        for (key, value) in staged.writes {
            self.put_origin(&key, value, world.txn)?;
        }
        for (position, (source, progress)) in staged.sources {
            (pass.state.sources[position], pass.progress[position]) = (source, progress);
        }
        for (space, target) in staged.targets {
            if let Some(stored) = pass.state.targets.get_mut(pass.origin.table_of(space)) {
                *stored = target;
            }
        }
        for skip in &staged.skips {
            pass.state.skips.remove(skip);
        }
        pass.state.has_queue |= staged.has_queue;
        pass.needs_rescan |= staged.needs_rescan;
        pass.budget = pass.budget.saturating_sub(staged.remapped);
        pass.batches += 1;
        Ok(())
    }

    /// Applies updates to one table that are independent of each other, up to the first one that fails.
    pub(super) fn apply_each(
        &mut self,
        pass: &mut Pass<'_>,
        updates: &[Update],
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        let is_alone = updates.first().is_some_and(|first| pass.has_command(first.position));
        for chunk in updates.chunks(if is_alone { 1 } else { CHUNK_ROWS }) {
            match self.apply_batch(pass, chunk, world) {
                Err(Fault::Stuck(..)) if chunk.len() > 1 => {
                    chunk.chunks(1).try_for_each(|one| self.apply_batch(pass, one, world))?;
                }
                applied => applied?,
            }
        }
        Ok(())
    }
}

/// The number of independent rows in a batch. It affects the positions in table feeds, so changing it requires a new
/// level.
pub(super) const CHUNK_ROWS: usize = 128;
