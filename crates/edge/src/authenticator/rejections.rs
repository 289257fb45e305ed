//! A bounded record of the clients that this node rejected, or would reject if credentials were required. It lets
//! operators see which clients are or would be locked out.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use environment::Instant;
use machine::{Action, Requester, Right, TimeMs};
use parking_lot::Mutex;

use crate::limits::{DENIED_ATTEMPTS_MAX, REFUSALS_LOGGED_MAX};

/// The minimum interval between records of the same anonymous client, while credentials are optional.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

const HOUR: Duration = Duration::from_secs(3600);

/// The maximum length of a recorded reason, in bytes.
const REASON_BYTES_MAX: usize = 300;

/// A request that was rejected, or would be if credentials were required.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt {
    /// The principal's name. Empty if the credentials were invalid.
    pub name: String,
    /// The client's host.
    pub from: String,
    /// The missing right, or the reason that the credentials were rejected.
    pub reason: String,
    /// Whether the request was actually rejected.
    pub is_enforced: bool,
}

/// The number of occurrences of an attempt, and the time of the latest one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Occurrences {
    pub count: u64,
    pub last: TimeMs,
}

/// The rejections recorded by this node. Each map has at most `DENIED_ATTEMPTS_MAX` entries.
#[derive(Default)]
pub(crate) struct Rejections {
    attempts: Mutex<BTreeMap<Attempt, Occurrences>>,
    /// The time at which an anonymous client was last recorded, by host and right.
    last_recorded: Mutex<BTreeMap<(IpAddr, Right), Instant>>,
    /// For each principal, the start of its one-hour window and the number of its denied requests in that window.
    logged: Mutex<BTreeMap<String, (Instant, u32)>>,
}

impl Rejections {
    /// Counts a request that apply will deny, and returns whether the principal's hourly quota allows writing it to the
    /// replicated log.
    pub fn may_be_logged(&self, principal: &str, now: Instant) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, (since, _)| now - *since < HOUR);
        if logged.len() >= DENIED_ATTEMPTS_MAX && !logged.contains_key(principal) {
            return false;
        }
        let (_, count) = logged.entry(principal.to_owned()).or_insert((now, 0));
        *count = count.saturating_add(1);
        *count <= REFUSALS_LOGGED_MAX
    }

    /// Returns whether an anonymous use of `right` from `host` should be recorded now. Limits recording to once per
    /// `RECORD_INTERVAL`.
    pub fn is_due(&self, host: IpAddr, right: Right, now: Instant) -> bool {
        let mut last_recorded = self.last_recorded.lock();
        if last_recorded
            .get(&(host, right))
            .is_some_and(|last| now - *last < RECORD_INTERVAL)
        {
            return false;
        }
        if last_recorded.len() >= DENIED_ATTEMPTS_MAX {
            last_recorded.clear();
        }
        last_recorded.insert((host, right), now);
        true
    }

    /// Records rejected credentials.
    pub fn record_invalid_credentials(&self, from: SocketAddr, cause: &str, is_enforced: bool, now: TimeMs) {
        self.record("", &from.ip().to_canonical().to_string(), cause, is_enforced, now);
    }

    /// Records a missing permission.
    pub fn record_missing_permission(
        &self,
        principal: &Requester,
        permission: &Action<'_>,
        is_enforced: bool,
        now: TimeMs,
    ) {
        let from = principal.from.as_str();
        let host = from.rsplit_once(':').map_or(from, |(host, _)| host);
        self.record(principal.name(), host, &permission.to_string(), is_enforced, now);
    }

    fn record(&self, name: &str, from: &str, reason: &str, is_enforced: bool, now: TimeMs) {
        let attempt = Attempt {
            name: name.to_owned(),
            from: from.to_owned(),
            // Truncate the reason, because it can contain client-supplied data.
            reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
            is_enforced,
        };
        let mut all = self.attempts.lock();
        if let Some(seen) = all.get_mut(&attempt) {
            seen.count += 1;
            seen.last = now;
            return;
        }
        if all.len() >= DENIED_ATTEMPTS_MAX {
            let oldest = all
                .iter()
                .min_by_key(|(_, seen)| seen.last)
                .map(|(attempt, _)| attempt.clone());
            oldest.map(|oldest| all.remove(&oldest));
        }
        all.insert(attempt, Occurrences { count: 1, last: now });
    }

    /// Returns all recorded attempts, most recent first.
    pub fn list(&self) -> Vec<(Attempt, Occurrences)> {
        let all = self.attempts.lock();
        let mut listed: Vec<_> = all.iter().map(|(attempt, seen)| (attempt.clone(), *seen)).collect();
        listed.sort_by_key(|(_, seen)| std::cmp::Reverse(seen.last));
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logged_denials_are_limited_per_hour() {
        let rejections = Rejections::default();
        let logged = |name, at| (0..100).filter(|_| rejections.may_be_logged(name, Instant(at))).count() as u32;
        let found = [
            ("ada", Duration::ZERO),
            ("ada", HOUR / 2),
            ("bob", HOUR / 2),
            ("ada", HOUR),
        ]
        .map(|(name, at)| logged(name, at));
        assert_eq!(
            found,
            [REFUSALS_LOGGED_MAX, 0, REFUSALS_LOGGED_MAX, REFUSALS_LOGGED_MAX]
        );
    }

    #[test]
    fn rejections_are_counted_and_bounded() {
        let rejections = Rejections::default();
        let record = |from: usize, now: u64| {
            let principal = Requester {
                caller: None,
                from: format!("10.0.{}.{}:99", from / 256, from % 256),
            };
            rejections.record_missing_permission(&principal, &Action::to(Right::See), false, TimeMs(now));
        };
        (0..DENIED_ATTEMPTS_MAX).for_each(|from| record(from, from as u64 + 1));
        assert_eq!(rejections.list().len(), DENIED_ATTEMPTS_MAX);
        record(0, 5000);
        record(DENIED_ATTEMPTS_MAX, 5001);
        let list = rejections.list();
        assert_eq!(list.len(), DENIED_ATTEMPTS_MAX);
        assert_eq!((list[1].0.from.as_str(), list[1].1.count), ("10.0.0.0", 2));
        assert!(
            list.iter().all(|(attempt, _)| attempt.from != "10.0.0.1"),
            "the oldest record must be evicted"
        );
    }
}
