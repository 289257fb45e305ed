//! Finds the pages of a guest's memory that are written, by protecting them and handling the first fault on each.
//!
//! Wasmtime passes a fault to a store's handler only while that store's guest, or a host function that it has called,
//! is running. At any other time, the host must call [`Tracker::mark_written`] before it writes to the memory.
#![allow(unsafe_code)]

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use rustix::mm::{MprotectFlags, mprotect};
use wasmtime::unix::StoreExt;
use wasmtime::{Memory, Store};

use crate::wasm::guest::Guest;

/// The number of written pages after which all pages count as written. Each page can cost a fault and two mappings.
const WRITTEN_PAGES_MAX: usize = 128;

const WRITABLE: MprotectFlags = MprotectFlags::READ.union(MprotectFlags::WRITE);

/// Protects a range of a memory until it is dropped, which must happen before the memory's store is dropped.
pub(super) struct Tracker(Arc<Pages>);

/// Invariant: a page is writable if and only if it is marked.
struct Pages {
    /// The address of the memory, which never moves.
    base: usize,
    /// The offset of the first page in the memory.
    start: usize,
    page_bytes: usize,
    is_written: Box<[AtomicBool]>,
    written_count: AtomicUsize,
}

impl Tracker {
    /// Starts to track the pages that overlap `range`. The pages of the offsets in `written` count as written from the start.
    /// Returns `None` if those are too many, or if the others cannot be protected.
    pub(super) fn start(
        memory: Memory,
        store: &mut Store<Guest>,
        range: Range<usize>,
        written: &[usize],
    ) -> Option<Tracker> {
        let (base, page_bytes) = (memory.data_ptr(&*store).expose_provenance(), rustix::param::page_size());
        let (first, end) = (range.start / page_bytes, range.end.div_ceil(page_bytes));
        if base % page_bytes != 0 || end * page_bytes > memory.data_size(&*store) {
            return None;
        }
        let mut is_written = vec![false; end - first];
        for offset in written {
            *is_written.get_mut((offset / page_bytes).checked_sub(first)?)? = true;
        }
        let written_count = is_written.iter().filter(|it| **it).count();
        if written_count > WRITTEN_PAGES_MAX {
            return None;
        }
        let tracker = Tracker(Arc::new(Pages {
            base,
            start: first * page_bytes,
            page_bytes,
            is_written: is_written.iter().copied().map(AtomicBool::new).collect(),
            written_count: AtomicUsize::new(written_count),
        }));
        let pages = tracker.0.clone();
        // SAFETY: The handler uses only atomics and a system call, so it is async-signal-safe. Wasmtime passes it the
        // kernel's `siginfo_t` of SIGSEGV, SIGBUS, SIGILL or SIGFPE, all of which have `si_addr`.
        unsafe { store.set_signal_handler(move |_, info, _| pages.handle_fault((*info).si_addr().addr())) };
        let mut page = 0;
        for run in is_written.chunk_by(|a, b| a == b) {
            if !run[0] && !tracker.0.protect(page..page + run.len(), MprotectFlags::READ) {
                return None;
            }
            page += run.len();
        }
        Some(tracker)
    }

    /// Returns whether so many pages were written that all of them count as written.
    pub(super) fn has_given_up(&self) -> bool {
        self.0.written_count.load(Relaxed) > WRITTEN_PAGES_MAX
    }

    /// Returns the written pages, as offsets in the memory.
    pub(super) fn written(&self) -> impl Iterator<Item = Range<usize>> {
        let Pages { start, page_bytes, .. } = *self.0;
        let pages = self.0.is_written.iter().enumerate();
        let written = pages.filter(|(_, is_written)| is_written.load(Relaxed));
        written.map(move |(page, _)| start + page * page_bytes..start + (page + 1) * page_bytes)
    }

    /// Makes a range of offsets in the memory writable.
    pub(super) fn mark_written(&self, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        let pages = &*self.0;
        let [start, end] = [range.start, range.end].map(|offset| offset.saturating_sub(pages.start));
        for page in start / pages.page_bytes..end.div_ceil(pages.page_bytes).min(pages.is_written.len()) {
            pages.mark(page);
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.0.mark_all();
    }
}

impl Pages {
    /// Returns whether the fault was caused by the protection, which has now been lifted.
    fn handle_fault(&self, address: usize) -> bool {
        let offset = address.checked_sub(self.base + self.start);
        offset.is_some_and(|offset| self.mark(offset / self.page_bytes))
    }

    /// Returns whether the page was protected.
    fn mark(&self, page: usize) -> bool {
        let Some(is_written) = self.is_written.get(page).filter(|it| !it.load(Relaxed)) else {
            return false;
        };
        is_written.store(true, Relaxed);
        // Splitting a mapping fails if the process has too many.
        if self.written_count.fetch_add(1, Relaxed) >= WRITTEN_PAGES_MAX || !self.protect(page..page + 1, WRITABLE) {
            self.mark_all();
        }
        true
    }

    fn mark_all(&self) {
        self.written_count.store(WRITTEN_PAGES_MAX + 1, Relaxed);
        self.is_written.iter().for_each(|it| it.store(true, Relaxed));
        // This only joins mappings again. If it failed nevertheless, the engine would later write to a protected page.
        if !self.protect(0..self.is_written.len(), WRITABLE) {
            std::process::abort();
        }
    }

    fn protect(&self, pages: Range<usize>, flags: MprotectFlags) -> bool {
        let address = self.base + self.start + pages.start * self.page_bytes;
        // SAFETY: The pages are within the accessible part of a memory, which the engine maps readable and writable. The
        // memory outlives the tracker, and no page is protected after that. Every write to a protected page is either
        // announced or retried after its fault.
        unsafe {
            mprotect(
                std::ptr::with_exposed_provenance_mut(address),
                pages.len() * self.page_bytes,
                flags,
            )
        }
        .is_ok()
    }
}
