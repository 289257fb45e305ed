//! Connection slots. When all slots are in use, new connections wait for one. Health checks and operator requests are
//! still served, because a supervisor would otherwise restart a node that is merely busy.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use environment::channel::{OwnedSemaphorePermit, Semaphore};
use futures::FutureExt;
use parking_lot::Mutex;

use super::stop::Stop;
use crate::limits::{OPERATORS_MAX, WAITING_MAX};

/// All connection slots of a node.
pub(crate) struct ConnectionSlots {
    /// One permit for each open connection, including waiting ones, and one for the accept loop.
    open: Arc<Semaphore>,
    open_max: u32,
    /// The slots that any connection may use.
    common: Arc<Semaphore>,
    /// The slots that are reserved for health checks and operators.
    operators: Arc<Semaphore>,
    waiting_max: u32,
    /// The eviction signals of the connections that are waiting for a slot, oldest first.
    waiting: Mutex<VecDeque<Stop>>,
}

/// The connection limits, by category.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SlotLimits {
    /// The number of slots that any connection may use.
    pub common: u32,
    /// The number of slots that are reserved for health checks and operators.
    pub operators: u32,
    /// The number of connections that may wait for a slot.
    pub waiting: u32,
}

impl SlotLimits {
    /// Computes the limits for a process that may open `files_max` files. A `files_max` of 0 means that the limit is
    /// unknown.
    pub fn of(connections_max: u32, files_max: u64) -> SlotLimits {
        let open = match files_max {
            0 => u32::MAX,
            _ => u32::try_from(environment::connections_allowed(files_max)).unwrap_or(u32::MAX),
        };
        let (operators, waiting) = ((open / 4).clamp(1, OPERATORS_MAX), (open / 4).clamp(2, WAITING_MAX));
        SlotLimits {
            common: connections_max.min(open.saturating_sub(operators + waiting).max(1)),
            operators,
            waiting,
        }
    }
}

/// One connection's slot, or its position in the queue for one.
pub(crate) struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    _open: OwnedSemaphorePermit,
    permit: OnceLock<OwnedSemaphorePermit>,
    evicted: Stop,
}

impl ConnectionSlots {
    pub fn new(limits: SlotLimits) -> ConnectionSlots {
        let open_max = limits.common.saturating_add(limits.operators + limits.waiting + 1);
        ConnectionSlots {
            open: Arc::new(Semaphore::new(open_max as usize)),
            open_max,
            common: Arc::new(Semaphore::new(limits.common as usize)),
            operators: Arc::new(Semaphore::new(limits.operators as usize)),
            waiting_max: limits.waiting,
            waiting: Mutex::default(),
        }
    }

    /// Waits until one more connection may be opened, and returns a permit to hold while it is open. Returns `None` if
    /// the semaphore is closed.
    pub async fn open(&self) -> Option<OwnedSemaphorePermit> {
        self.open.clone().acquire_owned().await.ok()
    }

    /// Waits until all connections are closed.
    pub async fn all_closed(&self) {
        let _ = self.open.acquire_many(self.open_max).await;
    }

    /// Gives an accepted connection a slot, or queues it. If the queue is full, the oldest waiting connection is
    /// evicted.
    pub fn admit(self: &Arc<Self>, open: OwnedSemaphorePermit) -> ConnectionSlot {
        let permit = self.common.clone().try_acquire_owned();
        let slot = ConnectionSlot {
            slots: self.clone(),
            _open: open,
            permit: permit.map_or_else(|_| OnceLock::new(), OnceLock::from),
            evicted: Stop::default(),
        };
        if !slot.is_acquired() {
            let mut waiting = self.waiting.lock();
            waiting.push_back(slot.evicted.clone());
            if waiting.len() >= self.waiting_max as usize
                && let Some(oldest) = waiting.pop_front()
            {
                oldest.trigger();
            }
        }
        slot
    }

    fn dequeue(&self, slot: &Stop) {
        self.waiting.lock().retain(|waiting| !waiting.ptr_eq(slot));
    }
}

impl ConnectionSlot {
    /// Returns whether the connection holds a slot.
    pub fn is_acquired(&self) -> bool {
        self.permit.get().is_some()
    }

    /// Acquires one of the slots that are reserved for operators, if one is free.
    pub fn try_acquire_reserved(&self) -> bool {
        let permit = self.slots.operators.clone().try_acquire_owned();
        permit.is_ok_and(|permit| self.keep(permit))
    }

