//! The members' history, and the recent runs of commands.

use serde_json::{Value, json};

use super::{ADMIN, Secured, request};
use crate::binary::{app, cluster, program, run};

const HISTORY: &str = "/v1/activity/history";

#[tokio::test(flavor = "multi_thread")]
async fn history_covers_reachable_members() {
    let mut node = Secured::secure(cluster(2).await.0).await;
    let is_measured = |member: &Value| member["history"]["readings"][0]["resources"]["disk_total_bytes"].is_u64();
    node.wait_until(HISTORY, |all| (0..2).all(|at| is_measured(&all["members"][at])))
        .await;
    node.cluster.kill(1).unwrap();
    let all = node.get(&format!("{HISTORY}?seconds={}", u32::MAX)).await;
    assert!(is_measured(&all["members"][0]));
    assert_eq!(all["members"][1]["missing"], "unreachable");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn members_of_0_2_0_have_no_history() {
    let all = Secured::start_mixed(2).await.get(HISTORY).await;
    assert_eq!(all["members"][1]["missing"], "unsupported");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_are_recorded_by_outcome() {
    let mut node = Secured::start(&[], &["ledger-1"]).await;
    for command in ["open", "open", "open?version=9", "one", "two"] {
        let path = format!("/v1/apps/ledger/commands/{command}");
        node.send(
            ADMIN,
            request("POST", &path, r#"{"id":"ada","owner":"Ada","balance":1}"#),
        )
        .await;
    }
    let activity = node.get("/v1/apps/ledger/activity").await;
    let row = |it: &Value| {
        json!([
            it["command"],
            it["runs"],
            it["refusals"],
            it["failures"],
            it["p50_us"].is_u64()
        ])
    };
    let rows: Value = activity["commands"].as_array().unwrap().iter().map(row).collect();
    assert_eq!(rows, json!([[null, 2, 0, 2, false], ["open", 3, 1, 1, true]]));

    let path = "/v1/apps/ledger/logs?command=open&failures=true";
    assert_eq!(node.get(path).await["lines"][0]["failure"], "unknown_command_version");
    for (name, grant, status) in [("all", "read ledger", 200), ("some", "read ledger l*", 403)] {
        node.add(name, &[grant]).await;
        assert_eq!(node.send(name, request("GET", path, "")).await.status, status);
    }

    for step in ["remove", "purge"] {
        node.admin("POST", &format!("/v1/apps/ledger/{step}"), &Value::Null)
            .await;
    }
    node.wait_until("/v1/apps", |list| list["apps"] == json!([])).await;
    let mut install = std::process::Command::new(program());
    install
        .args(["app", "install", "--at", node.cluster.nodes()[0].http()])
        .arg(app("ledger-1"))
        .env("SEACHANGE_TOKEN", node.tokens[ADMIN].trim());
    let installed = run(&mut install);
    assert_eq!(installed.code, 0, "{installed:?}");
    assert_eq!(node.get(path).await["lines"], json!([]));
}
