//! The digests of compacted partitions, with which a migration verifies its copy, and their time indexes. Both are
//! maintained from level 3 on, and one backfill adds the earlier records to both.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::compacted::{Stored, split_size};
use super::model::state::PartitionDigest;
use super::rows::{Kind, Page, number_in};
use super::{ApplyContext, State};
use crate::log::codec::Codec;
use crate::state::system::KAFKA_TABLE;
use crate::{Catalog, Feature, Offset, StateError, TimeMs};

impl State {
    /// Returns whether a partition has records from an earlier level that its digest does not include yet.
    pub(super) fn needs_backfill(&self, catalog: &Catalog, stream: &str) -> bool {
        catalog.has(Feature::VerifiedMigrations)
            && self
                .digests
                .get(stream)
                .is_none_or(|digest| digest.complete().is_none())
            && self.extents.contains_key(stream)
    }
}

impl ApplyContext<'_, '_> {
    /// Starts the digest of a partition that has no records.
    pub(super) fn begin_digest(&mut self, stream: &str) {
        if self.machine.catalog.has(Feature::VerifiedMigrations) {
            self.machine
                .kafka
                .digests
                .insert(stream.to_owned(), PartitionDigest::default());
        }
    }

    /// Adds a stored record to the digest, or removes it if the digest includes it. The digest is saved with the
    /// extent.
    pub(super) fn toggle_in_digest(&mut self, stream: &str, offset: Offset, row: &[u8]) {
        self.toggle_hash(stream, offset, xxh3_128_with_seed(split_size(row).1, offset.0));
    }

    pub(super) fn toggle_hash(&mut self, stream: &str, offset: Offset, hash: u128) {
        if let Some(digest) = self.machine.kafka.digests.get_mut(stream)
            && digest.backfill_from.is_none_or(|from| offset < from)
        {
            digest.hash ^= hash;
        }
    }

    /// Adds one batch of existing records to the digest, if it lacks any.
    pub(super) fn backfill_digest(&mut self, stream: &str) -> Result<(), StateError> {
        if !self.machine.kafka.needs_backfill(&self.machine.catalog, stream) {
            return Ok(());
        }
        let mut digest = self.machine.kafka.digests.get(stream).copied().unwrap_or_default();
        let from = digest.backfill_from.take().unwrap_or_default();
        let prefix = Kind::Record.key(&[stream.as_bytes(), &[0]]);
        let (start, mut rows, mut bytes) = ([&prefix[..], &from.0.to_be_bytes()].concat(), 0, 0);
        let mut times = Vec::new();
        self.world.txn.scan(KAFKA_TABLE, &start, None, false, &mut |key, row| {
            let Some(offset) = key.strip_prefix(prefix.as_slice()).map(number_in) else {
                return false;
            };
            if rows >= Page::STEP.rows || bytes >= Page::STEP.bytes {
                digest.backfill_from = Some(Offset(offset));
                return false;
            }
            let (_, document) = split_size(&row.document);
            digest.hash ^= xxh3_128_with_seed(document, offset);
            let stored = Stored::from_bytes(document).map(|stored| stored.at(Offset(offset)));
            times.extend(stored.map(|stored| (stored.offset, stored.record.time)));
            (rows, bytes) = (rows + 1, bytes + row.document.len());
            true
        })?;
        self.machine.kafka.digests.insert(stream.to_owned(), digest);
        self.index_times(stream, times)?;
        self.save_digest(stream)
    }

    /// Adds the next records to a partition's time index.
    pub(super) fn index_times(&mut self, stream: &str, times: Vec<(Offset, TimeMs)>) -> Result<(), StateError> {
        let index = self.machine.kafka.time_indexes.update(stream, |index| {
            Arc::make_mut(index).extend(times);
            index.clone()
        });
        self.put(&Kind::TimeIndex.key(&[stream.as_bytes()]), &*index)
    }

    pub(super) fn save_digest(&mut self, stream: &str) -> Result<(), StateError> {
        match self.machine.kafka.digests.get(stream).copied() {
            Some(digest) => self.put(&Kind::Digest.key(&[stream.as_bytes()]), &digest),
            None => Ok(()),
        }
    }

    pub(super) fn delete_digest(&mut self, stream: &str) -> Result<(), StateError> {
        if !self.machine.kafka.digests.contains_key(stream) {
            return Ok(());
        }
        self.machine.kafka.digests.remove(stream);
        self.machine.kafka.time_indexes.remove(stream);
        self.delete(&Kind::TimeIndex.key(&[stream.as_bytes()]))?;
        self.delete(&Kind::Digest.key(&[stream.as_bytes()]))
    }
}
