//! The part of the standby that has the latest log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use environment::{Instant, timeout};
use machine::log::codec::Codec;
use machine::standby::{Era, Promotion};
use machine::{Body, Entry, NodeId, PromotionError, PromotionReport, PromotionRequest, Recover};
use parking_lot::Mutex;
use tracing::warn;

use super::Promoter;
use super::log_view::LogView;
use super::messages::{Candidacy, PromiseRequest, StandbyState};
use super::plan::Plan;
use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer::frames::Kind;
use crate::raft::{self, Members};
use crate::storage::history;

/// The time within which the standbys must commit the promotion, apart from any replay of the backup's entries.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(30);
/// The part of the bound by which the wait is extended, because the old leader's clock may run more slowly.
const CLOCK_RATE_MARGIN: u32 = 20;

/// Marks this node as a candidate until it is dropped.
struct Attempt(Arc<Mutex<Option<Era>>>);

impl Drop for Attempt {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

impl Promoter {
    pub(super) async fn run_candidacy(&self, candidacy: Candidacy) -> Result<PromotionReport, PromotionError> {
        let Candidacy { request, surveyed } = candidacy;
        let view = self.log_view().await?;
        let plan = self.plan(&view, &surveyed)?;
        let missing_statement = plan.missing_statement(&view, &request.destroyed);
        if request.is_dry_run {
            let mut report = self.report(&view, &plan, &surveyed);
            report.missing_statement = missing_statement;
            self.preview_backup(&view, &plan, &mut report).await;
            return Ok(report);
        }
        if let Some(reason) = missing_statement {
            return Err(PromotionError::refused(reason));
        }
        let eras = surveyed.iter().map(|state| state.era);
        let era = eras.fold(self.fence.era(), Era::max).next();
        let _attempt = self.begin_attempt(era)?;
        let promised = self.collect_promises(era, &view, &surveyed).await;
        let promised_at = self.environment.clock.now();
        let view = self.log_view().await?;
        let plan = self.require_majority(&view, &promised)?;
        self.outwait_old_leader(&view, promised_at).await;
        let extension = self.read_backup(Some(era), &view, &plan).await;
        // The backup's entries can include changes of the members.
        let finished = self.finish(era, &request, &promised).await;
        let mut report = finished.map_err(|error| {
            if self.attempt_state().entered < era {
                error
            } else {
                PromotionError::interrupted(error)
            }
        })?;
        report.backup_entries = extension.entries;
        report.warnings.extend(extension.warnings);
        let absent = surveyed.iter().filter(|state| state.unfit.is_some());
        report
            .warnings
            .extend(absent.filter_map(|state| super::report::exclusion(&view, state)));
        Ok(report)
    }

    /// Plans with those of `states` that can follow this node's log.
    fn plan(&self, view: &LogView, states: &[StandbyState]) -> Result<Plan, PromotionError> {
        // A standby can know that an entry is committed although the log with the highest term has another one there.
        let can_follow = |state: &&StandbyState| {
            let (index, term) = state.committed;
            index <= view.tail.last.0 && !history::contradicts(&self.log, view.tail.last, (index, term))
        };
        let present = states.iter().filter(|state| state.unfit.is_none()).filter(can_follow);
        let present: BTreeSet<NodeId> = present.map(|state| state.node).collect();
        Plan::of(view, self.group.node(), &present)
    }

    fn begin_attempt(&self, era: Era) -> Result<Attempt, PromotionError> {
        let mut running = self.attempt.lock();
        if running.is_some() {
            return Err(PromotionError::refused(
                "another promotion is in progress: `seachange status` shows the voters when it has completed",
            ));
        }
        *running = Some(era);
        Ok(Attempt(self.attempt.clone()))
    }

    async fn collect_promises(&self, era: Era, view: &LogView, surveyed: &[StandbyState]) -> Vec<StandbyState> {
        let request = PromiseRequest {
            era,
            candidate: self.group.node(),
            epoch: view.catalog.epoch() + 1,
        };
        let ask =
            |node: NodeId| self.call::<StandbyState>(node, Kind::StandbyPromise, request.to_bytes(), PEER_CALL_TIMEOUT);
        // This node's own promise comes first, so that it never claims the same era again after a restart.
        let Ok(own) = ask(request.candidate).await else {
            return Vec::new();
        };
        let others = surveyed
            .iter()
            .filter(|state| state.unfit.is_none() && state.node != own.node);
        let promises = futures::future::join_all(others.map(|state| ask(state.node))).await;
        promises.into_iter().flatten().chain([own]).collect()
    }

