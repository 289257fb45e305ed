use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wire::v1::{RehearsalRecord, VerifiedRecord};

/// The subject of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// The version of an application.
    #[default]
    Application,
}

/// The stage of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The change is accepted, and the nodes are preparing for it.
    Preparing,
    /// Every voter is ready, so the switch can occur.
    Ready,
    /// The new version is active, and the change can still be reverted.
    Switched,
    /// The change is permanent.
    Finalized,
    /// The change was cancelled before the switch.
    Aborted,
    /// The change was rolled back after the switch.
    Reverted,
}

impl Stage {
    /// Returns whether the stage is terminal.
    #[must_use]
    pub fn is_final(self) -> bool {
        match self {
            Stage::Finalized | Stage::Aborted | Stage::Reverted => true,
            Stage::Preparing | Stage::Ready | Stage::Switched => false,
        }
    }

    /// Returns the stage's name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Stage::Preparing => "preparing",
            Stage::Ready => "ready",
            Stage::Switched => "switched",
            Stage::Finalized => "finalized",
            Stage::Aborted => "aborted",
            Stage::Reverted => "reverted",
        }
    }

    /// Returns the stage with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Stage> {
        match name {
            "preparing" => Some(Stage::Preparing),
            "ready" => Some(Stage::Ready),
            "switched" => Some(Stage::Switched),
            "finalized" => Some(Stage::Finalized),
            "aborted" => Some(Stage::Aborted),
            "reverted" => Some(Stage::Reverted),
            _ => None,
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The response to a request that plans a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Planned {
    /// The change's id.
    pub change: u64,
}

/// The optional request body of `POST /v1/changes/{id}/approve|revert|finalize|confirm|abort`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StepRequest {
    /// A human-readable reason, such as who or what requested the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The request body of `POST /v1/changes/{id}/without`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct WithoutRequest {
    /// The names of the voters that are down.
    pub nodes: Vec<String>,
}

/// The response to a request that advances, reverts or aborts a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StepTaken {
    /// The change's id.
    pub change: u64,
    /// The index of the step's log entry.
    pub index: u64,
}

/// The result of one node's preparation for a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeReadiness {
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// Whether the node can run the new version.
    pub ready: bool,
    /// The digest of the instrumented code that the node will run, if it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instrumented: Option<String>,
    /// The reason why the node cannot run the new version, if it is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A condition that prevents the next step of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Blocker {
    /// The id of the node concerned, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The name of that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The log time since which the change has been waiting, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The machine-readable kind of blocker. It is empty in responses from a node of the first release.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub code: String,
    /// A human-readable description of the blocker and how to resolve it.
    pub what: String,
}

/// One event in the history of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeEvent {
    /// The log index of the event.
    pub index: u64,
    /// The log time of the event, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The machine-readable kind of event. It is empty in responses from a node of the first release, and `told` for
    /// events that occurred at level 1.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub code: String,
    /// A human-readable description of the event.
    pub what: String,
}

/// The position and cause of an automatic revert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RevertedAt {
    /// The index of the log entry at which the change was reverted.
    pub index: u64,
    /// The position in that entry, counted from 0, of the first command that the old version handled again.
    pub command: u64,
    /// The cause. It is absent if the change was planned by a binary that did not record causes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RevertCause>,
}

/// The cause of an automatic revert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RevertCause {
    /// The code of the failure that only the new version had, such as `application_trapped` or `migration_failed`. It
    /// is `refusals` if the new version refused too many commands, and `unconfirmed` if the change was not confirmed in
    /// time.
    pub code: String,
    /// The name of the command that triggered the revert. It is absent if the deadline did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The new version's message for that command, or the time that was allowed for confirmation.
    pub detail: String,
}

/// The response to `GET /v1/changes/{id}`, and each record of `GET /v1/changes/{id}/watch`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeRecord {
    /// The change's id, which is the index of the log entry that planned it.
    pub id: u64,
    /// The subject of the change.
    #[serde(default)]
    pub kind: ChangeKind,
    /// The application's name.
    pub application: String,
    /// The version that was active when the change was planned. It is null for an installation.
    pub from: Option<u32>,
    /// The new version.
    pub to: u32,
    /// The current stage.
    pub stage: Stage,
    /// Whether the change is finalized automatically after the switch.
    pub finalize: bool,
    /// The index of the switch entry. The new version is active from the next entry on.
    pub switch_index: Option<u64>,
    /// Whether the change is reverted at the first command on which the new version traps and the old one does not.
    #[serde(default)]
    pub reverts_on_trap: bool,
    /// The number of commands that the new version refused and the old version would have applied, if they are counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusals: Option<u64>,
    /// The allowed number of such refusals. One more reverts the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusals_max: Option<u64>,
    /// The log time at which the change is reverted unless it is confirmed, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_by_ms: Option<u64>,
    /// The position and cause of the automatic revert, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverted: Option<RevertedAt>,
    /// The progress of the rehearsal, if one was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalRecord>,
    /// The results of verifying the stored rows on each node, if verification was requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verified: Vec<VerifiedRecord>,
    /// The readiness of each node that has reported, ordered by node id.
    pub readiness: Vec<NodeReadiness>,
    /// The conditions that currently block the change.
    pub blockers: Vec<Blocker>,
    /// The change's events, in order.
    pub history: Vec<ChangeEvent>,
}

/// A change of any kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AnyChange))]
#[non_exhaustive]
pub struct ChangeSummary {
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
    /// The application that is installed or upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// The application version or the level before the change. It is absent for an installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u32>,
    /// The application version or the level after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u32>,
    /// The names of the members that become voters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added: Vec<String>,
    /// The names of the members that the change removes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<String>,
    /// Whether an operator has approved the findings of the running table moves: rows that cannot be moved before the
    /// switch, and partial rows after it. Releases up to 0.3.0 send none of the fields from `application` on.
    #[serde(default)]
    pub moves_approved: bool,
}

impl ChangeSummary {
    /// Returns a change without progress or history.
    #[must_use]
    pub fn new(id: u64, kind: String, subject: String, stage: Stage) -> Self {
        ChangeSummary {
            id,
            kind,
            subject,
            stage,
            switch_index: None,
            confirm_by_ms: None,
            readiness: Vec::new(),
            blockers: Vec::new(),
            history: Vec::new(),
            application: None,
            from: None,
            to: None,
            added: Vec::new(),
            removed: Vec::new(),
            moves_approved: false,
        }
    }
}

/// The response to `GET /v1/changes/all`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AnyChangeList))]
#[non_exhaustive]
pub struct ChangeSummaryList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The changes, ordered by id.
    pub changes: Vec<ChangeSummary>,
}

impl ChangeSummaryList {
    /// Returns the changes as of the log entry `index`.
    #[must_use]
    pub fn new(index: u64, changes: Vec<ChangeSummary>) -> Self {
        ChangeSummaryList { index, changes }
    }
}

/// The response to `GET /v1/changes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The changes, ordered by id.
    pub changes: Vec<ChangeRecord>,
}
