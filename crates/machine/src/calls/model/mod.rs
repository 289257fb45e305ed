//! The stored form of calls.

mod base64;
pub(crate) mod copies;
pub(crate) mod entries;
pub(crate) mod request;
pub(crate) mod result;
pub(crate) mod rows;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use self::result::CallResult;
use crate::log::codec::{Codec, Error, Reader};
use crate::{Index, TimeMs, record};

/// The table name under which an application accesses its calls. It is not a valid name for an ordinary table.
pub const CALLS: &str = "/calls";

/// The identity of one call, or the value of its `Idempotency-Key`. An application can use a key again, but an id never
/// repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u128);

impl CallId {
    /// Returns the id of the call that an entry stores at the queue position `sequence`. The position is unique within a
    /// history, and the seed differs between histories and clusters.
    pub(crate) fn new(seed: u64, index: Index, sequence: u64) -> CallId {
        let parts = [seed, index.0, sequence].map(u64::to_le_bytes);
        CallId(xxh3_128(parts.as_flattened()))
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

impl Codec for CallId {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Codec::decode(reader).map(CallId)
    }
}

/// A reference to a call. It is stale once the key belongs to a call with another id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallRef {
    pub application: String,
    pub key: String,
    pub id: CallId,
}

record!(CallRef { application, key, id });

/// The cause of the running command, as far as its request does not show it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Trigger {
    /// A client's request, or a record from a Kafka producer that is not idempotent.
    #[default]
    Request,
    Timer {
        due: TimeMs,
        key: Bytes,
    },
    /// The result of the call with this `Idempotency-Key`.
    Result(CallId),
    /// A record from an idempotent Kafka producer.
    Record {
        producer: u64,
        epoch: u16,
        sequence: u32,
    },
}

/// The origin and destination of a call, and the destination of its result.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    pub application: String,
    pub endpoint: String,
    /// The command that receives the result, and its payload version.
    pub then: Option<(String, u16)>,
}

record!(Route {
    application,
    endpoint,
    then
});

/// A pending or failed call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCall {
    pub id: CallId,
    /// The call's position in the queue. It changes whenever the call is stored.
    pub sequence: u64,
    pub route: Route,
    /// The log time of the command that requested the call.
    pub requested: TimeMs,
    /// The log time from which no attempt starts.
    pub deadline: TimeMs,
    /// For a call that is sent at most once, the [`Control::epoch`] in which it is known to be unsent.
    pub unsent_in: Option<u64>,
    /// The document that the application wrote, with the layout of its context if a migration converts that.
    pub document: Bytes,
    /// `None` while the call is pending.
    pub failure: Option<CallFailure>,
    /// The `Idempotency-Key`, unless that is `id`. It is encoded only if it is set, so never below level 5.
    pub derived_key: Option<CallId>,
}

impl Codec for StoredCall {
    fn encode(&self, out: &mut Vec<u8>) {
        self.id.encode(out);
        self.sequence.encode(out);
        self.route.encode(out);
        self.requested.encode(out);
        self.deadline.encode(out);
        self.unsent_in.encode(out);
        self.document.encode(out);
        self.failure.encode(out);
        self.derived_key.iter().for_each(|key| key.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(StoredCall {
            id: Codec::decode(reader)?,
            sequence: Codec::decode(reader)?,
            route: Codec::decode(reader)?,
            requested: Codec::decode(reader)?,
            deadline: Codec::decode(reader)?,
            unsent_in: Codec::decode(reader)?,
            document: Codec::decode(reader)?,
            failure: Codec::decode(reader)?,
            derived_key: (reader.left() > 0).then(|| Codec::decode(reader)).transpose()?,
        })
    }
}

impl StoredCall {
    /// Returns the `Idempotency-Key` of the call's requests. Applications and operators know the call by this value.
    #[must_use]
    pub fn idempotency_key(&self) -> CallId {
        self.derived_key.unwrap_or(self.id)
    }

