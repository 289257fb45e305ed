//! Raises the level automatically, some time after the last member starts to support the next level.

use std::collections::BTreeSet;

use environment::Instant;
use machine::{Body, LeaderWait, LeaderWaitKind, Level, NodeId, next_level};
use tracing::info;

use crate::background::{Due, Duty, LeaderView};
use crate::limits::RAISE_LEVEL_AFTER;
use crate::members::level_support::confirms_level;

/// The next level, and the time at which raising to it became possible. Each level has its own waiting period, because
/// the members may have started to support it later than the previous level.
#[derive(Default)]
pub(crate) struct Levels(Option<(Level, Instant)>);

impl Duty for Levels {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let is_safe = |level: &Level| view.level_warning.is_none() && unconfirmed(view, *level).next().is_none();
        let Some(level) = unblocked_level(view).filter(is_safe) else {
            self.0 = None;
            return None;
        };
        self.0.take_if(|(awaited, _)| *awaited != level);
        if self.0.is_none() {
            let minutes = RAISE_LEVEL_AFTER.as_secs() / 60;
            info!(%level, minutes, "every member supports the next level; it will be enabled automatically unless the level is held");
        }
        let (_, since) = *self.0.get_or_insert((level, view.now));
        let is_due = view.now - since >= RAISE_LEVEL_AFTER;
        is_due.then(|| Due::new(Body::RaiseLevel(level), format!("raising the level to {}", level)))
    }

    fn waits(&self, view: &LeaderView<'_>) -> Vec<LeaderWait> {
        let minutes = RAISE_LEVEL_AFTER.as_secs() / 60;
        let message = match self.0 {
            Some((level, since)) => Some(format!(
                "level {level} is enabled automatically and permanently in {} s",
                RAISE_LEVEL_AFTER.saturating_sub(view.now - since).as_secs()
            )),
            None => unblocked_level(view).map(|level| {
                if let Some(warning) = &view.level_warning {
                    return format!("level {level} is not enabled automatically, because {warning}");
                }
                let names: Vec<String> = unconfirmed(view, level)
                    .map(|node| view.catalog().node_name(node))
                    .collect();
                format!(
                    "level {level} is enabled automatically once every member has been running a binary that supports \
                     it for {minutes} minutes: waiting for {}",
                    names.join(" and ")
                )
            }),
        };
        let kind = LeaderWaitKind::Level;
        message
            .map(|message| LeaderWait { kind, message })
            .into_iter()
            .collect()
    }
}

/// Returns the next level if the registrations allow it.
fn unblocked_level(view: &LeaderView<'_>) -> Option<Level> {
    let next = next_level(view.catalog(), &BTreeSet::new(), view.summary.time)?;
    next.blockers.is_empty().then_some(next.level)
}

/// Returns the members that are down or do not report `level` themselves. They may have been downgraded since they
/// registered.
fn unconfirmed<'v>(view: &'v LeaderView<'_>, level: Level) -> impl Iterator<Item = NodeId> + 'v {
    let (me, levels) = (view.node, view.levels);
    let others = view.members.iter().filter(move |member| member.node != me);
    let others = others.filter(move |member| !confirms_level(view.catalog(), member, levels, level));
    others.map(|member| member.node)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use machine::{Catalog, Node, TimeMs};

    use super::*;
    use crate::raft::MemberView;
    use crate::state::applied_state::AppliedSummary;

    /// Returns what is due at `now` in a cluster of two nodes at `level`. The leader knows level 3. The other node has
    /// registered the level `registered`, and its running binary reports `reported`.
    fn due_at(levels: &mut Levels, level: u16, registered: u16, reported: u16, now: Duration) -> Option<Body> {
        check(levels, level, registered, reported, now).0
    }

    /// Like [`due_at`], but also returns the description of the wait.
    fn check(levels: &mut Levels, level: u16, registered: u16, reported: u16, now: Duration) -> (Option<Body>, String) {
        let knows = |level: u16| Node {
            nonce: 1,
            name: "a".into(),
            peer_address: String::new(),
            http_address: String::new(),
            level_max: Level(level),
            binary: String::new(),
        };
        let catalog = Catalog {
            cluster: machine::ClusterCatalog {
                level: Level(level),
                nodes: [(NodeId(1), knows(3)), (NodeId(2), knows(registered))].into(),
                ..machine::ClusterCatalog::default()
            },
            voters: [NodeId(1), NodeId(2)].into(),
            ..Catalog::default()
        };
        let member = |node: u64| MemberView {
            node: NodeId(node),
            voter: true,
            matched: None,
            alive: true,
        };
        let summary = AppliedSummary {
            catalog: catalog.into(),
            ..AppliedSummary::default()
        };
        let view = LeaderView {
            level_warning: None,
            summary: &summary,
            members: &[member(1), member(2)],
            caught_up: &BTreeSet::new(),
            levels: &BTreeMap::from([(NodeId(2), Level(reported))]),
            node: NodeId(1),
            now: Instant::default() + now,
            log_time: TimeMs(0),
        };
        let due = levels.next(&view).map(|due| due.body);
        (due, levels.waits(&view).into_iter().map(|wait| wait.message).collect())
    }

    #[test]
    fn wait_shows_blocker_or_countdown() {
        let mut levels = Levels::default();
        let mut wait =
            |registered, reported, now| check(&mut levels, 1, registered, reported, Duration::from_secs(now)).1;
        assert_eq!(wait(1, 1, 0), "", "the level has a separate blocker");
        assert!(wait(2, 1, 0).ends_with("waiting for a"));
        assert!(wait(2, 2, 0).ends_with(" 600 s"));
        assert!(wait(2, 2, 45).ends_with(" 555 s"));
    }

    #[test]
    fn each_level_has_its_own_waiting_period() {
        let mut levels = Levels::default();
        let (period, raise) = (RAISE_LEVEL_AFTER, |level| Some(Body::RaiseLevel(Level(level))));
        assert_eq!(due_at(&mut levels, 1, 2, 2, Duration::ZERO), None);
        // The other node is upgraded just before level 2 is due.
        assert_eq!(due_at(&mut levels, 1, 3, 3, period), raise(2));
        assert_eq!(due_at(&mut levels, 2, 3, 3, period), None);
        assert_eq!(due_at(&mut levels, 2, 3, 3, period * 2), raise(3));
    }

    #[test]
    fn level_rises_after_sustained_support() {
        let mut levels = Levels::default();
        let mut due = |registered, reported, now| due_at(&mut levels, 1, registered, reported, now);
        let nearly = RAISE_LEVEL_AFTER - Duration::from_millis(1);
        assert_eq!(due(1, 1, Duration::ZERO), None, "node 2 does not support level 2");
        assert_eq!(due(2, 2, nearly), None);
        assert_eq!(due(2, 2, nearly + nearly), None);
        assert_eq!(due(2, 2, nearly + RAISE_LEVEL_AFTER), Some(Body::RaiseLevel(Level(2))));
        assert_eq!(due(2, 1, nearly + RAISE_LEVEL_AFTER), None, "node 2 was downgraded");
    }
}
