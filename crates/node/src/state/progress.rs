//! A log index that tasks can wait on.

use std::sync::atomic::{AtomicU64, Ordering};

use environment::channel::Notify;
use machine::Index;

/// An atomic index that wakes waiting tasks whenever it is updated.
#[derive(Debug, Default)]
pub struct Progress {
    index: AtomicU64,
    closed: std::sync::atomic::AtomicBool,
    moved: Notify,
}

impl Progress {
    /// Returns the current index.
    pub fn get(&self) -> Index {
        Index(self.index.load(Ordering::Acquire))
    }

    /// Sets the index, which may decrease.
    pub fn set(&self, index: Index) {
        self.index.store(index.0, Ordering::Release);
        self.moved.notify_waiters();
    }

    /// Raises the index to `index`, unless it is already higher.
    pub fn advance(&self, index: Index) {
        self.index.fetch_max(index.0, Ordering::AcqRel);
        self.moved.notify_waiters();
    }

    /// Ends all current and future waits. Called when the node stops.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.moved.notify_waiters();
    }

    /// Returns whether [`Progress::close`] has been called.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Waits until [`Progress::close`] is called.
    pub async fn closed(&self) {
        self.until(|| false).await;
    }

    /// Wakes all waiting tasks so that they recheck their conditions.
    pub fn wake(&self) {
        self.moved.notify_waiters();
    }

    /// Waits until the index is at least `index`, or until closed.
    pub async fn reach(&self, index: Index) {
        self.until(|| self.get() >= index).await;
    }

    /// Waits until `met` returns true, or until closed. The condition is rechecked after each update.
    pub async fn until(&self, mut met: impl FnMut() -> bool) {
        loop {
            // Register for notification before checking the condition, so that no update is missed.
            let moved = self.moved.notified();
            futures::pin_mut!(moved);
            moved.as_mut().enable();
            if met() || self.closed.load(Ordering::Acquire) {
                return;
            }
            moved.await;
        }
    }
}
