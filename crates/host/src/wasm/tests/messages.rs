//! A guest's log lines and panic messages.

use machine::{CallOutcome, Trap};

use super::{apply, guest, guest_with};
use crate::guest_log::{Diagnostics, TrapDetails};
use crate::testing::Memory;
use crate::wasm::engine::with_guest_stack;
use crate::wasm::{Instance, Module};

/// Module fields that declare 12 bytes of log lines at 60100, and a 39-byte panic message at 60200.
const MESSAGES: &str = r#"(global (export "app_1_messages") i32 (i32.const 60000))
    (data (i32.const 60000) "\c4\ea\00\00\0c\00\00\00\28\eb\00\00\27\00\00\00")
    (data (i32.const 60100) "one\0atwo\1b[1m\0a") (data (i32.const 60200) "panicked at src/lib.rs:7:9:\0aout of fees")
    (func $charge unreachable)"#;

fn run(text: &str) -> (CallOutcome, Diagnostics) {
    let module = Module::prepare(&wat::parse_str(text).expect("valid WAT")).expect("accepted");
    with_guest_stack(|| {
        let mut instance = Instance::fresh(&module, crate::wasm::Function::Apply).expect("instantiates");
        let outcome = instance.call(&apply(b""), &mut Memory::default()).expect("called");
        let diagnostics = instance.diagnostics(&outcome, &module);
        (outcome, diagnostics)
    })
}

#[test]
fn panic_reports_message_and_backtrace() {
    let (outcome, diagnostics) = run(&guest_with("(call $charge) (i64.const 0)", MESSAGES));
    let why = "panicked at src/lib.rs:7:9: out of fees";
    assert_eq!(outcome, CallOutcome::Trapped(Trap::Panic(why.into())));
    let Some(TrapDetails { reason, functions }) = diagnostics.trap else {
        panic!("no trap details were reported");
    };
    assert_eq!((reason.as_str(), functions[0].as_str()), (why, "charge"));
    assert_eq!(diagnostics.lines, "one\ntwo\u{1b}[1m\n");
}

#[test]
fn successful_call_reports_only_log_lines() {
    let (outcome, diagnostics) = run(&guest_with("(call $done (i32.const 0))", MESSAGES));
    assert!(matches!(outcome, CallOutcome::Done(_)));
    assert_eq!((diagnostics.trap, diagnostics.lines.lines().count()), (None, 2));
}

#[test]
fn trap_without_message_reports_engine_reason() {
    let (outcome, diagnostics) = run(&guest("(drop (i32.div_u (i32.const 1) (local.get $i))) unreachable"));
    assert_eq!(outcome, CallOutcome::Trapped(Trap::Guest));
    assert!(
        diagnostics
            .trap
            .is_some_and(|trap| trap.reason.contains("integer divide by zero"))
    );
    // An out-of-bounds address yields no messages.
    let outside = r#"(global (export "app_1_messages") i32 (i32.const -4))"#;
    let (outcome, diagnostics) = run(&guest_with("unreachable", outside));
    assert_eq!(
        (outcome, diagnostics.lines.as_str()),
        (CallOutcome::Trapped(Trap::Guest), "")
    );
}

#[test]
fn position_is_logged_but_not_replicated() {
    for (body, is_reported) in [("unreachable", true), ("", false)] {
        let fields = format!(r#"{MESSAGES} (func (export "seachange_trap_position") {body})"#);
        let (outcome, diagnostics) = run(&guest_with("(loop (br 0)) unreachable", &fields));
        assert_eq!(outcome, CallOutcome::Trapped(Trap::Fuel));
        assert_eq!(diagnostics.trap.unwrap().reason.contains("src/lib.rs:7"), is_reported);
    }
}
