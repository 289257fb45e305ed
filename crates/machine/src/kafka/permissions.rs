//! The permissions for groups and producers. The receiving node and apply both check them.

use super::{Committed, GroupStep, Source};
use crate::AclOperation::{Delete, IdempotentWrite, Write};
use crate::{Acl, AclResource, Action, Caller, Catalog, RequiredAcl, Right};

/// Returns the permission that group membership requires: to consume any stream under the group's name.
#[must_use]
pub fn group_permission(group: &str) -> Action<'_> {
    Action {
        what: Some(group),
        ..Action::to(Right::Consume)
    }
}

/// Returns the permission to delete a group or its offsets.
#[must_use]
pub fn group_deletion_permission(group: &str) -> Action<'_> {
    group_permission(group).or_acl(AclResource::Group, group, &[Delete])
}

/// Returns the permission to use a transactional id. Any `produce` grant covers all ids.
#[must_use]
pub fn transaction_permission(id: &str) -> Action<'_> {
    Action::to(Right::Produce).or_acl(AclResource::TransactionalId, id, &[Write])
}

impl GroupStep {
    /// Returns the permission that a client needs for the step.
    #[must_use]
    pub fn required_permission<'g>(&self, group: &'g str) -> Action<'g> {
        match self {
            GroupStep::Delete => group_deletion_permission(group),
            GroupStep::Commit { by: None, offsets } if offsets.iter().all(|it| it.offset.is_none()) => {
                group_deletion_permission(group)
            }
            _ => group_permission(group),
        }
    }
}

impl Committed {
    /// Returns the permission that the update needs on its topic, which is `source`.
    #[must_use]
    pub fn required_permission<'a>(&self, source: Source<'a>, group: &'a str) -> Action<'a> {
        match source.commit_permission(group) {
            action if action.right == Right::Consume && self.offset.is_none() => Action {
                acl: RequiredAcl::OnGroup,
                ..action
            },
            action => action,
        }
    }
}

impl Catalog {
    /// Returns a permission that entitles the caller to a producer id, or else the one to report as missing.
    #[must_use]
    pub fn producer_id_permission(&self, caller: Option<&Caller>) -> Action<'static> {
        let produce = Action::to(Right::Produce);
        let others = [
            Action::to(Right::Send),
            produce.or_acl(AclResource::Cluster, Acl::CLUSTER, &[IdempotentWrite]),
        ];
        others
            .into_iter()
            .find(|action| self.allows(caller, action))
            .unwrap_or(produce)
    }
}
