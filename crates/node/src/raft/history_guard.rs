//! Rejects a leader whose log contradicts entries that this node knows to be committed.
//!
//! Such a leader exists only if other members have lost data without noticing. openraft assumes that it cannot happen: it acknowledges
//! any entry at a committed index without comparing it, and truncates later ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use machine::NodeId;
use machine::log::codec::Codec;
use openraft::raft::AppendEntriesRequest;
use store::log::Log;

use super::group::Group;
use super::types::{Types, from_log_id};
use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer::frames::Kind;
use crate::peer::messages::LogEnd;
use crate::state::applied_state::AppliedState;
use crate::state::lifecycle::Lifecycle;
use crate::storage::history;

pub(super) struct HistoryGuard {
    pub group: Group,
    pub log: Log,
    pub applied_state: Arc<AppliedState>,
    pub lifecycle: Lifecycle,
    pub is_confirming: AtomicBool,
}

impl HistoryGuard {
    /// Returns whether openraft may see the request. Otherwise, stops the node if a quorum confirms the sender as leader.
    pub fn allows(self: &Arc<Self>, request: &AppendEntriesRequest<Types>) -> bool {
        let committed = history::last_committed(&self.log, self.applied_state.applied.get());
        let entries = request.entries.iter().map(|entry| &entry.log_id);
        let named = request.prev_log_id.iter().chain(entries).chain(&request.leader_commit);
        let Some(entry) = named
            .map(from_log_id)
            .find(|entry| history::contradicts(&self.log, committed, *entry))
        else {
            return true;
        };
        // A deposed leader can have such entries. openraft rejects it, and tells it the current term.
        let sender = request.vote.leader_id;
        if sender.term < self.group.vote().leader_id.term {
            return true;
        }
        if !self.is_confirming.swap(true, Ordering::AcqRel) {
            let guard = self.clone();
            self.group
                .peers()
                .environment()
                .spawn_worker("history check", async move {
                    // After a snapshot installation, this node may not know the term that deposed the sender.
                    let caller = guard.group.caller(NodeId(sender.voted_for));
                    let response = caller
                        .call(Kind::LogEnd, Vec::new(), PEER_CALL_TIMEOUT)
                        .await
                        .unwrap_or_default();
                    if LogEnd::from_bytes(&response).is_ok_and(|end| end.term.0 == sender.term) {
                        guard.lifecycle.conflict(&history::describe_conflict(committed, entry));
                    } else {
                        guard.is_confirming.store(false, Ordering::Release);
                    }
                });
        }
        false
    }
}
