//! Compacts topics, and expires producers, consumer groups and tombstones.

use machine::Body;
use machine::kafka::Cleaning;

use crate::background::{Due, Duty, LeaderView};

#[derive(Default)]
pub(crate) struct Cleaner {
    /// The partition that was compacted most recently, for round-robin scheduling.
    last: String,
}

impl Duty for Cleaner {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let step = view.summary.kafka.cleaning(view.catalog(), view.log_time, &self.last)?;
        if let Cleaning::Compact { stream, .. } = &step {
            self.last.clone_from(stream);
        }
        Some(Due::new(Body::CleanTopics(step), "cleaning topics"))
    }

    /// Returns a high limit, because compaction steps are small and must keep up with the producers.
    fn entries_max(&self) -> usize {
        16
    }
}
