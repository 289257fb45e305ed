//! Transfer of the groups of reverted moves. See `transfer.rs`.
//!
//! The target lacks the version that declared the moves, so it cannot run their queries and conversions. The first write
//! to a source row of such a move anchors its group, and the next version with that layout decides which values were
//! overwritten.

use bytes::Bytes;

use super::transfer::active_table;
use super::{Contents, Store};
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::model::remainders::rows::{Displaced, Group};
use crate::{Catalog, ClusterId, RunningMoves, Shape, StateError, StateRead, Stop, TableId, Version, record, variants};

/// One record, with the layout that identifies its store. Table ids are those of the sending cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SentGroups {
    table: String,
    version: Version,
    moves: RunningMoves,
    /// The shape of each move's source table in the active version.
    shapes: Vec<Shape>,
    record: SentRecord,
}
record!(SentGroups {
    table,
    version,
    moves,
    shapes,
    record
});

#[derive(Debug, Clone, PartialEq, Eq)]
enum SentRecord {
    Group {
        group: Group,
        has_sources: bool,
    },
    /// A displaced value of a group that has no source row.
    Displaced {
        key: Bytes,
        displaced: Displaced,
    },
}
variants!(SentRecord {
    1 Group { group, has_sources },
    2 Displaced { key, displaced },
});

impl Catalog {
    /// Returns the store of reverted moves that `store` is, or whose displaced values it holds.
    fn reverted_moves<'c>(&'c self, name: &str, store: &Store) -> Option<(&'c Store, &'c RunningMoves)> {
        let id = store.rows_of().unwrap_or(store.id);
        let store = self.stores(name).iter().find(|it| it.id == id)?;
        Some((store, store.moves().filter(|_| store.target().is_none())?))
    }

    /// Returns the source tables and their active shapes, if a store belongs to reverted moves that a takeover can
    /// transfer. The target must have all of these tables.
    #[must_use]
    pub fn sent_sources<'c>(&'c self, name: &str, store: &Store) -> Vec<(&'c str, Shape)> {
        let moves = self
            .reverted_moves(name, store)
            .into_iter()
            .flat_map(|(_, it)| &it.moves);
        let sources = moves.map(|one| {
            let (_, shape) = active_table(self, name, &one.spec.from).filter(|(id, _)| *id == one.from)?;
            Some((one.spec.from.as_str(), shape))
        });
        sources.collect::<Option<_>>().unwrap_or_default()
    }
}

/// Returns moves that have the same layout, but whose queries and conversions fail instead of running another version's code.
fn without_version(mut moving: RunningMoves) -> RunningMoves {
    (moving.to, moving.links) = (Version::default(), TableId(0));
    for one in &mut moving.moves {
        one.to = TableId(0);
    }
    moving
}

impl SentGroups {
    /// Returns `None` if the store does not belong to reverted moves.
    pub(super) fn of(
        catalog: &Catalog,
        state: &dyn StateRead,
        name: &str,
        store: &Store,
        key: &Bytes,
        value: &[u8],
    ) -> Result<Option<SentGroups>, StateError> {
        let Some((groups, moves)) = catalog.reverted_moves(name, store) else {
            return Ok(None);
        };
        let record = if store.is_displaced() {
            SentRecord::Displaced {
                key: Bytes::copy_from_slice(Displaced::row_key(key).unwrap_or_default()),
                displaced: decode(key, value)?,
            }
        } else {
            let (group, mut has_sources): (Group, _) = (decode(key, value)?, false);
            for (table, key) in &group.sources {
                has_sources |= state.get(*table, key)?.is_some();
            }
            SentRecord::Group { group, has_sources }
        };
        let sources = catalog.sent_sources(name, store);
        Ok(Some(SentGroups {
            table: groups.table.clone(),
            version: groups.version,
            moves: without_version(moves.clone()),
            shapes: sources.into_iter().map(|(_, shape)| shape).collect(),
            record,
        }))
    }

    /// Replaces the sender's table ids with those of `catalog`. Returns `None` if it cannot adopt a source table.
    fn translated(mut self, catalog: &Catalog, source: ClusterId, name: &str) -> Option<SentGroups> {
        let mut ids = Vec::new();
        for (position, one) in self.moves.moves.iter_mut().enumerate() {
            let shape = catalog.shape_for_remainders(source, name, &one.spec.from).ok();
            shape.filter(|shape| self.shapes.get(position) == Some(shape))?;
            let (own, _) = active_table(catalog, name, &one.spec.from)?;
            ids.push((std::mem::replace(&mut one.from, own), own));
        }
        if let SentRecord::Group { group, .. } = &mut self.record {
            let anchored = group.anchor.iter_mut().chain(&mut group.detours);
            let anchored = anchored.flatten().map(|row| &mut row.table);
            for table in group.sources.iter_mut().map(|(table, _)| table).chain(anchored) {
                *table = ids.iter().find(|(sent, _)| sent == table)?.1;
            }
        }
        Some(self)
    }
}

impl Machine {
    /// Stores a record of reverted moves, unless the operator has accepted its loss.
    pub(super) fn adopt_groups(
        &mut self,
        source: ClusterId,
        name: &str,
        sent: SentGroups,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let Some(sent) = sent.translated(&self.catalog, source, name) else {
            return Ok(());
        };
        let contents = Contents::Moved {
            moves: sent.moves,
            target: None,
            restored: Bytes::new(),
        };
        let store = self.open_store(name, &sent.table, sent.version, contents);
        match sent.record {
            SentRecord::Group { group, has_sources } => self.write_remainders(name, world, &|path| {
                path.groups().adopt_group(&store, &group, has_sources)
            }),
            SentRecord::Displaced { key, displaced } => {
                let contents = Contents::Displaced { rows_of: store.id };
                let store = self.open_store(name, &sent.table, Version::default(), contents);
                let key = displaced.key(&key);
                self.write_remainders(name, world, &|path| {
                    path.remainders
                        .put_record(&mut path.buffer, &store, &key, Some(&displaced))
                })
            }
        }
    }
}
