//! Copies the keys in a takeover. Records are numbered and never change, so a number is a sufficient cursor.

use super::model::{Cursor, RECORD, Record, StoredRecord, TABLE, load_record, number_in, numbers_of, record_key};
use crate::outcome::owner::Owner;
use crate::state::system::decode;
use crate::{ChangeId, ClusterId, Machine, StateError, StateRead, StateTxn};

impl Machine {
    /// Returns the next records for which `admits` accepts the size, and advances the cursor.
    pub(crate) fn export_keys(
        &self,
        cursor: &mut Cursor,
        state: &dyn StateRead,
        admits: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<Record>, StateError> {
        let (summary, mut records) = (&self.request_keys, Vec::new());
        let (takeovers, mut next_number) = (summary.takeovers.len() as u64, summary.next_number);
        let start = if cursor.takeovers == takeovers {
            cursor.next_number
        } else {
            0
        };
        state.scan(
            TABLE,
            &record_key(start),
            Some(&[RECORD + 1]),
            false,
            &mut |key, row| {
                let fits = admits(row.document.len());
                if fits {
                    let stored = decode::<StoredRecord>(key, &row.document);
                    records.push(stored.map(|it| self.catalog.without_purged_reply(number_in(key), it.0)));
                } else {
                    next_number = number_in(key);
                }
                fits
            },
        )?;
        *cursor = Cursor {
            time: self.time(),
            is_paused: self.are_all_keys_paused(),
            pauses: self.pauses_to_hand_over(),
            takeovers,
            next_number,
            remaining: Some(summary.next_number.saturating_sub(next_number)),
        };
        records.retain(|record| !record.as_ref().is_ok_and(|it| !summary.is_active(it, self.time())));
        records.into_iter().collect()
    }

    /// Stores copies that stay inactive until the takeover succeeds. The size limit does not apply to them.
    pub(crate) fn import_keys(
        &mut self,
        change: ChangeId,
        records: Vec<Record>,
        cursor: &Cursor,
        txn: &mut dyn StateTxn,
    ) -> Result<(), StateError> {
        // A key must not expire early because this cluster's clock is ahead.
        let lead = self.time().0.saturating_sub(cursor.time.0);
        for mut record in records {
            record.expires.0 = record.expires.0.saturating_add(lead);
            let mut is_present = false;
            for number in numbers_of(txn, record.id)? {
                let mut own = load_record(txn, number)?;
                if self.request_keys.is_active(&own, self.time()) {
                    // The source has purged a reply that it received from this cluster.
                    if record.owner == Some(Owner::PURGED)
                        && own.fingerprint == record.fingerprint
                        && own.reply != record.reply
                    {
                        (own.reply, own.owner) = (record.reply.clone(), Some(Owner::PURGED));
                        self.delete_key(number, txn)?;
                        self.add_key(&own, txn)?;
                    }
                    is_present |= (own.fingerprint, &own.reply) == (record.fingerprint, &record.reply);
                } else {
                    self.delete_key(number, txn)?;
                }
            }
            if !is_present {
                self.add_key(
                    &Record {
                        copied_by: Some(change),
                        holder: None,
                        ..record
                    },
                    txn,
                )?;
            }
        }
        Ok(())
    }

    pub(crate) fn activate_keys(
        &mut self,
        change: ChangeId,
        source: ClusterId,
        txn: &mut dyn StateTxn,
    ) -> Result<(), StateError> {
        if let Some(copied) = self.catalog.precopied(change).map(|it| it.keys.clone()) {
            self.take_over_pauses(source, &copied);
        }
        if self.request_keys.count == 0 {
            return Ok(());
        }
        self.request_keys.takeovers.insert(change);
        self.save_key_summary(txn)
    }
}
