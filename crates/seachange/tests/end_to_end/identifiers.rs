//! Identifiers that clients hold are not reused by a restored or recovered cluster.

use std::collections::BTreeSet;
use std::path::Path;

use client::{Client, Options};
use serde_json::json;

use crate::binary::{CommandLine, cluster};
use crate::served::{NodeProcess, json_of};
use crate::wait::until;

async fn sessions(address: &str) -> BTreeSet<u64> {
    let options = Options::new([address.to_owned()]);
    let client = Client::connect(environment::real::environment(), options).unwrap();
    let mut opened = BTreeSet::new();
    for _ in 0..20 {
        opened.insert(client.open_session().await.unwrap());
    }
    opened
}

/// Opens an account, and returns the cursor at the end of the accounts' feed.
fn write_and_follow(line: &CommandLine, id: &str) -> String {
    let account = json!({"id": id, "owner": "A B", "balance": 10}).to_string();
    line.ok(&["send", "ledger", "open", &account]);
    let records = line.ok(&["watch", "ledger", "accounts", "--once", "--json"]);
    let last = json_of(records.lines().last().unwrap());
    last["cursor"].as_str().unwrap().to_owned()
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_reject_each_others_cursors() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    write_and_follow(&line, "ada");
    let position = tempfile::tempdir().unwrap();
    let backup = text(&position.path().join("backup"));
    line.ok(&["backup", "--to", &backup]);
    let mut cursors = vec![write_and_follow(&line, "alan")];
    cluster.stop().await;
    for name in ["first", "second"] {
        let data = position.path().join(name);
        let restored = line.run(&["restore", "--from", &backup, "--data", &text(&data)]);
        assert!(restored.err.contains("token revocations"), "{restored:?}");
        let node = NodeProcess::start(&data, name, None);
        let line = CommandLine::at(node.http().to_owned());
        // The feed now has as many changes as it had in the other histories.
        let own = write_and_follow(&line, name);
        line.ok(&["watch", "ledger", "accounts", "--once", "--cursor", &own]);
        for cursor in &cursors {
            let error = line.fails(1, &["watch", "ledger", "accounts", "--once", "--cursor", cursor]);
            assert!(error.contains("changes_gone"), "{error}");
        }
        cursors.push(own);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_recovery_issues_new_sessions() {
    let position = tempfile::tempdir().unwrap();
    let path = |name: &str| position.path().join(name);
    let survivor = NodeProcess::start(&path("first"), "n1", None);
    let lost = NodeProcess::start(&path("lost"), "n2", survivor.ready["peer"].as_str());
    let line = CommandLine::at(survivor.http().to_owned());
    let has_two_voters = || {
        let status = json_of(&line.ok(&["status", "--json"]));
        let members = status["members"].as_array().unwrap().iter();
        members.filter(|member| member["voter"] == true).count() == 2
    };
    until(&environment::real::environment(), "a second voter", has_two_voters).await;
    // Once this is committed, the membership before it is in the survivor's log.
    sessions(survivor.http()).await;
    drop((survivor, lost));
    let collected = line.ok(&["recover", "collect", "--data", &text(&path("first"))]);
    std::fs::write(path("n1.json"), collected).unwrap();
    let plan = line.ok(&["recover", "plan", &text(&path("n1.json")), "--destroyed", "n2"]);
    std::fs::write(path("plan.json"), plan).unwrap();
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.arg("-R")
            .args([path("first"), path("second")])
            .status()
            .unwrap()
            .success()
    );
    let mut opened = Vec::new();
    for data in [path("first"), path("second")] {
        line.ok(&["recover", "apply", &text(&path("plan.json")), "--data", &text(&data)]);
        let node = NodeProcess::start(&data, "n1", None);
        opened.push(sessions(node.http()).await);
    }
    assert!(opened[0].is_disjoint(&opened[1]), "{opened:?}");
}
