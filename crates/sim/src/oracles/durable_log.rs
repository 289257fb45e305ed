//! Reads a node's log and vote from the durable part of its disk.
//!
//! This is a second implementation of the formats in `store::log`, so that the oracles rely neither on the node's own
//! bookkeeping nor on its recovery. It reads incrementally, because it is consulted at every acknowledgement.

use std::collections::{BTreeMap, BTreeSet};

use crc32c::{crc32c, crc32c_append};
use machine::{Index, NodeId, Term};

use crate::fleet::data;
use crate::world::{Durable, SimDisk};

const SEGMENT_HEADER_BYTES: usize = 96;
const FRAME_HEADER_BYTES: usize = 32;
const SLOT_BYTES: usize = 512;
const TAG_RECORD: u8 = 1;
const TAG_TRUNCATE: u8 = 2;
const TAG_PURGE: u8 = 3;

/// The log and the vote that a node would find after a power loss now.
#[derive(Default)]
pub struct DurableLog {
    /// The disk's epoch, directory version and sync count at the last refresh.
    seen: Option<(u64, u64, u64)>,
    /// The inode number of each segment, by the segment's sequence number.
    segments: BTreeMap<u64, u64>,
    vote_file: Option<u64>,
    /// The position after the last frame that was read.
    cursor: Option<Cursor>,
    entries: BTreeMap<Index, Term>,
    /// Entries that were durable and were then truncated.
    truncated: BTreeSet<(Index, Term)>,
    purged: Index,
    /// The owner of the vote file.
    pub node: Option<NodeId>,
    /// The term and the candidate of the vote.
    pub vote: (Term, NodeId),
    /// The previous vote, which remains in the other slot of the vote file.
    pub previous_vote: Option<(Term, NodeId)>,
}

#[derive(Clone, Copy)]
struct Cursor {
    sequence: u64,
    file: u64,
    salt: u32,
    offset: usize,
}

impl DurableLog {
    /// Reads the data that has become durable since the last call.
    pub fn refresh(&mut self, disk: &SimDisk) {
        disk.with_durable(|disk| {
            let now = (disk.epoch(), disk.names_version(), disk.syncs());
            let before = self.seen.replace(now);
            if before == Some(now) {
                return;
            }
            let is_same_epoch = before.is_some_and(|before| before.0 == now.0);
            if !is_same_epoch {
                *self = DurableLog {
                    seen: self.seen,
                    ..DurableLog::default()
                };
            }
            if !is_same_epoch || before.is_some_and(|before| before.1 != now.1) {
                self.list_files(disk);
            }
            self.read_vote(disk);
            self.read_frames(disk);
            while self.next_segment(disk).is_some() {
                self.read_frames(disk);
            }
        });
    }

    /// Returns whether the log holds the entry, or was purged past it because a snapshot covers it.
    #[must_use]
    pub fn holds(&self, entry: (Index, Term)) -> bool {
        let (index, term) = entry;
        index <= self.purged || self.entries.get(&index) == Some(&term)
    }

    /// Returns whether the log held the entry before a truncation.
    #[must_use]
    pub fn truncated(&self, entry: (Index, Term)) -> bool {
        self.truncated.contains(&entry)
    }

    /// Returns the index of the last entry.
    #[must_use]
    pub fn last(&self) -> Index {
        let last = self.entries.keys().next_back().copied();
        last.unwrap_or_default().max(self.purged)
    }

    /// Returns the term and the index of the last entry. The term is 0 if that entry was purged.
    #[must_use]
    pub fn rank(&self) -> (Term, Index) {
        (self.entries.get(&self.last()).copied().unwrap_or_default(), self.last())
    }

    fn list_files(&mut self, disk: &Durable<'_>) {
        self.segments.clear();
        self.vote_file = None;
        for (path, file) in disk.files(&data().join("log")) {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name == "vote" {
                self.vote_file = Some(file);
            } else if let Some(Ok(sequence)) = name.strip_suffix(".log").map(str::parse) {
                self.segments.insert(sequence, file);
            }
        }
    }

