//! Idempotent producers. Unlike the sequence numbers of a session, those of a producer must be contiguous, so an
//! out-of-order batch is rejected.

use super::cleaning::Expiry;
use super::promotion;
use super::rows::{Kind, Page, read, scan};
use super::{
    ApplyContext, Code, KafkaError, OperationError, PartitionProducer, ProducerEpoch, Sequenced, Source, name_of,
};
use crate::log::codec::Codec;
use crate::migration::model::precopy::Loss;
use crate::{Caller, Catalog, Feature, Index, Offset, StateError, StateRead, TimeMs, limits, record};

/// Sequence numbers are 31 bits wide, and wrap around to 0.
const SEQUENCE_MASK: u32 = i32::MAX as u32;
/// The base offset of a batch whose replies are not contiguous. It is -1 in the protocol.
const UNKNOWN_OFFSET: Offset = Offset(u64::MAX);

struct Producer {
    principal: String,
    /// The log time of the producer's last write.
    used: TimeMs,
    /// Whether the producer's whole history is known. A producer that has expired may resume at any sequence number.
    has_full_history: bool,
}
record!(Producer {
    principal,
    used,
    has_full_history
});

/// An appended batch. The most recent batches of each producer and partition are retained to detect retries. Invariant:
/// they all have the same epoch.
pub(super) struct Appended {
    epoch: u16,
    first: u32,
    count: u32,
    base: Offset,
    /// The index of the entry that created the batch's topic.
    topic: Index,
}
record!(Appended {
    epoch,
    first,
    count,
    base,
    topic
});

impl Sequenced {
    /// Returns the position of the record that follows the first `count` records of the batch.
    pub(super) fn after(self, count: u32) -> Sequenced {
        let first = self.first.wrapping_add(count) & SEQUENCE_MASK;
        Sequenced { first, ..self }
    }
}

impl Appended {
    /// Returns whether this is the part of `batch` that has run before the rest was deferred.
    fn is_start_of(&self, batch: &Appended) -> bool {
        (self.topic, self.epoch, self.first) == (batch.topic, batch.epoch, batch.first)
            && (1..batch.count).contains(&self.count)
    }

    /// Records that further commands have run, whose replies begin at `next`. Returns the batch's offset.
    fn extend(&mut self, next: Offset, count: u32) -> Offset {
        if next.0.checked_sub(self.count.into()) != Some(self.base.0) {
            self.base = UNKNOWN_OFFSET;
        }
        self.count = count;
        self.base
    }

    /// Checks that this batch continues the sequence of its producer's `last` one.
    fn require_after(&self, last: Option<&Appended>, has_full_history: bool) -> Result<(), KafkaError> {
        let Appended { epoch, first, .. } = *self;
        let expected = match last {
            Some(last) if epoch < last.epoch => return Err(Code::INVALID_PRODUCER_EPOCH.into()),
            Some(last) if last.topic != self.topic && first == 0 => 0,
            Some(last) if epoch == last.epoch => last.first.wrapping_add(last.count) & SEQUENCE_MASK,
            None if !has_full_history => first,
            Some(_) | None => 0,
        };
        if first != expected {
            let reason = format!("the batch starts at sequence {first}, but sequence {expected} was expected");
            return Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER.with_reason(reason));
        }
        Ok(())
    }
}

impl ApplyContext<'_, '_> {
    pub(super) fn new_producer(&mut self, position: usize, caller: Option<&Caller>) -> Result<u64, OperationError> {
        let permission = self.machine.catalog.producer_id_permission(caller);
        self.require(caller, &permission, Code::CLUSTER_AUTHORIZATION_FAILED)?;
        let id = self.producer_id(position);
        self.record_use(id, caller, true)?;
        self.expire_in(limits::PRODUCER_IDLE_MS_MAX, &Expiry::Producer { id })?;
        Ok(id)
    }

