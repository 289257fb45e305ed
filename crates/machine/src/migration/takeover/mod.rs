//! Takeovers, in which this cluster starts to serve another cluster's clients, with all of their state.
//!
//! Migrations have already copied the rows and events, and follow the source. The source cluster writes a fence to its
//! own log. Everything before the fence is then copied to this cluster, together with sessions, consumers and timers.
//! Finally, the source hands over and this cluster starts to serve. Only an entry that names the fence can cause that
//! last step.

mod client_state;
mod config;
mod index_offset;
pub(crate) mod lineage;
pub(super) mod precopy;
mod sessions;

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::change::lifecycle;
use crate::state::machine::{Machine, World};
use crate::{
    Blocker, BlockerKind, Catalog, Change, ChangeEventKind, ChangeId, ClusterId, Decision, Feature, Index, Migration,
    PlanTakeover, Report, Serving, Stage, Step, StepTakeover, Stop, Subject, Takeover, TakeoverStep, TimeMs, limits,
    migration, refused,
};

pub use config::ActiveConfig;

impl Catalog {
    /// Returns the takeover that is in progress, if any.
    #[must_use]
    pub fn takeover(&self) -> Option<(ChangeId, &Takeover)> {
        let under_way = |stage| matches!(stage, Stage::Preparing | Stage::Ready);
        let mut all = self.changes.iter().rev();
        all.find_map(|(id, change)| match &change.subject {
            Subject::Takeover(takeover) if under_way(change.stage) => Some((*id, takeover)),
            _ => None,
        })
    }

    /// Returns the reason why this cluster's own state does not permit the takeover, if there is one.
    #[must_use]
    pub fn takeover_obstacle(&self, plan: &PlanTakeover) -> Option<String> {
        check(self, plan).err()
    }

    fn takeover_mut(&mut self, id: ChangeId) -> Option<(&mut Stage, &mut Takeover)> {
        let change = self.changes.get_mut(&id)?;
        match &mut change.subject {
            Subject::Takeover(takeover) => Some((&mut change.stage, takeover)),
            _ => None,
        }
    }

    /// Returns the running migrations from `cluster`.
    pub fn migrations_from(&self, cluster: ClusterId) -> impl Iterator<Item = (ChangeId, &Change, &Migration)> {
        self.migrations()
            .filter(move |(.., migration)| migration.plan.cluster == cluster)
    }
}

impl Takeover {
    /// Asserts the invariants of a takeover in progress:
    ///
    /// - It began while this cluster served, or after this cluster handed over to the source.
    /// - The transfer of client state, the decision and a pending abort all follow the source's fence.
    /// - This cluster's own client state is deleted only after the decision.
    fn debug_check(&self) {
        debug_assert!(
            self.before == Serving::Here || self.is_reverse(),
            "a takeover begins while this cluster or its source serves"
        );
        debug_assert!(
            self.fence.is_some() || !(self.has_client_state || self.decided || self.giving_up.is_some()),
            "a takeover makes no progress before the fence"
        );
        debug_assert!(
            self.decided || !self.cleared,
            "client state is deleted only after the decision"
        );
    }
}

/// Plans a takeover, or rejects it.
pub(crate) fn plan(catalog: &mut Catalog, at: (Index, TimeMs), plan: PlanTakeover) -> Decision {
    if let Err(reason) = check(catalog, &plan) {
        return refused("takeover_invalid", reason);
    }
    let what = ChangeEventKind::TakeoverPlanned {
        cluster: plan.cluster,
        excluded: plan.excluded.clone(),
    };
    let takeover = Takeover {
        plan,
        fence: None,
        last: Bytes::new(),
        has_client_state: false,
        giving_up: None,
        decided: false,
        cleared: false,
        before: catalog.cluster.service.serving.clone(),
        predecessors: BTreeSet::new(),
    };
    Decision::Planned(lifecycle::begin(catalog, at, Subject::Takeover(takeover), what, ""))
}

