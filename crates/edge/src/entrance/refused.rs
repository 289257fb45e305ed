//! Who was refused at this node, or would be if credentials were required: so that nobody is locked out unseen. Bounded, whoever tries.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use environment::Moment;
use machine::{Asker, Right, TimeMs, Wish};
use parking_lot::Mutex;

use crate::limits::{REFUSALS_LOGGED_MAX, REFUSED_KEPT_MAX};

/// How often a client that may do everything still is noted, at most.
const NOTED_AGAIN: Duration = Duration::from_secs(1);

const HOUR: Duration = Duration::from_secs(3600);

/// Bytes that are kept of why credentials were not taken.
const WHAT_BYTES_MAX: usize = 300;

/// What somebody asked for and did not get, or would not.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt {
    /// The principal.
    pub name: String,
    /// From which host.
    pub from: String,
    /// The right, or why the credentials were not taken.
    pub what: String,
    /// Whether it was refused, and not only would be.
    pub counts: bool,
}

/// How often, and when last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub count: u64,
    pub last: TimeMs,
}

/// All of them.
#[derive(Default)]
pub(crate) struct Refused {
    all: Mutex<BTreeMap<Attempt, Seen>>,
    /// When somebody without credentials was last noted, by host and right.
    lately: Mutex<BTreeMap<(IpAddr, Right), Moment>>,
    /// By principal: when its hour began, and how many of its refusals went into the log since.
    logged: Mutex<BTreeMap<String, (Moment, u32)>>,
}

impl Refused {
    /// Whether one more request that will be refused may go into the log.
    pub fn may_be_logged(&self, principal: &str, now: Moment) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, (since, _)| now - *since < HOUR);
        if logged.len() >= REFUSED_KEPT_MAX && !logged.contains_key(principal) {
            return false;
        }
        let (_, count) = logged.entry(principal.to_owned()).or_insert((now, 0));
        *count = count.saturating_add(1);
        *count <= REFUSALS_LOGGED_MAX
    }

    /// Whether it is time to note once more that somebody without credentials does this.
    pub fn is_due(&self, host: IpAddr, right: Right, now: Moment) -> bool {
        let mut lately = self.lately.lock();
        if lately.get(&(host, right)).is_some_and(|last| now - *last < NOTED_AGAIN) {
            return false;
        }
        if lately.len() >= REFUSED_KEPT_MAX {
            lately.clear();
        }
        lately.insert((host, right), now);
        true
    }

    /// Credentials were not taken.
    pub fn credentials(&self, from: SocketAddr, cause: &str, counts: bool, now: TimeMs) {
        self.note(
            Attempt {
                name: String::new(),
                from: from.ip().to_canonical().to_string(),
                what: shortened(cause),
                counts,
            },
            now,
        );
    }

    /// Somebody has no right to something.
    pub fn right(&self, asker: &Asker, wish: &Wish<'_>, counts: bool, now: TimeMs) {
        let host = asker
            .from
            .rsplit_once(':')
            .map_or(asker.from.as_str(), |(host, _)| host);
        self.note(
            Attempt {
                name: super::name_of(asker).to_owned(),
                from: host.to_owned(),
                what: shortened(&wish.to_string()),
                counts,
            },
            now,
        );
    }

    fn note(&self, attempt: Attempt, now: TimeMs) {
        let mut all = self.all.lock();
        if let Some(seen) = all.get_mut(&attempt) {
            seen.count += 1;
            seen.last = now;
            return;
        }
        if all.len() >= REFUSED_KEPT_MAX {
            let oldest = all
                .iter()
                .min_by_key(|(_, seen)| seen.last)
                .map(|(attempt, _)| attempt.clone());
            oldest.map(|oldest| all.remove(&oldest));
        }
        all.insert(attempt, Seen { count: 1, last: now });
    }

    /// All that is kept, the latest first.
    pub fn list(&self) -> Vec<(Attempt, Seen)> {
        let all = self.all.lock();
        let mut listed: Vec<_> = all.iter().map(|(attempt, seen)| (attempt.clone(), *seen)).collect();
        listed.sort_by_key(|(_, seen)| std::cmp::Reverse(seen.last));
        listed
    }
}

/// Some of it is what somebody has sent.
fn shortened(what: &str) -> String {
    what[..what.floor_char_boundary(WHAT_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_principal_has_so_many_refusals_in_the_log_an_hour() {
        let refused = Refused::default();
        let logged = |name, at| (0..100).filter(|_| refused.may_be_logged(name, Moment(at))).count() as u32;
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
    fn who_is_refused_is_counted_and_the_list_stays_bounded() {
        let refused = Refused::default();
        let note = |from: usize, now: u64| {
            let asker = super::super::nobody(format!("10.0.{}.{}:99", from / 256, from % 256));
            refused.right(&asker, &Wish::to(Right::See), false, TimeMs(now));
        };
        (0..REFUSED_KEPT_MAX).for_each(|from| note(from, from as u64 + 1));
        assert_eq!(refused.list().len(), REFUSED_KEPT_MAX);
        note(0, 5000);
        note(REFUSED_KEPT_MAX, 5001);
        let list = refused.list();
        assert_eq!(list.len(), REFUSED_KEPT_MAX);
        assert_eq!((list[1].0.from.as_str(), list[1].1.count), ("10.0.0.0", 2));
        assert!(
            list.iter().all(|(attempt, _)| attempt.from != "10.0.0.1"),
            "the one of longest ago makes room"
        );
    }
}
