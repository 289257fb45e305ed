//! Tracks which cluster serves this cluster's clients: this one, or another one that has taken over.
//!
//! The log of the serving cluster decides. After a fence entry, no client requests are applied until the cluster either
//! hands over permanently or lifts the fence. Requests that a leader appended after the fence have no effect, and the
//! nodes that received them resend them after the decision.

use crate::state::machine::{Machine, Output, World};
use crate::{
    Body, Catalog, ClusterId, Decision, Feature, Fence, HandOver, HandoverStep, Index, Serving, Step, Stop, Successors,
    TimeMs, limits, refused,
};

impl Catalog {
    /// Returns the HTTP addresses of all members.
    #[must_use]
    pub fn http_addresses(&self) -> Vec<String> {
        let members = self.voters.iter().chain(&self.learners);
        let nodes = members.filter_map(|node| self.cluster.nodes.get(node));
        nodes.map(|node| node.http_address.clone()).collect()
    }

    /// Returns whether an entry must wait until it is decided which cluster serves. This applies to client requests,
    /// and to application changes, which the other cluster would miss.
    #[must_use]
    pub fn must_defer(&self, body: &Body) -> bool {
        if let Body::ChangeStep(request) = body.bare()
            && matches!(request.step, Step::Switch | Step::Revert)
            && self.upgrade(request.change).is_some()
        {
            return self.defers_upgrades();
        }
        match &self.cluster.service.serving {
            Serving::Here => false,
            Serving::HandedOver { .. } | Serving::Unresolved { .. } => body.is_client_request(),
            Serving::Fenced { .. } if matches!(body.bare(), Body::TrimStreams(_)) => self.has(Feature::FencedTrims),
            Serving::Fenced { .. } | Serving::TakingOver { .. } => {
                body.is_client_request() || body.changes_applications()
            }
        }
    }

    /// Returns whether the active versions must stay as the cluster that takes over has checked them.
    pub(crate) fn defers_upgrades(&self) -> bool {
        matches!(self.cluster.service.serving, Serving::Fenced { .. }) && self.has(Feature::FencedUpgrades)
    }

    /// Asserts the invariants of the serving state as of the entry at `index`:
    ///
    /// - The cluster is taking over exactly while a takeover in progress knows the source's fence.
    /// - A fenced cluster has no takeover in progress.
    /// - A handover follows its fence, and neither is after `index`.
    /// - Ownership is unresolved only while a response is pending.
    pub(super) fn debug_check_serving(&self, index: Index) {
        if !cfg!(debug_assertions) {
            return;
        }
        let taking_over = match &self.cluster.service.serving {
            Serving::Here => None,
            Serving::TakingOver { change } => Some(*change),
            Serving::Fenced { fence } => {
                debug_assert!(fence.index <= index, "a fence is an applied entry");
                debug_assert!(self.takeover().is_none(), "a fenced cluster does not take over");
                None
            }
            Serving::HandedOver { fence, index: since } => {
                debug_assert!(fence.index < *since && *since <= index, "a handover follows its fence");
                None
            }
            Serving::Unresolved { pending, .. } => {
                debug_assert!(!pending.is_empty(), "unresolved ownership awaits a response");
                None
            }
        };
        let fenced = self.takeover().filter(|(_, takeover)| takeover.fence.is_some());
        debug_assert_eq!(
            taking_over,
            fenced.map(|(id, _)| id),
            "the serving state names the fenced takeover"
        );
    }
}

impl Machine {
    /// Advances past a request entry that follows a fence, without applying it.
    pub(crate) fn discard_fenced(&mut self, index: Index, time: TimeMs) -> Output {
        self.advance_time(time);
        self.trail.clear();
        crate::log::codec::Codec::encode(&index, &mut self.trail);
        self.position.digest.chain(&self.trail);
        self.position.applied = index;
        Output::Void
    }

    /// Returns a refusal if the entry must wait until it is decided which cluster serves.
    pub(crate) fn not_serving(&self, body: &Body) -> Option<Decision> {
        let reason = "this cluster is not serving clients, so the request had no effect";
        self.catalog.must_defer(body).then(|| refused("not_serving", reason))
    }

    /// Applies or refuses a step of a handover.
    pub(crate) fn hand_over(
        &mut self,
        index: Index,
        request: HandOver,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let time = self.position.time;
        let others = self.catalog.cluster.service.others();
        match request.step {
            HandoverStep::Reopen if !others.is_empty() && self.catalog.takeover().is_none() => {
                self.reopen(index, time, &others, world)?;
                Ok(Decision::Done { index })
            }
            _ => {
                let before = cfg!(debug_assertions).then(|| self.catalog.cluster.service.serving.clone());
                let decision = hand_over(self.catalog_mut(), index, time, request);
                debug_assert!(
                    before.is_none_or(|before| is_handover_transition(&before, &self.catalog.cluster.service.serving)),
                    "a handover requires its fence, and is permanent"
                );
                self.catalog.debug_check_serving(index);
                Ok(decision)
            }
        }
    }

