//! Tells the members that a promotion has removed about the new epoch.
//!
//! They also learn of it in their handshakes, but only if they still call a promoted node.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::NodeId;
use machine::log::codec::Codec;
use machine::standby::Supersession;

use crate::background::StateWatch;
use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer::frames::{self, Frame, Hello, Kind};
use crate::peer::{self, Peers};

const NOTICE_INTERVAL: Duration = Duration::from_secs(2);
/// The age of a promotion after which the addresses of its former members are no longer called.
const NOTICE_PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);

pub async fn run(watch: StateWatch, peers: Peers) {
    let mut notified = BTreeSet::new();
    loop {
        let catalog = watch.catalog();
        let age = |since: machine::TimeMs| Duration::from_millis(watch.state.time().0.saturating_sub(since.0));
        let promotions = catalog.cluster.standby.promotions.iter();
        let recent = promotions.filter(|promoted| age(promoted.time) < NOTICE_PERIOD);
        let is_reused = |address: &String| catalog.cluster.nodes.values().any(|node| node.peer_address == *address);
        let mut calls = Vec::new();
        for (node, address) in recent.flat_map(|promoted| &promoted.superseded) {
            if !notified.contains(node) && !is_reused(address) {
                calls.extend(
                    catalog
                        .supersession(*node)
                        .map(|notice| notify(&peers, address, notice)),
                );
            }
        }
        notified.extend(futures::future::join_all(calls).await.into_iter().flatten());
        if !watch.pause(NOTICE_INTERVAL).await {
            return;
        }
    }
}

/// Returns the former member's id if it has received the notice.
async fn notify(peers: &Peers, address: &str, notice: Supersession) -> Option<NodeId> {
    let call = async {
        // The former member would dismiss this node's id if it has removed the standbys in the meantime.
        let hello = Hello::new(peers.cluster(), NodeId(0));
        let (mut stream, _) = peer::connect(peers.environment(), address, &hello).await.ok()?;
        let request = Frame::new(Kind::Superseded, 1, notice.to_bytes());
        let response = frames::exchange(&mut stream, request).await.ok()??;
        (response.kind == Kind::Response).then_some(notice.node)
    };
    timeout(peers.environment(), PEER_CALL_TIMEOUT, call).await.ok()?
}
