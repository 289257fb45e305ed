//! The time for which the leader waits for a follower's next response.
//!
//! A follower sends nothing while it receives and syncs a request, so a slow link or disk looks like a dead connection. The
//! timeout therefore doubles whenever it expires, and a retry eventually has enough time.

use std::time::Duration;

use environment::Instant;

use crate::limits::PEER_APPEND_TIMEOUT;

/// The bandwidth for which the first attempt has enough time: about 0.5 Mbit/s.
const BYTES_PER_SECOND: u64 = 64 << 10;
const DOUBLINGS_MAX: u32 = 8;
/// The time without a slow response after which the timeout returns to its initial value.
const RESET_AFTER: Duration = Duration::from_secs(30);

/// The timeout for one follower. It outlasts the connections.
#[derive(Default)]
pub(crate) struct AppendTimeout {
    doublings: u32,
    slow_at: Instant,
}

impl AppendTimeout {
    pub fn for_request(&self, bytes: usize) -> Duration {
        (PEER_APPEND_TIMEOUT + Duration::from_secs(bytes as u64 / BYTES_PER_SECOND)) * (1 << self.doublings)
    }

    pub fn record_expiry(&mut self, now: Instant) {
        (self.doublings, self.slow_at) = ((self.doublings + 1).min(DOUBLINGS_MAX), now);
    }

    pub fn record_response(&mut self, waited: Duration, now: Instant) {
        if waited > PEER_APPEND_TIMEOUT / 2 {
            self.slow_at = now;
        } else if now - self.slow_at > RESET_AFTER {
            self.doublings = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_stays_long_while_needed() {
        let (mut timeout, at) = (AppendTimeout::default(), |seconds| {
            Instant(Duration::from_secs(seconds))
        });
        assert_eq!(timeout.for_request(1 << 20).as_secs(), 21);
        timeout.record_expiry(at(100));
        timeout.record_response(Duration::ZERO, at(101));
        timeout.record_response(Duration::from_secs(8), at(200));
        timeout.record_response(Duration::ZERO, at(201));
        assert_eq!(timeout.for_request(0).as_secs(), 10);
        timeout.record_response(Duration::ZERO, at(300));
        assert_eq!(timeout.for_request(0).as_secs(), 5);
    }
}
