//! Determines how much of a journal its readers still need.
//!
//! A reader reports the position that its own log has reached, and the source's leader trims the journal up to the
//! earliest one. A reader that reports no position retains the whole journal.

use std::collections::BTreeMap;

use crate::migration::model::journal::{JournalCursor, journal_of};
use crate::{Catalog, ClusterId, Offset};

impl Catalog {
    /// Returns the offset before which no reader needs a journal, by stream. `reported` returns a cluster's
    /// [position](Catalog::journal_positions) in an application's journal.
    pub fn needed_journal_starts(
        &self,
        reported: impl Fn(ClusterId, &str) -> Option<JournalCursor>,
    ) -> BTreeMap<String, Offset> {
        let history = self.history().map_or(0, |history| history.0);
        let mut starts = BTreeMap::new();
        for (application, journal) in self.journals.iter() {
            let offsets = journal.readers.iter().map(|(cluster, reader)| {
                let cursor = reported(*cluster, application)?;
                ((cursor.history, cursor.since) == (history, reader.since)).then_some(cursor.offset)
            });
            // `None` is less than any offset.
            if let Some(start) = offsets.min().flatten().filter(|start| start.0 > 0) {
                starts.insert(journal_of(application), start);
            }
        }
        starts
    }
}
