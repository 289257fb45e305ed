//! The CLI's reports for plans that are rejected, or whose outcome cannot be determined.

use client::wire::Verdict;

use crate::binary::{CommandLine, app, assert_check, assert_mentions, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn unlinked_native_application_is_rejected() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let ledger = app("ledger-1").display().to_string();
    let install = ["app", "install", &ledger, "--native"];
    let node = cluster.nodes()[0].name();
    let dry_run = line.dry_run(6, &install);
    assert_check(
        &dry_run,
        "node",
        Verdict::Refused,
        &["version 1", "ledger", &format!("of {node}")],
    );
    let check = dry_run.checks.iter().find(|check| check.verdict == Verdict::Refused);
    assert_mentions(&line.error(6, "blocked", &install), &[&check.unwrap().what]);
    assert_eq!(line.ok(&["change", "list", "--json"]), "");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_contact_reports_that_change_continues() {
    let (mut cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let next = app("ledger-2").display().to_string();
    let rehearsed = [
        "app",
        "upgrade",
        "ledger",
        &next,
        "--rehearse",
        "1000",
        "--timeout",
        "1",
        "--json",
    ];
    let mut upgrade = line.follow(&rehearsed);
    let change = upgrade.json()["id"].to_string();
    cluster.kill(0).unwrap();
    let left = upgrade.ended().error(4, "outcome_unknown");
    assert_mentions(&left, &[&format!("seachange change watch {change}")]);
    cluster.restart(0).await.unwrap();
    let shown = line.json(&["change", "show", &change]);
    assert_eq!([&shown["from"], &shown["to"]], [1, 2]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_without_quorum_exits_with_3() {
    let (mut cluster, _environment) = cluster(2).await;
    let line = CommandLine::of(&cluster);
    cluster.kill(1).unwrap();
    let ledger = app("ledger-1").display().to_string();
    let install = ["app", "install", &ledger, "--timeout", "1", "--json"];
    let dry_run_arguments = [&install[..], &["--dry-run"]].concat();
    let mut result = line.run(&dry_run_arguments);
    while result.code == 5 {
        // The leader heard from the follower a moment ago, so it may still respond.
        result = line.run(&dry_run_arguments);
    }
    // Both fail while they check the plan, so the outcome is known.
    for result in [result, line.run(&install)] {
        assert_mentions(&result.error(3, "unavailable"), &["seachange status"]);
    }
    cluster.stop().await;
}

/// Installs a small application, and returns the package of its next version.
fn install_counter(line: &CommandLine) -> tempfile::TempDir {
    line.install("counter-wat");
    crate::tables::package("counter-wat", "counter.wasm", |manifest| {
        manifest.replace("version = 1", "version = 2")
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_prints_dry_run_warnings() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let next = install_counter(&line);
    let upgrade = ["app", "upgrade", "counter", next.path().to_str().unwrap(), "--finalize"];
    let dry_run = line.dry_run(5, &upgrade);
    let result = line.run(&upgrade);
    assert_eq!(result.code, 0, "{result:?}");
    for check in dry_run.checks.iter().filter(|check| check.verdict == Verdict::Warning) {
        assert_mentions(&result.err, &[&check.what]);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_upgrade_rejects_other_options() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let next = install_counter(&line);
    let upgrade = ["app", "upgrade", "counter", next.path().to_str().unwrap()];
    let accepts = |flags: &[&str]| line.ok(&[&upgrade[..], flags].concat());
    let rejects = |flags: &[&str]| line.error(6, "blocked", &[&upgrade[..], flags].concat());

    let rehearsed = [&upgrade[..], &["--rehearse", "1000,1-in-1", "--json"]].concat();
    let mut first = line.follow(&rehearsed);
    let id = first.json()["id"].to_string();
    let mut second = line.follow(&rehearsed);
    assert_eq!(second.json()["id"].to_string(), id);
    first.kill();
    second.kill();
    for flags in [
        &["--finalize"][..],
        &["--rehearse", "5"],
        &["--rehearse", "1000", "--only-rehearse"],
    ] {
        assert_mentions(&rejects(flags), &[&format!("change abort {id}")]);
    }
    line.ok(&["change", "abort", &id]);

    let planned = ["--confirm-within", "1h", "--refusals-max", "3"];
    accepts(&planned);
    let id = line.last_change().id.to_string();
    for flags in [&planned[..], &[], &["--skip-scan"]] {
        accepts(flags);
    }
    for flags in [
        &["--finalize"][..],
        &["--confirm-within", "2h"],
        &["--refusals-max", "4"],
        &["--no-revert-on-trap"],
        &["--rehearse", "5"],
        &["--verify-data"],
    ] {
        assert_mentions(&rejects(flags), &[flags[0], &id]);
    }
    line.ok(&["change", "confirm", &id]);
    accepts(&planned);
    line.ok(&["change", "finalize", &id]);
    accepts(&planned);
    accepts(&["--finalize"]);
    cluster.stop().await;
}
