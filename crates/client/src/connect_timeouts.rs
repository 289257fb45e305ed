use std::collections::BTreeMap;
use std::time::Duration;

use crate::limits::CONNECT;

/// The number of initial timeouts by which an ordinary attempt can be extended.
const GROWTH_MAX: u32 = 2;

/// The timeouts for connection setup. A short timeout lets the client fail over quickly, but would lock it out on a slow
/// network, so the timeout grows when no faster address is available.
#[derive(Debug, Default)]
pub(crate) struct ConnectTimeouts {
    /// The duration of the last successful setup.
    last_setup: Duration,
    /// The addresses that have failed since the last successful setup, and whether each was slow to fail.
    failed: BTreeMap<String, bool>,
    /// The number of consecutive slow failures of each address.
    timeouts: BTreeMap<String, u32>,
}

impl ConnectTimeouts {
    /// Returns the timeout for connecting to `address`, if the client could also use the addresses in `known`.
    pub(crate) fn timeout(&self, address: &str, known: &[String], deadline: Duration) -> Duration {
        if known.iter().all(|other| other == address) {
            return deadline;
        }
        // The leader may be slower to reach than the nodes that redirect to it.
        let timeouts = self.timeouts.get(address).copied().unwrap_or(0);
        // The nodes of a lost region time out for hours, and each attempt delays the failover. Long ones become rare.
        let growth = if timeouts.is_power_of_two() {
            timeouts / 2
        } else {
            GROWTH_MAX.min(timeouts / 2)
        };
        let mut timeout = CONNECT.max(self.last_setup * 2).saturating_mul(1 + growth);
        let slow = self.failed.values().filter(|is_slow| **is_slow).count();
        if slow > 0 && known.iter().all(|other| self.failed.contains_key(other)) {
            timeout = timeout.max(deadline / slow as u32);
        }
        timeout.min(deadline)
    }

    /// Records the result of a connection attempt.
    pub(crate) fn record(&mut self, address: &str, took: Duration, is_connected: bool) {
        let is_slow = !is_connected && took >= CONNECT;
        if is_connected {
            self.last_setup = took;
            self.failed.clear();
        } else {
            self.failed.insert(address.to_owned(), is_slow);
        }
        if is_slow {
            *self.timeouts.entry(address.to_owned()).or_default() += 1;
        } else {
            self.timeouts.remove(address);
        }
    }

    /// Forgets the addresses that are not in `known`.
    pub(crate) fn retain(&mut self, known: &[String]) {
        self.failed.retain(|address, _| known.contains(address));
        self.timeouts.retain(|address, _| known.contains(address));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(12);

    fn seconds(timeouts: &ConnectTimeouts, address: &str) -> u64 {
        let known = ["a", "b", "c"].map(str::to_owned);
        timeouts.timeout(address, &known, DEADLINE).as_secs()
    }

    #[test]
    fn only_address_gets_the_whole_deadline() {
        let timeout = ConnectTimeouts::default().timeout("a", &["a".to_owned()], DEADLINE);
        assert_eq!(timeout, DEADLINE);
    }

    #[test]
    fn slow_addresses_share_the_deadline() {
        let mut timeouts = ConnectTimeouts::default();
        for (address, took) in [("a", CONNECT), ("b", Duration::ZERO), ("c", CONNECT)] {
            assert_eq!(seconds(&timeouts, address), 1);
            timeouts.record(address, took, false);
        }
        assert_eq!(seconds(&timeouts, "a"), 6);
        timeouts.record("a", Duration::from_secs(2), true);
        assert_eq!(seconds(&timeouts, "b"), 4);
    }

    #[test]
    fn timeout_grows_slowly_beside_fast_address() {
        let mut timeouts = ConnectTimeouts::default();
        let attempts = [(); 5].map(|()| {
            timeouts.record("a", Duration::ZERO, true);
            let timeout = seconds(&timeouts, "b");
            timeouts.record("b", Duration::from_secs(timeout), false);
            timeout
        });
        assert_eq!(attempts, [1, 1, 2, 2, 3]);
    }

    #[test]
    fn lost_address_rarely_gets_long_timeout() {
        let mut timeouts = ConnectTimeouts::default();
        let attempts = [(); 100].map(|()| {
            timeouts.record("a", Duration::ZERO, true);
            let timeout = seconds(&timeouts, "b");
            timeouts.record("b", Duration::from_secs(timeout), false);
            timeout
        });
        let long = attempts.into_iter().filter(|timeout| *timeout > 3);
        assert_eq!(Vec::from_iter(long), [5, 9, 12, 12]);
    }
}
