//! Timers that came due while their application was removed, or was being migrated from another cluster.
//!
//! Such a timer is postponed by [`limits::TIMER_PUT_OFF_MS`]. A marker records that, so the timer becomes due again as
//! soon as the application can run it. A marker whose timer was replaced or deleted is discarded.

use bytes::Bytes;

use crate::state::machine::{Machine, World};
use crate::tables::model::timers::{BY_KEY, TIMER_TABLE, Timer, key_of, next_due, parts, row_of};
use crate::{Feature, Stop, TimeMs, limits};

/// Key prefix of the markers. It is followed by the application, a zero byte and the timer's key. The value is the
/// postponed time.
pub(super) const POSTPONED: u8 = 8;

impl Machine {
    /// Records that an application's timer was postponed until `due`.
    pub(super) fn mark_postponed(
        &mut self,
        application: &str,
        key: &[u8],
        due: TimeMs,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        if !self.catalog.has(Feature::FailedTimers) {
            return Ok(());
        }
        let marker = [&[POSTPONED], &key_of(application, key)[1..]].concat();
        self.replace(&marker, Some(row_of(due, b"")), world)
    }

    /// Marks a copied timer that its source has postponed, because the source's marker is not copied.
    pub(super) fn mark_if_postponed(
        &mut self,
        owner_and_key: &[u8],
        row: &Bytes,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        if let Some((due, document)) = parts(row).filter(|_| self.catalog.has(Feature::JournaledTimers))
            && due > self.position.time
            && Timer::read(&document).is_some_and(|timer| timer.at < due)
        {
            self.replace(&[&[POSTPONED], owner_and_key].concat(), Some(row_of(due, b"")), world)?;
        }
        Ok(())
    }

    /// Makes one batch of postponed timers due for each application that can run them. The entry that runs this batch
    /// then makes the next batch due.
    pub(super) fn resume_postponed(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        let mut start = vec![POSTPONED];
        while let Some((first, _)) = markers(&start, &[POSTPONED + 1], 1, world)?.pop() {
            let name = first[1..].split(|byte| *byte == 0).next().unwrap_or_default();
            let end = [&[POSTPONED], name, &[1]].concat();
            if !self.must_wait(&String::from_utf8_lossy(name)) {
                for (marker, due) in markers(&first, &end, limits::TIMER_RETRY_BATCH_MAX, world)? {
                    self.resume(&marker, &due, world)?;
                }
                self.timer_next = next_due(&*world.txn)?;
            }
            start = end;
        }
        Ok(())
    }

    /// Returns whether an application's timers cannot run yet. The markers of a purged application are discarded.
    fn must_wait(&self, application: &str) -> bool {
        let catalog = &self.catalog;
        let is_removed =
            catalog.applications.contains_key(application) && catalog.active_version(application).is_none();
        is_removed
            || catalog.has_inactive_timers(application)
            || catalog.importing_applications().any(|(name, _)| name == application)
    }

    fn resume(&mut self, marker: &[u8], postponed_until: &[u8], world: &mut World<'_>) -> Result<(), Stop> {
        self.replace(marker, None, world)?;
        let owner_and_key = &marker[1..];
        let row = world.txn.get(TIMER_TABLE, &[&[BY_KEY], owner_and_key].concat())?;
        if let Some((due, document)) = row.and_then(|row| parts(&row.document))
            && due.0.to_be_bytes() == postponed_until
            && let Some(timer) = Timer::read(&document)
        {
            self.store_timer(owner_and_key, &row_of(timer.at.min(due), &document), world)?;
        }
        Ok(())
    }
}

/// Returns the keys and values of up to `count` markers in a range.
fn markers(start: &[u8], end: &[u8], count: usize, world: &World<'_>) -> Result<Vec<(Bytes, Bytes)>, Stop> {
    let mut found = Vec::new();
    world.txn.scan(TIMER_TABLE, start, Some(end), false, &mut |key, row| {
        found.push((Bytes::copy_from_slice(key), row.document.clone()));
        found.len() < count
    })?;
    Ok(found)
}