    fn read_vote(&mut self, disk: &Durable<'_>) {
        let bytes = self.vote_file.map(|file| disk.read(file, 0..2 * SLOT_BYTES));
        let bytes = bytes.unwrap_or_default();
        let slots = bytes
            .as_chunks::<SLOT_BYTES>()
            .0
            .iter()
            .map(|slot| &slot[..])
            .filter(|slot| ends_with_checksum(slot));
        let mut slots: Vec<&[u8]> = slots.collect();
        slots.sort_by_key(|slot| u64_at(slot, 32));
        let (newest, previous) = (slots.pop(), slots.pop());
        let vote = |slot: &[u8]| (Term(u64_at(slot, 40)), NodeId(u64_at(slot, 48)));
        self.node = newest.map(|slot| NodeId(u64_at(slot, 24)));
        self.vote = newest.map(vote).unwrap_or_default();
        self.previous_vote = previous.map(vote);
    }

    /// Moves to the next segment, unless it is unused or frames are missing before it.
    fn next_segment(&mut self, disk: &Durable<'_>) -> Option<()> {
        let from = self.cursor.map_or(0, |cursor| cursor.sequence + 1);
        let (&sequence, &file) = self.segments.range(from..).next()?;
        let header = disk.read(file, 0..SEGMENT_HEADER_BYTES);
        if header.len() < SEGMENT_HEADER_BYTES || !ends_with_checksum(&header) {
            return None;
        }
        let previous_end = u32_at(&header, 12) as usize;
        // Segments before a gap in the sequence were purged.
        if self
            .cursor
            .is_some_and(|it| sequence == from && it.offset < previous_end)
        {
            return None;
        }
        self.purged = self.purged.max(Index(u64_at(&header, 48).saturating_sub(1)));
        self.cursor = Some(Cursor {
            sequence,
            file,
            salt: crc32c(&header[16..40]),
            offset: SEGMENT_HEADER_BYTES,
        });
        Some(())
    }

    fn read_frames(&mut self, disk: &Durable<'_>) {
        while let Some(cursor) = &mut self.cursor
            && let Some((tag, index, term)) = cursor.next_frame(disk)
        {
            if matches!(tag, TAG_RECORD | TAG_TRUNCATE) && self.last() >= index {
                self.truncated.extend(self.entries.split_off(&index));
            }
            match tag {
                TAG_RECORD => drop(self.entries.insert(index, term)),
                TAG_PURGE => self.purged = self.purged.max(index),
                _ => {}
            }
        }
    }
}

impl Cursor {
    /// Returns tag, index and term of the next frame, if all of it is durable.
    fn next_frame(&mut self, disk: &Durable<'_>) -> Option<(u8, Index, Term)> {
        let header = disk.read(self.file, self.offset..self.offset + FRAME_HEADER_BYTES);
        let tag = *header.get(28).filter(|tag| **tag != 0)?;
        let end = self.offset + (FRAME_HEADER_BYTES + u32_at(&header, 0) as usize).next_multiple_of(8);
        let frame = disk.read(self.file, self.offset..end);
        let offset = u32::try_from(self.offset).ok()?.to_le_bytes();
        let parts = [&offset, &frame[..4], &frame[8..]];
        if parts.into_iter().fold(self.salt, crc32c_append) != u32_at(&frame, 4) {
            return None;
        }
        self.offset = end;
        Some((tag, Index(u64_at(&frame, 8)), Term(u64_at(&frame, 16))))
    }
}

fn ends_with_checksum(bytes: &[u8]) -> bool {
    let at = bytes.len() - 4;
    crc32c(&bytes[..at]) == u32_at(bytes, at)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes[at..].first_chunk().map_or(0, |it| u32::from_le_bytes(*it))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it))
}
