//! Detects an entry's effects on the rules: which version is active, how changes progressed, and which applications
//! were removed.

use machine::{Catalog, ChangeId, Index, Removed, TimeMs, Version};

/// One effect of an entry on the rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleChange {
    /// Index of the entry.
    pub index: Index,
    /// Log time of the entry.
    pub time: TimeMs,
    /// The application's name, or empty if the cluster's level changed.
    pub application: String,
    /// The change that caused this effect. It is `None` for a removal or a purge, which are not changes.
    pub change: Option<ChangeId>,
    /// A human-readable description, worded as in the change's history.
    pub description: String,
    /// The active version before this entry.
    pub before: Option<Version>,
    /// The active version after this entry.
    pub after: Option<Version>,
    /// Position of the first affected command, if the effect occurred in the middle of the entry.
    pub position: Option<u64>,
}

impl RuleChange {
    /// Returns whether the active version changed.
    #[must_use]
    pub fn is_switch(&self) -> bool {
        self.before != self.after
    }
}

/// Returns the differences between the catalogs before and after an entry.
pub(super) fn changed(before: &Catalog, after: &Catalog, index: Index, time: TimeMs) -> Vec<RuleChange> {
    let mut rules = Vec::new();
    let in_force = |catalog: &Catalog, application: &str| catalog.applications.get(application)?.active;
    for (id, change, upgrade) in after.upgrades() {
        let known = before.changes.get(&id).map_or(0, |change| change.history.len());
        let new_events = change.history.get(known..).unwrap_or_default();
        let reverted = |catalog: &Catalog| catalog.safeguard_states.get(&id).and_then(|guarded| guarded.reverted);
        let position = reverted(after)
            .filter(|_| reverted(before).is_none())
            .map(|at| at.position);
        let versions = [before, after].map(|catalog| in_force(catalog, &upgrade.application));
        for (at, event) in new_events.iter().enumerate() {
            // An entry can add several events to a change's history. The version switch is attributed to the last one.
            // A replacement's switch is attributed to the open change.
            let last = at + 1 == new_events.len() && !after.is_replacement(id);
            rules.push(RuleChange {
                index,
                time,
                application: upgrade.application.clone(),
                change: Some(id),
                description: event.message(),
                before: versions[0],
                after: if last { versions[1] } else { versions[0] },
                position: position.filter(|_| last),
            });
        }
    }
    let of_itself = |application: &str, what: String| RuleChange {
        index,
        time,
        application: application.to_owned(),
        change: None,
        description: what,
        before: in_force(before, application),
        after: in_force(after, application),
        position: None,
    };
    let removed = after.removed.iter().filter(|(_, removed)| removed.index == index);
    rules.extend(removed.map(|(name, removed)| of_itself(name, describe(removed))));
    let is_gone = |name: &&String| !after.applications.contains_key(*name);
    let purged = before.removed.keys().filter(is_gone);
    let description = "purged: its rows, events and consumers are permanently deleted";
    rules.extend(purged.map(|name| of_itself(name, description.to_owned())));
    let (from, to) = (before.cluster.level, after.cluster.level);
    if from != to {
        rules.push(of_itself("", format!("the cluster's level: {from} → {to}")));
    }
    rules
}

fn describe(removed: &Removed) -> String {
    let reason = match removed.reason.as_str() {
        "" => String::new(),
        reason => format!(" ({reason})"),
    };
    format!("removed: it no longer handles requests, and its data is retained{reason}")
}

/// Describes the first entry of a purge that spans several entries. From that entry on, some data is deleted.
pub(super) fn purge_began(application: &str, index: Index, time: TimeMs) -> RuleChange {
    RuleChange {
        index,
        time,
        application: application.to_owned(),
        change: None,
        description: "purge started: some of its rows are deleted from this entry on".to_owned(),
        before: None,
        after: None,
        position: None,
    }
}
