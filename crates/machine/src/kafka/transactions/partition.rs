//! The open and aborted transactions of each partition.

use std::ops::Range;
use std::sync::Arc;

use record_batch::{Header, Marker};

use crate::kafka::cleaning::Expiry;
use crate::kafka::model::transaction::{Aborted, PartitionTransactions, ProducerEpoch, TransactionRole};
use crate::kafka::rows::{Kind, Page, scan};
use crate::kafka::{ApplyContext, State, Topic};
use crate::state::system::{KAFKA_TABLE, decode};
use crate::{Offset, StateError, StateRead};

impl State {
    /// Returns the last stable offset of the partition that has the given start and end offsets. Every transaction with
    /// a record before it has ended. This state must be at least as recent as `extent`.
    #[must_use]
    pub fn stable_end(&self, stream: &str, extent: &Range<Offset>) -> Offset {
        let first_open = self.first_open(stream);
        first_open.map_or(extent.end, |first| first.min(extent.end).max(extent.start))
    }

    /// Returns whether a record at or after `from` may belong to an aborted transaction.
    #[must_use]
    pub fn has_aborts_from(&self, stream: &str, from: Offset) -> bool {
        let partition = self.partition_transactions.get(stream);
        partition.is_some_and(|partition| partition.last_abort >= Some(from))
    }

    pub(in crate::kafka) fn first_open(&self, stream: &str) -> Option<Offset> {
        self.partition_transactions.get(stream)?.first_open()
    }

    pub(in crate::kafka) fn is_open(&self, stream: &str, producer: u64) -> bool {
        self.transaction_start(stream, producer).is_some()
    }

    /// Returns the first offset of a producer's open transaction in a partition.
    #[must_use]
    pub fn transaction_start(&self, stream: &str, producer: u64) -> Option<Offset> {
        self.partition_transactions.get(stream)?.open.get(&producer).copied()
    }
}

impl TransactionRole {
    /// Returns the role of a stored batch.
    pub(in crate::kafka) fn of_batch(batch: &[u8]) -> TransactionRole {
        let header = Header::parse(batch).ok();
        let Some(header) = header.filter(|header| header.attributes & Header::TRANSACTIONAL != 0) else {
            return TransactionRole::None;
        };
        let producer = header.producer_id as u64;
        match Marker::parse(batch) {
            Some(Marker { is_commit, .. }) => TransactionRole::Marker { producer, is_commit },
            None => TransactionRole::Data { producer },
        }
    }
}

fn aborted_prefix(stream: &str) -> Vec<u8> {
    Kind::Aborted.key(&[stream.as_bytes(), &[0]])
}

/// Returns the aborted transactions that overlap `offsets`, in the order of their markers.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn aborted(rows: &dyn StateRead, stream: &str, offsets: Range<Offset>) -> Result<Vec<Aborted>, StateError> {
    let (prefix, mut found) = (aborted_prefix(stream), Vec::new());
    let from = [&prefix[..], &offsets.start.0.to_be_bytes()].concat();
    rows.scan(KAFKA_TABLE, &from, None, false, &mut |key, row| {
        if !key.starts_with(&prefix) {
            return false;
        }
        let aborted = decode::<Aborted>(key, &row.document);
        let continues = aborted.as_ref().is_ok_and(|aborted| aborted.stable < offsets.end);
        if aborted.as_ref().map_or(true, |aborted| aborted.first < offsets.end) {
            found.push(aborted);
        }
        continues
    })?;
    found.into_iter().collect()
}

impl ApplyContext<'_, '_> {
    /// Updates a partition's transactions for the batch or record that is appended at `offset`.
    pub(in crate::kafka) fn track(
        &mut self,
        stream: &str,
        offset: Offset,
        role: TransactionRole,
    ) -> Result<(), StateError> {
        let state = &self.machine.kafka;
        match role {
            TransactionRole::Data { producer } if !state.is_open(stream, producer) => {
                let mut partition = self.transactions_in(stream);
                partition.open.insert(producer, offset);
                self.save_partition(stream, partition)
            }
            TransactionRole::Marker { producer, is_commit } if state.is_open(stream, producer) => {
                let mut partition = self.transactions_in(stream);
                if let Some(first) = partition.open.remove(&producer).filter(|_| !is_commit) {
                    let aborted = Aborted {
                        producer,
                        first,
                        marker: offset,
                        stable: partition.first_open().unwrap_or(Offset(offset.0 + 1)),
                    };
                    self.put(
                        &[&aborted_prefix(stream)[..], &offset.0.to_be_bytes()].concat(),
                        &aborted,
                    )?;
                    if partition.last_abort.replace(offset).is_none() {
                        self.recheck_aborted(stream, Offset(0), Expiry::RECHECK_MS)?;
                    }
                }
                self.save_partition(stream, partition)
            }
            TransactionRole::None | TransactionRole::Data { .. } | TransactionRole::Marker { .. } => Ok(()),
        }
    }

