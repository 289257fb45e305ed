//! The host functions of the `app_1` ABI, and their fuel costs.
//!
//! This table is part of meter version 1, so changing any number requires a new meter version. The meter writes the
//! base costs, and the per-byte costs of lengths that are known before the call, into the guest's code. The host
//! deducts costs that are known only after the call ([`Charge`]). One unit corresponds to about a nanosecond. A read
//! that misses every cache takes longer than its base cost suggests, so [`machine::limits::FUEL_MAX`] limits a command
//! to about 100,000 reads.
//!
//! | function | base | per byte | after the call |
//! |---|---|---|---|
//! | `get` | 2,000 | 1 for table and key | 1 per byte of the document, even if it did not fit |
//! | `put` | 1,000 | 2 for table, key and document | |
//! | `delete` | 1,000 | 2 for table and key | |
//! | `scan` | 4,000 | 1 for table and start | 1 per byte of the end key, 500 per row read and 1 per byte of the row, even if it did not fit |
//! | `emit` | 500 | 2 for stream and value | 2 per byte of the key |
//! | `time`, `index`, `random` | 20 | | |

use wasmparser::ValType::{self, I32, I64};

use super::meter::{AllowedImport, RequiredExport};

/// The import namespace of ABI version 1.
pub(super) const NAMESPACE: &str = "app_1";

/// The value that `abi_version` must return for ABI version 1.
pub(super) const ABI_VERSION: i32 = 1;

/// Fuel per row that a scan reads, in addition to the cost of its bytes.
const SCANNED_ROW: u64 = 500;
/// Fuel per byte that a guest reads.
const READ_BYTE: u64 = 1;
/// Fuel per byte that a guest writes.
const WRITTEN_BYTE: u64 = 2;

/// All host functions of the ABI.
pub(super) const IMPORTS: &[AllowedImport] = &[
    import("get", &[I32; 6], &[I64], 2_000, READ_BYTE, &[1, 3]),
    import("put", &[I32; 6], &[], 1_000, WRITTEN_BYTE, &[1, 3, 5]),
    import("delete", &[I32; 4], &[], 1_000, WRITTEN_BYTE, &[1, 3]),
    // The lengths of `end` and of an event's key may be -1 for "none", so the meter cannot charge for them.
    import("scan", &[I32; 10], &[I64], 4_000, READ_BYTE, &[1, 3]),
    import("emit", &[I32; 6], &[], 500, WRITTEN_BYTE, &[1, 5]),
    import("time", &[], &[I64], 20, 0, &[]),
    import("index", &[], &[I64], 20, 0, &[]),
    import("random", &[], &[I64], 20, 0, &[]),
];

/// The functions that a guest must export in addition to its memory.
pub(super) const EXPORTS: &[RequiredExport] = &[
    export("abi_version", &[], &[I32]),
    export("buffer", &[I32], &[I32]),
    export("apply", &[I32, I32], &[I64]),
    export("query", &[I32, I32], &[I64]),
    export("migrate", &[I32, I32], &[I64]),
];

/// Fuel that a host call costs in addition to what the meter charged before the call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Charge(pub(super) u64);

impl Charge {
    /// No additional charge.
    pub(super) const NONE: Charge = Charge(0);

    /// Returns the charge for reading `bytes` bytes.
    pub(super) fn read(bytes: usize) -> Charge {
        Charge(READ_BYTE.saturating_mul(bytes as u64))
    }

    /// Returns the charge for writing `bytes` bytes.
    pub(super) fn written(bytes: usize) -> Charge {
        Charge(WRITTEN_BYTE.saturating_mul(bytes as u64))
    }

    /// Returns the charge for scanning `rows` rows with a total size of `bytes`.
    pub(super) fn scanned(rows: usize, bytes: usize) -> Charge {
        let rows = SCANNED_ROW.saturating_mul(rows as u64);
        Charge(rows.saturating_add(Charge::read(bytes).0))
    }

    /// Returns the sum of two charges.
    pub(super) fn and(self, other: Charge) -> Charge {
        Charge(self.0.saturating_add(other.0))
    }
}

const fn import(
    name: &'static str,
    params: &'static [ValType],
    results: &'static [ValType],
    base_cost: u64,
    byte_cost: u64,
    byte_params: &'static [usize],
) -> AllowedImport {
    AllowedImport {
        module: NAMESPACE,
        name,
        params,
        results,
        base_cost,
        byte_cost,
        byte_params,
    }
}

const fn export(name: &'static str, params: &'static [ValType], results: &'static [ValType]) -> RequiredExport {
    RequiredExport { name, params, results }
}
