//! The target side of a verified migration, which applies pages of the source's journal and verifies the result.
//!
//! The origin table records which source row each local row is derived from (`ledger`). Its records add up to two
//! digests: `consumed`, which must equal the source table's digest, and `produced`, which together with `target_only`
//! must equal the local table's digest. Every scan maps all of its rows again and is merged with the records, so the
//! same code performs the initial copy, a rerun and a repair.

mod audit;
mod batch;
mod bulk;
mod commands;
mod displaced;
mod expiry;
mod later_values;
mod layouts;
mod ledger;
mod merge;
mod overlaps;
mod page;
mod pass;
mod plan;
mod queue;
mod request;
mod resumption;
mod reverse;
mod round_trip;
mod schedules;
mod sources;
mod targets;
mod unscanned;
mod verdict;

use bytes::Bytes;

use super::model::replication::Replicate;
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::state::system::ORIGIN_TABLE;
use crate::{Catalog, ChangeId, ClusterId, Decision, Index, Row, StateError, StateTxn, Stop, TRANSFORM, refused};
use ledger::{Ledger, Listed};
use request::Running;

impl Machine {
    /// Checks that all code needed to map a page is available, before any row is written.
    pub(crate) fn require_replication_code(&self, request: &Replicate, world: &mut World<'_>) -> Result<(), Stop> {
        let Replicate::Page { change, .. } = request else {
            return Ok(());
        };
        let running = self.catalog.running_replication(*change);
        running.map_or(Ok(()), |running| self.require_mapping_code(running, world))
    }

    fn require_mapping_code(&self, running: Running<'_>, world: &mut World<'_>) -> Result<(), Stop> {
        let plan = &running.migration.plan;
        self.require_code_of(&plan.application, world)?;
        let transform = self.catalog.active_version(TRANSFORM);
        let mapping = &running.state.mapping;
        // The round-trip check and remainders also run the programs of the opposite direction.
        let runs_both = mapping.key_moves().next().is_some() || (running.retains_values() && !mapping.moves.is_empty());
        let transform = transform.filter(|_| mapping.needs_transform(plan) || runs_both);
        let ready = transform.map(|version| world.applications.ready(&version.manifest, &version.code));
        ready.transpose().map(drop).map_err(Stop::from)
    }

    /// Plans or advances a verified migration, or rejects the entry.
    pub(crate) fn replicate(
        &mut self,
        index: Index,
        request: Replicate,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let at = (index, self.position.time);
        match request {
            Replicate::Plan { plan, options, mapping } => {
                if let Some(refusal) = self.refuse_mixed_schedule(&plan, &*world.txn)? {
                    return Ok(refusal);
                }
                let source = plan.cluster;
                let decision = plan::plan(self.catalog_mut(), at, plan, options, mapping);
                if !matches!(decision, Decision::Refused { .. }) {
                    self.catalog_mut().confirm_stop(source);
                }
                Ok(decision)
            }
            Replicate::Page { change, request, page } => self.apply_page((index, change), &request, &page, world),
            Replicate::Resynchronize {
                change,
                overwrite,
                accept_restored_source,
            } => Ok(
                match self
                    .catalog_mut()
                    .resynchronize(change, overwrite, accept_restored_source)
                {
                    Ok(()) => Decision::Done { index },
                    Err(refusal) => refusal,
                },
            ),
        }
    }

    /// Deletes up to `count` rows of the provenance of an application that is being purged, and returns their number.
    pub(crate) fn delete_origins(
        &mut self,
        application: &str,
        count: usize,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        let origins = self
            .catalog
            .origins
            .iter()
            .filter(|(_, origin)| origin.application == application);
        let mut deleted = 0;
        for id in origins.map(|(id, _)| *id).collect::<Vec<_>>() {
            // A migration must not continue an origin whose records are partly deleted. No source has this id or an
            // empty list of addresses.
            if let Some(origin) = self.catalog_mut().origins.get_mut(&id) {
                (origin.cluster, origin.addresses, origin.spaces) = (ClusterId(0), Vec::new(), Vec::new());
            }
            let prefix = Ledger(id).prefix();
            let listed = Listed::scan(&*world.txn, ORIGIN_TABLE, &prefix, (&[], None), count - deleted)?;
            for (suffix, _) in &listed.rows {
                self.put_origin(&[&prefix[..], suffix].concat(), None, world.txn)?;
            }
            deleted += listed.rows.len();
            if listed.is_truncated || deleted >= count {
                return Ok(count);
            }
            self.catalog_mut().origins.remove(&id);
        }
        Ok(deleted)
    }

    /// Deletes the staged chunks of the migrations that have ended during a source entry.
    fn discard_abandoned_chunks(&mut self, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let catalog = &self.catalog;
        let staging = catalog.replications.iter().filter(|(_, state)| state.staged.is_some());
        let ended = staging
            .filter(|(id, state)| catalog.running_replication(**id).is_none() && !catalog.may_resume(**id, state));
        for (id, mut state) in ended.map(|(id, state)| (*id, state.clone())).collect::<Vec<_>>() {
            self.discard_chunks(&mut state, txn)?;
            self.catalog_mut().replications.insert(id, state);
        }
        Ok(())
    }

    fn put_origin(&mut self, key: &[u8], value: Option<Bytes>, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        replace_row(
            &mut self.position.digest,
            txn,
            ORIGIN_TABLE,
            key,
            value.map(Row::system),
        )
    }
}

impl Catalog {
    fn resynchronize(&mut self, change: ChangeId, overwrite: bool, accepts_history: bool) -> Result<(), Decision> {
        let Some(running) = self.running_replication(change) else {
            let reason = format!("change {change} is not a verified migration in progress");
            return Err(refused("unknown_change", reason));
        };
        if running.is_fenced() {
            let reason = format!("a takeover depends on migration {change}: wait for it, or abort it");
            return Err(refused("step_refused", reason));
        }
        if !running.can_rescan_all() && running.is_irreplaceable() {
            let reason = format!("reverse migration {change} cannot scan the source again, because it uses a map");
            return Err(refused("step_refused", reason));
        }
        if !running.can_rescan_all() {
            let reason = format!(
                "reverse migration {change} cannot scan the source again, because rows were left behind or their keys \
                 differ: stop it, and start a new migration with --overwrite"
            );
            return Err(refused("step_refused", reason));
        }
        let mut state = running.state.clone();
        state.restart(running.origin.is_reverse);
        state.options.overwrite |= overwrite;
        state.accepts_history |= accepts_history;
        self.store_replication(change, state);
        self.retry_stuck_rows(change, false);
        let Some(migration) = self.migration_mut(change) else {
            return Ok(());
        };
        // A confirmation may resolve the problem. Otherwise, the leader records it again.
        if overwrite || accepts_history {
            migration.source_error.clear();
        }
        // A recovered source reuses log indexes.
        if accepts_history {
            migration.tables.iter_mut().for_each(|table| table.reached = None);
            migration.streams.iter_mut().for_each(|stream| stream.reached = None);
        }
        Ok(())
    }
}
