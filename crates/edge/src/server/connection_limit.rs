//! Connection slots. When all slots are in use, new connections wait for one. Health checks and operator requests are
//! still served, because a supervisor would otherwise restart a node that is merely busy.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use environment::channel::{OwnedSemaphorePermit, Semaphore};
use futures::FutureExt;
use parking_lot::Mutex;

use super::stop::Stop;
use crate::http::route::Priority;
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
    /// The share of the reserved slots that [`Priority::Bulk`] requests may hold.
    bulk: Arc<Semaphore>,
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
    permit: OnceLock<Permit>,
    evicted: Stop,
}

enum Permit {
    Common {
        _slot: OwnedSemaphorePermit,
    },
    Reserved {
        _slot: OwnedSemaphorePermit,
        _share: Option<OwnedSemaphorePermit>,
    },
}

impl ConnectionSlots {
    pub fn new(limits: SlotLimits) -> ConnectionSlots {
        let open_max = limits.common.saturating_add(limits.operators + limits.waiting + 1);
        ConnectionSlots {
            open: Arc::new(Semaphore::new(open_max as usize)),
            open_max,
            common: Arc::new(Semaphore::new(limits.common as usize)),
            operators: Arc::new(Semaphore::new(limits.operators as usize)),
            bulk: Arc::new(Semaphore::new(limits.operators as usize / 2)),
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
            permit: permit.map_or_else(|_| OnceLock::new(), |slot| Permit::Common { _slot: slot }.into()),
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

    /// Waits for a reserved slot. Never completes for an ordinary request.
    async fn reserve(&self, priority: Priority) -> Option<Permit> {
        let share = match priority {
            Priority::Operator => None,
            Priority::Bulk => Some(self.bulk.clone().acquire_owned().await.ok()?),
            Priority::Ordinary => futures::future::pending().await,
        };
        let slot = self.operators.clone().acquire_owned().await.ok()?;
        Some(Permit::Reserved {
            _slot: slot,
            _share: share,
        })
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

    /// Returns whether the connection holds one of the reserved slots.
    pub fn is_reserved(&self) -> bool {
        matches!(self.permit.get(), Some(Permit::Reserved { .. }))
    }

    /// Waits for any slot that `priority` allows. Returns false if the connection is evicted first.
    pub async fn wait(&self, priority: Priority) -> bool {
        let reserved = self.slots.reserve(priority).fuse();
        let free = self.slots.common.clone().acquire_owned().fuse();
        let leave = self.evicted.triggered().fuse();
        futures::pin_mut!(free, reserved, leave);
        futures::select_biased! {
            slot = free => slot.is_ok_and(|slot| self.keep(Permit::Common { _slot: slot })),
            permit = reserved => permit.is_some_and(|permit| self.keep(permit)),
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

    fn keep(&self, permit: Permit) -> bool {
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
        assert_eq!(waiting[0].wait(Priority::Ordinary).now_or_never(), Some(false));
        assert_eq!(waiting[1].wait(Priority::Ordinary).now_or_never(), None);
        drop(taken);
        assert_eq!(waiting[1].wait(Priority::Ordinary).now_or_never(), Some(true));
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
    fn bulk_requests_leave_slots_for_operators() {
        let slots = Arc::new(ConnectionSlots::new(limits_for(0)));
        let fill = |priority| -> Vec<ConnectionSlot> {
            let entered = std::iter::repeat_with(|| enter(&slots));
            entered
                .take_while(|slot| slot.wait(priority).now_or_never() == Some(true))
                .collect()
        };
        let held = [Priority::Ordinary, Priority::Bulk, Priority::Operator].map(fill);
        let half = OPERATORS_MAX as usize / 2;
        assert_eq!(held.each_ref().map(Vec::len), [0, half, half]);
        drop(held);
        assert_eq!(fill(Priority::Operator).len(), OPERATORS_MAX as usize);
    }

    #[test]
    fn waiting_operator_gets_freed_slot() {
        let slots = Arc::new(ConnectionSlots::new(SlotLimits {
            operators: 1,
            ..limits_for(0)
        }));
        let [first, second] = [enter(&slots), enter(&slots)];
        assert_eq!(first.wait(Priority::Operator).now_or_never(), Some(true));
        let mut waiting = Box::pin(second.wait(Priority::Operator));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        drop(first);
        assert_eq!(waiting.now_or_never(), Some(true));
        assert!(second.is_reserved());
    }
}
