//! The pages in which another cluster reads the topics.

use std::ops::Range;

use xxhash_rust::xxh3::Xxh3Default;

use crate::kafka::Topic;
use crate::kafka::compacted::stored;
use crate::kafka::rows::Page;
use crate::log::codec::Codec;
use crate::migration::model::topics::{Chunk, PartitionState, TopicPage, TopicPageRequest, TopicState, TopicSwitch};
use crate::{Catalog, Feature, Machine, Offset, Stage, StateError, StateRead, Subject, TimeMs, limits};

/// The maximum number of records of compacted partitions in a page. Each of them costs about as much as a command.
const PAGE_RECORDS: usize = limits::ENTRY_COMMANDS_MAX;

/// The batches that a page still needs. They are stored in segment files, which the state machine cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchRead {
    /// The topic and the partition.
    pub partition: (String, u32),
    pub stream: String,
    pub offsets: Range<Offset>,
    /// See [`Chunk::Batches`].
    pub append_times: Vec<(Offset, TimeMs)>,
}

impl Machine {
    /// Returns the page for `request` with the records of compacted partitions, and the batches that remain to be
    /// added.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn topic_page(
        &self,
        request: &TopicPageRequest,
        rows: &dyn StateRead,
    ) -> Result<(TopicPage, Vec<BatchRead>), StateError> {
        let catalog = &self.catalog;
        let history = catalog.history().filter(|_| catalog.has(Feature::VerifiedMigrations));
        let mut page = TopicPage {
            cluster: catalog.cluster.id,
            history: history.map(|history| history.0),
            index: self.applied(),
            is_taking_over: catalog.takeover().is_some(),
            switch: switch_of(catalog),
            ..TopicPage::default()
        };
        let (mut reads, mut records_left, mut bytes_left) = (Vec::new(), PAGE_RECORDS, limits::TOPIC_PAGE_BYTES);
        for topic in catalog.topics.values() {
            let state = self.topic_state(topic);
            let requested = request.ends.get(&topic.name);
            let ends = requested.filter(|(origin, _)| *origin == state.origin);
            let partitions = (0..).zip(ends.into_iter().flat_map(|(_, ends)| ends).zip(&state.partitions));
            for (number, (end, partition)) in partitions.filter(|(_, (end, partition))| **end < partition.end) {
                let (key, stream) = ((topic.name.clone(), number), topic.stream(number));
                let offsets = partition.start.max(*end)..partition.end;
                if !topic.is_compacted() {
                    let times = self.kafka.append_times.get(&stream);
                    reads.push(BatchRead {
                        partition: key,
                        append_times: times.map(|times| times.bounds_from(offsets.start)).unwrap_or_default(),
                        stream,
                        offsets,
                    });
                } else if records_left > 0 && bytes_left > 0 {
                    let limit = Page {
                        rows: records_left,
                        bytes: bytes_left,
                    };
                    let chunk = read_rows(rows, &stream, offsets, limit)?;
                    records_left = records_left.saturating_sub(chunk.count() as usize);
                    bytes_left = bytes_left.saturating_sub(TopicPage::bytes_of(&key, &chunk));
                    page.chunks.insert(key, chunk);
                }
            }
            page.topics.insert(topic.name.clone(), state);
        }
        Ok((page, reads))
    }

    fn topic_state(&self, topic: &Topic) -> TopicState {
        let is_compacted = topic.is_compacted();
        let partition = |stream: String| match self.kafka.extents.get(&stream).filter(|_| is_compacted) {
            Some(extent) => {
                let has_trimmed = extent.oldest.is_some_and(|(offset, _)| offset < extent.start);
                let digest = self.kafka.digests.get(&stream).filter(|_| !has_trimmed);
                PartitionState {
                    start: extent.start,
                    end: extent.end,
                    compacted_to: extent.dirty.map_or(extent.end, |(offset, _)| offset),
                    digest: digest.and_then(|digest| digest.complete()),
                }
            }
            None => PartitionState {
                start: self.stream_starts().get(&stream).copied().unwrap_or_default(),
                end: self.position.streams.get(&stream).copied().unwrap_or_default(),
                compacted_to: Offset(0),
                digest: Some(0),
            },
        };
        TopicState {
            id: topic.id,
            origin: self.catalog.origin_of_topic(topic),
            configs: topic.configs.clone(),
            partitions: topic.streams().map(partition).collect(),
        }
    }

    /// Returns the digest of the topics that the running migration maintains. See [`digest_of`].
    pub(crate) fn digest_of_copies(&self) -> Option<u128> {
        let topics = self.catalog.topics.values();
        let copies = topics.filter(|topic| self.catalog.maintained_copy(&topic.name).is_some());
        let states: Vec<_> = copies.map(|topic| (&topic.name, self.topic_state(topic))).collect();
        digest_of(states.iter().map(|(name, state)| (*name, state)))
    }
}

impl TopicPage {
    /// Returns the number of bytes that a chunk adds to a page, and to the entry that applies it.
    #[must_use]
    pub fn bytes_of(partition: &(String, u32), chunk: &Chunk) -> usize {
        const OFFSETS_BYTES: usize = 32;
        OFFSETS_BYTES + partition.0.len() + chunk.to_bytes().len()
    }
}

/// Returns a digest of everything that clients can observe of these topics, or `None` if a partition has no digest yet.
pub(super) fn digest_of<'t>(topics: impl Iterator<Item = (&'t String, &'t TopicState)>) -> Option<u128> {
    let (mut hasher, mut bytes) = (Xxh3Default::new(), Vec::new());
    for (name, topic) in topics {
        bytes.clear();
        name.encode(&mut bytes);
        topic.origin.encode(&mut bytes);
        topic.configs.encode(&mut bytes);
        (topic.partitions.len() as u64).encode(&mut bytes);
        for partition in &topic.partitions {
            ((partition.start, partition.end), partition.digest?).encode(&mut bytes);
        }
        hasher.update(&bytes);
    }
    Some(hasher.digest128())
}

fn read_rows(rows: &dyn StateRead, stream: &str, offsets: Range<Offset>, limit: Page) -> Result<Chunk, StateError> {
    let records = stored(rows, stream, offsets.start, limit)?;
    let after = records
        .last()
        .map_or(offsets.end, |last| Offset(last.copied.offset.0 + 1));
    let has_more = after < offsets.end && !stored(rows, stream, after, Page::ONE)?.is_empty();
    let end = if has_more { after } else { offsets.end };
    let has_sizes = records.iter().any(|sized| sized.produced_bytes.is_some());
    let mut chunk = Chunk::SizedRows { records, end };
    if !has_sizes {
        chunk.remove_sizes();
    }
    Ok(chunk)
}

/// Returns the takeover that ended the last topic migration, if that migration had reached the fence.
fn switch_of(catalog: &Catalog) -> Option<TopicSwitch> {
    let state = catalog.topic_copies.migration.as_ref()?;
    let ended = catalog.changes.get(&state.change)?;
    let Subject::Migration(migration) = &ended.subject else {
        return None;
    };
    let index = ended.history.last().filter(|_| ended.stage.is_final())?.index;
    catalog.changes.iter().find_map(|(id, change)| match &change.subject {
        Subject::Takeover(takeover) if change.stage == Stage::Switched && change.switch_index == Some(index) => {
            migration.has_reached(takeover.fence?).then(|| TopicSwitch {
                takeover: *id,
                from: takeover.plan.cluster,
                index,
                excluded: state.excluded.clone(),
                rate: migration.plan.rate,
            })
        }
        _ => None,
    })
}
