//! Looks up changes in the catalog, and records their history.

use super::Catalog;
use crate::change::model::history::TextEvent;
use crate::{
    Change, ChangeEvent, ChangeEventKind, ChangeId, ClusterId, Feature, Index, Migration, NamedNode, NodeId, Raise,
    Serving, Subject, TimeMs, Upgrade,
};

impl Catalog {
    /// Returns a node with its current name.
    pub(crate) fn named(&self, node: NodeId) -> NamedNode {
        let name = self.node_name(node);
        NamedNode { node, name }
    }

    /// Builds an event in the form that the cluster's level stores.
    pub(crate) fn event(&self, at: (Index, TimeMs), what: ChangeEventKind, reason: &str) -> ChangeEvent {
        let (index, time) = at;
        let event = ChangeEvent {
            index,
            time,
            kind: what,
            reason: reason.to_owned(),
        };
        if self.has(Feature::WordlessDigests) {
            event
        } else {
            TextEvent::of(&event).into()
        }
    }

    /// Appends an event to a change's history.
    pub(crate) fn record_event(&mut self, id: ChangeId, at: (Index, TimeMs), what: ChangeEventKind) {
        self.record_event_with_reason(id, at, what, "");
    }

    /// Appends an event to a change's history, with the requester's reason.
    pub(crate) fn record_event_with_reason(
        &mut self,
        id: ChangeId,
        at: (Index, TimeMs),
        what: ChangeEventKind,
        reason: &str,
    ) {
        let event = self.event(at, what, reason);
        if let Some(change) = self.changes.get_mut(&id) {
            change.history.push(event);
        }
    }

    /// Returns the level raises among the retained changes.
    pub fn raises(&self) -> impl DoubleEndedIterator<Item = (&Change, Raise)> {
        let changes = self.changes.values();
        changes.filter_map(|change| match change.subject {
            Subject::Level(raise) => Some((change, raise)),
            Subject::Application(_)
            | Subject::Members(_)
            | Subject::Migration(_)
            | Subject::Takeover(_)
            | Subject::Security(_) => None,
        })
    }

    /// Returns all retained application upgrades.
    pub fn upgrades(&self) -> impl DoubleEndedIterator<Item = (ChangeId, &Change, &Upgrade)> {
        let changes = self.changes.iter();
        changes.filter_map(|(id, change)| Some((*id, change, change.upgrade()?)))
    }

    /// Returns a change together with its upgrade, if it is an application upgrade.
    #[must_use]
    pub fn upgrade_record(&self, id: ChangeId) -> Option<(ChangeId, &Change, &Upgrade)> {
        let change = self.changes.get(&id)?;
        Some((id, change, change.upgrade()?))
    }

    /// Returns the upgrade of a change, if it is an application upgrade.
    #[must_use]
    pub fn upgrade(&self, id: ChangeId) -> Option<&Upgrade> {
        self.changes.get(&id)?.upgrade()
    }

    /// Returns the running migrations.
    pub fn migrations(&self) -> impl Iterator<Item = (ChangeId, &Change, &Migration)> {
        let running = self.changes.iter().filter(|(_, change)| !change.stage.is_final());
        running.filter_map(|(id, change)| match &change.subject {
            Subject::Migration(migration) => Some((*id, change, migration)),
            Subject::Application(_)
            | Subject::Level(_)
            | Subject::Members(_)
            | Subject::Takeover(_)
            | Subject::Security(_) => None,
        })
    }

    /// Returns the applications that are being migrated as a whole, each with its change. They accept no commands on
    /// this cluster until the migration ends, and until the timers of an aborted takeover are deleted.
    pub(crate) fn importing_applications(&self) -> impl Iterator<Item = (&str, ChangeId)> {
        let whole = self.migrations().filter(|(.., migration)| migration.plan.whole);
        let provisional = self.precopy.iter().filter(|it| it.is_provisional);
        whole
            .map(|(id, _, migration)| (migration.plan.application.as_str(), id))
            .chain(provisional.flat_map(|it| it.cursor.applications.iter().map(|name| (name.as_str(), it.change))))
    }

    /// Returns the cluster from which all of this cluster's applications and topics are being migrated. Until a cutover,
    /// this cluster then accepts no commands or records.
    #[must_use]
    pub fn copied_cluster(&self) -> Option<ClusterId> {
        let topics = self.topic_migration().map(|(migration, _)| migration);
        let whole = || self.migrations().map(|(.., it)| it).filter(|it| it.plan.whole);
        let source = whole().chain(topics).next()?.plan.cluster;
        let is_copied = |name: &String| whole().any(|it| it.plan.cluster == source && it.plan.application == *name);
        let copies_topics = topics.is_some_and(|it| it.plan.cluster == source);
        let is_maintained = |name: &String| copies_topics && self.maintained_copy(name).is_some();
        (self.applications.keys().all(is_copied) && self.topics.keys().all(is_maintained)).then_some(source)
    }

    /// Returns whether this cluster is serving client requests.
    #[must_use]
    #[inline]
    pub fn serves(&self) -> bool {
        matches!(self.cluster.service.serving, Serving::Here)
    }
}
