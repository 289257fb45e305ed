//! Applies a page of the source: its changes, then its scanned rows, and then deferred work.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batch::{Fault, Update, UpdateCause};
use super::ledger::{Kind, Ledger, Listed, Record};
use super::pass::Pass;
use super::request::Running;
use super::round_trip::Inverse;
use crate::log::codec::Codec;
use crate::migration::model::journal::{JournalPosition, PageRequest, PageStatus, SourceChange, SourcePage, SourceRow};
use crate::migration::model::replication::{Replication, has_passed};
use crate::state::machine::{Machine, World};
use crate::state::system::{ORIGIN_TABLE, decode};
use crate::tables::model::remainders::rows::Group;
use crate::{Catalog, ChangeId, Decision, Feature, Index, StateError, StateRead, StateTxn, Stop, limits, refused};

/// The number of failing rows after which the net effect of all rows in a group is applied. It bounds the attempts.
const NETTED_ROWS_MAX: usize = 16;

impl Machine {
    /// Applies the source's response to `request`, up to the first row that needs an operator, or rejects the entry.
    pub(super) fn apply_page(
        &mut self,
        (index, change): (Index, ChangeId),
        request: &PageRequest,
        page: &SourcePage,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let catalog = self.catalog.clone();
        let is_next = catalog.page_request(change, request.rows_max).as_ref() == Some(request);
        let Some(running) = catalog.running_replication(change).filter(|_| is_next) else {
            let reason =
                format!("the page for migration {change} is stale: the migration has changed since it was requested");
            return Ok(refused("no_filling", reason));
        };
        if let Err(reason) = running.check_page(request, page) {
            return Ok(refused("migration_invalid", reason));
        }
        let mut pass = Pass {
            index,
            time: self.position.time,
            plan: &running.migration.plan,
            origin: running.origin,
            inverse: Inverse::of(running),
            ledger: Ledger(running.state.origin),
            state: running.state.clone(),
            progress: running.migration.tables.clone(),
            budget: limits::MIGRATION_WORK_ROWS_MAX,
            compared: 0,
            batches: 0,
            needs_rescan: false,
            retains_values: running.retains_values(),
            combines_expiry: catalog.has(Feature::Remainders),
            replays_commands: running.origin.is_reverse && catalog.has(Feature::JournaledCommands),
            listed: running.listed_tables(),
        };
        self.begin_schedule_page(change, pass.plan, (request, page), world)?;
        self.trail.clear();
        let applied = self.advance(&mut pass, running, request, page, world);
        self.end_commands(world);
        pass.state.last_stuck = None;
        match applied {
            Ok(()) => {}
            Err(Fault::Stuck(position, row)) => {
                let stuck = Some((position as u64, row.key.clone()));
                let is_retry = stuck == running.state.last_stuck && running.state.skips.is_empty();
                if is_retry && may_be_corrected(&pass, page, position, &row.key) && running.can_rescan_all() {
                    pass.needs_rescan = true;
                } else {
                    (pass.progress[position].stuck, pass.state.last_stuck) = (Some(row), stuck);
                }
            }
            Err(Fault::Stop(stop)) => return Err(stop),
        }
        if pass.needs_rescan {
            pass.state.restart(pass.origin.is_reverse);
        }
        self.catalog_mut().observe_page(change, &pass.plan.application, page);
        self.store_pass(change, pass);
        Ok(Decision::Done { index })
    }

