//! Accounts for local writes to the target tables, and compares the digests at the end of each entry.

use std::collections::BTreeSet;

use super::ledger::{Kind, Ledger};
use super::request::Running;
use super::targets::has_expired;
use crate::migration::model::journal::{RowImage, RowsDigest, TrackedChange};
use crate::migration::model::replication::{Origin, Replication, ReplicationVerdict, TargetState, has_passed};
use crate::migration::settle;
use crate::state::machine::Machine;
use crate::{ChangeId, Index, StateError, StateTxn, Stop};

/// The result of comparing a migration's digests.
struct Comparison {
    verdict: ReplicationVerdict,
    /// The source index that the verdict refers to.
    index: Index,
    /// The target tables that turn out to need no audit, with their digests.
    audited: Vec<(String, RowsDigest)>,
}

impl Machine {
    /// Updates the verified migrations after the entry at `index` has made `changes`.
    pub(crate) fn observe_changes(
        &mut self,
        index: Index,
        changes: &[TrackedChange],
        txn: &mut dyn StateTxn,
    ) -> Result<(), Stop> {
        self.discard_abandoned_chunks(txn)?;
        let is_running = |id: &ChangeId| self.catalog.changes.get(id).is_some_and(|it| !it.stage.is_final());
        let running: Vec<ChangeId> = self.catalog.replications.keys().copied().filter(is_running).collect();
        for change in running {
            self.account_for_writes(change, index, changes, txn)?;
            let running = self.catalog.running_replication(change);
            if let Some(comparison) = running.and_then(|running| self.compare(running)) {
                self.store_verdict(change, index, comparison);
            }
        }
        Ok(())
    }

    /// Accounts for the writes that the migration did not make itself.
    fn account_for_writes(
        &mut self,
        change: ChangeId,
        index: Index,
        changes: &[TrackedChange],
        txn: &mut dyn StateTxn,
    ) -> Result<(), StateError> {
        let catalog = self.catalog.clone();
        let Some(running) = catalog
            .running_replication(change)
            .filter(|it| it.state.last_page != index)
        else {
            return Ok(());
        };
        let updated = self.account_for_rows(running.state, running.origin, changes, txn)?;
        if !updated.is_empty() {
            let mut state = running.state.clone();
            state.targets.extend(updated);
            self.catalog_mut().store_replication(change, state);
        }
        Ok(())
    }

    /// Returns the new state of each target table whose digests are affected by local writes.
    pub(super) fn account_for_rows(
        &mut self,
        state: &Replication,
        origin: &Origin,
        changes: &[TrackedChange],
        txn: &mut dyn StateTxn,
    ) -> Result<Vec<(String, TargetState)>, StateError> {
        let mut updated = Vec::new();
        for rows in changes.chunk_by(|one, other| one.table == other.table) {
            let mut targets = state.targets.iter();
            let Some((name, stored)) = targets.find(|(_, target)| target.table == Some(rows[0].table)) else {
                continue;
            };
            let mut target = stored.clone();
            for row in rows {
                self.account_for_write((Ledger(state.origin), origin), name, &mut target, row, txn)?;
            }
            if target != *stored {
                updated.push((name.clone(), target));
            }
        }
        Ok(updated)
    }

