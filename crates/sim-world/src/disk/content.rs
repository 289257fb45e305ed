//! The content of one file: its bytes in the page cache, and the on-disk bytes where they differ.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::Rng;

/// The unit that reaches the disk atomically.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Default)]
pub(super) struct Content {
    /// The file as a process reads it.
    pub bytes: Vec<u8>,
    /// On-disk content of the sectors written since the last sync. Sectors after `durable_bytes` need no entry.
    dirty: BTreeMap<usize, Vec<u8>>,
    /// On-disk content of the sectors that a failed sync marked clean. Reads return the new content, but no later sync
    /// writes it unless the sector is written again.
    dropped: BTreeMap<usize, Vec<u8>>,
    durable_bytes: usize,
}

impl Content {
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        for sector in offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES) {
            self.mark_dirty(sector);
        }
        if offset == self.bytes.len() {
            self.bytes.extend_from_slice(bytes);
            return;
        }
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    fn mark_dirty(&mut self, sector: usize) {
        let from = sector * SECTOR_BYTES;
        if let Some(old) = self.dropped.remove(&sector) {
            self.dirty.insert(sector, old);
        } else if from < self.durable_bytes {
            let to = self.durable_bytes.min(from + SECTOR_BYTES);
            let old = || self.bytes.get(from..to).unwrap_or_default().to_vec();
            self.dirty.entry(sector).or_insert_with(old);
        }
    }

    /// Returns the on-disk content of every dirty sector, and marks the sectors clean.
    fn take_dirty(&mut self) -> BTreeMap<usize, Vec<u8>> {
        for sector in self.durable_bytes.div_ceil(SECTOR_BYTES)..self.bytes.len().div_ceil(SECTOR_BYTES) {
            self.dirty.entry(sector).or_default();
        }
        std::mem::take(&mut self.dirty)
    }

    pub fn set_len(&mut self, length: usize) {
        // The truncated part may reappear after a power loss.
        if length < self.bytes.len() {
            for sector in length / SECTOR_BYTES..self.bytes.len().div_ceil(SECTOR_BYTES) {
                self.mark_dirty(sector);
            }
        }
        self.bytes.resize(length, 0);
    }

    pub fn sync(&mut self) {
        self.dirty.clear();
        self.durable_bytes = self.bytes.len();
    }

    /// Applies a failed sync. The dirty pages stay dirty, are reverted, or are marked clean without being written, which is
    /// what Linux does most often (Rebello and others, "Can Applications Recover from fsync Failures?", 2020).
    pub fn fail_sync(&mut self, rng: &mut Rng) {
        match rng.below(4) {
            0 => {}
            1 => self.lose_power(rng),
            _ => {
                for (sector, old) in self.take_dirty() {
                    self.dropped.entry(sector).or_insert(old);
                }
            }
        }
    }

    /// Reverts every dropped sector, and each dirty sector and the length at random.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        let length = if rng.flip() {
            self.bytes.len()
        } else {
            self.durable_bytes
        };
        let mut lost = self.take_dirty();
        lost.retain(|_, _| rng.flip());
        lost.append(&mut self.dropped);
        self.bytes.resize(length, 0);
        for (sector, old) in lost {
            put_sector(&mut self.bytes, 0, sector, &old);
        }
        self.sync();
    }

    /// Returns the bytes in `range` as they would be after a power loss in which no unsynced sector reaches the disk.
    pub fn durable(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let end = range.end.min(self.durable_bytes).min(self.bytes.len());
        let mut bytes = Cow::Borrowed(self.bytes.get(range.start..end).unwrap_or_default());
        if !bytes.is_empty() {
            let sectors = range.start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
            for (sector, old) in self.dirty.range(sectors.clone()).chain(self.dropped.range(sectors)) {
                put_sector(bytes.to_mut(), range.start, *sector, old);
            }
        }
        bytes
    }
}

/// Replaces a sector's part of `bytes`, which begin at `offset` of the file, by `old` padded with zeros.
fn put_sector(bytes: &mut [u8], offset: usize, sector: usize, old: &[u8]) {
    let begin = sector * SECTOR_BYTES;
    let (from, to) = (begin.max(offset), (begin + SECTOR_BYTES).min(offset + bytes.len()));
    if from >= to {
        return;
    }
    let target = &mut bytes[from - offset..to - offset];
    let old = old.get(from - begin..).unwrap_or_default();
    let count = old.len().min(target.len());
    target[..count].copy_from_slice(&old[..count]);
    target[count..].fill(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn synced(bytes: &[u8]) -> Content {
        let mut content = Content::default();
        content.write(0, bytes);
        content.sync();
        content
    }

    #[test]
    fn writes_are_durable_only_after_sync() {
        let mut content = synced(&[1; 600]);
        content.write(500, &[2; 700]);
        assert_eq!(*content.durable(0..2000), [1; 600]);
        content.sync();
        assert_eq!(*content.durable(499..502), [1, 2, 2]);
    }

    #[test]
    fn dropped_sectors_must_be_written_again() {
        let after_failure = |seed| {
            let mut content = synced(&[0; 1024]);
            content.write(0, &[7; 1024]);
            content.fail_sync(&mut Rng::new(seed, "test"));
            content
        };
        let mut all = (0..20).map(after_failure);
        let mut content = all.find(|it| !it.dropped.is_empty()).expect("some failure drops pages");
        content.write(512, &[7]);
        content.sync();
        assert_eq!(content.bytes, [7; 1024]);
        assert_eq!(*content.durable(511..513), [0, 7]);
        content.lose_power(&mut Rng::new(1, "test"));
        assert_eq!(content.bytes, [[0; 512], [7; 512]].concat());
    }
}