    /// Resumes serving after the other cluster has been lost. The other cluster's activity since the handover is
    /// unknown, and any command that it may have executed must not run again. All sessions are therefore expired,
    /// transactional producers are fenced, and calls and new request keys are paused. Below level 5, the timers that
    /// became due in the meantime are deleted.
    fn reopen(&mut self, index: Index, time: TimeMs, others: &Successors, world: &mut World<'_>) -> Result<(), Stop> {
        self.sessions.forget_all();
        self.pause_new_keys();
        if self.catalog.has(Feature::JournaledTimers) {
            self.review_schedules(world)?;
            self.purge_replies_of_dropped_collections(index);
        } else {
            self.forget_timers_due(world)?;
        }
        self.fence_transactions(index, |_| true, world)?;
        let catalog = self.catalog_mut();
        catalog.continue_indexes_of_successor(index);
        catalog.cluster.calls.continue_from_outdated_state();
        catalog.cluster.service.fences += 1;
        catalog.cluster.service.serving = Serving::Here;
        catalog.cluster.service.successors.clear();
        for (other, addresses) in others {
            catalog.update_relative(*other, index, |relative| relative.addresses.clone_from(addresses));
            super::end_from(catalog, *other, (index, time));
        }
        Ok(())
    }

    /// Deletes the replies of the collections that the lost cluster has dropped, whose documents may be deleted here too.
    fn purge_replies_of_dropped_collections(&mut self, index: Index) {
        let catalog = self.catalog.clone();
        let migrations = catalog
            .migrations()
            .filter(|(.., it)| catalog.is_builtin_documents(&it.plan.application));
        for observed in migrations.filter_map(|(id, ..)| catalog.observations.get(&id)) {
            for collection in &observed.source.dropped_tables {
                self.purge_replies(index, crate::DOCUMENTS, Some(collection));
            }
        }
    }

    /// Releases the timers that were copied back with their rows, and holds the others. The host sets those of the
    /// collections, which can run again.
    fn review_schedules(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        for name in catalog
            .applications
            .keys()
            .filter(|it| !catalog.is_builtin_documents(it))
        {
            let migrations = catalog.migrations().filter(|(.., it)| it.plan.application == *name);
            let mut states = migrations.filter_map(|(id, ..)| catalog.replications.get(&id));
            if catalog.has_complete_schedule(name) && !states.any(|it| it.is_scanning()) {
                self.release_schedule(name, world)?;
            } else {
                self.hold_schedule(name, world)?;
            }
        }
        Ok(())
    }
}

fn hand_over(catalog: &mut Catalog, index: Index, time: TimeMs, request: HandOver) -> Decision {
    if let Some(decision) = resolve_ownership(catalog, index, time, &request) {
        return decision;
    }
    let HandOver { to, change, step } = request;
    let is_its = |fence: &Fence| fence.to == to && fence.change == change;
    let serving = catalog.cluster.service.serving.clone();
    match (step, serving) {
        (HandoverStep::Announce { addresses }, _) => announce(catalog, index, to, addresses),
        (HandoverStep::Fence { addresses, .. }, _) if to == catalog.cluster.id || !are_addresses(&addresses) => {
            let reason = "a handover requires a different target cluster and valid addresses for its nodes";
            refused("handover_invalid", reason)
        }
        (HandoverStep::Fence { addresses, hold_ms }, serving) => {
            let until = TimeMs(time.0.saturating_add(hold_ms.clamp(1, limits::FENCE_MS_MAX)));
            let fence = Fence {
                index,
                to,
                change,
                addresses,
                until,
            };
            set_fence(catalog, fence, serving)
        }
        (HandoverStep::Commit { fence: at }, Serving::Fenced { fence }) if is_its(&fence) && fence.index == at => {
            catalog.cluster.service.serving = Serving::HandedOver { fence, index };
            super::takeover::mark_reverted(catalog, (index, time), to);
            Decision::Done { index }
        }
        (HandoverStep::Commit { fence: at }, Serving::HandedOver { fence, index })
            if is_its(&fence) && fence.index == at =>
        {
            Decision::Done { index }
        }
        (HandoverStep::Lift { fence: at }, Serving::Fenced { fence })
            if is_its(&fence) && at.is_none_or(|at| at == fence.index) =>
        {
            catalog.cluster.service.serving = Serving::Here;
            Decision::Done { index }
        }
        (HandoverStep::Lift { .. }, Serving::HandedOver { fence, .. }) if is_its(&fence) => refused(
            "handed_over",
            "this cluster has already handed over, which can only be undone by a takeover in the opposite direction",
        ),
        // The fence has already been lifted, or never existed.
        (HandoverStep::Lift { .. }, _) => Decision::Done { index },
        (HandoverStep::Commit { .. }, _) => {
            let reason =
                "the fence was lifted before the handover, so this cluster is still serving: start the takeover again";
            refused("fence_lifted", reason)
        }
        (HandoverStep::Reopen, _) => refused(
            "handover_invalid",
            "this cluster has not handed over to another cluster, or is already taking over again (abort that takeover \
             first)",
        ),
    }
}

