//! Polls the other members' clocks. Every node does this, so that a new leader already knows the time. A node logs a
//! warning if its own clock is skewed. The round-trip times also measure the latency between members.

use std::time::Duration;

use machine::NodeId;
use machine::codec::Codec;
use tracing::{info, warn};

use super::Hands;
use crate::distances::Distances;
use crate::limits::{CLOCK_CALL_TIMEOUT, CLOCK_INTERVAL, CLOCK_OFF_MAX};
use crate::peer::frames::Kind;

pub async fn run(hands: Hands) {
    let mut distances = Distances::default();
    let (mut was_off, mut was_ahead) = (false, false);
    loop {
        let members = hands.group.view().members;
        let others = members.iter().filter(|member| member.node != hands.node);
        let asked = others.map(|member| ask(&hands, member.node));
        for (node, took) in futures::future::join_all(asked).await.into_iter().flatten() {
            distances.note(node, took);
        }
        distances.keep_pace(
            &hands.environment,
            members.iter().filter(|member| member.voter).map(|member| member.node),
        );
        was_off = tell(&hands, was_off);
        was_ahead = tell_ahead(&hands, was_ahead);
        if !hands.pause(CLOCK_INTERVAL).await {
            return;
        }
    }
}

/// Reads a member's clock and returns the round-trip time. A response after the timeout is ignored.
async fn ask(hands: &Hands, node: NodeId) -> Option<(NodeId, Duration)> {
    let begun = hands.environment.clock.now();
    let caller = hands.group.caller(node);
    let answer = caller.call(Kind::Clock, Vec::new(), CLOCK_CALL_TIMEOUT).await.ok()?;
    let took = hands.environment.clock.now() - begun;
    let shown = u64::from_bytes(&answer).ok()?;
    // Assume that the response took half of the round trip.
    let way = u64::try_from(took.as_millis() / 2).unwrap_or(u64::MAX);
    hands.clocks.read(node, shown.saturating_add(way));
    Some((node, took))
}

/// Logs once when this node's clock becomes skewed, and once when it recovers. Returns whether it is skewed.
fn tell(hands: &Hands, was_off: bool) -> bool {
    let off_ms = hands.clocks.off_ms();
    hands.measures.clock_off_ms.set(off_ms.unsigned_abs());
    let is_off = u128::from(off_ms.unsigned_abs()) > CLOCK_OFF_MAX.as_millis();
    match (was_off, is_off) {
        (false, true) => warn!(
            node = %hands.node,
            off_ms,
            "this node's clock differs from the majority of the voters' clocks; synchronize it (log time follows \
                 the majority)"
        ),
        (true, false) => info!(node = %hands.node, "this node's clock is synchronized again"),
        (false, false) | (true, true) => {}
    }
    is_off
}

/// Logs once when log time gets ahead of the clocks, and once when they catch up. Returns whether it is ahead.
fn tell_ahead(hands: &Hands, was_ahead: bool) -> bool {
    let ahead_ms = hands.clocks.ahead_ms();
    hands.measures.log_ahead_ms.set(ahead_ms);
    let is_ahead = u128::from(ahead_ms) > CLOCK_OFF_MAX.as_millis();
    match (was_ahead, is_ahead) {
        (false, true) => warn!(
            node = %hands.node,
            ahead_ms,
            "log time is ahead of the clocks because they were previously too fast; it advances 10% more slowly \
                 until they catch up, which lengthens deadlines accordingly; keep the clocks synchronized"
        ),
        (true, false) => info!(node = %hands.node, "the clocks have caught up with log time"),
        (false, false) | (true, true) => {}
    }
    is_ahead
}
