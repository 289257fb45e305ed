//! The data in an instance's store: the handles that host functions need, and any misuse that they detected.

use machine::Misuse;
use machine::apply::failure::{Cause, HostArgument, InvalidHostCall};
use wasmtime::{Global, Memory, ResourceLimiter};

/// The data of an instance's store.
#[derive(Default)]
pub(super) struct Guest {
    /// The exports that host functions access. Set after instantiation.
    pub(super) handles: Option<Handles>,
    /// The reason that a host call was rejected during the current call.
    pub(super) misuse: Option<Misuse>,
    /// Whether the last memory growth was allowed, and the engine has not since reported that it failed.
    growth_allowed: bool,
}

/// The exports that the host accesses directly.
#[derive(Clone, Copy)]
pub(super) struct Handles {
    /// The guest's memory.
    pub(super) memory: Memory,
    /// The meter's remaining fuel.
    pub(super) budget: Global,
    /// The meter's remaining depth.
    pub(super) depth: Global,
}

/// The error with which the host aborts a guest. The cause is recorded in the store's data or in the meter's globals.
#[derive(Debug, thiserror::Error)]
#[error("the host ended the guest")]
pub(super) struct Aborted;

impl ResourceLimiter for Guest {
    fn memory_growing(&mut self, _current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        // The meter has written the limit into every module as its memory's maximum.
        self.growth_allowed = maximum.is_some_and(|maximum| desired <= maximum);
        Ok(self.growth_allowed)
    }

    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        // If the limits allow the growth but this machine cannot provide the memory, the guest must not observe the
        // failure, because another node may succeed.
        if std::mem::take(&mut self.growth_allowed) {
            return Err(error.context("this machine could not allocate memory that the guest's limits allow"));
        }
        Ok(())
    }

    fn table_growing(&mut self, _current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        Ok(maximum.is_some_and(|maximum| desired <= maximum))
    }
}

/// Returns the range of guest memory at `pointer` and `length`.
#[inline]
pub(super) fn slice(memory: &[u8], pointer: u32, length: u32, what: HostArgument) -> Result<&[u8], Misuse> {
    let end = (pointer as usize).checked_add(length as usize);
    end.and_then(|end| memory.get(pointer as usize..end))
        .ok_or_else(|| outside(memory.len(), pointer, length as usize, what))
}

/// Returns a mutable range of guest memory.
#[inline]
pub(super) fn slice_mut(
    memory: &mut [u8],
    pointer: u32,
    length: usize,
    what: HostArgument,
) -> Result<&mut [u8], Misuse> {
    let bytes = memory.len();
    let end = (pointer as usize).checked_add(length);
    end.and_then(|end| memory.get_mut(pointer as usize..end))
        .ok_or_else(|| outside(bytes, pointer, length, what))
}

/// Returns the UTF-8 name at `pointer` and `length`.
#[inline]
pub(super) fn name(memory: &[u8], pointer: u32, length: u32, what: HostArgument) -> Result<&str, Misuse> {
    let bytes = slice(memory, pointer, length, what)?;
    std::str::from_utf8(bytes).map_err(|_| misdeed(InvalidHostCall::NotUtf8 { argument: what }))
}

fn outside(memory: usize, pointer: u32, length: usize, what: HostArgument) -> Misuse {
    misdeed(InvalidHostCall::OutOfBounds {
        argument: what,
        pointer,
        length: length as u64,
        memory: memory as u64,
    })
}

/// Returns the error for a host call that the guest made incorrectly.
pub(super) fn misdeed(done: InvalidHostCall) -> Misuse {
    Misuse::Failed(Cause::InvalidHostCall { done }.into())
}
