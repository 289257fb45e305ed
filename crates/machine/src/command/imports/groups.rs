//! Records the groups of target rows that another cluster has written. See `move_groups`.
//!
//! A migration runs the moves backward, so this cluster has only their source tables. It learns the target rows that have
//! changed from the migration. Those that merely share a source row with them are reconstructed from their groups.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Imports;
use crate::command::buffer::attempt;
use crate::command::move_groups::{self, DirectedMove, orphan};
use crate::command::remainders;
use crate::migration::model::journal::SourceRow;
use crate::tables::model::remainders::rows::{Group, Source};
use crate::tables::model::remainders::{Store, patch};
use crate::{ClusterId, Misuse, StateError, TimeMs};

/// A target row that the other cluster has written or deleted.
pub(crate) struct CopiedRow<'r> {
    pub(crate) row: Option<&'r SourceRow>,
    /// The local rows to which it maps.
    pub(crate) sources: Vec<Source>,
}

/// A target row, as the other cluster's version reads it.
struct TargetRow {
    sources: Vec<Source>,
    document: Option<Bytes>,
    expires_at: Option<TimeMs>,
    copied_from: Option<ClusterId>,
}

/// The state of one store between [`Imports::detach_groups`] and [`Imports::attach_groups`].
#[derive(Default)]
pub(crate) struct Detached {
    /// The target rows that have not changed, by key.
    siblings: BTreeMap<Bytes, TargetRow>,
    /// The source rows that have a target row.
    taken: BTreeSet<Source>,
    /// The values of changed target rows that the other cluster has never had, by key.
    unknown: BTreeMap<Bytes, Vec<patch::Item>>,
}

impl Detached {
    fn add_unknown(&mut self, store: &Store, group: Group) {
        if group.copied_from != store.copied_from {
            self.unknown.entry(group.key).or_default().extend(group.items);
        }
    }
}

fn moves_of(store: &Store) -> impl Iterator<Item = DirectedMove<'_>> {
    store.moves().into_iter().flat_map(|it| DirectedMove::all(it, false))
}

/// Returns the source rows of the target row `place`. Those of moves that change keys are selected from `linked`.
fn sources_among(store: &Store, place: &Bytes, linked: &[Source]) -> Vec<Source> {
    let sources = moves_of(store).map(DirectedMove::stored_move).filter_map(|one| {
        if one.is_linked {
            linked.iter().find(|(table, _)| *table == one.from).cloned()
        } else {
            Some((one.from, place.clone()))
        }
    });
    sources.collect()
}

