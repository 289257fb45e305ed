//! The problems that this node has detected in the cluster's data.

use std::collections::BTreeSet;

use machine::{Catalog, ChangeId, Migration, NodeId, Problem, ProblemKind, Serving};

use crate::state::applied_state::{AppliedSummary, DuplicateNodes};

pub fn of(summary: &AppliedSummary, duplicates: &DuplicateNodes) -> Vec<Problem> {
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
    let stuck = migrations.filter_map(|(id, _, migration)| blocked_migration(id, migration));
    let unresolved = unresolved_ownership(&summary.catalog);
    twice
        .map(|message| ProblemKind::DuplicateNode.with(message))
        .chain(differing(summary).map(|message| ProblemKind::Diverged.with(message)))
        .chain(unresolved.map(|message| ProblemKind::OwnershipUnresolved.with(message)))
        .chain(stuck.map(|message| ProblemKind::MigrationBlocked.with(message)))
        .collect()
}

/// Describes a migration that is blocked by a row that cannot be imported.
fn blocked_migration(id: ChangeId, migration: &Migration) -> Option<String> {
    let row = migration.tables.iter().find_map(|table| table.stuck.as_ref())?;
    Some(format!(
        "migration {id} from another cluster is blocked by a row that cannot be imported ({row}): fix the cause, \
             and run `seachange migrate resume {id}`"
    ))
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
    let since = if *own == catalog.cluster.id {
        "entries were lost"
    } else {
        "the backup from which this cluster was restored"
    };
    Some(format!(
        "commands are not accepted, because another cluster may have taken over since {since}: waiting for a \
             response from {}; if it is permanently lost, or this cluster should serve regardless, run `seachange \
             migrate reopen --force`",
        others.join(" and ")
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
