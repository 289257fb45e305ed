//! A one-shot broadcast signal.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

use environment::channel::Notify;
use futures::future::{Either, select};

/// A stop signal that can be triggered once and awaited by many tasks. Clones share the signal.
#[derive(Clone, Default)]
pub(crate) struct Stop(Arc<Shared>);

#[derive(Default)]
struct Shared {
    triggered: AtomicBool,
    notify: Notify,
}

impl Stop {
    /// Triggers the signal for all current and future waiters.
    pub fn trigger(&self) {
        self.0.triggered.store(true, Ordering::SeqCst);
        self.0.notify.notify_waiters();
    }

    /// Returns whether the signal has been triggered.
    pub fn is_triggered(&self) -> bool {
        self.0.triggered.load(Ordering::SeqCst)
    }

    /// Returns whether both handles refer to the same signal.
    pub fn ptr_eq(&self, other: &Stop) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Runs `work` to completion, or returns `None` if the signal is triggered first.
    pub async fn unless_triggered<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(self.triggered()), pin!(work)).await {
            Either::Left(_) => None,
            Either::Right((done, _)) => Some(done),
        }
    }

    /// Waits until the signal is triggered.
    pub async fn triggered(&self) {
        // Register the waiter before reading the flag, so that a trigger between the two steps is not missed.
        let notified = self.0.notify.notified();
        futures::pin_mut!(notified);
        notified.as_mut().enable();
        // Every connection polls this whenever it wakes, and polling `notified` takes a lock that they all share.
        let mut registered: Option<Waker> = None;
        poll_fn(|context| {
            if self.is_triggered() {
                return Poll::Ready(());
            }
            if registered
                .as_ref()
                .is_some_and(|waker| waker.will_wake(context.waker()))
            {
                return Poll::Pending;
            }
            registered = Some(context.waker().clone());
            notified.as_mut().poll(context)
        })
        .await;
    }
}