    /// Ends the producer's transaction in a partition, if it has written to that partition.
    pub(super) fn append_marker(
        &mut self,
        topic: &Topic,
        stream: &str,
        producer: ProducerEpoch,
        is_commit: bool,
    ) -> Result<(), StateError> {
        if !self.machine.kafka.is_open(stream, producer.id) {
            return Ok(());
        }
        self.machine.mark_topic_modified(&topic.name);
        let role = TransactionRole::Marker {
            producer: producer.id,
            is_commit,
        };
        if topic.is_compacted() {
            return self.append_marker_row(topic, stream, role);
        }
        let marker = Marker {
            producer_id: producer.id as i64,
            producer_epoch: producer.epoch as i16,
            is_commit,
        };
        let batch = marker.to_batch(0, self.machine.time().0 as i64);
        let offset = self.append_batch(stream, 1, batch.into(), role)?;
        self.record_append_time(topic, stream, offset)
    }

    /// Drops a partition's open transactions without markers, because their records no longer exist.
    pub(in crate::kafka) fn forget_open(&mut self, stream: &str) -> Result<(), StateError> {
        let mut partition = self.transactions_in(stream);
        if std::mem::take(&mut partition.open).is_empty() {
            return Ok(());
        }
        self.save_partition(stream, partition)
    }

    /// Deletes a batch of the aborted transactions whose markers are before `before`, and schedules the next check.
    ///
    /// `before` is from the previous check. A reader looks up the aborted transactions after it has read the records, so
    /// they must outlive the records.
    pub(in crate::kafka) fn expire_aborted(&mut self, stream: &str, before: Offset) -> Result<(), StateError> {
        let prefix = aborted_prefix(stream);
        let page = scan::<Aborted>(&*self.world.txn, &prefix, &[], Page::STEP)?;
        let outdated = page.partition_point(|(_, aborted)| aborted.marker < before);
        for (rest, _) in &page[..outdated] {
            self.delete(&[&prefix[..], rest].concat())?;
        }
        if outdated < page.len() {
            return self.recheck_aborted(stream, self.first_needed_abort(stream), Expiry::RECHECK_MS);
        }
        if !page.is_empty() {
            return self.recheck_aborted(stream, before, 0);
        }
        let mut partition = self.transactions_in(stream);
        partition.last_abort = None;
        self.save_partition(stream, partition)
    }

    /// Returns the offset before which a partition has no aborted records.
    fn first_needed_abort(&self, stream: &str) -> Offset {
        match self.machine.kafka.extents.get(stream) {
            _ if self.machine.catalog.partition_of(stream).is_none() => Offset(u64::MAX),
            Some(extent) => extent.dirty.map_or(extent.end, |(offset, _)| offset),
            None => self.machine.stream_starts().get(stream).copied().unwrap_or_default(),
        }
    }

    fn recheck_aborted(&mut self, stream: &str, before: Offset, ms: u64) -> Result<(), StateError> {
        let stream = stream.to_owned();
        self.expire_in(ms, &Expiry::Aborted { stream, before }).map(drop)
    }

    fn transactions_in(&self, stream: &str) -> PartitionTransactions {
        let known = self.machine.kafka.partition_transactions.get(stream);
        known.map(|known| (**known).clone()).unwrap_or_default()
    }

    fn save_partition(&mut self, stream: &str, partition: PartitionTransactions) -> Result<(), StateError> {
        let key = Kind::PartitionTransactions.key(&[stream.as_bytes()]);
        self.machine.changed_partitions.insert(stream.to_owned());
        if partition == PartitionTransactions::default() {
            self.machine.kafka.partition_transactions.remove(stream);
            return self.delete(&key);
        }
        self.put(&key, &partition)?;
        self.machine
            .kafka
            .partition_transactions
            .insert(stream.into(), Arc::new(partition));
        Ok(())
    }
}
