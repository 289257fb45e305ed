//! The requests of Kafka clients, as they are stored in the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::brokers::Listeners;
use super::consumer_group::ConsumerHeartbeat;
use super::group::{Identity, Member};
use super::transaction::TransactionStep;
use crate::log::codec::{self, Codec, Reader};
use crate::{Caller, Feature, NodeId, Offset, TimeMs, record, variants};

/// An operation and its caller. One entry contains the requests of many clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The authenticated client, or `None` if the client presented no credentials.
    pub caller: Option<Caller>,
    pub operation: Operation,
}
record!(Request { caller, operation });

/// An operation, which is either applied completely or rejected. The exception is a batch of commands, whose last ones
/// can be deferred ([`crate::Decision::Deferred`]).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Creates an idempotent producer, and returns its id.
    NewProducer,
    /// Appends a batch, and returns the offset of its first record.
    Produce { produce: Produce },
    /// Updates a group, and returns its generation. While members are joining, returns the next generation.
    Group {
        /// The group's name.
        group: String,
        step: GroupStep,
    },
    /// Performs a step of a transactional producer.
    Transaction {
        /// The transactional id.
        id: String,
        step: TransactionStep,
    },
    /// Replaces the set of members that do not respond. Only the leader submits this.
    SetOffline { nodes: BTreeSet<NodeId> },
    /// Replaces a member's additional listeners. Only that member submits this.
    Advertise { node: NodeId, listeners: Listeners },
    /// Runs further commands of a batch whose first `done` ones have run. `produce` has the batch's sequence number.
    ContinueCommands { produce: Produce, done: u32 },
    /// Ends the deferral of all batches of commands.
    ResumeCommands,
}
variants!(Operation {
    1 NewProducer {},
    2 Produce { produce },
    3 Group { group, step },
    4 Transaction { id, step },
    5 SetOffline { nodes },
    6 Advertise { node, listeners },
    7 ContinueCommands { produce, done },
    8 ResumeCommands {},
});

impl Operation {
    /// Returns the feature that the operation requires in addition to [`Feature::Topics`].
    pub(crate) fn needs(&self) -> Option<Feature> {
        match self {
            _ if self.batch().is_some_and(Produce::is_sized) => Some(Feature::ProducedBytes),
            Operation::Group {
                step: GroupStep::Heartbeat { .. } | GroupStep::Suspend { .. },
                ..
            } => Some(Feature::ConsumerProtocol),
            Operation::NewProducer | Operation::Produce { .. } | Operation::Group { .. } => None,
            Operation::Transaction { .. } => Some(Feature::Transactions),
            Operation::SetOffline { .. } | Operation::Advertise { .. } => Some(Feature::KafkaListeners),
            Operation::ContinueCommands { .. } | Operation::ResumeCommands => Some(Feature::FuelBudgets),
        }
    }

    /// Returns the batch that the operation appends, if any.
    #[must_use]
    pub fn batch(&self) -> Option<&Produce> {
        match self {
            Operation::Produce { produce }
            | Operation::ContinueCommands { produce, .. }
            | Operation::Transaction {
                step: TransactionStep::Produce { produce, .. },
                ..
            } => Some(produce),
            Operation::NewProducer
            | Operation::Group { .. }
            | Operation::Transaction { .. }
            | Operation::SetOffline { .. }
            | Operation::Advertise { .. }
            | Operation::ResumeCommands => None,
        }
    }
}

/// One batch for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Produce {
    /// The topic's name.
    pub topic: String,
    /// The partition number, starting at 0.
    pub partition: u32,
    /// The batch's sequence information, or `None` if the producer is not idempotent.
    pub sequenced: Option<Sequenced>,
    /// The records.
    pub load: ProducePayload,
}
record!(Produce {
    topic,
    partition,
    sequenced,
    load
});

impl Produce {
    fn is_sized(&self) -> bool {
        matches!(self.load, ProducePayload::SizedRecords { .. })
    }
}

/// The position of a batch in the sequence of an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sequenced {
    /// The producer's id.
    pub producer: u64,
    /// The producer's epoch. Sequence numbers restart at 0 in each epoch.
    pub epoch: u16,
    /// The sequence number of the first record.
    pub first: u32,
}
record!(Sequenced { producer, epoch, first });

