//! Updates groups when the old version writes their source rows. See `storage.rs`.

use bytes::Bytes;

use super::MoveGroups;
use super::directed::DirectedMove;
use super::storage::{any_exists, group_of, group_store, orphan};
use crate::command::buffer::{RowBuffer, RowId, attempt};
use crate::tables::model::remainders::anchors::{DETOURS_BYTES_MAX, has_capacity, is_detour};
use crate::tables::model::remainders::rows::{Expiry, Group, Source, SourceRow};
use crate::tables::model::remainders::{Store, patch};
use crate::{Feature, Misuse, MoveProgram, TableId, TimeMs};

/// A group whose values may have been overwritten.
pub(crate) struct PendingGroup<'a> {
    store: &'a Store,
    directed: DirectedMove<'a>,
    group: Group,
    /// The source rows that the group's values refer to.
    before: Vec<SourceRow>,
    /// The source rows before the write, if the group has an anchor.
    stored: Vec<SourceRow>,
    /// The expiry time of the written row, if that is the reason for its deletion.
    expired: Option<TimeMs>,
}

fn row_of(rows: &[SourceRow], table: TableId) -> Option<&SourceRow> {
    rows.iter().find(|row| row.table == table)
}

impl<'a> MoveGroups<'_, 'a> {
    /// Returns the groups of a source row that is about to be written.
    pub(crate) fn groups_before_write(&mut self, at: RowId<'_>) -> Result<Vec<PendingGroup<'a>>, Misuse> {
        let mut pending = Vec::new();
        for store in self.buffer.stores() {
            let mut moves = store.moves().into_iter().flat_map(|it| DirectedMove::all(it, false));
            let Some(directed) = moves.find(|one| one.stored_move().from == at.id) else {
                continue;
            };
            // A write that is propagated back comes from the target table itself, whose groups are captured afterwards.
            if store.target().is_some() && self.tables.name(at.id).is_none() {
                continue;
            }
            if let Some(group) = group_of(self.buffer, store, at.id, at.key)? {
                let mut stored = self.source_rows(directed, &group.sources)?;
                let before = group.anchor.clone().unwrap_or_else(|| std::mem::take(&mut stored));
                let expired = if self.buffer.is_expired(at.id, at.key)? {
                    self.expiry.expiry_of(self.buffer, at.id, at.key)?
                } else {
                    self.expiry.due()
                };
                pending.push(PendingGroup {
                    store,
                    directed,
                    group,
                    before,
                    stored,
                    expired,
                });
            }
        }
        Ok(pending)
    }

    /// Displaces the values of a group that a write to one of its source rows has overwritten. If the programs cannot
    /// decide that, the decision is left to the next version with the group's layout.
    pub(crate) fn update_group(&mut self, pending: PendingGroup<'a>) -> Result<(), Misuse> {
        for source in &pending.group.sources {
            self.group_changes.record_regrouped(source.clone());
            // The backfill can have restored the whole group through another source row, before it links this one.
            if pending.store.target().is_some() {
                self.buffer.record_unmoved(source.clone());
            }
        }
        if self.detach_survivor(&pending)? {
            return Ok(());
        }
        self.reconcile(pending, true)
    }

    /// Retains a whole target row whose last source row has expired, if the new version has given it a longer life. That
    /// happens to the parts of a split row, which expires with its main part. Returns whether it has done so.
    fn detach_survivor(&mut self, pending: &PendingGroup<'a>) -> Result<bool, Misuse> {
        let PendingGroup { store, directed, .. } = *pending;
        let mut group = pending.group.clone();
        let survives = |it: &Expiry| it.derived == pending.expired && it.actual.is_none_or(|at| at > self.buffer.time);
        let Some(expiry) = group.expiry.filter(|it| pending.expired.is_some() && survives(it)) else {
            return Ok(false);
        };
        if group.anchor.is_some() || any_exists(self.buffer, &group.sources)? {
            return Ok(false);
        }
        let derived = self.derive(directed, &pending.before)?;
        let Some(document) = derived.and_then(|it| patch::restore(it, &group.items, &mut Vec::new())) else {
            return Ok(false);
        };
        self.remove_group(store, &group)?;
        let linked = directed.sharing_target().filter(|one| one.stored_move().is_linked);
        for one in linked {
            group.sources.retain(|(table, _)| *table != one.stored_move().from);
        }
        group.items = vec![patch::Item::whole(Some(document))];
        group.expiry = expiry.actual.map(|_| Expiry {
            derived: None,
            ..expiry
        });
        self.insert_group(store, &group)?;
        Ok(true)
    }

    /// Makes the decision that [`Self::update_group`] has left open, for a source row that is being moved.
    pub(crate) fn resolve_anchor(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let Some(store) = group_store(self.buffer, directed) else {
            return Ok(());
        };
        let group = group_of(self.buffer, store, directed.stored_move().from, key)?;
        let Some((before, group)) = group.and_then(|group| Some((group.anchor.clone()?, group))) else {
            return Ok(());
        };
        // A row that cannot be moved blocks the switch, and is examined again when it is repaired.
        if attempt(self.derived_document(directed, &group.sources))?.is_none() {
            return Ok(());
        }
        let pending = PendingGroup {
            store,
            directed,
            group,
            before,
            stored: Vec::new(),
            expired: None,
        };
        self.reconcile(pending, false)
    }

    fn reconcile(&mut self, pending: PendingGroup<'a>, may_defer: bool) -> Result<(), Misuse> {
        let PendingGroup {
            store,
            directed,
            mut group,
            before,
            stored,
            ..
        } = pending;
        let mut after = self.source_rows(directed, &group.sources)?;
        self.remove_group(store, &group)?;
        if !add_detour(&mut group, stored, &after) && self.buffer.tables.catalog.has(Feature::DisplacedDetours) {
            return self.displace_to(after.first(), store, &group.items);
        }
        if after == before && group.detours.is_empty() {
            group.anchor = None;
            return self.insert_group(store, &group);
        }
        let (old, mut new) = (self.derive(directed, &before)?, self.derive(directed, &after)?);
        let is_changed = |table: TableId| row_of(&before, table) != row_of(&after, table);
        let changed = directed
            .sharing_target()
            .filter(|one| is_changed(one.stored_move().from));
        let changed: Vec<_> = changed.collect();
        let mut is_unknown = old.is_none() || new.is_none();
        for one in changed.iter().filter(|one| one.direction().key.is_some()) {
            let [old, new] = [&before, &after].map(|rows| row_of(rows, one.stored_move().from));
            is_unknown |= self.key_for(*one, new)?.is_none() && self.key_for(*one, old)?.is_some();
        }
        if may_defer && is_unknown && can_anchor(&before, &after) {
            (group.anchor, group.is_rewritten) = (Some(before), true);
            return self.insert_group(store, &group);
        }
        group.anchor = None;
        self.follow_detours(store, directed, &mut group, old.as_ref(), after.first())?;
        let mut holder = after.iter().find(|row| is_changed(row.table)).cloned();
        for one in changed.into_iter().filter(|one| one.stored_move().is_linked) {
            let is_routed = self.update_link(one, &mut group, &before, &after)?;
            if is_routed {
                return self.insert_group(store, &group);
            }
        }
        let count = after.len();
        after.retain(|row| group.sources.iter().any(|(table, _)| *table == row.table));
        if after.len() < count {
            new = self.derive(directed, &after)?;
        }
        let displaced = match old.zip(new).filter(|_| !after.is_empty()) {
            Some((old, new)) => rebase_group(&mut group, old, new),
            None => {
                // The values of a deleted part are deleted with it, unless it is unknown which values those are.
                holder = holder.or_else(|| after.first().cloned());
                std::mem::take(&mut group.items)
            }
        };
        self.displace_to(holder.as_ref(), store, &displaced)?;
        if let Some(row) = holder.filter(|_| before.is_empty()) {
            let at = RowId::new(&store.table, row.table, &row.key);
            (self.remainders).copy_displaced_values(self.buffer, orphan(store, &group.key), at)?;
            self.remainders.delete_displaced(self.buffer, store.id, &group.key)?;
        }
        if after.is_empty() {
            return Ok(());
        }
        self.insert_group(store, &group)
    }

    /// Lists values as displaced from a source row, if there is one.
    fn displace_to(&mut self, holder: Option<&SourceRow>, store: &Store, items: &[patch::Item]) -> Result<(), Misuse> {
        holder.map_or(Ok(()), |row| {
            let at = RowId::new(&store.table, row.table, &row.key);
            (self.remainders).displace(self.buffer, at, &store.table, store.version, items)
        })
    }

    /// Removes a group's detours, and displaces the values that they have overwritten. `anchored` is the document that its
    /// anchor gives, if that is known.
    fn follow_detours(
        &mut self,
        store: &Store,
        directed: DirectedMove<'a>,
        group: &mut Group,
        anchored: Option<&Option<Bytes>>,
        holder: Option<&SourceRow>,
    ) -> Result<(), Misuse> {
        for detour in std::mem::take(&mut group.detours) {
            if let Some((anchored, holder)) = anchored.zip(holder)
                && let Some(derived) = self.derive(directed, &detour)?
            {
                let displaced = rebase_group(group, anchored.clone(), derived);
                let at = RowId::new(&store.table, holder.table, &holder.key);
                self.remainders
                    .displace(self.buffer, at, &store.table, store.version, &displaced)?;
            }
        }
        Ok(())
    }

    /// Changes the key of a group, or removes a source row from it, if that row's target key has changed. Returns
    /// whether the row still belongs to another target table, so that the group is unaffected.
    fn update_link(
        &mut self,
        one: DirectedMove<'a>,
        group: &mut Group,
        before: &[SourceRow],
        after: &[SourceRow],
    ) -> Result<bool, Misuse> {
        let table = one.stored_move().from;
        let Some(row) = row_of(after, table) else {
            group.sources.retain(|(other, _)| *other != table);
            return Ok(false);
        };
        let key = self.key_for(one, Some(row))?.flatten();
        if one.direction().key.is_none() || key == self.key_for(one, row_of(before, table))?.flatten() {
            return Ok(one.stored_move().spec.is_whole() && group.is_absent());
        }
        match key.filter(|_| group.sources.len() == 1 && !group.is_absent()) {
            Some(key) => (group.key, group.is_pinned) = (key, false),
            None => group.sources.retain(|(other, _)| *other != table),
        }
        Ok(false)
    }

    /// Returns the existing rows among `sources`, if possible in the shape that the moves read.
    fn source_rows(&mut self, directed: DirectedMove<'a>, sources: &[Source]) -> Result<Vec<SourceRow>, Misuse> {
        let (reader, mut rows) = (self.tables.before.unwrap_or(self.tables.version), Vec::new());
        for one in directed.sharing_target() {
            let (source, _) = one.sides();
            if let Some((table, key)) = sources.iter().find(|(table, _)| *table == source.id).cloned()
                && let Some(row) = self.buffer.row(table, &key)?
            {
                let read = attempt(
                    self.remainders
                        .read_as(self.buffer, reader, one.source(&key), &row, source.shape),
                )?;
                let (shape, document) = read.map_or((row.shape, row.document), |it| (source.shape, it));
                rows.push(SourceRow {
                    table,
                    key,
                    shape,
                    document,
                });
            }
        }
        Ok(rows)
    }

    /// Returns a source row as the programs of its move see it.
    fn program_document(&mut self, one: DirectedMove<'a>, row: &SourceRow) -> Result<Bytes, Misuse> {
        let (reader, (source, _)) = (self.tables.before.unwrap_or(self.tables.version), one.sides());
        let document = if row.shape == source.shape {
            row.document.clone()
        } else {
            self.buffer
                .convert(reader, source.name, &row.key, &row.document, row.shape, source.shape)?
        };
        self.in_later_shape(one, &row.key, document, true)
    }

    /// Returns the target key of a source row, if it has one. The outer `None` means that a program fails.
    fn key_for(&mut self, one: DirectedMove<'a>, row: Option<&SourceRow>) -> Result<Option<Option<Bytes>>, Misuse> {
        let Some(row) = row else {
            return Ok(Some(None));
        };
        attempt((self.program_document(one, row)).and_then(|document| self.target_key(one, &row.key, &document)))
    }

    /// Returns the result of moving `rows` into an empty table, or `None` if a program fails or is missing.
    fn derive(&mut self, directed: DirectedMove<'a>, rows: &[SourceRow]) -> Result<Option<Option<Bytes>>, Misuse> {
        let mut derived = None;
        for one in directed.sharing_target() {
            let Some(row) = row_of(rows, one.stored_move().from) else {
                continue;
            };
            let moved = (self.program_document(one, row))
                .and_then(|document| self.moved_document(one, &row.key, Some(document), derived.as_deref()));
            match attempt(moved)? {
                Some(moved) if has_key_program(self.buffer, one) => derived = moved,
                Some(_) | None => return Ok(None),
            }
        }
        Ok(Some(derived))
    }
}

