//! Online changes of connection security: requiring TLS or allowing plaintext again, and rotating certificate
//! authorities (CAs).
//!
//! Certificates and keys are stored in each node's files. The log contains the cluster-wide settings: whether TLS is
//! required, which CAs are trusted in addition to those in the files, and which are distrusted. Every voter and
//! standby reports whether it, and the clients that have recently connected to it, could work with the planned settings.

use crate::change::lifecycle;
use crate::log::codec::Codec;
use crate::{
    Blocker, BlockerKind, Catalog, Change, ChangeEventKind, ChangeId, Decision, Index, PlanSecurity, Readiness, Report,
    SecurityChange, Stage, Step, Subject, TimeMs, limits, refused,
};

impl Catalog {
    /// Returns the running security change, if any.
    #[must_use]
    pub fn security_change(&self) -> Option<(ChangeId, &Change, &SecurityChange)> {
        self.changes.iter().find_map(|(id, change)| match &change.subject {
            Subject::Security(securing) if !change.stage.is_final() => Some((*id, change, securing)),
            _ => None,
        })
    }
}

/// Plans a security change, or rejects it.
pub(crate) fn plan(catalog: &mut Catalog, at: (Index, TimeMs), plan: PlanSecurity) -> Decision {
    let PlanSecurity { security, finalize } = plan;
    let before = catalog.cluster.security.clone();
    if security == before {
        return refused("security_invalid", PlanSecurity::UNCHANGED);
    }
    if let Some((id, change, _)) = catalog.security_change() {
        let message = match change.stage {
            Stage::Switched => {
                format!("change {id} can still be reverted: finalize it first (seachange change finalize {id})")
            }
            _ => format!("change {id} is in progress: wait for it, or abort it"),
        };
        return refused("change_running", message);
    }
    let bytes = security.to_bytes().len();
    if bytes > limits::SECURITY_BYTES_MAX {
        let max = limits::SECURITY_BYTES_MAX;
        return refused(
            "security_invalid",
            format!("the CA certificates total {bytes} bytes, which exceeds the limit of {max} bytes"),
        );
    }
    let security_change = SecurityChange {
        before,
        after: security,
        finalize,
    };
    let what = ChangeEventKind::SecurityPlanned {
        description: security_change.to_string(),
    };
    let subject = Subject::Security(security_change);
    Decision::Planned(lifecycle::begin(catalog, at, subject, what, ""))
}

/// Moves the running security change between `Preparing` and `Ready`.
pub(crate) fn settle(catalog: &mut Catalog, index: Index, time: TimeMs) {
    let Some((id, change, _)) = catalog.security_change() else {
        return;
    };
    let is_ready = unready_nodes(catalog, id, change).is_empty();
    let (stage, what) = match (change.stage, is_ready) {
        (Stage::Preparing, true) => (Stage::Ready, ChangeEventKind::EveryVoterReady { others: false }),
        (Stage::Ready, false) => (Stage::Preparing, ChangeEventKind::SecurityWaits),
        _ => return,
    };
    if let Some(change) = catalog.changes.get_mut(&id) {
        change.stage = stage;
    }
    catalog.record_event(id, (index, time), what);
}

fn unready_nodes(catalog: &Catalog, id: ChangeId, change: &Change) -> Vec<Blocker> {
    let since = change.history.last().map_or(TimeMs(0), |event| event.time);
    let waits = catalog.required_nodes(id).into_iter().filter_map(|node| {
        let reason = match change.readiness.get(&node) {
            Some(Readiness::Ready { .. }) => return None,
            Some(Readiness::Failed { reason }) => reason.clone(),
            None => String::new(),
        };
        let kind = BlockerKind::Secured {
            change: id,
            node: catalog.named(node),
            reason,
        };
        let node = Some(node);
        Some(Blocker { node, since, kind })
    });
    waits.collect()
}

/// Returns the change's blockers, and the step that is due.
pub(crate) fn report(catalog: &Catalog, id: ChangeId, change: &Change) -> Report {
    match change.stage {
        Stage::Preparing | Stage::Ready => {
            let blockers = unready_nodes(catalog, id, change);
            // Only a readiness report moves the change to `Ready`. It is still `Preparing` if its last blocker was a
            // voter that has been excluded or removed, and every release accepts the switch at that stage too.
            let due = blockers.is_empty().then_some(Step::Switch);
            Report { blockers, due }
        }
        Stage::Switched | Stage::Finalized | Stage::Aborted | Stage::Reverted => Report::default(),
    }
}

/// Performs a step that the change's stage allows.
pub(crate) fn perform_step(
    catalog: &mut Catalog,
    index: Index,
    id: ChangeId,
    step: Step,
) -> Result<ChangeEventKind, Decision> {
    let unknown = || refused("unknown_change", format!("change {id} does not exist"));
    let change = catalog.changes.get(&id).ok_or_else(unknown)?;
    let Subject::Security(security_change) = &change.subject else {
        return Err(unknown());
    };
    let SecurityChange {
        before,
        after,
        finalize,
    } = security_change.clone();
    match step {
        Step::Switch => {
            if let Some(blocker) = unready_nodes(catalog, id, change).first() {
                let message = format!("change {id} cannot take effect: {}", blocker.kind);
                return Err(refused("change_blocked", message));
            }
            let what = after.tls_only;
            catalog.cluster.security = after;
            if let Some(change) = catalog.changes.get_mut(&id) {
                change.switch_index = Some(index);
            }
            let stage = if finalize { Stage::Finalized } else { Stage::Switched };
            lifecycle::end(catalog, id, stage);
            Ok(ChangeEventKind::SecuritySwitched {
                tls_only: what,
                finalized: finalize,
            })
        }
        Step::Revert => {
            catalog.cluster.security = before;
            lifecycle::end(catalog, id, Stage::Reverted);
            Ok(ChangeEventKind::SecurityReverted)
        }
        Step::Finalize => {
            lifecycle::end(catalog, id, Stage::Finalized);
            Ok(ChangeEventKind::SecurityFinalized)
        }
        Step::Abort => {
            lifecycle::end(catalog, id, Stage::Aborted);
            Ok(ChangeEventKind::Aborted)
        }
        Step::Confirm | Step::Approve => Err(refused(
            "step_refused",
            format!("change {id} needs no confirmation or approval: it takes effect when every voter is ready"),
        )),
    }
}
