use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A per-host concurrency limit, which prevents one host from exhausting a resource. Clones share the counts.
#[derive(Debug, Clone)]
pub struct HostLimit {
    max_per_host: usize,
    taken: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
}

/// A permit that counts against its host's limit until it is dropped.
#[derive(Debug)]
pub struct HostPermit {
    limit: HostLimit,
    host: IpAddr,
}

impl HostLimit {
    /// Creates a limit with the given number of permits per host.
    #[must_use]
    pub fn new(max_per_host: usize) -> HostLimit {
        let taken = Arc::default();
        HostLimit { max_per_host, taken }
    }

    /// Acquires a permit for `host`, or returns `None` if the host is at its limit.
    #[must_use]
    pub fn take(&self, host: IpAddr) -> Option<HostPermit> {
        let (host, mut taken) = (host.to_canonical(), self.taken());
        let count = taken.get(&host).copied().unwrap_or(0);
        (count < self.max_per_host).then(|| {
            taken.insert(host, count + 1);
            let limit = self.clone();
            HostPermit { limit, host }
        })
    }

    fn taken(&self) -> MutexGuard<'_, BTreeMap<IpAddr, usize>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for HostPermit {
    fn drop(&mut self) {
        let mut taken = self.limit.taken();
        if let Some(count @ 2..) = taken.remove(&self.host) {
            taken.insert(self.host, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_counted_per_host() {
        let limit = HostLimit::new(2);
        let take = |host: &str| limit.take(host.parse().unwrap());
        let mut permits = vec![take("10.0.0.1").unwrap(), take("::ffff:10.0.0.1").unwrap()];
        assert!(take("10.0.0.1").is_none() && take("10.0.0.2").is_some());
        permits.pop();
        permits.push(take("10.0.0.1").unwrap());
        assert!(take("10.0.0.1").is_none());
        drop(permits);
        assert!(limit.taken().is_empty());
    }
}
