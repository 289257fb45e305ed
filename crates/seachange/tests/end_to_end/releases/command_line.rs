//! The CLI of each release against a node of this version, and vice versa.

use serde_json::Value;

use super::{Release, V0_1_0, V0_2_0, V0_3_0, V0_4_0, ok};
use crate::binary::{app, program, start_cluster};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn command_lines_interoperate_with_0_1_0() {
    check(V0_1_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn command_lines_interoperate_with_0_2_0() {
    check(V0_2_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn command_lines_interoperate_with_0_3_0() {
    check(V0_3_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn command_lines_interoperate_with_0_4_0() {
    check(V0_4_0).await;
}

async fn check(release: Release) {
    let old = release.program();
    let (ledger_1, ledger_2) = (
        app("ledger-1").display().to_string(),
        app("ledger-2").display().to_string(),
    );
    for (node, client) in [(program(), &*old), (&*old, program())] {
        let environment = environment::real::environment();
        let cluster = start_cluster(node, 1, &[], &environment).await;
        let cli = |arguments: &[&str]| ok(client, &cluster, arguments);
        cli(&["app", "install", &ledger_1]);
        cli(&[
            "send",
            "ledger",
            "open",
            r#"{"id":"ada","owner":"Ada Lovelace","balance":10}"#,
        ]);
        cli(&["send", "ledger", "open", r#"{"id":"bob","owner":"Bob","balance":0}"#]);
        cli(&["send", "ledger", "transfer", r#"{"from":"ada","to":"bob","amount":3}"#]);
        let event = cli(&["tail", "ledger.transfers", "--limit", "1", "--consumer", "audit"]);
        assert!(event.contains(r#""amount":3"#), "{event}");
        cli(&["app", "upgrade", "ledger", &ledger_2, "--dry-run"]);
        cli(&["app", "upgrade", "ledger", &ledger_2, "--verify-data"]);
        let changes = cli(&["change", "list", "--json"]);
        let changes: Vec<Value> = changes
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let stages: Vec<&str> = changes.iter().filter_map(|change| change["stage"].as_str()).collect();
        assert_eq!(stages, ["finalized", "switched"]);
        let row = cli(&["get", "ledger", "accounts", "ada"]);
        assert!(row.contains(r#""last":"Lovelace""#), "{row}");
        cli(&["change", "revert", &changes[1]["id"].to_string()]);
        let rows = cli(&["scan", "ledger", "accounts"]);
        assert_eq!(
            rows,
            "ada\t{\"owner\":\"Ada Lovelace\",\"balance\":7}\nbob\t{\"owner\":\"Bob\",\"balance\":3}\n"
        );
        cli(&["status", "--check"]);
        cli(&["verify"]);
        cluster.stop().await;
    }
}
