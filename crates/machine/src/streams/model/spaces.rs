//! The key spaces of the consumers' rows. A stream's space has the stream's name, unless a takeover has assigned it one that
//! contains copied offsets. Activating those copies therefore writes none of them (docs/adr/0041).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::positions::Positions;
use super::{Consumer, ConsumerStore, Consumers};
use crate::log::codec::Codec;
use crate::state::system::{CONSUMER_SPACES_KEY, decode};
use crate::{ChangeId, SYSTEM_TABLE, StateError, StateRead};

/// The first character of a space for copies. No stream starts with it.
const COPIED: char = '~';

/// Returns the space into which a takeover copies the offsets in one of the source's streams.
pub(crate) fn copied_space(takeover: ChangeId, stream: &str) -> String {
    format!("{COPIED}{takeover}:{stream}")
}

/// The assigned spaces. Only level 4 assigns any.
#[derive(Debug, Default)]
pub(super) struct Spaces {
    by_stream: BTreeMap<String, String>,
    /// The inverse of `by_stream`.
    streams: BTreeMap<String, String>,
    is_dirty: bool,
}

impl Spaces {
    pub(super) fn load(rows: &dyn StateRead) -> Result<Spaces, StateError> {
        let stored = rows
            .get(SYSTEM_TABLE, CONSUMER_SPACES_KEY)?
            .map(|row| decode(CONSUMER_SPACES_KEY, &row.document));
        let by_stream: BTreeMap<String, String> = stored.transpose()?.unwrap_or_default();
        let streams = by_stream
            .iter()
            .map(|(stream, space)| (space.clone(), stream.clone()))
            .collect();
        Ok(Spaces {
            by_stream,
            streams,
            is_dirty: false,
        })
    }

    pub(super) fn take_dirty(&mut self) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
        std::mem::take(&mut self.is_dirty).then(|| (CONSUMER_SPACES_KEY.to_vec(), Some(self.by_stream.to_bytes())))
    }

    fn remove(&mut self, stream: &str) -> Option<String> {
        let space = self.by_stream.remove(stream)?;
        self.streams.remove(&space);
        self.is_dirty = true;
        Some(space)
    }
}

impl ConsumerStore {
    pub(super) fn space_of<'s>(&'s self, stream: &'s str) -> &'s str {
        self.spaces.by_stream.get(stream).map_or(stream, String::as_str)
    }

    pub(super) fn stream_in<'s>(&'s self, space: &'s str) -> Option<&'s str> {
        if space.starts_with(COPIED) {
            self.spaces.streams.get(space).map(String::as_str)
        } else {
            (!self.spaces.by_stream.contains_key(space)).then_some(space)
        }
    }

    /// Returns a stream without consumers to the space that has its name, and empties that space.
    pub(super) fn release_space(&mut self, stream: &str) {
        self.spaces.remove(stream);
        let outdated = self.inactive.replace_all(stream, None).unwrap_or_default();
        self.dirty
            .extend(outdated.keys().map(|name| (stream.to_owned(), name.clone())));
    }

    pub(crate) fn unsaved(&self) -> usize {
        self.dirty.len()
    }

    pub(crate) fn inactive(&self) -> &Consumers {
        &self.inactive
    }

    pub(crate) fn set_inactive(&mut self, space: &str, name: &str, consumer: Option<Consumer>) {
        debug_assert!(
            self.stream_in(space).is_none(),
            "an inactive consumer's space has no stream"
        );
        match consumer {
            Some(consumer) => self.inactive.insert(space, name, consumer),
            None => self.inactive.remove(space, name),
        }
        self.dirty.insert((space.to_owned(), name.to_owned()));
    }

    /// Replaces a stream's consumers with those in `space`. With `merges`, those that have no replacement are retained.
    pub(crate) fn assign_space(&mut self, stream: &str, space: String, merges: bool) {
        let copies = self.inactive.replace_all(&space, None);
        if copies.is_none() && (merges || self.shared.of_stream(stream).is_none()) {
            return;
        }
        let own = Arc::make_mut(&mut self.shared).replace_all(stream, copies);
        let previous = self.spaces.remove(stream).unwrap_or_else(|| stream.to_owned());
        self.spaces.by_stream.insert(stream.to_owned(), space.clone());
        self.spaces.streams.insert(space, stream.to_owned());
        self.spaces.is_dirty = true;
        for (name, consumer) in own.iter().filter(|_| merges).flat_map(Positions::iter) {
            if self.shared.get(stream, name).is_none() {
                self.put(stream, name, *consumer);
            }
        }
        if own.is_some() {
            self.inactive.replace_all(&previous, own);
        }
    }

    /// Deletes up to `count` inactive consumers. Returns whether there were any.
    pub(crate) fn delete_inactive(&mut self, count: usize) -> bool {
        let first = self.inactive.iter().take(count);
        let first: Vec<_> = first
            .map(|(space, name, _)| (space.to_owned(), name.to_owned()))
            .collect();
        first
            .iter()
            .for_each(|(space, name)| self.set_inactive(space, name, None));
        !first.is_empty()
    }
}
