//! Traps and other aborted calls.

use machine::apply::failure::{HostArgument, InvalidHostCall};
use machine::{CallError, CallOutcome, Cause, Failure, FailureCode, Misuse, Stop, Trap, limits};

use super::{OUTPUT_ADDRESS, Ready, apply, done, guest, guest_with, run};
use crate::testing::Memory;
use crate::wasm::engine::{Engine, Reservation, with_guest_stack};
use crate::wasm::{Instance, Module, instrument};

fn trap(body: &str) -> Trap {
    match run(body, b"", &mut Memory::default()) {
        CallOutcome::Trapped(trap) => trap,
        other => panic!("{body}: {other:?}"),
    }
}

/// Returns the code and message of the misuse that `body` causes.
fn misuse(body: &str) -> (FailureCode, String) {
    match trap(body) {
        Trap::Misuse(Misuse::Failed(failure)) => (failure.code(), failure.to_string()),
        other => panic!("{body}: {other:?}"),
    }
}

/// Returns the invalid host call that caused `outcome`.
fn invalid_call(outcome: &CallOutcome) -> InvalidHostCall {
    if let CallOutcome::Trapped(Trap::Misuse(Misuse::Failed(Failure::Structured(cause)))) = outcome
        && let Cause::InvalidHostCall { done } = **cause
    {
        assert_eq!(cause.code(), FailureCode::Misuse);
        return done;
    }
    panic!("not an invalid host call: {outcome:?}")
}

#[test]
fn guest_faults_trap() {
    for body in [
        "unreachable",
        "(drop (i32.div_u (i32.const 1) (local.get $i))) unreachable",
        "(drop (i32.div_s (i32.const 0x80000000) (i32.sub (local.get $i) (i32.const 1)))) unreachable",
        "(drop (i32.load (i32.const 0x7fffffff))) unreachable",
        "(drop (i32.trunc_f64_u (f64.const nan))) unreachable",
    ] {
        assert_eq!(trap(body), Trap::Guest, "{body}");
    }
    let indirect = guest_with("(call_indirect (i32.const 0)) unreachable", "(table 1 funcref)");
    let outcome = Ready::new(&indirect).apply(b"", &mut Memory::default());
    assert_eq!(outcome, CallOutcome::Trapped(Trap::Guest));
}

#[test]
fn invalid_output_traps() {
    for body in [
        "(i64.const 0)",
        "(i64.const -1)",
        "(i32.store8 (i32.const 40000) (i32.const 2)) (call $done (i32.const 0))",
        "(i64.const 0x0002000000000001)",
    ] {
        assert_eq!(trap(body), Trap::Guest, "{body}");
    }
}

#[test]
fn fuel_runs_out() {
    assert_eq!(trap("(loop (br 0)) unreachable"), Trap::Fuel);
}

#[test]
fn fuel_overrun_after_last_check_traps() {
    // The guest spends about 10,000 units per round, then one unit per byte of a document, and then 800 in a block
    // without a fuel check. If the document is one byte too long, the call returns with negative fuel.
    let body = |rounds: u64| {
        format!(
            "(local.set $i (i32.const {rounds}))
            (loop (memory.fill (i32.const 50000) (i32.const 1) (i32.const 80000))
                (br_if 0 (local.tee $i (i32.sub (local.get $i) (i32.const 1)))))
            (drop (call $get (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 0)))
            (if (local.get $len) (then {})) (i64.const 0x0000_9c40_0000_0001)",
            "(drop (i32.const 0)) ".repeat(400)
        )
    };
    let spent = |rounds: u64, document: u64| {
        let mut memory = Memory::default();
        memory.rows.insert(b"t".to_vec(), vec![0; document as usize].into());
        let mut ready = Ready::new(&guest(&body(rounds)));
        let outcome = ready.apply(b"", &mut memory);
        (outcome, ready.host.fuel_spent())
    };
    let (one, two) = (spent(1, 0).1, spent(2, 0).1);
    let rounds = 1 + (limits::FUEL_MAX - one) / (two - one);
    let left = limits::FUEL_MAX - (one + (rounds - 1) * (two - one));
    assert_eq!(spent(rounds, left), (done(b""), limits::FUEL_MAX), "to the last unit");
    assert_eq!(
        spent(rounds, left + 1),
        (CallOutcome::Trapped(Trap::Fuel), limits::FUEL_MAX)
    );
}

#[test]
fn trap_costs_whole_budget() {
    let mut ready = Ready::new(&guest("unreachable"));
    ready.apply(b"", &mut Memory::default());
    assert_eq!(ready.host.fuel_spent(), limits::FUEL_MAX);
}

const RECURSION: &str = "(func $deep (param i32) (call $deep (local.get 0)))";

