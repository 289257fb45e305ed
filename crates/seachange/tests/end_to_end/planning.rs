//! The CLI's reports for plans that are rejected, or whose outcome cannot be determined.

use crate::binary::{CommandLine, app, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn unlinked_native_application_is_rejected() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let ledger = app("ledger-1").display().to_string();
    let install = ["app", "install", &ledger, "--native"];
    let node = cluster.nodes()[0].name();
    let expected = format!("version 1 of ledger is not linked into the binary of {node}");
    let dry_run = line.run(&[&install[..], &["--dry-run"]].concat());
    assert_eq!(dry_run.code, 6, "{dry_run:?}");
    assert!(dry_run.out.contains(&expected), "{dry_run:?}");
    let refused = line.fails(6, &install);
    assert!(refused.contains(&expected), "{refused}");
    let changes = line.ok(&["change", "list"]);
    assert!(changes.contains("There are no changes yet"), "{changes}");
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
    ];
    let mut upgrade = line.follow(&rehearsed);
    upgrade.until("planned: ledger from version 1 to version 2");
    cluster.kill(0).unwrap();
    let left = upgrade.ended();
    assert_eq!(left.code, 4, "{left:?}");
    assert!(
        left.err.contains("is planned, and continues") && !left.err.contains("nothing was done"),
        "{left:?}"
    );
    let change = left.err.split("seachange change watch ").nth(1).unwrap().trim();
    cluster.restart(0).await.unwrap();
    let shown = line.ok(&["change", "show", change]);
    assert!(shown.contains("ledger version 1 to 2"), "{shown}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_without_quorum_exits_with_3() {
    let (mut cluster, _environment) = cluster(2).await;
    let line = CommandLine::of(&cluster);
    cluster.kill(1).unwrap();
    let ledger = app("ledger-1").display().to_string();
    let install = ["app", "install", &ledger, "--timeout", "1"];
    let dry_run_arguments = [&install[..], &["--dry-run"]].concat();
    let mut result = line.run(&dry_run_arguments);
    while result.code == 5 {
        // The leader heard from the follower a moment ago, so it may still respond.
        result = line.run(&dry_run_arguments);
    }
    assert_eq!(result.code, 3, "{result:?}");
    assert!(result.err.contains("the plan could not be checked"), "{result:?}");
    let refused = line.fails(3, &install);
    assert!(refused.contains("nothing was planned"), "{refused}");
    cluster.stop().await;
}
