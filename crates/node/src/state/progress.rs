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
    /// The highest index that was passed to [`Progress::reach`] before it was reached.
    awaited: AtomicU64,
    awaited_raised: Notify,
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
        if self.get() < index && self.awaited.fetch_max(index.0, Ordering::AcqRel) < index.0 {
            self.awaited_raised.notify_one();
        }
        self.until(|| self.get() >= index).await;
    }

    /// Waits until a task has asked to [`reach`](Progress::reach) a higher index. Only one task may call this function.
    pub async fn awaited(&self) {
        while self.awaited.load(Ordering::Acquire) <= self.get().0 {
            self.awaited_raised.notified().await;
        }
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn index_is_awaited_until_reached() {
        let progress = Progress::default();
        let mut awaited = Box::pin(progress.awaited());
        assert!(progress.reach(Index(0)).now_or_never().is_some());
        assert!((&mut awaited).now_or_never().is_none());
        assert!(progress.reach(Index(2)).now_or_never().is_none());
        assert!(awaited.now_or_never().is_some());
        progress.set(Index(1));
        assert!(progress.awaited().now_or_never().is_some());
        progress.set(Index(2));
        assert!(progress.awaited().now_or_never().is_none());
    }
}
