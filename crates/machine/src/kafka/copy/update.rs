//! Applies the updates of a topic migration.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::kafka::rows::Page;
use crate::kafka::{ApplyContext, Topic, TransactionRole, topic};
use crate::migration::model::topics::{Chunk, SizedRecord, TopicCopy, TopicUpdate};
use crate::{Decision, Index, Machine, Offset, StateError, Stop, TimeMs, World, limits};

/// The limit on the compaction and trimming in one entry. It exceeds the records of a page, so that it can catch up.
const CLEANING: Page = Page {
    rows: 2 * limits::ENTRY_COMMANDS_MAX,
    bytes: 2 * limits::SCAN_BYTES_MAX,
};

impl Machine {
    /// Applies the updates in order. Returns the reason why the first invalid definition was skipped, if any was.
    pub(crate) fn update_topics(
        &mut self,
        index: Index,
        source_history: u64,
        updates: Vec<TopicUpdate>,
        world: &mut World<'_>,
    ) -> Result<Option<String>, Stop> {
        let (mut budget, mut problem) = (CLEANING, None);
        self.trail.clear();
        for update in updates {
            match update {
                TopicUpdate::Define {
                    topic,
                    origin,
                    source_id,
                    partitions,
                    configs,
                } => {
                    let copy = TopicCopy {
                        origin,
                        source_history,
                        source_id,
                        is_modified: false,
                    };
                    if let Err(Decision::Refused { reason, .. }) =
                        self.define_copy(index, &topic, copy, partitions, configs)
                    {
                        problem.get_or_insert(format!("topic {topic} cannot be copied: {reason}"));
                    }
                }
                TopicUpdate::Delete { topic } => {
                    if let Some(topic) = self.maintained_topic(&topic) {
                        self.delete_topic(index, &topic, world)?;
                    }
                }
                TopicUpdate::Advance {
                    topic,
                    partition,
                    chunk,
                    start,
                    compacted_to,
                } => {
                    if let Some(topic) = self
                        .maintained_topic(&topic)
                        .filter(|topic| partition < topic.partitions)
                    {
                        let (mut entry, stream) = (ApplyContext::new(self, index, world), topic.stream(partition));
                        if entry.end_of(&stream) < start {
                            // The source has trimmed records that were never copied, which may include markers.
                            entry.forget_open(&stream)?;
                        }
                        entry.append_chunk(&topic, &stream, chunk)?;
                        entry.clean_like_source(&stream, start, compacted_to, &mut budget)?;
                    }
                }
            }
        }
        self.position.digest.chain(&self.trail);
        Ok(problem)
    }

    fn maintained_topic(&self, name: &str) -> Option<Topic> {
        self.catalog.maintained_copy(name)?;
        self.catalog.topics.get(name).cloned()
    }

    fn define_copy(
        &mut self,
        index: Index,
        name: &str,
        copy: TopicCopy,
        partitions: u32,
        configs: BTreeMap<String, String>,
    ) -> Result<(), Decision> {
        let catalog = &self.catalog;
        let is_same = |known: &TopicCopy| known.origin == copy.origin;
        let mut before = match catalog.topics.get(name) {
            Some(known) if catalog.maintained_copy(name).is_some_and(is_same) => known.clone(),
            // A client has created a topic of this name in the meantime, which the next comparison reports.
            Some(_) => return Ok(()),
            None => {
                topic::check_name(name)?;
                let new = Topic {
                    name: name.to_owned(),
                    id: index,
                    ..Topic::default()
                };
                // Stream names ignore case and are truncated. A later entry gives this topic another id.
                let mut siblings = catalog.topics.values().filter(|other| other.id == index);
                if siblings.any(|other| other.stream(0) == new.stream(0)) {
                    return Ok(());
                }
                new
            }
        };
        before.configs.clear();
        let configs = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
        let partitions = Some(partitions).filter(|count| before.partitions == 0 || *count != before.partitions);
        let topic = topic::altered(catalog, before, partitions, &configs, true)?;
        let catalog = self.catalog_mut();
        // A value that the source has changed no longer follows this cluster's default.
        let defaults = &mut *catalog.topic_defaults;
        if let Some(inherited) = defaults.inherited.get_mut(name) {
            inherited.retain(|option| topic.configs.get(option) == defaults.configs.get(option));
        }
        catalog.topics.insert(name.to_owned(), topic);
        catalog.topic_copies.topics.insert(name.to_owned(), copy);
        Ok(())
    }
}

