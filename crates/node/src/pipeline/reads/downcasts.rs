//! Converts events to the version that a reader requests. Each event is converted once for all readers on the node.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use environment::Instant;
use environment::channel::Shares;
use machine::{Applications, Catalog, Event, EventPage, Offset, ReadError, TransformError};
use parking_lot::Mutex;
use tracing::warn;

use super::Reader;
use crate::limits::{DOWNCAST_CACHE_BYTES, DOWNCAST_FAILURES_MAX, DOWNCAST_PAGE_FUEL};

/// The time for which a failed read is reported after its last attempt.
const FAILURE_LIFETIME: Duration = Duration::from_mins(10);
/// The memory that a cached event needs in addition to its value.
const ENTRY_BYTES: usize = 160;

/// The fingerprint of a chain, which includes its stream, and the offset of an event.
type Key = (u128, Offset);

/// The conversions that all reader threads share.
pub(crate) struct Downcasts {
    cache: Mutex<Cache>,
    /// One permit for each stream and version, so that readers at one position wait for the first one's results.
    pub(super) turns: Shares,
    failures: Mutex<BTreeMap<(String, Offset, u16), FailedRead>>,
}

/// The most recently converted values.
#[derive(Default)]
struct Cache {
    values: BTreeMap<Key, Bytes>,
    order: VecDeque<Key>,
    bytes: usize,
}

struct FailedRead {
    /// The event's own version.
    from: u16,
    /// The fingerprint of the chain that failed, if there was one.
    chain: Option<u128>,
    last: Instant,
}

/// An event that a reader has recently failed to receive.
pub(crate) struct UnreadEvent {
    pub stream: String,
    pub offset: Offset,
    /// The requested version.
    pub version: u16,
    pub has_downcast: bool,
}

impl Cache {
    fn insert(&mut self, key: Key, value: &[u8]) {
        // A copy does not keep a larger buffer alive.
        if self.values.insert(key, Bytes::copy_from_slice(value)).is_none() {
            self.order.push_back(key);
            self.bytes += ENTRY_BYTES + value.len();
        }
        while self.bytes > DOWNCAST_CACHE_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.values.remove(&oldest).map_or(0, |value| ENTRY_BYTES + value.len());
        }
    }
}

/// Finds the fingerprints of a page's chains, and hashes the programs only when the chain changes.
#[derive(Default)]
struct Fingerprints<'c>(Option<(machine::DowncastChain<'c>, u128)>);

impl<'c> Fingerprints<'c> {
    fn of(
        &mut self,
        catalog: &'c Catalog,
        stream: &str,
        event: &Event,
        version: u16,
    ) -> Option<&(machine::DowncastChain<'c>, u128)> {
        let chain = catalog.downcast_chain_at(stream, event.offset, event.version, version)?;
        self.0.take_if(|(known, _)| !known.is_same(&chain));
        Some(self.0.get_or_insert_with(|| {
            let fingerprint = chain.fingerprint();
            (chain, fingerprint)
        }))
    }
}

impl Downcasts {
    pub(super) fn new() -> Downcasts {
        Downcasts {
            cache: Mutex::default(),
            turns: Shares::new(1),
            failures: Mutex::default(),
        }
    }

    /// Returns the start of the page that needs no program to run, unless that is empty.
    pub(super) fn cached(
        &self,
        catalog: &Catalog,
        stream: &str,
        page: &EventPage,
        version: u16,
        bytes_max: usize,
    ) -> Option<EventPage> {
        let (cache, mut chains) = (self.cache.lock(), Fingerprints::default());
        let (mut events, mut bytes) = (Vec::new(), 0);
        for event in &page.events {
            let mut event = event.clone();
            if event.version > version {
                let chain = chains.of(catalog, stream, &event, version);
                let Some(value) = chain.and_then(|(_, chain)| cache.values.get(&(*chain, event.offset))) else {
                    break;
                };
                (event.value, event.version) = (value.clone(), version);
            }
            bytes += event.value.len();
            events.push(event);
            if bytes >= bytes_max {
                break;
            }
        }
        (!events.is_empty()).then_some(EventPage {
            events,
            start: page.start,
            end: page.end,
        })
    }

    fn record_failure(&self, key: (String, Offset, u16), failed: FailedRead) {
        let mut failures = self.failures.lock();
        failures.retain(|_, it| failed.last < it.last + FAILURE_LIFETIME);
        if (failures.len() < DOWNCAST_FAILURES_MAX || failures.contains_key(&key))
            && failures.insert(key.clone(), failed).is_none()
        {
            // The reason can quote the event.
            let (stream, offset, version) = key;
            warn!(stream, %offset, version, "a reader cannot receive an event in the version that it requests");
        }
    }

