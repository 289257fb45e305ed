//! The source side of a verified migration: the journal of an application's changes, and its table digests.
//!
//! Both are derived from the writes that reach the state, so they cover commands, timers, conversions and imports
//! alike.

mod digests;
mod page;
mod positions;
pub(crate) mod tracker;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::buffer::expiry_time;
use crate::log::codec::Codec;
use crate::migration::model::journal::{
    ControlJournal, JournalReader, JournalRecord, JournalStep, RowImage, RowRemainders, TrackedChange, journal_of,
};
use crate::migration::model::precopy::ItemChange;
use crate::migration::takeover::precopy::items;
use crate::state::machine::{Machine, World};
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::rows::Remainder;
use crate::tables::model::timers::{TIMER_TABLE, key_of, owner_of_rows};
use crate::{
    Catalog, Change, ClusterId, Decision, EVENT_VERSION_FIRST, Feature, Index, Offset, Row, Serving, Stage, StateError,
    StateRead, StateTxn, Stop, Subject, TableId, limits, refused,
};

pub use page::PendingPage;

/// Reads a row with its expiry time. Unlike a command, it also sees a row that has expired but is not deleted yet.
pub(crate) fn load_image(
    state: &dyn StateRead,
    application: &str,
    table: TableId,
    key: &[u8],
) -> Result<Option<RowImage>, StateError> {
    let row = state.get(table, key)?;
    row.map(|row| image_of(state, Some(application), table, key, row))
        .transpose()
}

/// Adds the expiry time to a row. `expiring` is the application, or `None` if no row of the table expires.
fn image_of(
    state: &dyn StateRead,
    expiring: Option<&str>,
    table: TableId,
    key: &[u8],
    row: Row,
) -> Result<RowImage, StateError> {
    let timer = match expiring {
        Some(application) => state.get(TIMER_TABLE, &key_of(&owner_of_rows(application, table), key))?,
        None => None,
    };
    Ok(RowImage {
        shape: row.shape,
        document: row.document,
        expires_at: timer.and_then(|timer| expiry_time(&timer.document)),
    })
}

/// Reads the remainders that determine a row's documents in other shapes.
fn load_remainders(
    state: &dyn StateRead,
    stores: &[Store],
    table: TableId,
    key: &[u8],
) -> Result<RowRemainders, StateError> {
    let mut remainders = RowRemainders::new();
    for store in stores
        .iter()
        .filter(|it| it.shape().is_some() && it.rows_of() == Some(table))
    {
        let record = state.get(store.id, &Remainder::key(key))?;
        remainders.extend(record.map(|record| (store.id, record.document)));
    }
    Ok(remainders)
}

/// Returns the keys and records of a change. A reverse migration merges a change with its own row, so it receives the
/// previous row, and the deletion of a recreated row.
fn records_of(
    (index, command): (Index, u64),
    change: &TrackedChange,
    needs_before: bool,
) -> impl Iterator<Item = (&Bytes, JournalRecord)> {
    let mut record = JournalRecord {
        index,
        command,
        table: change.table,
        before: None,
        after: change.after.clone(),
        is_last: false,
        remainders: (RowRemainders::new(), change.remainders.1.clone()),
        has_expired: None,
    };
    let mut deletion = (needs_before && change.is_recreated).then(|| JournalRecord {
        after: None,
        remainders: Default::default(),
        ..record.clone()
    });
    if needs_before {
        let first = deletion.as_mut().unwrap_or(&mut record);
        (first.before, first.remainders.0) = (change.before.clone(), change.remainders.0.clone());
    }
    deletion.into_iter().chain([record]).map(|record| (&change.key, record))
}

/// Returns the record of a change to a timer or a call. Only a reader that requests [`crate::TIMERS`] receives it.
fn record_of_item(index: Index, item: &ItemChange) -> JournalRecord {
    JournalRecord {
        index,
        command: 0,
        table: TIMER_TABLE,
        before: None,
        after: item.after.clone().map(image_of_item),
        is_last: false,
        remainders: Default::default(),
        has_expired: None,
    }
}

fn image_of_item(document: Bytes) -> RowImage {
    RowImage {
        shape: crate::Shape(0),
        document,
        expires_at: None,
    }
}

/// Starts to record changes for `predecessor`, which has just handed over, so that the takeover can be reverted.
pub(crate) fn record_for_revert(catalog: &mut Catalog, predecessor: ClusterId, index: Index) {
    let migrations = catalog.migrations_from(predecessor);
    let verified = migrations.filter(|(id, ..)| catalog.replications.contains_key(id));
    let applications: Vec<String> = verified.map(|(.., one)| one.plan.application.clone()).collect();
    for application in applications {
        let reader = JournalReader {
            since: index,
            at_switch: Some(BTreeMap::new()),
            ..JournalReader::default()
        };
        let journal = catalog.journals.entry(application).or_default();
        journal.readers.insert(predecessor, reader);
    }
}

