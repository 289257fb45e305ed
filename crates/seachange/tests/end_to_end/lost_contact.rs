//! Commands that reach only some members, or lose contact after their request was accepted.

use std::process::Command;

use environment::Environment;
use environment::real::ReservedPort;
use seachange::cli::connection::health_of;

use crate::binary::{CommandLine, CommandOutput, app, assert_mentions, cluster, run};
use crate::served::NodeProcess;
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::{until, wait_until};

async fn ready_learner(data: &std::path::Path, leader: &NodeProcess, environment: &Environment) -> NodeProcess {
    let peer = leader.ready["peer"].as_str().unwrap();
    let learner = NodeProcess::start_with(data, "b", &["--join", peer, "--learner"]);
    wait_until(environment, async || {
        health_of(learner.http(), environment).await.is_some_and(|it| it.ok)
    })
    .await;
    learner
}

#[track_caller]
fn assert_outcome_unknown(result: &CommandOutput) {
    assert_eq!(result.code, 4, "{result:?}");
    assert!(!result.err.contains("nothing was done"), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_promotion_has_unknown_outcome() {
    let (environment, data) = (environment::real::environment(), tempfile::tempdir().unwrap());
    let leader = NodeProcess::start(&data.path().join("a"), "a", None);
    let learner = ready_learner(&data.path().join("b"), &leader, &environment).await;
    let line = CommandLine::at(leader.http().to_owned());
    let changes = || line.ok(&["change", "list", "--json", "--all"]).lines().count();
    let before = changes();
    let pause = format!("kill -STOP {}", learner.process.id());
    assert_eq!(run(Command::new("sh").args(["-c", &pause])).code, 0);
    let promote = line.follow(&["members", "promote", "b", "--allow-degraded", "--timeout", "5"]);
    until(&environment, "the change to be planned", || changes() > before).await;
    drop(leader);
    assert_outcome_unknown(&promote.ended());
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_tls_change_has_unknown_outcome() {
    let (certificates, other) = (Certificates::new(), Certificates::new());
    let mut cluster = certificates.cluster(3, &[]).await;
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    // A follower is killed, so that the request does not meet an election.
    let follower = (cluster.leader().await.unwrap() + 1) % 3;
    cluster.kill(follower).unwrap();
    let authority = other.path("ca.crt").display().to_string();
    let trust = ["tls", "trust", &authority, "--timeout", "5"];
    let mut trust = line.line.follow(&[&trust[..], &line.flags()].concat());
    trust.until_error("is waiting");
    for node in (0..3).filter(|node| *node != follower) {
        cluster.kill(node).unwrap();
    }
    let result = trust.ended();
    assert_outcome_unknown(&result);
    assert_mentions(&result.err, &["seachange change show"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_moves_on_to_other_members() {
    let (mut cluster, environment) = cluster(3).await;
    let all = CommandLine::of(&cluster);
    all.install("ledger-1");
    let next = app("ledger-2").display().to_string();
    let first = CommandLine::at(cluster.addresses()[0].clone());
    let rehearsed = ["--rehearse", "1000", "--timeout", "60", "--json"];
    let mut upgrade = first.follow(&[&["app", "upgrade", "ledger", &next][..], &rehearsed].concat());
    let change = upgrade.json()["id"].to_string();
    cluster.kill(0).unwrap();
    until(&environment, "the change to be aborted", || {
        // An attempt during the election can have an unknown outcome.
        all.run(&["change", "abort", &change]);
        all.json(&["change", "show", &change])["stage"] == "aborted"
    })
    .await;
    let result = upgrade.ended();
    result.error(1, "failed");
    assert_eq!(result.json()["stage"], "aborted");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn send_works_through_a_follower() {
    let (environment, data) = (environment::real::environment(), tempfile::tempdir().unwrap());
    // Nothing listens on the address that the leader advertises.
    let ports = [ReservedPort::new().unwrap(), ReservedPort::new().unwrap()];
    let [http, advertised] = ports.each_ref().map(|port| port.address().to_string());
    let flags = ["--http", &http, "--advertise-http", &advertised];
    let leader = NodeProcess::start_with(&data.path().join("a"), "a", &flags);
    CommandLine::at(http.clone()).install("ledger-1");
    let follower = ready_learner(&data.path().join("b"), &leader, &environment).await;
    let line = CommandLine::at(follower.http().to_owned());

    let open = |id: &str| format!("{{\"id\":\"{id}\",\"owner\":\"X\",\"balance\":5}}\n");
    assert_eq!(
        line.json(&["send", "ledger", "open", &open("ada")])["outcome"],
        "applied"
    );
    line.error(1, "refused", &["send", "ledger", "open", &open("ada")]);
    let path = data.path().join("accounts.ndjson");
    std::fs::write(&path, ["bob", "cy", "di"].map(open).concat()).unwrap();
    line.ok(&["send", "ledger", "open", "--file", &path.display().to_string()]);
    assert_mentions(&line.ok(&["query", "ledger", "total", "{}"]), &["\"balance\":20"]);
}