    fn require_majority(&self, view: &LogView, promised: &[StandbyState]) -> Result<Plan, PromotionError> {
        let contended = |reason: String| PromotionError::Contended { reason };
        let (index, term) = view.tail.last;
        if let Some(later) = promised.iter().find(|state| state.rank() > (term, index)) {
            let name = view.catalog.node_name(later.node);
            return Err(contended(format!("{name} has received further entries: try again")));
        }
        let plan = self.plan(view, promised);
        plan.map_err(|error| contended(format!("too few standbys have promised the new epoch; {error}")))
    }

    /// Waits until a leader that enforces the bound on the loss has stopped serving.
    async fn outwait_old_leader(&self, view: &LogView, promised_at: Instant) {
        let bound = Duration::from_millis(view.bound_ms);
        let deadline = promised_at + bound + bound / CLOCK_RATE_MARGIN;
        self.environment.clock.sleep_until(deadline).await;
    }

    async fn finish(
        &self,
        era: Era,
        request: &PromotionRequest,
        promised: &[StandbyState],
    ) -> Result<PromotionReport, PromotionError> {
        let view = self.log_view().await?;
        let plan = self.plan(&view, promised)?;
        if self.fence.era() > era || self.applied_state.catalog().epoch() > view.catalog.epoch() {
            let reason = "another promotion has overtaken this one".to_owned();
            return Err(PromotionError::Contended { reason });
        }
        let mut report = self.report(&view, &plan, promised);
        let records = self.records(era, &view, &plan, request);
        let records =
            records.ok_or_else(|| PromotionError::refused("a new voter is not a member in the latest log"))?;
        let appended = self.fence.force_append(era, view.tail.last, records, false).await;
        appended.map_err(PromotionError::interrupted)?;
        warn!(epoch = report.epoch, held = %report.held, "promoting the standbys");
        self.group.campaign().await;
        self.await_epoch(report.epoch).await?;
        self.complete_report(&mut report);
        Ok(report)
    }

    /// Returns the records that the log lacks. The promotion precedes the membership, so that no standby can be elected
    /// without it.
    fn records(
        &self,
        era: Era,
        view: &LogView,
        plan: &Plan,
        request: &PromotionRequest,
    ) -> Option<Vec<store::log::Record>> {
        let (term, (held, held_term)) = (era.first_term(), view.tail.last);
        let mut records = Vec::new();
        match &view.unapplied {
            Some(promotion) if held > promotion.recovery.held.next() => return Some(records),
            Some(_) => {}
            None => {
                let recovery = Recover {
                    survivor: self.group.node(),
                    dead: plan.dead.clone(),
                    held,
                    committed: view.tail.committed.0,
                    reason: request.reason.clone(),
                };
                let promotion = Promotion {
                    recovery: recovery.with_nonce(self.environment.chance.next_u64()),
                    held_term,
                    era,
                    voters: plan.voters.clone(),
                    counted: plan.counted.clone(),
                    reinstated: plan.reinstated.clone(),
                };
                // A later time could revert an unconfirmed upgrade before the entry has lifted its deadline.
                let entry = Entry {
                    time: self.applied_state.time(),
                    body: Body::PromoteStandbys(promotion).requested_by(request.by.clone()),
                };
                records.push(raft::machine_record(held.next(), term, entry.to_bytes().into())?);
            }
        }
        let mut nodes = view.tail.members.nodes.clone();
        nodes.retain(|node, _| !plan.dead.contains(node));
        for (node, standby) in &plan.reinstated {
            nodes.insert(*node, standby.registration.peer_address.clone());
        }
        let voters = plan.voter_sets();
        let index = records.last().map_or(held, |record| record.index).next();
        records.push(raft::record_of_members(index, term, Members { voters, nodes })?);
        Some(records)
    }

    /// Waits until this node has applied the promotion, for as long as it keeps applying entries.
    async fn await_epoch(&self, epoch: u64) -> Result<(), PromotionError> {
        let state = &self.applied_state;
        loop {
            let applied = state.applied.get();
            let reached = state.changed.until(|| state.catalog().epoch() >= epoch);
            timeout(&self.environment, COMMIT_TIME_MAX, reached).await.ok();
            if state.catalog().epoch() >= epoch {
                return Ok(());
            }
            if state.applied.get() == applied {
                return Err(PromotionError::interrupted(match state.summary().parked {
                    Some(reason) => format!("the standby with the latest log cannot apply it ({reason})"),
                    None => "a majority of the standbys has not stored the promotion yet".to_owned(),
                }));
            }
        }
    }
}
