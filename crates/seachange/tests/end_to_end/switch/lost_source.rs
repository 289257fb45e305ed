//! Clusters that serve although the source of their migrations is lost.

use client::wire::{COPY_OF_HEADER, Code, HealthCode};
use client::{Http, HttpRequest, Options};

use super::conclusion::{admin, finding};
use super::{TRANSFER, ledgers};
use crate::binary::{CommandLine, assert_mentions, cluster};
use crate::wait::wait_until;

#[tokio::test(flavor = "multi_thread")]
async fn only_unconfirmed_stop_is_a_split_brain() {
    let (mut blue, green, environment) = ledgers(1, 1).await;
    let (at_green, from, target) = (
        CommandLine::of(&green),
        blue.addresses()[0].clone(),
        admin(&green, &environment),
    );
    let start =
        || at_green.json(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"])["id"].to_string();
    at_green.ok(&["migrate", "stop", &start()]);
    wait_until(&environment, async || {
        target.lineage().await.unwrap().related.is_empty()
    })
    .await;

    let http = Http::new(environment.clone(), Options::new(green.addresses())).unwrap();
    let copy_of = async || {
        let response = http.send_once(&HttpRequest::get("/v1/handover")).await.unwrap();
        let source = response.headers.get(COPY_OF_HEADER);
        source.map(|it| it.to_str().unwrap().to_owned())
    };
    assert_eq!(copy_of().await, None);
    let id = start();
    let source = admin(&blue, &environment).status().await.unwrap().cluster;
    assert_eq!(copy_of().await, Some(source));
    blue.kill(0).unwrap();
    at_green.ok(&["migrate", "stop", &id]);
    blue.restart(0).await.unwrap();
    finding(&green, &environment, HealthCode::SplitBrain).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_in_the_source_keeps_copied_events() {
    let (blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.ok(&["send", "ledger", "transfer", TRANSFER]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    at_blue.ok(&["app", "remove", "ledger"]);
    at_blue.ok(&["app", "purge", "ledger", "--permanent"]);
    let (source, target) = (
        admin(&blue, &environment).status().await.unwrap().cluster,
        admin(&green, &environment),
    );
    let is_named = async || {
        target
            .gaps(&source)
            .await
            .unwrap()
            .findings
            .iter()
            .any(|it| it.name == "ledger")
    };
    wait_until(&environment, is_named).await;
    finding(&green, &environment, HealthCode::MigrationStalled).await;
    assert_mentions(&at_green.ok(&["tail", "ledger.transfers"]), &["alan"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn move_in_the_source_keeps_copied_rows() {
    let (blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    let id = at_green.json(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"])["id"].as_u64();
    let renamed = crate::tables::package("ledger-1", "ledger.wasm", |manifest| {
        let manifest = manifest.replacen("version = 1\n", "version = 2\n", 1);
        manifest.replace("accounts", "wallets") + "\n[[moves]]\nfrom = 'accounts'\nto = 'wallets'\n"
    });
    at_blue.ok(&["app", "upgrade", "ledger", &renamed.path().display().to_string()]);
    let target = admin(&green, &environment);
    let is_blocked = async || target.migration_status(id.unwrap()).await.unwrap().trouble.is_some();
    wait_until(&environment, is_blocked).await;
    at_green.ok(&["migrate", "stop", &id.unwrap().to_string()]);
    assert_eq!(super::balance(&at_green, "alan"), super::BALANCE);
}

#[tokio::test(flavor = "multi_thread")]
async fn reopening_names_changed_collections() {
    let ((blue, environment), (mut green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    let http = Http::new(environment.clone(), Options::new(blue.addresses())).unwrap();
    let write = HttpRequest::put("/v1/collections/cards/documents/ada", "{}");
    let write = write
        .header("content-type", "application/json")
        .header("idempotency-key", "one");
    http.send(&write).await.unwrap();
    at_green.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", from]);
    let (successor, old) = (
        admin(&green, &environment).status().await.unwrap().cluster,
        admin(&blue, &environment),
    );
    let is_following = async || {
        old.list_migrations()
            .await
            .unwrap()
            .migrations
            .iter()
            .any(|it| !it.stage.is_final())
    };
    wait_until(&environment, is_following).await;
    at_green.ok(&["collection", "put", "notes", "a", "{}"]);
    at_green.ok(&["collection", "drop", "cards", "--permanent", "--yes"]);
    let are_named = async || {
        let findings = old.gaps(&successor).await.unwrap().findings;
        ["documents.notes", "documents.cards"]
            .iter()
            .all(|name| findings.iter().any(|it| it.name == *name))
    };
    wait_until(&environment, are_named).await;
    green.kill(0).unwrap();
    assert_mentions(&at_blue.fails(1, &["migrate", "reopen"]), &["documents.notes"]);
    at_blue.ok(&["migrate", "reopen", "--destroyed", &successor]);
    assert_eq!(http.send(&write).await.unwrap_err().code(), Code::SequenceReused);
}
