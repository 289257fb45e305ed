//! Installing an application while a voter is down.

use crate::binary::{CommandLine, app, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn returning_voter_runs_missed_installation() {
    let (mut cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    cluster.kill(2).unwrap();
    let installed = line.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    assert!(installed.contains("proceeding without c"), "{installed}");
    line.ok(&[
        "send",
        "ledger",
        "open",
        r#"{"id":"ada","owner":"Ada Lovelace","balance":5}"#,
    ]);
    // The change has completed, so there is no voter left to exclude.
    let change = installed
        .lines()
        .find_map(|line| line.trim().split("  planned").next()?.parse::<u64>().ok());
    let change = change.expect("the line starts with the change id").to_string();
    let error = line.fails(1, &["change", "proceed-without", &change, "c"]);
    assert!(
        error.contains("(step_refused)") && error.contains("not waiting"),
        "{error}"
    );
    let error = line.error(1, "change_refused", &["change", "proceed-without", &change, "stranger"]);
    assert!(
        error.contains("\"stranger\"") && error.contains("/v1/members"),
        "{error}"
    );
    cluster.restart(2).await.unwrap();
    let back = CommandLine::at(cluster.nodes()[2].http().to_owned());
    assert!(back.ok(&["get", "ledger", "accounts", "ada"]).contains("Ada Lovelace"));
    cluster.stop().await;
}