    /// Waits for a common slot. Returns false if the connection is evicted first.
    pub async fn wait(&self) -> bool {
        let free = self.slots.common.clone().acquire_owned().fuse();
        let leave = self.evicted.triggered().fuse();
        futures::pin_mut!(free, leave);
        futures::select_biased! {
            permit = free => permit.is_ok_and(|permit| self.keep(permit)),
            () = leave => false,
        }
    }

    /// Completes when the connection is evicted from the queue by newer ones. Never completes for a connection that
    /// holds a slot.
    pub async fn wait_for_eviction(&self) {
        if !self.is_acquired() {
            self.evicted.triggered().await;
        }
        if self.is_acquired() {
            futures::future::pending().await
        }
    }

    fn keep(&self, permit: OwnedSemaphorePermit) -> bool {
        let _ = self.permit.set(permit);
        self.slots.dequeue(&self.evicted);
        true
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        if !self.is_acquired() {
            self.slots.dequeue(&self.evicted);
        }
    }
}

/// Returns whether `path` is a short-running route that supervisors and operators use to monitor the cluster and
/// control its changes.
pub(crate) fn is_operator_path(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    match parts.as_slice() {
        ["healthz" | "readyz" | "metrics"]
        | [
            "v1",
            "status" | "health" | "activity" | "members" | "level" | "apps" | "changes" | "consumers" | "streams"
            | "traces",
        ]
        | ["v1", "apps" | "changes", _] => true,
        ["v1", "changes", _, step] => *step != "watch",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits_for(common: u32) -> SlotLimits {
        SlotLimits {
            common,
            ..SlotLimits::of(0, 0)
        }
    }

    fn enter(slots: &Arc<ConnectionSlots>) -> ConnectionSlot {
        let open = slots.open().now_or_never().expect("another connection may be opened");
        slots.admit(open.unwrap())
    }

    #[test]
    fn full_queue_evicts_oldest_connection() {
        let slots = Arc::new(ConnectionSlots::new(limits_for(2)));
        let taken = [enter(&slots), enter(&slots)];
        assert!(taken.iter().all(ConnectionSlot::is_acquired));
        let waiting: Vec<ConnectionSlot> = (1..WAITING_MAX).map(|_| enter(&slots)).collect();
        assert!(
            waiting
                .iter()
                .all(|slot| slot.wait_for_eviction().now_or_never().is_none())
        );
        let last = enter(&slots);
        let gone = |slot: &ConnectionSlot| slot.wait_for_eviction().now_or_never().is_some();
        assert!(gone(&waiting[0]) && !gone(&waiting[1]) && !gone(&last));
        assert_eq!(waiting[0].wait().now_or_never(), Some(false));
        assert_eq!(waiting[1].wait().now_or_never(), None);
        drop(taken);
        assert_eq!(waiting[1].wait().now_or_never(), Some(true));
        assert!(!gone(&waiting[1]));
    }

    #[test]
    fn file_limit_reduces_connection_limit() {
        let (operators, waiting) = (OPERATORS_MAX, WAITING_MAX);
        for (files_max, common) in [(0, 4096), (1 << 20, 4096), (1024, 512 - operators - waiting)] {
            let limits = SlotLimits {
                common,
                operators,
                waiting,
            };
            assert_eq!(SlotLimits::of(4096, files_max), limits, "{files_max}");
        }
        for files_max in [16, 64, 128, 500] {
            let SlotLimits {
                common,
                operators,
                waiting,
            } = SlotLimits::of(4096, files_max);
            assert!(u64::from(common + operators + waiting) <= files_max / 2, "{files_max}");
        }
    }

    #[test]
    fn operators_have_reserved_slots() {
        let slots = Arc::new(ConnectionSlots::new(limits_for(0)));
        let operators: Vec<ConnectionSlot> = (0..OPERATORS_MAX).map(|_| enter(&slots)).collect();
        assert!(operators.iter().all(ConnectionSlot::try_acquire_reserved));
        let one_more = enter(&slots);
        assert!(!one_more.try_acquire_reserved());
        drop(operators);
        assert!(one_more.try_acquire_reserved());
    }

    #[test]
    fn operator_paths_exclude_long_running_routes() {
        for path in [
            "/healthz",
            "/readyz",
            "/metrics",
            "/v1/status",
            "/v1/health",
            "/v1/activity",
            "/v1/changes/5",
            "/v1/changes/5/abort",
        ] {
            assert!(is_operator_path(path), "{path}");
        }
        for path in [
            "/",
            "/v1/watch",
            "/v1/changes/5/watch",
            "/v1/streams/ledger.transfers",
            "/v1/apps/ledger/commands/open",
        ] {
            assert!(!is_operator_path(path), "{path}");
        }
    }
}
