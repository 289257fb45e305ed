//! Rediscovers the members when this node cannot reach a majority. If all members restart at new addresses, none of
//! them knows where the others are. A node with a join address announces itself there, and learns the addresses of the
//! other nodes that did the same.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::info;

use super::Hands;
use crate::peer::frames::{Dismissed, Hello};
use crate::peer::whereabouts;

/// Interval between discovery attempts while the node cannot reach a majority.
const INTRODUCTION_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive checks without a majority before discovery starts.
const LOOKS_BEFORE: u32 = 3;

pub async fn run(hands: Hands, join: Option<String>) {
    let mut alone = 0;
    while hands.pause(INTRODUCTION_INTERVAL).await {
        // Do not test for a known leader: after a restart, the last leader is assumed until another is elected. A node
        // with no entries knows no voters, and only the member that it joined can tell it that it was removed.
        let is_connected = !hands.published.catalog().voters.is_empty() && hands.clocks.sees_majority();
        alone = if is_connected { 0 } else { alone + 1 };
        if alone > LOOKS_BEFORE {
            introduce(&hands, join.as_ref()).await;
        }
    }
}

/// Announces this node's address to every member that it can discover.
async fn introduce(hands: &Hands, join: Option<&String>) {
    let peers = hands.leader.peers();
    let hello = Hello {
        peer_address: peers.here().to_owned(),
        level_max: peers.level_max(),
        ..crate::upkeep::hello(peers.cluster(), hands.node)
    };
    let heard = peers.whereabouts().into_values();
    let mut addresses: Vec<String> = join.cloned().into_iter().chain(heard).collect();
    let mut asked = BTreeSet::from([peers.here().to_owned()]);
    while let Some(address) = addresses.pop() {
        if !asked.insert(address.clone()) {
            continue;
        }
        let answer = match whereabouts::ask(&hands.environment, &address, &hello).await {
            Ok(answer) => answer,
            Err(error) => match Dismissed::of(&error) {
                Some(why) => return hands.upkeep.condition().removed(&why),
                // A member that is down is asked again in the next round.
                None => continue,
            },
        };
        if answer.node != hands.node && peers.found(answer.node, &address) {
            info!(peer = %answer.node, address, "found a member at a new address");
        }
        addresses.extend(answer.known.into_values());
    }
}
