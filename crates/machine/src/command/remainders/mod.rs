//! The records in which stores retain the values that a conversion or a move loses. Their writes have a separate size
//! limit.

mod conversions;
mod discards;
mod displaced;
mod schemas;
mod shapes;

use bytes::Bytes;

use self::conversions::RecentConversions;
use crate::command::buffer::{RowBuffer, RowId, attempt};
use crate::log::codec::Codec;
use crate::migration::model::journal::LaterValues;
use crate::state::system::decode;
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::{Record, TOTALS, Totals};
use crate::{Misuse, Row, Shape, limits};

pub(crate) use discards::uncopied;
pub(crate) use displaced::displaced_store;
pub(crate) use schemas::{schema_of, without_violations};

/// Reads and writes the values that conversions lose.
#[derive(Default)]
pub(crate) struct Remainders {
    conversions: Option<Box<RecentConversions>>,
    has_emptied_store: bool,
}

impl Remainders {
    /// Returns whether the last record of a store was deleted.
    pub(crate) fn has_emptied_store(&self) -> bool {
        self.has_emptied_store
    }

    /// Writes or deletes a record, and updates the store's totals.
    pub(crate) fn put_record<T: Record>(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        store: &Store,
        key: &[u8],
        record: Option<&T>,
    ) -> Result<(), Misuse> {
        let before = buffer.row(store.id, key)?.map(|row| row.document);
        let after = record.map(|record| Bytes::from(record.to_bytes()));
        if before == after {
            return Ok(());
        }
        let mut totals: Totals = read_record(buffer, store, TOTALS)?.unwrap_or_default();
        let earlier = totals;
        if let Some(before) = before {
            let replaced = decode::<T>(key, &before)?;
            totals.records = totals.records.saturating_sub(1);
            totals.bytes = totals.bytes.saturating_sub((key.len() + before.len()) as u64);
            totals.rewritten = totals.rewritten.saturating_sub(replaced.is_rewritten().into());
            totals.absent = totals.absent.saturating_sub(replaced.counts_as_absent().into());
        }
        if let Some((record, after)) = record.zip(after.as_ref()) {
            buffer.count_remainder_bytes(key.len() + after.len());
            totals.records += 1;
            totals.bytes += (key.len() + after.len()) as u64;
            totals.rewritten += u64::from(record.is_rewritten());
            totals.absent += u64::from(record.counts_as_absent());
        }
        buffer.insert(store.id, key, after.map(Row::system));
        if totals == earlier {
            return Ok(());
        }
        let totals = (totals.records > 0).then(|| Row::system(totals.to_bytes()));
        if totals.is_none() {
            self.has_emptied_store = true;
        }
        buffer.insert(store.id, TOTALS, totals);
        Ok(())
    }

    /// Returns a row's document, converted to `shape` if necessary.
    #[inline]
    pub(crate) fn in_shape(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
    ) -> Result<Bytes, Misuse> {
        if row.shape == shape {
            return Ok(row.document.clone());
        }
        self.read_as(buffer, buffer.tables.version, at, row, shape)
    }

    /// Returns the values of a stored row that cannot be derived from `sent`, which is that row in an earlier shape.
    pub(crate) fn later_values(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        stored: &Row,
        sent: &Row,
    ) -> Result<LaterValues, Misuse> {
        let (reader, (_, shape)) = (buffer.tables.version, buffer.tables.find(at.table)?);
        let actual = self.in_shape(buffer, at, stored, shape)?;
        let derived = attempt(buffer.convert(reader, at.table, at.key, &sent.document, sent.shape, shape))?;
        let mut items = patch::difference(Some(&actual), derived.as_deref());
        // A page must have space for both states of a row, and for these values.
        if items.to_bytes().len() > limits::DOCUMENT_BYTES_MAX {
            items = vec![Item::whole(Some(actual))];
        }
        Ok(LaterValues { shape, items })
    }
}

pub(crate) fn read_record<T: Codec>(buffer: &RowBuffer<'_>, store: &Store, key: &[u8]) -> Result<Option<T>, Misuse> {
    let row = buffer.row(store.id, key)?;
    Ok(row.map(|row| decode(key, &row.document)).transpose()?)
}

pub(crate) fn has_records(buffer: &RowBuffer<'_>, store: &Store) -> Result<bool, Misuse> {
    Ok(buffer.row(store.id, TOTALS)?.is_some())
}
