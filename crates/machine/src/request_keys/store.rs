//! Adds and deletes records together with their index rows.

use super::model::{
    BY_TIME, Record, SUMMARY_KEY, StoredRecord, Summary, TABLE, held_bytes, holder_key, id_key, load_record, number_in,
    numbers_of, record_key, time_in, time_key,
};
use crate::log::codec::Codec;
use crate::state::digested_rows::replace_row;
use crate::{Machine, Row, StateError, StateTxn};

impl Machine {
    /// Returns the totals of the stored request keys.
    #[must_use]
    pub fn request_keys(&self) -> &Summary {
        &self.request_keys
    }

    fn put_key_row(&mut self, key: &[u8], value: Option<Vec<u8>>, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        replace_row(&mut self.position.digest, txn, TABLE, key, value.map(Row::system))
    }

    pub(super) fn save_key_summary(&mut self, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        self.put_key_row(SUMMARY_KEY, Some(self.request_keys.to_bytes()), txn)
    }

    /// Adds a record's size to its principal's total, or subtracts it.
    fn count_held(
        &mut self,
        record: &Record,
        update: fn(u64, u64) -> u64,
        txn: &mut dyn StateTxn,
    ) -> Result<(), StateError> {
        let Some(holder) = record.holder else {
            return Ok(());
        };
        let bytes = update(held_bytes(txn, holder)?, record.bytes());
        self.put_key_row(&holder_key(holder), (bytes > 0).then(|| bytes.to_bytes()), txn)
    }

    pub(super) fn add_key(&mut self, record: &Record, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let summary = &mut self.request_keys;
        let (number, mut numbers) = (summary.next_number, numbers_of(txn, record.id)?);
        numbers.push(number);
        summary.next_number += 1;
        summary.count += 1;
        summary.owned += u64::from(record.owner.is_some());
        summary.has_rejected = false;
        summary.bytes += record.bytes();
        summary.next_expiry = Some(
            summary
                .next_expiry
                .map_or(record.expires, |next| next.min(record.expires)),
        );
        self.put_key_row(&record_key(number), Some(StoredRecord(record.clone()).to_bytes()), txn)?;
        for key in record.owner_keys(number) {
            self.put_key_row(&key, Some(Vec::new()), txn)?;
        }
        self.put_key_row(&id_key(record.id), Some(numbers.to_bytes()), txn)?;
        self.put_key_row(&time_key(record.expires, number), Some(Vec::new()), txn)?;
        self.count_held(record, u64::saturating_add, txn)?;
        self.save_key_summary(txn)
    }

    pub(super) fn delete_key(&mut self, number: u64, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let (record, summary) = (load_record(txn, number)?, &mut self.request_keys);
        let mut numbers = numbers_of(txn, record.id)?;
        numbers.retain(|other| *other != number);
        summary.count = summary.count.saturating_sub(1);
        summary.bytes = summary.bytes.saturating_sub(record.bytes());
        summary.owned = summary.owned.saturating_sub(record.owner.is_some().into());
        for key in record.owner_keys(number).into_iter().chain([record_key(number)]) {
            self.put_key_row(&key, None, txn)?;
        }
        self.put_key_row(
            &id_key(record.id),
            (!numbers.is_empty()).then(|| numbers.to_bytes()),
            txn,
        )?;
        self.put_key_row(&time_key(record.expires, number), None, txn)?;
        self.count_held(&record, u64::saturating_sub, txn)?;
        self.save_key_summary(txn)
    }

    /// Deletes up to `count` expired keys.
    pub(super) fn delete_expired_keys(&mut self, count: usize, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let now = self.time();
        let Some(first) = self.request_keys.next_expiry.filter(|next| *next <= now) else {
            return Ok(());
        };
        let (mut expired, mut next) = (Vec::new(), None);
        txn.scan(
            TABLE,
            &time_key(first, 0),
            Some(&[BY_TIME + 1]),
            false,
            &mut |key, _| {
                if time_in(key) <= now && expired.len() < count {
                    expired.push(number_in(key));
                } else {
                    next = Some(time_in(key));
                }
                next.is_none()
            },
        )?;
        self.request_keys.next_expiry = next;
        self.save_key_summary(txn)?;
        expired.into_iter().try_for_each(|number| self.delete_key(number, txn))
    }
}
