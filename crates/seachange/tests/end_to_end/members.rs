//! Removing and replacing members with the CLI.

use client::wire::Member;

use crate::binary::{CommandLine, app, assert_mentions, caught_up, cluster};
use crate::health::await_healthy_status;
use crate::served::NodeProcess;

#[tokio::test(flavor = "multi_thread")]
async fn removing_lost_member_restores_health() {
    let (mut cluster, environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    assert_eq!(line.json(&["status"])["may_fail"], 1);
    let error = line.fails(1, &["members", "remove", "c"]);
    assert!(
        error.trim_end().ends_with("(members_degrade)") && error.contains("--allow-degraded"),
        "{error}"
    );
    let unknown = line.error(1, "failed", &["members", "remove", "stranger"]);
    assert_mentions(&unknown, &["\"stranger\"", "seachange members list"]);
    let unknown = line.error(1, "change_refused", &["members", "set", "a,b,d"]);
    assert_mentions(&unknown, &["\"d\"", "/v1/members"]);
    cluster.kill(2).unwrap();
    assert_eq!(line.json(&["status"])["may_fail"], 0);
    assert!(line.fails(1, &["members", "drain", "b"]).contains("members_degrade"));
    // The leader probes the node, so it need not wait for missed heartbeats.
    let removed = line.ok(&["members", "remove", "c", "--reason", "its disk is gone"]);
    assert_mentions(&removed, &["a, b, c to a, b", "finalized"]);
    assert!(!line.ok(&["members", "list"]).contains(" c "));
    await_healthy_status(&line, &environment).await;
    let list = line.ok(&["change", "list", "--json", "--all"]);
    assert!(list.contains(r#""kind":"members""#), "{list}");
    // Changes no longer wait for the removed member.
    line.ok(&["app", "upgrade", "ledger", &app("ledger-2").display().to_string()]);
    // One of two voters can be drained, although the quorum needs it.
    let drained = line.run(&["members", "drain", "b"]);
    assert!(drained.code == 0 && drained.err.contains("no quorum"), "{drained:?}");
    line.error(1, "change_refused", &["members", "drain", "a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_lead_drain_and_be_removed() {
    let (mut cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    // The installation is committed after the entry that made the last node a voter.
    line.install("ledger-1");
    let tolerance = line.json(&["members", "remove", "c", "--dry-run", "--allow-degraded"]);
    assert_eq!(tolerance["cautions"][0]["name"], "halves", "{tolerance}");
    let steps = tolerance["steps"].as_array().unwrap();
    assert_eq!([&steps[0]["may_fail"], &steps[steps.len() - 1]["may_fail"]], [1, 0]);
    let refused = line.fails(6, &["members", "remove", "c", "--dry-run"]);
    assert_mentions(&refused, &["1 to 0", "--allow-degraded"]);
    let refused = line.fails(
        6,
        &["members", "set", "a", "--one-step", "--allow-degraded", "--dry-run"],
    );
    assert!(refused.contains("changes 2 voters"), "{refused}");
    let twice = line.fails(1, &["members", "set", "a,a,b", "--allow-degraded"]);
    assert!(twice.contains("(change_refused)") && twice.contains("twice"), "{twice}");
    let voter = line.error(1, "change_refused", &["members", "promote", "b"]);
    assert!(
        voter.starts_with("b ") && voter.contains("seachange members list"),
        "{voter}"
    );
    let voter = line.error(1, "failed", &["members", "replace", "c", "b"]);
    assert!(
        voter.starts_with("b ") && voter.contains("seachange members remove c"),
        "{voter}"
    );
    assert_eq!(line.json(&["members", "transfer-leadership", "b"])["leader"], true);
    let drained = line.run(&["members", "drain", "b"]);
    assert!(
        drained.code == 0 && drained.err.is_empty(),
        "there must be no warning: {drained:?}"
    );
    assert!(line.ok(&["members", "list"]).contains("drained"));
    assert!(line.fails(1, &["members", "drain", "c"]).contains("members_degrade"));
    line.ok(&["members", "drain", "b", "--cancel"]);
    line.ok(&["members", "demote", "c", "--allow-degraded"]);
    line.ok(&["members", "promote", "c"]);
    // Add a member whose node does not exist, and never will.
    let error = line.fails(1, &["members", "set", "a,b,c,d=127.0.0.1:0"]);
    assert!(error.contains("--join-first"), "{error}");
    let added = line.ok(&["members", "add", "d=127.0.0.1:0", "--join-first", "--allow-degraded"]);
    assert_mentions(&added, &["seachange serve --name d --peer 127.0.0.1:0"]);
    assert_eq!(line.json(&["status"])["may_fail"], 0);
    line.ok(&["members", "remove", "d"]);
    line.ok(&["members", "remove", "c", "--one-step", "--allow-degraded"]);
    let status = cluster.ended(2).await.unwrap();
    assert!(status.success(), "a removed node should exit successfully: {status}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_commands_print_json() {
    let (cluster, _) = cluster(2).await;
    let line = CommandLine::of(&cluster);
    let member = |arguments: &[&str]| -> Member {
        serde_json::from_str(&line.ok(&[&["members"], arguments, &["--json"]].concat())).unwrap()
    };
    let mut add = line.follow(&["members", "add", "c", "--json"]);
    add.until_error("--join");
    let data = tempfile::tempdir().unwrap();
    let _node = NodeProcess::start(data.path(), "c", Some(cluster.nodes()[0].peer()));
    let added: Member = serde_json::from_str(&add.ended().out).unwrap();
    assert!(added.name == "c" && added.voter, "{added:?}");
    // The installation is committed after the entry that made the node a voter.
    line.install("ledger-1");

    let leader = member(&["transfer-leadership", "b"]);
    assert!(leader.name == "b" && leader.leader, "{leader:?}");
    let drained = member(&["drain", "b"]);
    assert!(drained.name == "b" && drained.drained && !drained.leader, "{drained:?}");
    assert!(!member(&["drain", "b", "--cancel"]).drained);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_from_one_of_three() {
    let (mut cluster, environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    for id in ["ada", "bob"] {
        let open = format!("{{\"id\":\"{id}\",\"owner\":\"X\",\"balance\":5}}");
        line.ok(&["send", "ledger", "open", &open]);
    }
    // The survivor need not have been part of the quorum that acknowledged the commands.
    caught_up(&cluster).await;
    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    cluster.kill(0).unwrap();
    let data = cluster.nodes()[0].data().display().to_string();
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let survivor = file("a.json", line.ok(&["recover", "collect", "--data", &data]));
    let error = line.fails(1, &["recover", "plan", &survivor, "--destroyed", "b"]);
    assert_mentions(&error, &["c (node ", "--destroyed"]);
    let planning = [
        "recover",
        "plan",
        &survivor,
        "--destroyed",
        "b",
        "--destroyed",
        "c",
        "--voter",
    ];
    assert_mentions(&line.fails(1, &[&planning[..], &["b"]].concat()), &["--voter"]);
    let plan = line.ok(&[&planning[..], &["a"]].concat());
    let refused = line.fails(1, &["recover", "apply", &survivor, "--data", &data]);
    assert!(refused.contains(&survivor), "{refused}");
    let plan = file("plan.json", plan);
    let applied = line.ok(&["recover", "apply", &plan, "--data", &data]);
    assert_eq!(line.ok(&["recover", "apply", &plan, "--data", &data]), applied);
    // Alternatively, a new cluster can be restored from the survivor's data, without forcing the old one.
    let restored = directory.path().join("restored").display().to_string();
    let result = line.ok(&["restore", "--from", &data, "--data", &restored]);
    assert_mentions(&result, &[&format!("seachange serve --data {restored}")]);
    cluster.restart(0).await.unwrap();
    let total = line.ok(&["query", "ledger", "total", "{}"]);
    assert!(total.contains("\"balance\":10"), "{total}");
    await_healthy_status(&line, &environment).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_voter_stays_ready_after_drain_fails() {
    let (cluster, _) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.error(1, "change_refused", &["members", "drain", "a"]);
    line.ok(&["status", "--check"]);
}