/// Validates a plan. The error is a human-readable reason.
fn check(catalog: &Catalog, plan: &PlanTakeover) -> Result<(), String> {
    let cluster = plan.cluster;
    if cluster == catalog.cluster.id {
        return Err("a cluster cannot take over from itself: specify the addresses of the other cluster".to_owned());
    }
    if plan.from.is_empty() || plan.from.len() > limits::MIGRATION_ADDRESSES_MAX {
        let max = limits::MIGRATION_ADDRESSES_MAX;
        return Err(format!("specify 1 to {max} addresses for the source cluster"));
    }
    if let Some((id, _)) = catalog.takeover() {
        return Err(format!(
            "takeover {id} is already in progress: wait for it, or abort it"
        ));
    }
    match &catalog.cluster.service.serving {
        Serving::Here if catalog.cluster.service.predecessors.contains(&cluster) => {
            return Err("this cluster has already taken over from that cluster".to_owned());
        }
        Serving::Here => {}
        Serving::HandedOver { fence, .. } if fence.to == cluster => {}
        Serving::HandedOver { fence, .. } => {
            let to = fence.to.0;
            return Err(format!(
                "cluster {to:016x} has taken over from this cluster: take over from that cluster instead"
            ));
        }
        Serving::Unresolved { .. } => {
            return Err("it is not yet known whether another cluster has taken over from this cluster".to_owned());
        }
        Serving::Fenced { .. } | Serving::TakingOver { .. } => {
            return Err("another cluster is currently taking over from this cluster".to_owned());
        }
    }
    let is_migrated = |name: &&str| {
        catalog
            .migrations_from(cluster)
            .any(|(.., it)| it.plan.application == *name)
    };
    if let Some(name) = catalog.held_schedules().find(is_migrated) {
        return Err(format!(
            "the cluster that takes over holds timers or calls of {name} from an earlier migration, which the source \
             may have run or cancelled since: run `seachange app timers cancel-held {name} --here` on that cluster"
        ));
    }
    let behind = catalog.migrations_from(cluster).find(|(_, change, migration)| {
        change.stage != Stage::Ready || migration.needs_operator() || !migration.source_error.is_empty()
    });
    match behind {
        Some((id, ..)) => Err(format!(
            "migration {id} on the cluster that takes over has not copied all rows, or is blocked: check it with `seachange \
             migrate show {id} --at` on that cluster, and take over when it has caught up"
        )),
        None => Ok(()),
    }
}

/// Performs a step that an operator requested.
pub(crate) fn perform_step(catalog: &mut Catalog, id: ChangeId, step: Step) -> Result<ChangeEventKind, Decision> {
    let Some((stage, takeover)) = catalog.takeover_mut(id) else {
        return Err(refused("unknown_change", format!("change {id} does not exist")));
    };
    let cluster = takeover.plan.cluster;
    let name = cluster.name();
    let reason = match (step, *stage) {
        (Step::Abort, _) if takeover.decided => {
            format!("cluster {name} has already handed over: use `seachange migrate revert` to switch back")
        }
        (Step::Abort, Stage::Preparing | Stage::Ready) if takeover.fence.is_some() => {
            // The reason is stored in replicated state, so its wording is frozen. It is translated for display.
            takeover.giving_up = Some("somebody has given it up".to_owned());
            return Ok(ChangeEventKind::TakeoverAbandoned);
        }
        (Step::Abort, Stage::Preparing | Stage::Ready) => {
            lifecycle::end(catalog, id, Stage::Aborted);
            return Ok(ChangeEventKind::Aborted);
        }
        (Step::Finalize, Stage::Switched) => {
            lineage::schedule_cleanup(catalog, id)?;
            lifecycle::end(catalog, id, Stage::Finalized);
            return Ok(ChangeEventKind::TakeoverFinalized { cluster });
        }
        (Step::Revert, _) => format!("to revert, cluster {name} must take over again: run `seachange migrate revert`"),
        _ => format!("change {id} is a takeover, which proceeds automatically: wait for it, or abort it"),
    };
    Err(refused("step_refused", reason))
}

/// Called when cluster `to` takes over from this one. If this cluster had taken over from `to`, marks that takeover as
/// reverted.
pub(crate) fn mark_reverted(catalog: &mut Catalog, at: (Index, TimeMs), to: ClusterId) {
    let mut all = catalog.changes.iter().rev();
    let back = all.find_map(|(id, change)| match &change.subject {
        Subject::Takeover(takeover) if change.stage == Stage::Switched && takeover.plan.cluster == to => Some(*id),
        _ => None,
    });
    if let Some(id) = back {
        catalog.record_event(id, at, ChangeEventKind::TakeoverReverted { cluster: to });
        lifecycle::end(catalog, id, Stage::Reverted);
    }
}