    /// Returns the call as it is sent to another cluster, whose level may be lower. Its id is its `Idempotency-Key`.
    pub(crate) fn for_other_cluster(self, control: &Control) -> StoredCall {
        StoredCall {
            id: self.idempotency_key(),
            derived_key: None,
            // Epochs belong to one cluster.
            unsent_in: self.is_unsent(control).then_some(0),
            ..self
        }
    }

    /// Returns the request, which was validated when the application made it.
    #[must_use]
    pub fn request(&self) -> Option<request::Request> {
        request::Request::parse(&crate::tables::model::timers::stamp::Stamp::split(&self.document).1).ok()
    }

    /// Returns a reference to this call, which is stored under `key`.
    #[must_use]
    pub fn reference(&self, key: &str) -> CallRef {
        CallRef {
            application: self.route.application.clone(),
            key: key.to_owned(),
            id: self.id,
        }
    }

    /// Returns whether a call that is sent at most once has certainly not been sent.
    #[must_use]
    pub fn is_unsent(&self, control: &Control) -> bool {
        self.unsent_in == Some(control.epoch)
    }
}

/// A result that the application has not accepted. Nodes compare it, so it contains no message that a later release
/// could reword.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallFailure {
    pub result: CallResult,
    /// `refused`, `no_handler`, or the name of the failure code of the `then` command.
    pub code: String,
    /// The application's own refusal or panic message. It may be empty.
    pub message: String,
    pub time: TimeMs,
    /// The application's last version switch at that time. The result is delivered again after the next one.
    pub switch: Index,
}

record!(CallFailure {
    result,
    code,
    message,
    time,
    switch
});

/// The number and size of some calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    pub pending: u64,
    pub failed: u64,
    /// The size of their documents, and of the responses of the failed ones.
    pub bytes: u64,
}

record!(Counts { pending, failed, bytes });

impl std::iter::Sum for Counts {
    fn sum<I: Iterator<Item = Counts>>(all: I) -> Counts {
        all.fold(Counts::default(), |sum, counts| Counts {
            pending: sum.pending + counts.pending,
            failed: sum.failed + counts.failed,
            bytes: sum.bytes + counts.bytes,
        })
    }
}

/// A summary of all calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct State {
    /// The queue position of the next call that is stored. It never decreases.
    pub next_sequence: u64,
    /// Invariant: only routes that have calls are present.
    pub routes: BTreeMap<Route, Counts>,
}

record!(State { next_sequence, routes });

impl State {
    /// Returns the counts of one application.
    #[must_use]
    pub fn of(&self, application: &str) -> Counts {
        let own = self.routes.iter().filter(|(route, _)| route.application == application);
        own.map(|(_, counts)| *counts).sum()
    }

    /// Returns the counts by application and endpoint.
    #[must_use]
    pub fn by_endpoint(&self) -> BTreeMap<(&str, &str), Counts> {
        let mut all = BTreeMap::<_, Counts>::new();
        for (route, counts) in &self.routes {
            let sum = all.entry((&*route.application, &*route.endpoint)).or_default();
            *sum = [*sum, *counts].into_iter().sum();
        }
        all
    }
}

/// The cluster-wide controls of calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Control {
    /// Whether the cluster has ever had a version that declares an endpoint, or has taken over a call.
    pub is_used: bool,
    /// The number of times that the cluster has continued from an outdated state.
    pub epoch: u64,
    /// Whether the calls to all endpoints are paused.
    pub is_paused: bool,
    pub paused_endpoints: BTreeSet<String>,
    /// Whether a forced takeover is activating its state, which takes several entries.
    pub is_takeover_forced: bool,
}

record!(Control {
    is_used,
    epoch,
    is_paused,
    paused_endpoints,
    is_takeover_forced
});

impl Control {
    /// Returns whether the calls to an endpoint are paused.
    #[must_use]
    pub fn pauses(&self, endpoint: &str) -> bool {
        self.is_paused || self.paused_endpoints.contains(endpoint)
    }

    /// Pauses all calls after a restore, a recovery, a reopening or a forced takeover. The history that was lost may
    /// have sent them.
    pub(crate) fn continue_from_outdated_state(&mut self) {
        if self.is_used {
            self.epoch += 1;
            self.is_paused = true;
        }
    }
}
