//! Compacts topics, and expires producers, consumer groups and tombstones.

use std::time::Duration;

use environment::Instant;
use machine::Body;
use machine::kafka::Cleaning;

use crate::background::{Due, Duty, LeaderView};

/// The pause after a search that found no work, per 500 compacted partitions. It bounds the CPU time of idle partitions.
const IDLE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Cleaner {
    /// The partition that was compacted most recently, for round-robin scheduling.
    last: String,
    idle_until: Instant,
}

impl Duty for Cleaner {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let kafka = (view.now >= self.idle_until).then_some(&view.summary.kafka)?;
        let Some(step) = kafka.cleaning(view.catalog(), view.log_time, &self.last) else {
            self.idle_until = view.now + IDLE_PAUSE * (kafka.extents.size() / 500) as u32;
            return None;
        };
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
