//! The consumer offsets of open transactions.
//!
//! As in Kafka, the offset that was sent last takes precedence, even if an earlier transaction commits after it.

use std::collections::BTreeMap;

use crate::kafka::model::transaction::TransactionStatus;
use crate::kafka::{ApplyContext, Code, Committed, OperationError, StagedOffset, Transaction};
use crate::log::codec::Codec;
use crate::{StateError, limits};

/// The order of an offset that is committed outside a transaction.
const LATEST: u64 = u64::MAX;

fn partition_of(committed: &Committed) -> (&str, u32) {
    (&committed.topic, committed.partition)
}

impl ApplyContext<'_, '_> {
    /// Adds offsets to a transaction, and returns all of its offsets in the group. The caller saves the transaction.
    pub(super) fn stage_offsets(
        &self,
        transaction: &mut Transaction,
        group: &str,
        offsets: Vec<Committed>,
    ) -> Vec<Committed> {
        let earlier = self.machine.kafka.staged_offsets(group);
        let order = earlier.map(|staged| staged.order.saturating_add(1)).max().unwrap_or(0);
        let added = offsets.into_iter().map(|committed| StagedOffset { committed, order });
        let staged = transaction.offsets.entry(group.to_owned()).or_default();
        let keyed = |staged: StagedOffset| ((staged.committed.topic.clone(), staged.committed.partition), staged);
        let merged: BTreeMap<_, _> = staged.drain(..).chain(added).map(keyed).collect();
        staged.extend(merged.into_values());
        staged.iter().map(|staged| staged.committed.clone()).collect()
    }

    pub(super) fn save_with_offsets(&mut self, id: &str, transaction: Transaction) -> Result<u64, OperationError> {
        debug_assert_eq!(
            transaction.status,
            TransactionStatus::Open,
            "only an open transaction stages offsets"
        );
        if transaction.offsets.to_bytes().len() > limits::TRANSACTION_OFFSETS_BYTES_MAX {
            return Err(Code::INVALID_COMMIT_OFFSET_SIZE.into());
        }
        self.save_transaction(id, transaction)?;
        Ok(0)
    }

    /// Applies the offsets of a transaction that commits.
    pub(super) fn apply_staged_offsets(&mut self, group: &str, offsets: Vec<StagedOffset>) -> Result<(), StateError> {
        self.drop_earlier_offsets(group, offsets.iter().map(|staged| (&staged.committed, staged.order)))?;
        self.commit_staged_offsets(group, offsets.into_iter().map(|staged| staged.committed).collect())
    }

    /// Drops the staged offsets that a commit or a deletion outside a transaction supersedes.
    pub(in crate::kafka) fn supersede_staged_offsets(
        &mut self,
        group: &str,
        offsets: &[Committed],
    ) -> Result<(), StateError> {
        self.drop_earlier_offsets(group, offsets.iter().map(|committed| (committed, LATEST)))
    }

    fn drop_earlier_offsets<'c>(
        &mut self,
        group: &str,
        applied: impl Iterator<Item = (&'c Committed, u64)>,
    ) -> Result<(), StateError> {
        if self.machine.kafka.staged_offsets(group).next().is_none() {
            return Ok(());
        }
        let orders: BTreeMap<_, _> = applied.map(|(applied, order)| (partition_of(applied), order)).collect();
        self.drop_staged_offsets(Some(group), |staged| {
            orders.get(&partition_of(&staged.committed)) > Some(&staged.order)
        })
    }

    /// Drops the offsets of open transactions for which `is_dropped` returns true, in one group or in all.
    pub(in crate::kafka) fn drop_staged_offsets(
        &mut self,
        only: Option<&str>,
        is_dropped: impl Fn(&StagedOffset) -> bool,
    ) -> Result<(), StateError> {
        let is_dropped = |group: &str, staged: &StagedOffset| only.is_none_or(|it| it == group) && is_dropped(staged);
        let state = self.machine.kafka.clone();
        let transactions: Vec<_> = match only {
            Some(group) => state.transactions_of(group).collect(),
            None => state.open_transactions.iter().collect(),
        };
        for (id, open) in transactions {
            let mut groups = open.offsets.iter();
            if groups.any(|(group, offsets)| offsets.iter().any(|staged| is_dropped(group, staged))) {
                let mut transaction = Transaction::clone(open);
                for (group, offsets) in &mut transaction.offsets {
                    offsets.retain(|staged| !is_dropped(group, staged));
                }
                self.save_transaction(id, transaction)?;
            }
        }
        Ok(())
    }
}
