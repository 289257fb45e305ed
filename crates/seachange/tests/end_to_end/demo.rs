//! Runs the demo: three processes, a switch and a SIGKILL under load, with every transfer verified from the outside.

use std::process::Command;

use serde_json::{Value, json};

use crate::binary::{program, run};

#[test]
fn demo_loses_and_duplicates_nothing() {
    let result = run(Command::new(program()).args(["demo", "--seconds", "6", "--json"]));
    let report: Value = serde_json::from_str(result.out.trim()).unwrap_or_else(|error| panic!("{error}: {result:?}"));
    for key in ["lost", "doubled", "failed", "invented", "wrong_fee", "wrong_balances"] {
        assert_eq!(report[key], 0, "{key}: {report}");
    }
    assert_eq!(report["digests_equal"], json!(true), "{report}");
    assert_eq!(
        report["balance_sum"]["before"], report["balance_sum"]["after"],
        "{report}"
    );
    assert!(report["acknowledged"].as_u64() > Some(1000), "{report}");
    assert_eq!(report["switch"]["failed"], 0, "{report}");
    assert_eq!(report["revert"]["failed"], 0, "{report}");
    assert!(
        report["revert"]["index"].as_u64() > report["switch"]["index"].as_u64(),
        "{report}"
    );
    // On a machine that is busy with other tests, an election can cause a retry at any time. That is the only permitted
    // reason for the demo to fail.
    assert_eq!(result.code == 0, report["ok"] == json!(true), "{result:?}");
    assert!(
        report["ok"] == json!(true) || report["switch"]["retried"] != 0 || report["revert"]["retried"] != 0,
        "{report}"
    );
}

#[test]
fn table_move_survives_leader_kills() {
    let arguments = [
        "demo",
        "--scene",
        "tables",
        "--seconds",
        "5",
        "--resources",
        "5000",
        "--json",
    ];
    let result = run(Command::new(program()).args(arguments));
    let report: Value = serde_json::from_str(result.out.trim()).unwrap_or_else(|error| panic!("{error}: {result:?}"));
    for key in ["lost", "doubled", "invented", "failed"] {
        assert_eq!(report[key], 0, "{key}: {report}");
    }
    assert_eq!(report["digests_equal"], json!(true), "{report}");
    assert_eq!(report["moved"][1]["rows"], 10_000, "{report}");
    assert!(report["acknowledged"].as_u64() > Some(1000), "{report}");
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn side_by_side_migration_loses_nothing() {
    let arguments = "demo --scene side-by-side --seconds 5 --resources 1000 --clients 4 --json";
    let result = run(Command::new(program()).args(arguments.split(' ')));
    let report: Value = serde_json::from_str(result.out.trim()).unwrap_or_else(|error| panic!("{error}: {result:?}"));
    for writes in [&report, &report["files"], &report["kafka_records"]] {
        assert!(writes["acknowledged"].as_u64() > Some(20), "{report}");
        for key in ["lost", "doubled", "failed"] {
            assert_eq!(writes[key], 0, "{key}: {report}");
        }
    }
    assert_eq!(result.code, 0, "{result:?}");
}
