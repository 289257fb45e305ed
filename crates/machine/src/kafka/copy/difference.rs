//! Compares the source's topics with this cluster's copies, and derives the updates that make them equal.

use std::collections::BTreeMap;

use super::page::digest_of;
use crate::migration::model::topics::{
    Chunk, PartitionState, TopicCopy, TopicPage, TopicPageRequest, TopicState, TopicUpdate,
};
use crate::{Catalog, Index, Offset, limits};

/// The difference between a page of the source and this cluster's topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicDifference {
    /// The updates for the next entry.
    pub updates: Vec<TopicUpdate>,
    /// The source's index and digest, if the updates should make the copies equal to the source.
    pub expected: Option<(Index, u128)>,
    /// A description of the first difference that no update can remove.
    pub conflict: Option<String>,
    /// Whether further updates are needed after these.
    is_partial: bool,
    /// The number of updates that have no records. The size of the page limits the others.
    without_records: usize,
}

impl Catalog {
    /// Returns the request for the records that follow those of the copies. `own` is a page of this cluster.
    #[must_use]
    pub fn topic_page_request(&self, own: &TopicPage) -> TopicPageRequest {
        let copies = own
            .topics
            .iter()
            .filter(|(name, _)| self.maintained_copy(name).is_some());
        let ends = copies.map(|(name, topic)| {
            let ends = topic.partitions.iter().map(|partition| partition.end).collect();
            (name.clone(), (topic.origin, ends))
        });
        TopicPageRequest { ends: ends.collect() }
    }

    /// Compares this cluster's page `own` with the source's response to [`Catalog::topic_page_request`].
    #[must_use]
    pub fn topic_difference(&self, own: &TopicPage, source: TopicPage) -> TopicDifference {
        let mut difference = TopicDifference::default();
        let Some((migration, state)) = self.topic_migration() else {
            return difference;
        };
        if source.cluster != migration.plan.cluster {
            let (found, planned) = (source.cluster.name(), migration.plan.cluster.name());
            difference.conflict = Some(format!(
                "cluster {found} responded at the source addresses, but the migration is from cluster {planned}"
            ));
            return difference;
        }
        if source.history != Some(state.source_history) {
            let reason = "the source was recovered, so the copies may have records that it has lost: stop this \
                 migration, delete the copied topics, and start a new migration";
            difference.conflict = Some(reason.to_owned());
            return difference;
        }
        let (mut topics, mut chunks) = (source.topics, source.chunks);
        topics.retain(|name, _| !state.excluded.contains(name));
        for (name, topic) in &own.topics {
            let is_gone = topics.get(name).is_none_or(|theirs| theirs.origin != topic.origin);
            if is_gone && self.maintained_copy(name).is_some() {
                difference.add(TopicUpdate::Delete { topic: name.clone() });
            }
        }
        for (name, theirs) in &topics {
            if let Some(conflict) = self.continuation_conflict(name, theirs) {
                difference.report(conflict);
                continue;
            }
            match (own.topics.get(name), self.maintained_copy(name)) {
                (Some(_), None) => difference.report(topic_exists(name)),
                (Some(ours), Some(copy)) if ours.origin == theirs.origin => {
                    difference.compare_topic(name, copy, (ours, theirs), &mut chunks);
                }
                (Some(_), Some(_)) | (None, _) => {
                    difference.add(define(name, theirs));
                    difference.is_partial |= theirs.partitions.iter().any(|partition| partition.end > Offset(0));
                }
            }
        }
        if !difference.is_partial && difference.conflict.is_none() {
            difference.expected = digest_of(topics.iter()).map(|digest| (source.index, digest));
        }
        // Without updates, the entry may be omitted, so the digests are also compared here.
        let copies = own.topics.iter().filter(|(name, _)| topics.contains_key(*name));
        if difference.updates.is_empty() && difference.expected.map(|(_, digest)| digest) != digest_of(copies) {
            difference.expected = None;
        }
        difference
    }
}

impl TopicDifference {
    fn add(&mut self, update: TopicUpdate) {
        if !matches!(update, TopicUpdate::Advance { chunk: Some(_), .. }) {
            if self.without_records == limits::TOPIC_UPDATES_MAX {
                self.is_partial = true;
                return;
            }
            self.without_records += 1;
        }
        self.updates.push(update);
    }