    fn advance(
        &mut self,
        pass: &mut Pass<'_>,
        running: Running<'_>,
        request: &PageRequest,
        page: &SourcePage,
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        pass.state.consistent_at = None;
        pass.state.accepts_history = false;
        pass.state.options.source_history = page.next.history;
        if page.status == PageStatus::Gap || request.from == JournalPosition::End {
            self.discard_chunks(&mut pass.state, world.txn)?;
            pass.state.applied = Index(0);
        }
        if page.status == PageStatus::Gap {
            pass.state.restart(pass.origin.is_reverse);
            pass.state.cursor = Some(page.next);
            return Ok(());
        }
        running.note_tables(page, &mut pass.state);
        self.open_missing_stores(pass, running, page);
        if !self.apply_changes(pass, page, world)? {
            return Ok(());
        }
        pass.state.cursor = Some(page.next);
        if !page.is_current || !self.list_unscanned(pass, world)? {
            return Ok(());
        }
        let is_scanning_schedule = self.apply_schedule_scan(pass.plan, (request, page), world)?;
        let tables = request.tables.iter().zip(&page.tables).take(pass.plan.tables.len());
        for (position, (requested, table)) in tables.enumerate() {
            // The rows are useless if the page has restarted the scan.
            if requested.scan_after.is_some() && requested.scan_after == pass.state.sources[position].scan {
                let (rows, is_last) = table
                    .as_ref()
                    .map_or((&[][..], true), |it| (&it.rows[..], it.is_scanned));
                self.apply_scan(pass, position, rows, is_last, world)?;
            }
        }
        if pass.state.is_scanning() || is_scanning_schedule {
            return Ok(());
        }
        self.work_off_queue(pass, world)?;
        if !pass.state.has_queue {
            self.audit(pass, world)?;
            pass.state.skips.clear();
            for source in &mut pass.state.sources {
                source.has_new_selection = false;
            }
            let has_digests = pass.state.sources.iter().all(|source| source.digest.is_some());
            pass.state.consistent_at = has_digests.then_some(page.index);
        }
        Ok(())
    }

    /// Applies the complete source entries in a page, and stages the changes of an incomplete last one. Returns `false`
    /// if this entry has done enough work, so that the page must be read again for its remaining entries.
    fn apply_changes(&mut self, pass: &mut Pass<'_>, page: &SourcePage, world: &mut World<'_>) -> Result<bool, Fault> {
        if pass.state.cursor == Some(page.next) {
            return Ok(true);
        }
        let is_complete = |entry: Index| page.partial_entry != Some(entry);
        let (complete, partial) = page
            .changes
            .split_at(page.changes.partition_point(|one| is_complete(one.index)));
        let mut changes = match pass.state.staged {
            Some((entry, _)) if is_complete(entry) => load_chunks(pass, &*world.txn)?,
            Some(_) | None => Vec::new(),
        };
        changes.extend_from_slice(complete);
        changes.retain(|change| change.index > pass.state.applied);
        let mut rest = &changes[..];
        while let Some(first) = rest.first() {
            if pass.compared >= limits::MIGRATION_WORK_ROWS_MAX {
                return Ok(false);
            }
            let mut count = rest.partition_point(|change| change.index == first.index);
            if let Err(fault) = self.apply_group(pass, &rest[..count], world) {
                // The source may have corrected the row in a later entry.
                if count == rest.len() || pass.has_commands() || matches!(fault, Fault::Stop(_)) {
                    return Err(fault);
                }
                count = rest.len();
                self.apply_group(pass, rest, world)?;
            }
            pass.state.applied = rest[count - 1].index;
            rest = &rest[count..];
        }
        if pass.state.staged.is_some_and(|(entry, _)| is_complete(entry)) {
            self.discard_chunks(&mut pass.state, world.txn)?;
        }
        if let Some(first) = partial.first() {
            let chunks = pass.state.staged.map_or(0, |(_, chunks)| chunks);
            self.put_origin(
                &chunk_key(&pass.state, chunks),
                Some(partial.to_vec().to_bytes().into()),
                world.txn,
            )?;
            pass.state.staged = Some((first.index, chunks + 1));
        }
        Ok(true)
    }

    /// Applies consecutive changes atomically. The rows of tables with a command follow one by one, and are not
    /// repeated if the group is retried.
    fn apply_group(
        &mut self,
        pass: &mut Pass<'_>,
        changes: &[SourceChange],
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        if !self.replay_commands(pass, changes, world)? {
            let updates = net_updates(pass, changes).into_iter();
            let (commands, writes): (Vec<_>, Vec<_>) = updates.partition(|update| pass.has_command(update.position));
            self.apply_batch(pass, &writes, world)?;
            self.apply_each(pass, &commands, world)?;
        }
        Ok(self.apply_schedule_changes(pass.plan, changes, world)?)
    }

