//! The target's side of a pre-copy (docs/adr/0041).

pub(crate) mod items;
mod offsets;
mod owners;
mod sessions;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::calls::Counts;
use crate::migration::model::precopy::{Cursor, Page, Precopy, item_hash};
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::state::system::PRECOPY_TABLE;
use crate::tables::batch::next_rows;
use crate::tables::model::timers::{failure_key, next_due};
use crate::{Catalog, ChangeId, Feature, Row, StateError, Stop, Takeover, limits};

// These values determine replicated state. Changing one requires a new level.
const PAGE_ROWS_MAX: usize = 2048;
/// The size of a batch of the cleanup, which runs while clients are served.
const CLEANED_ROWS_MAX: u64 = 256;
/// The number of applications whose items are pre-copied. A request has their names in its URL.
const APPLICATIONS_MAX: usize = 32;
/// The number of an application's own timers in the target above which the source's are copied after the fence.
pub(crate) const OWN_TIMERS_MAX: usize = 100;

impl Catalog {
    /// Returns the cursor of a takeover's pre-copy, if it has begun one.
    #[must_use]
    pub fn precopied(&self, change: ChangeId) -> Option<&Cursor> {
        self.precopy
            .as_ref()
            .filter(|it| it.change == change)
            .map(|it| &it.cursor)
    }

    /// Returns the cursor with which a takeover can begin or continue its pre-copy.
    #[must_use]
    pub fn precopy_cursor(&self, change: ChangeId, takeover: &Takeover) -> Option<Cursor> {
        if self.precopy.is_some() || takeover.fence.is_some() || !self.has(Feature::Precopy) {
            return self.precopied(change).filter(|_| takeover.fence.is_none()).cloned();
        }
        // Nothing may set the timers of these applications here. The host itself sets those of collections.
        let migrations = self.migrations_from(takeover.plan.cluster).filter(|(id, _, it)| {
            let is_idle =
                it.plan.whole || takeover.is_reverse() && it.plan.tables.iter().all(|table| table.command.is_empty());
            let name = &it.plan.application;
            (is_idle && self.replications.contains_key(id))
                && !self.is_builtin_documents(name)
                && !self.follows_schedule(name)
        });
        let applications = migrations
            .map(|(.., it)| it.plan.application.clone())
            .take(APPLICATIONS_MAX)
            .collect();
        Some(Cursor {
            applications,
            ..Cursor::default()
        })
    }

    /// Returns the request for the source's client state after `after`, without the part that has been copied already.
    #[must_use]
    pub fn client_state_request(&self, after: &[u8]) -> Vec<u8> {
        let Some(mut copied) = self.takeover().and_then(|(id, _)| self.precopied(id)).cloned() else {
            return after.to_vec();
        };
        // The timers and calls of any further applications are sent, and replace identical copies.
        let followed = self.schedules.keys().filter(|name| self.follows_schedule(name));
        let count = APPLICATIONS_MAX.saturating_sub(copied.applications.len());
        copied.applications.extend(followed.take(count).cloned());
        copied.rest_request(&Bytes::copy_from_slice(after))
    }

    /// Returns the ended takeover whose pre-copy has left rows.
    #[must_use]
    pub fn precopy_to_clean(&self) -> Option<ChangeId> {
        Some(self.precopy.as_ref()?.change).filter(|it| self.takeover().is_none_or(|(id, _)| id != *it))
    }
}

impl Machine {
    /// Applies a page that continues at the cursor `after`. The inner error is the reason why the takeover must fail.
    pub(super) fn apply_precopy(
        &mut self,
        (change, takeover): (ChangeId, &Takeover),
        after: Cursor,
        mut page: Page,
        world: &mut World<'_>,
    ) -> Result<Result<(), String>, Stop> {
        owners::restore(&self.catalog, &mut page);
        let (mut cursor, is_provisional) = (
            Cursor {
                applications: BTreeSet::new(),
                ..page.cursor
            },
            !takeover.is_reverse(),
        );
        for name in after.applications {
            if self.catalog.precopy.is_some()
                || !is_provisional
                || self.calls.of(&name) == Counts::default() && self.set_timers_aside(&name, OWN_TIMERS_MAX, world)?
            {
                cursor.applications.insert(name);
            }
        }
        let is_copied =
            |key: &Bytes| key.len() <= 2 * limits::KEY_BYTES_MAX && items::is_copied(&cursor.applications, key);
        // Nothing is written before the check, so a later leader finds the same difference.
        let mut changed = BTreeMap::new();
        for change in page.changes.iter().filter(|it| is_copied(&it.key)) {
            let before = match changed.insert(&change.key, change.after.clone()) {
                Some(earlier) => earlier,
                None => self.load_copy(&*world.txn, &change.key)?,
            };
            if before.map(|it| item_hash(&change.key, &it)) != change.before {
                return Ok(Err(
                    "a copied timer, call or Kafka item has changed in this cluster: start the takeover again"
                        .to_owned(),
                ));
            }
        }
        for (key, row) in changed {
            self.copy_item(key, row.as_ref(), world)?;
        }
        if let Some(start) = page.scan_start {
            let rows = page.items.into_iter().filter(|(key, _)| is_copied(key)).collect();
            cursor.items = self.replace_items(
                &cursor.applications,
                (
                    &start[..start.len().min(2 * limits::KEY_BYTES_MAX)],
                    cursor.items.clone(),
                ),
                rows,
                world,
            )?;
        }
        self.store_session_copies(&page.sessions, world)?;
        self.import_keys(change, page.keys, &cursor.keys, world.txn)?;
        self.timer_next = next_due(&*world.txn)?;
        *self.catalog_mut().precopy = Some(Precopy {
            change,
            cursor,
            is_provisional,
            producers: None,
            cleaned: Bytes::new(),
        });
        Ok(Ok(()))
    }

