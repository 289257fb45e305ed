//! Runs the demo: three processes, a switch and a SIGKILL under load, with every transfer verified from the outside.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use client::HttpRequest;
use seachange::cli::connection::{admin_at, metrics_of};
use serde_json::{Value, json};

use crate::binary::{CommandLine, program, run};
use crate::wait::wait_until;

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
    assert!(report["lossy"]["checked"].as_u64() > Some(2000), "{report}");
    assert_eq!(report["lossy"]["wrong"], 0, "{report}");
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
#[ignore = "slow"]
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
#[ignore = "slow"]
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

/// Kills a process if its test fails before the process has exited.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn console_demo_survives_a_visitor() {
    let (home, environment) = (tempfile::tempdir().unwrap(), environment::real::environment());
    let mut command = Command::new(program());
    command.args(["demo", "--console", "--pause", "0", "--accounts", "200"]);
    let mut demo = KillOnDrop(command.env("HOME", home.path()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(demo.0.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let [url, nodes, package] = ["Console: http://", "Nodes: ", "Upgrade package: "]
        .map(|prefix| lines.next().unwrap().strip_prefix(prefix).unwrap().to_owned());
    assert_eq!(Path::new(&package).parent(), Some(home.path()));

    // The scenes have killed the leader, and the printed address still serves the console and the API.
    let gateway = url.strip_suffix("/ui/").unwrap().to_owned();
    let admin = admin_at(std::slice::from_ref(&gateway), &environment).unwrap();
    for path in ["/ui/", "/v1/collections/books/documents/emma"] {
        admin.http().send(&HttpRequest::get(path)).await.unwrap();
    }
    let history = admin.app("ledger").await.unwrap().history;
    assert_eq!(
        Vec::from_iter(history.iter().map(|switch| switch.version)),
        [1, 2, 1, 3, 1]
    );

    let visitor = CommandLine::at(gateway);
    let upgrade = ["app", "upgrade", "ledger", &package];
    visitor.ok(&upgrade);
    let transfer = r#"{"from":"account-0001","to":"account-0002","amount":7}"#;
    visitor.ok(&["send", "ledger", "transfer", transfer]);
    visitor.ok(&["change", "revert", &visitor.last_change().id.to_string()]);
    let rehearsed = [
        "--rehearse",
        "10",
        "--expect-difference",
        "reply:transfer",
        "--finalize",
    ];
    visitor.ok(&[&upgrade[..], &rehearsed].concat());
    let series = [
        r#"seachange_consumer_lag_events{kind="stream",stream="ledger.transfers",consumer="statements"}"#,
        r#"seachange_consumer_lag_events{kind="topic",stream="orders",consumer="shipping"}"#,
    ];
    let node = nodes.split(',').next().unwrap();
    let has_all = |page: String| series.iter().all(|series| page.contains(series));
    wait_until(&environment, async || {
        metrics_of(node, &environment).await.is_some_and(has_all)
    })
    .await;

    run(Command::new("sh").args(["-c", &format!("kill -INT {}", demo.0.id())]));
    let report: Vec<String> = lines.collect();
    assert!(demo.0.wait().unwrap().success(), "{report:?}");
    for check in [
        "transfers lost",
        "transfers not verifiable",
        "wrong balances",
        "diverged members",
    ] {
        let count = report.iter().find_map(|line| line.strip_prefix(check));
        assert_eq!(count.map(str::trim), Some("0"), "{check}: {report:?}");
    }
    assert!(!Path::new(&package).exists());
}

#[test]
fn console_demo_rejects_unsupported_flags() {
    for flags in [
        "--console --scene tables",
        "--console --json",
        "--no-scenes",
        "--pause 1",
    ] {
        let result = run(Command::new(program()).arg("demo").args(flags.split(' ')));
        assert_eq!(result.code, 2, "{result:?}");
    }
}
