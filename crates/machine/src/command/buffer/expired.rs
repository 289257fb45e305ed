//! Hides rows that have expired but are not deleted yet, so that no result depends on how far deletion has progressed.
//!
//! Expiry is evaluated against the state at the start of the command, so a command can read back a row to which it has
//! just given a past expiry time.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::RowBuffer;
use super::expiry_times::expiry_time;
use crate::tables::model::indexes::bounds::position_of;
use crate::tables::model::timers::{TIMER_TABLE, key_of, owner_of_rows};
use crate::{Cause, Feature, Misuse, Row, TableId, TimeMs, limits};

// These values determine the outcome of commands. Changing one requires a new level.

/// The maximum number of expired rows that one command or read may skip.
const SKIPPED_ROWS_MAX: usize = 100_000;
/// The maximum total size, in bytes, of the expired rows that one command or read may skip.
const SKIPPED_BYTES_MAX: usize = 64 << 20;

/// Decides which rows have expired.
pub(super) struct ExpiryClock {
    now: TimeMs,
    /// The latest expiry time that has hidden a row.
    latest_hidden: Cell<TimeMs>,
    skipped_rows: Cell<usize>,
    skipped_bytes: Cell<usize>,
}

impl ExpiryClock {
    pub(super) fn at(now: TimeMs) -> ExpiryClock {
        ExpiryClock {
            now,
            latest_hidden: Cell::default(),
            skipped_rows: Cell::default(),
            skipped_bytes: Cell::default(),
        }
    }

    fn has_reached(&self, at: Option<TimeMs>) -> bool {
        at.is_some_and(|at| at <= self.now)
    }
}

/// Rows by key, and whether a byte limit truncated them.
type Page = (BTreeMap<Bytes, Row>, bool);

/// The key range of a scan: an inclusive start, and an exclusive end or `None` for the end of the table.
type Bounds<'b> = (&'b [u8], Option<&'b [u8]>);

