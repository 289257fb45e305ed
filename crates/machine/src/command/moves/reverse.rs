//! Propagates the new version's writes back to the source rows, without losing values.
//!
//! A source row can have values that its target row lacks. To preserve them, the target row is converted back twice: as it
//! was before the write, and as it is now. Only the values in which the two results differ are changed in the source
//! row. The source rows exist until the change is finalized, so they need no remainders.

use bytes::Bytes;

use super::Moves;
use crate::command::buffer::{RowId, attempt};
use crate::command::move_groups::{self, DirectedMove};
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::Source;
use crate::{Misuse, MoveProgram, RunningMoves, TableId};

/// The state of a target row before the command.
#[derive(Debug, Clone)]
pub(super) struct Previous {
    document: Option<Bytes>,
    /// The key and the document of the linked source row.
    origin: Option<(Bytes, Bytes)>,
}

impl<'a> Moves<'_, 'a> {
    /// Records the state of the written rows, before any write is propagated back.
    pub(super) fn record_previous(&mut self, moving: &'a RunningMoves, written: &[Source]) -> Result<(), Misuse> {
        for directed in DirectedMove::all(moving, true) {
            let one = directed.stored_move();
            let is_pick = matches!(one.spec.back.document, Some(MoveProgram::Pick { .. }));
            let has_program = matches!(
                one.spec.back.document,
                Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. })
            );
            let can_lose = one.is_linked || one.is_converted || has_program || directed.is_merge();
            if move_groups::group_store(self.buffer, directed).is_none() || !can_lose {
                continue;
            }
            for (_, key) in written.iter().filter(|(table, _)| *table == one.to) {
                if self.group_changes.is_recreated(self.buffer, directed, key)? && (directed.is_alone() || !is_pick) {
                    continue;
                }
                let place = one
                    .is_linked
                    .then(|| move_groups::linked_key(self.buffer, directed, key));
                let origin = match place.transpose()?.flatten() {
                    Some(place) => self.old_document(directed, &place)?.map(|old| (place, old)),
                    None => None,
                };
                let document = self.buffer.stored().get(one.to, key)?.map(|row| row.document);
                let previous = &mut self.state.work.get_or_insert_default().previous;
                previous.insert((directed.number, key.clone()), Previous { document, origin });
            }
        }
        Ok(())
    }

    /// Removes written rows from the source keys that they leave, before another row of the command takes such a key.
    pub(super) fn release_keys(&mut self, moving: &'a RunningMoves, written: &[Source]) -> Result<(), Misuse> {
        for directed in DirectedMove::all(moving, true).filter(|one| written.len() > 1 && one.owns_target()) {
            let one = directed.stored_move();
            if !one.is_linked || move_groups::group_store(self.buffer, directed).is_none() {
                continue;
            }
            for (_, key) in written.iter().filter(|(table, _)| *table == one.to) {
                let Some(before) = move_groups::linked_key(self.buffer, directed, key)? else {
                    continue;
                };
                let place = match self.groups().source_document(directed, key)? {
                    Some(document) => self.original_key(directed, key, &document)?,
                    None => None,
                };
                if place.as_ref() != Some(&before) {
                    self.vacate(directed, key, &before)?;
                }
            }
        }
        Ok(())
    }

    /// Copies a target row's displaced values to its source row, if that has a new key.
    pub(super) fn return_displaced(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
    ) -> Result<(), Misuse> {
        let one = directed.stored_move();
        let is_relinked = |it: Previous| it.origin.is_none_or(|(original, _)| original != place);
        if one.is_linked
            && directed.owns_target()
            && self.previous(directed, key).is_some_and(is_relinked)
            && self.buffer.row(one.from, place)?.is_some()
        {
            self.writer()
                .copy_displaced(directed.source(key), directed.target(place))?;
        }
        Ok(())
    }

    /// Returns whether a merged row already gave the part `moved` under `place` before the command. Such a write must
    /// neither create nor delete the part.
    pub(super) fn is_part_unchanged(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
        moved: Option<&[u8]>,
        existing: Option<&[u8]>,
    ) -> Result<bool, Misuse> {
        let one = directed.stored_move();
        let previous = self.previous(directed, key).filter(|_| directed.is_merge());
        let Some(Previous {
            document: Some(document),
            origin,
        }) = previous
        else {
            return Ok(false);
        };
        if one.is_linked {
            let original = match origin {
                Some((original, _)) => Some(original),
                None => attempt(self.groups().target_key(directed, key, &document))?.flatten(),
            };
            if original.as_deref() != Some(place) || move_groups::linked_key(self.buffer, directed, key)? != original {
                return Ok(false);
            }
        } else if self.buffer.row(one.to, key)?.is_none() {
            return Ok(false);
        }
        let before = attempt(self.groups().moved_document(directed, key, Some(document), existing))?;
        Ok(before.is_some_and(|before| patch::is_equal(before.as_deref(), moved)))
    }

    pub(super) fn previous(&self, directed: DirectedMove<'a>, key: &[u8]) -> Option<Previous> {
        let previous = Some(&self.state.work.as_ref()?.previous).filter(|it| !it.is_empty())?;
        previous.get(&(directed.number, Bytes::copy_from_slice(key))).cloned()
    }

    /// Returns a source row as the previous version reads it.
    fn old_document(&mut self, directed: DirectedMove<'a>, place: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let one = directed.stored_move();
        let Some(row) = self.buffer.row(one.from, place)? else {
            return Ok(None);
        };
        let reader = self.tables.before.unwrap_or(self.tables.version);
        attempt(
            self.remainders
                .read_as(self.buffer, reader, directed.target(place), &row, one.from_shape),
        )
    }

    /// Records that the target row `key` is being propagated back to the source row `place`.
    pub(super) fn record_reached(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
    ) -> Result<(), Misuse> {
        if !directed.back || move_groups::group_store(self.buffer, directed).is_none() {
            return Ok(());
        }
        let reached = &mut self.state.work.get_or_insert_default().reached;
        reached.insert((directed.stored_move().from, Bytes::copy_from_slice(place)));
        if directed.is_alone() && self.group_changes.is_recreated(self.buffer, directed, key)? {
            self.write_target(directed, place, None)?;
        }
        Ok(())
    }

    /// Returns a target row's key in the source table. A row retains its original key, even if the reverse program
    /// computes another one, until a write changes that program's result.
    pub(super) fn original_key(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        document: &Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        let place = self.groups().target_key(directed, key, document)?;
        if let Some(Previous {
            document: Some(before),
            origin,
        }) = self.previous(directed, key)
            && let original = origin.map(|(original, _)| original)
            && original != place
            && (original.is_some() || directed.stored_move().spec.is_whole())
            && attempt(self.groups().target_key(directed, key, &before))?.as_ref() == Some(&place)
        {
            return Ok(original);
        }
        Ok(place)
    }

    /// Returns the result of propagating `document` back, in the shape of the previous version.
    fn reversed(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
        document: Option<Bytes>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        match attempt(self.groups().moved_document(directed, key, document, existing))?.flatten() {
            Some(moved) => attempt(self.groups().in_later_shape(directed, place, moved, false)),
            None => Ok(None),
        }
    }

    /// Adds the values that only the source row has to `after`, which is the result of propagating the target row `key`
    /// back. `existing` is the source row as the programs see it.
    pub(super) fn with_old_values(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
        after: Bytes,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(Previous { document, origin }) = self.previous(directed, key) else {
            return Ok(Some(after));
        };
        let one = directed.stored_move();
        let is_update = document.is_some() && self.buffer.row(one.to, key)?.is_some();
        // The values that a conversion drops belong to the source row, and do not follow a part to another row.
        let joins_row = one.is_converted && existing.is_some() && !directed.owns_target();
        let origin = origin.filter(|(original, _)| !joins_row || original == place);
        let document = document.filter(|_| origin.is_some() || !one.is_linked);
        let mut existing = existing.map(Bytes::copy_from_slice);
        let (original, mut actual) = match origin {
            Some((original, actual)) if original != place => {
                // The fields of other parts remain under the original key.
                if !directed.is_alone() {
                    existing = attempt(self.groups().in_later_shape(directed, &original, actual.clone(), true))?;
                }
                (original, Some(actual))
            }
            Some(_) | None => (Bytes::copy_from_slice(place), self.old_document(directed, place)?),
        };
        if actual.is_none() {
            return Ok(Some(after));
        }
        let mut before = self.reversed(directed, key, &original, document, existing.as_deref())?;
        let (mut writes, mut displaced) = (Vec::new(), Vec::new());
        for document in self.group_changes.overwritten_documents(one.to, key) {
            writes.extend(self.reversed(directed, key, &original, Some(document), existing.as_deref())?);
        }
        for written in writes.into_iter().chain([after]) {
            let split = patch::split(actual.as_deref(), before.as_deref(), Some(&written));
            displaced.extend(split.displaced);
            actual = patch::restore(Some(written.clone()), &split.kept, &mut displaced);
            before = Some(written);
        }
        if is_update || directed.is_alone() {
            self.displace_old(directed, directed.source(key), &displaced)?;
            self.displace_old(directed, directed.target(place), &displaced)?;
        }
        Ok(actual)
    }

    /// Displaces the old values of a target row that no longer has a key in the source table.
    pub(super) fn displace_unlinked(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        let Some(Previous {
            document,
            origin: Some((original, actual)),
        }) = self.previous(directed, key)
        else {
            return Ok(());
        };
        let before = self.reversed(directed, key, &original, document, None)?;
        let items = patch::difference(Some(&actual), before.as_deref());
        self.displace_old(directed, directed.source(key), &items)?;
        // A revert deletes the target row, so another part of a merged row must hold the values too.
        let forward = DirectedMove {
            back: false,
            ..directed
        };
        for (table, place) in move_groups::sources_of(self.buffer, forward, key)? {
            if self.buffer.row(table, &place)?.is_some() {
                let part = RowId::new(&directed.stored_move().spec.from, table, &place);
                return self.displace_old(directed, part, &items);
            }
        }
        Ok(())
    }

    fn displace_old(&mut self, directed: DirectedMove<'a>, at: RowId<'_>, items: &[Item]) -> Result<(), Misuse> {
        let version = self.tables.before.unwrap_or(self.tables.version).manifest.version;
        self.remainders
            .displace(self.buffer, at, &directed.stored_move().spec.from, version, items)
    }

    /// Returns the values of a source row that cannot be derived from the target tables.
    pub(crate) fn values_only_in_source(&mut self, table: TableId, key: &[u8]) -> Result<Vec<Item>, Misuse> {
        let mut moves = self
            .tables
            .moving()
            .into_iter()
            .flat_map(|it| DirectedMove::all(it, true));
        let Some(directed) = moves.find(|one| one.stored_move().from == table) else {
            return Ok(Vec::new());
        };
        let parts = move_groups::sources_of(self.buffer, directed, key)?;
        let derived = match attempt(self.groups().derived_document(directed, &parts))?.flatten() {
            Some(derived) => attempt(self.groups().in_later_shape(directed, key, derived, false))?,
            None => None,
        };
        let actual = self.old_document(directed, key)?;
        let mut items = patch::difference(actual.as_deref(), derived.as_deref());
        items.extend(self.undeclared_in_targets(directed, &parts)?);
        Ok(items)
    }
}
