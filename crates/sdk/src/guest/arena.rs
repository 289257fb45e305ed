//! The guest's deterministic allocator. A new guest instance is created for each log entry, so a small command should
//! touch few pages and never grow the memory. The first blocks therefore come from an arena in the module's initial,
//! zeroed memory. Block sizes are powers of two, and each size has a free list.

use std::alloc::Layout;
use std::ptr::{self, NonNull};

/// The size of the smallest block in bytes, and the minimum alignment of all blocks.
const BLOCK_BYTES_MIN: usize = 16;
/// The number of size classes, from 16 bytes to 64 MiB, which is a guest's maximum memory.
const SIZES: usize = 23;

/// A region of memory: its address and its length in bytes.
pub(super) type Stretch = (*mut u8, usize);

/// A bump allocator with one free list per size class.
pub(super) struct Arena {
    /// The start and length of the unused part of the current region.
    fresh: *mut u8,
    fresh_bytes: usize,
    /// The head of each size class's free list. A free block stores the address of the next one in its first bytes.
    free: [*mut u8; SIZES],
}

/// Returns the size class for `layout`, or `None` if the layout is too large.
fn size_of(layout: Layout) -> Option<usize> {
    let bytes = layout.size().max(BLOCK_BYTES_MIN).checked_next_power_of_two()?;
    let number = (bytes.trailing_zeros() - BLOCK_BYTES_MIN.trailing_zeros()) as usize;
    (number < SIZES).then_some(number)
}

impl Arena {
    pub(super) const fn new() -> Self {
        Arena {
            fresh: ptr::null_mut(),
            fresh_bytes: 0,
            free: [ptr::null_mut(); SIZES],
        }
    }

    /// Allocates a block for `layout`. Returns null if `more` cannot provide memory.
    ///
    /// # Safety
    /// A region from `more(bytes)` must be at least `bytes` long, aligned to 16, valid forever and otherwise unused.
    pub(super) unsafe fn allocate(&mut self, layout: Layout, more: impl FnOnce(usize) -> Option<Stretch>) -> *mut u8 {
        let Some(number) = size_of(layout) else {
            return ptr::null_mut();
        };
        // A freed block is only guaranteed to be aligned to 16.
        if let Some(block) = NonNull::new(self.free[number]).filter(|_| layout.align() <= BLOCK_BYTES_MIN) {
            // SAFETY: `free` stored the address of the next free block in this block.
            self.free[number] = unsafe { block.cast::<*mut u8>().read() };
            return block.as_ptr();
        }
        let bytes = BLOCK_BYTES_MIN << number;
        let mut padding = self.padding(layout);
        if self.fresh_bytes < bytes.saturating_add(padding) {
            let Some((start, len)) = more(bytes.saturating_add(layout.align())) else {
                return ptr::null_mut();
            };
            // An adjacent region extends the current one. Otherwise, the rest of the current region is abandoned.
            if self.fresh.wrapping_add(self.fresh_bytes) == start {
                self.fresh_bytes += len;
            } else {
                (self.fresh, self.fresh_bytes) = (start, len);
            }
            padding = self.padding(layout);
        }
        let block = self.fresh.wrapping_add(padding);
        self.fresh = block.wrapping_add(bytes);
        self.fresh_bytes -= padding + bytes;
        block
    }

    /// Returns the number of bytes to the next address that is aligned for `layout`.
    fn padding(&self, layout: Layout) -> usize {
        self.fresh.addr().wrapping_neg() & (layout.align() - 1)
    }

    /// Returns a block to its free list.
    ///
    /// # Safety
    /// `block` must have come from `allocate` with this layout, and must not be used afterwards.
    pub(super) unsafe fn free(&mut self, block: *mut u8, layout: Layout) {
        if let Some(number) = size_of(layout) {
            // SAFETY: The arena owns the block again. It is at least 16 bytes long and aligned to 16.
            unsafe { block.cast::<*mut u8>().write(self.free[number]) };
            self.free[number] = block;
        }
    }

    /// Returns whether a block for `layout` can be resized to `bytes` in place.
    pub(super) fn stays(layout: Layout, bytes: usize) -> bool {
        let wanted = Layout::from_size_align(bytes, layout.align());
        wanted.is_ok_and(|wanted| size_of(wanted) == size_of(layout))
    }
}

#[cfg(all(target_arch = "wasm32", feature = "allocator"))]
mod global {
    use super::{Arena, Layout, Stretch};
    use std::alloc::GlobalAlloc;
    use std::cell::UnsafeCell;

    const PAGE_BYTES: usize = 64 << 10;
    const IMAGE_BYTES: usize = 256 << 10;

    #[repr(align(16))]
    struct Image(UnsafeCell<[u8; IMAGE_BYTES]>);
    struct Global(UnsafeCell<(Arena, bool)>);

    // SAFETY: a guest has one thread.
    unsafe impl Sync for Image {}
    // SAFETY: a guest has one thread.
    unsafe impl Sync for Global {}

    /// The initial arena. It is zeroed, so it does not add to the module's size.
    static IMAGE: Image = Image(UnsafeCell::new([0; IMAGE_BYTES]));

