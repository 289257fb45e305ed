//! The requirements for a guest: its limits, allowed imports and required exports.

use wasmparser::ValType;

/// The limits for a guest module. All are checked before instrumentation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// The maximum size of the uploaded module in bytes, including debug information.
    pub module_bytes_max: usize,
    /// The maximum size of a function body in bytes. Instrumentation enlarges a body at most about sixteen times (for a
    /// chain of `memory.grow`), and less than two times for typical compiler output. Engines reject bodies over 7.6 MB.
    pub function_bytes_max: usize,
    /// The maximum number of imported functions. Each gets a wrapper.
    pub imports_max: u32,
    /// The maximum number of exports.
    pub exports_max: u32,
    /// The maximum number of defined functions, excluding imports.
    pub functions_max: u32,
    /// The maximum number of locals per function, including parameters. Engines allow 50,000, of which the meter uses
    /// three.
    pub locals_max: u32,
    /// The maximum number of parameters, and separately of results, of a function or block type.
    pub arity_max: usize,
    /// The maximum number of globals defined in the module.
    pub globals_max: u32,
    /// The maximum memory size in 64 KiB pages. It is also written into the module as the memory's maximum.
    pub memory_pages_max: u32,
    /// The maximum number of table elements. It is also written into the module as the table's maximum.
    pub table_elements_max: u32,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            module_bytes_max: 8 << 20,
            function_bytes_max: 384 << 10,
            imports_max: 1_000,
            exports_max: 10_000,
            functions_max: 50_000,
            locals_max: 10_000,
            arity_max: 128,
            globals_max: 1_000,
            memory_pages_max: 1_024,
            table_elements_max: 65_536,
        }
    }
}

/// A host function that a guest may import, with the cost of calling it.
///
/// A call costs `base_cost`, plus `byte_cost` for each byte counted by the parameters in `byte_params`, which are read
/// as unsigned 32-bit lengths. The cost is charged before the host function runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AllowedImport {
    /// The import's namespace, e.g. `app_1`.
    pub module: &'static str,
    /// The function's name in that namespace.
    pub name: &'static str,
    /// The parameter types.
    pub params: &'static [ValType],
    /// The result types.
    pub results: &'static [ValType],
    /// Fuel per call, at most [`AllowedImport::BASE_COST_MAX`].
    pub base_cost: u64,
    /// Fuel per byte, at most [`AllowedImport::BYTE_COST_MAX`].
    pub byte_cost: u64,
    /// Indexes of the `i32` parameters that are lengths in bytes, at most [`AllowedImport::BYTE_PARAMS_MAX`] of them.
    pub byte_params: &'static [usize],
}

impl AllowedImport {
    /// The maximum base cost. Together with the other two limits, it ensures that one call's charge cannot overflow an
    /// `i64`.
    pub const BASE_COST_MAX: u64 = 1 << 40;
    /// The maximum cost per byte.
    pub const BYTE_COST_MAX: u64 = 1 << 20;
    /// The maximum number of length parameters.
    pub const BYTE_PARAMS_MAX: usize = 16;

    /// Asserts that this entry of the host's import table is within the limits. A guest cannot influence these values.
    pub(super) fn assert_sound(&self) {
        let Self { module, name, .. } = self;
        assert!(
            self.base_cost <= Self::BASE_COST_MAX,
            "base cost of import {module}.{name}"
        );
        assert!(
            self.byte_cost <= Self::BYTE_COST_MAX,
            "byte cost of import {module}.{name}"
        );
        assert!(
            self.byte_params.len() <= Self::BYTE_PARAMS_MAX,
            "length parameters of import {module}.{name}"
        );
        for &index in self.byte_params {
            assert_eq!(
                self.params.get(index),
                Some(&ValType::I32),
                "length parameter {index} of import {module}.{name}"
            );
        }
    }
}

/// A function that a guest must export, in addition to its memory, which must be named `memory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredExport {
    /// The export name.
    pub name: &'static str,
    /// The parameter types.
    pub params: &'static [ValType],
    /// The result types.
    pub results: &'static [ValType],
}
