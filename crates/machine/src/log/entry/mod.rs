//! Log entries. An encoded entry consists of a format byte, the number of its kind, a timestamp and a body.

pub(crate) mod callers;
mod handover;
pub(crate) mod join;
mod kinds;
mod packed;
pub(crate) mod skip;
mod streams;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::codec::{Codec, Error, Reader, put_varint};
use crate::{
    Caller, ChangeId, ClusterId, Digest, Index, Level, Manifest, MeterNumber, NodeId, Readiness, Safeguards, Sequence,
    SessionId, StateDigest, TimeMs, limits, record,
};

pub use callers::{RequestWithCaller, RequestsBy};
pub use handover::{HandOver, HandoverStep};
pub use kinds::Body;
pub(crate) use packed::Head;
pub use packed::{PackedRequests, RequestView, pack};
pub use streams::{CommitConsumer, PinConsumer, RemoveConsumer, TrimStreams};

/// The entry format that this binary writes. Every release must be able to read all earlier formats.
pub const ENTRY_FORMAT: u8 = 1;

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The timestamp that the leader assigned.
    pub time: TimeMs,
    /// The operation to apply.
    pub body: Body,
}

/// The first entry of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Genesis {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's initial level.
    pub level: Level,
    /// The founding node, which becomes node 1.
    pub founder: RegisterNode,
}
record!(Genesis {
    cluster,
    level,
    founder
});

/// Identifies a request within its session, so that a retry can be detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdempotencyKey {
    pub session: SessionId,
    /// The request's sequence number within the session.
    pub sequence: Sequence,
    /// The client has received the replies to all sequence numbers below this one, and will not retry those requests.
    pub settled: Sequence,
}
record!(IdempotencyKey {
    session,
    sequence,
    settled
});

/// A client's command, as it is submitted to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The authenticated client, or `None` if the client presented no credentials.
    pub caller: Option<Arc<Caller>>,
    /// The request's position in its session. A request without this or `request_key` is never retried.
    pub idempotency_key: Option<IdempotencyKey>,
    /// The client's `Idempotency-Key`, which takes the place of a session.
    pub request_key: Option<Box<str>>,
    /// The application's name.
    pub application: String,
    /// The command's name.
    pub command: String,
    /// Version of the command's payload.
    pub version: u16,
    /// The payload that is passed to the application. Applications written with the SDK use JSON.
    pub payload: Bytes,
}

/// The encoding of a request within an entry. It omits the caller, because [`RequestsBy`] encodes the callers after all
/// requests.
impl Codec for Request {
    fn encode(&self, out: &mut Vec<u8>) {
        match &self.request_key {
            Some(key) => {
                out.push(packed::HAS_REQUEST_KEY);
                super::codec::put_bytes(key.as_bytes(), out);
            }
            None => self.idempotency_key.encode(out),
        }
        self.application.encode(out);
        self.command.encode(out);
        self.version.encode(out);
        self.payload.encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let (idempotency_key, request_key) = packed::read_keys(reader)?;
        Ok(Request {
            caller: None,
            idempotency_key,
            request_key: request_key.map(Box::from),
            application: Codec::decode(reader)?,
            command: Codec::decode(reader)?,
            version: Codec::decode(reader)?,
            payload: Codec::decode(reader)?,
        })
    }
}

impl Request {
    /// Checks the request against the size limits of the log.
    ///
    /// # Errors
    /// Returns a human-readable message that names the oversized field.
    pub fn check_size(&self) -> Result<(), RequestTooLarge> {
        let sizes = [
            ("application name", self.application.len(), limits::NAME_BYTES_MAX),
            ("command name", self.command.len(), limits::NAME_BYTES_MAX),
            ("payload", self.payload.len(), limits::COMMAND_BYTES_MAX),
        ];
        match sizes.into_iter().find(|(_, bytes, max)| bytes > max) {
            Some((what, bytes, max)) => Err(RequestTooLarge { what, bytes, max }),
            None => Ok(()),
        }
    }

    /// Returns an upper bound for the request's encoded size in an entry.
    #[must_use]
    pub fn encoded_bytes_max(&self) -> usize {
        let caller = self.caller.as_ref().map_or(0, |caller| caller.bytes());
        let key = self.request_key.as_deref().map_or(0, str::len);
        64 + key + self.application.len() + self.command.len() + self.payload.len() + caller
    }
}

/// A chunk of a module upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModuleChunk {
    /// Digest of the whole module.
    pub module: Digest,
    /// The size of the whole module in bytes.
    pub bytes_total: u64,
    /// The byte offset of this chunk. Chunks must arrive in order, and a duplicate chunk has no effect.
    pub at: u64,
    pub bytes: Bytes,
}
record!(ModuleChunk {
    module,
    bytes_total,
    at,
    bytes
});

