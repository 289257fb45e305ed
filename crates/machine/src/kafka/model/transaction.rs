//! The stored state of transactions, and the operations on it.

use std::collections::{BTreeMap, BTreeSet};

use super::group::Identity;
use super::operation::{Committed, Produce};
use crate::{Offset, TimeMs, numbered, record, variants};

/// One instance of a transactional producer. A higher epoch fences the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerEpoch {
    pub id: u64,
    pub epoch: u16,
}
record!(ProducerEpoch { id, epoch });

impl ProducerEpoch {
    /// The bits of a transactional producer's id. The id and the epoch fit in the number of an
    /// [`OperationResult`](crate::kafka::OperationResult).
    pub(crate) const ID_MASK: u64 = (1 << 48) - 1;
    /// The highest epoch that a producer receives, as in Kafka. After that, it receives a new id.
    pub(crate) const EPOCH_MAX: u16 = i16::MAX as u16 - 1;

    pub(crate) fn to_result(self) -> u64 {
        self.id << 16 | u64::from(self.epoch)
    }

    /// Returns the producer in the result of a [`TransactionStep::Init`] or a [`TransactionStep::End`].
    #[must_use]
    pub fn from_result(number: u64) -> ProducerEpoch {
        ProducerEpoch {
            id: number >> 16,
            epoch: number as u16,
        }
    }
}

/// The state of a transactional id, and of its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The principal that initialized the current producer.
    pub principal: String,
    pub producer: ProducerEpoch,
    /// The same client's earlier epoch, with which it may repeat the request that raised the epoch.
    pub(crate) previous: Option<ProducerEpoch>,
    /// The seed of the history in which the producer was initialized, or `None` if the producer is
    /// known to be [outdated](Transaction::is_outdated).
    pub(crate) history: Option<u64>,
    pub timeout_ms: u32,
    pub status: TransactionStatus,
    /// The log time at which `status` was entered.
    pub since: TimeMs,
    /// The partitions of the latest transaction, by topic. They are retained after it ends.
    pub partitions: BTreeMap<String, BTreeSet<u32>>,
    /// The offsets that take effect at the commit, by group.
    pub offsets: BTreeMap<String, Vec<StagedOffset>>,
}
record!(Transaction {
    principal,
    producer,
    previous,
    history,
    timeout_ms,
    status,
    since,
    partitions,
    offsets
});

/// An offset that takes effect when its transaction commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedOffset {
    pub committed: Committed,
    /// The position among the group's staged offsets in all open transactions. An offset never replaces a later one.
    pub(crate) order: u64,
}
record!(StagedOffset { committed, order });

/// The status of the latest transaction of a transactional id. There is no prepared state, because one entry ends the
/// transaction in all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionStatus {
    /// The current producer has not begun a transaction.
    Empty,
    Open,
    Committed,
    Aborted,
}
numbered!(TransactionStatus { Empty = 1, Open = 2, Committed = 3, Aborted = 4 });

/// An operation of a transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionStep {
    /// Fences all earlier producers of the transactional id, and aborts their open transaction.
    Init {
        timeout_ms: u32,
        /// The producer, if it only requests a new epoch for itself.
        current: Option<ProducerEpoch>,
    },
    /// Adds partitions, and begins a transaction if none is open.
    AddPartitions {
        by: ProducerEpoch,
        partitions: BTreeMap<String, BTreeSet<u32>>,
    },
    /// Adds a group, and begins a transaction if none is open.
    AddGroup { by: ProducerEpoch, group: String },
    /// Appends a batch, and returns the offset of its first record.
    Produce {
        produce: Produce,
        /// Whether the step also adds the partition, as in version 2 of Kafka's transaction protocol.
        adds: bool,
    },
    /// Records offsets, which take effect at the commit.
    CommitOffsets {
        by: ProducerEpoch,
        group: String,
        /// The consumer that has read up to these offsets. If it is given, it must belong to the current generation.
        member: Option<Identity>,
        offsets: Vec<Committed>,
        /// Whether the step also adds the group.
        adds: bool,
    },
    /// Commits or aborts the transaction.
    End {
        by: ProducerEpoch,
        commits: bool,
        /// Whether the producer receives a new epoch, which fences the delayed requests of this transaction.
        raises_epoch: bool,
    },
}
variants!(TransactionStep {
    1 Init { timeout_ms, current },
    2 AddPartitions { by, partitions },
    3 AddGroup { by, group },
    4 Produce { produce, adds },
    5 CommitOffsets { by, group, member, offsets, adds },
    6 End { by, commits, raises_epoch },
});

/// The part that a batch, or a record of a compacted partition, plays in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionRole {
    None,
    Data { producer: u64 },
    Marker { producer: u64, is_commit: bool },
}
variants!(TransactionRole {
    1 None {},
    2 Data { producer },
    3 Marker { producer, is_commit },
});

/// The transactions in one partition. They follow from the partition's own records and markers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionTransactions {
    /// The first offset of each open transaction, by producer id.
    pub(crate) open: BTreeMap<u64, Offset>,
    /// The marker of the last transaction that is listed as [`Aborted`].
    pub(crate) last_abort: Option<Offset>,
}
record!(PartitionTransactions { open, last_abort });

impl PartitionTransactions {
    pub(crate) fn first_open(&self) -> Option<Offset> {
        self.open.values().min().copied()
    }
}

/// An aborted transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    pub producer: u64,
    /// The offset of the transaction's first record.
    pub first: Offset,
    /// The offset of its marker.
    pub marker: Offset,
    /// The last stable offset after the marker. No transaction that is aborted later has a record before it.
    pub(crate) stable: Offset,
}
record!(Aborted {
    producer,
    first,
    marker,
    stable
});

impl Aborted {
    /// Returns whether the transactional record of `producer` at `offset` belongs to this transaction.
    #[must_use]
    pub fn contains(&self, producer: u64, offset: Offset) -> bool {
        self.producer == producer && (self.first..self.marker).contains(&offset)
    }
}

/// The state of an idempotent producer in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionProducer {
    pub topic: String,
    pub partition: u32,
    pub producer: ProducerEpoch,
    pub last_sequence: u32,
    /// The log time of the producer's last write to any partition.
    pub used: TimeMs,
}

/// Some producers, and the cursor of the next page.
pub type ProducerPage = (Vec<PartitionProducer>, Option<Vec<u8>>);

/// A request for a [`ProducerPage`].
#[derive(Debug, Clone)]
pub struct ProducerQuery {
    /// The topic and the number of each partition.
    pub partitions: std::sync::Arc<std::collections::BTreeSet<(String, u32)>>,
    /// Empty for the first page.
    pub cursor: Vec<u8>,
}
