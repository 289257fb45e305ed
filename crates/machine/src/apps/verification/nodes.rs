//! Assignment of verification to nodes, and the blockers that verification places on the switch.

use std::collections::BTreeSet;

use crate::apps::rehearsal::{choose, is_ready};
use crate::{
    AssignVerification, BlockerKind, Catalog, ChangeEventKind, ChangeId, Decision, Index, NodeId, Rehearsal, RowTally,
    Stage, TimeMs, VerificationReport, limits, refused,
};

/// Returns the next assignment, if no node has been assigned yet or an assigned node's report is overdue.
#[must_use]
pub fn next_verification(catalog: &Catalog, id: ChangeId, leader: NodeId, now: TimeMs) -> Option<AssignVerification> {
    let change = catalog.changes.get(&id).filter(|change| change.stage == Stage::Ready)?;
    if !is_requested(catalog, id) {
        return None;
    }
    let nothing = Rehearsal::default();
    let data = &catalog.rehearsals.get(&id).unwrap_or(&nothing).data;
    let late: BTreeSet<NodeId> = if now.0.saturating_sub(data.since.0) >= limits::VERIFICATION_MS_MAX {
        data.waiting().collect()
    } else {
        BTreeSet::new()
    };
    if !data.nodes.is_empty() && late.is_empty() {
        return None;
    }
    let nodes = choose(catalog, change, leader, |node| late.contains(&node));
    Some(AssignVerification { change: id, nodes })
}

fn is_requested(catalog: &Catalog, id: ChangeId) -> bool {
    catalog.safeguards(id).is_some_and(|safeguards| safeguards.verify_data)
}

/// Assigns the verification to nodes, or rejects the entry.
pub(crate) fn assign(catalog: &mut Catalog, index: Index, time: TimeMs, assign: AssignVerification) -> Decision {
    let id = assign.change;
    let Some(change) = catalog.changes.get(&id) else {
        return refused("unknown_change", format!("change {id} does not exist"));
    };
    if change.stage != Stage::Ready || !is_requested(catalog, id) {
        let reason = format!("change {id} has no rows to verify at this stage");
        return refused("no_rehearsal", reason);
    }
    if assign.nodes.is_empty() || !assign.nodes.iter().all(|node| is_ready(change, *node)) {
        let reason = "row verification requires nodes that are ready to run the version";
        return refused("no_rehearsal", reason);
    }
    let data = &mut catalog.rehearsals.entry(id).or_default().data;
    // Keep the nodes that have already reported, and replace only the others.
    data.nodes.retain(|node| data.found.contains_key(node));
    data.nodes.extend(assign.nodes);
    data.since = time;
    Decision::Done { index }
}

/// Records a node's verification result.
pub(crate) fn record_verification(
    catalog: &mut Catalog,
    index: Index,
    time: TimeMs,
    report: VerificationReport,
) -> Decision {
    if !report.rows.is_valid() {
        return refused("no_rehearsal", "the report exceeds the size limits");
    }
    let (id, node) = (report.change, catalog.named(report.node));
    let data = catalog.rehearsals.get_mut(&id).map(|rehearsal| &mut rehearsal.data);
    let Some(data) = data.filter(|data| !data.nodes.is_empty()) else {
        let reason = format!("no node is assigned to verify rows for change {id}");
        return refused("no_rehearsal", reason);
    };
    if data.nodes.insert(report.node) {
        // This node was replaced but has now reported, so use its result and stop waiting for one of the replacement
        // nodes.
        let instead = data.waiting().find(|node| *node != report.node);
        if let Some(node) = instead {
            data.nodes.remove(&node);
        }
    }
    if data.found.contains_key(&report.node) {
        return Decision::Done { index };
    }
    let tally = RowTally::of(&report.rows);
    let what = ChangeEventKind::RowsVerified { node, tally };
    data.found.insert(report.node, report.rows);
    catalog.record_event(id, (index, time), what);
    Decision::Done { index }
}

/// Returns the reasons why verification blocks the switch.
pub(in crate::apps) fn blockers(catalog: &Catalog, id: ChangeId) -> Vec<(Option<NodeId>, BlockerKind)> {
    let nothing = Rehearsal::default();
    let rehearsal = catalog.rehearsals.get(&id).unwrap_or(&nothing);
    let data = &rehearsal.data;
    if !is_requested(catalog, id) || data.has_passed() {
        return Vec::new();
    }
    if data.nodes.is_empty() {
        return vec![(None, BlockerKind::RowsToBegin)];
    }
    let waiting = data.waiting().map(|id| {
        let node = catalog.named(id);
        (Some(id), BlockerKind::Rows { node })
    });
    let failed = data.found.iter().filter(|(_, rows)| rows.failed > 0 && !data.approved);
    let failed = failed.map(|(node, rows)| {
        let what = BlockerKind::ApprovalOfRows {
            change: id,
            node: catalog.named(*node),
            tally: RowTally::of(rows),
        };
        (Some(*node), what)
    });
    waiting.chain(failed).collect()
}
