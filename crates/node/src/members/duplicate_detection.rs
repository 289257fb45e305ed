//! Detects two processes that run as the same member because its data directory was copied. Both would vote and
//! acknowledge entries, and neither would know the other's commitments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use machine::{ClusterId, NodeId};
use tracing::{error, info};

use crate::background::StateWatch;
use crate::peer::frames::Hello;
use crate::peer::{Peers, address_book};
use crate::state::applied_state::AppliedState;

/// Interval between probes of members that have been seen at several addresses.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Number of failed probes after which an address is no longer associated with its member.
const PROBE_FAILURES_MAX: u32 = 3;

type ProbeFailures = BTreeMap<(NodeId, String), u32>;

pub async fn run(watch: StateWatch, peers: Peers) {
    let mut probe_failures = ProbeFailures::new();
    while watch.pause(PROBE_INTERVAL).await {
        let known = peers.ambiguous_addresses();
        probe_failures.retain(|(node, address), _| known.get(node).is_some_and(|known| known.contains(address)));
        let mut duplicates = BTreeMap::new();
        for (node, addresses) in known {
            let found = probe(&peers, node, addresses, &mut probe_failures).await;
            if found.len() > 1 {
                duplicates.insert(node, found);
            }
        }
        report(&watch.state, duplicates);
    }
}

/// Probes `addresses`, and returns the advertised address of each process that identifies itself as `node`.
async fn probe(
    peers: &Peers,
    node: NodeId,
    addresses: BTreeSet<String>,
    probe_failures: &mut ProbeFailures,
) -> BTreeSet<String> {
    // Connect anonymously, because members treat a closed connection from the leader as a sign that it has failed.
    let hello = Hello::new(ClusterId(0), NodeId(0));
    let mut found = BTreeSet::new();
    for address in addresses {
        let response = address_book::query(peers.environment(), &address, &hello).await.ok();
        let response = response.filter(|response| response.node == node);
        // One process may be reachable at two addresses, so identify it by the address that it advertises.
        if let Some(here) = response.and_then(|mut response| response.known.remove(&node)) {
            probe_failures.remove(&(node, address));
            found.insert(here);
            continue;
        }
        let failures = probe_failures.entry((node, address.clone())).or_default();
        *failures += 1;
        if *failures >= PROBE_FAILURES_MAX {
            peers.forget(node, &address);
        }
    }
    found
}

fn report(state: &AppliedState, duplicates: BTreeMap<NodeId, BTreeSet<String>>) {
    let before = state.set_duplicates(duplicates.clone());
    for (node, known) in &duplicates {
        if !before.contains_key(node) {
            let known = known.iter().map(String::as_str).collect::<Vec<_>>().join(" and ");
            error!(%node, places = known, "two processes are running as the same member because its data directory was copied; stop the copy \
                 immediately");
        }
    }
    for node in before.keys().filter(|node| !duplicates.contains_key(node)) {
        info!(%node, "only one process is running as this member now");
    }
}
