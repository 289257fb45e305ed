//! Actions that are checked against grants, and the action that each kind of entry requires.

use std::fmt;

use super::{ANONYMOUS, AUDIT_STREAM, Right};
use crate::{Body, Catalog, ChangeId, HandoverStep, Subject};

/// An action that a caller wants to perform. It is permitted if one of the caller's grants covers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Action<'a> {
    /// The required right.
    pub right: Right,
    /// The application or stream. If `None`, a grant for any of them is sufficient.
    pub of: Option<&'a str>,
    /// The command, query, table or consumer. If `None`, a grant for any of them is sufficient.
    pub what: Option<&'a str>,
}

impl<'a> Action<'a> {
    /// Creates an action that has no target.
    #[must_use]
    pub fn to(right: Right) -> Action<'a> {
        Action {
            right,
            of: None,
            what: None,
        }
    }

    /// Creates an action on an application or a stream.
    #[must_use]
    pub fn with(right: Right, of: &'a str) -> Action<'a> {
        Action {
            of: Some(of),
            ..Action::to(right)
        }
    }

    /// Returns the action of reading a stream. A table's feed requires the same permission as its rows.
    #[must_use]
    pub fn to_follow(stream: &'a str) -> Action<'a> {
        match stream.strip_suffix(".changes").and_then(|feed| feed.split_once('.')) {
            Some((application, table)) => Action::within(Right::Read, application, table),
            None if stream == AUDIT_STREAM => Action::to(Right::Administer),
            None => Action::with(Right::Follow, stream),
        }
    }

    /// Returns the permission to take a step of a change, which depends on the kind of change.
    #[must_use]
    pub fn to_control_change(catalog: &'a Catalog, change: ChangeId) -> Action<'a> {
        match catalog.changes.get(&change).map(|change| &change.subject) {
            Some(Subject::Application(upgrade)) => Action::with(Right::Change, &upgrade.application),
            Some(Subject::Security(_)) => Action::to(Right::Administer),
            Some(Subject::Level(_) | Subject::Members(_) | Subject::Migration(_) | Subject::Takeover(_)) | None => {
                Action::to(Right::Operate)
            }
        }
    }

    /// Creates an action on one item of an application or a stream.
    #[must_use]
    pub fn within(right: Right, of: &'a str, what: &'a str) -> Action<'a> {
        Action {
            what: Some(what),
            ..Action::with(right, of)
        }
    }
}

impl fmt::Display for Action<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.right.name())?;
        for name in [self.of, self.what].into_iter().flatten() {
            write!(formatter, " {name}")?;
        }
        Ok(())
    }
}

impl Body {
    /// Returns the action that the requester of this entry must be permitted to perform.
    #[must_use]
    pub fn required_action<'a>(&'a self, catalog: &'a Catalog) -> Action<'a> {
        match self {
            Body::OpenSession => Action::to(Right::See),
            Body::ModuleChunk(_) => Action::to(Right::Change),
            Body::PlanApplication(plan) => Action::with(Right::Change, &plan.manifest.application),
            Body::PlanWithSafeguards(requested) => Action::with(Right::Change, &requested.plan.manifest.application),
            Body::ChangeStep(requested) => Action::to_control_change(catalog, requested.change),
            Body::ProceedWithout(requested) => Action::to_control_change(catalog, requested.change),
            Body::RemoveApplication(requested) => Action::with(Right::Change, &requested.application),
            Body::PurgeApplication(requested) => Action::with(Right::Change, &requested.application),
            Body::PurgeTable(requested) => Action::with(Right::Change, &requested.application),
            Body::ResolveTimers(request) => Action::with(Right::Change, &request.application),
            Body::ControlConversion(requested) => Action::with(Right::Change, &requested.application),
            Body::SwitchFeed(requested) if requested.on => {
                Action::within(Right::Read, &requested.application, &requested.table)
            }
            // Disabling a feed deletes events that other readers may need.
            Body::SwitchFeed(requested) => Action::with(Right::Change, &requested.application),
            Body::CommitConsumer(requested) => Action::within(Right::Consume, &requested.stream, &requested.consumer),
            Body::PinConsumer(requested) => Action::within(Right::Consume, &requested.stream, &requested.consumer),
            Body::RemoveConsumer(requested) => Action::within(Right::Consume, &requested.stream, &requested.consumer),
            // A takeover also imports the other cluster's roles.
            Body::ChangeAccess(_) | Body::PlanSecurity(_) | Body::PlanTakeover(_) => Action::to(Right::Administer),
            Body::HandOver(requested) => match requested.step {
                // After these steps, clients' credentials are forwarded to the other cluster.
                HandoverStep::Fence { .. } | HandoverStep::Commit { .. } => Action::to(Right::Vouch),
                HandoverStep::Lift { .. } | HandoverStep::Reopen | HandoverStep::Announce { .. } => {
                    Action::to(Right::Operate)
                }
            },
            Body::ChangeTopic(requested) => requested.required_permission(),
            Body::Attributed(requested) => requested.body.required_action(catalog),
            // Entries that clients never request are internal to the members, and require `operate` as well.
            Body::Genesis(_)
            | Body::Requests(_)
            | Body::RequestsBy(_)
            | Body::Kafka(_)
            | Body::CleanTopics(_)
            | Body::NodeReady(_)
            | Body::RegisterNode(_)
            | Body::Tick
            | Body::RaiseLevel(_)
            | Body::TrimStreams(_)
            | Body::MarkDigest
            | Body::ReportDigest(_)
            | Body::OpenWindow(_)
            | Body::Rehearsed(_)
            | Body::ConvertRows(_)
            | Body::AssignVerification(_)
            | Body::Verified(_)
            | Body::SkipEntry(_)
            | Body::RetireVersion(_)
            | Body::DropModule(_)
            | Body::RaiseWithout(_)
            | Body::ChangeSetting(_)
            | Body::PlanMembers(_)
            | Body::UpdateMember(_)
            | Body::Recover(_)
            | Body::FillIndex(_)
            | Body::DropIndex(_)
            | Body::RunTimers(_)
            | Body::FillTable(_)
            | Body::PlanMigration(_)
            | Body::ImportRows(_)
            | Body::ControlMigration(_)
            | Body::ImportEvents(_)
            | Body::StepTakeover(_) => Action::to(Right::Operate),
        }
    }
}

/// Returns the message for a denied action. It names no roles, because only administrators may see those.
/// The text is part of a failure, so it is frozen. Show it with [`crate::translate`].
pub(crate) fn denied(name: &str, action: &dyn fmt::Display) -> String {
    match name {
        ANONYMOUS => {
            format!("`{action}` takes credentials, and none were shown: sign in with a token or a certificate")
        }
        name => format!("{name} has no right to `{action}`: ask an administrator of the cluster for it"),
    }
}
