use super::connection::Connection;
use super::{Host, State};
use crate::{MICROSECOND, MILLISECOND, Nanos};

/// The properties of the link from one host to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// Whether all traffic is blocked.
    pub cut: bool,
    /// Whether log entries are blocked. Votes, heartbeats and other messages still arrive.
    pub withholds: bool,
    /// The minimum one-way delay.
    pub latency: Nanos,
    /// Additional delay of the responses on append streams. Other connections are not affected.
    pub ack_delay: Nanos,
    /// The maximum random delay in addition to `latency`.
    pub jitter: Nanos,
    /// The number of packets per thousand that are dropped and retransmitted later.
    pub loss_per_mille: u64,
    /// The time that each byte occupies its connection, which limits the bandwidth.
    pub byte_time: Nanos,
}

impl Default for Link {
    fn default() -> Self {
        Link {
            cut: false,
            withholds: false,
            latency: 50 * MICROSECOND,
            ack_delay: 0,
            jitter: 200 * MICROSECOND,
            loss_per_mille: 0,
            byte_time: 0,
        }
    }
}

/// The transmission time per byte.
const BYTE_TIME: Nanos = 1;
/// The initial retransmission timeout. It doubles with each further loss.
const RETRANSMIT_TIMEOUT: Nanos = 200 * MILLISECOND;

impl State {
    pub(super) fn link(&self, from: Host, to: Host) -> Link {
        self.links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Returns the transit time of one packet, assuming that it is not dropped.
    pub(super) fn transit_time(&mut self, from: Host, to: Host, bytes: usize) -> Nanos {
        if from == to {
            return 5 * MICROSECOND;
        }
        let link = self.link(from, to);
        link.latency + self.rng.below(link.jitter + 1) + BYTE_TIME * bytes as Nanos
    }

    /// Decides at random whether the link drops a packet. If it does, returns the retransmission delay.
    pub(super) fn retransmit_delay(&mut self, from: Host, to: Host) -> Option<Nanos> {
        let link = self.link(from, to);
        if link.loss_per_mille == 0 || !self.rng.per_mille(link.loss_per_mille) {
            return None;
        }
        let mut wait = RETRANSMIT_TIMEOUT;
        while self.rng.per_mille(link.loss_per_mille) && wait < 16 * RETRANSMIT_TIMEOUT {
            wait *= 2;
        }
        Some(wait)
    }

    /// Returns whether a packet can currently travel from one host to another.
    pub(super) fn is_reachable(&self, from: Host, to: Host) -> bool {
        !self.link(from, to).cut && !self.powered_off.contains(&from) && !self.powered_off.contains(&to)
    }

    /// Returns whether the connection is an append stream on a link that blocks log entries.
    pub(super) fn withholds(&self, connection: &Connection) -> bool {
        let (from, to) = connection.hosts();
        self.link(from, to).withholds && connection.tap.is_append_stream()
    }
}
