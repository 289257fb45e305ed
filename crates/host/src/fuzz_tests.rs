//! Fuzz tests with corrupted modules. Each module must be either rejected or instrumented, compiled and self-tested,
//! without a panic and with memory use proportional to its size.

use std::path::Path;

use proptest::prelude::*;

use crate::allocations::peak_bytes;
use crate::mutations::{cases, hostile, mutated};
use crate::wasm::{Module, instrument};

/// Returns the checked-in modules of the example applications.
fn example_modules() -> Vec<Vec<u8>> {
    static KEPT: std::sync::OnceLock<Vec<Vec<u8>>> = std::sync::OnceLock::new();
    let read = || {
        let apps = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../apps");
        let names = [
            "bench-1/bench",
            "counter-wat/counter",
            "flights-1/flights",
            "ledger-2/ledger",
        ];
        let read = |name: &&str| std::fs::read(apps.join(format!("{name}.wasm"))).expect("the module is checked in");
        names.iter().map(read).collect()
    };
    KEPT.get_or_init(read).clone()
}

/// Returns the smallest module, in which a single byte has the most effect.
fn small() -> Vec<u8> {
    example_modules()
        .into_iter()
        .min_by_key(Vec::len)
        .expect("there are some")
}

/// Returns the memory limit for instrumenting a module of `bytes` bytes. The meter parses the module into lists, and
/// writes several output bytes per input byte.
fn memory_limit(bytes: usize) -> usize {
    (256 << 10) + 200 * bytes
}

/// A regression test for a fuzzing failure: the validator preallocates space for the declared number of imports.
#[test]
fn oversized_section_count_is_rejected_before_allocation() {
    let mut bytes = b"\0asm\x01\0\0\0".to_vec();
    // An import section of three bytes that declares 999,999 imports.
    bytes.extend_from_slice(&[2, 3, 0xbf, 0x84, 0x3d]);
    let (reply, peak) = peak_bytes(|| instrument(&bytes));
    assert!(peak < 64 << 10, "{peak}");
    let error = reply.expect_err("refused").to_string();
    assert!(error.contains("999999"), "{error}");
}

fn metered(bytes: &[u8]) -> Result<Option<Vec<u8>>, TestCaseError> {
    let (reply, peak) = peak_bytes(|| instrument(bytes));
    prop_assert!(peak <= memory_limit(bytes.len()), "{peak} for {}", bytes.len());
    if let Err(error) = &reply {
        let defect = matches!(error, crate::ModuleError::Defect { .. });
        prop_assert!(!defect, "a guest caused a defect: {error}");
    }
    Ok(reply.ok())
}

proptest! {
    #![proptest_config(cases(150))]

    #[test]
    fn corrupted_modules_do_not_panic(bytes in hostile(example_modules())) {
        metered(&bytes)?;
    }

    #[test]
    fn corrupted_small_module_does_not_panic(bytes in hostile(vec![small()])) {
        metered(&bytes)?;
    }

    #[test]
    fn instrumented_modules_prepare_without_panic(bytes in mutated(vec![small()])) {
        if metered(&bytes)?.is_some() {
            // Preparation may still fail, if the module traps at startup or returns a pointer outside its memory.
            let _ = Module::prepare(&bytes);
        }
    }
}
