//! The bodies of peer RPCs other than Raft's, in their wire form.

use machine::log::codec::{Codec, Reader};
use machine::{Decision, Index, NodeId, SubmitError, Term, record, variants};

/// The leader's response to a proposed control entry, in its wire form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposed {
    /// Tag 1: the entry was applied.
    Done(Index),
    /// Tag 2: a node was registered.
    Registered(NodeId),
    /// Tag 3: the entry was rejected, with the reason.
    Refused(String),
}

impl Codec for Proposed {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Proposed::Done(index) => {
                out.push(1);
                index.encode(out);
            }
            Proposed::Registered(node) => {
                out.push(2);
                node.encode(out);
            }
            Proposed::Refused(reason) => {
                out.push(3);
                reason.encode(out);
            }
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::log::codec::Error> {
        match reader.byte()? {
            1 => Ok(Proposed::Done(Codec::decode(reader)?)),
            2 => Ok(Proposed::Registered(Codec::decode(reader)?)),
            3 => Ok(Proposed::Refused(Codec::decode(reader)?)),
            number => Err(reader.unknown("proposal response", u64::from(number))),
        }
    }
}

impl From<Decision> for Proposed {
    fn from(decision: Decision) -> Self {
        match decision {
            Decision::Done { index } | Decision::SessionOpened { index, .. } => Proposed::Done(index),
            Decision::Planned(change) => Proposed::Done(Index(change.0)),
            Decision::Registered(node) => Proposed::Registered(node),
            Decision::Completed(_) | Decision::Deferred { .. } => {
                Proposed::Refused("the entry is not one that a node may propose for itself".to_owned())
            }
            Decision::Refused { reason, .. } => Proposed::Refused(reason),
        }
    }
}

/// The result of a request that another node forwarded, in its wire form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forwarded<T>(pub Result<T, SubmitError>);

impl<T: Codec> Codec for Forwarded<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        let (number, reason) = match &self.0 {
            Ok(response) => {
                out.push(1);
                return response.encode(out);
            }
            Err(SubmitError::NotLeader { .. }) => (2, ""),
            Err(SubmitError::OutcomeUnknown(reason)) => (3, reason.as_str()),
            Err(SubmitError::Overloaded(reason)) => (4, reason.as_str()),
            Err(SubmitError::TooLarge(reason)) => (5, reason.as_str()),
            Err(SubmitError::DiskFull(reason)) => (6, reason.as_str()),
            Err(SubmitError::Unavailable(reason)) => (7, reason.as_str()),
        };
        out.push(number);
        reason.to_owned().encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::log::codec::Error> {
        let number = reader.byte()?;
        if number == 1 {
            return Ok(Forwarded(Ok(Codec::decode(reader)?)));
        }
        let reason = String::decode(reader)?;
        Ok(Forwarded(Err(match number {
            2 => SubmitError::NotLeader { leader: None },
            3 => SubmitError::OutcomeUnknown(reason),
            4 => SubmitError::Overloaded(reason),
            5 => SubmitError::TooLarge(reason),
            6 => SubmitError::DiskFull(reason),
            7 => SubmitError::Unavailable(reason),
            number => return Err(reader.unknown("response to a forwarded request", u64::from(number))),
        })))
    }
}

/// The reason why a leader is looking for a successor, for cases in which the peer's response depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferReason {
    /// The leader is slow.
    Slow {
        /// The leader's slowness, as a percentage of the permitted maximum.
        slowness: u64,
    },
    /// Clients may be unable to reach the leader. Each peer reports whether it can reach the leader's client address.
    Unreachable,
    /// The peer is in a more preferred zone. Sent only from level 5.
    Preferred {
        /// As for [`TransferReason::Slow`].
        slowness: u64,
    },
}

variants!(TransferReason {
    1 Slow { slowness },
    2 Unreachable {},
    3 Preferred { slowness },
});

/// A snapshot offer, sent when the leader has purged entries that a node needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// A snapshot is available at this index or a later one.
    pub index: Index,
    /// Peer address of the node that has the snapshot.
    pub from: String,
}
record!(Offer { index, from });

/// The end of the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    /// The leader's id.
    pub leader: NodeId,
    /// The leader's term.
    pub term: Term,
    /// The last index in the leader's log.
    pub last: Index,
}
record!(LogEnd { leader, term, last });

/// Maps the errors of a stopping or deposed leader to `NotLeader`. The request was not accepted, so it can be retried
/// on the next leader.
pub fn map_leader_error(leader: NodeId, error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unavailable(_) | SubmitError::NotLeader { .. } => SubmitError::NotLeader { leader: Some(leader) },
        SubmitError::OutcomeUnknown(_)
        | SubmitError::Overloaded(_)
        | SubmitError::TooLarge(_)
        | SubmitError::DiskFull(_) => error,
    }
}