    /// Returns an unused id that is short enough for a transactional producer.
    pub(super) fn new_transactional_producer(&self, position: usize) -> Result<ProducerEpoch, StateError> {
        let mut id = self.producer_id(position) & ProducerEpoch::ID_MASK;
        let key = |id: u64| Kind::Producer.key(&[&id.to_be_bytes()]);
        while self.get::<Producer>(&key(id))?.is_some() || self.active_copy(&key(id))?.is_some() {
            id = (id + 1) & ProducerEpoch::ID_MASK;
        }
        Ok(ProducerEpoch { id, epoch: 0 })
    }

    /// Assigns a transactional producer's id to a principal. Its new epoch starts at sequence number 0.
    pub(super) fn register_producer(&mut self, id: u64, principal: &str) -> Result<(), StateError> {
        let key = Kind::Producer.key(&[&id.to_be_bytes()]);
        self.adopt_copy(&key)?;
        if self.get::<Producer>(&key)?.is_none() {
            self.expire_in(limits::PRODUCER_IDLE_MS_MAX, &Expiry::Producer { id })?;
        }
        let producer = Producer {
            principal: principal.to_owned(),
            used: self.time_of_use(),
            has_full_history: true,
        };
        self.put(&key, &producer)
    }

    fn producer_id(&self, position: usize) -> u64 {
        let number = self
            .index
            .0
            .wrapping_mul(limits::ENTRY_COMMANDS_MAX as u64)
            .wrapping_add(position as u64);
        // The seed makes these producer ids differ from those of other clusters, and from those that were issued by
        // entries lost in a recovery.
        (number ^ self.machine.catalog.id_seed()) & (i64::MAX as u64)
    }

    fn time_of_use(&self) -> TimeMs {
        self.machine.catalog.time_of_use(self.machine.time())
    }

    fn record_use(&mut self, id: u64, caller: Option<&Caller>, is_whole: bool) -> Result<(), StateError> {
        let (principal, used) = (name_of(caller).to_owned(), self.time_of_use());
        self.put(
            &Kind::Producer.key(&[&id.to_be_bytes()]),
            &Producer {
                principal,
                used,
                has_full_history: is_whole,
            },
        )
    }

    /// Appends a batch at most once, and returns its base offset. For a retry, returns the original offset without
    /// calling `append`. If the first commands of the batch have run before, `append` receives their number.
    pub(super) fn append_once(
        &mut self,
        caller: Option<&Caller>,
        topic: &str,
        partition: u32,
        sequenced: Sequenced,
        count: u32,
        append: impl FnOnce(&mut Self, u32) -> Result<Offset, OperationError>,
    ) -> Result<Offset, OperationError> {
        let Sequenced {
            producer: id,
            epoch,
            first,
        } = sequenced;
        let key = Kind::Producer.key(&[&id.to_be_bytes()]);
        self.adopt_copy(&key)?;
        let known: Option<Producer> = self.get(&key)?;
        if known.as_ref().is_some_and(|known| known.principal != name_of(caller)) {
            return Err(Code::INVALID_PRODUCER_ID_MAPPING
                .with_reason("the producer id belongs to another principal")
                .into());
        }
        let is_whole = known.as_ref().is_some_and(|known| known.has_full_history);
        // The key uses the topic's name rather than its id. When a topic is recreated, some producers continue their
        // sequence and others restart at 0.
        let key = Kind::Batches.key(&[&id.to_be_bytes(), &partition.to_be_bytes(), topic.as_bytes()]);
        self.adopt_copy(&key)?;
        let mut batches: Vec<Appended> = self.get(&key)?.unwrap_or_default();
        let can_continue = matches!(self.machine.catalog.source(topic), Some(Source::Commands { .. }))
            && self.machine.catalog.has(Feature::FuelBudgets);
        let topic = self
            .machine
            .catalog
            .topics
            .get(topic)
            .map_or(Index(0), |topic| topic.id);
        if let Some(retried) = batches
            .iter()
            .find(|batch| (batch.topic, batch.epoch, batch.first, batch.count) == (topic, epoch, first, count))
        {
            return Ok(retried.base);
        }
        let mut appended = Appended {
            epoch,
            first,
            count,
            base: Offset(0),
            topic,
        };
        if let Some(started) = batches
            .last_mut()
            .filter(|last| can_continue && last.is_start_of(&appended))
        {
            let next = append(self, started.count)?;
            let base = started.extend(next, count - self.commands_left);
            self.put(&key, &batches)?;
            return Ok(base);
        }
        self.require_sequence(id, known.as_ref(), batches.last(), &appended, can_continue)?;
        let base = append(self, 0)?;
        (appended.base, appended.count) = (base, count - self.commands_left);
        self.remember_batch(&key, batches, appended)?;
        match known {
            Some(known) if known.used == self.time_of_use() => return Ok(base),
            Some(_) => {}
            None => drop(self.expire_in(limits::PRODUCER_IDLE_MS_MAX, &Expiry::Producer { id })?),
        }
        self.record_use(id, caller, is_whole)?;
        Ok(base)
    }

