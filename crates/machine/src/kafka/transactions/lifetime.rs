//! The storage of transactional ids, their timeouts and expiry, and their transfer in a takeover.

use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::cleaning::Expiry;
use crate::kafka::copied_producers::COPY;
use crate::kafka::model::transaction::{ProducerEpoch, Transaction, TransactionStatus};
use crate::kafka::rows::{Kind, Page, scan, scan_in};
use crate::kafka::{ApplyContext, State, Topic};
use crate::log::codec::Codec;
use crate::state::system::PRECOPY_TABLE;
use crate::{Catalog, Index, Machine, StateError, StateRead, TimeMs, World, limits};

/// The maximum number of transactions that one entry aborts.
const ABORTS_MAX: usize = 100;

/// Returns at most `count` transactional ids from `from` on, in order, with their state.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn transactions(
    catalog: &Catalog,
    rows: &dyn StateRead,
    from: &str,
    count: usize,
) -> Result<Vec<(String, Transaction)>, StateError> {
    let (kind, from, has_copies) = (
        Kind::Transaction as u8,
        from.as_bytes(),
        catalog.active_producers().is_some(),
    );
    // A limit on bytes could end one of two merged scans early.
    let page = Page {
        rows: count,
        ..if has_copies { Page::ALL } else { Page::STEP }
    };
    let mut found = BTreeMap::from_iter(scan(rows, &[kind], from, page)?);
    if has_copies {
        found.extend(scan_in(PRECOPY_TABLE, rows, &[COPY, kind], from, page)?);
    }
    let found = found.into_iter().take(count);
    let named = found.map(|(id, state)| (String::from_utf8_lossy(&id).into_owned(), state));
    Ok(named.collect())
}

impl Transaction {
    /// Returns whether the producer may have made requests that this cluster has lost in a restore, a recovery or a
    /// reopening. Such a producer is fenced, because it could commit a part of a transaction, or one that it has aborted.
    pub(crate) fn is_outdated(&self, catalog: &Catalog) -> bool {
        self.history != Some(catalog.id_seed())
    }

    /// Returns whether an open transaction can only be aborted at log time `now`.
    pub(crate) fn is_expired(&self, catalog: &Catalog, now: TimeMs) -> bool {
        self.since.0.saturating_add(self.timeout_ms.into()) <= now.0 || self.is_outdated(catalog)
    }
}

impl State {
    /// Returns whether the leader has to abort a transaction.
    pub(in crate::kafka) fn has_abort_due(&self, catalog: &Catalog, now: TimeMs) -> bool {
        let has_expired = self
            .open_transactions
            .values()
            .any(|open| open.is_expired(catalog, now));
        catalog.serves() && (has_expired || !self.orphans(catalog).is_empty())
    }

    /// Returns transactions that are open in a partition but have no transactional id here, so that no producer can end
    /// them. They remain in a copied topic when its migration ends without a takeover. A later migration can still
    /// bring their outcome, unless a client has changed the copy.
    fn orphans<'c>(&self, catalog: &'c Catalog) -> Vec<(&'c Topic, String, u64)> {
        if catalog.topic_copies.topics.is_empty() {
            return Vec::new();
        }
        let known: BTreeSet<u64> = self.open_transactions.values().map(|open| open.producer.id).collect();
        let orphans = self
            .open_in_partitions()
            .filter(|(_, producer)| !known.contains(producer));
        let found = orphans.filter_map(|(stream, producer)| {
            let (topic, _) = catalog.partition_of(stream)?;
            let is_changed = catalog.topic_copies.topics.get(&topic.name)?.is_modified;
            (is_changed && !catalog.is_topic_frozen(&topic.name)).then(|| (topic, stream.to_owned(), producer))
        });
        found.take(ABORTS_MAX).collect()
    }

    fn open_in_partitions(&self) -> impl Iterator<Item = (&str, u64)> {
        let partitions = self.partition_transactions.iter();
        partitions.flat_map(|(stream, partition)| partition.open.keys().map(|producer| (&**stream, *producer)))
    }
}

impl Machine {
    /// Marks every transactional producer as [outdated](Transaction::is_outdated), and gives up on the outcome of the
    /// transactions in the copied topics whose source `is_lost`.
    pub(crate) fn fence_transactions(
        &mut self,
        index: Index,
        is_lost: impl Fn(&str) -> bool,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let open = self.kafka.open_in_partitions();
        let topics = open.filter_map(|(stream, _)| Some(self.catalog.partition_of(stream)?.0.name.clone()));
        for name in topics.filter(|name| is_lost(name)).collect::<BTreeSet<_>>() {
            self.mark_topic_modified(&name);
        }
        if let Some(copies) = self.catalog_mut().precopy.as_mut().and_then(|it| it.producers.as_mut()) {
            copies.history = None;
        }
        let all = scan::<Transaction>(&*world.txn, &Kind::Transaction.key(&[]), &[], Page::ALL)?;
        let mut entry = ApplyContext::new(self, index, world);
        for (id, mut transaction) in all {
            if entry.active_copy(&Kind::Transaction.key(&[&id]))?.is_some() {
                continue;
            }
            transaction.history = None;
            entry.save_transaction(&String::from_utf8_lossy(&id), transaction)?;
        }
        debug_assert!(
            self.kafka.open_transactions.values().all(|open| open.history.is_none()),
            "fencing reaches every open transaction"
        );
        Ok(())
    }
}

