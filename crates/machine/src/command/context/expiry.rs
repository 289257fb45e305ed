//! Row expiry within a command. A row's expiry time is accessed under its key in a virtual table, and is cleared
//! whenever the row is written.

use bytes::Bytes;

use super::CommandContext;
use crate::outcome::failure::Oversize;
use crate::tables::model::timers::holds::{self, Scope};
use crate::tables::model::timers::{self, TIMER_TABLE, parts};
use crate::{
    Catalog, Cause, DOCUMENTS, EXPIRY, Feature, Index, Misuse, Row, StateError, StateRead, TableId, TimeMs, limits,
};

/// Returns the expiry time that a row of the timer table stores. The row begins with the time of the next deletion
/// attempt. If the deletion was postponed, or the row has a [stamp](timers::stamp), the original expiry time follows.
pub(crate) fn expiry_time(timer: &[u8]) -> Option<TimeMs> {
    let (next_attempt, rest) = timer.split_first_chunk()?;
    Some(TimeMs(u64::from_be_bytes(*rest.first_chunk().unwrap_or(next_attempt))))
}

impl CommandContext<'_> {
    /// If `table` names a virtual expiry table, returns the id of the underlying table.
    pub(super) fn expiry_table(&self, table: &str) -> Option<TableId> {
        let table = table.strip_prefix(EXPIRY)?;
        let (id, _) = self.tables.find(table).ok()?;
        self.tables.catalog.has(Feature::Timers).then_some(id)
    }

    /// Returns a row's expiry time in milliseconds, as a decimal string. Returns `None` if the row does not expire.
    pub(super) fn expiry(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        if key.len() > limits::KEY_BYTES_MAX || self.is_expired(table, key)? {
            return Ok(None);
        }
        let owner = timers::owner_of_rows(self.application(), table);
        let Some(timer) = self.row(TIMER_TABLE, &timers::key_of(&owner, key))? else {
            return Ok(None);
        };
        let at = self.effective_expiry((table, key), &timer)?;
        Ok(at.map(|at| at.0.to_string().into()))
    }

    /// Returns the time in a row's expiry timer, including any extension by a hold (a change of expiry rules that is
    /// not yet applied to all stored rows).
    pub(super) fn effective_expiry(&self, row: (TableId, &[u8]), timer: &Row) -> Result<Option<TimeMs>, Misuse> {
        let catalog = self.tables.catalog;
        if !has_holds(catalog, self.application()) {
            return Ok(expiry_time(&timer.document));
        }
        let (table, key) = row;
        Ok(effective_expiry(self.state, catalog, table, key, &timer.document)?)
    }

    /// Sets a row's expiry time, or clears it if `at` is `None`.
    pub(super) fn set_expiry(&mut self, table: TableId, key: &[u8], at: Option<&[u8]>) -> Result<(), Misuse> {
        let at = match at {
            Some(at) => {
                let at = std::str::from_utf8(at).ok().and_then(|at| at.parse().ok());
                Some(TimeMs(at.ok_or(Misuse::Failed(Cause::InvalidTimer.into()))?))
            }
            None => None,
        };
        if key.is_empty() || key.len() > limits::KEY_BYTES_MAX {
            let bytes = key.len() as u64;
            return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
        }
        self.charge(key.len())?;
        // An expired row counts as deleted, so setting a later expiry time must not make it visible again.
        if self.is_expired(table, key)? {
            return Ok(());
        }
        if !self.tables.catalog.remainders.is_empty() {
            self.record_for_steps(table, key, false)?;
        }
        self.put_expiry(table, key, at)?;
        self.record_write(table, key);
        Ok(())
    }

    /// Clears the expiry time of a row that is being rewritten or deleted.
    pub(super) fn clear_expiry(&mut self, table: TableId, key: &[u8]) -> Result<(), Misuse> {
        if self.has_expiring(table) {
            self.put_expiry(table, key, None)
        } else {
            Ok(())
        }
    }

    pub(crate) fn has_expiring(&self, table: TableId) -> bool {
        let now = self.indexing.as_ref();
        self.tables.catalog.expiring.contains(&table) || now.is_some_and(|now| now.expiring.contains(&table))
    }

    /// Like [`CommandContext::expires_at`], but needs no read for a table without expiring rows.
    pub(super) fn expiry_of(&self, table: TableId, key: &[u8]) -> Result<Option<TimeMs>, Misuse> {
        if self.has_expiring(table) {
            self.expires_at(table, key)
        } else {
            Ok(None)
        }
    }

    pub(crate) fn expires_at(&self, table: TableId, key: &[u8]) -> Result<Option<TimeMs>, Misuse> {
        let owner = timers::owner_of_rows(self.application(), table);
        let timer = self.row(TIMER_TABLE, &timers::key_of(&owner, key))?;
        Ok(timer.and_then(|timer| expiry_time(&timer.document)))
    }

    pub(crate) fn put_expiry(&mut self, table: TableId, key: &[u8], at: Option<TimeMs>) -> Result<(), Misuse> {
        let owner = timers::owner_of_rows(self.application(), table);
        let stamped = at.filter(|_| has_holds(self.tables.catalog, self.application()));
        let stamp = stamped.map_or_else(Vec::new, |at| holds::stamp(at.max(self.time), self.index));
        self.put_timer(&owner, key, at.map(|at| (at, &stamp[..])))?;
        if at.is_some() {
            self.indexing.get_or_insert_default().expiring.insert(table);
        }
        Ok(())
    }
}

/// Returns whether holds apply to an application's rows.
#[inline]
pub(crate) fn has_holds(catalog: &Catalog, application: &str) -> bool {
    catalog.is_builtin_documents(application) && catalog.has(Feature::DocumentsUpgrade)
}

/// Returns the effective expiry time of a row of an application that [has holds](has_holds). `timer` is the row of its
/// expiry timer.
pub(crate) fn effective_expiry(
    state: &dyn StateRead,
    catalog: &Catalog,
    table: TableId,
    key: &[u8],
    timer: &Bytes,
) -> Result<Option<TimeMs>, StateError> {
    let stored = expiry_time(timer);
    let mut tables = catalog
        .applications
        .get(DOCUMENTS)
        .into_iter()
        .flat_map(|it| &it.tables);
    let scope = tables
        .find(|(_, id)| **id == table)
        .and_then(|(name, _)| Scope::of_row(name, key));
    let Some((at, scope)) = stored.zip(scope) else {
        return Ok(stored);
    };
    let Some(hold) = scope.load(state)? else {
        return Ok(stored);
    };
    // An expiry time that was set below level 3 does not record the entry that set it, and precedes every rule change.
    let set_at = parts(timer).and_then(|(_, stamp)| stamp.get(size_of::<u64>()..)?.first_chunk().copied());
    let set_at = Index(set_at.map_or(0, u64::from_be_bytes));
    Ok(match scope {
        Scope::Files => hold.apply(at, set_at, |_, _| None),
        Scope::Versions(_) => hold.apply(at, set_at, |change, at| {
            let latest = change.last_time.0.saturating_add(change.lifetime_ms?);
            Some(at.0.saturating_add(change.added_ms).min(latest))
        }),
        Scope::Documents(_) => match state
            .get(table, key)?
            .and_then(|row| hold.rule_start(&row.document, at))
        {
            Some(start) => hold.apply(at, set_at, |change, _| Some(start.saturating_add(change.lifetime_ms?))),
            None => stored,
        },
    })
}