impl Machine {
    /// Applies a step of a journal, or rejects it.
    pub(crate) fn control_journal(
        &mut self,
        index: Index,
        request: ControlJournal,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let ControlJournal { application, step } = request;
        let readers = self.catalog.journals.get(&application).map(|journal| &journal.readers);
        let is_reader = |cluster| readers.is_some_and(|readers| readers.contains_key(&cluster));
        match step {
            JournalStep::AddReader { cluster } if !is_reader(cluster) => {
                if self.catalog.active_version(&application).is_none() {
                    let reason = self.catalog.no_application(&application).message();
                    return Ok(refused("migration_invalid", reason));
                }
                let max = limits::SUCCESSORS_MAX;
                if readers.is_some_and(|readers| readers.len() >= max) {
                    let reason =
                        format!("{max} clusters already read the journal of {application}: remove unused readers");
                    return Ok(refused("migration_invalid", reason));
                }
                let reader = JournalReader {
                    since: index,
                    ..JournalReader::default()
                };
                let journal = self.catalog_mut().journals.entry(application).or_default();
                journal.readers.insert(cluster, reader);
            }
            JournalStep::RemoveReader { cluster } if is_reader(cluster) => {
                let journal = self.catalog_mut().journals.entry(application).or_default();
                journal.readers.remove(&cluster);
            }
            JournalStep::AddReader { .. } | JournalStep::RemoveReader { .. } => {}
            JournalStep::Backfill => self.backfill_digests(&application, &*world.txn)?,
        }
        Ok(Decision::Done { index })
    }

    /// Adds the changes of the entry at `index` to the table digests and the journals. If `commands` has changes of an
    /// application, its journal gets those instead of the entry's net changes.
    pub(crate) fn record_changes(
        &mut self,
        index: Index,
        (changes, commands): (&[TrackedChange], &[Vec<TrackedChange>]),
        items: &[ItemChange],
        txn: &mut dyn StateTxn,
    ) {
        debug_assert!(
            changes.is_sorted_by(|one, next| (one.table, &one.key) < (next.table, &next.key)),
            "an entry has one change per row, ordered by table and key"
        );
        let mut by_application: BTreeMap<String, Vec<(u64, &TrackedChange)>> = BTreeMap::new();
        for (command, changes) in (0_u64..).zip(commands) {
            for table in changes.chunk_by(|one, other| one.table == other.table) {
                if let Some(application) = self.tracking.tables.get(&table[0].table) {
                    let records = by_application.entry(application.clone()).or_default();
                    records.extend(table.iter().map(|change| (command, change)));
                }
            }
        }
        let by_command: Vec<String> = by_application.keys().cloned().collect();
        for table in changes.chunk_by(|one, other| one.table == other.table) {
            if let Some(application) = self.update_digest(table).filter(|it| !by_command.contains(it)) {
                let records = by_application.entry(application).or_default();
                records.extend(table.iter().map(|change| (0, change)));
            }
        }
        let items = items.iter().filter(|_| self.catalog.has(Feature::JournaledTimers));
        let items: Vec<_> = items
            .filter_map(|it| Some((items::application_of(&it.key)?, it)))
            .collect();
        for (application, _) in &items {
            by_application.entry((*application).to_owned()).or_default();
        }
        for (application, changes) in by_application {
            let readers = self.catalog.journals.get(&application).map(|journal| &journal.readers);
            if readers.is_none_or(BTreeMap::is_empty) {
                continue;
            }
            let needs_before = self.catalog.records_for_revert(&application);
            let stream = journal_of(&application);
            let records = changes
                .iter()
                .flat_map(|&(command, change)| records_of((index, command), change, needs_before));
            let own = items.iter().filter(|(owner, _)| *owner == application);
            let mut records = records
                .chain(own.map(|(_, item)| (&item.key, record_of_item(index, item))))
                .peekable();
            while let Some((key, mut record)) = records.next() {
                record.is_last = records.peek().is_none();
                if record.after.is_none() && self.catalog.has(Feature::Remainders) {
                    let expires_at = record.before.as_ref().and_then(|row| row.expires_at);
                    record.has_expired = expires_at.map(|at| at <= self.position.time);
                }
                self.trail.clear();
                self.emit(&stream, (Some(key), &record.to_bytes()), EVENT_VERSION_FIRST, txn);
                self.position.digest.chain(&self.trail);
            }
        }
    }

