//! The state and the entries of a migration from a Kafka cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::topics::Chunk;
use crate::kafka::{Committed, Topic};
use crate::log::codec::Codec;
use crate::{Acl, ChangeId, Digest, Feature, Holder, Offset, PlanMigration, Right, TimeMs, record, variants};

impl PlanMigration {
    /// Returns whether the source is read through the Kafka protocol. Its addresses are in [`KafkaSource`].
    #[must_use]
    pub fn is_from_kafka(&self) -> bool {
        self.is_for_topics() && self.from.is_empty()
    }
}

/// A Kafka cluster, and the selection of its topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KafkaSource {
    /// The id that its brokers report.
    pub cluster: String,
    pub brokers: Vec<String>,
    /// Topic names, or prefixes that end in `*`. An empty set includes all topics.
    pub included: BTreeSet<String>,
    pub excluded: BTreeSet<String>,
    pub renamed: BTreeMap<String, String>,
    pub copies_acls: bool,
}

record!(KafkaSource {
    cluster,
    brokers,
    included,
    excluded,
    renamed,
    copies_acls
});

impl KafkaSource {
    /// Returns the name of a topic's copy, or `None` if the topic is not selected.
    #[must_use]
    pub fn target_of<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let matches = |pattern: &String| {
            pattern
                .strip_suffix('*')
                .map_or(pattern == name, |prefix| name.starts_with(prefix))
        };
        let is_included = self.included.is_empty() || self.included.iter().any(matches);
        (is_included && !Topic::is_internal_name(name) && !self.excluded.iter().any(matches))
            .then(|| self.renamed.get(name).map_or(name, String::as_str))
    }
}

/// The state that a migration from Kafka has in addition to its [`crate::Migration`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaImport {
    pub change: ChangeId,
    pub source: KafkaSource,
    /// A counter of the changes to this state, which makes a step that was based on an earlier state a no-op.
    pub sequence: u64,
    /// The copies, by their names in this cluster.
    pub topics: BTreeMap<String, ImportedTopic>,
    /// The groups whose offsets have been copied.
    pub groups: BTreeSet<String>,
    /// The reasons why source topics are not being copied. After the switch, the topics that the source has still
    /// written to, and its [groups](KafkaImport::group_in) that are still in use.
    pub problems: BTreeMap<String, String>,
    pub lag_seconds: u64,
    /// The number of copies that were discarded, because they had missed a tombstone.
    pub restarts: u64,
}

record!(KafkaImport {
    change,
    source,
    sequence,
    topics,
    groups,
    problems,
    lag_seconds,
    restarts
});

/// The provenance and progress of one copy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportedTopic {
    pub source_name: String,
    /// The source's topic id, or 0 if the source has no ids.
    pub source_id: u128,
    /// For each partition, the offset before which a second read of the source has matched the copy.
    pub verified: Vec<Offset>,
    /// Whether the initial copy has been verified.
    pub is_complete: bool,
    /// The sum of the source's end offsets.
    pub total: u64,
    /// For each partition, the source's start offset when it was first listed. Later deletions are reported or listed.
    pub initial_starts: Vec<Offset>,
    /// The partitions that may have missed a tombstone. In any other, a key that differs means that the source has lost records.
    pub lagged: BTreeSet<u32>,
    /// Whether the source has lost records. The copy may have their only instance, so it is never discarded automatically.
    pub has_diverged: bool,
}

record!(ImportedTopic {
    source_name,
    source_id,
    verified,
    is_complete,
    total,
    initial_starts,
    lagged,
    has_diverged
});

/// The state that a migration from Kafka has from level 5 on, in addition to its [`KafkaImport`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportHistory {
    /// The offsets that the source deleted before they were copied, by the name of the copy and by partition.
    pub skipped: BTreeMap<String, BTreeMap<u32, SkippedOffsets>>,
    /// The source's group offsets at the switch. They are retained until the finalization.
    pub commits: Option<SourceCommits>,
}

record!(ImportHistory { skipped, commits });

impl ImportHistory {
    /// Describes the offsets that a copy has skipped, if there are any.
    #[must_use]
    pub fn describe_skipped(&self, topic: &str) -> Option<String> {
        let describe = |(partition, SkippedOffsets { first, end, count }): (&u32, &SkippedOffsets)| {
            format!(
                "{count} in partition {partition} from {first} to {}",
                end.0.saturating_sub(1)
            )
        };
        let partitions: Vec<String> = self.skipped.get(topic)?.iter().map(describe).collect();
        Some(format!(
            "the source deleted offsets before they were copied: {}",
            partitions.join(", ")
        ))
    }
}

/// The offsets that the copy of one partition has skipped. It may have copied others between `first` and `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SkippedOffsets {
    pub first: Offset,
    /// The offset after the last one.
    pub end: Offset,
    pub count: u64,
}

record!(SkippedOffsets { first, end, count });

/// The committed offsets of a source's groups at one time. Each is stored as a short hash, because the catalog holds them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SourceCommits {
    hashes: BTreeSet<u64>,
}

record!(SourceCommits { hashes });

impl SourceCommits {
    #[must_use]
    pub fn of(offsets: &GroupOffsets) -> SourceCommits {
        let groups = offsets.iter();
        let hashes = groups.flat_map(|(group, offsets)| offsets.iter().map(|committed| Self::hash(group, committed)));
        SourceCommits {
            hashes: hashes.collect(),
        }
    }

    /// Returns whether the group had this offset.
    #[must_use]
    pub fn contains(&self, group: &str, committed: &Committed) -> bool {
        self.hashes.contains(&Self::hash(group, committed))
    }

