//! The positions of all consumers, indexed by stream and by name.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::positions::Positions;
use super::{Consumer, is_partition};
use crate::SharedMap;

type Streams = SharedMap<String, ()>;

/// All consumers of a cluster, as of one index.
#[derive(Debug, Clone, Eq, Default)]
pub struct Consumers {
    by_stream: SharedMap<String, Positions>,
    /// The streams in which each name may have a consumer.
    by_name: SharedMap<String, Streams>,
    /// The streams whose consumers were replaced at once. Indexing them would lengthen the pause of a cutover.
    unindexed: Streams,
    /// The number of consumers outside and inside plain topics.
    counts: [usize; 2],
}

impl PartialEq for Consumers {
    fn eq(&self, other: &Consumers) -> bool {
        self.by_stream == other.by_stream
    }
}

impl Consumers {
    /// Returns the consumer `name` of `stream`.
    #[must_use]
    pub fn get(&self, stream: &str, name: &str) -> Option<Consumer> {
        self.by_stream.get(stream)?.get(name).copied()
    }

    /// Returns the stream, name and position of every consumer, ordered by stream and name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, Consumer)> {
        self.by_stream.iter().flat_map(|(stream, consumers)| {
            consumers
                .iter()
                .map(|(name, consumer)| (&**stream, name.as_str(), *consumer))
        })
    }

    /// Like [`Consumers::iter`], but starts after the consumer `name` of the stream `first`.
    pub(crate) fn iter_after<'c>(
        &'c self,
        first: &'c str,
        name: &'c str,
    ) -> impl Iterator<Item = (&'c str, &'c str, Consumer)> {
        self.by_stream
            .range::<str, _>((Included(first), Unbounded))
            .flat_map(move |(stream, consumers)| {
                let start = if **stream == *first { Excluded(name) } else { Unbounded };
                consumers
                    .iter_from(start)
                    .map(|(name, consumer)| (&**stream, name.as_str(), *consumer))
            })
    }

    /// Returns the consumers outside plain topics, whose partitions sort first.
    pub fn of_streams(&self) -> impl Iterator<Item = (&str, &str, Consumer)> {
        self.iter_after(":", "")
    }

    /// Returns the consumers called `name`, each with its stream. These are the offsets of a Kafka consumer group.
    pub fn named(&self, name: &str) -> impl Iterator<Item = (&str, Consumer)> {
        let indexed = self.by_name.get(name).into_iter().flat_map(|streams| streams.keys());
        let streams: BTreeSet<&String> = indexed.chain(self.unindexed.keys()).collect();
        streams
            .into_iter()
            .filter_map(move |stream| Some((stream.as_str(), self.get(stream, name)?)))
    }

    /// Returns the number of consumers, excluding consumers of plain topics.
    #[must_use]
    pub fn count(&self) -> usize {
        self.counts[0]
    }

    pub(crate) fn count_of_partitions(&self) -> usize {
        self.counts[1]
    }

    /// Creates a consumer or replaces its position.
    pub fn insert(&mut self, stream: &str, name: &str, consumer: Consumer) {
        if self
            .by_stream
            .update(stream, |consumers| consumers.insert(name, consumer))
        {
            self.counts[usize::from(is_partition(stream))] += 1;
            self.by_name
                .update(name, |streams| streams.insert(stream.to_owned(), ()));
        }
    }

    /// Removes a consumer, if it exists.
    pub fn remove(&mut self, stream: &str, name: &str) {
        if let Some(consumers) = self.by_stream.get_mut(stream)
            && consumers.remove(name)
        {
            if consumers.size() == 0 {
                self.by_stream.remove(stream);
            }
            self.counts[usize::from(is_partition(stream))] -= 1;
            if self
                .by_name
                .get_mut(name)
                .is_some_and(|streams| streams.remove(stream).is_some() && streams.is_empty())
            {
                self.by_name.remove(name);
            }
        }
    }

    pub(super) fn of_stream(&self, stream: &str) -> Option<&Positions> {
        self.by_stream.get(stream)
    }

    pub(crate) fn in_stream(&self, stream: &str) -> impl Iterator<Item = (&str, Consumer)> {
        let consumers = self.of_stream(stream).into_iter().flat_map(Positions::iter);
        consumers.map(|(name, consumer)| (name.as_str(), *consumer))
    }

    /// Replaces all consumers of a stream without visiting them, and returns the previous ones.
    pub(super) fn replace_all(&mut self, stream: &str, consumers: Option<Positions>) -> Option<Positions> {
        let (previous, count) = (
            self.by_stream.remove(stream),
            &mut self.counts[usize::from(is_partition(stream))],
        );
        *count -= previous.as_ref().map_or(0, Positions::size);
        if let Some(consumers) = consumers {
            *count += consumers.size();
            self.by_stream.insert(stream.to_owned(), consumers);
            self.unindexed.insert(stream.to_owned(), ());
        }
        previous
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Offset, TimeMs};

    proptest! {
        #[test]
        fn index_and_counts_match_contents(steps in prop::collection::vec((0..4, "[12ab]", "[xyz]"), 0..60)) {
            let (mut consumers, mut spare) = (Consumers::default(), None);
            for (step, stream, name) in steps {
                match step {
                    0 => consumers.remove(&stream, &name),
                    1 => spare = consumers.replace_all(&stream, spare),
                    _ => consumers.insert(&stream, &name, Consumer { offset: Offset(1), committed: TimeMs(1) }),
                }
                let scanned = consumers.iter().filter(|it| it.1 == name).map(|it| (it.0, it.2));
                prop_assert!(consumers.named(&name).eq(scanned));
                prop_assert_eq!(consumers.count(), consumers.of_streams().count());
                prop_assert_eq!(consumers.count() + consumers.count_of_partitions(), consumers.iter().count());
            }
        }
    }
}
