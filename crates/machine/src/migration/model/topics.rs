//! The state of a topic migration, the pages that it reads from the source, and the entries that advance it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use record_batch::{Gap, Header};

use crate::kafka::{Record, TransactionRole};
use crate::{ChangeId, ClusterId, Feature, Index, Offset, PlanMigration, TimeMs, record, variants};

/// The value of [`PlanMigration::application`] in a topic migration. It is not a valid name for an application.
pub const TOPICS: &str = "Kafka topics";

impl PlanMigration {
    /// Returns whether the migration copies plain topics instead of an application.
    #[must_use]
    pub fn is_for_topics(&self) -> bool {
        self.application == TOPICS
    }
}

/// The relation of this cluster's plain topics to those of other clusters.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicCopies {
    /// The topics that a migration has copied, by name.
    pub topics: BTreeMap<String, TopicCopy>,
    /// The most recent topic migration, which may have ended.
    pub migration: Option<TopicMigration>,
}
record!(TopicCopies { topics, migration });

/// The identity of a topic, which all of its copies share.
///
/// A copy has its own [id](crate::kafka::Topic::id), because the names of a cluster's streams must never be reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TopicOrigin {
    /// The cluster in which a client created the topic.
    pub cluster: ClusterId,
    /// The topic's id in that cluster.
    pub id: Index,
}
record!(TopicOrigin { cluster, id });

/// The provenance of a topic that is a copy of another cluster's topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicCopy {
    pub origin: TopicOrigin,
    /// The [history](crate::HistoryId) of the cluster from which the topic was last copied.
    pub source_history: u64,
    /// The topic's id in that cluster.
    pub source_id: Index,
    /// Whether a client of this cluster has changed the topic since then.
    pub is_modified: bool,
}
record!(TopicCopy {
    origin,
    source_history,
    source_id,
    is_modified
});

/// The state that a topic migration has in addition to its [`crate::Migration`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMigration {
    pub change: ChangeId,
    /// The source's [history](crate::HistoryId) when the migration was planned.
    pub source_history: u64,
    /// The names of the topics that are not copied.
    pub excluded: BTreeSet<String>,
    /// The number of [`MigrateTopics::Update`] entries that have been applied.
    pub sequence: u64,
}
record!(TopicMigration {
    change,
    source_history,
    excluded,
    sequence
});

/// A request for a [`TopicPage`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicPageRequest {
    /// The topics whose records are requested, by name, each with the end offsets of the reader's partitions.
    pub ends: BTreeMap<String, (TopicOrigin, Vec<Offset>)>,
}
record!(TopicPageRequest { ends });

/// The state of all plain topics of a cluster as of one index, and the next records of the requested ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicPage {
    pub cluster: ClusterId,
    /// The cluster's [history](crate::HistoryId), or `None` if its level does not support topic migrations.
    pub history: Option<u64>,
    pub index: Index,
    /// Whether the cluster is in the middle of taking over from another cluster.
    pub is_taking_over: bool,
    /// The takeover that brought the topics to this cluster, while it can be reverted.
    pub switch: Option<TopicSwitch>,
    pub topics: BTreeMap<String, TopicState>,
    /// The records after the requested offsets, by topic and partition. A full page omits some of them.
    pub chunks: BTreeMap<(String, u32), Chunk>,
}
record!(TopicPage {
    cluster,
    history,
    index,
    is_taking_over,
    switch,
    topics,
    chunks
});

/// A takeover at whose fence all topics, except the excluded ones, were equal in both clusters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSwitch {
    pub takeover: ChangeId,
    /// The cluster that handed over.
    pub from: ClusterId,
    /// The index at which the other cluster began to serve.
    pub index: Index,
    pub excluded: BTreeSet<String>,
    /// The migration's rate limit, in records per second.
    pub rate: u64,
}
record!(TopicSwitch {
    takeover,
    from,
    index,
    excluded,
    rate
});

/// A topic in a [`TopicPage`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicState {
    pub id: Index,
    pub origin: TopicOrigin,
    pub configs: BTreeMap<String, String>,
    pub partitions: Vec<PartitionState>,
}
record!(TopicState {
    id,
    origin,
    configs,
    partitions
});

/// A partition in a [`TopicPage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PartitionState {
    pub start: Offset,
    pub end: Offset,
    /// The offset before which the records have been compacted. It is 0 if the topic is not compacted.
    pub compacted_to: Offset,
    /// The digest of a compacted partition's records, or `None` while the cluster still has to compute it or to delete
    /// trimmed records. It is 0 for other partitions, whose batches are immutable and have their own checksums.
    pub digest: Option<u128>,
}
record!(PartitionState {
    start,
    end,
    compacted_to,
    digest
});

/// Consecutive records of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Chunk {
    /// Batches of a partition that is not compacted.
    Batches {
        /// The base offset of the first batch. If it is after the reader's end offset, the source has trimmed the
        /// records in between.
        from: Offset,
        /// The batches as they are stored, each with its number of records.
        batches: Vec<(u32, Bytes)>,
        /// The upper bounds on the append times, each with the first offset that it applies to.
        append_times: Vec<(Offset, TimeMs)>,
    },
    /// The remaining records of a compacted partition, up to the offset `end`.
    Rows { records: Vec<CopiedRecord>, end: Offset },
    /// Like [`Chunk::Rows`], for a cluster that has [`Feature::ProducedBytes`].
    SizedRows { records: Vec<SizedRecord>, end: Offset },
}
variants!(Chunk {
    1 Batches { from, batches, append_times },
    2 Rows { records, end },
    3 SizedRows { records, end },
});

