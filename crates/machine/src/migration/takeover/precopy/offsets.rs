//! The offsets of Kafka groups in plain topics, as items of a pre-copy.

use bytes::Bytes;

use super::items::Side;
use crate::Consumer;
use crate::log::codec::Codec;
use crate::migration::model::precopy::{ItemChange, item_hash};
use crate::state::machine::Machine;
use crate::streams::model::is_partition;
use crate::streams::model::spaces::copied_space;

/// The first byte of an item's key. The source's stream, a zero byte and the group follow.
pub(super) const OFFSET: u8 = 0xe0;

fn key_of(stream: &str, group: &str) -> Vec<u8> {
    [&[OFFSET], stream.as_bytes(), &[0], group.as_bytes()].concat()
}

pub(super) fn names_in(key: &[u8]) -> Option<(&str, &str)> {
    let names = std::str::from_utf8(key.strip_prefix(&[OFFSET])?).ok()?.split_once('\0');
    names.filter(|(stream, _)| is_partition(stream) && !stream.contains('/'))
}

fn value_of(consumer: Consumer) -> Bytes {
    consumer.to_bytes().into()
}

impl Machine {
    /// Returns the changes of the entry that has just been applied.
    pub(crate) fn take_offset_changes(&mut self) -> Vec<ItemChange> {
        let originals = self.consumers.originals.take().into_iter().flatten();
        let changes = originals.map(|((stream, group), before)| {
            let key = Bytes::from(key_of(&stream, &group));
            let before = before.map(|it| item_hash(&key, &it.to_bytes()));
            ItemChange {
                key,
                before,
                after: self.consumers().get(&stream, &group).map(value_of),
            }
        });
        changes.collect()
    }

    /// Returns the number of consumers that the next checkpoint must save, while a pre-copy writes or deletes offsets.
    #[must_use]
    pub fn unsaved_precopy_offsets(&self) -> usize {
        self.catalog.precopy.as_ref().map_or(0, |_| self.consumers.unsaved())
    }

    fn space_for(&self, stream: &str) -> String {
        copied_space(self.catalog.takeover().map(|(id, _)| id).unwrap_or_default(), stream)
    }

    pub(super) fn copied_offset(&self, key: &[u8]) -> Option<Bytes> {
        let (stream, group) = names_in(key)?;
        self.consumers
            .inactive()
            .get(&self.space_for(stream), group)
            .map(value_of)
    }

    pub(super) fn copy_offset(&mut self, key: &[u8], value: Option<&Bytes>) {
        if let Some((stream, group)) = names_in(key) {
            let consumer = value.and_then(|it| Consumer::from_bytes(it).ok());
            self.consumers.set_inactive(&self.space_for(stream), group, consumer);
        }
    }

    pub(super) fn scan_offsets(&self, side: Side, after: &[u8], visit: &mut dyn FnMut(&[u8], &Bytes) -> bool) {
        let (consumers, prefix) = match side {
            Side::Source => (&**self.consumers(), String::new()),
            Side::Target => (self.consumers.inactive(), self.space_for("")),
        };
        let (stream, group) = names_in(after).unwrap_or_default();
        for (space, group, consumer) in consumers.iter_after(&format!("{prefix}{stream}"), group) {
            let stream = space.strip_prefix(&prefix).filter(|it| is_partition(it));
            if !stream.is_some_and(|stream| visit(&key_of(stream, group), &value_of(consumer))) {
                break;
            }
        }
    }
}
