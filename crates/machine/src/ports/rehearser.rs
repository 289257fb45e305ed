//! The interface for running a change's new version on live commands.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    ApplicationVersion, Applications, ChangeId, DeclaredDifference, Failure, Index, NodeId, Outcome, RehearsalPlan,
    Stop, TimeMs,
};

/// Runs new versions alongside the active ones. Its results never affect the state directly: it reports them in
/// separate entries.
pub trait Rehearser {
    /// Starts the window that the entry at `index` opened, and closes any previous window.
    fn open(&mut self, change: ChangeId, index: Index, nodes: &BTreeSet<NodeId>, plan: &RehearsalPlan);
    /// Returns whether this node should rehearse the command at the given position of the entry. `window` is the
    /// currently open window.
    fn wants(&mut self, change: ChangeId, window: Index, index: Index, position: usize) -> bool;
    /// Returns the hosts that run the new version and convert its documents. Both are separate from the hosts that
    /// apply uses.
    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications);
    /// Records the result of a rehearsed command.
    fn tried(&mut self, trial: Trial<'_>);
    /// Records that a command could not be rehearsed, for a reason that the new version did not cause. This node then
    /// reports no results for the window. If the cause is a fault in the server, that fault would recur once the new
    /// version is active.
    fn failed(&mut self, change: ChangeId, stop: &Stop);
    /// Discards all instances. This is called at the end of each entry.
    fn end_entry(&mut self);
}

/// The results of running one command under the active version and the new version, from the same state.
pub struct Trial<'a> {
    /// The change whose new version is being rehearsed.
    pub change: ChangeId,
    /// The entry's index.
    pub index: Index,
    /// The command's position in the entry.
    pub position: usize,
    /// The command's name.
    pub command: &'a str,
    /// Whether human-readable messages are excluded from the data that nodes compare.
    pub wordless: bool,
    /// The result under the active version.
    pub real: TrialResult,
    /// The result under the new version. Its rows have been converted to the active version's shapes.
    pub new: TrialResult,
    /// The documents that the new version wrote, and that do not survive a round trip through the old shape.
    pub lossy: Vec<LossyDocument>,
    /// The differences that the new version declares as intended.
    pub declared: &'a [DeclaredDifference],
    /// The application that evaluates the conditions of the declared differences.
    pub transform: Option<&'a ApplicationVersion>,
}

/// The outcome and effects of a command under one version.
pub struct TrialResult {
    /// The reply, the refusal, or the trap.
    pub outcome: Outcome,
    /// The emitted events, as stream, key and value.
    pub events: Vec<(String, Option<Bytes>, Bytes)>,
    /// The last value written under each table and key, or `None` for a delete. Tables that only the new version has
    /// are omitted.
    pub rows: BTreeMap<(String, Bytes), Option<Bytes>>,
    /// The timers, row expiries and calls. Empty unless both versions applied the command.
    pub schedule: Schedule,
}

/// The state, after a command, of each timer, row expiry and call that either version has changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// By key: a JSON object with `at_ms`, `command`, `version` and `payload`, or `None` if there is no such timer.
    pub timers: BTreeMap<Bytes, Option<Bytes>>,
    /// By table and key: the expiry time, or `None` if the row does not expire.
    pub expiries: BTreeMap<(String, Bytes), Option<TimeMs>>,
    /// By key: the request with all of its defaults, or `None` if there is no such call.
    pub calls: BTreeMap<Bytes, Option<Bytes>>,
}

/// A document that changes in a round trip through the old shape.
pub struct LossyDocument {
    pub table: String,
    pub key: Bytes,
    /// The document as the new version wrote it.
    pub wrote: Bytes,
    /// The document after the round trip, or the conversion failure.
    pub reads: Result<Bytes, Failure>,
}
