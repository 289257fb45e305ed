//! Records the groups of the rows that the new version has written. See `move_groups`.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Moves;
use crate::command::buffer::attempt;
use crate::command::move_groups::{self, DirectedMove, orphan};
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::{Expiry, Group, Source};
use crate::{Misuse, RunningMoves, TimeMs};

impl<'a> Moves<'_, 'a> {
    /// Replaces the groups of the target rows `written`, and of all target rows that share a source row with them. All
    /// writes must have been propagated back.
    pub(super) fn capture_groups(&mut self, moving: &'a RunningMoves, written: &[Source]) -> Result<(), Misuse> {
        self.group_changes.clear();
        let reached = self.state.work.as_mut().map(|work| {
            work.previous.clear();
            std::mem::take(&mut work.reached)
        });
        if !moving.switched || self.buffer.stores().is_empty() {
            return Ok(());
        }
        let mut targets: BTreeSet<Source> = written.iter().cloned().collect();
        for (table, key) in reached.unwrap_or_default() {
            for directed in DirectedMove::all(moving, false).filter(|one| one.stored_move().from == table) {
                let place = self.reset_group(directed, &key)?;
                targets.extend(place.map(|place| (directed.stored_move().to, place)));
            }
        }
        for (table, place) in targets {
            if let Some(directed) = DirectedMove::all(moving, false).find(|one| one.stored_move().to == table) {
                self.capture_group(directed, place)?;
            }
        }
        Ok(())
    }

    /// Removes the group of a source row, and returns the key of its target row. If it has none although the move would
    /// create one, records the absence.
    fn reset_group(&mut self, directed: DirectedMove<'a>, key: &Bytes) -> Result<Option<Bytes>, Misuse> {
        let (one, Some(store)) = (directed.stored_move(), move_groups::group_store(self.buffer, directed)) else {
            return Ok(None);
        };
        // The group of a target row with one fixed source row is replaced when that target row is captured.
        if (one.is_linked || !directed.is_alone())
            && let Some(group) = move_groups::group_of(self.buffer, store, one.from, key)?
        {
            self.groups().remove_group(store, &group)?;
        }
        if !one.is_linked {
            return Ok(Some(key.clone()));
        }
        let place = move_groups::linked_key(self.buffer, directed, key)?;
        if place.is_none() {
            self.record_absence(store, directed, key)?;
        }
        Ok(place)
    }

    /// Records that a source row has no target row, if the move would create one.
    pub(crate) fn record_absence(
        &mut self,
        store: &Store,
        directed: DirectedMove<'a>,
        key: &Bytes,
    ) -> Result<(), Misuse> {
        let sources = vec![(directed.stored_move().from, key.clone())];
        if let Some(key) = self.groups().derived_key(directed, key)?
            && attempt(self.groups().derived_document(directed, &sources))?
                .flatten()
                .is_some()
        {
            let items = vec![Item::whole(None)];
            self.groups().insert_group(
                store,
                &Group {
                    key,
                    sources,
                    items,
                    ..Group::default()
                },
            )?;
        }
        Ok(())
    }

    fn capture_group(&mut self, directed: DirectedMove<'a>, place: Bytes) -> Result<(), Misuse> {
        let (table, Some(store)) = (
            directed.stored_move().to,
            move_groups::group_store(self.buffer, directed),
        ) else {
            return Ok(());
        };
        let known = move_groups::group_at(self.buffer, directed, &place)?;
        let sources = move_groups::sources_of(self.buffer, directed, &place)?;
        let actual = self.buffer.row(table, &place)?.map(|row| row.document);
        self.remainders.delete_displaced(self.buffer, store.id, &place)?;
        if actual.is_some() && !move_groups::any_exists(self.buffer, &sources)? {
            self.remainders
                .copy_displaced_values(self.buffer, directed.target(&place), orphan(store, &place))?;
        }
        let expires_at = self.expiry.expiry_of(self.buffer, table, &place)?;
        let group = self.group_for(directed, place, sources, actual, expires_at)?;
        match known {
            Some(known) if known.expiry.is_some() || known.sources != group.sources || group.is_empty() => {
                self.groups().remove_group(store, &known)?;
            }
            Some(known) if known == group => return Ok(()),
            // The new record overwrites it.
            Some(_) | None => {}
        }
        self.groups().insert_group(store, &group)
    }

    /// Returns the difference between the target row `place`, and the result of moving `sources`.
    pub(crate) fn group_for(
        &mut self,
        directed: DirectedMove<'a>,
        place: Bytes,
        sources: Vec<Source>,
        actual: Option<Bytes>,
        expires_at: Option<TimeMs>,
    ) -> Result<Group, Misuse> {
        let derived = attempt(self.groups().derived_document(directed, &sources))?.flatten();
        let mut is_pinned = false;
        for one in directed.sharing_target().filter(|one| one.stored_move().is_linked) {
            // A link can lead from or to a part that does not exist.
            if let Some((table, key)) = sources.iter().find(|(table, _)| *table == one.stored_move().from)
                && self.buffer.row(*table, key)?.is_some()
            {
                is_pinned |= self.groups().derived_key(one, key)?.as_ref() != Some(&place);
            }
        }
        let expiry = Expiry {
            actual: expires_at,
            derived: move_groups::derived_expiry(self.buffer, self.expiry, directed, &sources)?,
        };
        Ok(Group {
            key: place,
            is_pinned,
            sources,
            items: patch::difference(actual.as_deref(), derived.as_deref()),
            expiry: (actual.is_some() && expiry.actual != expiry.derived).then_some(expiry),
            ..Group::default()
        })
    }
}
