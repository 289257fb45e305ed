//! Copies of another cluster's topics, and the transfer of producers and groups in a takeover.
//!
//! The source keeps no state for a reader. Each page lists all topics, and the target derives its next entry from the
//! difference to its own list. Compaction is not copied record by record. The target repeats it up to the source's
//! offset, which gives the same records as long as neither cluster removes tombstones.

mod activation;
mod client_state;
pub(crate) mod copied_producers;
mod difference;
mod import;
mod page;
mod update;

pub use client_state::CLIENT_STATE_PREFIX;
pub use difference::TopicDifference;
pub use page::BatchRead;

use super::Topic;
use crate::migration::model::topics::{TopicCopy, TopicMigration, TopicOrigin};
use crate::{Catalog, ClusterId, Feature, Machine, Migration, Stage, Subject};

impl Catalog {
    /// Returns the topic migration that is running, if any.
    #[must_use]
    pub fn topic_migration(&self) -> Option<(&Migration, &TopicMigration)> {
        let state = self.topic_copies.migration.as_ref()?;
        let change = self.changes.get(&state.change)?;
        match &change.subject {
            Subject::Migration(migration) if matches!(change.stage, Stage::Preparing | Stage::Ready) => {
                Some((migration, state))
            }
            _ => None,
        }
    }

    /// Returns whether a migration follows the topic `name` of `cluster`, or will do so once that topic is created.
    #[must_use]
    pub fn follows_topic(&self, cluster: ClusterId, name: &str) -> bool {
        self.topic_migration().is_some_and(|(migration, state)| {
            migration.plan.follow && migration.plan.cluster == cluster && !state.excluded.contains(name)
        })
    }

    /// Returns a topic's provenance if the running migration maintains the topic. Clients cannot write to such a topic.
    #[must_use]
    pub fn maintained_copy(&self, name: &str) -> Option<&TopicCopy> {
        let copy = self.topic_copies.topics.get(name)?;
        let (_, state) = self.topic_migration()?;
        let is_maintained = copy.source_history == state.source_history && !state.excluded.contains(name);
        (is_maintained && !copy.is_modified).then_some(copy)
    }

    /// Returns whether this cluster must not compact or trim a topic, because it has to match another cluster's topic.
    #[must_use]
    pub fn is_topic_frozen(&self, name: &str) -> bool {
        self.has(Feature::VerifiedMigrations) && (!self.serves() || self.maintained_copy(name).is_some())
    }

    /// Returns whether a topic's expired tombstones must be retained. A copy that never received a tombstone would keep
    /// the key that it deletes.
    pub(super) fn retains_tombstones(&self, name: &str) -> bool {
        let can_revert = || {
            let mut changes = self.changes.values();
            changes.any(|change| change.stage == Stage::Switched && matches!(change.subject, Subject::Takeover(_)))
        };
        let has_reader = || !self.cluster.service.successors.is_empty() || can_revert();
        self.is_topic_frozen(name) || (self.has(Feature::VerifiedMigrations) && has_reader())
    }

    pub(crate) fn origin_of_topic(&self, topic: &Topic) -> TopicOrigin {
        let created_here = TopicOrigin {
            cluster: self.cluster.id,
            id: topic.id,
        };
        let copy = self.topic_copies.topics.get(&topic.name);
        copy.map_or(created_here, |copy| copy.origin)
    }
}

impl Machine {
    /// Records that a client has changed a topic, so that no later migration continues it as a copy.
    pub(in crate::kafka) fn mark_topic_modified(&mut self, name: &str) {
        let copy = self.catalog.topic_copies.topics.get(name);
        if copy.is_some_and(|copy| !copy.is_modified)
            && let Some(copy) = self.catalog_mut().topic_copies.topics.get_mut(name)
        {
            copy.is_modified = true;
        }
    }
}
