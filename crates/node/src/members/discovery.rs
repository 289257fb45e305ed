//! Rediscovers the members when this node cannot reach a majority. If all members restart at new addresses, none of
//! them knows where the others are. A node with join addresses announces itself there, and learns the addresses of the
//! other nodes that did the same.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::info;

use super::departure;
use crate::background::StateWatch;
use crate::peer::dismissal::Dismissed;
use crate::peer::frames::Hello;
use crate::peer::seed::Seed;
use crate::peer::{Peers, address_book};
use crate::raft::EraFence;
use crate::state::clocks::Clocks;
use crate::state::lifecycle::Lifecycle;

/// Interval between discovery attempts while the node cannot reach a majority.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive checks without a majority before discovery starts.
const CHECKS_BEFORE_DISCOVERY: u32 = 3;

pub async fn run(
    watch: StateWatch,
    clocks: Clocks,
    peers: Peers,
    fence: EraFence,
    lifecycle: Lifecycle,
    join: Vec<String>,
) {
    let mut alone = 0;
    while watch.pause(DISCOVERY_INTERVAL).await {
        // Do not test for a known leader: after a restart, the last leader is assumed until another is elected. A node
        // with no entries knows no voters, and only the member that it joined can tell it that it was removed.
        let is_connected = !watch.catalog().voters.is_empty() && clocks.sees_majority();
        alone = if is_connected { 0 } else { alone + 1 };
        if alone > CHECKS_BEFORE_DISCOVERY {
            discover(&peers, &fence, &lifecycle, &join).await;
        }
    }
}

/// Announces this node's address to every member that it can discover.
async fn discover(peers: &Peers, fence: &EraFence, lifecycle: &Lifecycle, join: &[String]) {
    let hello = Hello {
        peer_address: peers.own_address().to_owned(),
        level_max: peers.level_max(),
        ..Hello::new(peers.cluster(), peers.node())
    };
    let mut addresses = Vec::new();
    for address in join {
        match expand(peers, address, &hello).await {
            Ok(expanded) => addresses.extend(expanded),
            Err(dismissed) if dismissed.binds(fence.era()) => return departure::obey(&dismissed, lifecycle),
            Err(_) => {}
        }
    }
    addresses.extend(peers.address_book().into_values());
    let mut visited = BTreeSet::from([peers.own_address().to_owned()]);
    while let Some(address) = addresses.pop() {
        if !visited.insert(address.clone()) {
            continue;
        }
        let response = match address_book::query(peers.environment(), &address, &hello).await {
            Ok(response) => response,
            Err(error) => match Dismissed::of(&error).filter(|dismissed| dismissed.binds(fence.era())) {
                Some(dismissed) => return departure::obey(&dismissed, lifecycle),
                // A member that is down is asked again in the next round.
                None => continue,
            },
        };
        if response.node != peers.node() && peers.record_address(response.node, &address) {
            info!(peer = %response.node, address, "found a member at a new address");
        }
        addresses.extend(response.known.into_values());
    }
}

/// Returns the addresses to visit for a join address. A name that stands for several nodes is not the address of any of
/// them, so it is replaced by the addresses that those nodes know.
async fn expand(peers: &Peers, address: &str, hello: &Hello) -> Result<Vec<String>, Dismissed> {
    let seeds = Seed::resolve(peers.environment(), address).await.unwrap_or_default();
    if seeds.len() < 2 {
        return Ok(vec![address.to_owned()]);
    }
    let mut addresses = Vec::new();
    for seed in seeds {
        match address_book::query_seed(peers.environment(), &seed, hello).await {
            // Release 0.1.0 reports no addresses.
            Ok(response) if response.known.is_empty() => addresses.push(address.to_owned()),
            Ok(response) => addresses.extend(response.known.into_values()),
            Err(error) => Dismissed::of(&error).map_or(Ok(()), Err)?,
        }
    }
    Ok(addresses)
}
