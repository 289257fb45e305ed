//! Lets a change proceed without voters that are down, provided that the ready voters form a quorum. A returning voter
//! prepares the version before it applies further entries, like any node that encounters an unprepared version.

use std::collections::BTreeSet;

use super::report::settle_readiness;
use crate::{
    Catalog, ChangeEventKind, ChangeId, Code, Decision, Feature, Index, NodeId, ProceedWithout, Stage, Subject, TimeMs,
    refused,
};

/// Returns the entry that lets a change proceed, if the change is waiting only for voters that are `down`.
#[must_use]
pub fn next_without(catalog: &Catalog, id: ChangeId, down: &BTreeSet<NodeId>) -> Option<ProceedWithout> {
    let change = catalog
        .changes
        .get(&id)
        .filter(|change| change.stage == Stage::Preparing)?;
    let upgrade = change.upgrade()?;
    // There is no way to know whether an offline node's binary contains a native version.
    let application = catalog.applications.get(&upgrade.application)?;
    let version = application.versions.get(&upgrade.to)?;
    if version.code == Code::Native || !catalog.has(Feature::AbsentVoters) {
        return None;
    }
    let mut nodes = catalog.required_voters(id);
    nodes.retain(|voter| !super::rehearsal::is_ready(change, *voter));
    let is_absent = |voter: &NodeId| down.contains(voter) && !change.readiness.contains_key(voter);
    let is_worth_it = !nodes.is_empty() && nodes.iter().all(is_absent) && leaves_majority(catalog, id, &nodes);
    is_worth_it.then_some(ProceedWithout { change: id, nodes })
}

/// Stops a change from waiting for the given voters, or rejects the request.
pub(crate) fn go_on_without(catalog: &mut Catalog, index: Index, time: TimeMs, request: ProceedWithout) -> Decision {
    let ProceedWithout { change: id, nodes } = request;
    let Some(change) = catalog.changes.get(&id) else {
        return refused("unknown_change", format!("change {id} does not exist"));
    };
    if change.stage != Stage::Preparing {
        let reason = format!(
            "change {id} is not waiting for any voter: it is {}",
            change.stage.name()
        );
        return refused("step_refused", reason);
    }
    if nodes.is_empty() {
        return refused("step_refused", "specify at least one voter to exclude");
    }
    let awaited = catalog.required_nodes(id);
    let heard = nodes
        .iter()
        .find(|node| !awaited.contains(node) || change.readiness.contains_key(node));
    if let Some(node) = heard {
        let name = catalog.node_name(*node);
        let reason =
            format!("change {id} is not waiting for {name}: that node has already reported, or is not a voter");
        return refused("step_refused", reason);
    }
    if !leaves_majority(catalog, id, &nodes) {
        let reason = format!("change {id} would have no quorum without those voters: start one of them");
        return refused("step_refused", reason);
    }
    let what = ChangeEventKind::ProceededWithout {
        nodes: nodes.iter().map(|node| catalog.named(*node)).collect(),
    };
    catalog.absent.entry(id).or_default().extend(nodes);
    catalog.record_event(id, (index, time), what);
    settle_readiness(catalog, index, time);
    Decision::Done { index }
}

fn leaves_majority(catalog: &Catalog, id: ChangeId, nodes: &BTreeSet<NodeId>) -> bool {
    catalog.is_majority(catalog.required_voters(id).difference(nodes).count())
}

impl Catalog {
    /// Returns the members that must be ready before a change can switch. A security change also waits for the standbys,
    /// because they cannot catch up if it locks them out.
    pub(crate) fn required_nodes(&self, id: ChangeId) -> BTreeSet<NodeId> {
        let mut nodes = self.required_voters(id);
        if self
            .changes
            .get(&id)
            .is_some_and(|change| matches!(change.subject, Subject::Security(_)))
        {
            let is_awaited = |node: &&NodeId| self.absent.get(&id).is_none_or(|absent| !absent.contains(node));
            nodes.extend(self.cluster.standby.nodes.iter().filter(is_awaited));
        }
        nodes
    }

    /// Returns the voters that must be ready before a change can switch.
    #[must_use]
    pub fn required_voters(&self, id: ChangeId) -> BTreeSet<NodeId> {
        let Some(absent) = self.absent.get(&id) else {
            return self.voters.clone();
        };
        let awaited: BTreeSet<NodeId> = self.voters.difference(absent).copied().collect();
        // The membership may have changed since the voters were excluded.
        if self.is_majority(awaited.len()) {
            awaited
        } else {
            self.voters.clone()
        }
    }
}
