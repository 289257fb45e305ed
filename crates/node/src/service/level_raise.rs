//! Checks that the members' running binaries support a level before it is raised.

use std::collections::BTreeSet;

use machine::{Body, Level};

use super::handle::Handle;
use crate::limits::{EXECUTOR_INTERVAL, LEVEL_CONFIRM_TIMEOUT};
use crate::members::level_support::confirms_level;
use crate::raft::MemberView;

impl Handle {
    /// Returns the reason why the level cannot be raised now, if there is one. Each member must be up and confirm that
    /// it supports the level, because it may have been downgraded since it registered.
    pub(super) async fn level_blocker(&self, level: Level, body: &Body) -> Option<String> {
        let empty = BTreeSet::new();
        let without = match body {
            Body::RaiseWithout(request) => &request.without,
            _ => &empty,
        };
        let running = || {
            let mut members = self.group.view().members.into_iter();
            members.find(|member| member.alive && without.contains(&member.node))
        };
        let missing = || {
            let (members, levels) = (self.group.view().members, self.leader.peers().levels());
            let is_missing = |member: &MemberView| {
                let is_required = member.node != self.node && !without.contains(&member.node);
                is_required && !confirms_level(&self.applied_state.catalog(), member, &levels, level)
            };
            members.into_iter().find(is_missing).map(|member| member.node)
        };
        let clock = &self.leader.environment().clock;
        let deadline = clock.now() + LEVEL_CONFIRM_TIMEOUT;
        // A member that has just started will report its level shortly, and one that has just stopped still appears alive.
        while (missing().is_some() || running().is_some()) && clock.now() < deadline {
            self.leader.environment().sleep(EXECUTOR_INTERVAL).await;
        }
        if let Some(member) = running() {
            let node = self.applied_state.catalog().node_name(member.node);
            return Some(format!(
                "{node} is running and would permanently stop applying entries: upgrade its binary, or stop it \
                     before raising the level without it"
            ));
        }
        let node = self.applied_state.catalog().node_name(missing()?);
        Some(format!(
            "{node} has not confirmed that it supports level {level}: start it with this release; or, if it will \
                 not return with an older release, raise the level without it (seachange level raise --without \
                 {node})"
        ))
    }
}