/// Returns a recursive function with a large frame, which calls the host at every level.
fn greedy_recursion() -> String {
    let loads: String = (0..300).map(|i| format!("(i32.load (i32.const {}))", 4 * i)).collect();
    format!(
        "(func $deep (param i32) (local i64) (drop (call $index)) {loads} (call $deep (local.get 0)) {} drop)",
        "i32.add ".repeat(299)
    )
}

fn recursion_is_cut_off() {
    for recursion in [RECURSION.to_owned(), greedy_recursion()] {
        let mut ready = Ready::new(&guest_with("(call $deep (i32.const 1)) (i64.const 0)", &recursion));
        let outcome = ready.apply(b"", &mut Memory::default());
        assert_eq!(outcome, CallOutcome::Trapped(Trap::Depth));
    }
}

/// Runs a test on a thread with a stack of `bytes` bytes.
#[allow(clippy::disallowed_methods)] // The environment cannot spawn threads with a custom stack size.
fn on_stack(bytes: usize, test: fn()) {
    let thread = std::thread::Builder::new().stack_size(bytes).spawn(test);
    thread.expect("a thread").join().expect("no panic");
}

#[test]
fn endless_recursion_traps_on_small_stack() {
    on_stack(256 << 10, recursion_is_cut_off);
}

#[test]
fn module_compiles_on_a_small_stack() {
    on_stack(256 << 10, || {
        // The process id keeps the module out of the code cache, which would skip the compiler.
        let body = format!("(drop (i64.const {})) (call $done (i32.const 0))", std::process::id());
        let outcome = Ready::new(&guest_with(&body, "")).apply(b"", &mut Memory::default());
        assert!(matches!(outcome, CallOutcome::Done(_)), "{outcome:?}");
    });
}

#[test]
fn endless_recursion_traps_on_worker_stack() {
    on_stack(144 << 20, recursion_is_cut_off);
}

/// Returns the maximum recursion depth of a function that is padded with `instructions` instruction pairs.
fn deepest(instructions: usize) -> u64 {
    let padded = format!(
        "(func $down (param i32) {} (if (local.get 0) (then (call $down (i32.sub (local.get 0) (i32.const 1))))))",
        "(drop (i32.const 0)) ".repeat(instructions)
    );
    let passes = |depth: u64| {
        let text = guest_with(
            &format!("(call $down (i32.const {depth})) (call $done (i32.const 0))"),
            &padded,
        );
        match Ready::new(&text).apply(b"", &mut Memory::default()) {
            CallOutcome::Trapped(Trap::Depth) => false,
            CallOutcome::Done(_) => true,
            other => panic!("{depth}: {other:?}"),
        }
    };
    let (mut passing, mut failing) = (0, limits::DEPTH_MAX);
    while failing - passing > 1 {
        let middle = passing + (failing - passing) / 2;
        *if passes(middle) { &mut passing } else { &mut failing } = middle;
    }
    passing
}

#[test]
fn depth_limit_scales_with_frame_size() {
    // Each instruction adds a fixed number of depth units to a frame. Comparing two frame sizes reveals that number.
    let (small, large) = (deepest(1000), deepest(2000));
    let (unit_small, unit_large) = (limits::DEPTH_MAX / small, limits::DEPTH_MAX / large);
    assert!(small > 100 && large < small, "{small} {large}");
    let instruction = (unit_large - unit_small) / 2000;
    assert!((8..=16).contains(&instruction), "{instruction} units per instruction");
    assert!(unit_small >= 8 * 2000, "{unit_small}");
}

#[test]
fn native_stack_overflow_is_engine_error() {
    // This engine has less stack than the meter's depth limit requires, which is never the case on a node.
    let engine = Engine::new(256 << 10, Reservation::Ahead).expect("an engine");
    let text = guest_with("(call $deep (i32.const 1)) (i64.const 0)", RECURSION);
    let bytes = wat::parse_str(text).expect("valid WAT");
    let metered = instrument(&bytes).expect("accepted");
    let module = Module::compile(&engine, &metered).expect("compiles");
    let called = with_guest_stack(|| {
        let mut instance = Instance::fresh(&module, crate::wasm::Function::Apply).expect("instantiates");
        instance.call(&apply(b""), &mut Memory::default())
    });
    assert!(
        matches!(&called, Err(CallError::Engine(text)) if text.contains("call stack exhausted")),
        "{called:?}"
    );
}

#[test]
fn rejected_host_call_aborts_guest() {
    let unknown = "(call $put (i32.const 8) (i32.const 4) (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1)) \
                   (call $done (i32.const 0))";
    assert_eq!(misuse(unknown), (FailureCode::Misuse, "no nope".into()));
}

#[test]
fn disk_failure_is_not_a_guest_fault() {
    let broken = "(call $delete (i32.const 2) (i32.const 6) (i32.const 0) (i32.const 1)) (call $done (i32.const 0))";
    assert_eq!(trap(broken), Trap::Stop(Stop::Halt("the disk is gone".into())));
}

