//! A node's summary of what the destination holds for the current epoch.

use machine::{Index, TimeMs};

use crate::backup::{History, PageName, SnapshotName};

/// The end of the backup. Unlike an inventory, it has a fixed size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coverage {
    pub history: History,
    /// The newest complete snapshot.
    pub snapshot: Option<SnapshotName>,
    /// The page that reaches furthest.
    pub page: Option<PageName>,
    /// The entry after which the upload continues. It is `None` while the destination is empty.
    pub tail: Option<Index>,
    /// The last entry that can be restored, and its log time.
    pub restorable: Option<(Index, TimeMs)>,
    /// The entry from which all up to `restorable` can be restored, and its log time.
    pub oldest: Option<(Index, TimeMs)>,
    /// The size of the pages that were added since the newest snapshot.
    pub log_bytes: u64,
    /// The entry after which the pages are consecutive up to `tail`.
    run_start: Index,
}

impl Coverage {
    pub fn empty(history: History) -> Coverage {
        Coverage {
            history,
            snapshot: None,
            page: None,
            tail: None,
            restorable: None,
            oldest: None,
            log_bytes: 0,
            run_start: Index(0),
        }
    }

    /// Continues the log after `index`, and leaves out any entries between the tail and that index.
    pub fn restart_after(&mut self, index: Index) {
        (self.run_start, self.tail) = (index, Some(index));
    }

    /// Treats everything up to the tail as unrestorable, until a new snapshot is complete.
    pub fn require_snapshot(&mut self) {
        (self.restorable, self.oldest, self.run_start) = (None, None, self.tail.unwrap_or_default());
    }

    pub fn add_page(&mut self, page: PageName) {
        match self.tail {
            Some(tail) if page.last < tail || (page.last == tail && self.page.is_some()) => return,
            Some(tail) if page.previous() <= tail => {}
            Some(_) | None => self.run_start = page.previous(),
        }
        let time = self.page.map_or(page.time, |previous| previous.time.max(page.time));
        (self.page, self.tail) = (Some(page), Some(page.last));
        self.log_bytes = self.log_bytes.saturating_add(page.bytes);
        self.extend_restorable(time);
    }

    pub fn add_snapshot(&mut self, snapshot: SnapshotName) {
        if self.snapshot >= Some(snapshot) {
            return;
        }
        (self.snapshot, self.log_bytes) = (Some(snapshot), 0);
        if self.restorable.is_none_or(|(index, _)| index < snapshot.index) {
            self.oldest = Some((snapshot.index, snapshot.time));
        }
        self.restorable = self.restorable.max(Some((snapshot.index, snapshot.time)));
        if self.tail.is_none() {
            self.restart_after(snapshot.index);
        }
        self.extend_restorable(self.page.map(|page| page.time).unwrap_or_default());
    }

    /// Records that no entry before `snapshot` can be restored.
    pub fn start_at(&mut self, snapshot: SnapshotName) {
        self.oldest = self.oldest.map(|oldest| oldest.max((snapshot.index, snapshot.time)));
    }

    /// Extends the restorable range to the tail, if it reaches the last run of pages.
    fn extend_restorable(&mut self, tail_time: TimeMs) {
        if let Some(((index, time), tail)) = self.restorable.zip(self.tail)
            && (self.run_start..tail).contains(&index)
        {
            self.restorable = Some((tail, time.max(tail_time)));
        }
    }

    /// Returns whether the last run of pages has no snapshot to start from.
    pub fn lacks_snapshot(&self) -> bool {
        self.restorable.is_none_or(|(index, _)| index < self.run_start)
    }

    /// Returns the lowest index of a snapshot from which the last run of pages continues.
    pub fn run_start(&self) -> Index {
        self.run_start
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::inventory::tests::inventory;

    #[test]
    fn pages_after_a_gap_need_a_snapshot() {
        let all = inventory("1", &[5, 33], &[(3, 8), (7, 12), (31, 40)]);
        let mut coverage = Coverage::empty(all.history);
        let state = |coverage: &Coverage| (coverage.restorable.map(|(index, _)| index.0), coverage.lacks_snapshot());
        coverage.add_page(all.pages[0]);
        assert_eq!(state(&coverage), (None, true));
        coverage.add_snapshot(all.snapshots[0]);
        coverage.add_page(all.pages[1]);
        assert_eq!(state(&coverage), (Some(12), false));
        coverage.add_page(all.pages[2]);
        assert_eq!(state(&coverage), (Some(12), true));
        coverage.add_snapshot(all.snapshots[1]);
        assert_eq!(state(&coverage), (Some(40), false));
        // Listing the same objects again does not make them readable.
        coverage.require_snapshot();
        coverage.add_page(all.pages[2]);
        coverage.add_snapshot(all.snapshots[1]);
        assert_eq!(state(&coverage), (None, true));
    }
}
