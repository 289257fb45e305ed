//! Limits how much of a shared resource each name can hold.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One semaphore per name, which exists only while it is in use.
pub struct Shares {
    permits: u32,
    by_name: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl Shares {
    /// Creates shares of `permits` each.
    #[must_use]
    pub fn new(permits: usize) -> Shares {
        Shares {
            permits: u32::try_from(permits).unwrap_or(u32::MAX),
            by_name: Mutex::default(),
        }
    }

    /// Waits until the share of `name` has the permits. A request for more than a share takes the whole share.
    pub async fn acquire(&self, name: &str, permits: usize) -> Option<OwnedSemaphorePermit> {
        let permits = permits.min(self.permits as usize) as u32;
        self.semaphore(name).acquire_many_owned(permits).await.ok()
    }

    fn semaphore(&self, name: &str) -> Arc<Semaphore> {
        let mut by_name = self.by_name.lock().unwrap_or_else(PoisonError::into_inner);
        by_name.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            by_name.retain(|_, share| share.strong_count() > 0);
            let share = Arc::new(Semaphore::new(self.permits as usize));
            by_name.insert(name.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn full_share_blocks_only_its_name() {
        let shares = Shares::new(4);
        let acquire = |name| shares.acquire(name, 100).now_or_never();
        let held = acquire("slow");
        assert!(held.is_some() && acquire("slow").is_none() && acquire("other").is_some());
        drop(held);
        assert!(acquire("slow").is_some());
    }
}