    /// Checks that a batch continues its producer's sequence. After a promotion, it must start a new epoch.
    ///
    /// Commands are exempt unless there is a gap, because a retried command repeats its calls' keys only in the same epoch.
    fn require_sequence(
        &self,
        id: u64,
        known: Option<&Producer>,
        last: Option<&Appended>,
        batch: &Appended,
        has_commands: bool,
    ) -> Result<(), KafkaError> {
        let catalog = &self.machine.catalog;
        let is_old_id = || catalog.issued_before_promotion(id, i64::MAX as u64).is_some();
        // A batch that was accepted in another partition does not lift the fence of the producer's first epoch.
        let precedes_promotion = match known {
            Some(known) => catalog.was_promoted_since(known.used) || (batch.epoch == 0 && !has_commands && is_old_id()),
            None => is_old_id(),
        };
        let starts_epoch = batch.first == 0 && batch.epoch > last.map_or(0, |last| last.epoch);
        let checked = batch.require_after(last, known.is_some_and(|known| known.has_full_history));
        let has_no_gap = checked.is_ok() && (last.is_some() || batch.first == 0);
        let may_continue = starts_epoch || (has_commands && has_no_gap);
        if precedes_promotion && !may_continue {
            return Err(promotion::fenced());
        }
        checked
    }

    fn remember_batch(&mut self, key: &[u8], mut batches: Vec<Appended>, new: Appended) -> Result<(), StateError> {
        if batches.is_empty() {
            self.index_producer(&key[1..])?;
        }
        debug_assert!(
            !self.is_unindexed(&key[1..]),
            "every producer of a partition is indexed"
        );
        batches.retain(|batch| batch.epoch == new.epoch);
        batches.push(new);
        batches.drain(..batches.len().saturating_sub(limits::PRODUCER_BATCHES_RETAINED));
        self.put(key, &batches)
    }

    /// Stores a producer of the cluster that hands over.
    pub(super) fn adopt_producer(&mut self, id: &[u8], value: &[u8]) -> Result<(), StateError> {
        let (Ok(id), Ok(producer)) = (id.try_into().map(u64::from_be_bytes), Producer::from_bytes(value)) else {
            return Ok(());
        };
        let key = Kind::Producer.key(&[&id.to_be_bytes()]);
        if self.get::<Producer>(&key)?.is_none() {
            let left = self.left_ms(producer.used, limits::PRODUCER_IDLE_MS_MAX);
            self.expire_in(left, &Expiry::Producer { id })?;
        }
        self.put(&key, &producer)
    }

