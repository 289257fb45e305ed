//! Groups: the remainders of a move's target rows, stored under their source rows.
//!
//! A revert deletes the target tables. Each write of the new version therefore records what the moves could not derive
//! from the source rows (`capture.rs`), and the next upgrade applies that again (`restore.rs`). Writes of the old
//! version update the groups (`updates.rs`). This file stores them.

use bytes::Bytes;

use super::DirectedMove;
use crate::command::context::remainders::attempt;
use crate::command::context::{CommandContext, RowId};
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::rows::{Group, Source};
use crate::tables::model::timers::owner_of_rows;
use crate::{Misuse, Row, TableId};

/// Returns the location of the displaced values of a target row that has no source row to hold them.
pub(super) fn orphan<'r>(store: &'r Store, key: &'r [u8]) -> RowId<'r> {
    RowId::new(&store.table, store.id, key)
}

impl<'a> CommandContext<'a> {
    /// Returns the store of a running move's target table. A move that began below level 4 has none.
    pub(super) fn group_store(&self, directed: DirectedMove<'_>) -> Option<&'a Store> {
        let target = Some(directed.stored_move().to);
        self.stores().iter().find(|store| store.target() == target)
    }

    /// Returns the group that has the given source row.
    pub(super) fn group_of(&self, store: &Store, table: TableId, key: &[u8]) -> Result<Option<Group>, Misuse> {
        if !self.has_records(store)? {
            return Ok(None);
        }
        let is_merged = store.moves().is_none_or(|it| it.moves.len() > 1);
        let alias = is_merged.then(|| self.row(store.id, &Group::alias_key(table, key)));
        match alias.transpose()?.flatten() {
            Some(alias) => self.record(store, &alias.document),
            None => self.record(store, &Group::source_key(table, key)),
        }
    }

    /// Returns the groups that a row has as a source of reverted moves, other than those that are running again.
    pub(in crate::command::context) fn reverted_groups(
        &self,
        table: TableId,
        key: &[u8],
    ) -> Result<Vec<(&'a Store, Group)>, Misuse> {
        let mut groups = Vec::new();
        for store in self
            .stores()
            .iter()
            .filter(|it| it.target().is_none() && it.has_source(table))
        {
            groups.extend(self.group_of(store, table, key)?.map(|group| (store, group)));
        }
        Ok(groups)
    }

    /// Removes the groups of a row whose table is being deleted. Its move has copied their values.
    pub(crate) fn remove_reverted_groups(&mut self, table: TableId, key: &[u8]) -> Result<(), Misuse> {
        self.remove_reverted_steps(table, key)?;
        let groups = self.reverted_groups(table, key)?;
        groups
            .iter()
            .try_for_each(|(store, group)| self.remove_group(store, group))
    }

    /// Returns the group of the target row `place`.
    pub(super) fn group_at(&self, directed: DirectedMove<'a>, place: &[u8]) -> Result<Option<Group>, Misuse> {
        let Some(store) = self.group_store(directed) else {
            return Ok(None);
        };
        if !self.has_records(store)? {
            return Ok(None);
        }
        for (table, key) in self.sources_of(directed, place)? {
            if let Some(group) = self.group_of(store, table, &key)? {
                return Ok(Some(group));
            }
        }
        self.record(store, &Group::orphan_key(place))
    }

    pub(super) fn insert_group(&mut self, store: &Store, group: &Group) -> Result<(), Misuse> {
        if group.is_empty() {
            return Ok(());
        }
        self.write_group(store, group, true)
    }

    /// Inserts a group from another cluster, in place of the groups that its source rows have.
    pub(crate) fn adopt_group(&mut self, store: &Store, group: &Group, has_sources: bool) -> Result<(), Misuse> {
        // Source rows that had expired are not copied.
        if has_sources && !self.any_exists(&group.sources)? {
            return Ok(());
        }
        for (table, key) in &group.sources {
            if let Some(known) = self.group_of(store, *table, key)? {
                self.remove_group(store, &known)?;
            }
        }
        self.insert_group(store, group)
    }

    pub(super) fn remove_group(&mut self, store: &Store, group: &Group) -> Result<(), Misuse> {
        self.write_group(store, group, false)
    }

    fn write_group(&mut self, store: &Store, group: &Group, is_present: bool) -> Result<(), Misuse> {
        let key = group.record_key();
        for (table, source) in group.sources.iter().skip(1) {
            let alias = is_present.then(|| Row::system(key.clone()));
            (self.effects.writes).insert(store.id, &Group::alias_key(*table, source), alias);
        }
        if let Some(at) = group.expiry.and_then(|expiry| expiry.actual) {
            let owner = owner_of_rows(self.application(), store.id);
            self.put_timer(&owner, &key, is_present.then_some((at, &[][..])))?;
        }
        self.put_record(store, &key, is_present.then_some(group))
    }

    /// Deletes the values of the group under `key`, whose own expiry time has passed.
    pub(crate) fn expire_group(&mut self, store: &'a Store, key: &[u8]) -> Result<(), Misuse> {
        let Some(mut group) = self.record::<Group>(store, key)? else {
            return Ok(());
        };
        if !self.any_exists(&group.sources)? {
            self.delete_displaced(store.id, &group.key)?;
            return self.remove_group(store, &group);
        }
        // The expiry time remains, because the row would otherwise be derived again as a permanent row.
        let derived = match store.moves().and_then(|moves| DirectedMove::all(moves, false).next()) {
            Some(directed) => self.derived_expiry(directed, &group.sources)?,
            None => None,
        };
        if group.anchor.is_none() && group.expiry.is_some_and(|expiry| expiry.derived == derived) {
            group.items.clear();
        }
        self.put_record(store, key, Some(&group))
    }

    /// Returns the row with which the displaced values of the target row `place` survive a revert.
    pub(super) fn holder<'r>(
        &self,
        store: &'r Store,
        place: &'r [u8],
        sources: &'r [Source],
    ) -> Result<RowId<'r>, Misuse> {
        for (table, key) in sources {
            if self.row(*table, key)?.is_some() {
                return Ok(RowId::new(&store.table, *table, key));
            }
        }
        Ok(orphan(store, place))
    }

    pub(super) fn any_exists(&self, rows: &[Source]) -> Result<bool, Misuse> {
        for (table, key) in rows {
            if self.row(*table, key)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the rows from which the row `place` is derived in this direction, at most one per move. The rows of
    /// moves that do not change keys are included even if they do not exist.
    pub(super) fn sources_of(&self, directed: DirectedMove<'a>, place: &[u8]) -> Result<Vec<Source>, Misuse> {
        let mut sources = Vec::new();
        for one in directed.sharing_target() {
            let key = if one.stored_move().is_linked {
                self.linked_key(DirectedMove { back: !one.back, ..one }, place)?
            } else {
                Some(Bytes::copy_from_slice(place))
            };
            sources.extend(key.map(|key| (one.sides().0.id, key)));
        }
        Ok(sources)
    }

    /// Returns the row that a move reads in this direction, in the shape that its programs expect.
    pub(super) fn source_document(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let reader = self.tables.before.filter(|_| !directed.back);
        self.document_at(directed, !directed.back, reader.unwrap_or(self.tables.version), key)
    }

    /// Returns the document that moving `sources` into an empty table would give.
    pub(super) fn derived_document(
        &mut self,
        directed: DirectedMove<'a>,
        sources: &[Source],
    ) -> Result<Option<Bytes>, Misuse> {
        let mut derived = None;
        for one in directed.sharing_target() {
            if let Some((_, key)) = sources.iter().find(|(table, _)| *table == one.sides().0.id)
                && let Some(document) = self.source_document(one, key)?
            {
                derived = self.moved_document(one, key, Some(document), derived.as_deref())?;
            }
        }
        Ok(derived)
    }

    /// Returns the key that a move computes for a source row. Returns `None` if it is null, or if a program fails.
    pub(super) fn derived_key(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        if directed.direction().key.is_none() {
            return Ok(Some(Bytes::copy_from_slice(key)));
        }
        let Some(document) = attempt(self.source_document(directed, key))?.flatten() else {
            return Ok(None);
        };
        Ok(attempt(self.target_key(directed, key, &document))?.flatten())
    }
}
