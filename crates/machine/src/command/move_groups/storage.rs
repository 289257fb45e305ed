//! Groups: the remainders of a move's target rows, stored under their source rows.
//!
//! A revert deletes the target tables. Each write of the new version therefore records what the moves could not derive
//! from the source rows (`moves/capture.rs`), and the next upgrade applies that again (`moves/restore.rs`). Writes
//! of the old version update the groups (`updates.rs`). This file stores them.

use super::MoveGroups;
use super::directed::DirectedMove;
use super::expiry::derived_expiry;
use super::links::sources_of;
use crate::command::buffer::{RowBuffer, RowId};
use crate::command::remainders;
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::rows::{Group, Source};
use crate::tables::model::timers::owner_of_rows;
use crate::{ClusterId, Misuse, Row, TableId};

/// Returns the location of the displaced values of a target row that has no source row to hold them.
pub(crate) fn orphan<'r>(store: &'r Store, key: &'r [u8]) -> RowId<'r> {
    RowId::new(&store.table, store.id, key)
}

impl<'a> MoveGroups<'_, 'a> {
    /// Removes the groups of a row whose table is being deleted. Its move has copied their values.
    pub(crate) fn remove_reverted_groups(&mut self, table: TableId, key: &[u8]) -> Result<(), Misuse> {
        let groups = reverted_groups(self.buffer, table, key)?;
        groups
            .iter()
            .try_for_each(|(store, group)| self.remove_group(store, group))
    }

    pub(crate) fn insert_group(&mut self, store: &Store, group: &Group) -> Result<(), Misuse> {
        if group.is_empty() {
            return Ok(());
        }
        self.write_group(store, group, true)
    }

    /// Inserts a group from another cluster, in place of the groups that its source rows have.
    pub(crate) fn adopt_group(&mut self, store: &Store, group: &Group, has_sources: bool) -> Result<(), Misuse> {
        // Source rows that had expired are not copied.
        if has_sources && !any_exists(self.buffer, &group.sources)? {
            return Ok(());
        }
        for (table, key) in &group.sources {
            if let Some(known) = group_of(self.buffer, store, *table, key)? {
                self.remove_group(store, &known)?;
            }
        }
        self.insert_group(store, group)
    }

    pub(crate) fn remove_group(&mut self, store: &Store, group: &Group) -> Result<(), Misuse> {
        self.write_group(store, group, false)
    }

    fn write_group(&mut self, store: &Store, group: &Group, is_present: bool) -> Result<(), Misuse> {
        let key = group.record_key();
        for (table, source) in group.sources.iter().skip(1) {
            let alias = is_present.then(|| Row::system(key.clone()));
            self.buffer.insert(store.id, &Group::alias_key(*table, source), alias);
        }
        if let Some(at) = group.expiry.and_then(|expiry| expiry.actual) {
            let owner = owner_of_rows(self.buffer.application(), store.id);
            self.timers
                .put_timer(self.buffer, &owner, &key, is_present.then_some((at, &[][..])))?;
        }
        self.remainders
            .put_record(self.buffer, store, &key, is_present.then_some(group))
    }

    /// Deletes the values of the group under `key`, whose own expiry time has passed.
    pub(crate) fn expire_group(&mut self, store: &'a Store, key: &[u8]) -> Result<(), Misuse> {
        let Some(mut group) = remainders::read_record::<Group>(self.buffer, store, key)? else {
            return Ok(());
        };
        if !any_exists(self.buffer, &group.sources)? {
            self.remainders.delete_displaced(self.buffer, store.id, &group.key)?;
            return self.remove_group(store, &group);
        }
        // The expiry time remains, because the row would otherwise be derived again as a permanent row.
        let derived = match store.moves().and_then(|moves| DirectedMove::all(moves, false).next()) {
            Some(directed) => derived_expiry(self.buffer, self.expiry, directed, &group.sources)?,
            None => None,
        };
        if group.anchor.is_none() && group.expiry.is_some_and(|expiry| expiry.derived == derived) {
            group.items.clear();
        }
        self.remainders.put_record(self.buffer, store, key, Some(&group))
    }
}

/// Returns the store of a running move's target table. A move that began below level 4 has none.
pub(crate) fn group_store<'a>(buffer: &RowBuffer<'a>, directed: DirectedMove<'_>) -> Option<&'a Store> {
    let target = Some(directed.stored_move().to);
    buffer.stores().iter().find(|store| store.target() == target)
}

/// Returns the group that has the given source row.
pub(crate) fn group_of(
    buffer: &RowBuffer<'_>,
    store: &Store,
    table: TableId,
    key: &[u8],
) -> Result<Option<Group>, Misuse> {
    if !remainders::has_records(buffer, store)? {
        return Ok(None);
    }
    let is_merged = store.moves().is_none_or(|it| it.moves.len() > 1);
    let alias = is_merged.then(|| buffer.row(store.id, &Group::alias_key(table, key)));
    match alias.transpose()?.flatten() {
        Some(alias) => remainders::read_record(buffer, store, &alias.document),
        None => remainders::read_record(buffer, store, &Group::source_key(table, key)),
    }
}

/// Returns the groups that a row has as a source of reverted moves, other than those that are running again.
pub(crate) fn reverted_groups<'a>(
    buffer: &RowBuffer<'a>,
    table: TableId,
    key: &[u8],
) -> Result<Vec<(&'a Store, Group)>, Misuse> {
    let mut groups = Vec::new();
    for store in buffer
        .stores()
        .iter()
        .filter(|it| it.target().is_none() && it.has_source(table))
    {
        groups.extend(group_of(buffer, store, table, key)?.map(|group| (store, group)));
    }
    Ok(groups)
}

/// Returns the group of the target row `place`.
pub(crate) fn group_at<'a>(
    buffer: &RowBuffer<'a>,
    directed: DirectedMove<'a>,
    place: &[u8],
) -> Result<Option<Group>, Misuse> {
    let Some(store) = group_store(buffer, directed) else {
        return Ok(None);
    };
    if !remainders::has_records(buffer, store)? {
        return Ok(None);
    }
    for (table, key) in sources_of(buffer, directed, place)? {
        if let Some(group) = group_of(buffer, store, table, &key)? {
            return Ok(Some(group));
        }
    }
    remainders::read_record(buffer, store, &Group::orphan_key(place))
}

/// Returns the row with which the displaced values of the target row `place` survive a revert.
pub(crate) fn holder_of<'r>(
    buffer: &RowBuffer<'_>,
    store: &'r Store,
    place: &'r [u8],
    sources: &'r [Source],
) -> Result<RowId<'r>, Misuse> {
    for (table, key) in sources {
        if buffer.row(*table, key)?.is_some() {
            return Ok(RowId::new(&store.table, *table, key));
        }
    }
    Ok(orphan(store, place))
}

pub(crate) fn any_exists(buffer: &RowBuffer<'_>, rows: &[Source]) -> Result<bool, Misuse> {
    for (table, key) in rows {
        if buffer.row(*table, key)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the group that a row of the table `local` has for the table `target` of the cluster `source`.
pub(crate) fn group_from(
    buffer: &RowBuffer<'_>,
    source: ClusterId,
    target: &str,
    local: &str,
    key: &[u8],
) -> Result<Option<Group>, Misuse> {
    let (id, _) = buffer.tables.find(local)?;
    for store in buffer
        .stores()
        .iter()
        .filter(|it| it.table == target && it.has_source(id))
    {
        if let Some(group) = group_of(buffer, store, id, key)?.filter(|it| it.copied_from == Some(source)) {
            return Ok(Some(group));
        }
    }
    Ok(None)
}