/// The records of a batch, in the form that their topic requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProducePayload {
    /// An opaque batch, which is stored as the producer encoded it.
    Batch {
        /// The number of records.
        count: u32,
        /// The validated record batch.
        bytes: Bytes,
    },
    /// Decoded records, for command topics and compacted topics.
    Records { records: Vec<Record> },
    /// Decoded records for a compacted topic, from level 5 on.
    SizedRecords {
        records: Vec<Record>,
        /// The size of their batch, as the producer sent it.
        batch_bytes: u64,
    },
}
variants!(ProducePayload {
    1 Batch { count, bytes },
    2 Records { records },
    3 SizedRecords { records, batch_bytes },
});

/// One record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// The record's timestamp.
    pub time: TimeMs,
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in order. A name may occur more than once.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Codec for Record {
    fn encode(&self, out: &mut Vec<u8>) {
        self.time.encode(out);
        self.key.encode(out);
        self.value.encode(out);
        self.headers.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, codec::Error> {
        let nullable = |reader: &mut Reader<'_>| bool::decode(reader)?.then(|| reader.shared_bytes()).transpose();
        let (time, key, value) = (TimeMs::decode(reader)?, nullable(reader)?, nullable(reader)?);
        let mut headers = Vec::new();
        for _ in 0..reader.count()? {
            headers.push((reader.shared_bytes()?, nullable(reader)?));
        }
        Ok(Record {
            time,
            key,
            value,
            headers,
        })
    }
}

/// An operation on a group. A heartbeat that changes nothing is not written to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupStep {
    /// A member joins or rejoins.
    Join {
        /// The member's id.
        id: String,
        /// Whether the coordinator has just assigned this id.
        is_new: bool,
        /// The protocol type, such as `consumer` or `connect`. All members must agree on it.
        protocol_type: String,
        /// The member's description of itself.
        member: Member,
    },
    /// The group's leader assigns the partitions.
    Assign {
        /// The leader.
        by: Identity,
        /// The assignments, by member id.
        assignments: BTreeMap<String, Bytes>,
    },
    /// A member leaves.
    Leave {
        /// The member's id. If it is empty, `instance` identifies the member.
        id: String,
        /// The instance id of a static member.
        instance: Option<String>,
    },
    /// The coordinator removes members whose session has timed out.
    Evict {
        /// The ids of the members.
        members: Vec<String>,
    },
    /// The coordinator stops waiting for members to join.
    Settle {
        /// The generation that ends.
        generation: u32,
    },
    /// Offsets are committed.
    Commit {
        /// The committing member, or `None` for a client outside the group. In that case, the group must be empty.
        by: Option<Identity>,
        offsets: Vec<Committed>,
    },
    /// The group is deleted, with its offsets.
    Delete,
    /// A member of the consumer protocol joins, changes its subscription, or receives or releases partitions.
    Heartbeat { heartbeat: ConsumerHeartbeat },
    /// A static member of the consumer protocol stops, and retains its partitions for its successor.
    Suspend {
        /// The member's id.
        id: String,
        /// The member's instance id.
        instance: String,
    },
}
variants!(GroupStep {
    1 Join { id, is_new, protocol_type, member },
    2 Assign { by, assignments },
    3 Leave { id, instance },
    4 Evict { members },
    5 Settle { generation },
    6 Commit { by, offsets },
    7 Delete {},
    8 Heartbeat { heartbeat },
    9 Suspend { id, instance },
});

/// A group's committed offset in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The topic's name.
    pub topic: String,
    /// The partition number, starting at 0.
    pub partition: u32,
    /// The new offset, or `None` to delete the offset.
    pub offset: Option<Offset>,
    /// Opaque metadata from the client.
    pub metadata: String,
}
record!(Committed {
    topic,
    partition,
    offset,
    metadata
});

/// One step of compaction or expiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cleaning {
    /// Compacts a partition, and deletes the oldest records that exceed its retention limits.
    Compact {
        /// The partition's stream.
        stream: String,
        /// The exclusive upper bound of the offsets to compact.
        before: Offset,
    },
    /// Removes the producers, groups, tombstones and deleted partitions that have expired.
    Expire,
    /// Aborts the transactions that have timed out.
    AbortTransactions,
}
variants!(Cleaning {
    1 Compact { stream, before },
    2 Expire {},
    3 AbortTransactions {},
});
