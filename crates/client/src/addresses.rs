use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;

use crate::connect_timeouts::ConnectTimeouts;
use crate::limits;

/// The known addresses of members, and the choice of which to try next. It performs no I/O, and takes the time as an
/// argument.
#[derive(Debug)]
pub(crate) struct Addresses {
    /// The `configured_count` configured addresses, followed by the discovered ones.
    known: Vec<String>,
    configured_count: usize,
    /// The most recently reported leader.
    hint: Option<String>,
    failed: BTreeMap<String, Failure>,
    /// The address that last served a request, unless it has failed since.
    last_used: Option<String>,
    /// Whether the latest failure was that of an unreachable address.
    was_unreachable: bool,
    /// The index at which the next round-robin search begins.
    cursor: usize,
    connect_timeouts: ConnectTimeouts,
}

#[derive(Debug)]
struct Failure {
    at: Instant,
    /// `true` if the address did not respond, and `false` if it responded but could not serve.
    unreachable: bool,
}

impl Addresses {
    pub(crate) fn new(provided: &[String]) -> Self {
        let mut known: Vec<String> = Vec::new();
        for address in provided {
            if !known.contains(address) {
                known.push(address.clone());
            }
        }
        Addresses {
            configured_count: known.len(),
            known,
            hint: None,
            failed: BTreeMap::new(),
            last_used: None,
            was_unreachable: false,
            cursor: 0,
            connect_timeouts: ConnectTimeouts::default(),
        }
    }

    /// Replaces the discovered addresses with the member list that a node reported.
    pub(crate) fn learn(&mut self, members: &[String]) {
        if members.is_empty() {
            return;
        }
        self.known.truncate(self.configured_count);
        for member in members {
            if self.known.len() < limits::ADDRESSES_MAX && !self.known.contains(member) {
                self.known.push(member.clone());
            }
        }
        self.failed.retain(|address, _| self.known.contains(address));
        self.connect_timeouts.retain(&self.known);
    }

    /// Returns the timeout for the next attempt to connect to `address`, which is at most `deadline`.
    pub(crate) fn connect_timeout(&self, address: &str, deadline: Duration) -> Duration {
        self.connect_timeouts.timeout(address, &self.known, deadline)
    }

    /// Records the duration and result of an attempt to connect.
    pub(crate) fn record_connect(&mut self, address: &str, took: Duration, is_connected: bool) {
        self.connect_timeouts.record(address, took, is_connected);
    }

    /// Accepts a hint that `leader` is the leader, and returns whether it will be followed. The hint is ignored if that
    /// address was just unreachable, because the node that gave it may not have noticed yet.
    pub(crate) fn follow(&mut self, leader: &str, now: Instant) -> bool {
        let suspect = self
            .failed
            .get(leader)
            .is_some_and(|failure| failure.unreachable && now - failure.at < limits::SUSPECT);
        if !suspect {
            self.hint = Some(leader.to_owned());
        }
        !suspect
    }

    /// Records that the address did not respond.
    pub(crate) fn unreachable(&mut self, address: &str, now: Instant) {
        let failure = Failure {
            at: now,
            unreachable: true,
        };
        self.record_failure(address, failure);
    }

    /// Records that the address responded, but cannot serve or is not the leader.
    pub(crate) fn unusable(&mut self, address: &str, now: Instant) {
        let failure = Failure {
            at: now,
            unreachable: false,
        };
        self.record_failure(address, failure);
    }

    fn record_failure(&mut self, address: &str, failure: Failure) {
        self.hint.take_if(|hint| hint == address);
        self.last_used.take_if(|last_used| last_used == address);
        self.was_unreachable = failure.unreachable;
        self.failed.insert(address.to_owned(), failure);
    }

    /// Records that the address served a request.
    pub(crate) fn record_success(&mut self, address: &str) {
        self.failed.remove(address);
        self.last_used = Some(address.to_owned());
    }

    /// Returns whether `address` is not the one that last served a request, and other addresses are known.
    pub(crate) fn is_unconfirmed(&self, address: &str) -> bool {
        self.known.len() > 1 && self.last_used.as_deref() != Some(address)
    }

