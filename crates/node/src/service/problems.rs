//! Human-readable descriptions of the problems that this node has detected in the cluster's data.

use std::collections::BTreeSet;

use machine::{Catalog, ChangeId, Migration, NodeId, Serving};

use crate::state::applied_state::{AppliedSummary, DuplicateNodes};

/// Returns one sentence for each problem.
pub fn of(facts: &AppliedSummary, twins: &DuplicateNodes) -> Vec<String> {
    let twice = twins.iter().map(|(node, addresses)| {
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        format!(
            "node {} is running more than once, at {}: its data directory was copied, and acknowledged commands \
                 can be lost; stop the copy immediately, and add it as a new member with an empty directory",
            facts.catalog.node_name(*node),
            addresses.join(" and ")
        )
    });
    let migrations = facts.catalog.migrations();
    let stuck = migrations.filter_map(|(id, _, migration)| blocked_migration(id, migration));
    twice
        .chain(differing(facts))
        .chain(in_doubt(&facts.catalog))
        .chain(stuck)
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
pub fn in_doubt(catalog: &Catalog) -> Option<String> {
    let Serving::Unresolved {
        pending: unheard, own, ..
    } = &catalog.cluster.service.serving
    else {
        return None;
    };
    let others: Vec<String> = unheard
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

fn differing(facts: &AppliedSummary) -> Option<String> {
    let differing = facts.differing();
    if differing.is_empty() {
        return None;
    }
    let (mark, nodes) = (facts.comparison.mark, names(&facts.catalog, &differing));
    Some(match facts.comparison.majority(&facts.catalog.voters) {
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
