//! Running applications in a process with a limited address space.

use std::process::Command;

use machine::{CallOutcome, Trap};

use super::{done, run};
use crate::testing::Memory;
use crate::wasm::engine::{Engine, Reservation};

/// The environment variable that is set in the child process with the limit.
const INSIDE: &str = "SEACHANGE_TEST_INSIDE";
const NAME: &str = "wasm::tests::space::applications_run_where_little_address_space_is_allowed";

#[test]
fn applications_run_where_little_address_space_is_allowed() {
    if std::env::var_os(INSIDE).is_some() {
        return inside();
    }
    let this = std::env::current_exe().expect("this program");
    // 20 GB.
    let shell = "ulimit -v 20000000 && exec \"$0\" \"$@\"";
    let mut limited = Command::new("sh");
    limited
        .args(["-c", shell])
        .arg(this)
        .args([NAME, "--exact"])
        .env(INSIDE, "1");
    let output = limited.output().expect("a shell");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{output:?}");
}

fn inside() {
    assert!(
        Engine::new(1 << 20, Reservation::Ahead).is_err(),
        "the address space limit is in effect"
    );
    let grown = run(
        "(drop (memory.grow (i32.const 1000))) (i64.store (i32.const 65000000) (i64.const 1)) (call $done (i32.const 0))",
        b"",
        &mut Memory::default(),
    );
    assert_eq!(grown, done(b""));
    for outside in [
        "(drop (i32.load (i32.const 0x7fffffff))) unreachable",
        "(drop (i32.load offset=131070 (local.get $i))) unreachable",
    ] {
        assert_eq!(
            run(outside, b"", &mut Memory::default()),
            CallOutcome::Trapped(Trap::Guest),
            "{outside}"
        );
    }
}
