//! The problems that this node has detected in the cluster's data.

use std::collections::BTreeSet;

use environment::{Restart, TaskGroup};
use machine::{Catalog, NodeId, Problem, ProblemKind, Serving};

use super::handle::Handle;
use crate::migration::monitor::incoming::recorded_problem;
use crate::state::applied_state::{AppliedSummary, DuplicateNodes};
use crate::storage::jobs::Job;

/// Returns all problems that this node reports.
pub fn of(handle: &Handle, summary: &AppliedSummary) -> Vec<Problem> {
    let (state, catalog) = (&handle.applied_state, &summary.catalog);
    let mut problems = in_state(summary, &state.duplicates());
    if handle.group.is_leader() {
        let now = handle.metrics.clock.now();
        let reported = state.cluster_reports.problems(catalog, now).into_iter();
        problems.extend(reported.filter(|problem| problem.kind != ProblemKind::SplitBrain || catalog.serves()));
    }
    problems.extend(handle.vitals.problems(handle.metrics.clock.now()));
    problems.extend(handle.tiering_problem(summary));
    problems.extend(handle.tiering_damage());
    // A lone node has no member to differ from.
    if catalog.cluster.nodes.len() > 1 {
        let (disk, name) = (handle.maintenance.lifecycle().disk(), catalog.node_name(handle.node));
        problems.extend(handle.lost_events.problem(&**disk, &name));
    }
    problems.extend(handle.call_problems(summary));
    problems.extend(super::reader_problems::of(handle, catalog));
    if catalog.erasure.is_some() {
        let now = handle.clocks.lower_bound();
        problems.extend(handle.erasure.problems(catalog, &handle.streams, handle.node, now));
    }
    if let Some(promise) = handle.promoter.open_promise() {
        let (name, candidate) = (catalog.node_name(handle.node), catalog.node_name(promise.candidate));
        problems.push(ProblemKind::ReplicationStalled.with(format!(
            "node {name} accepts no entries, because it has promised a new epoch to {candidate}. If that promotion was \
             interrupted, start {candidate}; if {candidate} is lost, promote again or replace {name}"
        )));
    } else if handle.promoter.is_interrupted() {
        problems.push(ProblemKind::ReplicationStalled.with(format!(
            "node {} accepts no entries from the old voters, because a promotion was interrupted. Repeat the promotion, or \
             replace the standbys",
            catalog.node_name(handle.node)
        )));
    }
    if let Some(work) = handle.disk_space.blocked_work() {
        let name = catalog.node_name(handle.node);
        problems.push(ProblemKind::SnapshotTooLarge.with(format!("node {name} has no disk space for {work}")));
    }
    if let Some((application, command)) = handle.metrics.slow_commands.dominant(handle.metrics.clock.now()) {
        problems.push(ProblemKind::ApplierBusy.with(format!(
            "slow commands use most of the applier's time, mainly {command} of application {application}"
        )));
    }
    let restarts = TaskGroup::of(handle.leader.environment()).map(TaskGroup::restarts);
    for Restart { task, .. } in restarts.unwrap_or_default() {
        problems.push(ProblemKind::TaskFailing.with(format!(
            "the background task \"{task}\" of node {} panicked in the last 10 minutes, and is restarted after each panic",
            catalog.node_name(handle.node)
        )));
    }
    problems.extend(
        of_jobs(handle, summary)
            .into_iter()
            .map(|(_, message)| ProblemKind::TaskFailing.with(message)),
    );
    if let Some(fault) = state.service_fault(catalog) {
        // A reverse migration cannot read from a successor that is down.
        problems.retain(|problem| problem.kind != ProblemKind::MigrationStalled);
        // The fault includes the other cluster's response, which the catalog lacks.
        problems.retain(|problem| problem.kind != fault.kind);
        problems.push(fault);
    }
    problems
}

