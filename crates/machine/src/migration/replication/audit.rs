//! Finds the rows that exist only in this cluster, by comparing each target table with its records.

use bytes::Bytes;

use super::ledger::{Kind, Listed, Record};
use super::pass::Pass;
use crate::migration::journal::load_image;
use crate::migration::model::replication::{TargetState, has_passed};
use crate::state::machine::{Machine, World};
use crate::{StateError, limits};

impl Machine {
    /// Audits the next rows of the first target table whose audit is incomplete.
    pub(super) fn audit(&mut self, pass: &mut Pass<'_>, world: &mut World<'_>) -> Result<(), StateError> {
        debug_assert!(
            !pass.state.is_scanning() && !pass.state.has_queue,
            "an audit runs only when all records are current"
        );
        let mut budget = limits::MIGRATION_WORK_ROWS_MAX;
        let pending = pass
            .state
            .targets
            .iter()
            .filter(|(_, target)| target.audit.is_some() && !pass.is_reverse());
        let pending: Vec<(String, TargetState)> = pending.map(|(name, it)| (name.clone(), it.clone())).collect();
        for (name, mut target) in pending {
            budget = budget.saturating_sub(self.audit_rows(pass, &mut target, budget, world)?);
            let is_complete = target.audit.is_none();
            pass.state.targets.insert(name, target);
            if budget == 0 || !is_complete {
                break;
            }
        }
        Ok(())
    }

    /// Audits up to `limit` rows of a table, and returns their number.
    fn audit_rows(
        &mut self,
        pass: &Pass<'_>,
        target: &mut TargetState,
        limit: usize,
        world: &mut World<'_>,
    ) -> Result<usize, StateError> {
        let after = target.audit.take().unwrap_or_default();
        let rows = match target.table {
            Some(table) => Listed::scan(&*world.txn, table, &[], (&after, None), limit)?,
            None => Listed::default(),
        };
        let range = (&after[..], rows.cut_at().map(|key| &key[..]));
        let records = pass
            .ledger
            .list(&*world.txn, (Kind::Record, target.space), range, limit)?;
        target.audit = records.cut_at().or(rows.cut_at()).cloned();
        debug_assert!(
            target.audit.as_ref().is_none_or(|last| *last > after),
            "an audit only moves forward"
        );
        let mut owned: Vec<&Bytes> = Vec::new();
        for (key, stored) in &records.rows {
            let id = (target.space, key.clone());
            let mut record = Record::unpack(&id, Some(stored))?;
            let Some(local) = record.target.take() else { continue };
            if local.owners.iter().any(|owner| pass.position_of(owner.row.0).is_some()) {
                owned.push(key);
            } else {
                // An earlier migration copied the row from a table that this one does not read.
                target.produced.replace(local.hash, None);
                self.put_origin(&pass.ledger.key(Kind::Record, id.0, key), record.pack(&id), world.txn)?;
            }
        }
        for (key, _) in &rows.rows {
            if let Some(table) = target.table
                && has_passed(target.audit.as_ref(), key)
                && owned.binary_search(&key).is_err()
            {
                let image = load_image(&*world.txn, &pass.plan.application, table, key)?;
                target.target_only.replace(None, image.map(|image| image.hash(key)));
            }
        }
        Ok(rows.rows.len().max(records.rows.len()))
    }
}
