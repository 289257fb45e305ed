use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The maximum number of distinct client releases that are tracked. Clients can report any string, so the rest share
/// one entry.
const RELEASES_MAX: usize = 16;

/// The number of open binary protocol connections, by the release that each client reports.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<BTreeMap<String, u64>>);

impl Clients {
    /// Counts a connection until the returned guard is dropped.
    #[must_use = "the connection is counted only until the guard is dropped"]
    pub fn hold(&self, binary: &str) -> Connected<'_> {
        let mut clients = self.0.lock();
        let is_tracked = clients.contains_key(binary) || clients.len() < RELEASES_MAX;
        let binary = if is_tracked { binary } else { "another" }.to_owned();
        *clients.entry(binary.clone()).or_default() += 1;
        Connected { clients: self, binary }
    }

    /// Returns the number of connections of each release.
    pub fn count(&self) -> BTreeMap<String, u64> {
        self.0.lock().clone()
    }
}

/// A guard that counts one connection in [`Clients`].
#[derive(Debug)]
pub(crate) struct Connected<'a> {
    clients: &'a Clients,
    binary: String,
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        let mut clients = self.clients.0.lock();
        if let Some(count) = clients.get_mut(&self.binary) {
            *count -= 1;
        }
        clients.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_is_tracked_while_connected() {
        let clients = Clients::default();
        let (first, second) = (clients.hold("0.1.0"), clients.hold("0.1.0"));
        let third = clients.hold("0.2.0");
        drop(first);
        assert_eq!(
            clients.count(),
            [("0.1.0".to_owned(), 1), ("0.2.0".to_owned(), 1)].into()
        );
        drop((second, third));
        assert_eq!(clients.count(), BTreeMap::new());
        let many: Vec<_> = (0..RELEASES_MAX + 5)
            .map(|number| clients.hold(&number.to_string()))
            .collect();
        assert_eq!(clients.count().get("another"), Some(&5));
        drop(many);
        assert_eq!(clients.count(), BTreeMap::new());
    }
}
