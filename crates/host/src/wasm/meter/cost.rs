//! The fuel cost of each instruction, and the depth cost of each value.
//!
//! One unit of fuel corresponds to about a nanosecond or less. These values are part of the meter version, so changing
//! any of them requires a new version.

use wasmparser::Operator;

/// Fuel for entering a function, excluding the cost of its locals.
pub(super) const ENTRY: u64 = 2;
/// The number of declared locals that cost one unit of fuel at entry, because the engine must zero them. The cost is
/// rounded down.
pub(super) const LOCALS_PER_UNIT: u64 = 4;

/// Fuel for an instruction that compiles to one or a few machine instructions on the baseline target.
const PLAIN: u64 = 1;
/// Fuel for a `br_table`, a direct call, or an instruction that compiles to a call into the engine's runtime.
const SLOW: u64 = 4;
/// Fuel for a division, a remainder, a square root or an indirect call.
const SLOWER: u64 = 8;
/// Fuel for a bulk instruction or `memory.grow`, excluding the cost of its operand.
const BULK: u64 = 16;

/// Depth units of every frame, for the return address, frame pointer, saved registers and the meter's locals.
pub const FRAME_BASE_UNITS: u64 = 256;
/// Depth units per value in a frame. The values counted are the parameters and locals, one per reachable instruction
/// (which produces at most one value that needs a slot), and the parameters and results of each call and block. An
/// engine may use several bytes per unit, because a float has a 16-byte slot and results are passed in memory.
pub const FRAME_VALUE_UNITS: u64 = 8;

/// Returns the depth cost of a frame with `values` values. The cost saturates at `i32::MAX`, which is safe because such
/// a frame can never be entered.
pub(super) fn frame(values: u64) -> i32 {
    let units = values
        .saturating_mul(FRAME_VALUE_UNITS)
        .saturating_add(FRAME_BASE_UNITS);
    i32::try_from(units).unwrap_or(i32::MAX)
}

/// Returns the fuel charged on entry to a function with `locals` declared locals.
pub(super) fn entry(locals: u32) -> u64 {
    ENTRY + u64::from(locals) / LOCALS_PER_UNIT
}

/// The fuel cost per unit of an instruction's length operand, which is the `u32` on top of the stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rate {
    /// One unit per eight bytes, rounded down.
    Bytes,
    /// 8,192 units per 64 KiB page, which is the same rate as for bytes.
    Pages,
    /// Eight units per table element.
    Elements,
}

impl Rate {
    /// Returns the shift that converts the operand to fuel: left if positive, and right if negative.
    pub(super) fn shift_left(self) -> i64 {
        match self {
            Rate::Bytes => -3,
            Rate::Pages => 13,
            Rate::Elements => 3,
        }
    }
}

/// Returns the rate at which the instruction is charged for its operand, if it has one.
pub(super) fn rate(operator: &Operator) -> Option<Rate> {
    match operator {
        Operator::MemoryFill { .. } | Operator::MemoryCopy { .. } | Operator::MemoryInit { .. } => Some(Rate::Bytes),
        Operator::MemoryGrow { .. } => Some(Rate::Pages),
        Operator::TableInit { .. } | Operator::TableCopy { .. } => Some(Rate::Elements),
        _ => None,
    }
}

/// Returns the instruction's fixed fuel cost, or `None` for an unknown instruction, which validation should have
/// rejected.
///
/// Structural markers are free, because they do no work and a loop cannot repeat without a branch.
pub(super) fn fixed(operator: &Operator) -> Option<u64> {
    use Operator::*;
    if !is_known(operator) {
        return None;
    }
    Some(match operator {
        Block { .. } | Loop { .. } | Else | End => 0,
        BrTable { .. } | Call { .. } => SLOW,
        // Without SSE4.1, which the baseline target does not assume, these compile to calls or long sequences.
        F32Ceil | F32Floor | F32Trunc | F32Nearest | F64Ceil | F64Floor | F64Trunc | F64Nearest => SLOW,
        I32Popcnt | I64Popcnt => SLOW,
        I32DivS | I32DivU | I32RemS | I32RemU | I64DivS | I64DivU | I64RemS | I64RemU => SLOWER,
        F32Div | F64Div | F32Sqrt | F64Sqrt | CallIndirect { .. } => SLOWER,
        MemoryGrow { .. } | MemoryFill { .. } | MemoryCopy { .. } | MemoryInit { .. } => BULK,
        TableInit { .. } | TableCopy { .. } | DataDrop { .. } | ElemDrop { .. } => BULK,
        _ => PLAIN,
    })
}

/// Generates `is_known` from wasmparser's list of instructions, so that only the listed proposals are accepted, even
/// after wasmparser is updated.
macro_rules! define_is_known {
    ($( @$proposal:ident $op:ident $({ $($arg:ident: $argty:ty),* })? => $visit:ident ($($ann:tt)*))*) => {
        fn is_known(operator: &Operator) -> bool {
            match operator {
                $( Operator::$op { .. } => define_is_known!(is $proposal), )*
                _ => false,
            }
        }
    };
    (is mvp) => { true };
    (is sign_extension) => { true };
    (is saturating_float_to_int) => { true };
    (is bulk_memory) => { true };
    (is $other:ident) => { false };
}
wasmparser::for_each_operator!(define_is_known);