    /// Applies the changes of several source commands as one batch, with a round for each command. Returns `false` if
    /// it has applied nothing, so that the caller must apply their net effect.
    fn replay_commands(
        &mut self,
        pass: &mut Pass<'_>,
        changes: &[SourceChange],
        world: &mut World<'_>,
    ) -> Result<bool, Stop> {
        if !pass.replays_commands {
            return Ok(false);
        }
        // A later command may have corrected a row that fails, so only such a row's net effect is applied.
        let mut netted = BTreeSet::new();
        while netted.len() <= NETTED_ROWS_MAX {
            let is_netted = |update: &Update| netted.contains(&(update.position, update.key.clone()));
            let commands = changes.chunk_by(|one, next| (one.index, one.command) == (next.index, next.command));
            let mut rounds = Vec::from_iter(commands.map(|command| net_updates(pass, command)));
            rounds
                .iter_mut()
                .for_each(|round| round.retain(|update| !is_netted(update)));
            if !netted.is_empty() {
                rounds.push(net_updates(pass, changes).into_iter().filter(is_netted).collect());
            }
            rounds.retain(|round| !round.is_empty());
            if rounds.len() < 2 {
                break;
            }
            let lengths: Vec<usize> = rounds.iter().map(Vec::len).collect();
            match self.apply_rounds(pass, &Vec::from_iter(rounds.into_iter().flatten()), &lengths, world) {
                Ok(()) => return Ok(true),
                Err(Fault::Stuck(position, row)) if netted.insert((position, row.key.clone())) => {}
                Err(Fault::Stuck(..)) => break,
                Err(Fault::Stop(stop)) => return Err(stop),
            }
        }
        Ok(false)
    }

    pub(super) fn discard_chunks(&mut self, state: &mut Replication, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let chunks = state.staged.take().map_or(0, |(_, chunks)| chunks);
        (0..chunks).try_for_each(|chunk| self.put_origin(&chunk_key(state, chunk), None, txn))
    }

    /// Applies scanned rows, and removes the rows in the same key range that the source no longer has.
    fn apply_scan(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        rows: &[(Bytes, SourceRow)],
        is_last: bool,
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        if rows.is_empty() && !is_last {
            return Ok(());
        }
        let until = rows.last().filter(|_| !is_last).map(|(key, _)| key);
        let known = known_rows(
            &self.catalog,
            pass,
            position,
            until,
            rows.len() + pass.budget,
            &*world.txn,
        )?;
        let until = known.cut_at().or(until).cloned();
        debug_assert!(
            until.is_none() || until > pass.state.sources[position].scan,
            "a scan only moves forward"
        );
        let rows = &rows[..rows.partition_point(|(key, _)| has_passed(until.as_ref(), key))];
        let loaded = if known.rows.is_empty() {
            self.bulk_load(pass, position, rows, world)?
        } else {
            0
        };
        let rows = &rows[loaded..];
        // In such a table, only the row itself can create its record.
        let is_isolated =
            pass.state.mapping.is_identity(&pass.plan.tables[position], position) && !pass.is_looked_up(position);
        let scanned = |key: &Bytes, row, is_unrecorded| Update {
            position,
            key: key.clone(),
            cause: UpdateCause::Scanned { row, is_unrecorded },
        };
        let is_known = |key: &Bytes| known.rows.binary_search_by(|(known, _)| known.cmp(key)).is_ok();
        let updates = rows
            .iter()
            .map(|(key, row)| scanned(key, Some(row.clone()), is_isolated && !is_known(key)));
        let mut updates: Vec<Update> = updates.collect();
        for (key, stored) in &known.rows {
            if rows.binary_search_by(|(scanned, _)| scanned.cmp(key)).is_ok() {
                continue;
            }
            pass.budget = pass.budget.saturating_sub(1);
            if pass.is_reverse()
                || Record::unpack(&pass.source_id(position, key), Some(stored))?
                    .source
                    .is_some()
            {
                updates.push(scanned(key, None, false));
            }
        }
        updates.sort_by(|one, other| one.key.cmp(&other.key));
        debug_assert!(
            updates.is_sorted_by(|one, next| one.key < next.key),
            "a scan updates each row once"
        );
        self.apply_each(pass, &updates, world)?;
        pass.state.sources[position].scan = until;
        Ok(())
    }

    fn store_pass(&mut self, change: ChangeId, pass: Pass<'_>) {
        pass.debug_check();
        let Pass {
            index,
            mut state,
            progress,
            ..
        } = pass;
        state.last_page = index;
        // The nodes compare the progress, but not the human-readable reason for a stuck row.
        let mut compared = state.sources.to_bytes();
        state.targets.encode(&mut compared);
        state.cursor.encode(&mut compared);
        self.position.digest.chain(&compared);
        let catalog = self.catalog_mut();
        if let Some(migration) = catalog.migration_mut(change) {
            migration.source_error.clear();
            migration.tables = progress;
        }
        catalog.store_replication(change, state);
    }
}

