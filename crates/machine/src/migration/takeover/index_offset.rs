//! Keeps the index that applications see from going backwards when another cluster, with its own log, starts to serve.

use crate::log::codec::Codec;
use crate::{Catalog, ClientStateRow, ClusterId, Feature, Index, Serving};

/// The key after which a destination at level 3 starts to read the client state. Only then does the source send its
/// offset, because release 0.2.0 rejects rows that it does not know. That release treats this key like the empty one.
pub(super) const FIRST_KEY: &[u8] = &[0];
/// The key of the client state row that has the source's offset.
pub(super) const OFFSET_KEY: &[u8] = &[0, 1];

/// Returns the row that transfers this cluster's offset, if the destination has asked for it and it is not zero.
pub(super) fn row(catalog: &Catalog, after: &[u8]) -> Option<Vec<u8>> {
    let offset = catalog.lineage.index_offset;
    (after == FIRST_KEY && offset > 0).then(|| offset.to_bytes())
}

/// Records the offset of the cluster `source`, if `rows` has it.
pub(super) fn record(catalog: &mut Catalog, source: ClusterId, rows: &[ClientStateRow], index: Index) {
    let row = rows.first().filter(|row| row.key == OFFSET_KEY);
    if let Some(offset) = row.and_then(|row| u64::from_bytes(&row.value).ok()) {
        catalog.update_relative(source, index, |relative| relative.index_offset = offset);
    }
}

impl Catalog {
    /// Returns the index that a query sees when `applied` is the last applied entry. It stops at a fence, because the
    /// other cluster continues from there.
    pub(crate) fn query_index(&self, applied: Index) -> Index {
        match &self.cluster.service.serving {
            Serving::Fenced { fence } => self.command_index(applied.min(fence.index)),
            _ => self.command_index(applied),
        }
    }

    /// Returns the index that a command in the entry at `index` sees.
    #[inline]
    pub(crate) fn command_index(&self, index: Index) -> Index {
        Index(index.0.saturating_add(self.lineage.index_offset))
    }

    /// Raises the offset so that the local entry `index` appears no earlier than the entry `last` of the cluster `other`.
    pub(super) fn continue_indexes(&mut self, index: Index, other: ClusterId, last: Index) {
        let offset = self.lineage.relatives.get(&other).map_or(0, |it| it.index_offset);
        self.raise_index_offset(index, last.0.saturating_add(offset));
        debug_assert!(
            !self.has(Feature::VerifiedMigrations) || self.command_index(index) >= last,
            "the index that applications see never decreases across clusters"
        );
    }

    /// Raises the offset before this cluster reopens, past the last entry that it has copied back from its successor.
    pub(crate) fn continue_indexes_of_successor(&mut self, index: Index) {
        let Some((successor, fence)) = self.cluster.service.successor().map(|fence| (fence.to, fence.index)) else {
            return;
        };
        let copied = self.migrations_from(successor).filter_map(|(.., migration)| {
            let reached = migration.tables.iter().filter_map(|table| table.reached).max()?;
            Some((reached, migration.plan.since?))
        });
        if let Some((reached, opened)) = copied.max() {
            let at_fence = self.command_index(fence).0;
            self.raise_index_offset(index, at_fence.saturating_add(reached.0.saturating_sub(opened.0)));
            self.continue_indexes(index, successor, reached);
        }
    }

    fn raise_index_offset(&mut self, index: Index, seen: u64) {
        if self.has(Feature::VerifiedMigrations) {
            self.lineage.index_offset = self.lineage.index_offset.max(seen.saturating_sub(index.0));
        }
    }
}
