//! Backing up a running cluster, and restoring a new cluster from the backup.

use std::process::{Command, Stdio};

use serde_json::Value;

use crate::binary::{CommandLine, cluster, program, run};
use crate::served::{NodeProcess, json_of};
use crate::wait::until;

/// Returns the part of a digest that covers the rows.
fn rows_of(digest: &Value) -> String {
    digest.as_str().unwrap().split('-').next().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_under_load_restores_same_digest() {
    let (cluster, environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    line.install("flights-1");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/flights-2k.ndjson");
    line.ok(&["send", "flights", "flight", "--file", file]);
    let position = tempfile::tempdir().unwrap();
    let (backup, restored) = (position.path().join("backup"), position.path().join("restored"));
    // More commands arrive while the backup is taken.
    let at = cluster.addresses().join(",");
    let sender = Command::new(program())
        .args(["send", "flights", "flight", "--file", file, "--json"])
        .env("SEACHANGE_AT", &at)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let backed = json_of(&line.ok(&["backup", "--to", &backup.display().to_string(), "--json"]));
    let sent = sender.unwrap().wait().unwrap();
    assert!(sent.success(), "the backup disturbed a client");
    line.fails(1, &["backup", "--to", &backup.display().to_string()]);

    let directories = [
        "restore",
        "--from",
        &backup.display().to_string(),
        "--data",
        &restored.display().to_string(),
        "--json",
    ]
    .map(str::to_owned);
    let created = json_of(&line.ok(&directories.iter().map(String::as_str).collect::<Vec<_>>()));
    for key in ["index", "digest", "rows"] {
        assert_eq!(created[key], backed[key], "{key}");
    }
    assert_ne!(
        created["cluster"], backed["cluster"],
        "nodes of the old cluster must not mix with it"
    );
    // The directory is no longer empty.
    let again = line.run(&directories.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(
        again.code == 1 && again.err.contains(&restored.display().to_string()),
        "{again:?}"
    );

    let first = NodeProcess::start(&restored, "r1", None);
    let second = NodeProcess::start(&position.path().join("second"), "r2", first.ready["peer"].as_str());
    let status = |node: &NodeProcess| json_of(&node.run(&["status", "--json"]));
    let members = |status: &Value| status["members"].as_array().cloned().unwrap_or_default();
    until(&environment, "two voters with the same applied index", || {
        let members = members(&status(&first));
        let applied = members.first().map(|member| member["applied"].clone());
        let same = |member: &Value| member["voter"] == true && Some(&member["applied"]) == applied.as_ref();
        members.len() == 2 && members.iter().all(same)
    })
    .await;
    let now = status(&second);
    assert_eq!(now["cluster"], created["cluster"]);
    for member in members(&now) {
        assert_eq!(rows_of(&member["digest"]), rows_of(&backed["digest"]), "{member}");
    }
    for node in [&first, &second] {
        node.run(&["verify"]);
        let late = node.run(&["tail", "flights.late"]);
        assert!(late.lines().count() >= 300, "the streams were not restored");
    }
    // The restored cluster accepts commands, and the old cluster continues independently.
    second.run(&["send", "flights", "flight", "--file", file]);
    // One of the nodes may still be compiling the module.
    until(&environment, "both nodes apply the new commands", || {
        let is_new = |member: &Value| rows_of(&member["digest"]) != rows_of(&backed["digest"]);
        members(&status(&second)).iter().all(is_new)
    })
    .await;
    line.ok(&["status"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backup_is_not_restored() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("flights-1");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/flights-2k.ndjson");
    line.ok(&["send", "flights", "flight", "--file", file]);
    let position = tempfile::tempdir().unwrap();
    let backup = position.path().join("backup");
    line.ok(&["backup", "--to", &backup.display().to_string()]);
    let segment = "streams/flights.late/00000000000000000000.segment";
    for (round, name) in ["snapshot", segment].into_iter().enumerate() {
        let path = backup.join(name);
        let whole = std::fs::read(&path).unwrap();
        let mut flipped = whole.clone();
        let middle = flipped.len() / 2;
        flipped[middle] ^= 1;
        std::fs::write(&path, flipped).unwrap();
        let data = position.path().join(format!("data-{round}"));
        let (from, to) = (backup.display().to_string(), data.display().to_string());
        let error = line.fails(1, &["restore", "--from", &from, "--data", &to]);
        assert!(error.contains("damaged"), "{error}");
        assert!(
            !data.join("identity").exists(),
            "a failed restore must not leave a usable directory"
        );
        std::fs::write(&path, whole).unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_node_times_out() {
    let (cluster, _) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let signal = |signal: &str| {
        let pid = cluster.nodes()[0].pid().unwrap();
        let sent = run(Command::new("sh").args(["-c", &format!("kill -{signal} {pid}")]));
        assert_eq!(sent.code, 0, "{sent:?}");
    };
    let position = tempfile::tempdir().unwrap();
    let to = position.path().join("backup").display().to_string();
    signal("STOP");
    line.fails(3, &["backup", "--to", &to, "--timeout", "1"]);
    line.fails(3, &["verify", "--timeout", "1"]);
    signal("CONT");
    line.ok(&["backup", "--to", &to]);
    cluster.stop().await;
}

#[test]
fn damaged_log_is_restored_after_acceptance() {
    let directory = tempfile::tempdir().unwrap();
    let (data, restored) = (directory.path().join("data"), directory.path().join("restored"));
    let node = NodeProcess::start(&data, "a", None);
    for topic in ["first", "second", "third"] {
        node.run(&["topic", "create", topic]);
    }
    drop(node);
    let segment = data.join("log/00000000000000000001.log");
    let bytes = std::fs::read(&segment).unwrap();
    std::fs::write(segment, &bytes[..bytes.iter().rposition(|byte| *byte != 0).unwrap()]).unwrap();
    let restore = |flags: &[&str]| {
        run(Command::new(program())
            .args(["restore", "--from"])
            .arg(&data)
            .arg("--data")
            .arg(&restored)
            .args(flags))
    };
    let rejected = restore(&[]);
    assert!(
        rejected.code != 0 && rejected.err.contains("--accept-damaged-log"),
        "{rejected:?}"
    );
    let accepted = restore(&["--accept-damaged-log"]);
    assert_eq!(accepted.code, 0, "{accepted:?}");
    assert!(
        NodeProcess::start(&restored, "b", None)
            .run(&["topic", "list"])
            .contains("first")
    );
}
