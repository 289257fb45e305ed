//! Erases the replies of old keys.

use std::ops::Range;

use super::model::{Summary, TABLE, load_record, number_in, record_key};
use crate::outcome::owner::Owner;
use crate::{Machine, Outcome, StateError, StateTxn};

// These values determine replicated state. Changing one requires a new level.
const BATCH_KEYS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;

impl Summary {
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }
}

impl Machine {
    /// Replaces the replies of a batch of the keys with these numbers. Returns the number at which to continue.
    pub(crate) fn replace_key_replies(
        &mut self,
        numbers: Range<u64>,
        outcome: &Outcome,
        txn: &mut dyn StateTxn,
    ) -> Result<u64, StateError> {
        let (mut batch, mut bytes, mut next) = (Vec::new(), 0, numbers.end);
        let (start, end) = (record_key(numbers.start), record_key(numbers.end));
        txn.scan(TABLE, &start, Some(&end), false, &mut |key, row| {
            let fits = batch.len() < BATCH_KEYS && bytes < BATCH_BYTES;
            if fits {
                bytes += row.document.len();
                batch.push(number_in(key));
            } else {
                next = number_in(key);
            }
            fits
        })?;
        for number in batch {
            let mut record = load_record(txn, number)?;
            if record.owner != Some(Owner::PURGED) {
                (record.reply.outcome, record.owner) = (outcome.clone(), Some(Owner::PURGED));
                // The replacement gets a new number, so that a takeover in progress copies it.
                self.delete_key(number, txn)?;
                self.add_key(&record, txn)?;
            }
        }
        Ok(next)
    }
}
