//! Configuration of the system allocator.

/// Disables glibc's fastbins, so that freed blocks are coalesced immediately. Call it before the first thread starts.
///
/// By default, glibc leaves small freed blocks uncoalesced, and consolidates all of them during one later allocation.
/// After another thread frees the rows of a large checkpoint, that allocation can be the applier's, which then stalls
/// for up to 400 ms with a million rows.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)] // The allocator has no other interface.
pub fn tune() {
    // SAFETY: The call only sets an allocator parameter, and the process has a single thread. According to mallopt(3),
    // it cannot fail for the value 0.
    unsafe { libc::mallopt(libc::M_MXFAST, 0) };
}

/// Does nothing. Other allocators need no tuning.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn tune() {}
