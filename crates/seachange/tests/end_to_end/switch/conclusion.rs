//! Reverting and finalizing a takeover, and the health of both clusters.

use client::wire::{HealthCode, HealthSeverity, LineageRecord, RevertRequest, RevertStage};
use client::{Admin, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;

use super::{BALANCE, TRANSFER, assert_served_by, balance, ledgers};
use crate::binary::CommandLine;
use crate::signed::Certificates;
use crate::wait::until_some;

pub(super) fn admin(cluster: &LocalCluster, environment: &Environment) -> Admin {
    let admin = Admin::new(environment.clone(), Options::new(cluster.addresses()));
    admin.unwrap().here()
}

pub(super) async fn finding(cluster: &LocalCluster, environment: &Environment, code: HealthCode) -> HealthSeverity {
    let admin = admin(cluster, environment);
    until_some(environment, &format!("{code:?}"), async || {
        let findings = admin.health().await.ok()?.findings;
        Some(findings.iter().find(|finding| finding.code == code)?.severity)
    })
    .await
}

/// Migrates the ledger and switches. Returns the takeover's id.
fn switch(blue: &LocalCluster, green: &LocalCluster) -> u64 {
    let (line, from) = (CommandLine::of(green), blue.addresses().join(","));
    line.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    line.json(&["migrate", "switch", "--from", &from])["id"]
        .as_u64()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_and_finalize_survive_failures() {
    let (mut blue, mut green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let id = switch(&blue, &green);
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    let (old, new) = (admin(&blue, &environment), admin(&green, &environment));
    let successor = new.status().await.unwrap().cluster;
    let unrequested = old.take_back(&successor).await.unwrap_err();
    assert_eq!(unrequested.code(), client::wire::Code::ChangeRefused);

    // The leader that accepts the request cannot carry it out, because the other cluster is down.
    blue.kill(0).unwrap();
    new.revert_takeover(id, &RevertRequest::default()).await.unwrap();
    green.kill(0).unwrap();
    blue.restart(0).await.unwrap();
    green.restart(0).await.unwrap();
    let ended = async || new.lineage().await.ok()?.revert.filter(|it| it.stage.is_final());
    let revert = until_some(&environment, "the revert", ended).await;
    assert_eq!(revert.stage, RevertStage::Completed, "{revert:?}");
    assert_served_by(&at_green, &blue);
    assert_eq!(balance(&at_blue, "alan"), BALANCE + 1);

    green.kill(0).unwrap();
    let finalized = at_blue.run(&["migrate", "finalize"]);
    assert!(
        finalized.code == 0 && finalized.err.contains("--force"),
        "{finalized:?}"
    );
    finding(&blue, &environment, HealthCode::FinalizeIncomplete).await;
    green.restart(0).await.unwrap();
    let is_done = |lineage: &LineageRecord| lineage.related.iter().all(|it| !it.cleanup_pending);
    until_some(&environment, "the cleanup", async || {
        old.lineage().await.ok().filter(is_done)
    })
    .await;
    let migrations = new.migrations().await.unwrap().migrations;
    assert!(migrations.iter().all(|it| it.stage.is_final()), "{migrations:?}");
    assert_eq!(at_blue.json(&["migrate", "finalize"])["stage"], "finalized");
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_predecessor_is_a_split_brain() {
    let (mut blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup").display().to_string();
    at_blue.ok(&["backup", "--to", &backup]);
    let original = admin(&blue, &environment).status().await.unwrap().cluster;
    switch(&blue, &green);
    at_green.ok(&["migrate", "finalize"]);

    blue.kill(0).unwrap();
    let data = blue.nodes()[0].data().to_owned();
    std::fs::remove_dir_all(&data).unwrap();
    at_blue.ok(&["restore", "--from", &backup, "--data", &data.display().to_string()]);
    blue.restart(0).await.unwrap();
    for cluster in [&green, &blue] {
        let severity = finding(cluster, &environment, HealthCode::SplitBrain).await;
        assert_eq!(severity, HealthSeverity::Critical);
    }
    at_green.ok(&["migrate", "forget", &original]);
    let new = admin(&green, &environment);
    until_some(&environment, "health", async || {
        new.health().await.ok().filter(|it| it.ok)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reopen_needs_the_successors_id() {
    let (blue, mut green, environment) = ledgers(1, 1).await;
    let at_blue = CommandLine::of(&blue);
    let successor = admin(&green, &environment).status().await.unwrap().cluster;
    switch(&blue, &green);
    green.kill(0).unwrap();
    at_blue.error(1, "change_refused", &["migrate", "reopen"]);
    at_blue.ok(&["migrate", "reopen", "--destroyed", &successor]);
    // The confirmation was wrong.
    green.restart(0).await.unwrap();
    for cluster in [&green, &blue] {
        finding(cluster, &environment, HealthCode::SplitBrain).await;
    }
    // A reverse migration that had been waiting for the successor must not start.
    at_blue.ok(&["send", "ledger", "transfer", TRANSFER]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_migration_shows_in_both_clusters() {
    let (blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    at_blue.ok(&["app", "remove", "ledger"]);
    for cluster in [&green, &blue] {
        finding(cluster, &environment, HealthCode::MigrationStalled).await;
        assert!(!admin(cluster, &environment).health().await.unwrap().ok);
        let request = client::HttpRequest::get("/metrics");
        let page = admin(cluster, &environment).http().send(&request).await.unwrap().body;
        let sample = "seachange_migration_problems{code=\"migration_stalled\"} 1";
        assert!(String::from_utf8_lossy(&page).contains(sample));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secured_revert_creates_new_collections() {
    let certificates = Certificates::new();
    let (blue, green) = (certificates.cluster(1, &[]).await, certificates.cluster(1, &[]).await);
    let at_blue = certificates.administrator(&blue, 0, "blue");
    let at_green = certificates.administrator(&green, 0, "green");
    for line in [&at_blue, &at_green] {
        line.ok(&["role", "grant", "cluster", "group:nodes"]);
        line.ok(&["access", "require"]);
    }
    let put = async |cluster: &LocalCluster, administrator: &str, collection: &str| {
        let token = std::fs::read_to_string(certificates.path(administrator)).unwrap();
        let request = client::HttpRequest::put(format!("/v1/collections/{collection}/documents/a"), "{}");
        let request = request.header("authorization", format!("Bearer {}", token.trim()));
        let admin = admin(cluster, &certificates.environment(None));
        let request = request.header("content-type", "application/json");
        admin.http().send(&request).await.unwrap();
    };
    put(&blue, "blue", "books").await;
    let from = &blue.addresses()[0];
    at_green.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", from]);
    put(&green, "green", "notes").await;
    // Green's administrator is unknown to blue, and green's nodes may not create collections there.
    at_green.ok(&["migrate", "revert"]);
    at_blue.ok(&["get", "documents", "notes", "a", "--here"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_that_prevents_revert_is_reported() {
    let (blue, green, environment) = ledgers(1, 1).await;
    switch(&blue, &green);
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/../../apps/ledger-2");
    CommandLine::of(&green).ok(&["app", "upgrade", "ledger", package]);
    for cluster in [&green, &blue] {
        finding(cluster, &environment, HealthCode::RevertUnavailable).await;
    }
    CommandLine::of(&blue).ok(&["app", "upgrade", "ledger", package, "--here"]);
    let new = admin(&green, &environment);
    let is_healthy = async || new.health().await.ok().filter(|it| it.ok);
    until_some(&environment, "health", is_healthy).await;
}
