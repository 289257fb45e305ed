//! The memory for request bodies. A body is charged as it arrives, and until its last byte is dropped.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use environment::channel::{OwnedSemaphorePermit, Semaphore};
use futures::future::{Either, select};

/// The pools of the budget. Bulk uploads cannot use the reserve, so they never delay small and operator requests.
pub(crate) struct BodyBudget {
    pub bulk: Pool,
    /// For batches of a moderate size, so that they do not wait behind the largest uploads.
    pub medium: Pool,
    pub reserve: Pool,
    /// A separate pool, because a body holds its compressed form while it waits for this one.
    pub decompressed: Pool,
}

pub(crate) struct Pool {
    bytes: Arc<Semaphore>,
    /// Lets one body exceed the pool. Otherwise, partly received bodies could fill it and wait for each other.
    overdraft: Arc<Semaphore>,
    waiters: AtomicUsize,
}

/// The memory of one body.
#[derive(Default)]
pub(super) struct Charge {
    bytes: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: Charge,
}

struct Waiter<'a>(&'a AtomicUsize);

impl BodyBudget {
    pub fn new(bytes_max: usize) -> BodyBudget {
        BodyBudget {
            bulk: Pool::new(bytes_max / 8 * 3),
            medium: Pool::new(bytes_max / 8),
            reserve: Pool::new(bytes_max / 4),
            decompressed: Pool::new(bytes_max / 4),
        }
    }
}

impl Pool {
    fn new(bytes: usize) -> Pool {
        Pool {
            bytes: Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS))),
            overdraft: Arc::new(Semaphore::new(1)),
            waiters: AtomicUsize::new(0),
        }
    }

    /// Returns whether a body waits for memory.
    pub fn is_contended(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }
}

impl Charge {
    fn len(&self) -> usize {
        self.bytes.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Waits until the charge covers `bytes` in total. This method is cancel-safe.
    pub async fn grow_to(&mut self, bytes: usize, pool: &Pool) {
        let missing = u32::try_from(bytes.saturating_sub(self.len())).unwrap_or(u32::MAX);
        if missing == 0 || self.overdraft.is_some() {
            return;
        }
        if let Ok(more) = pool.bytes.clone().try_acquire_many_owned(missing) {
            return self.add(more);
        }
        pool.waiters.fetch_add(1, Ordering::Relaxed);
        let _waiter = Waiter(&pool.waiters);
        let more = pin!(pool.bytes.clone().acquire_many_owned(missing));
        let overdraft = pin!(pool.overdraft.clone().acquire_owned());
        // The semaphores are never closed.
        match select(more, overdraft).await {
            Either::Left((more, _)) => more.into_iter().for_each(|more| self.add(more)),
            Either::Right((overdraft, _)) => self.overdraft = overdraft.ok(),
        }
    }

    fn add(&mut self, more: OwnedSemaphorePermit) {
        match &mut self.bytes {
            Some(charged) => charged.merge(more),
            None => self.bytes = Some(more),
        }
    }

    /// Returns `bytes`, which then hold the charge. Any excess is released.
    pub fn attach_to(mut self, bytes: Bytes) -> Bytes {
        if self.bytes.is_none() && self.overdraft.is_none() {
            return bytes;
        }
        let excess = self.len().saturating_sub(bytes.len());
        drop(self.bytes.as_mut().and_then(|charged| charged.split(excess)));
        Bytes::from_owner(ChargedBytes { bytes, _charge: self })
    }
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn one_body_may_exceed_a_full_pool() {
        let budget = BodyBudget::new(800);
        let [mut first, mut second, mut small] = [(); 3].map(|()| Charge::default());
        let grows = |charge: &mut Charge, bytes, pool| charge.grow_to(bytes, pool).now_or_never().is_some();
        assert!(grows(&mut first, 150, &budget.bulk) && grows(&mut second, 150, &budget.bulk));
        assert!(grows(&mut first, 1000, &budget.bulk));
        assert!(grows(&mut small, 100, &budget.reserve));
        let body = first.attach_to(vec![0; 1000].into());
        let mut growth = Box::pin(second.grow_to(151, &budget.bulk));
        assert!(growth.as_mut().now_or_never().is_none() && budget.bulk.is_contended());
        drop(body);
        assert!(growth.now_or_never().is_some() && !budget.bulk.is_contended());
    }
}
