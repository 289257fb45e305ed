//! The producers, recent batches and idle transactional ids that a takeover copies before its fence (docs/adr/0041).
//!
//! The copies have their own table. After their activation, each is adopted at its first use, or else in the background.

use bytes::Bytes;

use super::client_state::{BATCHES, PRODUCER, PRODUCER_RANGES, TRANSACTION, exported};
use crate::kafka::rows::Kind;
use crate::kafka::{ApplyContext, Transaction, TransactionStatus};
use crate::log::codec::Codec;
use crate::migration::model::precopy::ActiveProducers;
use crate::state::digested_rows::replace_row;
use crate::state::system::{KAFKA_TABLE, PRECOPY_TABLE};
use crate::{Catalog, Machine, StateError, StateRead, World};

/// The first byte of a copy's key, which sorts after those of timers and calls. The key in the Kafka table follows.
pub(crate) const COPY: u8 = 0xd0;

fn copy_key(key: &[u8]) -> Vec<u8> {
    [&[COPY], key].concat()
}

/// Returns the key of the copy of a row of the Kafka table, if such rows are copied.
pub(crate) fn key_for(key: &[u8]) -> Option<Vec<u8>> {
    matches!(key, [PRODUCER | BATCHES | TRANSACTION, ..]).then(|| copy_key(key))
}

/// Omits an open transaction. It is sent after the fence, because its timeout must run even if its producer is gone.
fn portable(catalog: &Catalog, key: &[u8], value: &Bytes) -> Option<Bytes> {
    let is_open = key.starts_with(&[TRANSACTION])
        && Transaction::from_bytes(value).is_ok_and(|it| it.status == TransactionStatus::Open);
    (!is_open).then(|| Bytes::copy_from_slice(&exported(catalog, key, value)))
}

/// Returns the value that a source sends for a key of its Kafka table.
pub(crate) fn load(catalog: &Catalog, state: &dyn StateRead, key: &[u8]) -> Result<Option<Bytes>, StateError> {
    Ok(state
        .get(KAFKA_TABLE, key)?
        .and_then(|row| portable(catalog, key, &row.document)))
}

/// Visits the copies that a source sends after the key `after`, until `visit` returns false.
pub(crate) fn scan(
    catalog: &Catalog,
    state: &dyn StateRead,
    after: &[u8],
    visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
) -> Result<(), StateError> {
    let (start, mut continues) = ([after.strip_prefix(&[COPY]).unwrap_or_default(), &[0]].concat(), true);
    for (first, end) in PRODUCER_RANGES {
        if continues && start[..] < end[..] {
            state.scan(
                KAFKA_TABLE,
                start.as_slice().max(&first),
                Some(&end),
                false,
                &mut |key, row| {
                    continues = portable(catalog, key, &row.document).is_none_or(|value| visit(&copy_key(key), &value));
                    continues
                },
            )?;
        }
    }
    Ok(())
}

impl Catalog {
    pub(crate) fn active_producers(&self) -> Option<&ActiveProducers> {
        self.precopy.as_ref()?.producers.as_ref()
    }
}

impl Machine {
    /// Adopts a row that has been removed from the table of the copies, if it is an active copy of a Kafka row.
    pub(crate) fn adopt_producer_copy(
        &mut self,
        key: &[u8],
        value: &[u8],
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let index = self.applied().next();
        key.strip_prefix(&[COPY]).map_or(Ok(()), |key| {
            ApplyContext::new(self, index, world).store_copy(key, value)
        })
    }
}

impl ApplyContext<'_, '_> {
    pub(in crate::kafka) fn active_copy(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        if self.machine.catalog.active_producers().is_none() {
            return Ok(None);
        }
        Ok(self
            .world
            .txn
            .get(PRECOPY_TABLE, &copy_key(key))?
            .map(|row| row.document))
    }

    /// Adopts the active copy of a row, if there is one. This must precede each use of the row for a client.
    pub(in crate::kafka) fn adopt_copy(&mut self, key: &[u8]) -> Result<(), StateError> {
        let Some(value) = self.active_copy(key)? else {
            return Ok(());
        };
        replace_row(
            &mut self.machine.position.digest,
            self.world.txn,
            PRECOPY_TABLE,
            &copy_key(key),
            None,
        )?;
        self.store_copy(key, &value)
    }

    fn store_copy(&mut self, key: &[u8], value: &[u8]) -> Result<(), StateError> {
        let catalog = self.machine.catalog.clone();
        let Some(active) = catalog.active_producers() else {
            return Ok(());
        };
        match key {
            [PRODUCER, id @ ..] => self.adopt_producer(id, value),
            [BATCHES, rest @ ..] => {
                // The producer is adopted first. If it has expired since, nothing would delete its batches.
                let producer = Kind::Producer.key(&[rest.get(..size_of::<u64>()).unwrap_or_default()]);
                match self.world.txn.get(KAFKA_TABLE, &producer)? {
                    Some(_) => self.adopt_batches(key, value, |name| active.topics.get(name).copied(), &active.loss),
                    None => Ok(()),
                }
            }
            [TRANSACTION, id @ ..] => self.adopt_transaction(id, value, active.history, |_| false),
            _ => Ok(()),
        }
    }
}
