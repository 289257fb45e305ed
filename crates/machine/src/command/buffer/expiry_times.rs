//! Interprets the timer rows that store the expiry times of rows.

use bytes::Bytes;

use super::RowBuffer;
use crate::tables::model::timers::holds::Scope;
use crate::tables::model::timers::parts;
use crate::{Catalog, DOCUMENTS, Feature, Index, Misuse, Row, StateError, StateRead, TableId, TimeMs};

/// Returns the expiry time that a row of the timer table stores. The row begins with the time of the next deletion
/// attempt. If the deletion was postponed, or the row has a [stamp](crate::tables::model::timers::holds::stamp), the original expiry time follows.
pub(crate) fn expiry_time(timer: &[u8]) -> Option<TimeMs> {
    let (next_attempt, rest) = timer.split_first_chunk()?;
    Some(TimeMs(u64::from_be_bytes(*rest.first_chunk().unwrap_or(next_attempt))))
}

impl RowBuffer<'_> {
    /// Returns the time in a row's expiry timer, including any extension by a hold (a change of expiry rules that is
    /// not yet applied to all stored rows).
    pub(crate) fn effective_expiry(&self, row: (TableId, &[u8]), timer: &Row) -> Result<Option<TimeMs>, Misuse> {
        let catalog = self.tables.catalog;
        if !has_holds(catalog, self.application()) {
            return Ok(expiry_time(&timer.document));
        }
        let (table, key) = row;
        Ok(effective_expiry(self.state, catalog, table, key, &timer.document)?)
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
