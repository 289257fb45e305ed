//! Making a promise, and releasing one that no candidate needs.

use std::time::Duration;

use machine::standby::Era;
use machine::{NodeId, PromotionError};
use tracing::{info, warn};

use super::messages::{AttemptState, PromiseRequest, StandbyState};
use super::{Promoter, refused};
use crate::background::StateWatch;
use crate::limits::CLOCK_CALL_TIMEOUT;
use crate::peer::frames::Kind;
use crate::state::promises::Promise;
use crate::storage::error::StorageError;

const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

impl Promoter {
    /// Promises an era, and returns the end of the log, which the old voters can no longer change.
    pub(super) async fn promise(&self, request: PromiseRequest) -> Result<StandbyState, PromotionError> {
        let PromiseRequest { era, candidate, epoch } = request;
        if self.applied_state.catalog().epoch() >= epoch {
            return Err(PromotionError::refused(format!("it is already in epoch {epoch}")));
        }
        if era <= self.fence.entered()
            || !self
                .store_promise(Promise { era, candidate, epoch })
                .await
                .map_err(refused)?
        {
            return Err(PromotionError::refused("it takes part in another promotion"));
        }
        warn!(%candidate, epoch, "this standby has promised a new epoch, and no longer follows the voters");
        self.fence.drain().await;
        self.own_state().await.map_err(refused)
    }

    async fn store_promise(&self, promise: Promise) -> Result<bool, StorageError> {
        let lifecycle = self.maintenance.lifecycle().clone();
        let make = move || Ok(lifecycle.promises().make(promise)?);
        self.maintenance.work("promise", make).await
    }

    pub(super) fn attempt_state(&self) -> AttemptState {
        // An attempt enters its era before it ends, so read these in the opposite order.
        let running = *self.attempt.lock();
        let vote = self.log.read_vote().map(|vote| Era::of(vote.term));
        AttemptState {
            running,
            entered: self.fence.entered().max(vote.unwrap_or_default()),
            is_intact: self.maintenance.lifecycle().votes_from().is_none(),
            epoch: self.applied_state.catalog().epoch(),
        }
    }

    /// Returns the era of the last applied entry.
    pub fn applied_era(&self) -> Era {
        let term = self.log.term_at(self.applied_state.applied.get());
        Era::of(term.unwrap_or_default())
    }

    /// Returns the reason for the removal of `node`, unless a promotion that this node has yet to apply may undo it.
    pub fn removal_reason(&self, node: NodeId) -> Option<String> {
        if !self.applied_state.catalog().was_removed(node) {
            return None;
        }
        // The catalog is read again, because it must be at least as new as the era.
        let is_settled = self.applied_era() >= self.fence.era();
        let catalog = self.applied_state.catalog();
        let is_final = is_settled || catalog.supersession(node).is_some();
        (is_final && catalog.was_removed(node)).then(|| catalog.removal_reason(node))
    }

    /// Returns the promise that keeps this node from following the old voters, while no candidate has used it.
    pub fn open_promise(&self) -> Option<Promise> {
        let last = self.maintenance.lifecycle().promises().last();
        last.filter(|promise| promise.era > self.fence.entered())
    }

    /// Returns whether this node has begun a promotion that is neither running here nor led by any node.
    pub fn is_interrupted(&self) -> bool {
        let is_standby = self.applied_state.catalog().is_standby(self.group.node());
        let has_leader = self.group.leader().is_some_and(|leader| leader != NodeId(0));
        is_standby && !has_leader && self.attempt.lock().is_none() && self.fence.entered() > self.applied_era()
    }

    /// Releases the promises of attempts that have ended without effect.
    pub async fn review_promises(self, watch: StateWatch) {
        while watch.pause(REVIEW_INTERVAL).await {
            let era = self.fence.entered();
            let result = match self.open_promise() {
                Some(promise) if self.is_obsolete(promise).await => self.release(promise).await,
                // A node can enter an era without a promise. The file lets it remember that through a rebuild.
                None if era > self.maintenance.lifecycle().promises().era() => {
                    let (candidate, epoch) = (NodeId(0), self.applied_state.catalog().epoch());
                    self.store_promise(Promise { era, candidate, epoch }).await.map(drop)
                }
                Some(_) | None => Ok(()),
            };
            if let Err(error) = result {
                warn!(%error, "cannot update this node's promises");
            }
        }
    }

    async fn is_obsolete(&self, promise: Promise) -> bool {
        let catalog = self.applied_state.catalog();
        let ask = |node: NodeId| async move {
            let state = self.call::<AttemptState>(node, Kind::StandbyAttempt, Vec::new(), CLOCK_CALL_TIMEOUT);
            Some((node, state.await.ok()?))
        };
        let mut nodes = &catalog.cluster.standby.nodes | &[promise.candidate].into();
        if !catalog.is_standby(self.group.node()) {
            nodes.extend(&catalog.voters);
        }
        let states = futures::future::join_all(nodes.into_iter().map(ask)).await;
        states.into_iter().flatten().any(|(node, state)| {
            let is_abandoned = node == promise.candidate && state.is_intact && state.running != Some(promise.era);
            // If a promotion is committed, any later candidate has it, and could only repeat the election.
            let is_decided = state.epoch >= promise.epoch;
            state.entered < promise.era && (is_abandoned || is_decided)
        })
    }

    async fn release(&self, promise: Promise) -> Result<(), StorageError> {
        let lifecycle = self.maintenance.lifecycle().clone();
        let release = move || Ok(lifecycle.promises().release(promise)?);
        self.maintenance.work("promise", release).await?;
        info!(candidate = %promise.candidate, "an attempt at a promotion has ended without effect");
        Ok(())
    }
}
