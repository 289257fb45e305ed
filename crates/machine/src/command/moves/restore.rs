//! Ensures that moving rows forward loses nothing: applies the groups of an earlier attempt (`move_groups`), and reports
//! the rows that no move takes.

use bytes::Bytes;

use super::Moves;
use crate::command::buffer::{RowId, attempt};
use crate::command::move_groups::{self, DirectedMove, orphan, rebase_group};
use crate::command::remainders;
use crate::tables::model::remainders::rows::Group;
use crate::tables::model::remainders::{Store, patch};
use crate::{Misuse, RunningMoves};

impl<'a> Moves<'_, 'a> {
    fn source_group(&self, directed: DirectedMove<'a>, key: &[u8]) -> Result<Option<Group>, Misuse> {
        let store = move_groups::group_store(self.buffer, directed);
        store.map_or(Ok(None), |store| {
            move_groups::group_of(self.buffer, store, directed.stored_move().from, key)
        })
    }

    /// Returns a source row's key in the target table, which is the key that the new version has given it, if any.
    pub(super) fn restored_key(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: &Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        match self.source_group(directed, key)? {
            Some(group) if group.is_absent() => Ok(None),
            Some(group) if group.is_pinned => Ok(Some(group.key)),
            group => Ok(self
                .groups()
                .target_key(directed, key, document)?
                .or(group.map(|it| it.key))),
        }
    }

    /// Returns the target row `place` with its group applied. `moved` is the result of moving the source row `key`.
    pub(super) fn restored_document(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
        moved: Option<Bytes>,
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(store) = move_groups::group_store(self.buffer, directed) else {
            return Ok(moved);
        };
        let had_group = self
            .group_changes
            .is_regrouped(&(directed.stored_move().from, Bytes::copy_from_slice(key)));
        let mut group = match move_groups::group_at(self.buffer, directed, place)? {
            Some(group) => group,
            // `moved` can still contain values that the removed group had restored.
            None if had_group => {
                let sources = move_groups::sources_of(self.buffer, directed, place)?;
                return Ok(attempt(self.groups().derived_document(directed, &sources))?.unwrap_or(moved));
            }
            None => return Ok(moved),
        };
        let mut displaced = self.join_sources(directed, store, place, &mut group)?;
        if self.buffer.row(directed.stored_move().from, key)?.is_some() {
            self.remainders
                .copy_displaced_values(self.buffer, orphan(store, place), directed.source(key))?;
            self.remainders.delete_displaced(self.buffer, store.id, place)?;
        }
        let Some(derived) = attempt(self.groups().derived_document(directed, &group.sources))? else {
            return Ok(moved);
        };
        let restored = patch::restore(derived, &group.items, &mut displaced);
        self.remainders.displace(
            self.buffer,
            directed.source(key),
            &store.table,
            store.version,
            &displaced,
        )?;
        Ok(restored)
    }

    /// Adds the source rows that the old version has created for a group's target row. Returns the displaced values.
    fn join_sources(
        &mut self,
        directed: DirectedMove<'a>,
        store: &Store,
        place: &[u8],
        group: &mut Group,
    ) -> Result<Vec<patch::Item>, Misuse> {
        let mut displaced = Vec::new();
        let mut joined = move_groups::sources_of(self.buffer, directed, place)?;
        joined.retain(|(table, _)| group.sources.iter().all(|(known, _)| known != table));
        // Two whole rows with the same target key are a conflict, which blocks the switch.
        if directed.stored_move().spec.is_whole() {
            joined.truncate(usize::from(group.sources.is_empty()));
        }
        if !group.sources.is_empty()
            && let Some(orphan) = remainders::read_record::<Group>(self.buffer, store, &Group::orphan_key(place))?
        {
            self.groups().remove_group(store, &orphan)?;
            displaced.extend(orphan.items);
        }
        if joined.is_empty() {
            return Ok(displaced);
        }
        for (table, key) in &joined {
            if let Some(other) = move_groups::group_of(self.buffer, store, *table, key)? {
                self.groups().remove_group(store, &other)?;
                displaced.extend(other.items);
            }
        }
        self.groups().remove_group(store, group)?;
        let before = attempt(self.groups().derived_document(directed, &group.sources))?.flatten();
        group.sources.extend(joined);
        let after = attempt(self.groups().derived_document(directed, &group.sources))?.flatten();
        displaced.extend(rebase_group(group, before, after));
        self.groups().insert_group(store, group)?;
        Ok(displaced)
    }

    /// Writes the target row of the group under `key` if it has no source row. Returns whether it has done so.
    pub(crate) fn write_orphan(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<bool, Misuse> {
        let Some(store) = move_groups::group_store(self.buffer, directed) else {
            return Ok(false);
        };
        let Some(group) = remainders::read_record::<Group>(self.buffer, store, key)? else {
            return Ok(false);
        };
        if move_groups::any_exists(self.buffer, &group.sources)? {
            return Ok(false);
        }
        // The old version may have created a row for the same key. Moving that row has then updated the group.
        if self.buffer.row(directed.stored_move().to, &group.key)?.is_some() {
            return Ok(false);
        }
        // The next write to the row finds its group by the link, so a source that does not exist must not be recorded.
        let mut updated = group.clone();
        updated.sources = move_groups::sources_of(self.buffer, directed, &group.key)?;
        if updated != group {
            self.groups().remove_group(store, &group)?;
            self.groups().insert_group(store, &updated)?;
        }
        self.remainders
            .copy_displaced_values(self.buffer, orphan(store, &group.key), directed.target(&group.key))?;
        let document = patch::restore(None, &group.items, &mut Vec::new());
        self.write_target(directed, &group.key, document)?;
        self.derive_expiry(directed, &group.key)?;
        self.indexes.update_indexes(self.buffer, self.remainders, self.checks)?;
        Ok(true)
    }

    /// Turns a restored row that has no source row into a displaced value of the target row `rival`. Its key takes the
    /// place of a field's name.
    fn displace_orphan(
        &mut self,
        directed: DirectedMove<'a>,
        store: &Store,
        group: &Group,
        rival: &[u8],
    ) -> Result<(), Misuse> {
        let item = patch::Item {
            pointer: patch::pointer_to("", &String::from_utf8_lossy(&group.key)),
            value: patch::restore(None, &group.items, &mut Vec::new()),
        };
        let sources = move_groups::sources_of(self.buffer, directed, rival)?;
        for at in [
            move_groups::holder_of(self.buffer, store, rival, &sources)?,
            directed.target(rival),
        ] {
            self.remainders
                .copy_displaced_values(self.buffer, orphan(store, &group.key), at)?;
            self.remainders.displace(
                self.buffer,
                at,
                &store.table,
                store.version,
                std::slice::from_ref(&item),
            )?;
        }
        self.remainders.delete_displaced(self.buffer, store.id, &group.key)?;
        self.groups().remove_group(store, group)?;
        self.write_target(directed, &group.key, None)?;
        self.derive_expiry(directed, &group.key)?;
        self.indexes.update_indexes(self.buffer, self.remainders, self.checks)
    }

    /// Displaces the values of a target row's group that affect any of `fields`, and queues the row for
    /// [`Self::move_queued_row`]. Returns whether there were any. `rival` is the row with the same values.
    pub(crate) fn displace_moved_fields(
        &mut self,
        at: RowId<'_>,
        fields: &[String],
        rival: &[u8],
    ) -> Result<bool, Misuse> {
        let moving = self.tables.moving().filter(|it| !self.tables.propagates_back(it));
        let moves = moving.into_iter().flat_map(|it| DirectedMove::all(it, false));
        for directed in moves.filter(|one| one.stored_move().to == at.id) {
            let Some((store, mut group)) = move_groups::group_store(self.buffer, directed).zip(move_groups::group_at(
                self.buffer,
                directed,
                at.key,
            )?) else {
                break;
            };
            if !move_groups::any_exists(self.buffer, &group.sources)? {
                return self.displace_orphan(directed, store, &group, rival).map(|()| true);
            }
            let source = group.sources.iter().find(|it| it.0 == directed.stored_move().from);
            let Some((table, key)) = source.cloned() else {
                continue;
            };
            let is_affected = |item: &mut patch::Item| fields.iter().any(|field| item.overlaps(field));
            let displaced: Vec<_> = group.items.extract_if(.., is_affected).collect();
            if displaced.is_empty() || self.buffer.row(table, &key)?.is_none() {
                continue;
            }
            self.groups().remove_group(store, &group)?;
            self.groups().insert_group(store, &group)?;
            self.remainders.displace(
                self.buffer,
                directed.source(&key),
                &store.table,
                store.version,
                &displaced,
            )?;
            self.group_changes.record_regrouped((table, key.clone()));
            self.state
                .work
                .get_or_insert_default()
                .again
                .push((directed.number, key));
            return Ok(true);
        }
        Ok(false)
    }

    /// Copies the displaced values of a source row to the first of its target rows.
    pub(super) fn move_displaced(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
    ) -> Result<(), Misuse> {
        if self.buffer.row(directed.stored_move().to, place)?.is_none() {
            return Ok(());
        }
        if directed.owns_target() && self.group_changes.is_recreated(self.buffer, directed, key)? {
            self.remainders
                .delete_displaced(self.buffer, directed.stored_move().to, place)?;
        }
        for earlier in directed.sharing_source().filter(|one| one.number < directed.number) {
            let one = earlier.stored_move();
            if !one.is_linked && self.buffer.row(one.to, key)?.is_some() {
                return self.writer().copy_displaced(directed.source(key), earlier.target(key));
            }
        }
        self.writer()
            .copy_displaced(directed.source(key), directed.target(place))
    }

    /// Fails if no move takes an existing source row. The first move from its table decides this for all of them,
    /// because a null key or document can route a row to another move.
    pub(super) fn require_taken(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        if move_groups::group_store(self.buffer, directed).is_none() {
            return Ok(());
        }
        if place.is_none() && self.omits_fields(directed, key)? {
            return Err(directed.failed_with(key, "no move takes its listed fields, because their new key is null"));
        }
        if !directed.is_first_of_source() {
            return Ok(());
        }
        if let Some(place) = place
            && self.buffer.row(directed.stored_move().to, place)?.is_some()
        {
            return Ok(());
        }
        for one in directed.sharing_source() {
            // A move that fails reports the row itself.
            if attempt(self.takes(one, key))? != Some(false) {
                return Ok(());
            }
        }
        let what = if place.is_some() { "document" } else { "key" };
        Err(directed.failed_with(key, format!("no move takes this row, because its new {what} is null")))
    }

    /// Returns whether a row has any of the fields that a move lists, and no move with those fields takes the row.
    fn omits_fields(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<bool, Misuse> {
        let program = &directed.direction().document;
        if !matches!(program, Some(crate::MoveProgram::Pick { .. })) {
            return Ok(false);
        }
        for one in directed
            .sharing_source()
            .filter(|one| one.direction().document == *program)
        {
            if attempt(self.takes(one, key))? != Some(false) {
                return Ok(false);
            }
        }
        let document = self.groups().source_document(directed, key)?;
        Ok(self.groups().moved_document(directed, key, document, None)?.is_some())
    }

    fn takes(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<bool, Misuse> {
        let Some(document) = self.groups().source_document(directed, key)? else {
            return Ok(false);
        };
        if let Some(group) = self.source_group(directed, key)? {
            // An absent part was deleted, but an absent whole row must be in another table.
            return Ok(!group.is_absent() || directed.moving.is_part(directed.number));
        }
        Ok(self.groups().target_key(directed, key, &document)?.is_some()
            && self
                .groups()
                .moved_document(directed, key, Some(document), None)?
                .is_some())
    }

    /// Moves one of the rows whose values were displaced forward again. Returns whether there was one.
    pub(crate) fn move_queued_row(&mut self, moving: &'a RunningMoves) -> Result<bool, Misuse> {
        let Some((number, key)) = self.state.work.as_mut().and_then(|work| work.again.pop()) else {
            return Ok(false);
        };
        let back = false;
        self.propagate_batch(DirectedMove { moving, number, back }, [&key])?;
        Ok(true)
    }
}
