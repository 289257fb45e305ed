//! What Kafka's clients ask for, as it stands in the log.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Identity, Member};
use crate::{Caller, Offset, TimeMs, record, variants};

/// An operation, and who asks for it. An entry holds those of many clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// None: whoever it is has shown no credentials.
    pub caller: Option<Caller>,
    /// What.
    pub operation: Operation,
}
record!(Request { caller, operation });

/// Each is done as a whole, or refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Answers with the id of a new idempotent producer.
    NewProducer,
    /// Answers with the offset of the first record.
    Produce {
        /// What, and where to.
        produce: Produce,
    },
    /// Answers with the group's generation; while members join, with the one to come.
    Group {
        /// Its name.
        group: String,
        /// What happens to it.
        step: GroupStep,
    },
}
variants!(Operation {
    1 NewProducer {},
    2 Produce { produce },
    3 Group { group, step },
});

/// One batch for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Produce {
    /// The topic's name.
    pub topic: String,
    /// Counted from 0.
    pub partition: u32,
    /// None: the producer is not idempotent.
    pub sequenced: Option<Sequenced>,
    /// The records.
    pub load: Load,
}
record!(Produce {
    topic,
    partition,
    sequenced,
    load
});

/// The place of a batch among those of an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sequenced {
    /// The producer's id.
    pub producer: u64,
    /// Sequences begin at 0 in each epoch.
    pub epoch: u16,
    /// The sequence of the first record.
    pub first: u32,
}
record!(Sequenced { producer, epoch, first });

/// Records, in the form that their topic needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Load {
    /// Kept as the producer has packed them.
    Batch {
        /// How many records.
        count: u32,
        /// A record batch that was checked.
        bytes: Bytes,
    },
    /// Looked into: commands, and records of a compacted topic.
    Records {
        /// In order.
        records: Vec<Record>,
    },
}
variants!(Load {
    1 Batch { count, bytes },
    2 Records { records },
});

/// One record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// Its timestamp.
    pub time: TimeMs,
    /// Its key.
    pub key: Option<Bytes>,
    /// None: a tombstone.
    pub value: Option<Bytes>,
    /// In order; a name may come twice.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}
record!(Record {
    time,
    key,
    value,
    headers
});

/// What can happen to a group. Heartbeats are no entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupStep {
    /// A member joins, or joins again.
    Join {
        /// Its id.
        id: String,
        /// Whether the coordinator has just given it that id.
        is_new: bool,
        /// `consumer`, or `connect`, or whatever all members say.
        protocol_type: String,
        /// What it says of itself.
        member: Member,
    },
    /// The group's leader says who gets what.
    Assign {
        /// The leader.
        by: Identity,
        /// By member.
        assignments: BTreeMap<String, Bytes>,
    },
    /// A member leaves.
    Leave {
        /// Its id; empty: whichever has the instance id.
        id: String,
        /// The instance id of a static member.
        instance: Option<String>,
    },
    /// The coordinator has not heard from these members in time.
    Evict {
        /// Their ids.
        members: Vec<String>,
    },
    /// The coordinator waits no longer for members to join.
    Settle {
        /// The generation that ends.
        generation: u32,
    },
    /// Offsets are committed.
    Commit {
        /// None: somebody outside the group, which must be empty.
        by: Option<Identity>,
        /// The offsets.
        offsets: Vec<Committed>,
    },
    /// The group is deleted, with its offsets.
    Delete,
}
variants!(GroupStep {
    1 Join { id, is_new, protocol_type, member },
    2 Assign { by, assignments },
    3 Leave { id, instance },
    4 Evict { members },
    5 Settle { generation },
    6 Commit { by, offsets },
    7 Delete {},
});

/// Where a group stands in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The topic's name.
    pub topic: String,
    /// Counted from 0.
    pub partition: u32,
    /// None: the offset is deleted.
    pub offset: Option<Offset>,
    /// The client's own.
    pub metadata: String,
}
record!(Committed {
    topic,
    partition,
    offset,
    metadata
});