impl RowBuffer<'_> {
    /// Hides the rows that have expired at `now`, instead of at log time.
    #[inline]
    pub(crate) fn hide_expired_at(&mut self, now: TimeMs) {
        self.expiry_clock.now = now;
    }

    /// Returns whether a row was hidden that has not expired yet by log time.
    pub(crate) fn is_ahead_of_log(&self) -> bool {
        self.expiry_clock.latest_hidden.get() > self.time
    }

    /// Returns whether the call has skipped more expired rows than it may.
    pub(crate) fn has_skipped_too_much(&self) -> bool {
        let clock = &self.expiry_clock;
        clock.skipped_rows.get() > SKIPPED_ROWS_MAX || clock.skipped_bytes.get() > SKIPPED_BYTES_MAX
    }

    /// Charges the call for expired rows that it has skipped. The host charges fuel only for the rows that a scan
    /// returns.
    pub(crate) fn charge_skipped(&self, rows: usize, bytes: usize) -> Result<(), Misuse> {
        self.expiry_clock.skipped_rows.update(|total| total + rows);
        self.expiry_clock.skipped_bytes.update(|total| total + bytes);
        if self.has_skipped_too_much() {
            return Err(Misuse::Failed(Cause::OutOfFuel.into()));
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn hides_expired(&self, table: TableId) -> bool {
        let catalog = self.tables.catalog;
        catalog.expiring.contains(&table) && catalog.has(Feature::HiddenExpiredRows)
    }

    #[inline]
    pub(crate) fn is_expired(&self, table: TableId, key: &[u8]) -> Result<bool, Misuse> {
        if !self.hides_expired(table) {
            return Ok(false);
        }
        self.look_up_expired(table, key)
    }

    #[inline(never)]
    fn look_up_expired(&self, table: TableId, key: &[u8]) -> Result<bool, Misuse> {
        let timer_key = key_of(&owner_of_rows(self.application(), table), key);
        Ok(self.effects.writes.get(TIMER_TABLE, &timer_key).is_none() && self.has_expired((table, key), &timer_key)?)
    }

    /// Returns whether a row had expired when the command began, even if the command has replaced or deleted it since.
    pub(crate) fn was_expired(&self, table: TableId, key: &[u8]) -> Result<bool, Misuse> {
        if !self.hides_expired(table) {
            return Ok(false);
        }
        self.has_expired((table, key), &key_of(&owner_of_rows(self.application(), table), key))
    }

    fn has_expired(&self, row: (TableId, &[u8]), timer_key: &[u8]) -> Result<bool, Misuse> {
        let timer = self.state.get(TIMER_TABLE, timer_key)?;
        timer.map_or(Ok(false), |timer| self.has_passed(row, &timer))
    }

    /// Returns whether a row is hidden because the time in its stored expiry timer has passed.
    fn has_passed(&self, row: (TableId, &[u8]), timer: &Row) -> Result<bool, Misuse> {
        let clock = &self.expiry_clock;
        if !clock.has_reached(expiry_time(&timer.document)) {
            return Ok(false);
        }
        let at = self.effective_expiry(row, timer)?.filter(|at| *at <= clock.now);
        clock
            .latest_hidden
            .set(clock.latest_hidden.get().max(at.unwrap_or_default()));
        Ok(at.is_some())
    }

    /// Scans a table like [`Self::merged`], without its expired rows.
    pub(crate) fn live_rows(
        &self,
        table: TableId,
        bounds: Bounds<'_>,
        limit: usize,
        reverse: bool,
    ) -> Result<Page, Misuse> {
        if !self.hides_expired(table) {
            return self.merged(table, bounds.0, bounds.1, limit, reverse);
        }
        let prefix = key_of(&owner_of_rows(self.application(), table), b"");
        self.filtered(table, bounds, limit, reverse, |rows| {
            let Some((first, last)) = rows.keys().next().zip(rows.keys().next_back()) else {
                return Ok(());
            };
            // Expiry timers are stored in the same order as their rows, and one scan is much cheaper than a lookup per
            // row.
            let (start, end) = ([&prefix[..], first].concat(), [&prefix[..], last, &[0]].concat());
            let mut due = Vec::new();
            let mut visit = |key: &[u8], timer: &Row| {
                let is_due = self.expiry_clock.has_reached(expiry_time(&timer.document));
                if is_due && self.effects.writes.get(TIMER_TABLE, key).is_none() {
                    due.push((key[prefix.len()..].to_vec(), timer.clone()));
                }
                true
            };
            self.state.scan(TIMER_TABLE, &start, Some(&end), false, &mut visit)?;
            for (key, timer) in due {
                if self.has_passed((table, &key), &timer)? {
                    rows.remove(&key[..]);
                }
            }
            Ok(())
        })
    }

    /// Scans an index of `table` like [`Self::merged`], without the entries of expired rows.
    pub(crate) fn live_index_entries(
        &self,
        index: TableId,
        table: TableId,
        bounds: Bounds<'_>,
        limit: usize,
        reverse: bool,
    ) -> Result<Page, Misuse> {
        if !self.hides_expired(table) {
            return self.merged(index, bounds.0, bounds.1, limit, reverse);
        }
        self.filtered(index, bounds, limit, reverse, |entries| {
            for (position, length) in std::mem::take(entries) {
                if !self.look_up_expired(table, &position_of(&position, &length.document).1)? {
                    entries.insert(position, length);
                }
            }
            Ok(())
        })
    }

    /// Reads pages until `limit` rows have passed `filter`, or the range ends. Callers treat an empty result as the end
    /// of the range, so this fails instead of returning early if it skips too many expired rows.
    fn filtered(
        &self,
        table: TableId,
        bounds: Bounds<'_>,
        limit: usize,
        reverse: bool,
        filter: impl Fn(&mut BTreeMap<Bytes, Row>) -> Result<(), Misuse>,
    ) -> Result<Page, Misuse> {
        let (mut start, mut end) = (bounds.0.to_vec(), bounds.1.map(<[u8]>::to_vec));
        let (mut found, mut bytes, mut page_rows) = (BTreeMap::new(), 0, limit);
        loop {
            let (mut page, is_cut) = self.merged(table, &start, end.as_deref(), page_rows, reverse)?;
            let is_last = !is_cut && page.len() < page_rows;
            match page.keys().next().zip(page.keys().next_back()) {
                Some((first, _)) if reverse => end = Some(first.to_vec()),
                Some((_, last)) => start = [last, &[0][..]].concat(),
                None => return Ok((found, is_cut)),
            }
            let (rows_read, bytes_read) = (page.len(), bytes_of(&page));
            filter(&mut page)?;
            let bytes_live = bytes_of(&page);
            self.charge_skipped(rows_read - page.len(), bytes_read - bytes_live)?;
            bytes += bytes_live;
            found.extend(page);
            let is_full = bytes >= limits::SCAN_BYTES_MAX;
            if is_last || is_full || found.len() >= limit {
                return Ok((found, is_full));
            }
            page_rows = page_rows.saturating_mul(2).min(limits::SCAN_ROWS_MAX);
        }
    }
}

fn bytes_of(rows: &BTreeMap<Bytes, Row>) -> usize {
    rows.iter().map(|(key, row)| key.len() + row.document.len()).sum()
}