/// Returns the net effect of consecutive changes on the rows of the planned tables.
fn net_updates(pass: &Pass<'_>, changes: &[SourceChange]) -> Vec<Update> {
    let mut net = BTreeMap::new();
    for change in changes.iter().filter(|it| it.table < pass.plan.tables.len() as u64) {
        let row = net.entry((change.table as usize, &change.key));
        let (_, after, was_deleted) = row.or_insert((&change.before, &change.after, false));
        (*after, *was_deleted) = (&change.after, *was_deleted || change.after.is_none());
    }
    // A scan reads the current state of the rows that it has not reached yet.
    net.retain(|(position, key), _| has_passed(pass.state.sources[*position].scan.as_ref(), key));
    let updates = net
        .into_iter()
        .map(|((position, key), (before, after, was_deleted))| Update {
            position,
            key: key.clone(),
            cause: UpdateCause::Changed {
                before: before.clone(),
                after: after.clone(),
                is_recreated: was_deleted && after.is_some() && pass.retains_values,
            },
        });
    updates.collect()
}

/// Returns whether the source may have corrected a stuck row in a change that only a scan can reach: one after this
/// page, or one that cannot be merged with the failed change because the migration sends commands.
fn may_be_corrected(pass: &Pass<'_>, page: &SourcePage, position: usize, key: &Bytes) -> bool {
    let is_pending = |change: &&SourceChange| {
        change.index > pass.state.applied && change.table == position as u64 && change.key == key
    };
    !page.is_current || (pass.has_commands() && page.changes.iter().filter(is_pending).count() > 1)
}

/// Lists the keys that earlier scans and changes have left in the next range of a scan. A reverse migration has no
/// records, so it lists the local rows and the groups, which can exist without them.
fn known_rows(
    catalog: &Catalog,
    pass: &Pass<'_>,
    position: usize,
    until: Option<&Bytes>,
    limit: usize,
    state: &dyn StateRead,
) -> Result<Listed, StateError> {
    let source = &pass.state.sources[position];
    let range = (source.scan.as_deref().unwrap_or_default(), until.map(|key| &key[..]));
    if !pass.is_reverse() {
        return pass.ledger.list(state, (Kind::Record, source.space), range, limit);
    }
    if pass.listed.contains(&position) {
        return pass.ledger.list(state, (Kind::Unscanned, source.space), range, limit);
    }
    let (mut rows, mut cut) = (BTreeMap::new(), None);
    for name in pass.state.mapping.targets_of(&pass.plan.tables[position], position) {
        if let Some(table) = pass.state.targets.get(&name).and_then(|target| target.table) {
            let groups = catalog.copied_groups(pass.plan, position);
            let groups = groups.map(|store| (store.id, Group::source_key(table, &[])));
            for (table, prefix) in groups.chain([(table, Vec::new())]) {
                let listed = Listed::scan(state, table, &prefix, range, limit)?;
                cut = cut.into_iter().chain(listed.cut_at().cloned()).min();
                rows.extend(listed.rows);
            }
        }
    }
    Ok(Listed {
        rows: rows
            .into_iter()
            .filter(|(key, _)| has_passed(cut.as_ref(), key))
            .collect(),
        is_truncated: cut.is_some(),
    })
}

/// Returns the key of a staged chunk. No other running migration has the space of the first table.
fn chunk_key(state: &Replication, chunk: u64) -> Vec<u8> {
    let space = state.sources.first().map_or(0, |source| source.space);
    Ledger(state.origin).key(Kind::Staged, space, &chunk.to_be_bytes())
}

fn load_chunks(pass: &Pass<'_>, state: &dyn StateRead) -> Result<Vec<SourceChange>, StateError> {
    let mut changes = Vec::new();
    for chunk in 0..pass.state.staged.map_or(0, |(_, chunks)| chunks) {
        let key = chunk_key(&pass.state, chunk);
        let stored = state.get(ORIGIN_TABLE, &key)?.map(|row| row.document);
        changes.extend(decode::<Vec<SourceChange>>(&key, &stored.unwrap_or_default())?);
    }
    Ok(changes)
}