impl ApplyContext<'_, '_> {
    pub(super) fn transaction(&self, id: &str) -> Result<Option<Transaction>, StateError> {
        let stored = self.get::<Transaction>(&Kind::Transaction.key(&[id.as_bytes()]))?;
        debug_assert_eq!(
            stored.as_ref().filter(|it| it.status == TransactionStatus::Open),
            self.machine.kafka.open_transactions.get(id).map(|open| &**open),
            "the open transactions in memory match their rows"
        );
        Ok(stored)
    }

    pub(super) fn save_transaction(&mut self, id: &str, transaction: Transaction) -> Result<(), StateError> {
        let was_open = self.machine.kafka.open_transactions.contains_key(id);
        if !was_open && self.transaction(id)?.is_none() {
            let expiry = Expiry::Transaction { id: id.to_owned() };
            self.expire_in(limits::TRANSACTIONAL_ID_IDLE_MS_MAX, &expiry)?;
        }
        self.put(&Kind::Transaction.key(&[id.as_bytes()]), &transaction)?;
        // The index of open transactions spares a starting node the scan of all ids.
        let index_key = Kind::OpenTransaction.key(&[id.as_bytes()]);
        if transaction.status == TransactionStatus::Open {
            self.machine.kafka.set_open_transaction(id, Some(transaction));
            return if was_open { Ok(()) } else { self.put(&index_key, &true) };
        }
        if was_open {
            self.machine.kafka.set_open_transaction(id, None);
            self.delete(&index_key)?;
        }
        Ok(())
    }

    /// Aborts a batch of the transactions that have timed out or are outdated, and fences their producers.
    pub(in crate::kafka) fn abort_due(&mut self) -> Result<(), StateError> {
        let (catalog, now) = (self.machine.catalog.clone(), self.machine.time());
        if !catalog.serves() {
            return Ok(());
        }
        let open = self.machine.kafka.open_transactions.clone();
        let expired = open.iter().filter(|(_, open)| open.is_expired(&catalog, now));
        for (position, (id, transaction)) in expired.take(ABORTS_MAX).enumerate() {
            let mut transaction = Transaction::clone(transaction);
            self.complete(&mut transaction, false)?;
            debug_assert_eq!(
                transaction.status,
                TransactionStatus::Aborted,
                "an expired transaction is aborted"
            );
            transaction.previous = Some(transaction.producer);
            transaction.producer = self.next_epoch(transaction.producer, position)?;
            self.register_producer(transaction.producer.id, &transaction.principal)?;
            self.save_transaction(id, transaction)?;
        }
        for (topic, stream, id) in self.machine.kafka.orphans(&catalog) {
            self.append_marker(topic, &stream, ProducerEpoch { id, epoch: 0 }, false)?;
        }
        Ok(())
    }

    pub(in crate::kafka) fn expire_transactional_id(&mut self, id: String) -> Result<(), StateError> {
        let Some(transaction) = self.transaction(&id)? else {
            return Ok(());
        };
        let left = match transaction.status {
            TransactionStatus::Open => Expiry::RECHECK_MS,
            TransactionStatus::Empty | TransactionStatus::Committed | TransactionStatus::Aborted => {
                self.left_ms(transaction.since, limits::TRANSACTIONAL_ID_IDLE_MS_MAX)
            }
        };
        match left {
            0 => self.delete(&Kind::Transaction.key(&[id.as_bytes()])),
            left => self.expire_in(left, &Expiry::Transaction { id }).map(drop),
        }
    }

    /// Stores a transactional id of the cluster that hands over. An open transaction continues here only if all of its
    /// topics are present. Otherwise, it counts as timed out, because a commit would apply only a part of it.
    pub(in crate::kafka) fn adopt_transaction(
        &mut self,
        id: &[u8],
        value: &[u8],
        history: Option<u64>,
        is_present: impl Fn(&str) -> bool,
    ) -> Result<(), StateError> {
        let (Ok(id), Ok(mut transaction)) = (std::str::from_utf8(id), Transaction::from_bytes(value)) else {
            return Ok(());
        };
        if let Some(mut own) = self.transaction(id)? {
            self.complete(&mut own, false)?;
        }
        transaction.history = transaction.history.and(history);
        let staged = transaction.offsets.values().flatten();
        let read = staged.map(|staged| &staged.committed.topic);
        let is_whole = transaction.partitions.keys().chain(read).all(|topic| is_present(topic));
        if transaction.status == TransactionStatus::Open && !is_whole {
            transaction.since = TimeMs(0);
        }
        self.save_transaction(id, transaction)
    }

    /// Drops the transactions that were open when this cluster last served. The other cluster has ended or continued
    /// them in the copied topics. In any other topic, it has aborted them.
    pub(in crate::kafka) fn drop_outdated_transactions(
        &mut self,
        is_copied: impl Fn(&str) -> bool,
    ) -> Result<(), StateError> {
        for (id, transaction) in self.machine.kafka.open_transactions.clone().iter() {
            let mut transaction = Transaction::clone(transaction);
            transaction.partitions.retain(|topic, _| !is_copied(topic));
            self.complete(&mut transaction, false)?;
            self.save_transaction(id, transaction)?;
        }
        debug_assert!(
            self.machine.kafka.open_transactions.is_empty(),
            "no outdated transaction stays open"
        );
        Ok(())
    }
}