    /// Updates the digests for one local write. Changing a migrated row updates none, and so causes a difference,
    /// unless the row has merely expired or been converted.
    fn account_for_write(
        &mut self,
        (ledger, origin): (Ledger, &Origin),
        table: &str,
        target: &mut TargetState,
        row: &TrackedChange,
        txn: &mut dyn StateTxn,
    ) -> Result<(), StateError> {
        let hash = |image: &Option<RowImage>| image.as_ref().map(|image| image.hash(&row.key));
        let (before, after) = (hash(&row.before), hash(&row.after));
        let is_maintenance = self.is_maintenance(&origin.application, table, row);
        if origin.is_reverse {
            if is_maintenance {
                target.produced.replace(before, after);
            }
            return Ok(());
        }
        let id = (target.space, row.key.clone());
        let mut record = ledger.load(&*txn, &id)?;
        match &mut record.target {
            None if has_passed(target.audit.as_ref(), &row.key) => target.target_only.replace(before, after),
            Some(local) if is_maintenance && local.hash == before => {
                local.hash = after;
                local.has_lost_parts |= after.is_none() && local.owners.len() > 1;
                target.produced.replace(before, after);
                self.put_origin(&ledger.key(Kind::Record, id.0, &id.1), record.pack(&id), txn)?;
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Returns whether a change is the deletion of an expired row, or a shape conversion.
    fn is_maintenance(&self, application: &str, table: &str, row: &TrackedChange) -> bool {
        match (&row.before, &row.after) {
            (Some(before), None) => has_expired(before, self.position.time),
            // Only the conversion itself can find a row in an old shape at or before its cursor.
            (Some(before), Some(after)) if before.shape != after.shape => {
                let conversion = self.catalog.conversions.get(application).and_then(|it| it.get(table));
                conversion.is_some_and(|conversion| conversion.to == after.shape && row.key <= conversion.reached)
            }
            _ => false,
        }
    }

    /// Compares the digests. Returns `None` if one of them is not known yet.
    fn compare(&self, running: Running<'_>) -> Option<Comparison> {
        let (state, index) = (running.state, running.state.consistent_at?);
        let sources = running.migration.plan.tables.iter().zip(&state.sources);
        let sources = sources.filter(|(_, source)| source.digest != Some(source.consumed));
        let mut different: BTreeSet<&String> = sources.map(|(table, _)| &table.from).collect();
        let mut audited = Vec::new();
        for (name, target) in &state.targets {
            if running.table_id(name) != target.table {
                return None;
            }
            let digest = target
                .table
                .map_or(Some(RowsDigest::default()), |id| self.table_digest(id))?;
            if target.audit.is_none() {
                if digest != target.produced.plus(target.target_only) {
                    different.insert(name);
                }
            } else if running.origin.is_reverse || (digest == target.produced && running.reads_all_sources_of(name)) {
                audited.push((name.clone(), digest));
            } else {
                return None;
            }
        }
        let verdict = if different.is_empty() {
            ReplicationVerdict::Equal { index }
        } else {
            let tables = different.into_iter().cloned().collect();
            ReplicationVerdict::Different { index, tables }
        };
        Some(Comparison {
            verdict,
            index,
            audited,
        })
    }

    /// Stores a verdict, or resynchronizes if it is the first report of a difference.
    fn store_verdict(&mut self, change: ChangeId, index: Index, comparison: Comparison) {
        let Some(running) = self.catalog.running_replication(change) else {
            return;
        };
        let is_equal = matches!(comparison.verdict, ReplicationVerdict::Equal { .. });
        let retries = !is_equal && !running.state.has_retried && !running.is_fenced() && running.can_rescan_all();
        if !retries && comparison.audited.is_empty() && comparison.verdict == running.state.verdict {
            return;
        }
        let mut state = running.state.clone();
        for (name, digest) in comparison.audited {
            if let Some(target) = state.targets.get_mut(&name) {
                (target.produced, target.target_only, target.audit) = (digest, RowsDigest::default(), None);
            }
        }
        state.has_retried = retries || (state.has_retried && !is_equal);
        state.verdict = comparison.verdict;
        if retries {
            state.restart(running.origin.is_reverse);
        }
        let at = (index, self.position.time);
        let catalog = self.catalog_mut();
        catalog.store_replication(change, state);
        if let Some(migration) = catalog.migration_mut(change).filter(|_| !retries) {
            for table in &mut migration.tables {
                table.reached = table.reached.max(Some(comparison.index));
            }
            settle(catalog, change, at);
        }
    }
}
