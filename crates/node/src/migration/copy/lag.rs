use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::{ChangeId, Migration};
use parking_lot::Mutex;

/// The leader's replication lag behind source clusters. For each migration and position (tables first, then streams),
/// it stores the start time of the last request that was read to its end.
#[derive(Debug, Default)]
pub struct Lags(Mutex<BTreeMap<(ChangeId, usize), Instant>>);

impl Lags {
    /// Records that all data that existed at the given time has been copied.
    pub(crate) fn record(&self, id: ChangeId, position: usize, requested_at: Instant) {
        self.0.lock().insert((id, position), requested_at);
    }

    /// Returns the lag of a migration, or `None` if it is not known yet.
    pub fn of(&self, id: ChangeId, migration: &Migration, now: Instant) -> Option<Duration> {
        let requested_at = self.0.lock();
        let positions = 0..migration.plan.tables.len() + migration.plan.streams.len();
        let lags = positions.map(|position| {
            requested_at
                .get(&(id, position))
                .map(|requested_at| now - *requested_at)
        });
        lags.collect::<Option<Vec<Duration>>>()?.into_iter().max()
    }
}
