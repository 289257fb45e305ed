//! The process-wide engine that compiles and runs guests, configured so that every node gets the same result.
//!
//! Everything that affects a result is either in the guest's own code (see [`meter`](super::meter)) or fixed in this
//! module: NaNs are canonicalized, features with machine-dependent behavior are disabled, and the compilation target
//! ignores optional CPU features. The engine's own limits are only a backstop. Reaching one of them is a host fault,
//! and stops the node.

use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};

use machine::limits;
use wasmtime::{
    Config, Enabled, InstanceAllocationStrategy, Linker, OptLevel, PoolingAllocationConfig, RegallocAlgorithm,
    Strategy, WasmFeatures,
};

use super::guest::Guest;
use super::{TABLE_ELEMENTS_MAX, imports};

/// Bytes of native stack reserved per unit of metered depth. The meter counts eight units per value in a frame, and the
/// engine may store a value in 16 bytes and pass it in eight more. Modules generated to find the worst case use less
/// than three bytes per unit. The remainder is a margin for other processors and future engine versions.
pub(super) const STACK_BYTES_PER_UNIT: usize = 8;

/// The native stack that a guest may use, in bytes. It is large enough that the meter's depth limit is always reached
/// first, because the native stack must never determine a result. Only the pages that a guest touches use memory.
const GUEST_STACK_BYTES: usize = limits::DEPTH_MAX as usize * STACK_BYTES_PER_UNIT;

/// The native stack that a thread must have left before it enters a guest, in bytes. This covers the guest's stack, the
/// engine's entry code, and host functions, which can run at the guest's maximum depth and call into the store.
const STACK_BYTES_NEEDED: usize = GUEST_STACK_BYTES + (6 << 20);

/// The strategy for reserving address space for guest memories. It affects speed, but never results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reservation {
    /// Reserves 4 GiB per instance up front. Accesses need no bounds checks, and memories are reused.
    Ahead,
    /// Reserves only a guest's maximum memory, at instantiation. This is for processes that cannot reserve terabytes,
    /// because of an address space limit or a kernel with 39-bit addresses.
    AsNeeded,
}

/// The default limit on concurrent instances in the process, across all nodes and threads. It applies only if address
/// space is reserved up front.
const INSTANCES_MAX: u32 = 1_024;

/// The process's instance limit, once it has been set.
static INSTANCES: OnceLock<u32> = OnceLock::new();

/// Sets the process's limit on concurrent instances, which defaults to 1,024. This is for counting instructions under
/// valgrind, which has less address space but must run the same code as a node. A node must not call this, because
/// exceeding the limit is a fault that stops it. The call has no effect once a module has been prepared.
pub fn reserve_instances(count: u32) {
    INSTANCES.get_or_init(|| count);
}

/// The maximum number of stack frames recorded when a guest traps. The panic machinery accounts for several of them.
const FRAMES_RECORDED_MAX: usize = 32;

/// Bytes of an instance's memory that stay resident for reuse, if the kernel can report which pages were touched.
const RESIDENT_BYTES: usize = 2 << 20;
/// Bytes that stay resident if the kernel cannot report touched pages, in which case all of them must be rewritten.
const RESIDENT_BYTES_WITHOUT_SCAN: usize = 64 << 10;
/// The maximum number of unused instance slots that keep their resident memory.
const WARM_SLOTS_MAX: u32 = 32;
/// The size limit for the engine's metadata of one instance. The metadata grows with the number of functions whose
/// address is taken.
const INSTANCE_BYTES_MAX: usize = 8 << 20;

/// The features that a guest may use. The meter already rejects all others, and the engine enforces the same set.
const FEATURES: WasmFeatures = WasmFeatures::FLOATS
    .union(WasmFeatures::MUTABLE_GLOBAL)
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::BULK_MEMORY_OPT)
    .union(WasmFeatures::CALL_INDIRECT_OVERLONG)
    .union(WasmFeatures::MULTI_VALUE);

/// The Wasmtime engine, with the host functions linked to it.
#[derive(Clone)]
pub(super) struct Engine {
    pub(super) wasmtime: wasmtime::Engine,
    /// The host functions.
    pub(super) linker: Arc<Linker<Guest>>,
    reservation: Reservation,
}

/// Returns whether the process could reserve terabytes of address space.
pub(crate) fn has_address_space() -> bool {
    Engine::shared().is_ok_and(|engine| engine.reservation == Reservation::Ahead)
}

