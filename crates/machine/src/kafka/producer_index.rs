//! The index from a partition to its producers. It starts with the first new entry at level 4, and earlier producers are added in pages.

use super::cleaning::Expiry;
use super::producers::{Appended, describe};
use super::rows::{Kind, Page, number_in, read, scan};
use super::{ApplyContext, ProducerPage, ProducerQuery};
use crate::{Catalog, Feature, StateError, StateRead};

const IS_COMPLETE_KEY: &[u8] = &[Kind::ProducerIndex as u8];

/// Splits the key of a [`Kind::Batches`] row, without its kind, into the producer's id and the partition.
fn split(key: &[u8]) -> Option<(u64, (String, u32))> {
    let ([id @ .., a, b, c, d], topic) = key.split_first_chunk::<12>()?;
    Some((
        number_in(id),
        (
            String::from_utf8_lossy(topic).into_owned(),
            u32::from_be_bytes([*a, *b, *c, *d]),
        ),
    ))
}

fn index_key((topic, partition): &(String, u32), id: &[u8]) -> Vec<u8> {
    Kind::ProducerIndex.key(&[topic.as_bytes(), &[0], &partition.to_be_bytes(), id])
}

impl ApplyContext<'_, '_> {
    fn index_key_of(&self, batches: &[u8]) -> Option<Vec<u8>> {
        let (id, partition) = split(batches).filter(|_| self.machine.catalog.has(Feature::ProducerIndex))?;
        Some(index_key(&partition, &id.to_be_bytes()))
    }

    pub(super) fn index_producer(&mut self, batches: &[u8]) -> Result<(), StateError> {
        let Some(key) = self.index_key_of(batches) else {
            return Ok(());
        };
        if self.get::<bool>(IS_COMPLETE_KEY)?.is_none() {
            self.backfill_producers(&[])?;
        }
        self.put(&key, &true)
    }

    pub(super) fn unindex_producer(&mut self, batches: &[u8]) -> Result<(), StateError> {
        self.index_key_of(batches).map_or(Ok(()), |key| self.delete(&key))
    }

    /// Returns whether a complete index lacks a producer, which must never happen.
    pub(super) fn is_unindexed(&self, batches: &[u8]) -> bool {
        matches!(self.get(IS_COMPLETE_KEY), Ok(Some(true)))
            && self
                .index_key_of(batches)
                .is_some_and(|key| matches!(self.get::<bool>(&key), Ok(None)))
    }

    pub(super) fn backfill_producers(&mut self, from: &[u8]) -> Result<(), StateError> {
        let page = scan::<Vec<Appended>>(&*self.world.txn, &Kind::Batches.key(&[]), from, Page::STEP)?;
        self.put(IS_COMPLETE_KEY, &page.is_empty())?;
        if let Some((last, _)) = page.last() {
            self.expire_in(
                0,
                &Expiry::UnindexedProducers {
                    from: [&last[..], &[0]].concat().into(),
                },
            )?;
        }
        page.iter().try_for_each(|(batches, _)| self.index_producer(batches))
    }
}

/// Reads a page of the producers of some partitions.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn producers(catalog: &Catalog, rows: &dyn StateRead, query: &ProducerQuery) -> Result<ProducerPage, StateError> {
    let is_indexed = match query.cursor.first() {
        Some(kind) => *kind == Kind::ProducerIndex as u8,
        None => read(rows, IS_COMPLETE_KEY)? == Some(true),
    };
    if !is_indexed {
        return scan_producers(catalog, rows, query);
    }
    let (mut found, mut reads) = (Vec::new(), 0);
    for partition in &*query.partitions {
        let prefix = index_key(partition, &[]);
        let mut from = match query.cursor.strip_prefix(&prefix[..]) {
            Some(from) => from.to_vec(),
            None if prefix < query.cursor => continue,
            None => Vec::new(),
        };
        for (id, _) in scan::<bool>(rows, &prefix, &from, Page::STEP)? {
            found.extend(describe(catalog, rows, number_in(&id), partition)?);
            (from, reads) = ([&id[..], &[0]].concat(), reads + 1);
        }
        reads += 1;
        if reads >= Page::STEP.rows {
            return Ok((found, Some(index_key(partition, &from))));
        }
    }
    Ok((found, None))
}

fn scan_producers(catalog: &Catalog, rows: &dyn StateRead, query: &ProducerQuery) -> Result<ProducerPage, StateError> {
    let (from, mut found) = (query.cursor.get(1..).unwrap_or_default(), Vec::new());
    let page = scan::<Vec<Appended>>(rows, &Kind::Batches.key(&[]), from, Page::STEP)?;
    for (id, partition) in page
        .iter()
        .filter_map(|(key, _)| split(key))
        .filter(|(_, it)| query.partitions.contains(it))
    {
        found.extend(describe(catalog, rows, id, &partition)?);
    }
    Ok((found, page.last().map(|(key, _)| Kind::Batches.key(&[key, &[0]]))))
}
