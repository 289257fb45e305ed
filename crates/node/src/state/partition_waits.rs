//! Wakes the readers of single compacted partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::progress::Progress;

/// The partitions for which a task is waiting, each with the number of tasks.
#[derive(Debug, Default)]
pub struct PartitionWaits(Mutex<BTreeMap<String, (usize, Arc<Progress>)>>);

struct Registration<'a>(&'a PartitionWaits, &'a str);

impl PartitionWaits {
    /// Waits until `is_met` holds. It is checked again only after the partition has changed.
    pub async fn until(&self, stream: &str, is_met: impl FnMut() -> bool) {
        let changes = {
            let mut waits = self.0.lock();
            let (tasks, changes) = waits.entry(stream.to_owned()).or_default();
            *tasks += 1;
            changes.clone()
        };
        let _registration = Registration(self, stream);
        changes.until(is_met).await;
    }

    pub fn wake(&self, streams: &BTreeSet<String>) {
        for stream in streams {
            let changes = self.0.lock().get(stream).map(|(_, changes)| changes.clone());
            changes.inspect(|changes| changes.wake());
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.0.lock();
        match waits.get_mut(self.1) {
            Some((tasks @ 2.., _)) => *tasks -= 1,
            Some(_) | None => drop(waits.remove(self.1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_own_partition_wakes_reader() {
        let (waits, checks) = (PartitionWaits::default(), Cell::new(0));
        let mut waiting = Box::pin(waits.until("a", || checks.replace(checks.get() + 1) > 9));
        for (changed, expected) in [("b", 1), ("b", 1), ("a", 2)] {
            waits.wake(&[changed.to_owned()].into());
            assert_eq!((waiting.as_mut().now_or_never(), checks.get()), (None, expected));
        }
        drop(waiting);
        assert!(waits.0.lock().is_empty());
    }
}