    /// Brings the journals and the table digests up to date with the catalog, after the entry at `index` changed it.
    pub(crate) fn reconcile_journals(&mut self, index: Index, state: &dyn StateRead) -> Result<(), StateError> {
        let applications: Vec<String> = self.catalog.journals.keys().cloned().collect();
        for application in &applications {
            self.remove_obsolete_readers(application);
            if !self.catalog.may_cut_over(application) {
                self.close_foreign_stores(application, state)?;
            }
            if self
                .catalog
                .stores(application)
                .iter()
                .any(|it| it.copied_from.is_some())
            {
                self.remove_idle_stores(application, state)?;
            }
        }
        self.track_tables(index, state)?;
        for application in &applications {
            self.record_reader_starts(application, index);
            self.debug_check_readers(application, index);
        }
        Ok(())
    }

    /// Removes the readers that no longer need the journal, and then the journal itself if it has no purpose left.
    fn remove_obsolete_readers(&mut self, application: &str) {
        let Some(journal) = self.catalog.journals.get(application) else {
            return;
        };
        let exists = self.catalog.applications.contains_key(application);
        let mut readers = journal.readers.clone();
        readers.retain(|cluster, reader| exists && self.catalog.needs_journal(*cluster, reader));
        let is_unread = readers.is_empty();
        if readers.len() < journal.readers.len() {
            let journal = self.catalog_mut().journals.entry(application.to_owned()).or_default();
            journal.readers = readers;
        }
        if !is_unread {
            return;
        }
        let stream = journal_of(application);
        let end = self.journal_end(application);
        if self.starts.get(&stream).copied().unwrap_or_default() < end {
            self.set_stream_start(stream, end);
        }
        // A cluster that has handed over retains its digests, so that a revert does not have to wait for a backfill.
        if !exists || !self.catalog.may_cut_over(application) {
            self.catalog_mut().journals.remove(application);
        }
    }

    /// Records the starting point of the readers that the entry at `index` added.
    fn record_reader_starts(&mut self, application: &str, index: Index) {
        let journal = self.catalog.journals.get(application);
        if !journal.is_some_and(|journal| journal.readers.values().any(|reader| reader.since == index)) {
            return;
        }
        let (offset, digests) = (self.journal_end(application), self.table_digests_of(application));
        let journal = self.catalog_mut().journals.entry(application.to_owned()).or_default();
        for reader in journal.readers.values_mut().filter(|reader| reader.since == index) {
            reader.offset = offset;
            if let Some(at_switch) = &mut reader.at_switch {
                at_switch.clone_from(&digests);
            }
        }
    }

    /// Asserts that no reader starts after the entry at `index`, or after the end of the journal.
    fn debug_check_readers(&self, application: &str, index: Index) {
        if !cfg!(debug_assertions) {
            return;
        }
        let journal = self.catalog.journals.get(application);
        for reader in journal.into_iter().flat_map(|journal| journal.readers.values()) {
            debug_assert!(reader.since <= index, "a reader starts at an applied entry");
            debug_assert!(
                reader.offset <= self.journal_end(application),
                "a reader starts within the journal"
            );
        }
    }

    fn journal_end(&self, application: &str) -> Offset {
        let end = self.position.streams.get(&journal_of(application));
        end.copied().unwrap_or_default()
    }
}

impl Catalog {
    /// Returns whether this cluster may yet take over an application's verified rows, or revert such a takeover.
    fn may_cut_over(&self, application: &str) -> bool {
        let is_target = self
            .migrations()
            .any(|(id, _, migration)| migration.plan.application == application && self.replications.contains_key(&id));
        // Stopping the reverse migration removes its reader, but only a finalization may discard the other layout's values.
        let is_open = |it: &Change| matches!(it.subject, Subject::Takeover(_)) && it.stage == Stage::Switched;
        let has_values = self.stores(application).iter().any(|it| it.is_foreign) && self.changes.values().any(is_open);
        is_target || has_values || !self.serves() || self.records_for_revert(application)
    }

    /// Returns whether an application's journal has a reader that has handed over to this cluster.
    pub(crate) fn records_for_revert(&self, application: &str) -> bool {
        let journal = self.journals.get(application);
        journal.is_some_and(|journal| journal.readers.values().any(|reader| reader.at_switch.is_some()))
    }

    /// Returns false if a reader has taken over since it was added, or if it was added for a revert that is no longer
    /// possible.
    fn needs_journal(&self, cluster: ClusterId, reader: &JournalReader) -> bool {
        if let Serving::HandedOver { fence, index } = &self.cluster.service.serving
            && fence.to == cluster
            && reader.since <= *index
        {
            return false;
        }
        reader.at_switch.is_none()
            || self.changes.values().any(|change| {
                matches!(&change.subject, Subject::Takeover(takeover) if takeover.plan.cluster == cluster)
                    && change.stage == Stage::Switched
            })
    }
}