#[test]
fn out_of_bounds_input_pointer_is_misuse() {
    let done = "(call $done (i32.const 0))";
    for (call, what) in [
        (
            "(call $delete (i32.const -1) (i32.const 1) (i32.const 0) (i32.const 1))",
            HostArgument::Table,
        ),
        (
            "(call $delete (i32.const 0) (i32.const 1) (i32.const 131072) (i32.const 1))",
            HostArgument::Key,
        ),
        (
            "(call $delete (i32.const 0) (i32.const 1) (i32.const 131072) (i32.const 0x1000000))",
            HostArgument::Key,
        ),
        (
            "(call $emit (i32.const 1) (i32.const 1) (i32.const 0) (i32.const -2) (i32.const 0) (i32.const 0))",
            HostArgument::EventKey,
        ),
        (
            "(call $put (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 131071) (i32.const 2))",
            HostArgument::Document,
        ),
    ] {
        let invalid = invalid_call(&run(&format!("{call} {done}"), b"", &mut Memory::default()));
        assert!(
            matches!(invalid, InvalidHostCall::OutOfBounds { argument, memory: 131_072, .. } if argument == what),
            "{call}: {invalid:?}"
        );
    }
    let at_the_edge = "(call $delete (i32.const 0) (i32.const 1) (i32.const 131072) (i32.const 0))";
    assert_eq!(
        run(&format!("{at_the_edge} {done}"), b"", &mut Memory::default()),
        super::done(b"")
    );
}

#[test]
fn out_of_bounds_output_pointer_is_misuse() {
    let mut memory = super::three_rows();
    for (call, what) in [
        (
            "(call $get (i32.const 0) (i32.const 1) (i32.const 1029) (i32.const 1) (i32.const 131071) (i32.const 2))",
            HostArgument::DocumentBuffer,
        ),
        (
            "(call $scan (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const -1) (i32.const 9) \
             (i32.const 0) (i32.const 131050) (i32.const -1))",
            HostArgument::RowsBuffer,
        ),
    ] {
        let outcome = run(&format!("(drop {call}) (call $done (i32.const 0))"), b"a", &mut memory);
        let invalid = invalid_call(&outcome);
        assert!(
            matches!(invalid, InvalidHostCall::OutOfBounds { argument, .. } if argument == what),
            "{call}: {invalid:?}"
        );
    }
}

#[test]
fn non_utf8_name_is_misuse() {
    let body = "(call $delete (i32.const 12) (i32.const 1) (i32.const 0) (i32.const 1)) (call $done (i32.const 0))";
    let invalid = invalid_call(&run(body, b"", &mut Memory::default()));
    let argument = HostArgument::Table;
    assert_eq!(invalid, InvalidHostCall::NotUtf8 { argument });
}

#[test]
fn oversized_reply_is_rejected() {
    let body = |bytes: usize| format!("(drop (memory.grow (i32.const 30))) (call $done (i32.const {bytes}))");
    let largest = run(&body(limits::COMMAND_BYTES_MAX), b"", &mut Memory::default());
    assert!(matches!(largest, CallOutcome::Done(bytes) if bytes.len() == limits::COMMAND_BYTES_MAX));
    let (code, _) = misuse(&body(limits::COMMAND_BYTES_MAX + 1));
    assert_eq!(code, FailureCode::TooLarge);
}

#[test]
fn memory_growth_stops_at_limit() {
    let grow = |pages: u32| {
        format!("(i32.store (i32.const 40001) (memory.grow (i32.const {pages}))) (call $done (i32.const 4))")
    };
    let all = limits::MEMORY_PAGES_MAX - 2;
    assert_eq!(run(&grow(all), b"", &mut Memory::default()), done(2i32.to_le_bytes()));
    assert_eq!(
        run(&grow(all + 1), b"", &mut Memory::default()),
        done((-1i32).to_le_bytes())
    );
    // At 8,192 units per page, this growth is within the fuel budget but far beyond the memory limit.
    assert_eq!(
        run(&grow(20_000), b"", &mut Memory::default()),
        done((-1i32).to_le_bytes())
    );
}

#[test]
fn undersized_input_buffer_traps() {
    let mut ready = Ready::new(&guest("(call $done (i32.const 0))"));
    // Test guests return the same buffer for any requested size. It starts 130,048 bytes before the end of memory.
    let fits = vec![0; 131_072 - 1_024 - 5];
    assert_eq!(ready.apply(&fits, &mut Memory::default()), done(b""));
    let too_long = vec![0; fits.len() + 1];
    assert_eq!(
        ready.apply(&too_long, &mut Memory::default()),
        CallOutcome::Trapped(Trap::Guest)
    );
}

#[test]
fn output_address_matches_guest_template() {
    assert!(guest("").contains(&(OUTPUT_ADDRESS.parse::<u64>().expect("a number") << 32).to_string()));
}
