//! Maintenance of remainders within a command. Every write to an application's row goes through
//! [`CommandContext::write_row`]. The resulting writes have a separate size limit.

mod conversions;
mod copies;
mod discards;
mod displaced;
mod foreign;
mod schemas;
mod shapes;

use bytes::Bytes;

use super::CommandContext;
use crate::log::codec::Codec;
use crate::outcome::failure::Oversize;
use crate::state::system::decode;
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::rows::{Record, TOTALS, Totals};
use crate::{Feature, Misuse, Row, TableId};

pub(super) use conversions::RecentConversions;
pub(super) use discards::RoundTrip;
pub(crate) use foreign::ForeignWrite;
pub(super) use schemas::without_violations;

/// The size of the remainders and their rows above which a command fails. Changing it requires a new level.
pub(super) const REMAINDER_BYTES_MAX: usize = 128 << 20;

/// The location of a row.
#[derive(Clone, Copy)]
pub(crate) struct RowId<'r> {
    /// The table's name, which selects the conversions.
    pub(crate) table: &'r str,
    pub(crate) id: TableId,
    pub(crate) key: &'r [u8],
}

impl<'r> RowId<'r> {
    #[inline]
    pub(crate) fn new(table: &'r str, id: TableId, key: &'r [u8]) -> RowId<'r> {
        RowId { table, id, key }
    }
}

/// Turns a failure of the application's code into `None`. Code that runs only to maintain a remainder must never fail
/// a command, because it may be the reason for a revert.
pub(crate) fn attempt<T>(result: Result<T, Misuse>) -> Result<Option<T>, Misuse> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Misuse::Failed(_)) => Ok(None),
        Err(stop @ Misuse::Stop(_)) => Err(stop),
    }
}

impl<'a> CommandContext<'a> {
    #[inline]
    pub(super) fn stores(&self) -> &'a [Store] {
        self.tables.catalog.stores(&self.tables.version.manifest.application)
    }

    /// Writes or deletes a row, and updates its remainders. `converted` is the new row in another shape, if the caller
    /// has already computed that.
    #[inline]
    pub(super) fn write_row(&mut self, at: RowId<'_>, row: Option<Row>, converted: Option<&Row>) -> Result<(), Misuse> {
        if !self.tables.catalog.journals.is_empty() && row.is_some() {
            self.record_recreation(at)?;
        }
        if self.tables.catalog.remainders.is_empty() {
            self.effects.writes.insert(at.id, at.key, row);
            return Ok(());
        }
        self.write_with_remainders(at, row, converted)
    }

    /// Records that a row is created again after its deletion or expiry, which ends its values in another cluster too.
    #[inline(never)]
    fn record_recreation(&mut self, at: RowId<'_>) -> Result<(), Misuse> {
        let catalog = self.tables.catalog;
        if !catalog.has(Feature::Remainders) || !catalog.records_for_revert(self.application()) {
            return Ok(());
        }
        let has_ended = match self.effects.writes.get(at.id, at.key) {
            Some(written) => written.is_none(),
            None => self.is_expired(at.id, at.key)?,
        };
        if has_ended {
            let recreated = &mut self.indexing.get_or_insert_default().recreated;
            recreated.insert((at.id, Bytes::copy_from_slice(at.key)));
        }
        Ok(())
    }

    #[inline(never)]
    fn write_with_remainders(
        &mut self,
        at: RowId<'_>,
        row: Option<Row>,
        converted: Option<&Row>,
    ) -> Result<(), Misuse> {
        if self.stores().iter().any(|store| store.step().is_some()) {
            self.record_for_steps(at.id, at.key, row.is_none())?;
        }
        let is_affected = |store: &Store| store.rows_of() == Some(at.id);
        if !self.stores().iter().any(is_affected) || (row.is_none() && self.row(at.id, at.key)?.is_none()) {
            self.effects.writes.insert(at.id, at.key, row);
            return Ok(());
        }
        if let Some(row) = &row {
            if self.effects.remainder_bytes > REMAINDER_BYTES_MAX {
                return Err(Misuse::Failed(Oversize::Effects.failure()));
            }
            self.effects.remainder_bytes += row.document.len();
        }
        if row.is_some() && self.is_expired(at.id, at.key)? {
            self.write_with_remainders(at, None, None)?;
        }
        let groups = self.groups_before_write(at)?;
        match &row {
            Some(row) => {
                self.record_overwrite(at);
                self.rebase(at, row, converted)?;
            }
            None => {
                self.delete_remainders(at)?;
                self.delete_displaced(at.id, at.key)?;
                self.record_deletion(at);
            }
        }
        self.effects.writes.insert(at.id, at.key, row);
        groups.into_iter().try_for_each(|group| self.update_group(group))
    }

    pub(super) fn record<T: Codec>(&self, store: &Store, key: &[u8]) -> Result<Option<T>, Misuse> {
        let row = self.row(store.id, key)?;
        Ok(row.map(|row| decode(key, &row.document)).transpose()?)
    }

    pub(super) fn has_records(&self, store: &Store) -> Result<bool, Misuse> {
        Ok(self.row(store.id, TOTALS)?.is_some())
    }

    /// Writes or deletes a record, and updates the store's totals.
    pub(crate) fn put_record<T: Record>(
        &mut self,
        store: &Store,
        key: &[u8],
        record: Option<&T>,
    ) -> Result<(), Misuse> {
        let before = self.row(store.id, key)?.map(|row| row.document);
        let after = record.map(|record| Bytes::from(record.to_bytes()));
        if before == after {
            return Ok(());
        }
        let mut totals: Totals = self.record(store, TOTALS)?.unwrap_or_default();
        let earlier = totals;
        if let Some(before) = before {
            let replaced = decode::<T>(key, &before)?;
            totals.records = totals.records.saturating_sub(1);
            totals.bytes = totals.bytes.saturating_sub((key.len() + before.len()) as u64);
            totals.rewritten = totals.rewritten.saturating_sub(replaced.is_rewritten().into());
            totals.absent = totals.absent.saturating_sub(replaced.counts_as_absent().into());
        }
        if let Some((record, after)) = record.zip(after.as_ref()) {
            self.effects.remainder_bytes += key.len() + after.len();
            totals.records += 1;
            totals.bytes += (key.len() + after.len()) as u64;
            totals.rewritten += u64::from(record.is_rewritten());
            totals.absent += u64::from(record.counts_as_absent());
        }
        self.effects.writes.insert(store.id, key, after.map(Row::system));
        if totals == earlier {
            return Ok(());
        }
        let totals = (totals.records > 0).then(|| Row::system(totals.to_bytes()));
        if totals.is_none() {
            self.indexing.get_or_insert_default().has_emptied_store = true;
        }
        self.effects.writes.insert(store.id, TOTALS, totals);
        Ok(())
    }
}
