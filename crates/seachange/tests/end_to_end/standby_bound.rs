//! The state of the standbys and the bound on the loss, as an administrator of a secured cluster sees them.

use serde_json::{Value, json};

use crate::binary::{CommandLine, assert_mentions, program};
use crate::served::json_of;
use crate::signed::Certificates;
use crate::wait::until;

const BOUND: &str = "standby-lag-max-ms";

#[tokio::test(flavor = "multi_thread")]
async fn administrator_ends_a_suspension() {
    let certificates = Certificates::new();
    let environment = certificates.environment(None);
    let mut cluster = certificates.cluster(2, &[]).await;
    let mut line = certificates.administrator(&cluster, 0, "admin");
    line.ok(&["access", "require"]);
    let flags = certificates.flags();
    let flags = flags.iter().map(String::as_str).chain(["--standby", "--zone", "west"]);
    cluster.add(program(), &Vec::from_iter(flags)).await.unwrap();
    let status = || line.json(&["standby", "status"]);
    until(&environment, "the standby", || status()["can_take_over"] == true).await;
    assert!(status()["standbys"][0]["lag_ms"].is_u64());
    assert_mentions(&line.ok(&["members", "list"]), &["standby"]);
    line.fails(&["members", "replace", "c", "d=127.0.0.1:1"], "--standby");
    assert_mentions(&line.ok(&["status"]), &[" standby ", "can take over"]);

    // Without a leader, the standby still describes itself.
    line.ok(&["settings", "set", BOUND, "2s"]);
    cluster.kill(0).unwrap();
    cluster.kill(1).unwrap();
    line.line = CommandLine::at(cluster.nodes()[2].http().to_owned());
    let status = line.json(&["standby", "status"]);
    assert_eq!(
        [&status["leader"], &status["can_take_over"]],
        [&Value::Null, &json!(true)]
    );

    cluster.kill(2).unwrap();
    cluster.restart(0).await.unwrap();
    cluster.restart(1).await.unwrap();
    line.line = CommandLine::at(cluster.nodes()[0].http().to_owned());
    let status = || line.json(&["standby", "status"]);
    until(&environment, "the suspension", || status()["suspended"] == true).await;
    let follower = usize::from(status()["leader"] == 1);
    line.line = CommandLine::at(cluster.nodes()[follower].http().to_owned());
    let remedy = format!("settings unset {BOUND}");
    let write = ["settings", "set", "remove-dead-seconds", "1h"];
    // The client retries until its timeout, which can interrupt an attempt.
    let error = || line.run(&[&write[..], &["--timeout", "1s"]].concat()).err;
    until(&environment, "the rejection", || error().contains(&remedy)).await;
    assert_mentions(&line.run(&["status"]).out, &[&remedy]);
    line.ok(&["settings", "unset", BOUND]);
    line.ok(&write);

    // An absent standby does not prevent a rolling restart.
    let steps = line.ok(&["roll", "--dry-run", "--allow-outage"]);
    assert_mentions(&steps, &["skipping the standby c"]);

    // It does hold up a TLS change, which could lock it out.
    let requiring = line.line.follow(&[&["tls", "require"][..], &line.flags()].concat());
    let waiting = || json_of(&line.run(&["status", "--json"]).out)["other_changes"][0].clone();
    until(&environment, "the standby to be the only blocker", || {
        waiting()["blockers"].as_array().is_some_and(|it| it.len() == 1)
    })
    .await;
    let change = waiting()["id"].to_string();
    assert_mentions(&line.run(&["status"]).out, &[&format!("proceed-without {change} c")]);
    line.ok(&["change", "proceed-without", &change, "c"]);
    assert_mentions(&requiring.ended().out, &["change finalize"]);
    cluster.stop().await;
}
