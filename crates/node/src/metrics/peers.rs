use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use environment::Instant;
use environment::metrics::{Counter, Histogram};
use machine::NodeId;
use parking_lot::RwLock;
use tracing::{info, warn};

use crate::limits::PEER_SILENT;
use crate::log_code;

/// The metrics for all peers, by node id.
#[derive(Debug, Default)]
pub struct PeerMetricsMap(RwLock<BTreeMap<NodeId, Arc<PeerMetrics>>>);

impl PeerMetricsMap {
    /// Returns the metrics for `peer`, creating them if necessary. A new peer's silence is measured from `now`.
    pub fn of(&self, peer: NodeId, now: Instant) -> Arc<PeerMetrics> {
        if let Some(known) = self.0.read().get(&peer) {
            return known.clone();
        }
        let mut all = self.0.write();
        all.entry(peer)
            .or_insert_with(|| Arc::new(PeerMetrics::new(peer, now)))
            .clone()
    }

    /// Returns the metrics for every peer that this node has contacted.
    pub fn all(&self) -> Vec<(NodeId, Arc<PeerMetrics>)> {
        let all = self.0.read();
        all.iter().map(|(peer, metrics)| (*peer, metrics.clone())).collect()
    }
}

/// The metrics for one peer.
#[derive(Debug)]
pub struct PeerMetrics {
    peer: NodeId,
    /// Time from sending entries until the peer confirms that they are durable.
    pub append: Histogram,
    /// Round-trip time of a heartbeat, which involves no disk I/O.
    pub heartbeat: Histogram,
    /// Number of failed connection attempts, broken connections and timeouts.
    pub failures: Counter,
    /// Bytes by which compression has reduced the frames to the peer.
    pub saved_bytes: Counter,
    lost: AtomicBool,
    last_contact_ms: AtomicU64,
}

impl PeerMetrics {
    fn new(peer: NodeId, now: Instant) -> PeerMetrics {
        PeerMetrics {
            peer,
            append: Histogram::seconds(),
            heartbeat: Histogram::seconds(),
            failures: Counter::default(),
            saved_bytes: Counter::default(),
            lost: AtomicBool::new(false),
            last_contact_ms: AtomicU64::new(milliseconds(now)),
        }
    }

    /// Records that the peer has synced the entries that were sent at `sent_at`.
    pub fn appended(&self, sent_at: Instant, now: Instant) {
        self.append.time(now - sent_at);
        self.reached(now);
    }

    /// Records a response from the peer.
    pub fn reached(&self, now: Instant) {
        self.last_contact_ms.store(milliseconds(now), Ordering::Relaxed);
        if self.lost.load(Ordering::Relaxed) && self.lost.swap(false, Ordering::AcqRel) {
            info!(code = log_code::PEER_RETURNED, peer = %self.peer, "peer is responding again");
        }
    }

    /// Records a failed call. If the peer has been silent for `PEER_SILENT`, logs one warning for the whole outage.
    pub fn failed(&self, now: Instant, reason: &dyn std::fmt::Display) {
        self.failures.increment();
        let silent_ms = milliseconds(now).saturating_sub(self.last_contact_ms.load(Ordering::Relaxed));
        let is_lost = u128::from(silent_ms) >= PEER_SILENT.as_millis();
        if is_lost && !self.lost.swap(true, Ordering::AcqRel) {
            warn!(code = log_code::PEER_LOST, peer = %self.peer, silent_ms, %reason, "peer is not responding");
        }
    }

    /// Returns whether the peer is considered reachable.
    pub fn is_reached(&self) -> bool {
        !self.lost.load(Ordering::Acquire)
    }
}

fn milliseconds(moment: Instant) -> u64 {
    u64::try_from(moment.0.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn peer_is_lost_only_after_sustained_silence() {
        let all = PeerMetricsMap::default();
        let at = |milliseconds| Instant(Duration::from_millis(milliseconds));
        let peer = all.of(NodeId(2), at(3000));
        peer.failed(at(3060), &"late");
        peer.reached(at(5000));
        peer.failed(at(5060), &"late");
        assert!(peer.is_reached());
        peer.failed(at(7000), &"late");
        assert!(!all.of(NodeId(2), at(7000)).is_reached());
        peer.appended(at(7000), at(7001));
        assert!(peer.is_reached());
        assert_eq!((peer.failures.get(), peer.append.count()), (3, 1));
    }
}
