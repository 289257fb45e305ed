//! Named consumers. The position of each stream reader is replicated, so any node can return it.

mod consumers;
mod positions;
pub(crate) mod spaces;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::consumers::Consumers;
use self::spaces::Spaces;
use crate::log::codec::Codec;
use crate::state::system::{self, CONSUMER_PREFIX};
use crate::{Offset, Row, SYSTEM_TABLE, StateError, StateRead, TimeMs, limits, record};

/// The position of a consumer in its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Consumer {
    /// The offset of the next event to read. All earlier events have been processed.
    pub offset: Offset,
    /// The log time of the last commit.
    pub committed: TimeMs,
}
record!(Consumer { offset, committed });

/// A request to commit a consumer's offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Commit<'a> {
    pub(crate) stream: &'a str,
    pub(crate) name: &'a str,
    pub(crate) offset: Offset,
    pub(crate) expected: Option<Offset>,
    pub(crate) reset: bool,
    /// The number of existing consumers that do not count toward the limit, because Kafka groups created them.
    pub(crate) exempt: usize,
}

/// A stable error code and a human-readable message.
pub(crate) type Refusal = (&'static str, String);

/// The consumers, and the set of consumers that have changed since the last save.
#[derive(Debug, Default)]
pub(crate) struct ConsumerStore {
    shared: Arc<Consumers>,
    /// The consumers in the [spaces] that belong to no stream, by space.
    inactive: Consumers,
    spaces: Spaces,
    /// The space and the name of each changed consumer.
    dirty: BTreeSet<(String, String)>,
    /// While a pre-copy follows the offsets in partitions, the previous values of those that the entry has written.
    pub(crate) originals: Option<BTreeMap<(String, String), Option<Consumer>>>,
}

impl ConsumerStore {
    pub(crate) fn shared(&self) -> &Arc<Consumers> {
        &self.shared
    }

    /// Moves or creates a consumer at log time `now`. The new offset must be between the stream's `start` and `end`.
    pub(crate) fn commit(
        &mut self,
        commit: &Commit<'_>,
        start: Offset,
        end: Offset,
        now: TimeMs,
    ) -> Result<(), Refusal> {
        let Commit {
            stream, name, offset, ..
        } = *commit;
        let known = self.shared.get(stream, name);
        // Only a Kafka consumer group creates consumers of a partition, and it uses its own names.
        if known.is_none() && is_partition(stream) {
            return Err(unknown_consumer(stream, name));
        }
        if known.is_none() && !crate::manifest::is_name(name) {
            let reason = format!(
                "invalid consumer name {name:?}: use 1 to {} characters from a-z 0-9 - _, starting with a letter",
                limits::NAME_BYTES_MAX
            );
            return Err(("consumer_invalid", reason));
        }
        // A retried commit finds the consumer at its offset already, and succeeds regardless of `expected`.
        if known.is_none_or(|known| known.offset != offset) {
            check_move(commit, known.map(|known| known.offset), start, end)?;
        }
        if known.is_none() && self.shared.count().saturating_sub(commit.exempt) >= limits::CONSUMERS_MAX {
            let reason = format!(
                "the cluster has reached the limit of {} consumers: remove an unused one (seachange consumer list, \
                 seachange consumer remove)",
                limits::CONSUMERS_MAX
            );
            return Err(("too_many_consumers", reason));
        }
        self.put(stream, name, Consumer { offset, committed: now });
        Ok(())
    }

    /// Sets a consumer's position without validation. The position comes from another cluster or from a Kafka consumer
    /// group.
    pub(crate) fn put(&mut self, stream: &str, name: &str, consumer: Consumer) {
        self.before_write(stream, name);
        Arc::make_mut(&mut self.shared).insert(stream, name, consumer);
    }

    /// Removes a consumer. Fails if the consumer does not exist.
    pub(crate) fn remove(&mut self, stream: &str, name: &str) -> Result<(), Refusal> {
        if self.shared.get(stream, name).is_none() {
            return Err(unknown_consumer(stream, name));
        }
        self.before_write(stream, name);
        Arc::make_mut(&mut self.shared).remove(stream, name);
        Ok(())
    }

    /// Removes all consumers of a stream.
    pub(crate) fn remove_all(&mut self, stream: &str) {
        for name in self.shared.of_stream(stream).cloned().unwrap_or_default().keys() {
            self.before_write(stream, name);
            Arc::make_mut(&mut self.shared).remove(stream, name);
        }
        self.release_space(stream);
    }

    fn before_write(&mut self, stream: &str, name: &str) {
        self.dirty.insert((self.space_of(stream).to_owned(), name.to_owned()));
        if let Some(originals) = self.originals.as_mut().filter(|_| is_partition(stream)) {
            originals
                .entry((stream.to_owned(), name.to_owned()))
                .or_insert(self.shared.get(stream, name));
        }
    }

    /// Returns the keys and values of the rows that have changed since the last call. The value of a removed consumer
    /// is `None`.
    pub(crate) fn take_dirty(&mut self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut rows = Vec::from_iter(self.spaces.take_dirty());
        for (space, name) in std::mem::take(&mut self.dirty) {
            let consumer = match self.stream_in(&space) {
                Some(stream) => self.shared.get(stream, &name),
                None => self.inactive.get(&space, &name),
            };
            rows.push((key_of(&space, &name), consumer.map(|consumer| consumer.to_bytes())));
        }
        rows
    }

    /// Loads all consumers from the system table.
    pub(crate) fn load(rows: &dyn StateRead) -> Result<ConsumerStore, StateError> {
        let mut store = ConsumerStore {
            spaces: Spaces::load(rows)?,
            ..ConsumerStore::default()
        };
        let (mut active, mut decoded) = (Consumers::default(), Ok(()));
        rows.scan(SYSTEM_TABLE, CONSUMER_PREFIX, None, false, &mut |key, row| {
            let Some(rest) = key.strip_prefix(CONSUMER_PREFIX) else {
                return false;
            };
            decoded = read_row(key, rest, row).map(|(space, name, consumer)| match store.stream_in(space) {
                Some(stream) => active.insert(stream, name, consumer),
                None => store.inactive.insert(space, name, consumer),
            });
            decoded.is_ok()
        })?;
        store.shared = Arc::new(active);
        decoded.map(|()| store)
    }
}

pub(crate) fn unknown_consumer(stream: &str, name: &str) -> Refusal {
    let reason = format!("stream {stream} has no consumer {name:?}: `seachange consumer list` lists the consumers");
    ("unknown_consumer", reason)
}

fn check_move(commit: &Commit<'_>, known: Option<Offset>, start: Offset, end: Offset) -> Result<(), Refusal> {
    let Commit {
        stream, name, offset, ..
    } = *commit;
    if let Some(expected) = commit.expected
        && known != Some(expected)
    {
        let stands = known.map_or_else(|| "does not exist".to_owned(), |known| format!("is at offset {known}"));
        let reason = format!(
            "consumer {name} of stream {stream} {stands}, but was expected at offset {expected}: another client uses \
             the same name or has moved the consumer. Read its offset again, and give each reader its own name"
        );
        return Err(("consumer_moved", reason));
    }
    if offset > end {
        let reason = format!("cannot move the consumer to offset {offset}: stream {stream} ends at offset {end}");
        return Err(("offset_past_end", reason));
    }
    if offset < start {
        let reason = format!(
            "cannot move the consumer to offset {offset}, which has been trimmed: stream {stream} starts at \
                 offset {start}"
        );
        return Err(("events_trimmed", reason));
    }
    match known {
        Some(known) if offset < known && !commit.reset => {
            let reason = format!(
                "consumer {name} of stream {stream} is at offset {known}, so moving it back to {offset} would \
                 redeliver events: request a reset if that is intended"
            );
            Err(("consumer_goes_back", reason))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the row key of a consumer. Stream names contain no slash, so keys are unique.
fn key_of(stream: &str, name: &str) -> Vec<u8> {
    [CONSUMER_PREFIX, stream.as_bytes(), b"/", name.as_bytes()].concat()
}

fn read_row<'k>(key: &[u8], rest: &'k [u8], row: &Row) -> Result<(&'k str, &'k str, Consumer), StateError> {
    let names = std::str::from_utf8(rest).ok().and_then(|text| text.split_once('/'));
    let Some((stream, name)) = names else {
        let key = String::from_utf8_lossy(key);
        return Err(StateError::Damaged(format!(
            "system row {key:?} does not have a valid consumer key"
        )));
    };
    Ok((stream, name, system::decode(key, &row.document)?))
}

/// Returns whether a stream is a partition of a plain topic. The names of partitions start with a digit, and all other
/// stream names start with a letter.
#[must_use]
pub fn is_partition(stream: &str) -> bool {
    stream.starts_with(|first: char| first.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &str = "ledger.transfers";

    fn commit(
        consumers: &mut ConsumerStore,
        offset: u64,
        expected: Option<u64>,
        reset: bool,
    ) -> Result<(), &'static str> {
        let commit = Commit {
            stream: STREAM,
            name: "audit",
            offset: Offset(offset),
            expected: expected.map(Offset),
            reset,
            exempt: 0,
        };
        let done = consumers.commit(&commit, Offset(5), Offset(20), TimeMs(7));
        done.map_err(|(code, _)| code)
    }

    fn offset_of(consumers: &ConsumerStore) -> Option<u64> {
        consumers
            .shared()
            .get(STREAM, "audit")
            .map(|consumer| consumer.offset.0)
    }

    #[test]
    fn moving_backwards_requires_reset() {
        let mut consumers = ConsumerStore::default();
        assert_eq!(commit(&mut consumers, 8, None, false), Ok(()));
        assert_eq!(commit(&mut consumers, 12, None, false), Ok(()));
        assert_eq!(commit(&mut consumers, 11, None, false), Err("consumer_goes_back"));
        assert_eq!(offset_of(&consumers), Some(12), "nothing was changed");
        assert_eq!(commit(&mut consumers, 11, None, true), Ok(()));
        assert_eq!(offset_of(&consumers), Some(11));
    }

    #[test]
    fn offset_must_be_within_stream() {
        let mut consumers = ConsumerStore::default();
        assert_eq!(commit(&mut consumers, 21, None, true), Err("offset_past_end"));
        assert_eq!(commit(&mut consumers, 4, None, true), Err("events_trimmed"));
        assert_eq!(
            commit(&mut consumers, 20, None, false),
            Ok(()),
            "the end offset is valid"
        );
        assert_eq!(commit(&mut consumers, 5, None, true), Ok(()), "at the start");
    }

    #[test]
    fn concurrent_commit_is_rejected() {
        let mut consumers = ConsumerStore::default();
        assert_eq!(
            commit(&mut consumers, 8, Some(5), false),
            Err("consumer_moved"),
            "the consumer does not exist"
        );
        assert_eq!(commit(&mut consumers, 8, None, false), Ok(()));
        assert_eq!(commit(&mut consumers, 10, Some(8), false), Ok(()));
        assert_eq!(commit(&mut consumers, 12, Some(8), false), Err("consumer_moved"));
        // A retry after a lost response must not be mistaken for a concurrent commit.
        assert_eq!(commit(&mut consumers, 10, Some(8), false), Ok(()));
    }

    #[test]
    fn invalid_names_and_excess_consumers_are_rejected() {
        let mut consumers = ConsumerStore::default();
        let mut make = |name: &str| {
            let commit = Commit {
                stream: STREAM,
                name,
                offset: Offset(0),
                expected: None,
                reset: false,
                exempt: 0,
            };
            consumers
                .commit(&commit, Offset(0), Offset(0), TimeMs(1))
                .map_err(|(code, _)| code)
        };
        let long = "a".repeat(limits::NAME_BYTES_MAX + 1);
        for name in ["", "A", "1", "a/b", "a.b", "é", &long] {
            assert_eq!(make(name), Err("consumer_invalid"), "{name:?}");
        }
        for number in 0..limits::CONSUMERS_MAX {
            assert_eq!(make(&format!("c{number}")), Ok(()));
        }
        assert_eq!(make("one-more"), Err("too_many_consumers"));
        assert_eq!(make("c0"), Ok(()), "an existing consumer can still commit");
        assert_eq!(consumers.remove(STREAM, "c1"), Ok(()));
        assert_eq!(
            consumers.remove(STREAM, "c1").map_err(|(code, _)| code),
            Err("unknown_consumer")
        );
        let listed = consumers.shared().iter().count();
        assert_eq!(
            (listed, consumers.shared().count()),
            (limits::CONSUMERS_MAX - 1, limits::CONSUMERS_MAX - 1)
        );
    }
}