    fn hash(group: &str, committed: &Committed) -> u64 {
        let names = (group.to_owned(), committed.topic.clone());
        let digest = Digest::of(&(names, (committed.partition, committed.offset)).to_bytes());
        digest.0.first_chunk().copied().map_or(0, u64::from_be_bytes)
    }
}

/// The offsets to set or delete, by group.
pub type GroupOffsets = BTreeMap<String, Vec<Committed>>;

/// An entry of a migration from Kafka.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImportKafka {
    /// Plans the migration, or changes the selection of the running one.
    Plan {
        source: KafkaSource,
        rate: Option<u64>,
        deadline: Option<TimeMs>,
    },
    Step {
        change: ChangeId,
        sequence: u64,
        step: ImportStep,
    },
    Switch {
        switch: ImportSwitch,
    },
    /// Switches, and records the source's offsets so that later commits there can be detected.
    SwitchWithCommits {
        switch: ImportSwitch,
        /// Unlike [`ImportSwitch::offsets`], these include the groups that are not copied.
        commits: SourceCommits,
    },
}

variants!(ImportKafka {
    1 Plan { source, rate, deadline },
    2 Step { change, sequence, step },
    3 Switch { switch },
    4 SwitchWithCommits { switch, commits },
});

impl ImportKafka {
    pub(crate) fn required_right(&self) -> Right {
        match self {
            ImportKafka::Plan { source, .. } if source.copies_acls => Right::Administer,
            ImportKafka::Switch { switch } | ImportKafka::SwitchWithCommits { switch, .. }
                if !switch.acls.is_empty() =>
            {
                Right::Administer
            }
            ImportKafka::Plan { .. }
            | ImportKafka::Step { .. }
            | ImportKafka::Switch { .. }
            | ImportKafka::SwitchWithCommits { .. } => Right::Operate,
        }
    }

    /// Returns the feature that the entry requires in addition to that of its kind.
    pub(crate) fn needs(&self) -> Option<Feature> {
        match self {
            ImportKafka::Step {
                step: ImportStep::Append { appends },
                ..
            } => appends.iter().find_map(|append| append.chunk.as_ref()?.needs()),
            ImportKafka::SwitchWithCommits { .. } => Some(Feature::SparseImports),
            ImportKafka::Plan { .. } | ImportKafka::Step { .. } | ImportKafka::Switch { .. } => None,
        }
    }

    /// Returns the description for the audit stream. The wording is replicated state and must not change.
    pub(crate) fn detail(&self) -> String {
        match self {
            ImportKafka::Plan { source, .. } => {
                format!("plan from {}", source.brokers.first().map_or("", String::as_str))
            }
            ImportKafka::Step { change, .. } => format!("change {change}"),
            ImportKafka::Switch { switch } | ImportKafka::SwitchWithCommits { switch, .. } => {
                format!("change {} switch with {} ACLs", switch.change, switch.acls.len())
            }
        }
    }
}

/// A step of the task that copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImportStep {
    /// Creates copies, or changes their partition counts and configs.
    Define {
        topics: BTreeMap<String, TopicDefinition>,
    },
    /// Deletes a copy, so that the topic is copied again.
    Restart {
        topic: String,
    },
    Append {
        appends: Vec<ImportAppend>,
    },
    Commit {
        offsets: GroupOffsets,
    },
    /// Records the progress of the topics that have changed.
    Report {
        topics: BTreeMap<String, ImportedTopic>,
        problems: BTreeMap<String, String>,
        lag_seconds: u64,
        is_ready: bool,
    },
}

variants!(ImportStep {
    1 Define { topics },
    2 Restart { topic },
    3 Append { appends },
    4 Commit { offsets },
    5 Report { topics, problems, lag_seconds, is_ready },
});

/// A source topic, with the configs that this cluster accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDefinition {
    pub source_name: String,
    pub source_id: u128,
    pub partitions: u32,
    pub configs: BTreeMap<String, String>,
}

record!(TopicDefinition {
    source_name,
    source_id,
    partitions,
    configs
});

/// The next records of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportAppend {
    pub topic: String,
    pub partition: u32,
    pub chunk: Option<Chunk>,
    /// The source's start offset.
    pub start: Offset,
    /// Whether a tombstone may be missing, so that the whole partition must be verified again.
    pub invalidates: bool,
}

record!(ImportAppend {
    topic,
    partition,
    chunk,
    start,
    invalidates
});

/// The final state of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportSwitch {
    pub change: ChangeId,
    /// The selection with which the source was read.
    pub source: KafkaSource,
    /// The end offsets of the copies to open. Other copies are incomplete, and are deleted.
    pub ends: BTreeMap<String, Vec<Offset>>,
    /// The selected topics that stay at the source.
    pub abandoned: BTreeSet<String>,
    pub offsets: GroupOffsets,
    pub acls: Vec<(Holder, Acl)>,
}

record!(ImportSwitch {
    change,
    source,
    ends,
    abandoned,
    offsets,
    acls
});

impl KafkaImport {
    /// The prefix of a key of [`KafkaImport::problems`] that names a group which has committed at the source since the switch.
    pub const COMMITS_PREFIX: &str = "group:";
    /// Likewise, for a group that has members there.
    pub const MEMBERS_PREFIX: &str = "members:";

    /// Returns the group that a key of [`KafkaImport::problems`] names, or `None` if it names a topic.
    #[must_use]
    pub fn group_in(key: &str) -> Option<&str> {
        key.strip_prefix(Self::COMMITS_PREFIX)
            .or(key.strip_prefix(Self::MEMBERS_PREFIX))
    }

    /// Returns the value of [`super::topics::TopicCopy::source_history`] that marks this migration's copies.
    pub(crate) fn history(&self) -> u64 {
        !self.change.0
    }
}