impl Chunk {
    /// Returns the number of records. A gap counts as one.
    #[must_use]
    pub fn count(&self) -> u64 {
        match self {
            Chunk::Batches { batches, .. } => {
                let records = |(count, batch): &(u32, Bytes)| if is_gap(batch) { 1 } else { u64::from(*count) };
                batches.iter().map(records).sum()
            }
            Chunk::Rows { records, .. } => records.len() as u64,
            Chunk::SizedRows { records, .. } => records.len() as u64,
        }
    }

    /// Converts the chunk for a cluster that lacks [`Feature::ProducedBytes`].
    pub fn remove_sizes(&mut self) {
        if let Chunk::SizedRows { records, end } = self {
            let records = std::mem::take(records).into_iter().map(|sized| sized.copied).collect();
            *self = Chunk::Rows { records, end: *end };
        }
    }

    /// Returns the feature without which a cluster cannot store the chunk.
    pub(crate) fn needs(&self) -> Option<Feature> {
        match self {
            Chunk::Batches { batches, .. } => {
                let has_gap = batches.iter().any(|(_, batch)| is_gap(batch));
                has_gap.then_some(Feature::SparseImports)
            }
            Chunk::Rows { .. } => None,
            Chunk::SizedRows { .. } => Some(Feature::ProducedBytes),
        }
    }
}

fn is_gap(batch: &[u8]) -> bool {
    Header::parse(batch).is_ok_and(|header| Gap::of(&header).is_some())
}

/// A record of a compacted partition, with the size that `retention.bytes` counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SizedRecord {
    pub copied: CopiedRecord,
    /// The record's part of its batch, as the producer sent it. If that is unknown, the record's uncompressed size counts.
    pub produced_bytes: Option<u64>,
}
record!(SizedRecord { copied, produced_bytes });

impl From<CopiedRecord> for SizedRecord {
    fn from(copied: CopiedRecord) -> SizedRecord {
        SizedRecord {
            copied,
            produced_bytes: None,
        }
    }
}

impl SizedRecord {
    /// Divides a batch's size among its records, in proportion to their uncompressed sizes. The parts add up to `batch_bytes`.
    #[must_use]
    pub fn divide(batch_bytes: u64, uncompressed: &[u64]) -> Vec<u64> {
        /// The typical size of a record's lengths, deltas and attributes.
        const OVERHEAD_BYTES: u128 = 8;
        let weights = uncompressed.iter().map(|bytes| u128::from(*bytes) + OVERHEAD_BYTES);
        let total: u128 = weights.clone().sum();
        let mut weight_so_far = 0;
        let mut bytes_so_far = 0;
        let part = |weight| {
            weight_so_far += weight;
            let until = (u128::from(batch_bytes).saturating_mul(weight_so_far) / total) as u64;
            until - std::mem::replace(&mut bytes_so_far, until)
        };
        weights.map(part).collect()
    }
}

/// A record of a compacted partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedRecord {
    pub offset: Offset,
    /// The log time at which the topic's serving cluster appended the record.
    pub appended: TimeMs,
    pub record: Record,
    pub role: TransactionRole,
}
record!(CopiedRecord {
    offset,
    appended,
    record,
    role
});

/// An entry that plans or advances a topic migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MigrateTopics {
    /// Plans the migration. If [`PlanMigration::since`] is set, it is a reverse migration.
    Plan {
        plan: PlanMigration,
        source_history: u64,
        excluded: BTreeSet<String>,
    },
    /// Applies changes of the source.
    Update {
        change: ChangeId,
        /// The expected [`TopicMigration::sequence`]. This makes an outdated entry from a former leader a no-op.
        sequence: u64,
        updates: Vec<TopicUpdate>,
        /// A source index, and the digest of the source's topics at that index. The migration has reached the index if
        /// the copies have the same digest after the updates.
        expected: Option<(Index, u128)>,
    },
}
variants!(MigrateTopics {
    1 Plan { plan, source_history, excluded },
    2 Update { change, sequence, updates, expected },
});

impl MigrateTopics {
    /// Returns the feature that the entry requires in addition to that of its kind.
    pub(crate) fn needs(&self) -> Option<Feature> {
        let MigrateTopics::Update { updates, .. } = self else {
            return None;
        };
        updates.iter().find_map(|update| match update {
            TopicUpdate::Advance { chunk, .. } => chunk.as_ref()?.needs(),
            TopicUpdate::Define { .. } | TopicUpdate::Delete { .. } => None,
        })
    }
}

/// A change to the copy of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicUpdate {
    /// Creates the copy, or changes its partition count and configs.
    Define {
        topic: String,
        origin: TopicOrigin,
        source_id: Index,
        partitions: u32,
        configs: BTreeMap<String, String>,
    },
    Delete {
        topic: String,
    },
    /// Appends records to a partition, and then trims and compacts it as far as the source has.
    Advance {
        topic: String,
        partition: u32,
        chunk: Option<Chunk>,
        start: Offset,
        compacted_to: Offset,
    },
}
variants!(TopicUpdate {
    1 Define { topic, origin, source_id, partitions, configs },
    2 Delete { topic },
    3 Advance { topic, partition, chunk, start, compacted_to },
});
