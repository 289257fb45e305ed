//! Read views. Each retains the immutable files of one checkpoint, so its reads take no lock that apply needs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use machine::{Machine, Pending, Read, ReadError, ReadResponse, ReadView, ReadViews};
use parking_lot::Mutex;
use store::state::View;
use tracing::warn;

use super::{Lane, Readers};
use crate::background::StateWatch;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::Maintenance;

const VIEWS_MAX: usize = 64;
/// The number of further views, for principals that have fewer than [`RESERVED_PER_PRINCIPAL`].
const RESERVED_VIEWS: usize = 16;
const RESERVED_PER_PRINCIPAL: usize = 2;
/// The time for which a request waits for a view to close.
const WAIT_MAX: Duration = Duration::from_secs(3);
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_TIME_MAX: Duration = Duration::from_secs(600);
/// The idle time after which a view gives way to a new one. An interrupted client leaves its view open.
const CROWDED_IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// The lifetime of a view whose storage engine does not list its files.
const UNMEASURED_TIME_MAX: Duration = Duration::from_secs(3600);
/// The obsolete files of all views may total this size, or twice that of the state if that is more.
const RETAINED_BYTES_MIN: u64 = 256 << 20;
/// The pause after a scan while entries are being applied, as a multiple of the scan's time. It also has to cover the page's encoding.
const PAUSE_RATIO: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_millis(500);

struct Frozen {
    machine: Machine,
    rows: Arc<dyn View>,
}

struct Open {
    id: u64,
    principal: String,
    frozen: Arc<Frozen>,
    since: Instant,
    used: Instant,
}

pub(crate) struct Views {
    readers: Readers,
    maintenance: Maintenance,
    disk_space: DiskSpace,
    /// Oldest first. `None` after the node has stopped.
    open: Mutex<Option<Vec<Open>>>,
}

fn unavailable(reason: impl ToString) -> ReadError {
    ReadError::Unavailable(reason.to_string())
}

fn closed() -> ReadError {
    unavailable("the read view has been closed")
}

impl Views {
    pub fn new(readers: Readers, maintenance: Maintenance, disk_space: DiskSpace) -> Views {
        Views {
            readers,
            maintenance,
            disk_space,
            open: Mutex::new(Some(Vec::new())),
        }
    }

    fn now(&self) -> Instant {
        self.readers.environment.clock.now()
    }

    fn frozen(&self, id: u64) -> Option<Arc<Frozen>> {
        let mut open = self.open.lock();
        let view = open.iter_mut().flatten().find(|it| it.id == id)?;
        view.used = self.now();
        Some(view.frozen.clone())
    }

    fn remove(&self, mut is_removed: impl FnMut(&Open) -> bool) {
        let removed = self
            .open
            .lock()
            .as_mut()
            .map(|open| Vec::from_iter(open.extract_if(.., |it| is_removed(it))));
        if let Some(removed) = removed.filter(|it| !it.is_empty()) {
            // The last view of a file deletes it.
            self.readers
                .environment
                .spawn_worker("retire", async move { drop(removed) });
        }
    }

    /// Releases the storage engine, because the node stops.
    pub fn close_all(&self) {
        self.open.lock().take();
    }

    /// Enforces the limits until the node stops.
    pub async fn run(&self, watch: StateWatch) {
        while watch.pause(MAINTENANCE_INTERVAL).await {
            self.remove(|it| self.now() - it.used >= IDLE_TIME_MAX);
            if let Some(oldest) = self.excess() {
                warn!("closing the oldest read view, because it retains too much disk space");
                self.close(oldest);
            }
        }
    }

    /// Returns the oldest view if the views retain too much disk space.
    fn excess(&self) -> Option<u64> {
        let views: Vec<_> = self
            .open
            .lock()
            .iter()
            .flatten()
            .map(|it| (it.id, it.since, it.frozen.rows.clone()))
            .collect();
        let (oldest, since, _) = views.first()?;
        let files = |view: &dyn View| {
            Some(BTreeSet::from_iter(
                view.files()?.iter().map(|(it, _)| (it.hash, it.bytes)),
            ))
        };
        let retained: Option<Vec<_>> = views.iter().map(|(.., rows)| files(&**rows)).collect();
        let is_excessive = match retained.zip(files(&*self.maintenance.backend()?.view())) {
            Some((retained, current)) => exceeds_limit(
                &retained.into_iter().flatten().collect(),
                &current,
                self.disk_space.is_low(),
            ),
            None => self.disk_space.is_low() || self.now() - *since >= UNMEASURED_TIME_MAX,
        };
        is_excessive.then_some(*oldest)
    }

