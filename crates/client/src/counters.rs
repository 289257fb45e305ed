use environment::metrics::Counter;
use parking_lot::Mutex;

use crate::wire::frames::HelloAnswer;

/// A snapshot of a client's counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// The number of requests that callers made.
    pub requests: u64,
    /// The number of requests that returned an error, including application failures.
    pub failed: u64,
    /// The number of failed requests whose outcome is unknown.
    pub unknown: u64,
    /// The number of times that a caller's request was sent.
    pub attempts: u64,
    /// The number of attempts that were retries.
    pub retries: u64,
    /// The number of times that the client followed a redirect to the leader.
    pub leader_moves: u64,
    /// The number of connections established.
    pub connects: u64,
    /// The number of connections that were lost with requests in flight.
    pub disconnects: u64,
    /// The number of sessions opened.
    pub sessions: u64,
}

/// The atomic counters from which [`Counts`] is read.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) requests: Counter,
    pub(crate) failed: Counter,
    pub(crate) unknown: Counter,
    pub(crate) attempts: Counter,
    pub(crate) retries: Counter,
    pub(crate) leader_moves: Counter,
    pub(crate) connects: Counter,
    pub(crate) disconnects: Counter,
    pub(crate) sessions: Counter,
    pub(crate) recovery: Epochs,
}

/// A recovery: the cluster permanently lost a majority of its members, and restarted from the data of a surviving one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// The cluster's epoch after the recovery. The initial epoch is 1.
    pub epoch: u64,
    /// Commands that were acknowledged after this log index may have been lost. Entries written since the recovery also
    /// come after this index.
    pub lost_behind: u64,
}

/// The lowest cluster epoch that a connection has reported, and the latest recovery.
#[derive(Debug, Default)]
pub(crate) struct Epochs(Mutex<Option<(u64, Recovery)>>);

impl Epochs {
    pub(crate) fn observe(&self, hello: &HelloAnswer) {
        let recovery = Recovery {
            epoch: hello.epoch,
            lost_behind: hello.lost_behind,
        };
        let mut epochs = self.0.lock();
        let (first, last) = epochs.get_or_insert((hello.epoch, recovery));
        *first = (*first).min(hello.epoch);
        if last.epoch < recovery.epoch {
            *last = recovery;
        }
    }

    /// Returns the latest recovery, if one has occurred since the first connection.
    pub(crate) fn last(&self) -> Option<Recovery> {
        let epochs = *self.0.lock();
        epochs.and_then(|(first, last)| (last.epoch > first).then_some(last))
    }
}

impl Counters {
    pub(crate) fn read(&self) -> Counts {
        Counts {
            requests: self.requests.get(),
            failed: self.failed.get(),
            unknown: self.unknown.get(),
            attempts: self.attempts.get(),
            retries: self.retries.get(),
            leader_moves: self.leader_moves.get(),
            connects: self.connects.get(),
            disconnects: self.disconnects.get(),
            sessions: self.sessions.get(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recoveries_after_first_connection_are_reported() {
        let hello = |epoch, lost_after| HelloAnswer {
            version: 1,
            cluster: 1,
            node: 1,
            binary: String::new(),
            leader_http: None,
            members_http: Vec::new(),
            epoch,
            lost_behind: lost_after,
        };
        let epochs = Epochs::default();
        epochs.observe(&hello(2, 58));
        assert_eq!(epochs.last(), None, "that recovery preceded the first connection");
        epochs.observe(&hello(3, 90));
        epochs.observe(&hello(3, 90));
        let (epoch, lost_after) = (3, 90);
        assert_eq!(
            epochs.last(),
            Some(Recovery {
                epoch,
                lost_behind: lost_after
            })
        );
    }
}