    /// Stores the latest batches of such a producer. `copy_of` returns a topic's local id, and its id in the source.
    pub(super) fn adopt_batches(
        &mut self,
        key: &[u8],
        value: &[u8],
        copy_of: impl Fn(&str) -> Option<(Index, Index)>,
        loss: &Loss,
    ) -> Result<(), StateError> {
        /// The position of the topic's name, after the kind, the producer's id and the partition.
        const NAME_AT: usize = 1 + size_of::<u64>() + size_of::<u32>();
        let name = key.get(NAME_AT..).and_then(|name| std::str::from_utf8(name).ok());
        let (Some(name), Ok(mut batches)) = (name, Vec::<Appended>::from_bytes(value)) else {
            return Ok(());
        };
        let copy = copy_of(name);
        let is_plain = |batch: &Appended| batch.topic != Index(0);
        // This cluster's topic of that name is unrelated to the source's, and has its own sequence.
        if copy.is_none() && batches.iter().any(is_plain) && self.get::<Vec<Appended>>(key)?.is_some() {
            return Ok(());
        }
        for batch in batches.iter_mut().filter(|batch| is_plain(batch)) {
            // A batch of any other topic is treated like one of a deleted topic.
            let copy = copy.filter(|(_, source_id)| *source_id == batch.topic);
            batch.topic = copy.map_or(Index(u64::MAX), |(id, _)| id);
        }
        let partition = key[..NAME_AT].last_chunk().map(|it| u32::from_be_bytes(*it) as usize);
        let end = partition.and_then(|it| loss.ends.get(name)?.get(it));
        // The retry of a lost batch must not be acknowledged as a duplicate. An empty batch preserves the next sequence number.
        if let Some(((id, _), end)) = copy.zip(end) {
            let is_lost = |it: &Appended| it.topic == id && it.base.0.saturating_add(it.count.into()) > end.0;
            if let Some(position) = batches.iter().position(is_lost) {
                batches.truncate(position + 1);
                batches[position].count = 0;
            }
        } else if let Some(Source::Commands { application }) = self.machine.catalog.source(name)
            && loss.applications.contains(application)
            && let Some(last) = batches.pop()
        {
            // It is unknown which commands have taken effect, so every retry fails.
            let first = last.first.wrapping_add(last.count) & SEQUENCE_MASK;
            batches = vec![Appended {
                first,
                count: 0,
                ..last
            }];
        }
        self.index_producer(&key[1..])?;
        self.put(key, &batches)
    }

    pub(super) fn expire_producer(&mut self, id: u64) -> Result<(), StateError> {
        let key = Kind::Producer.key(&[&id.to_be_bytes()]);
        let producer: Option<Producer> = self.get(&key)?;
        let used = producer.map(|producer| producer.used).unwrap_or_default();
        if let left @ 1.. = self.left_ms(used, limits::PRODUCER_IDLE_MS_MAX) {
            return self.expire_in(left, &Expiry::Producer { id }).map(drop);
        }
        let prefix = Kind::Batches.key(&[&id.to_be_bytes()]);
        for (rest, _) in scan::<Vec<Appended>>(&*self.world.txn, &prefix, &[], Page::ALL)? {
            let key = [&prefix, &rest[..]].concat();
            self.unindex_producer(&key[1..])?;
            self.delete(&key)?;
        }
        self.delete(&key)
    }
}

/// Returns a producer's state in a partition, unless it has written only to an earlier topic of that name.
pub(super) fn describe(
    catalog: &Catalog,
    rows: &dyn StateRead,
    id: u64,
    (topic, partition): &(String, u32),
) -> Result<Option<PartitionProducer>, StateError> {
    let key = Kind::Batches.key(&[&id.to_be_bytes(), &partition.to_be_bytes(), topic.as_bytes()]);
    let last = read::<Vec<Appended>>(rows, &key)?.unwrap_or_default().pop();
    let producer = read::<Producer>(rows, &Kind::Producer.key(&[&id.to_be_bytes()]))?;
    let current = catalog.topics.get(topic).map_or(Index(0), |topic| topic.id);
    Ok(last.filter(|last| last.topic == current).map(|last| PartitionProducer {
        topic: topic.clone(),
        partition: *partition,
        producer: ProducerEpoch { id, epoch: last.epoch },
        last_sequence: last.first.wrapping_add(last.count).wrapping_sub(1) & SEQUENCE_MASK,
        used: producer.map(|producer| producer.used).unwrap_or_default(),
    }))
}
