use bytes::{Bytes, BytesMut};

/// Size of one arena block, in bytes.
const BLOCK_BYTES: usize = 64 << 10;
/// The maximum size of a value in the arena. Larger values get their own allocation, which limits the unused space at
/// the end of a block.
const VALUE_BYTES_MAX: usize = BLOCK_BYTES / 16;
/// Number of bytes that the arena may hold in addition to twice the live bytes.
const STALE_BYTES: usize = 8 << 20;
/// The allocator's headers and the reference count of a value that has its own allocation.
const ALLOCATION_OVERHEAD_BYTES: usize = 48;

/// An arena for many small values that are freed together. Values are sliced from consecutive blocks, so they are not
/// allocated or freed individually. Individual frees are expensive: they happen much later on another thread, and each
/// one touches memory that is no longer in the CPU cache.
///
/// A block stays allocated as long as any value in it is referenced.
#[derive(Default)]
pub(super) struct Arena {
    block: BytesMut,
    /// The total size of the values in the blocks.
    bytes: usize,
    /// The total size of the values that got their own allocation, some of which may have been freed.
    separate_bytes: usize,
    /// Blocks with no space left.
    full: Vec<BytesMut>,
    /// Recycled blocks. The OS zeroes every page that it allocates, so reusing memory is cheaper.
    empty: Vec<BytesMut>,
}

impl Arena {
    /// Copies `value` into the arena.
    ///
    /// `live_bytes` is the number of arena bytes that are still in use. If repeated overwrites have made the arena much
    /// larger than that, the copy gets its own allocation, so that it does not keep a block alive.
    pub(super) fn copy(&mut self, value: &[u8], live_bytes: usize) -> Bytes {
        if value.len() > VALUE_BYTES_MAX || self.bytes / 2 > live_bytes + STALE_BYTES / 2 {
            self.separate_bytes += value.len() + ALLOCATION_OVERHEAD_BYTES;
            return Bytes::copy_from_slice(value);
        }
        if self.block.capacity() < value.len() {
            let next = self.empty.pop();
            let next = next.unwrap_or_else(|| BytesMut::with_capacity(BLOCK_BYTES));
            self.full.push(std::mem::replace(&mut self.block, next));
        }
        self.bytes += value.len();
        self.block.extend_from_slice(value);
        self.block.split().freeze()
    }

    /// Resets the arena, and recycles the blocks that are no longer referenced.
    pub(super) fn clear(&mut self) {
        let block = std::mem::take(&mut self.block);
        let blocks = self.full.drain(..).chain([block]);
        self.empty.extend(blocks.filter_map(|mut block| {
            block.clear();
            block.try_reclaim(BLOCK_BYTES).then_some(block)
        }));
        self.bytes = 0;
        self.separate_bytes = 0;
    }

    /// Gives the recycled blocks that have not been used to `next`, unless it already has some.
    pub(super) fn pass_unused_to(&mut self, next: &mut Arena) {
        let unused = std::mem::take(&mut self.empty);
        if next.empty.is_empty() {
            next.empty = unused;
        }
    }

    /// Returns an upper bound of the allocated memory, including overwritten values. See [`Arena::copy`] for `live_bytes`.
    pub(super) fn memory_bytes(&self, live_bytes: usize) -> usize {
        // The first element of `full` has no memory, and stands for the current block.
        (self.full.len() + self.empty.len()) * BLOCK_BYTES + self.separate_bytes.min(live_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_to(one: &Bytes, other: &Bytes) -> bool {
        one.as_ptr().wrapping_add(one.len()) == other.as_ptr()
    }

    #[test]
    fn only_small_values_share_a_block() {
        let mut packed = Arena::default();
        let live_bytes = usize::MAX / 2;
        let values: Vec<Vec<u8>> = (0..2_000_u32).map(|at| vec![at as u8; at as usize % 300]).collect();
        let copies: Vec<Bytes> = values.iter().map(|value| packed.copy(value, live_bytes)).collect();
        assert!(copies.iter().zip(&values).all(|(copy, value)| copy == value));
        let neighbours = copies.windows(2).filter(|two| next_to(&two[0], &two[1])).count();
        assert!(neighbours > 1_900, "{neighbours} of 2,000");
        let large = packed.copy(&[7; VALUE_BYTES_MAX + 1], live_bytes);
        let small = packed.copy(b"behind", live_bytes);
        assert!(!next_to(&large, &small) && large.len() > VALUE_BYTES_MAX);
    }

    #[test]
    fn unreferenced_blocks_are_reused() {
        let mut packed = Arena::default();
        let mut fill = || -> Vec<Bytes> { (0..200).map(|at| packed.copy(&[at; 1_000], usize::MAX / 2)).collect() };
        let first = fill();
        let retained = first[100].clone();
        let positions: Vec<*const u8> = first.iter().map(|value| value.as_ptr()).collect();
        drop(first);
        packed.clear();
        let blocks = packed.empty.len();
        assert_eq!(blocks, 3, "one of the four blocks is still referenced");
        let second: Vec<Bytes> = (0..200).map(|_| packed.copy(&[255; 1_000], usize::MAX / 2)).collect();
        assert_eq!(retained, vec![100; 1_000]);
        let again = second
            .iter()
            .filter(|value| positions.contains(&value.as_ptr()))
            .count();
        assert!(again >= 130, "{again} of 200 values reuse an earlier address");
    }

    #[test]
    fn repeated_overwrites_bypass_the_arena() {
        let mut packed = Arena::default();
        let mut copies = 0;
        let mut last = packed.copy(&[0; 1_000], 1_000);
        for at in 1..20_000_u32 {
            let copy = packed.copy(&[at as u8; 1_000], 1_000);
            copies += u32::from(next_to(&last, &copy));
            last = copy;
        }
        assert!((8_000..9_000).contains(&copies), "{copies} of 1,000 bytes");
        assert!(packed.bytes <= STALE_BYTES + 4_000, "{}", packed.bytes);
    }
}