/// Returns `false` if a move has a key program that this cluster cannot run.
fn has_key_program<'a>(buffer: &RowBuffer<'a>, one: DirectedMove<'a>) -> bool {
    match one.direction().key {
        None => true,
        Some(MoveProgram::Jq { .. }) => {
            (buffer.tables.catalog.transform_for(buffer.application(), one.moving)).is_some()
        }
        Some(_) => buffer.tables.other_version(one.moving.to).is_some(),
    }
}

/// Returns whether the source rows `before` can be a group's anchor, which a later version compares with the current rows.
///
/// An anchor is a copy. If one of its rows was deleted, it would retain deleted data. If it had no rows, a row that is
/// created and deleted again would leave no difference to detect.
fn can_anchor(before: &[SourceRow], after: &[SourceRow]) -> bool {
    !before.is_empty() && before.iter().all(|row| row_of(after, row.table).is_some())
}

/// Adds the source rows `stored` to an anchored group's detours, if replacing them with `after` would hide a change.
/// Returns false if the group has no capacity for them.
fn add_detour(group: &mut Group, stored: Vec<SourceRow>, after: &[SourceRow]) -> bool {
    // For each source row that needs a detour, whether it has the capacity.
    let needs = Vec::from_iter(group.anchor.iter().flatten().filter_map(|anchor| {
        let detours = group.detours.iter().filter_map(|rows| row_of(rows, anchor.table));
        let detours: Vec<&[u8]> = detours.map(|row| &row.document[..]).collect();
        let (stored, after) = row_of(&stored, anchor.table).zip(row_of(after, anchor.table))?;
        is_detour(&anchor.document, &detours, &stored.document, &after.document)
            .then(|| has_capacity(&detours, &stored.document))
    }));
    let rows = group.detours.iter().flatten().chain(&stored);
    let is_added = needs.contains(&true) && rows.map(|row| row.document.len()).sum::<usize>() <= DETOURS_BYTES_MAX;
    group.detours.extend(is_added.then_some(stored));
    // A detour must not outlive a row that it copies.
    group
        .detours
        .retain(|rows| rows.iter().all(|row| row_of(after, row.table).is_some()));
    is_added || needs.is_empty()
}

/// Updates a group whose derived document changes from `before` to `after`. Returns the displaced values.
pub(crate) fn rebase_group(group: &mut Group, before: Option<Bytes>, after: Option<Bytes>) -> Vec<patch::Item> {
    let mut displaced = Vec::new();
    if patch::is_equal(before.as_deref(), after.as_deref()) {
        return displaced;
    }
    let actual = patch::restore(before.clone(), &group.items, &mut displaced);
    let split = patch::split(actual.as_deref(), before.as_deref(), after.as_deref());
    displaced.extend(split.displaced);
    // Writing a row replaces its expiry time.
    (group.items, group.expiry, group.is_rewritten) = (split.kept, None, true);
    displaced
}