/// Returns whether a step other than a reopening may change the serving state from `before` to `after`.
fn is_handover_transition(before: &Serving, after: &Serving) -> bool {
    match (before, after) {
        (Serving::Here, Serving::Fenced { .. })
        | (Serving::Fenced { .. }, Serving::Here)
        | (Serving::Unresolved { .. }, Serving::Unresolved { .. } | Serving::Here | Serving::HandedOver { .. }) => true,
        (Serving::Fenced { fence }, Serving::HandedOver { fence: committed, .. }) => fence == committed,
        _ => after.is_unchanged(before),
    }
}

fn announce(catalog: &mut Catalog, index: Index, to: ClusterId, addresses: Vec<String>) -> Decision {
    let own = catalog.cluster.id;
    let successors = &mut catalog.cluster.service.successors;
    if addresses.is_empty() {
        successors.remove(&to);
        return Decision::Done { index };
    }
    if to == own || !are_addresses(&addresses) {
        let reason = "a successor must be a different cluster, with valid addresses for its nodes";
        return refused("handover_invalid", reason);
    }
    if successors.len() >= limits::SUCCESSORS_MAX && !successors.contains_key(&to) {
        let max = limits::SUCCESSORS_MAX;
        let reason = format!(
            "{max} other clusters already replicate from this cluster: stop their migrations that are no longer \
                 needed"
        );
        return refused("handover_invalid", reason);
    }
    record_successor(catalog, index, to, addresses);
    Decision::Done { index }
}

fn record_successor(catalog: &mut Catalog, index: Index, to: ClusterId, addresses: Vec<String>) {
    let is_new = catalog.cluster.service.successors.insert(to, addresses).is_none();
    if is_new && !catalog.cluster.standby.nodes.is_empty() {
        catalog.cluster.standby.successor_at = index;
    }
}

/// Sets a fence for another cluster. If the fence already exists, returns its index.
fn set_fence(catalog: &mut Catalog, request: Fence, serving: Serving) -> Decision {
    let is_its = |fence: &Fence| fence.to == request.to && fence.change == request.change;
    let is_free = catalog.takeover().is_none();
    let service = &mut catalog.cluster.service;
    match serving {
        Serving::Here if is_free => {
            let (index, to, addresses) = (request.index, request.to, request.addresses.clone());
            service.fences += 1;
            service.serving = Serving::Fenced { fence: request };
            record_successor(catalog, index, to, addresses);
            Decision::Done { index }
        }
        Serving::Fenced { fence } if is_its(&fence) => Decision::Done { index: fence.index },
        // The other cluster's addresses have changed, or it has lost the record of its takeover and is repeating it.
        Serving::HandedOver { fence, index } if fence.to == request.to => {
            let at = fence.index;
            let Fence { change, addresses, .. } = request;
            let fence = Fence {
                change,
                addresses,
                ..fence
            };
            service.serving = Serving::HandedOver { fence, index };
            Decision::Done { index: at }
        }
        _ => refused(
            "not_serving",
            "this cluster cannot hand over, because another cluster is serving its clients or is about to",
        ),
    }
}

/// Applies another cluster's response to this cluster's query about which of the two is serving. Returns `None` if the
/// entry is not a response for the current [`Serving::Unresolved`] state.
fn resolve_ownership(catalog: &mut Catalog, index: Index, time: TimeMs, request: &HandOver) -> Option<Decision> {
    let (id, service) = (catalog.cluster.id, &mut catalog.cluster.service);
    let Serving::Unresolved {
        pending,
        own,
        index: since,
    } = &mut service.serving
    else {
        return None;
    };
    let (is_same, since) = (*own == id, *since);
    let serves = match request.step {
        HandoverStep::Commit { fence } if fence == since => true,
        HandoverStep::Lift { fence: Some(fence) } if fence == since => false,
        _ => return None,
    };
    if serves && !is_same {
        let reason = "the other cluster took over from the cluster whose backup this cluster was restored from, not from this \
             cluster";
        return Some(refused("handover_invalid", reason));
    }
    let addresses = pending.remove(&request.to)?;
    if serves {
        let fence = Fence {
            index: since,
            to: request.to,
            change: request.change,
            addresses,
            until: time,
        };
        service.serving = Serving::HandedOver { fence, index };
        super::takeover::mark_reverted(catalog, (index, time), request.to);
        return Some(Decision::Done { index });
    }
    if pending.is_empty() {
        service.serving = Serving::Here;
    }
    if !is_same {
        service.successors.remove(&request.to);
    }
    Some(Decision::Done { index })
}

pub(super) fn are_addresses(addresses: &[String]) -> bool {
    let is_one = |address: &String| !address.is_empty() && address.len() <= limits::ADDRESS_BYTES_MAX;
    (1..=limits::NODES_MAX).contains(&addresses.len()) && addresses.iter().all(is_one)
}