impl Machine {
    /// Records a step of the takeover, or rejects it.
    pub(crate) fn step_takeover(
        &mut self,
        index: Index,
        request: StepTakeover,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let id = request.change;
        let catalog = self.catalog.clone();
        if request.step == TakeoverStep::Clean && catalog.precopy_to_clean() == Some(id) {
            return self.clean_precopy(world).map(|()| Decision::Done { index });
        }
        let Some((_, takeover)) = catalog.takeover().filter(|(one, _)| *one == id) else {
            let reason = format!("change {id} is not a takeover in progress");
            return Ok(refused("unknown_change", reason));
        };
        takeover.debug_check();
        self.advance_takeover(index, (id, takeover), request.step, world)
    }

    fn advance_takeover(
        &mut self,
        index: Index,
        (id, takeover): (ChangeId, &Takeover),
        step: TakeoverStep,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (catalog, is_known) = (self.catalog.clone(), |fence| takeover.fence == Some(fence));
        match step {
            TakeoverStep::Precopy { after, page, fence }
                if catalog.precopy_cursor(id, takeover).as_ref() == Some(&after) =>
            {
                if let Err(reason) = self.apply_precopy((id, takeover), after, *page, world)? {
                    return Ok(refused("takeover_invalid", reason));
                }
                if let Some(fence) = fence.filter(|it| self.may_record_fence(id, takeover, *it)) {
                    self.record_fence(id, fence, index);
                }
            }
            TakeoverStep::Fenced { fence } if self.may_record_fence(id, takeover, fence) => {
                self.record_fence(id, fence, index)
            }
            TakeoverStep::Fenced { fence } if is_known(fence) => {}
            TakeoverStep::Carry {
                time,
                predecessors,
                after,
                rows,
                all,
            } if takeover.fence.is_some() && !takeover.has_client_state && is_next_page(takeover, &after) => {
                // Advance to the source's log time, so that transferred timers stay consistent with it regardless of
                // the two clusters' clocks.
                self.advance_time(time);
                if let Err(why) = self.stage_client_state(&rows, takeover, world)? {
                    return Ok(refused("takeover_invalid", why));
                }
                index_offset::record(self.catalog_mut(), takeover.plan.cluster, &rows, index);
                if let Some((_, takeover)) = self.catalog_mut().takeover_mut(id) {
                    takeover.last = rows.last().map(|row| row.key.clone()).unwrap_or(after);
                    takeover.has_client_state = all;
                    takeover.predecessors = predecessors;
                }
            }
            TakeoverStep::Open { fence, forced } if is_known(fence) && (takeover.has_client_state || forced) => {
                self.activate_and_open(id, takeover, forced, index, world)?;
            }
            TakeoverStep::Fail { reason, lifted } if !takeover.decided => {
                if lifted || takeover.fence.is_none() {
                    self.abandon(id, takeover, reason, index, world)?;
                } else if let Some((_, takeover)) = self.catalog_mut().takeover_mut(id) {
                    takeover.giving_up.get_or_insert(reason);
                }
            }
            _ => {
                let reason = format!(
                    "the step for takeover {id} is stale: the takeover has changed since the step was proposed"
                );
                return Ok(refused("takeover_passed", reason));
            }
        }
        self.catalog.debug_check_serving(index);
        Ok(Decision::Done { index })
    }

    fn may_record_fence(&self, id: ChangeId, takeover: &Takeover, fence: Index) -> bool {
        takeover.fence.is_none()
            // Another cluster may have taken over from this one since the plan was made.
            && self.catalog.cluster.service.serving.is_unchanged(&takeover.before)
            // A recorded fence permits a forced takeover, which would run an outdated timer a second time.
            && self.catalog.precopied(id).is_none_or(|it| it.covers(fence))
    }

    fn record_fence(&mut self, id: ChangeId, fence: Index, index: Index) {
        let at = (index, self.position.time);
        let catalog = self.catalog_mut();
        catalog.cluster.service.fences += 1;
        catalog.cluster.service.serving = Serving::TakingOver { change: id };
        let has_index_offset = catalog.has(Feature::VerifiedMigrations);
        if let Some((stage, takeover)) = catalog.takeover_mut(id) {
            if has_index_offset {
                takeover.last = Bytes::from_static(index_offset::FIRST_KEY);
            }
            debug_assert_eq!(*stage, Stage::Preparing, "a takeover is fenced only once");
            *stage = Stage::Ready;
            takeover.fence = Some(fence);
        }
        catalog.record_event(id, at, ChangeEventKind::OtherFenced { fence });
    }

