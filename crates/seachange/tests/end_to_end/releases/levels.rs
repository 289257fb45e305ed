//! Raising the level of a cluster that was created by a released binary.

use std::path::Path;

use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;

use super::{Release, V0_1_0, V0_2_0, V0_3_0, V0_4_0, assert_converged, install, ok, open_account, replace};
use crate::binary::{CommandLine, app, program, run, start_cluster};
use crate::served::{json_of, serve};
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0 and release 0.2.0"]
async fn level_rises_from_1_to_3() {
    let first = V0_1_0.program();
    let second = V0_2_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&first, 3, &[], &environment).await;
    install(&first, &cluster, "ledger-1");
    for node in 0..3 {
        if node > 0 {
            assert_raise_is_blocked(&cluster, &environment, 1).await;
        }
        replace(&mut cluster, node, program()).await;
    }
    let line = CommandLine::of(&cluster);
    open_account(program(), &cluster, "ada");
    assert_hold_survives_rollback(&mut cluster, &environment, &first).await;
    let raised = line.ok(&["level", "raise"]);
    assert!(raised.contains("level 2") && raised.contains("Level 3"), "{raised}");
    // This puts data of level 2 into the catalog.
    line.ok(&["app", "upgrade", "ledger", &app("ledger-2").display().to_string()]);
    assert_locked_out(&mut cluster, &first, 1).await;

    // At level 2 a node can still run 0.2.0, and then blocks level 3.
    replace(&mut cluster, 2, &second).await;
    assert_raise_is_blocked(&cluster, &environment, 2).await;
    open_account(program(), &cluster, "bob");
    assert_converged(&cluster).await;
    replace(&mut cluster, 2, program()).await;
    assert_hold_survives_rollback(&mut cluster, &environment, &second).await;
    assert_eq!(json_of(&line.ok(&["level", "raise", "--json"]))["level"], 3);
    open_account(program(), &cluster, "cy");
    assert_locked_out(&mut cluster, &second, 2).await;

    let changes = line.ok(&["change", "list", "--json", "--all"]);
    let raises = changes.lines().map(json_of).filter(|change| change["kind"] == "level");
    let raises: Vec<_> = raises.collect();
    assert_eq!(raises.len(), 2, "{changes}");
    for (raise, levels) in raises.iter().zip(["1 to 2", "2 to 3"]) {
        assert_eq!(raise["stage"], "finalized", "{raise}");
        assert!(
            line.ok(&["change", "show", &raise["id"].to_string()]).contains(levels),
            "{raise}"
        );
        assert!(line.ok(&["change", "list"]).contains(levels), "{raise}");
    }
    let of_applications = line.ok(&["change", "list", "--json"]);
    assert!(!of_applications.contains("level"), "{of_applications}");
    // A replay applies each entry at the level that was active at that entry.
    let proof = line.ok(&["replay", "--from", &format!("http://{}", cluster.nodes()[0].http())]);
    assert!(proof.contains("digest") && proof.contains("equal"), "{proof}");
    for old in [&first, &second] {
        ok(old, &cluster, &["status"]);
        ok(old, &cluster, &["change", "list"]);
        ok(old, &cluster, &["get", "ledger", "accounts", "cy"]);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn level_rises_from_3_to_4() {
    check_raise(V0_3_0, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.4.0"]
async fn level_rises_from_4_to_5() {
    check_raise(V0_4_0, 4).await;
}

/// Upgrades a cluster of `release`, whose highest level is `level`, and raises the level once.
async fn check_raise(release: Release, level: u16) {
    let old = release.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 3, &[], &environment).await;
    install(&old, &cluster, "ledger-1");
    open_account(&old, &cluster, "ada");
    for node in 0..3 {
        if node > 0 {
            assert_raise_is_blocked(&cluster, &environment, level).await;
        }
        replace(&mut cluster, node, program()).await;
    }
    assert_hold_survives_rollback(&mut cluster, &environment, &old).await;
    assert_eq!(
        json_of(&ok(&old, &cluster, &["level", "raise", "--json"]))["level"],
        level + 1
    );
    open_account(&old, &cluster, "bob");
    assert_locked_out(&mut cluster, &old, level).await;
    let total = json_of(&ok(&old, &cluster, &["query", "ledger", "total"]));
    assert_eq!(total["balance"], 2000);
    cluster.stop().await;
}

/// Waits until node 0 refuses a raise because a member knows only `level`. Members register after they have started.
async fn assert_raise_is_blocked(cluster: &LocalCluster, environment: &Environment, level: u16) {
    let line = CommandLine::at(cluster.nodes()[0].http().to_owned());
    let reason = format!("levels up to {level}");
    let is_blocked = || line.run(&["level", "raise", "--dry-run"]).err.contains(&reason);
    until(environment, "a blocked raise", is_blocked).await;
    assert!(line.fails(1, &["level", "raise"]).contains(&reason));
}

/// Holds the level, rolls the leader back to `old` and forward again, and releases the level. Returns once it can be
/// raised.
async fn assert_hold_survives_rollback(cluster: &mut LocalCluster, environment: &Environment, old: &Path) {
    let line = CommandLine::of(cluster);
    let can_rise = || line.run(&["level", "raise", "--dry-run"]).code == 0;
    until(environment, "the members to support the next level", can_rise).await;
    line.ok(&["level", "hold"]);
    let leader = cluster.leader().await.unwrap();
    replace(cluster, leader, old).await;
    replace(cluster, leader, program()).await;
    assert_eq!(json_of(&line.ok(&["level", "show", "--json"]))["held"], true);
    line.fails(1, &["level", "raise"]);
    line.ok(&["level", "release"]);
    until(environment, "the members to support the next level", can_rise).await;
}

/// Checks that `old`, which knows only `level`, can neither join the cluster nor start on a member's data.
async fn assert_locked_out(cluster: &mut LocalCluster, old: &Path, level: u16) {
    assert_converged(cluster).await;
    let data = tempfile::tempdir().unwrap();
    let mut newcomer = serve(old, data.path(), &["--name", "d"]);
    let refused = run(newcomer.args(["--join", cluster.nodes()[0].peer()]));
    let reason = format!("levels up to {level}");
    assert!(refused.code != 0 && refused.err.contains(&reason), "{refused:?}");

    assert!(cluster.stop_node(1).await.unwrap().success());
    cluster.set_program(1, old);
    let error = format!("{:#}", cluster.restart(1).await.unwrap_err());
    assert!(error.contains("newer binary"), "{error}");
    cluster.ended(1).await.unwrap();
    cluster.set_program(1, program());
    cluster.restart(1).await.unwrap();
    assert_converged(cluster).await;
}
