use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::{Catalog, ChangeId, Index, Migration};
use parking_lot::Mutex;

/// The leader's replication lag behind source clusters. For each migration and position (tables first, then streams),
/// it stores the start time of the last request that was read to its end.
#[derive(Debug, Default)]
pub struct Lags {
    requested_at: Mutex<BTreeMap<(ChangeId, usize), Instant>>,
    /// The fence that the source of a takeover has confirmed, which the log records only after the copies have reached it.
    fence: Mutex<Option<(ChangeId, Index)>>,
}

impl Lags {
    /// Records that all data that existed at the given time has been copied.
    pub(crate) fn record(&self, id: ChangeId, position: usize, requested_at: Instant) {
        self.requested_at.lock().insert((id, position), requested_at);
    }

    pub(crate) fn announce_fence(&self, fence: Option<(ChangeId, Index)>) {
        *self.fence.lock() = fence;
    }

    /// Returns the fence of a migration's source, if this cluster is taking over from it.
    pub(crate) fn fence_of(&self, catalog: &Catalog, migration: &Migration) -> Option<Index> {
        let (id, takeover) = catalog
            .takeover()
            .filter(|(_, it)| it.plan.cluster == migration.plan.cluster)?;
        let announced = self.fence.lock().filter(|(change, _)| *change == id);
        takeover.fence.or(announced.map(|(_, fence)| fence))
    }

    /// Returns the lag of a migration, or `None` if it is not known yet.
    pub fn of(&self, id: ChangeId, migration: &Migration, now: Instant) -> Option<Duration> {
        let requested_at = self.requested_at.lock();
        let positions = 0..migration.plan.tables.len() + migration.plan.streams.len();
        let lags = positions.map(|position| {
            requested_at
                .get(&(id, position))
                .map(|requested_at| now - *requested_at)
        });
        lags.collect::<Option<Vec<Duration>>>()?.into_iter().max()
    }
}
