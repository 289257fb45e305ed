//! Takeovers between a cluster of 0.2.0 and a cluster of this version, at different levels.

use super::{V0_2_0, install, ok};
use crate::binary::{program, start_cluster};
use crate::load::Load;

#[tokio::test(flavor = "multi_thread")]
async fn takeover_from_0_2_0_and_revert_lose_no_command() {
    let Some(old) = V0_2_0.binary() else { return };
    let environment = environment::real::environment();
    let blue = start_cluster(&old, 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    install(&old, &blue, "ledger-1");
    install(program(), &green, "ledger-1");
    let from = blue.nodes()[0].http();
    let load = Load::start(&blue, environment.clone(), "blue");
    load.goes_on().await;
    let follow = ["migrate", "start", "--from", from, "--app", "ledger", "--follow"];
    ok(program(), &green, &follow);

    // Each cluster is once the source and once the target, and both command lines take part.
    ok(&old, &green, &["migrate", "switch", "--from", from]);
    load.goes_on().await;
    // This client's session is opened at level 3, and must survive the revert.
    let later_load = Load::start(&green, environment, "green");
    later_load.goes_on().await;
    ok(program(), &green, &["migrate", "revert"]);
    load.goes_on().await;
    later_load.goes_on().await;

    let opened = load.end().await + later_load.end().await;
    let accounts = ok(&old, &blue, &["scan", "ledger", "accounts", "--all", "--here"]);
    assert_eq!(accounts.lines().count() as u64, opened);
    green.stop().await;
    blue.stop().await;
}