impl ApplyContext<'_, '_> {
    fn append_chunk(&mut self, topic: &Topic, stream: &str, chunk: Option<Chunk>) -> Result<(), StateError> {
        match chunk {
            Some(Chunk::Rows { records, end }) if topic.is_compacted() => {
                self.append_rows(topic, stream, records.into_iter().map(SizedRecord::from), end)
            }
            Some(Chunk::SizedRows { records, end }) if topic.is_compacted() => {
                self.append_rows(topic, stream, records, end)
            }
            Some(Chunk::Batches {
                from,
                batches,
                append_times,
            }) if !topic.is_compacted() => self.append_copied_batches(stream, from, batches, &append_times),
            Some(_) | None => Ok(()),
        }
    }

    fn append_copied_batches(
        &mut self,
        stream: &str,
        from: Offset,
        batches: Vec<(u32, Bytes)>,
        append_times: &[(Offset, TimeMs)],
    ) -> Result<(), StateError> {
        let end = self.end_of(stream);
        if end < from {
            // The source has trimmed the records in between.
            self.machine.position.streams.insert(stream.to_owned(), from);
            self.machine.set_stream_start(stream.to_owned(), from);
        }
        if end != from {
            return Ok(());
        }
        for (count, batch) in batches {
            let role = TransactionRole::of_batch(&batch);
            self.append_batch(stream, count, batch, role)?;
        }
        let offsets = from..self.end_of(stream);
        self.copy_append_times(stream, offsets, append_times)
    }

    pub(in crate::kafka) fn end_of(&self, stream: &str) -> Offset {
        let compacted = || self.machine.kafka.extents.get(stream).map(|extent| extent.end);
        let in_segments = self.machine.position.streams.get(stream).copied();
        in_segments.or_else(compacted).unwrap_or_default()
    }

    /// Trims and compacts the records that have been copied. Later entries continue the work that exceeds `budget`.
    fn clean_like_source(
        &mut self,
        stream: &str,
        start: Offset,
        compacted_to: Offset,
        budget: &mut Page,
    ) -> Result<(), StateError> {
        let Some(mut extent) = self.machine.kafka.extents.get(stream).cloned() else {
            let start = start.min(self.end_of(stream));
            if start > self.machine.stream_starts().get(stream).copied().unwrap_or_default() {
                self.machine.set_stream_start(stream.to_owned(), start);
            }
            return Ok(());
        };
        let start = start.min(extent.end);
        if start > extent.start {
            extent.start = start;
            self.save_extent(stream, extent.clone())?;
        }
        if let Some(page) = extent.oldest.and_then(|(from, _)| budget.for_offsets(from..start)) {
            budget.spend(self.trim(stream, page)?);
        }
        let dirty = self.machine.kafka.extents.get(stream).and_then(|extent| extent.dirty);
        if let Some(page) = dirty.and_then(|(from, _)| budget.for_offsets(from..compacted_to)) {
            budget.spend(self.compact_while(stream, page, |offset, _| offset < compacted_to)?);
        }
        Ok(())
    }
}

impl Page {
    /// Returns the part of this budget that the records at `offsets` can use, or `None` if there is nothing to do.
    fn for_offsets(self, offsets: std::ops::Range<Offset>) -> Option<Page> {
        let count = usize::try_from(offsets.end.0.saturating_sub(offsets.start.0)).unwrap_or(usize::MAX);
        let rows = self.rows.min(count);
        (rows > 0 && self.bytes > 0).then_some(Page { rows, ..self })
    }

    fn spend(&mut self, used: Page) {
        self.rows = self.rows.saturating_sub(used.rows);
        self.bytes = self.bytes.saturating_sub(used.bytes);
    }
}
