//! The states that can be restored from one epoch's objects, computed from their names alone.

use machine::{Index, Term, TimeMs};

use super::names::{History, PageName, SnapshotName};

/// The complete snapshots and the pages of one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inventory {
    pub history: History,
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotName>,
    /// The pages, ordered by their first entry. They may overlap.
    pub pages: Vec<PageName>,
}

/// A range of entries, each of which can be the target of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub first: Index,
    pub last: Index,
    pub first_time: TimeMs,
    pub last_time: TimeMs,
}

impl Inventory {
    pub(super) fn new(history: History, snapshots: Vec<SnapshotName>, mut pages: Vec<PageName>) -> Inventory {
        pages.sort_unstable();
        Inventory {
            history,
            snapshots,
            pages,
        }
    }

    /// Returns the pages that continue the log after the entry `after`, up to the first gap.
    #[must_use]
    pub fn chain(&self, after: Index) -> Vec<PageName> {
        let mut reached = after;
        let later = self.pages.iter().filter(|page| page.last > after);
        let connected = later.take_while(|page| {
            let connects = page.previous() <= reached;
            reached = reached.max(page.last);
            connects
        });
        connected.copied().collect()
    }

    /// Returns the restorable ranges, oldest first. The entries between two of them cannot be restored.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for snapshot in &self.snapshots {
            if let Some(span) = spans.last_mut().filter(|span| snapshot.index <= span.last) {
                span.last_time = span.last_time.max(snapshot.time);
                continue;
            }
            let chain = self.chain(snapshot.index);
            spans.push(Span {
                first: snapshot.index,
                last: chain.iter().map(|page| page.last).fold(snapshot.index, Index::max),
                first_time: snapshot.time,
                last_time: chain.iter().map(|page| page.time).fold(snapshot.time, TimeMs::max),
            });
        }
        spans
    }

    /// Returns the last entry in the backup, even if no snapshot leads to it.
    #[must_use]
    pub fn last_entry(&self) -> Index {
        self.end().0
    }

    /// Like [`Inventory::last_entry`], with the entry's term.
    #[must_use]
    pub fn end(&self) -> (Index, Term) {
        let snapshots = self.snapshots.iter().map(|snapshot| (snapshot.index, snapshot.term));
        snapshots
            .chain(self.pages.iter().map(|page| (page.last, page.term)))
            .max()
            .unwrap_or_default()
    }

    /// Returns the latest log time in the backup.
    #[must_use]
    pub fn last_time(&self) -> TimeMs {
        let snapshots = self.snapshots.iter().map(|snapshot| snapshot.time);
        let pages = self.pages.iter().map(|page| page.time);
        snapshots.chain(pages).max().unwrap_or_default()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use machine::{ClusterId, Term};

    use super::*;
    use crate::backup::Epoch;

    /// Returns an inventory in which entry N has the time 10 × N.
    pub fn inventory(epoch: &str, snapshots: &[u64], pages: &[(u64, u64)]) -> Inventory {
        let (cluster, epoch) = (ClusterId(1), Epoch::parse(epoch).unwrap());
        let snapshots = snapshots.iter().map(|index| SnapshotName {
            index: Index(*index),
            term: Term(1),
            time: TimeMs(index * 10),
            upload: *index,
        });
        let pages = pages.iter().map(|(first, last)| PageName {
            first: Index(*first),
            last: Index(*last),
            term: Term(1),
            previous_term: Term(1),
            time: TimeMs(last * 10),
            bytes: 100,
            affects_earlier: false,
        });
        Inventory::new(History { cluster, epoch }, snapshots.collect(), pages.collect())
    }

    #[test]
    fn spans_end_at_gaps() {
        let pages = [(3, 8), (7, 12), (9, 10), (13, 20), (31, 40), (50, 60)];
        let inventory = inventory("1", &[5, 15, 35], &pages);
        let spans = inventory.spans().into_iter().map(|span| (span.first.0, span.last.0));
        assert_eq!(spans.collect::<Vec<_>>(), [(5, 20), (35, 40)]);
        assert_eq!(inventory.last_entry(), Index(60));
    }
}
