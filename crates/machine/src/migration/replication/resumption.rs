//! Continues a stopped reverse migration that runs moves backward.
//!
//! No other migration could replace it, because only this one merges the source's rows with the local values. The source
//! therefore records its changes until the cutover is finalized, and a new change continues at the same position.

use std::collections::BTreeMap;

use crate::migration::model::journal::JournalCursor;
use crate::migration::model::replication::{Replication, ReplicationVerdict};
use crate::{Catalog, ChangeId, ClusterId, Feature, PlanMigration, Serving, Stage, Subject};

impl Catalog {
    /// Returns an application's reverse migrations since the handover to `source` that run moves backward, latest first.
    pub fn backward_migrations(
        &self,
        source: ClusterId,
        application: &str,
    ) -> impl Iterator<Item = (ChangeId, Stage, &PlanMigration, &Replication)> {
        let handover = match &self.cluster.service.serving {
            Serving::HandedOver { index, .. } if self.has(Feature::Remainders) => index.0,
            _ => u64::MAX,
        };
        let states = self.replications.range(ChangeId(handover)..).rev();
        states.filter_map(move |(id, state)| {
            let change = self.changes.get(id)?;
            let Subject::Migration(migration) = &change.subject else {
                return None;
            };
            let plan = &migration.plan;
            let is_backward = plan.since.is_some() && state.mapping.moves_backward;
            (is_backward && plan.cluster == source && plan.application == application).then_some((
                *id,
                change.stage,
                plan,
                state,
            ))
        })
    }

    /// Returns whether the source of a stopped migration must continue to record its changes for this cluster.
    #[must_use]
    pub fn needs_reader_after_stop(&self, plan: &PlanMigration) -> bool {
        self.backward_migrations(plan.cluster, &plan.application)
            .next()
            .is_some()
    }

    /// Returns the position before which this cluster no longer needs each journal of `source`, by application.
    ///
    /// An application is omitted if one of its migrations has not read a page yet, or may be continued after a stop. It
    /// is also omitted if a migration cannot scan again, because a recovery of this cluster can move its position back.
    #[must_use]
    pub fn journal_positions(&self, source: ClusterId) -> BTreeMap<String, JournalCursor> {
        let mut cursors = BTreeMap::<&String, Vec<Option<JournalCursor>>>::new();
        for (id, _, migration) in self.migrations_from(source) {
            if let Some(running) = self.running_replication(id) {
                let cursor = running.state.cursor.filter(|_| running.can_rescan_all());
                cursors.entry(&migration.plan.application).or_default().push(cursor);
            }
        }
        cursors.retain(|application, _| !self.has_stopped_backward_migration(source, application));
        let earliest = cursors.into_iter().filter_map(|(application, all)| {
            let cursor = all.into_iter().min_by_key(|it| it.map(|it| (it.since, it.offset)));
            Some((application.clone(), cursor.flatten()?))
        });
        earliest.collect()
    }

    /// Returns whether a migration that runs moves backward was stopped, and has not been continued.
    fn has_stopped_backward_migration(&self, source: ClusterId, application: &str) -> bool {
        let all = || self.backward_migrations(source, application);
        all().any(|(_, _, plan, _)| !all().any(|(_, stage, other, _)| !stage.is_final() && other.tables == plan.tables))
    }

    /// Returns whether a stopped migration still needs the chunks of its incomplete source entry.
    pub(super) fn may_resume(&self, id: ChangeId, state: &Replication) -> bool {
        let origin = self.origins.get(&state.origin);
        origin.is_some_and(|it| {
            self.backward_migrations(it.cluster, &it.application)
                .any(|it| it.0 == id)
        })
    }

    /// Returns the state of the stopped migration that a plan continues, or else `new`. If rows were changed in this
    /// cluster meanwhile, the digests differ, which starts a scan.
    pub(super) fn take_resumed_state(&mut self, plan: &PlanMigration, new: Replication) -> Replication {
        let stopped = self
            .backward_migrations(plan.cluster, &plan.application)
            .find(|(_, _, it, state)| {
                (it.since, &it.tables, &state.mapping) == (plan.since, &plan.tables, &new.mapping)
            })
            .filter(|(.., state)| state.origin == new.origin)
            .map(|(id, ..)| id);
        let Some(stopped) = stopped.and_then(|id| self.replications.get_mut(&id)) else {
            return new;
        };
        Replication {
            accepts_history: new.options.accept_restored_source,
            options: new.options,
            staged: stopped.staged.take(),
            verdict: ReplicationVerdict::Pending,
            consistent_at: None,
            has_retried: false,
            last_stuck: None,
            ..stopped.clone()
        }
    }
}