    /// Returns the recent failures that still occur. `start_of` returns the first retained offset of a stream.
    pub fn unread(&self, catalog: &Catalog, now: Instant, start_of: impl Fn(&str) -> Offset) -> Vec<UnreadEvent> {
        let mut failures = self.failures.lock();
        failures.retain(|(stream, offset, version), failed| {
            let chain = catalog.downcast_chain_at(stream, *offset, failed.from, *version);
            now < failed.last + FAILURE_LIFETIME
                && start_of(stream) <= *offset
                && chain.map(|it| it.fingerprint()) == failed.chain
        });
        let unread = failures.iter().map(|((stream, offset, version), failed)| UnreadEvent {
            stream: stream.clone(),
            offset: *offset,
            version: *version,
            has_downcast: failed.chain.is_some(),
        });
        unread.collect()
    }
}

impl Reader {
    /// Downcasts the page's events to `version`. The page is cut off at the first event that cannot be converted, and
    /// an error is returned only if that is its first event.
    pub(super) fn downcast_page(
        &mut self,
        stream: &str,
        mut page: EventPage,
        version: u16,
        bytes_max: usize,
    ) -> Result<EventPage, ReadError> {
        let catalog = self.shared.read().machine.catalog().clone();
        let (spent_before, mut chains) = (self.applications.total_fuel_spent(), Fingerprints::default());
        let (mut bytes, mut end) = (0, Ok(page.events.len()));
        for (position, event) in page.events.iter_mut().enumerate() {
            // Limit the fuel and the output size, because other reads wait for this thread and a program can expand a
            // small input greatly.
            let spent = self.applications.total_fuel_spent().saturating_sub(spent_before);
            if position > 0 && (bytes >= bytes_max || spent >= DOWNCAST_PAGE_FUEL) {
                end = Ok(position);
                break;
            }
            if event.version > version {
                let chain = chains.of(&catalog, stream, event, version);
                match self.downcast_event(chain, stream, event, version) {
                    Ok(value) => (event.value, event.version) = (value, version),
                    Err(error) => {
                        if let ReadError::EventVersionUnserved { .. } = error {
                            let (chain, last) = (chain.map(|(_, it)| *it), self.environment.clock.now());
                            let failed = FailedRead {
                                from: event.version,
                                chain,
                                last,
                            };
                            self.downcasts
                                .record_failure((stream.to_owned(), event.offset, version), failed);
                        }
                        end = if position == 0 { Err(error) } else { Ok(position) };
                        break;
                    }
                }
            }
            bytes += event.value.len();
        }
        self.applications.end_entry();
        page.events.truncate(end?);
        Ok(page)
    }

    fn downcast_event(
        &mut self,
        chain: Option<&(machine::DowncastChain<'_>, u128)>,
        stream: &str,
        event: &Event,
        version: u16,
    ) -> Result<Bytes, ReadError> {
        let unserved = |reason: String| ReadError::EventVersionUnserved {
            stream: stream.to_owned(),
            offset: event.offset,
            version,
            reason,
        };
        let Some((chain, fingerprint)) = chain else {
            // A trim deletes the formats of the events that it removes.
            if let Some(start) = self
                .shared
                .read()
                .machine
                .stream_starts()
                .get(stream)
                .filter(|start| event.offset < **start)
            {
                return Err(ReadError::EventsTrimmed {
                    stream: stream.to_owned(),
                    start: *start,
                });
            }
            return Err(unserved(format!(
                "it was emitted in version {0}, and has no downcast from that version: deploy a version whose manifest \
                 has one, or request version {0}",
                event.version
            )));
        };
        let key = (*fingerprint, event.offset);
        if let Some(value) = self.downcasts.cache.lock().values.get(&key) {
            return Ok(value.clone());
        }
        let value = chain
            .convert_with_retry(&event.value, &mut self.applications)
            .map_err(|error| match error {
                TransformError::Failed(why) => unserved(machine::translate(&why.to_string())),
                // This failure is local to this node and temporary.
                TransformError::Stop(stop) => ReadError::Unavailable(stop.reason().to_owned()),
            })?;
        self.downcasts.cache.lock().insert(key, &value);
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_evicts_oldest_values() {
        let (mut cache, value) = (Cache::default(), vec![0; DOWNCAST_CACHE_BYTES / 4 - ENTRY_BYTES]);
        for offset in [0, 1, 1, 2, 3, 4] {
            cache.insert((7, Offset(offset)), &value);
        }
        assert_eq!(
            Vec::from_iter(cache.values.keys().map(|(_, offset)| offset.0)),
            [1, 2, 3, 4]
        );
        assert_eq!(cache.bytes, DOWNCAST_CACHE_BYTES);
    }

    #[test]
    fn failures_are_bounded_and_expire() {
        let (downcasts, now) = (Downcasts::new(), Instant::default());
        for offset in 0..=DOWNCAST_FAILURES_MAX as u64 {
            downcasts.record_failure(
                ("a.b".into(), Offset(offset), 1),
                FailedRead {
                    from: 2,
                    chain: None,
                    last: now,
                },
            );
        }
        let count = |now, start| downcasts.unread(&Catalog::default(), now, |_| Offset(start)).len();
        assert_eq!(count(now, 0), DOWNCAST_FAILURES_MAX);
        assert_eq!(count(now, 1), DOWNCAST_FAILURES_MAX - 1);
        assert_eq!(count(now + FAILURE_LIFETIME, 0), 0);
    }
}