/// Describes the scrubs, snapshots and compactions that hang or keep failing, unless another problem is the cause.
pub(super) fn of_jobs(handle: &Handle, summary: &AppliedSummary) -> Vec<(Job, String)> {
    if summary.parked.is_some() {
        return Vec::new();
    }
    let (maintenance, now) = (&handle.maintenance, handle.metrics.clock.now());
    let name = summary.catalog.node_name(handle.node);
    let bytes = || {
        let state = maintenance.usage().map_or(0, |usage| usage.stored_bytes);
        let spans = handle.streams.spans();
        let streams: u64 = spans.values().flat_map(|span| &span.segments).map(|it| it.bytes).sum();
        let log = handle.log.bytes_between(handle.log.first(), summary.applied);
        state + maintenance.snapshot_store().created_bytes() + streams + log
    };
    let mut messages = maintenance.jobs().hanging(&name, now, bytes);
    if !handle.disk_space.is_low() && handle.disk_space.blocked_work().is_none() {
        messages.extend(maintenance.jobs().failing(&name, now));
    }
    messages
}

fn in_state(summary: &AppliedSummary, duplicates: &DuplicateNodes) -> Vec<Problem> {
    let twice = duplicates.iter().map(|(node, addresses)| {
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        format!(
            "node {} is running more than once, at {}: its data directory was copied, and acknowledged commands \
                 can be lost; stop the copy immediately, and add it as a new member with an empty directory",
            summary.catalog.node_name(*node),
            addresses.join(" and ")
        )
    });
    let migrations = summary.catalog.migrations();
    let stuck = migrations.filter_map(|(id, _, migration)| recorded_problem(&summary.catalog, id, migration));
    let unresolved = unresolved_ownership(&summary.catalog);
    twice
        .map(|message| ProblemKind::DuplicateNode.with(message))
        .chain(differing(summary).map(|message| ProblemKind::Diverged.with(message)))
        .chain(unresolved.map(|message| ProblemKind::OwnershipUnresolved.with(message)))
        .chain(stuck)
        .chain(failed_cleanups(&summary.catalog).map(|message| ProblemKind::FinalizeIncomplete.with(message)))
        .collect()
}

/// Describes the finalized takeovers whose reverse migrations could not be stopped.
fn failed_cleanups(catalog: &Catalog) -> impl Iterator<Item = String> {
    catalog.lineage.relatives.iter().filter_map(|(cluster, relative)| {
        let error = relative.cleanup.as_ref().filter(|error| !error.is_empty())?;
        Some(format!(
            "the takeover from cluster {} is finalized, but its reverse migrations could not be stopped ({error}): \
             start that cluster, or run `seachange migrate finalize --force` if it is gone",
            cluster.name()
        ))
    })
}

/// Describes why the cluster is closed while it does not know whether another cluster has taken over.
pub fn unresolved_ownership(catalog: &Catalog) -> Option<String> {
    let Serving::Unresolved { pending, own, .. } = &catalog.cluster.service.serving else {
        return None;
    };
    let others: Vec<String> = pending
        .iter()
        .map(|(cluster, addresses)| format!("cluster {} at {}", cluster.name(), addresses.join(", ")))
        .collect();
    let ids: Vec<String> = pending.keys().map(|cluster| cluster.name()).collect();
    let since = if *own == catalog.cluster.id {
        "entries were lost"
    } else {
        "the backup from which this cluster was restored"
    };
    Some(format!(
        "commands are not accepted, because another cluster may have taken over since {since}: waiting for a \
             response from {}; start it or, if it is permanently lost, run `seachange migrate reopen --destroyed {}`",
        others.join(" and "),
        ids.join(" --destroyed ")
    ))
}

fn differing(summary: &AppliedSummary) -> Option<String> {
    let differing = summary.differing();
    if differing.is_empty() {
        return None;
    }
    let (mark, nodes) = (summary.comparison.mark, names(&summary.catalog, &differing));
    Some(match summary.comparison.majority(&summary.catalog.voters) {
        Some(_) => format!(
            "before entry {mark}, the data of {nodes} differed from that of a majority of the voters: a node \
                 that detects this stops serving and is rebuilt"
        ),
        None => format!(
            "before entry {mark}, the data of {nodes} differed, and no majority of the voters agrees on the \
                 correct data: determine which nodes are wrong, and run `seachange rebuild` on them"
        ),
    })
}

fn names(catalog: &Catalog, nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(|node| catalog.node_name(*node)).collect();
    names.join(", ")
}
