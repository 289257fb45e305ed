//! A faster heap reset for modules that restore a snapshot before every call, as those of the TypeScript SDK do.
//!
//! Such a module begins `buffer` with a `memory.copy` whose operands are variables inside the copied range. The snapshot
//! holds operands that copy the heap onto itself, which costs the same fuel but takes no time. The host can therefore
//! make the copy just before the call, and omit the pages that are already equal. The guest cannot observe that: its
//! memory and its fuel are the same as if it had made the copy itself. This holds for any module that passes the checks.

mod prologue;
#[cfg(target_os = "linux")]
mod tracker;

use std::ops::Range;

use wasmtime::{Memory, Store};

use super::abi::Function;
use super::guest::Guest;
pub(super) use prologue::Prologue;

/// The unit in which the heap is compared with its snapshot, in bytes.
const CHUNK_BYTES: usize = 4 << 10;

/// The size from which the host resets the heap between commands. A command writes about half of the pages of a smaller heap,
/// and an entry has too few commands to repay the system calls that protect the others.
const COMMAND_HEAP_BYTES_MIN: usize = 1 << 20;

/// The number of compared bytes after which writes are tracked instead. Comparing them takes about as long as protecting
/// the heap.
#[cfg(target_os = "linux")]
const COMPARED_BYTES_MAX: usize = 1 << 20;

/// The operands of the copy. Both ranges are within the memory, and do not overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Restoration {
    heap: usize,
    snapshot: usize,
    bytes: usize,
}

impl Restoration {
    /// Returns the copy that the guest is about to make, if making it beforehand leaves the guest nothing to do.
    fn next(prologue: Prologue, memory: &[u8]) -> Option<Restoration> {
        let read = |address: usize| Some(u32::from_le_bytes(*memory.get(address..)?.first_chunk()?) as usize);
        let [heap, snapshot, bytes] = prologue.operands.map(read);
        let (heap, snapshot, bytes) = (heap?, snapshot?, bytes?);
        if heap.abs_diff(snapshot) < bytes || heap.max(snapshot).checked_add(bytes)? > memory.len() {
            return None;
        }
        let restored = prologue.operands.map(|address| {
            let offset = address
                .checked_sub(heap)
                .filter(|offset| offset + size_of::<u32>() <= bytes)?;
            read(snapshot + offset)
        });
        (restored == [Some(heap), Some(heap), Some(bytes)]).then_some(Restoration { heap, snapshot, bytes })
    }

    fn copy(self, memory: &mut [u8], offsets: Range<usize>) {
        let source = self.snapshot + offsets.start..self.snapshot + offsets.end;
        memory.copy_within(source, self.heap + offsets.start);
    }

    /// Copies the chunks that differ, and returns an address in each. Reading the others does not give the instance private
    /// copies of their pages.
    fn copy_differences(self, memory: &mut [u8]) -> Vec<usize> {
        let (mut changed, mut start) = (Vec::new(), 0);
        while start < self.bytes {
            let end = ((self.heap + start + 1).next_multiple_of(CHUNK_BYTES) - self.heap).min(self.bytes);
            if memory[self.heap..][start..end] != memory[self.snapshot..][start..end] {
                self.copy(memory, start..end);
                changed.push(self.heap + start);
            }
            start = end;
        }
        changed
    }
}

/// The state of one instance's resets. It must be dropped before the instance's store.
pub(super) struct HeapReset {
    prologue: Prologue,
    /// The guest restores a smaller heap itself.
    bytes_min: usize,
    #[cfg(target_os = "linux")]
    compared_bytes: usize,
    /// The pages that were written since a restoration. All others are still as it left them.
    #[cfg(target_os = "linux")]
    tracked: Option<(Restoration, tracker::Tracker)>,
}

impl HeapReset {
    /// Returns `None` for a query, because its instance runs only one call, which needs no reset.
    pub(super) fn new(prologue: Prologue, function: Function) -> Option<HeapReset> {
        let bytes_min = match function {
            Function::Apply => COMMAND_HEAP_BYTES_MIN,
            Function::Migrate => 0,
            Function::Query => return None,
        };
        Some(HeapReset {
            prologue,
            bytes_min,
            #[cfg(target_os = "linux")]
            compared_bytes: 0,
            #[cfg(target_os = "linux")]
            tracked: None,
        })
    }

    /// Restores the heap. The guest's `buffer` must run next.
    pub(super) fn run(&mut self, memory: Memory, store: &mut Store<Guest>) {
        let restoration = Restoration::next(self.prologue, memory.data(&*store));
        let Some(restoration) = restoration.filter(|it| it.bytes >= self.bytes_min) else {
            return;
        };
        #[cfg(target_os = "linux")]
        if self.copy_tracked(restoration, memory.data_mut(&mut *store)) {
            return;
        }
        #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
        let changed = restoration.copy_differences(memory.data_mut(&mut *store));
        #[cfg(target_os = "linux")]
        self.start_tracking(restoration, &changed, memory, store);
    }

    /// Allows the host to write to a range of the memory while the guest is not running.
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
    pub(super) fn prepare_write(&self, range: Range<usize>) {
        #[cfg(target_os = "linux")]
        if let Some((_, tracker)) = &self.tracked {
            tracker.mark_written(range);
        }
    }
}

#[cfg(target_os = "linux")]
impl HeapReset {
    fn start_tracking(
        &mut self,
        restoration: Restoration,
        changed: &[usize],
        memory: Memory,
        store: &mut Store<Guest>,
    ) {
        let Restoration { heap, snapshot, bytes } = restoration;
        self.compared_bytes += bytes;
        if self.compared_bytes >= COMPARED_BYTES_MAX {
            self.compared_bytes = 0;
            // The next calls probably write the same pages. Copying those is cheaper than handling a fault for each.
            let range = heap.min(snapshot)..heap.max(snapshot) + bytes;
            let tracker = tracker::Tracker::start(memory, store, range, changed);
            self.tracked = tracker.map(|tracker| (restoration, tracker));
        }
    }

    /// Copies the parts at which the heap or the snapshot was written. Returns `false` if those are unknown.
    fn copy_tracked(&mut self, restoration: Restoration, memory: &mut [u8]) -> bool {
        self.tracked
            .take_if(|(tracked, tracker)| *tracked != restoration || tracker.has_given_up());
        let Some((_, tracker)) = &self.tracked else {
            return false;
        };
        let Restoration { heap, snapshot, bytes } = restoration;
        for written in tracker.written() {
            for base in [heap, snapshot] {
                let offset = |address: usize| address.saturating_sub(base).min(bytes);
                let offsets = offset(written.start)..offset(written.end);
                tracker.mark_written(heap + offsets.start..heap + offsets.end);
                restoration.copy(memory, offsets);
            }
        }
        true
    }
}
