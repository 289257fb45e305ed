//! The meter: instruments a guest's code at installation to count fuel and limit call depth.
//!
//! An engine's own fuel count, and the depth at which its stack overflows, vary with its version and optimizer. Neither
//! may therefore determine the result of a replicated command. [`instrument`] rewrites a core module so that it does
//! its own counting, in plain WebAssembly with fixed semantics.
//!
//! The instrumentation works as follows:
//! - Fuel is an `i64` global, cached in a local of each function. Each basic block is charged in full on entry. The
//!   count is checked at function entry, at loop heads, before imports, and before instructions whose work depends on
//!   an operand (`memory.fill`, `memory.grow`, …). Those instructions are charged for the operand before they run. The
//!   local is flushed to the global around calls and on every exit from the function.
//! - Depth is an `i32` global. Each frame subtracts a static cost of eight units per value (see [`FRAME_BASE_UNITS`])
//!   from its caller's remaining depth. It keeps the result in a local, and writes it to the global before each call.
//! - Imports are called only through appended wrappers that charge first, even when they are called through a table.
//! - Both limits trap as `unreachable`. The signs of the two globals identify the cause (see [`BUDGET_GLOBAL`]).
//!
//! Between two checks, a guest can exceed its budget by one straight-line code sequence in each frame that returns in
//! the meantime. The depth limit bounds this: at eight depth units per instruction, a depth budget of 16 MiB allows at
//! most about two million units.
//!
//! Instrumentation never runs the guest, and drops names and debug information without reading them. It is a pure
//! function of the input bytes. The output's digest is part of the replicated state, so changing even one output byte
//! requires a new meter version.

mod body;
mod cost;
mod emit;
mod error;
mod features;
mod guest;
mod policy;

#[cfg(test)]
mod tests;

pub use cost::{FRAME_BASE_UNITS, FRAME_VALUE_UNITS};
pub use error::Error;
pub use policy::{AllowedImport, Policy, RequiredExport};
pub use wasmparser::ValType;

/// The version of this meter. Like an on-disk format version, it is never reused, and old meters remain supported.
pub const METER: u16 = 1;

/// The prefix of names reserved for the meter. A guest that exports such a name is rejected.
pub const RESERVED_PREFIX: &str = "seachange:";

/// The exported mutable `i64` global that holds the remaining fuel.
///
/// The host sets it to a non-negative value before each call, including [`START_EXPORT`], and reads it afterwards:
/// - If the call returned and the value is non-negative, the fuel spent is the initial value minus the final value.
/// - If the call returned and the value is negative, the code after the last check exceeded the budget. Treat this as
///   out of fuel, and discard the result.
/// - If the call trapped, check [`DEPTH_GLOBAL`] first. Otherwise, a negative value means out of fuel, and a
///   non-negative value means that the guest caused the trap. The value then omits what the active frames had cached in
///   their locals, so **charge the whole budget** after any trap.
///
/// An import may decrease the global to charge for work that was not known in advance, such as the size of a row that
/// it read. The guest's next check sees the new value. An import must never increase it.
pub const BUDGET_GLOBAL: &str = "seachange:budget";

/// The exported mutable `i32` global that holds the remaining depth. One unit corresponds to a few bytes of native
/// stack.
///
/// The host sets it to the full depth budget before each call. Its value after a successful call is meaningless. After
/// a trap, the host reads it before [`BUDGET_GLOBAL`]: it is negative if and only if the depth limit was exceeded. Give
/// the engine a native stack of several times this budget, because a native stack overflow is a host fault and never a
/// result.
pub const DEPTH_GLOBAL: &str = "seachange:depth";

/// The name under which a module's start function, if it has one, is exported instead of being run by the engine.
///
/// The function has no parameters or results. The host runs it once after instantiation, with both globals set as for
/// any call.
pub const START_EXPORT: &str = "seachange:start";

/// An instrumented guest module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instrumented {
    /// The module's bytes. Nodes compare their digest.
    pub bytes: Vec<u8>,
}

/// Validates `module` against `policy`, `imports` and `exports`, and instruments its code.
///
/// # Errors
/// Each reason for rejecting a module has its own [`Error`] variant.
///
/// # Panics
/// Panics only if `imports` itself is invalid (see [`AllowedImport`]), and never because of the contents of `module`.
pub fn instrument(
    module: &[u8],
    policy: &Policy,
    imports: &[AllowedImport],
    exports: &[RequiredExport],
) -> Result<Instrumented, Error> {
    imports.iter().for_each(AllowedImport::assert_sound);
    let guest = guest::Guest::read(module, policy, imports)?;
    guest.check_exports(exports)?;
    let bytes = emit::module(&guest, policy)?;
    guest::validate_output(&bytes)?;
    Ok(Instrumented { bytes })
}