    fn report(&mut self, conflict: String) {
        self.conflict.get_or_insert(conflict);
    }

    fn compare_topic(
        &mut self,
        name: &str,
        copy: &TopicCopy,
        (ours, theirs): (&TopicState, &TopicState),
        chunks: &mut BTreeMap<(String, u32), Chunk>,
    ) {
        let pairs = || ours.partitions.iter().zip(&theirs.partitions);
        if ours.partitions.len() > theirs.partitions.len() || pairs().any(|(ours, theirs)| has_diverged(ours, theirs)) {
            return self.report(format!(
                "the copy of topic {name} differs from the source: to copy it again, run `seachange topic delete \
                 {name} --here` in this cluster"
            ));
        }
        let added = &theirs.partitions[ours.partitions.len()..];
        if !added.is_empty() || ours.configs != theirs.configs || copy.source_id != theirs.id {
            self.add(define(name, theirs));
            self.is_partial |= added.iter().any(|partition| partition.end > Offset(0));
        }
        for (partition, (ours, theirs)) in (0..).zip(pairs()) {
            let mut chunk = chunks.remove(&(name.to_owned(), partition));
            let end = match &mut chunk {
                Some(Chunk::Batches { from, batches, .. }) => {
                    // An entry cannot both skip trimmed offsets and append, so the batches are read again.
                    if *from != ours.end {
                        batches.clear();
                    }
                    Offset((batches.iter()).fold(from.0, |end, (count, _)| end.saturating_add(u64::from(*count))))
                }
                Some(Chunk::Rows { end, .. } | Chunk::SizedRows { end, .. }) => *end,
                None => ours.end,
            };
            self.is_partial |= end < theirs.end;
            if chunk.is_some() || ours.start < theirs.start.min(end) || ours.compacted_to < theirs.compacted_to.min(end)
            {
                self.add(TopicUpdate::Advance {
                    topic: name.to_owned(),
                    partition,
                    chunk,
                    start: theirs.start,
                    compacted_to: theirs.compacted_to,
                });
            }
        }
    }
}

/// Returns whether the copy is ahead of the source, or has other records although it has caught up.
fn has_diverged(ours: &PartitionState, theirs: &PartitionState) -> bool {
    let has_caught_up =
        (ours.start, ours.end) == (theirs.start, theirs.end) && ours.compacted_to >= theirs.compacted_to;
    let has_other_records = ours
        .digest
        .zip(theirs.digest)
        .is_some_and(|(ours, theirs)| ours != theirs);
    ours.end > theirs.end || ours.start > theirs.start || (has_caught_up && has_other_records)
}

fn define(name: &str, theirs: &TopicState) -> TopicUpdate {
    TopicUpdate::Define {
        topic: name.to_owned(),
        origin: theirs.origin,
        source_id: theirs.id,
        partitions: theirs.partitions.len().try_into().unwrap_or(u32::MAX),
        configs: theirs.configs.clone(),
    }
}

impl Catalog {
    /// Returns an error if this cluster has a topic that a new migration from the source of `page` could not continue.
    pub(crate) fn check_topic_names(&self, page: &TopicPage, is_excluded: impl Fn(&str) -> bool) -> Result<(), String> {
        let is_copy = |name: &str| {
            let copy = self.topic_copies.topics.get(name);
            copy.is_some_and(|copy| !copy.is_modified && Some(copy.source_history) == page.history)
        };
        let mut included = page.topics.iter().filter(|(name, _)| !is_excluded(name));
        if let Some(conflict) = included.find_map(|(name, theirs)| self.continuation_conflict(name, theirs)) {
            return Err(conflict);
        }
        let mut shared = page.topics.keys().filter(|name| self.topics.contains_key(*name));
        let conflict = shared.find(|name| !is_excluded(name) && !is_copy(name));
        conflict.map_or(Ok(()), |name| Err(topic_exists(name)))
    }
}

fn topic_exists(name: &str) -> String {
    format!(
        "topic {name} exists in this cluster, and is not an unchanged copy of the source's topic: delete it in this \
         cluster, or start the migration with --exclude-topic {name}"
    )
}