    /// Makes the items after `start` and up to `end` equal to `rows`. Returns the key that it has reached, which is an
    /// earlier one if there is too much to delete.
    pub(in crate::migration) fn replace_items(
        &mut self,
        applications: &BTreeSet<String>,
        (start, mut end): (&[u8], Option<Bytes>),
        mut rows: BTreeMap<Bytes, Bytes>,
        world: &mut World<'_>,
    ) -> Result<Option<Bytes>, Stop> {
        let (mut outdated, mut replaced) = (Vec::new(), Vec::new());
        self.scan_items(
            items::Side::Target,
            &*world.txn,
            applications,
            start,
            &mut |key, row| {
                if end.as_ref().is_some_and(|end| key > &end[..]) {
                    return false;
                }
                match rows.get(key) {
                    Some(copy) if copy == row => drop(rows.remove(key)),
                    Some(_) => replaced.push(Bytes::copy_from_slice(key)),
                    None => outdated.push(Bytes::copy_from_slice(key)),
                }
                if outdated.len() == PAGE_ROWS_MAX {
                    end = outdated.last().cloned();
                }
                true
            },
        )?;
        for key in outdated
            .iter()
            .chain(&replaced)
            .filter(|key| end.as_ref().is_some_and(|end| failure_key(key)[..] > end[..]))
        {
            self.forget_failure(key, world)?;
        }
        for key in outdated {
            self.copy_item(&key, None, world)?;
        }
        for (key, row) in rows
            .iter()
            .filter(|(key, _)| end.as_ref().is_none_or(|end| *key <= end))
        {
            self.copy_item(key, Some(row), world)?;
        }
        Ok(end)
    }

    fn put_copy(&mut self, key: &[u8], value: Option<Bytes>, world: &mut World<'_>) -> Result<(), StateError> {
        replace_row(
            &mut self.position.digest,
            world.txn,
            PRECOPY_TABLE,
            key,
            value.map(Row::system),
        )
    }

    /// Lets the applications run the timers that they have now.
    pub(super) fn release_precopy(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        let Some(copy) = self.catalog_mut().precopy.as_mut() else {
            return Ok(());
        };
        copy.is_provisional = false;
        let applications = std::mem::take(&mut copy.cursor.applications);
        self.release_copied_timers(&applications, world)
    }

    /// Deletes a batch of the items of an aborted takeover, or else adopts or deletes a batch of the other copies.
    pub(super) fn clean_precopy(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        if let Some(mut copy) = Option::clone(&self.catalog.precopy).filter(|it| it.is_provisional) {
            // A cursor without a history is that of the deletion, which avoids scanning the deleted rows again.
            let (history, reached) = (copy.cursor.history.take(), copy.cursor.items.take());
            let start = reached.filter(|_| history.is_none()).unwrap_or_default();
            // The producers may be active already, if a restore has aborted the takeover.
            let end = Some(items::SCHEDULE_END);
            copy.cursor.items =
                self.replace_items(&copy.cursor.applications, (&start, end.clone()), BTreeMap::new(), world)?;
            if copy.cursor.items != end {
                self.timer_next = next_due(&*world.txn)?;
                *self.catalog_mut().precopy = Some(copy);
                return Ok(());
            }
        }
        self.release_precopy(world)?;
        self.sessions.copies = None;
        if self.consumers.delete_inactive(limits::PURGE_ROWS_MAX) {
            return Ok(());
        }
        let after = self
            .catalog
            .precopy
            .as_ref()
            .map(|it| it.cleaned.clone())
            .unwrap_or_default();
        let batch = next_rows(&*world.txn, PRECOPY_TABLE, &after, CLEANED_ROWS_MAX)?;
        for (key, row) in &batch.rows {
            self.put_copy(key, None, world)?;
            self.adopt_producer_copy(key, &row.document, world)?;
        }
        let copy = &mut *self.catalog_mut().precopy;
        match copy.as_mut().zip(batch.rows.last()).filter(|_| batch.more) {
            Some((copy, (last, _))) => copy.cleaned.clone_from(last),
            None => *copy = None,
        }
        Ok(())
    }
}
