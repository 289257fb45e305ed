//! The host does not reset the heap for queries, so a query with the same code is the reference.

use proptest::prelude::*;

use super::*;
use crate::wasm::Function;
use crate::wasm::heap::Prologue;

const HEAP: u32 = 70_000;
const SNAPSHOT: u32 = 1_200_000;
const BYTES: u32 = 1_100_000;

/// Returns a guest that restores its heap before every call. Its input ends with an address and a length, which it fills
/// after it has summed the memory. The input is itself stored in the heap.
fn restoring_guest() -> String {
    let words = |words: [u32; 3]| -> String {
        let bytes = words.into_iter().flat_map(u32::to_le_bytes);
        bytes.map(|byte| format!("\\{byte:02x}")).collect()
    };
    let (operands, input) = (words([HEAP, HEAP, BYTES]), HEAP + 500_000);
    format!(
        r#"(module
        (memory (export "memory") 40 40)
        (data (i32.const {HEAP}) "{operands}")
        (data (i32.const {SNAPSHOT}) "{operands}")
        (func (export "abi_version") (result i32) (i32.const 1))
        (func $restore
            (memory.copy (i32.load offset={HEAP} (i32.const 0)) (i32.load offset={HEAP} (i32.const 4))
                (i32.load offset={HEAP} (i32.const 8)))
            (i32.store offset={HEAP} (i32.const 4) (i32.const {SNAPSHOT})))
        (func (export "buffer") (param i32) (result i32) (call $restore) (i32.const {input}))
        (func $run (export "apply") (export "query") (export "migrate") (param $in i32) (param $len i32) (result i64)
            (local $i i32) (local $sum i64) (local $at i32) (local $bytes i32)
            (local.set $at (i32.load (i32.sub (i32.add (local.get $in) (local.get $len)) (i32.const 8))))
            (local.set $bytes (i32.load (i32.sub (i32.add (local.get $in) (local.get $len)) (i32.const 4))))
            (memory.fill (local.get $in) (i32.const 0) (local.get $len))
            (local.set $i (i32.const {HEAP}))
            (loop $words
                (local.set $sum (i64.add (i64.mul (local.get $sum) (i64.const 31)) (i64.load (local.get $i))))
                (br_if $words (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 8))) (i32.const 2400000))))
            (i32.store8 (local.get $at) (local.get $bytes))
            (memory.fill (local.get $at) (local.get $at) (local.get $bytes))
            (i64.store (i32.const 1) (local.get $sum))
            (i64.const 9)))"#
    )
}

/// Returns the outcome and the fuel of each call.
fn run(ready: &mut Ready, function: Function, writes: &[(u32, u32)]) -> Vec<(CallOutcome, u64)> {
    let results = writes.iter().map(|(address, bytes)| {
        let input = [address.to_le_bytes(), bytes.to_le_bytes()].concat();
        let call = if function == Function::Migrate {
            Call::Migrate {
                table: "t",
                from: Shape(1),
                to: Shape(2),
                key: b"k",
                document: &input,
            }
        } else if function == Function::Apply {
            let (command, payload) = ("01234567", &input[..]);
            Call::Apply {
                command,
                version: 1,
                payload,
            }
        } else {
            // The name gives all inputs the same length.
            let (query, payload) = ("0123456789", &input[..]);
            Call::Query { query, payload }
        };
        let outcome = (ready.host).call(&ready.manifest, &ready.code, call, &mut Memory::default());
        (outcome.unwrap(), ready.host.fuel_spent())
    });
    let results = results.collect();
    ready.host.end_entry();
    results
}

#[test]
fn typescript_modules_are_recognized() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../sdk/typescript/examples/ledger/ledger.wasm"
    );
    assert!(Prologue::of(&std::fs::read(path).unwrap()).is_some());
    assert!(Prologue::of(&wat::parse_str(restoring_guest()).unwrap()).is_some());
    assert_eq!(Prologue::of(&wat::parse_str(guest("(i64.const 0)")).unwrap()), None);
}

#[test]
fn reset_is_invisible_to_the_guest() {
    let address = prop_oneof![
        30 => HEAP + 12..SNAPSHOT + BYTES + 5000,
        10 => (HEAP + BYTES - 5000..HEAP + BYTES + 5000).prop_union(SNAPSHOT + BYTES - 5000..SNAPSHOT + BYTES + 5000),
        // These change the operands of the copy, or trap.
        1 => prop::sample::select(vec![HEAP, HEAP + 4, HEAP + 8, SNAPSHOT + 4, SNAPSHOT + 8, u32::MAX]),
    ];
    let bytes = prop_oneof![30 => 0..9000_u32, 1 => 0..700_000_u32];
    let ready = std::cell::RefCell::new(Ready::new(&restoring_guest()));
    proptest!(ProptestConfig::with_cases(16), |(writes in prop::collection::vec((address, bytes), 30))| {
        let ready = &mut *ready.borrow_mut();
        let expected = run(ready, Function::Query, &writes);
        prop_assert_eq!(&run(ready, Function::Migrate, &writes), &expected);
        prop_assert_eq!(&run(ready, Function::Apply, &writes), &expected);
    });
}
