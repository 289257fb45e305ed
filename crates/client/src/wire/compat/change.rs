//! The list of changes in releases up to 0.3.0.

use serde::{Deserialize, Serialize};

use super::convert_all;
use crate::wire::{Blocker, ChangeEvent, ChangeSummary, ChangeSummaryList, NodeReadiness, Stage};

/// The fields of [`ChangeSummary`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnyChange {
    /// The change's id, which is the index of its first log entry.
    pub id: u64,
    /// The kind of change: `application`, `level`, `members`, `migration`, `takeover` or `security`. Later releases may
    /// add more kinds.
    pub kind: String,
    /// A human-readable description of what is being changed.
    pub subject: String,
    /// The current stage.
    pub stage: Stage,
    /// The index of the switch entry. The change takes effect from the next entry on.
    pub switch_index: Option<u64>,
    /// The log time at which the change is reverted unless it is confirmed, in milliseconds since the Unix epoch.
    pub confirm_by_ms: Option<u64>,
    /// The readiness of each node that has reported, ordered by node id.
    pub readiness: Vec<NodeReadiness>,
    /// The conditions that currently block the change.
    pub blockers: Vec<Blocker>,
    /// The change's events, in order.
    pub history: Vec<ChangeEvent>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(AnyChange as "AnyChange" in ChangeSummary);

impl From<ChangeSummary> for AnyChange {
    fn from(change: ChangeSummary) -> Self {
        AnyChange {
            id: change.id,
            kind: change.kind,
            subject: change.subject,
            stage: change.stage,
            switch_index: change.switch_index,
            confirm_by_ms: change.confirm_by_ms,
            readiness: change.readiness,
            blockers: change.blockers,
            history: change.history,
        }
    }
}

/// The fields of [`ChangeSummaryList`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnyChangeList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The changes, ordered by id.
    pub changes: Vec<AnyChange>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(AnyChangeList as "AnyChangeList" in ChangeSummaryList);

impl From<ChangeSummaryList> for AnyChangeList {
    fn from(list: ChangeSummaryList) -> Self {
        AnyChangeList {
            index: list.index,
            changes: convert_all(list.changes),
        }
    }
}