    /// Waits until the principal may open a view, or until the time is up.
    async fn wait_for_room(&self, principal: &str) {
        let is_crowded = || self.open.lock().as_ref().is_some_and(|open| !has_room(open, principal));
        let deadline = self.now() + WAIT_MAX;
        while is_crowded() && self.now() < deadline {
            self.remove(|it| self.now() - it.used >= CROWDED_IDLE_TIME_MAX);
            self.readers.environment.sleep(WAIT_INTERVAL).await;
        }
    }

    async fn freeze(&self) -> Result<Frozen, ReadError> {
        let (_, rows) = self.maintenance.view().await.map_err(unavailable)?;
        self.readers
            .on_reader(Lane::Short, move |_| {
                Ok(Frozen {
                    machine: Machine::load_for_reads(&*rows).map_err(unavailable)?,
                    rows: rows.clone(),
                })
            })
            .await
    }
}

fn has_room(open: &[Open], principal: &str) -> bool {
    is_admitted(
        open.len(),
        open.iter().filter(|view| view.principal == principal).count(),
    )
}

fn is_admitted(all: usize, own: usize) -> bool {
    all < VIEWS_MAX || all < VIEWS_MAX + RESERVED_VIEWS && own < RESERVED_PER_PRINCIPAL
}

/// Compares the hashes and sizes of the views' files with those of the current state.
fn exceeds_limit(retained: &BTreeSet<(u128, u64)>, current: &BTreeSet<(u128, u64)>, is_disk_low: bool) -> bool {
    let limit = if is_disk_low {
        0
    } else {
        RETAINED_BYTES_MIN.max(2 * current.iter().map(|(_, bytes)| bytes).sum::<u64>())
    };
    retained.difference(current).map(|(_, bytes)| bytes).sum::<u64>() > limit
}

impl ReadViews for Views {
    fn open(&self, principal: String) -> Pending<'_, Result<ReadView, ReadError>> {
        Box::pin(async move {
            if self.disk_space.is_low() {
                return Err(unavailable("the node is low on disk space"));
            }
            self.wait_for_room(&principal).await;
            let (frozen, id) = (
                Arc::new(self.freeze().await?),
                self.readers.environment.chance.next_u64(),
            );
            match self.open.lock().as_mut().ok_or_else(closed)? {
                open if has_room(open, &principal) => open.push(Open {
                    id,
                    principal,
                    frozen,
                    since: self.now(),
                    used: self.now(),
                }),
                _ => {
                    return Err(unavailable(format!(
                        "the node has reached the limit of {VIEWS_MAX} read views"
                    )));
                }
            }
            self.find(id).ok_or_else(closed)
        })
    }

    fn find(&self, id: u64) -> Option<ReadView> {
        self.frozen(id).map(|it| ReadView {
            id,
            index: it.machine.applied(),
            catalog: it.machine.catalog().clone(),
        })
    }

    fn read(&self, id: u64, read: Read) -> Pending<'_, Result<ReadResponse, ReadError>> {
        Box::pin(async move {
            let (frozen, applied) = (self.frozen(id).ok_or_else(closed)?, &self.readers.applied_state.applied);
            let (began, before, is_scan) = (self.now(), applied.get(), !matches!(read, Read::Get { .. }));
            let live = self.readers.applied_state.catalog();
            let response = self.readers.on_reader(Lane::of(&read), move |reader| {
                // A read in another layout checks permissions, which must be the current ones.
                let authorized = matches!(read, Read::InLayout { .. }).then(|| {
                    let mut catalog = machine::Catalog::clone(frozen.machine.catalog());
                    catalog.cluster.access = live.cluster.access.clone();
                    Machine::of(catalog, frozen.machine.applied(), frozen.machine.time())
                });
                let machine = authorized.as_ref().unwrap_or(&frozen.machine);
                let value = machine.read(&read, &*frozen.rows, &mut reader.applications, &mut reader.converter);
                Ok(ReadResponse {
                    index: machine.applied(),
                    value: value?,
                })
            });
            let response = response.await?;
            if is_scan && applied.get() > before {
                self.readers
                    .environment
                    .sleep(PAUSE_MAX.min((self.now() - began) * PAUSE_RATIO))
                    .await;
            }
            Ok(response)
        })
    }

    fn close(&self, id: u64) {
        self.remove(|it| it.id == id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_for_principals_with_few_views() {
        let cases = [(63, 63), (64, 2), (64, 1), (79, 0), (80, 0)];
        assert_eq!(
            cases.map(|(all, own)| is_admitted(all, own)),
            [true, false, true, true, false]
        );
    }

    #[test]
    fn only_obsolete_files_count() {
        let files = |ids: std::ops::Range<u128>| ids.map(|id| (id, RETAINED_BYTES_MIN)).collect();
        for (count, is_disk_low, expected) in [(3, false, false), (4, false, true), (1, true, false), (2, true, true)] {
            assert_eq!(
                exceeds_limit(&files(0..count), &files(0..1), is_disk_low),
                expected,
                "{count}"
            );
        }
    }
}