/// The source of a version's code.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Code {
    /// A WebAssembly module that was uploaded through the log. Encoded as 1.
    Wasm {
        /// The digest of the module as uploaded, before instrumentation.
        module: Digest,
        /// The fuel meter with which the module is instrumented.
        meter: MeterNumber,
    },
    /// Code that is linked into the binary under the application's name and version. Encoded as 2.
    Native,
}

crate::variants!(Code {
    1 Wasm { module, meter },
    2 Native {},
});

/// Plans a change of kind `application`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanApplication {
    /// The manifest of the new version.
    pub manifest: Manifest,
    /// The code of the new version.
    pub code: Code,
    /// Whether to finalize the change automatically after the switch.
    pub finalize: bool,
}
record!(PlanApplication {
    manifest,
    code,
    finalize
});

/// Plans a change of kind `application` with safeguards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanWithSafeguards {
    pub plan: PlanApplication,
    /// The checks and automatic actions of the change.
    pub safeguards: Safeguards,
}
record!(PlanWithSafeguards { plan, safeguards });

/// Takes an application out of service, but retains its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveApplication {
    pub application: String,
    /// A human-readable reason.
    pub reason: String,
}
record!(RemoveApplication { application, reason });

/// Deletes a batch of a removed application's rows. The last batch also deletes the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeApplication {
    pub application: String,
}
record!(PurgeApplication { application });

/// A node's readiness report for a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeReady {
    /// The reporting node.
    pub node: NodeId,
    pub change: ChangeId,
    pub readiness: Readiness,
}
record!(NodeReady {
    node,
    change,
    readiness
});

/// A step of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Activates the new version, starting with the next entry.
    Switch,
    /// Makes the change permanent, and allows the old version to be retired.
    Finalize,
    /// Reactivates the old version, starting with the next entry.
    Revert,
    /// Cancels the change before its switch.
    Abort,
    /// Prevents the automatic revert at the deadline. The change can still be reverted manually.
    Confirm,
    /// Accepts the results of the rehearsal, so that the change may switch.
    Approve,
}
crate::numbered!(Step { Switch = 1, Finalize = 2, Revert = 3, Abort = 4, Confirm = 5, Approve = 6 });

impl Step {
    /// Returns the step's name. Names are written to the audit stream, so they must not change.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Step::Switch => "switch",
            Step::Finalize => "finalize",
            Step::Revert => "revert",
            Step::Abort => "abort",
            Step::Confirm => "confirm",
            Step::Approve => "approve",
        }
    }
}

/// Requests a step of a change. Apply decides whether the step is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeStep {
    pub change: ChangeId,
    pub step: Step,
    /// A human-readable description of who or what requested the step.
    pub reason: String,
}
record!(ChangeStep { change, step, reason });

/// Lets a change proceed without voters that are unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProceedWithout {
    pub change: ChangeId,
    /// The voters that the change no longer waits for.
    pub nodes: BTreeSet<NodeId>,
}
record!(ProceedWithout { change, nodes });

/// Raises the level even though some members may not support it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaiseWithout {
    /// The new level.
    pub level: Level,
    /// The members that do not have to support the level.
    pub without: BTreeSet<NodeId>,
}
record!(RaiseWithout { level, without });

/// A node's name and addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterNode {
    /// A random number that the node generated when it created its data directory. It makes registration idempotent: a
    /// retry returns the same id.
    pub nonce: u64,
    /// A human-readable name.
    pub name: String,
    /// `HOST:PORT` of the peer protocol.
    pub peer_address: String,
    /// `HOST:PORT` of HTTP and the client protocol.
    pub http_address: String,
    /// The highest level that the node's binary supports.
    pub level_max: Level,
    /// The binary's version, for display only.
    pub binary: String,
}
record!(RegisterNode {
    nonce,
    name,
    peer_address,
    http_address,
    level_max,
    binary
});

/// Runs the timers that are due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunTimers {
    /// The due time of the earliest timer, for display only.
    pub due: TimeMs,
}
record!(RunTimers { due });

/// Reports a node's digest just before a mark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportDigest {
    /// The reporting node.
    pub node: NodeId,
    /// The index of the mark entry.
    pub mark: Index,
    pub digest: StateDigest,
}
record!(ReportDigest { node, mark, digest });

impl Codec for Entry {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(ENTRY_FORMAT);
        put_varint(self.body.number(), out);
        self.time.encode(out);
        self.body.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let format = reader.byte()?;
        if format != ENTRY_FORMAT {
            return Err(reader.unknown("entry format", u64::from(format)));
        }
        let number = reader.varint()?;
        let time = TimeMs::decode(reader)?;
        let body = Body::decode(number, reader)?;
        Ok(Entry { time, body })
    }
}

/// A part of a request that exceeds its size limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {what} is {bytes} bytes, which exceeds the limit of {max} bytes")]
pub struct RequestTooLarge {
    what: &'static str,
    bytes: usize,
    max: usize,
}
