//! Finds the members again where this node does not reach a majority: after all of them came back at other addresses, none knows
//! where the others are. One that was told whom to join says there where it is, and learns where those are that did the same.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::info;

use super::Hands;
use crate::peer::frames::{Dismissed, Hello};
use crate::peer::whereabouts;

/// How often a node that does not reach a majority looks for the members.
const INTRODUCTION_INTERVAL: Duration = Duration::from_secs(1);
/// How often it finds that so before it looks for the first time.
const LOOKS_BEFORE: u32 = 3;

pub async fn run(hands: Hands, join: Option<String>) {
    let mut alone = 0;
    while hands.pause(INTRODUCTION_INTERVAL).await {
        // Not whether a leader is known: after a restart the last one is taken for that until there is another.
        // Before its first entries the node knows no voters, and only the member that it joined can tell it of its removal.
        let is_connected = !hands.published.catalog().voters.is_empty() && hands.clocks.sees_majority();
        alone = if is_connected { 0 } else { alone + 1 };
        if alone > LOOKS_BEFORE {
            introduce(&hands, join.as_ref()).await;
        }
    }
}

/// Says where this node is to all that it finds.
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
            info!(peer = %answer.node, address, "found a member at another address");
        }
        addresses.extend(answer.known.into_values());
    }
}
