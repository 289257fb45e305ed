//! The cache of downloaded blocks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

use machine::tiering::{Block, Segment};
use machine::{ClusterId, Digest, Index, Offset};
use parking_lot::Mutex;

/// One block of an uploaded segment.
#[derive(Debug, Clone)]
pub struct BlockRef {
    segment: Arc<Segment>,
    /// Invariant: less than the number of blocks.
    number: usize,
}

impl BlockRef {
    /// Returns `None` if the segment has no block with that number.
    #[must_use]
    pub fn new(segment: Arc<Segment>, number: usize) -> Option<BlockRef> {
        (number < segment.blocks.len()).then_some(BlockRef { segment, number })
    }

    /// Returns the blocks of a segment, in order.
    pub fn all(segment: &Arc<Segment>) -> impl Iterator<Item = BlockRef> + use<> {
        let segment = segment.clone();
        (0..).map_while(move |number| BlockRef::new(segment.clone(), number))
    }

    /// Returns the block of the same segment that is `distance` blocks later.
    #[must_use]
    pub fn neighbor(&self, distance: isize) -> Option<BlockRef> {
        BlockRef::new(self.segment.clone(), self.number.checked_add_signed(distance)?)
    }

    #[must_use]
    pub fn block(&self) -> &Block {
        &self.segment.blocks[self.number]
    }

    #[must_use]
    pub fn segment(&self) -> &Segment {
        &self.segment
    }

    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        self.block().base
            ..self
                .segment
                .blocks
                .get(self.number + 1)
                .map_or(self.segment.end, |next| next.base)
    }

    /// Returns the object that replaces the block once an operator has accepted its loss. Padding may follow it.
    #[must_use]
    pub fn tombstone(&self) -> Vec<u8> {
        [&b"SEALOST\n"[..], &self.block().sha256.0].concat()
    }

    /// Returns the blocks of the segment that precede this one.
    pub(super) fn earlier(&self) -> &[Block] {
        &self.segment.blocks[..self.number]
    }

    /// Returns an identifier that is unique within one cluster's state.
    #[must_use]
    pub fn id(&self) -> (Index, usize) {
        (self.segment.upload, self.number)
    }

    /// Returns the key of the block's object.
    #[must_use]
    pub fn key(&self, cluster: ClusterId) -> String {
        self.segment.key(cluster, self.number)
    }

    /// Returns whether `object` has the recorded SHA-256.
    #[must_use]
    pub fn matches(&self, object: &[u8]) -> bool {
        Digest::of(object) == self.block().sha256
    }
}

/// Verified blocks in memory. The least recently used block is evicted first.
#[derive(Default)]
pub struct BlockCache(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    /// An evicted block can still be found while a read holds it, so every read completes with any cache size.
    blocks: BTreeMap<(Index, usize), Weak<Vec<u8>>>,
    /// The cached blocks, most recently used first.
    recent: VecDeque<Arc<Vec<u8>>>,
    /// The total size of `recent`.
    bytes: u64,
}

impl BlockCache {
    /// Returns a block, and marks it as recently used.
    #[must_use]
    pub fn get(&self, block: &BlockRef) -> Option<Arc<Vec<u8>>> {
        let mut contents = self.0.lock();
        let object = contents.blocks.get(&block.id())?.upgrade()?;
        if let Some(at) = contents.recent.iter().position(|other| Arc::ptr_eq(other, &object)) {
            contents.recent.remove(at);
            contents.recent.push_front(object.clone());
        }
        Some(object)
    }

    /// Adds a block that the caller has verified, and evicts blocks until at most `bytes_max` bytes remain.
    pub fn insert(&self, block: &BlockRef, object: Vec<u8>, bytes_max: u64) -> Arc<Vec<u8>> {
        let (mut contents, object) = (self.0.lock(), Arc::new(object));
        contents.blocks.insert(block.id(), Arc::downgrade(&object));
        contents.recent.push_front(object.clone());
        contents.bytes += object.len() as u64;
        while contents.bytes > bytes_max
            && let Some(evicted) = contents.recent.pop_back()
        {
            contents.bytes -= evicted.len() as u64;
        }
        contents.blocks.retain(|_, object| object.strong_count() > 0);
        object
    }

    /// Returns the total size of the cached blocks.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.lock().bytes
    }
}