    #[global_allocator]
    static GLOBAL: Global = Global(UnsafeCell::new((Arena::new(), false)));

    /// Returns a new region: first the initial arena, and then newly grown pages.
    fn more(image_used: &mut bool, bytes: usize) -> Option<Stretch> {
        if !*image_used && bytes <= IMAGE_BYTES {
            *image_used = true;
            return Some((IMAGE.0.get().cast(), IMAGE_BYTES));
        }
        // Grow by at least four pages, because the call to grow costs more than the pages do.
        let pages = bytes.div_ceil(PAGE_BYTES).max(4);
        let before = std::arch::wasm32::memory_grow::<0>(pages);
        // `memory.grow` returns `usize::MAX` on failure.
        (before != usize::MAX).then(|| {
            (
                std::ptr::without_provenance_mut(before * PAGE_BYTES),
                pages * PAGE_BYTES,
            )
        })
    }

    // SAFETY: Blocks come from the initial arena and from grown pages, each of which is used once. `Arena` never returns a block that is in use.
    unsafe impl GlobalAlloc for Global {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: There is only one thread, and this function does not allocate recursively.
            let (arena, image_used) = unsafe { &mut *self.0.get() };
            // SAFETY: The regions returned by `more` meet the requirements of `allocate`.
            unsafe { arena.allocate(layout, |bytes| more(image_used, bytes)) }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            // SAFETY: There is only one thread, and the contract of `dealloc` matches that of `free`.
            unsafe { (*self.0.get()).0.free(block, layout) };
        }

        unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
            if Arena::stays(layout, bytes) {
                return block;
            }
            // SAFETY: the caller has checked that the size does not overflow with this alignment.
            let wanted = unsafe { Layout::from_size_align_unchecked(bytes, layout.align()) };
            // SAFETY: as for `alloc`.
            let moved = unsafe { self.alloc(wanted) };
            if !moved.is_null() {
                // SAFETY: The blocks do not overlap, and both are at least as large as the smaller size.
                unsafe { std::ptr::copy_nonoverlapping(block, moved, layout.size().min(bytes)) };
                // SAFETY: The caller transfers ownership of the block.
                unsafe { self.dealloc(block, layout) };
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(bytes: usize, align: usize) -> Layout {
        Layout::from_size_align(bytes, align).expect("a layout")
    }

    /// An arena over memory that lives as long as the test process.
    struct Fixture {
        arena: Arena,
        asked: Vec<usize>,
    }

    impl Fixture {
        fn new() -> Self {
            Fixture {
                arena: Arena::new(),
                asked: Vec::new(),
            }
        }

        fn allocate(&mut self, layout: Layout) -> *mut u8 {
            let asked = &mut self.asked;
            // SAFETY: Leaked memory is valid forever, and nothing else uses it.
            unsafe {
                self.arena.allocate(layout, |bytes| {
                    asked.push(bytes);
                    let words: &'static mut [u128] = Vec::leak(vec![0_u128; bytes.div_ceil(16).max(64)]);
                    Some((words.as_mut_ptr().cast(), std::mem::size_of_val(words)))
                })
            }
        }

        fn free(&mut self, block: *mut u8, layout: Layout) {
            // SAFETY: The tests free only blocks that they allocated.
            unsafe { self.arena.free(block, layout) };
        }
    }

    #[test]
    fn freed_block_is_reused() {
        let mut fixture = Fixture::new();
        let first = fixture.allocate(layout(100, 8));
        let second = fixture.allocate(layout(100, 8));
        assert_ne!(first, second);
        fixture.free(first, layout(100, 8));
        fixture.free(second, layout(100, 8));
        assert_eq!(fixture.allocate(layout(65, 1)), second);
        assert_eq!(fixture.allocate(layout(128, 16)), first);
        assert_eq!(fixture.asked.len(), 1, "one stretch was enough");
    }

    #[test]
    fn blocks_do_not_overlap_and_are_aligned() {
        let mut fixture = Fixture::new();
        let mut held: Vec<(usize, usize)> = Vec::new();
        let mut number: u32 = 7;
        for _ in 0..2000 {
            number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let layout = layout((number >> 8) as usize % 700, 1 << ((number >> 24) % 8));
            let block = fixture.allocate(layout);
            assert_eq!(block.addr() % layout.align(), 0);
            if number.is_multiple_of(3) {
                fixture.free(block, layout);
            } else {
                held.push((block.addr(), block.addr() + layout.size()));
            }
        }
        held.sort_unstable();
        assert!(held.windows(2).all(|pair| pair[0].1 <= pair[1].0));
    }

    #[test]
    fn resize_within_size_class_stays_in_place() {
        assert!(Arena::stays(layout(17, 1), 32));
        assert!(!Arena::stays(layout(17, 1), 33));
        assert!(!Arena::stays(layout(17, 1), usize::MAX));
    }

    #[test]
    fn oversized_allocation_fails() {
        let mut fixture = Fixture::new();
        assert!(fixture.allocate(layout(64 << 20, 1)).addr() != 0);
        assert!(fixture.allocate(layout((64 << 20) + 1, 1)).is_null());
    }
}