impl Engine {
    /// Returns the process-wide engine, creating it on the first call.
    ///
    /// # Errors
    /// Fails if the engine cannot run on this machine.
    pub(super) fn shared() -> Result<Engine, crate::PrepareError> {
        static SHARED: OnceLock<Result<Engine, String>> = OnceLock::new();
        SHARED
            .get_or_init(|| Engine::fastest_available().map_err(|error| format!("{error:#}")))
            .clone()
            .map_err(crate::PrepareError::Engine)
    }

    /// Creates the fastest engine for which this process has enough address space.
    fn fastest_available() -> wasmtime::Result<Engine> {
        Engine::new(GUEST_STACK_BYTES, Reservation::Ahead).or_else(|refused| {
            let engine = Engine::new(GUEST_STACK_BYTES, Reservation::AsNeeded)?;
            tracing::info!(
                "this process has limited address space: applications use smaller reservations and run slightly \
                     slower ({refused:#})"
            );
            Ok(engine)
        })
    }

    /// Creates an engine whose guests may use `guest_stack_bytes` of native stack.
    pub(super) fn new(guest_stack_bytes: usize, reservation: Reservation) -> wasmtime::Result<Engine> {
        let wasmtime = wasmtime::Engine::new(&config(guest_stack_bytes, reservation)?)?;
        let mut linker = Linker::new(&wasmtime);
        imports::bind(&mut linker)?;
        Ok(Engine {
            wasmtime,
            linker: Arc::new(linker),
            reservation,
        })
    }
}

/// Runs `call` on this thread with enough native stack for a guest at its depth limit. The environment's worker threads
/// have enough. On other threads, such as a test's, a temporary stack is mapped for each call.
pub(crate) fn with_guest_stack<R>(call: impl FnOnce() -> R) -> R {
    stacker::maybe_grow(STACK_BYTES_NEEDED, STACK_BYTES_NEEDED + (1 << 20), call)
}

fn config(guest_stack_bytes: usize, reservation: Reservation) -> wasmtime::Result<Config> {
    let mut config = Config::new();
    config
        .target(&target_lexicon::HOST.to_string())?
        .strategy(Strategy::Cranelift)
        .cranelift_opt_level(OptLevel::Speed)
        .cranelift_regalloc_algorithm(RegallocAlgorithm::Backtracking)
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true)
        .wasm_features(WasmFeatures::all().difference(FEATURES), false)
        .consume_fuel(false)
        .epoch_interruption(false)
        .max_wasm_stack(guest_stack_bytes)
        // The async stack is never used, but the engine validates its size against the WebAssembly stack size.
        .async_stack_size(guest_stack_bytes)
        .memory_init_cow(true)
        // Modules are compiled in advance, while commands are being applied, so compilation uses only one core.
        .parallel_compilation(false)
        // Backtraces are only for this node's log. A reply never contains text from the engine.
        .wasm_backtrace_max_frames(NonZeroUsize::new(FRAMES_RECORDED_MAX));
    match reservation {
        Reservation::Ahead => config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool())),
        Reservation::AsNeeded => config
            .allocation_strategy(InstanceAllocationStrategy::OnDemand)
            .memory_reservation(MEMORY_BYTES_MAX as u64)
            .memory_guard_size(PAGE_BYTES as u64)
            .guard_before_linear_memory(false)
            .memory_may_move(false),
    };
    Ok(config)
}

fn pool() -> PoolingAllocationConfig {
    let resident = if PoolingAllocationConfig::is_pagemap_scan_available() {
        RESIDENT_BYTES
    } else {
        RESIDENT_BYTES_WITHOUT_SCAN
    };
    let instances = *INSTANCES.get_or_init(|| INSTANCES_MAX);
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(instances)
        .total_memories(instances)
        .total_tables(instances)
        .max_core_instance_size(INSTANCE_BYTES_MAX)
        .max_memory_size(MEMORY_BYTES_MAX)
        .table_elements(TABLE_ELEMENTS_MAX as usize)
        .max_unused_warm_slots(WARM_SLOTS_MAX)
        .linear_memory_keep_resident(resident)
        .table_keep_resident(RESIDENT_BYTES_WITHOUT_SCAN)
        .pagemap_scan(Enabled::Auto);
    pool
}

/// The size of a guest memory page, in bytes.
pub(super) const PAGE_BYTES: usize = 64 << 10;
/// The maximum size of a guest's memory, in bytes.
const MEMORY_BYTES_MAX: usize = limits::MEMORY_PAGES_MAX as usize * PAGE_BYTES;
