//! The time without a response after which a connection counts as dead.
//!
//! A slow disk or link looks the same. The limit therefore doubles for the next connection to the same node, so that a retry
//! eventually has enough time.

use std::time::Duration;

use environment::Instant;

use crate::limits::SILENCE;

/// The time without a slow response after which the limit returns to [`SILENCE`].
const RESET_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct Silence {
    pub limit: Duration,
    slow_at: Instant,
}

impl Default for Silence {
    fn default() -> Self {
        Silence {
            limit: SILENCE,
            slow_at: Instant::default(),
        }
    }
}

impl Silence {
    pub fn doubled(self, now: Instant, deadline: Duration) -> Silence {
        Silence {
            limit: self.limit.saturating_mul(2).min(deadline).max(SILENCE),
            slow_at: now,
        }
    }

    pub fn record_response(&mut self, waited: Duration, now: Instant) {
        if waited > SILENCE / 2 {
            self.slow_at = now;
        } else if now - self.slow_at > RESET_AFTER {
            self.limit = SILENCE;
        }
    }
}
