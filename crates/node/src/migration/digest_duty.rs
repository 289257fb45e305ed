//! Adds the existing rows of an application to its table digests, after its journal has been created.

use machine::Body;
use machine::migration::model::journal::{ControlJournal, JournalStep};

use crate::background::{Due, Duty, LeaderView};

pub(crate) struct DigestBackfills;

impl Duty for DigestBackfills {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let mut journals = view.catalog().journals.iter();
        let (application, _) = journals.find(|(_, journal)| journal.needs_backfill)?;
        let request = ControlJournal {
            application: application.clone(),
            step: JournalStep::Backfill,
        };
        let description = format!("computing the table digests of {application}");
        Some(Due::new(Body::ControlJournal(request), description))
    }

    fn entries_max(&self) -> usize {
        8
    }
}
