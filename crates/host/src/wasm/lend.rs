//! Lends a command's [`Context`] to the host functions of the guest that runs the command.
//!
//! A guest's store can hold only `'static` data, but a context lives for one call. The context is therefore placed in a
//! thread-local slot while the guest runs. The engine calls host functions on the same thread, and they borrow the
//! context from that slot. Only [`lend`] fills the slot, and it restores the slot before it returns or unwinds.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::ptr::NonNull;

use machine::Context;

/// A context pointer with its lifetime erased. [`lend`] enforces the real lifetime by scope.
type Lent = NonNull<dyn Context + 'static>;

thread_local! {
    /// The context that is lent on this thread, unless it is currently borrowed.
    static SLOT: Cell<Option<Lent>> = const { Cell::new(None) };
}

/// Runs `call`. While it runs, [`borrow`] on this thread yields `context`.
#[inline]
pub(super) fn lend<R>(context: &mut dyn Context, call: impl FnOnce() -> R) -> R {
    // SAFETY: The transmute changes only the lifetime. The pointer is stored in this thread's slot, which only this
    // module can access. `_restore` removes it before this function returns or unwinds, and until then the exclusive
    // borrow `context` stays alive and is not otherwise used. `Restore` values never leave this module, so they cannot
    // be leaked. No future is polled in between, so the slot cannot outlive the borrow on another thread.
    let lent: Lent = unsafe { std::mem::transmute::<NonNull<dyn Context + '_>, Lent>(NonNull::from(context)) };
    let _restore = Restore(SLOT.replace(Some(lent)));
    call()
}

/// Runs `use_it` with the context that is lent on this thread. Returns `None` if no context is lent, or if it is
/// already borrowed.
#[inline]
pub(super) fn borrow<R>(use_it: impl FnOnce(&mut dyn Context) -> R) -> Option<R> {
    let mut lent = SLOT.take()?;
    let _restore = Restore(Some(lent));
    // SAFETY: A `lend` call further up this thread's stack filled the slot, so the context is alive and that call holds
    // its exclusive borrow. The slot is empty while `use_it` runs, so there can be no second borrow.
    Some(use_it(unsafe { lent.as_mut() }))
}

/// A guard that restores the slot's previous value, even during unwinding.
struct Restore(Option<Lent>);

impl Drop for Restore {
    fn drop(&mut self) {
        SLOT.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use machine::Index;

    use super::{borrow, lend};
    use crate::testing::Memory;

    fn index() -> Option<Index> {
        borrow(|context| context.index())
    }

    fn at(index: u64) -> Memory {
        Memory {
            index: Index(index),
            ..Memory::default()
        }
    }

    #[test]
    fn context_is_lent_only_during_call() {
        assert_eq!(index(), None);
        lend(&mut at(1), || assert_eq!(index(), Some(Index(1))));
        assert_eq!(index(), None);
    }

    #[test]
    fn panic_clears_lent_context() {
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            lend(&mut at(1), || std::panic::resume_unwind(Box::new(())));
        }));
        assert!(panicked.is_err());
        assert_eq!(index(), None);
    }

    #[test]
    fn borrow_is_exclusive_and_restored_after_panic() {
        lend(&mut at(1), || {
            assert_eq!(borrow(|_| index()), Some(None));
            let panicked = catch_unwind(|| borrow(|_| std::panic::resume_unwind(Box::new(()))));
            assert!(panicked.is_err());
            assert_eq!(index(), Some(Index(1)));
        });
    }

    #[test]
    fn nested_lend_uses_its_own_context() {
        lend(&mut at(1), || {
            borrow(|_| lend(&mut at(2), || assert_eq!(index(), Some(Index(2)))));
            assert_eq!(index(), Some(Index(1)));
        });
    }
}
