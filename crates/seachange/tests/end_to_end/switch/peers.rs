//! The routes through which one cluster of a migration reports on the other.

use client::wire::{Code, RevertRequest, ServedBy, Stage, TakeoverFindingStatus};

use super::conclusion::admin;
use super::{TRANSFER, ledgers};
use crate::binary::CommandLine;
use crate::wait::until_some;

#[tokio::test(flavor = "multi_thread")]
async fn each_cluster_reports_on_the_other() {
    let (mut blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let (old, new) = (admin(&blue, &environment), admin(&green, &environment));
    let (blue_id, green_id) = (old.status().await.unwrap().cluster, new.status().await.unwrap().cluster);
    assert_eq!(old.peer_cluster(&green_id).await.unwrap_err().code(), Code::NotFound);

    let from = blue.addresses().join(",");
    let start = async || {
        at_green.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
        new.migrations().await.unwrap().migrations.last().unwrap().id
    };
    let id = start().await;
    at_green.ok(&["migrate", "pause", &id.to_string()]);
    at_blue.ok(&["send", "ledger", "open", r#"{"id":"eve","owner":"eve","balance":1}"#]);
    at_blue.ok(&["send", "ledger", "transfer", TRANSFER]);
    assert_eq!(old.peer_clusters().await.unwrap().peers[0].addresses, green.addresses());
    let has_lag = async || {
        old.peer_cluster(&green_id)
            .await
            .ok()?
            .progress
            .pop()
            .filter(|it| it.lag_ms.is_some())
    };
    let progress = until_some(&environment, "the lag", has_lag).await;
    let accounts = progress.tables.iter().find(|it| it.name == "accounts").unwrap();
    assert_eq!((accounts.copied, accounts.total), (2, Some(3)));
    let transfers = progress
        .streams
        .iter()
        .find(|it| it.name == "ledger.transfers")
        .unwrap();
    assert_eq!((transfers.copied, transfers.total), (0, Some(1)));
    assert_eq!(new.peer_cluster_health(&blue_id).await.unwrap().may_fail, Some(0));

    assert_eq!(
        new.withdraw_migration(id).await.unwrap_err().code(),
        Code::ChangeRefused
    );
    new.abort(id, None).await.unwrap();
    assert!(new.withdraw_migration(id).await.unwrap().takeover_withdrawn);
    assert_eq!(old.peer_clusters().await.unwrap().peers, []);

    start().await;
    let takeover = at_green.json(&["migrate", "switch", "--from", &from])["id"]
        .as_u64()
        .unwrap();
    let successor = old.peer_cluster(&green_id).await.unwrap();
    assert_eq!(successor.served_by, Some(ServedBy::Itself));
    assert_eq!(successor.takeovers[0].stage, Stage::Switched);

    let dry_run = async |options: &RevertRequest| new.dry_run_revert(takeover, options).await.unwrap();
    let mut options = RevertRequest::default();
    until_some(&environment, "a revert to be possible", async || {
        dry_run(&options).await.ready.then_some(())
    })
    .await;
    at_green.ok(&["topic", "create", "orders"]);
    let findings = dry_run(&options).await.findings;
    let loss = findings.iter().find(|it| it.status == TakeoverFindingStatus::Loss);
    options.leave_behind.push(loss.unwrap().name.clone());
    assert_eq!(options.leave_behind, ["orders"]);
    assert!(dry_run(&options).await.ready);

    blue.kill(0).unwrap();
    let lost = new.peer_cluster(&blue_id).await.unwrap();
    assert!(lost.error.is_some() && lost.members.is_empty(), "{lost:?}");
}