    /// Returns the hinted leader, if any. Otherwise returns the address whose last failure is the oldest, with ties
    /// broken round-robin. Addresses that did not respond take turns with those that did, so that the client does not wait
    /// for each node of a lost region before it asks a standby again.
    pub(crate) fn choose(&mut self) -> String {
        if let Some(hint) = self.hint.take() {
            return hint;
        }
        let count = self.known.len();
        let chosen = (0..count)
            .map(|step| (self.cursor + step) % count)
            .min_by_key(|at| {
                let failure = self.failed.get(&self.known[*at]);
                failure.map(|failure| (self.was_unreachable && failure.unreachable, failure.at))
            })
            .unwrap_or(0);
        self.cursor = (chosen + 1) % count.max(1);
        self.known.get(chosen).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn addresses() -> Addresses {
        Addresses::new(&["a:1".to_owned(), "b:1".to_owned()])
    }

    #[test]
    fn prefers_least_recently_failed_address() {
        let mut addresses = addresses();
        assert_eq!(addresses.choose(), "a:1");
        addresses.unreachable("a:1", at(1));
        assert_eq!(addresses.choose(), "b:1");
        addresses.unreachable("b:1", at(2));
        addresses.learn(&["b:1".to_owned(), "c:1".to_owned()]);
        assert_eq!(addresses.choose(), "c:1");
        addresses.unreachable("c:1", at(3));
        assert_eq!(addresses.choose(), "a:1");
    }

    #[test]
    fn standby_is_asked_between_lost_nodes() {
        let mut addresses = Addresses::new(&["a", "b", "c", "standby"].map(str::to_owned));
        let tried = Vec::from_iter((0..10).map(|ms| {
            let address = addresses.choose();
            if address == "standby" {
                addresses.unusable(&address, at(ms));
            } else {
                addresses.unreachable(&address, at(ms));
            }
            address
        }));
        assert_eq!(tried.join(" "), "a b c standby a standby b standby c standby");
    }

    #[test]
    fn last_serving_address_is_trusted_until_failure() {
        let mut addresses = addresses();
        assert!(addresses.is_unconfirmed("a:1"));
        addresses.record_success("a:1");
        assert!(!addresses.is_unconfirmed("a:1") && addresses.is_unconfirmed("b:1"));
        addresses.unreachable("a:1", at(1));
        assert!(addresses.is_unconfirmed("a:1"));
        assert!(
            !Addresses::new(&["a:1".to_owned()]).is_unconfirmed("a:1"),
            "there is no alternative"
        );
    }

    #[test]
    fn ignores_hint_to_recently_unreachable_address() {
        let mut addresses = addresses();
        assert!(addresses.follow("b:1", at(0)));
        assert_eq!(addresses.choose(), "b:1");
        addresses.unreachable("b:1", at(10));
        assert!(!addresses.follow("b:1", at(20)));
        assert_eq!(addresses.choose(), "a:1");
        assert!(addresses.follow("b:1", at(1000)));
        addresses.unusable("b:1", at(1001));
        assert!(addresses.follow("b:1", at(1002)), "it may have become the leader since");
    }

    #[test]
    fn forgets_removed_members_but_not_configured_ones() {
        let mut addresses = addresses();
        addresses.learn(&["c:1".to_owned()]);
        addresses.learn(&["d:1".to_owned()]);
        assert_eq!(addresses.known, ["a:1", "b:1", "d:1"]);
    }

    #[test]
    fn address_count_is_bounded() {
        let provided = ["127.0.0.1:1".to_owned()];
        let mut addresses = Addresses::new(&provided);
        let members: Vec<String> = (2..=limits::ADDRESSES_MAX + 50)
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        addresses.learn(&members[..limits::ADDRESSES_MAX - 1]);
        assert_eq!(addresses.known.len(), limits::ADDRESSES_MAX);
        addresses.learn(&members);
        assert_eq!(addresses.known.len(), limits::ADDRESSES_MAX);
        assert_eq!(addresses.known[0], provided[0]);
    }
}