    /// Activates one batch of the staged state, so that no entry takes long, and starts serving after the last batch.
    /// This cannot be undone.
    fn activate_and_open(
        &mut self,
        id: ChangeId,
        takeover: &Takeover,
        forced: bool,
        index: Index,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        debug_assert_eq!(
            self.catalog.cluster.service.serving,
            Serving::TakingOver { change: id },
            "staged state is activated only while taking over"
        );
        if forced && self.catalog.has(Feature::Calls) {
            self.catalog_mut().cluster.calls.is_takeover_forced = true;
        }
        let cleared = takeover.cleared || !takeover.is_reverse() || self.delete_outdated_state(world)?;
        let is_news = !takeover.decided || cleared != takeover.cleared;
        if is_news && let Some((_, takeover)) = self.catalog_mut().takeover_mut(id) {
            (takeover.decided, takeover.cleared) = (true, cleared);
        }
        if cleared && self.activate_staged(takeover, world)? {
            if self.catalog.is_forcing_takeover() {
                self.force_kafka_takeover(index, takeover, world)?;
            }
            if self.catalog.precopied(id).is_some() {
                self.release_precopy(world)?;
                self.activate_keys(id, takeover.plan.cluster, world.txn)?;
            }
            for (.., migration) in self.catalog.clone().migrations_from(takeover.plan.cluster) {
                self.release_schedule(&migration.plan.application, world)?;
            }
            self.open(id, takeover, forced, index);
        }
        Ok(())
    }

    fn open(&mut self, id: ChangeId, takeover: &Takeover, forced: bool, index: Index) {
        debug_assert!(
            self.catalog.takeover().is_some_and(|(_, it)| it.decided && it.cleared),
            "serving starts only after the decision and the cleanup"
        );
        let at = (index, self.position.time);
        let cluster = takeover.plan.cluster;
        let catalog = self.catalog_mut();
        // The source may have resumed serving, and sent calls, after their transfer.
        if std::mem::take(&mut catalog.cluster.calls.is_takeover_forced) {
            catalog.cluster.calls.continue_from_outdated_state();
        }
        let own = catalog.cluster.id;
        let service = &mut catalog.cluster.service;
        service.predecessors.extend(takeover.predecessors.iter().copied());
        service.predecessors.insert(cluster);
        service.predecessors.remove(&own);
        service.serving = Serving::Here;
        catalog.continue_indexes(index, cluster, takeover.fence.unwrap_or_default());
        catalog.update_relative(cluster, index, |relative| {
            relative.addresses.clone_from(&takeover.plan.from);
            relative.cleanup = None;
        });
        if let Some(change) = catalog.changes.get_mut(&id) {
            change.stage = Stage::Switched;
            change.switch_index = Some(index);
        }
        let from_index = index.next();
        catalog.record_event(id, at, ChangeEventKind::TakenOver { from_index, forced });
        migration::journal::record_for_revert(catalog, cluster, index);
        migration::end_from(catalog, cluster, at);
    }

    fn abandon(
        &mut self,
        id: ChangeId,
        takeover: &Takeover,
        reason: String,
        index: Index,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        self.discard_staged(world)?;
        let at = (index, self.position.time);
        let catalog = self.catalog_mut();
        if catalog.cluster.service.serving == (Serving::TakingOver { change: id }) {
            catalog.cluster.service.serving = takeover.before.clone();
        }
        let mut reason = reason;
        reason.truncate(reason.floor_char_boundary(limits::REASON_BYTES_MAX));
        catalog.record_event(id, at, ChangeEventKind::TakeoverFailed { reason });
        lifecycle::end(catalog, id, Stage::Aborted);
        Ok(())
    }
}

/// Returns whether a page of client state that starts after the key `after` continues the transfer.
fn is_next_page(takeover: &Takeover, after: &[u8]) -> bool {
    takeover.last == after || (after.is_empty() && takeover.last == index_offset::FIRST_KEY)
}

/// Returns the takeover's blockers.
pub(crate) fn report(change: &Change, takeover: &Takeover) -> Report {
    let is_open = matches!(change.stage, Stage::Preparing | Stage::Ready);
    let since = change.history.last().map_or(TimeMs(0), |event| event.time);
    let blocker = Blocker {
        node: None,
        since,
        kind: BlockerKind::OtherCluster {
            cluster: takeover.plan.cluster,
            is_fenced: takeover.fence.is_some(),
        },
    };
    Report {
        blockers: is_open.then_some(blocker).into_iter().collect(),
        due: None,
    }
}