impl<'a> Imports<'a> {
    /// Returns whether a row of the other cluster's table is retained without a source row.
    pub(crate) fn has_copied_orphan(&self, table: &str, key: &[u8]) -> Result<bool, StateError> {
        let copied = self
            .path
            .buffer
            .stores()
            .iter()
            .filter(|it| it.copied_from.is_some() && it.moves().is_some());
        for store in copied.filter(|store| store.table == table) {
            if self
                .path
                .buffer
                .stored()
                .get(store.id, &Group::orphan_key(key))?
                .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the groups of the target rows `copied`, and of the source rows that are about to be `written`. The writes
    /// would otherwise displace their values.
    pub(crate) fn detach_groups(
        &mut self,
        store: &'a Store,
        copied: &BTreeMap<Bytes, CopiedRow<'_>>,
        written: &[Source],
    ) -> Result<Detached, Misuse> {
        let mut detached = Detached::default();
        for (place, CopiedRow { row, .. }) in copied {
            if let Some(group) = remainders::read_record::<Group>(&self.path.buffer, store, &Group::orphan_key(place))?
            {
                self.path.groups().remove_group(store, &group)?;
                detached.add_unknown(store, group);
            }
            if row.is_none() {
                self.path
                    .remainders
                    .delete_displaced(&mut self.path.buffer, store.id, place)?;
            }
        }
        for source in written {
            let directed = moves_of(store).find(|one| one.stored_move().from == source.0);
            let Some(directed) = directed.filter(|_| !detached.taken.contains(source)) else {
                continue;
            };
            let group = match move_groups::group_of(&self.path.buffer, store, source.0, &source.1)? {
                Some(group) => Some(group),
                None => self.path.groups().derived_key(directed, &source.1)?.map(|key| Group {
                    sources: sources_among(store, &key, std::slice::from_ref(source)),
                    key,
                    ..Group::default()
                }),
            };
            if let Some(group) = group
                && (copied.contains_key(&group.key) || self.add_sibling(store, directed, &group, &mut detached)?)
                && !group.is_empty()
            {
                self.path.groups().remove_group(store, &group)?;
                detached.add_unknown(store, group);
            }
        }
        Ok(detached)
    }

    /// Reconstructs a group's target row. Returns `false` if that requires code that this cluster lacks.
    fn add_sibling(
        &mut self,
        store: &Store,
        directed: DirectedMove<'a>,
        group: &Group,
        detached: &mut Detached,
    ) -> Result<bool, Misuse> {
        let derived = attempt(self.path.groups().derived_document(directed, &group.sources))?;
        let Some(derived) = derived.filter(|_| group.anchor.is_none()) else {
            detached.taken.extend(group.sources.iter().cloned());
            return Ok(false);
        };
        let document = patch::restore(derived, &group.items, &mut Vec::new());
        // The key of a missing row may belong to another source row.
        if document.is_some() || !directed.stored_move().is_linked {
            let derived = move_groups::derived_expiry(&self.path.buffer, &self.path.expiry, directed, &group.sources)?;
            let expiry = group.expiry.filter(|expiry| expiry.derived == derived);
            let sibling = TargetRow {
                sources: group.sources.clone(),
                document,
                expires_at: expiry.map_or(derived, |expiry| expiry.actual),
                copied_from: if group.is_empty() {
                    store.copied_from
                } else {
                    group.copied_from
                },
            };
            detached.taken.extend(group.sources.iter().cloned());
            detached.siblings.insert(group.key.clone(), sibling);
        }
        Ok(true)
    }

    /// Records the groups again, after the source rows have been written.
    pub(crate) fn attach_groups(
        &mut self,
        store: &'a Store,
        copied: &BTreeMap<Bytes, CopiedRow<'_>>,
        written: &[Source],
        Detached {
            siblings,
            mut taken,
            mut unknown,
        }: Detached,
    ) -> Result<(), Misuse> {
        let Some(directed) = moves_of(store).next() else {
            return Ok(());
        };
        for (place, sibling) in siblings {
            let group = self.copied_group(directed, place, sibling)?;
            self.path.groups().adopt_group(store, &group, false)?;
        }
        for (place, CopiedRow { row, sources }) in copied {
            let (sources, later) = (
                sources_among(store, place, sources),
                row.and_then(|it| it.later.as_ref()),
            );
            taken.extend(sources.iter().cloned());
            // The other cluster has changed the table's shape since this store was created.
            if row.is_some_and(|row| row.active_shape() != directed.stored_move().to_shape) {
                continue;
            }
            let (document, items) = (row.map(|it| it.image.document.clone()), later.map(|it| &it.items[..]));
            let target = TargetRow {
                sources,
                document: patch::restore(document, items.unwrap_or_default(), &mut Vec::new()),
                expires_at: row.and_then(|row| row.image.expires_at),
                copied_from: store.copied_from,
            };
            let mut group = self.copied_group(directed, place.clone(), target)?;
            if let Some(items) = items
                && move_groups::any_exists(&self.path.buffer, &group.sources)?
            {
                group.items = items.to_vec();
            }
            self.path.groups().adopt_group(store, &group, false)?;
            if row.is_some() {
                let items = patch::without(unknown.remove(place).unwrap_or_default(), &group.items);
                let holder = move_groups::holder_of(&self.path.buffer, store, place, &group.sources)?;
                if holder.id != store.id {
                    self.path
                        .remainders
                        .copy_displaced_values(&mut self.path.buffer, orphan(store, place), holder)?;
                    self.path
                        .remainders
                        .delete_displaced(&mut self.path.buffer, store.id, place)?;
                }
                self.path
                    .remainders
                    .displace(&mut self.path.buffer, holder, &store.table, store.version, &items)?;
            }
            self.move_again(store, &group)?;
        }
        for (table, key) in written.iter().filter(|source| !taken.contains(source)) {
            if let Some(directed) = moves_of(store).find(|one| one.stored_move().from == *table) {
                self.path.moves().record_absence(store, directed, key)?;
            }
        }
        Ok(())
    }

    /// Updates a group's target row, if this cluster is preparing an upgrade to the same layout.
    fn move_again(&mut self, store: &Store, group: &Group) -> Result<(), Misuse> {
        let mut running = self
            .tables
            .moving()
            .into_iter()
            .flat_map(|it| DirectedMove::all(it, false));
        let Some(directed) = running.find(|one| Some(one.stored_move().to) == store.target()) else {
            return Ok(());
        };
        for source in &group.sources {
            self.path.group_changes.record_regrouped(source.clone());
            self.path.buffer.record_unmoved(source.clone());
        }
        if !move_groups::any_exists(&self.path.buffer, &group.sources)? {
            self.path.moves().write_target(directed, &group.key, None)?;
            self.path.restore_orphan(directed, &group.record_key())?;
        }
        Ok(())
    }

    fn copied_group(&mut self, directed: DirectedMove<'a>, place: Bytes, row: TargetRow) -> Result<Group, Misuse> {
        let is_absent =
            row.document.is_none() && attempt(self.path.groups().derived_document(directed, &row.sources))?.is_none();
        let mut group = self
            .path
            .moves()
            .group_for(directed, place, row.sources, row.document, row.expires_at)?;
        group.copied_from = row.copied_from;
        if is_absent {
            group.items = vec![patch::Item::whole(None)];
        }
        // A migration replaces an expiry time that has passed with the log time, which is not a difference.
        let has_passed = |time: Option<TimeMs>| time.is_some_and(|time| time <= self.path.buffer.time);
        group
            .expiry
            .take_if(|it| has_passed(it.actual) && has_passed(it.derived));
        Ok(group)
    }
}
