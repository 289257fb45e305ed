//! Takeovers and their reverts while an upgrade is open.

use super::{BALANCE, TRANSFER, ledgers, open_accounts};
use crate::binary::{CommandLine, app, assert_mentions, cluster};
use crate::tables::package;

const LOSS: &str = "ledger.accounts:previous";

/// Returns a version 2 of the ledger that drops the owners' names.
fn anonymous() -> tempfile::TempDir {
    package("ledger-1", "ledger.wasm", |manifest| {
        let programs = "document = '.document + {owner: \"\"}'\nback = '.document'\n";
        let manifest = manifest.replacen("version = 1\n", "version = 2\n", 1);
        format!("{manifest}\n[[moves]]\nfrom = 'accounts'\nto = 'accounts'\n{programs}")
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn previous_values_need_acceptance() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.install("ledger-1");
    open_accounts(&at_blue);
    let package = anonymous();
    let next = package.path().display().to_string();
    at_blue.ok(&["app", "upgrade", "ledger", &next]);
    at_green.ok(&["app", "install", &next]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    assert_mentions(&at_green.fails(1, &["migrate", "switch", "--from", from]), &[LOSS]);
    at_green.ok(&["migrate", "switch", "--from", from, "--exclude", LOSS]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lossless_upgrade_needs_only_confirmation() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.install("ledger-1");
    open_accounts(&at_blue);
    let next = app("ledger-2").display().to_string();
    at_blue.ok(&["app", "upgrade", "ledger", &next, "--confirm-within", "1h"]);
    let change = at_blue.last_change().id.to_string();
    at_green.install("ledger-2");
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let switch = ["migrate", "switch", "--from", from];
    assert_mentions(&at_green.fails(1, &switch), &[&format!("change confirm {change}")]);
    at_blue.ok(&["change", "confirm", &change]);
    at_green.ok(&switch);
    at_green.ok(&["migrate", "revert"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_proceeds_with_upgrade_open_in_both() {
    let (blue, green, _) = ledgers(1, 1).await;
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", from]);
    let next = app("ledger-2").display().to_string();
    at_green.ok(&["app", "upgrade", "ledger", &next]);
    at_blue.ok(&["app", "upgrade", "ledger", &next, "--here"]);
    at_green.ok(&["migrate", "revert"]);
    at_blue.ok(&["change", "revert", "ledger"]);
    assert_eq!(
        at_blue.json(&["get", "ledger", "accounts", "ada"])["document"]["owner"],
        "ada"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_a_conversion_need_acceptance() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.ok(&["collection", "rules", "books", "{}"]);
    at_blue.ok(&["collection", "put", "books", "a", r#"{"author": "Ada", "shelf": 7}"#]);
    let started = at_green.json(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    at_green.ok(&["migrate", "pause", &started["id"].to_string()]);
    at_blue.ok(&[
        "migrate",
        "forget",
        at_green.json(&["status"])["cluster"].as_str().unwrap(),
    ]);
    at_blue.ok(&["collection", "convert", "books", "--up", "{author}", "--down", "."]);
    let refusal = at_green.fails(1, &["migrate", "switch", "--from", from, "--dry-run"]);
    assert_mentions(&refusal, &["documents:previous"]);
}

/// Returns a later version of `ledger-2`. If it `adopts` a history, a baseline replaces its shapes.
fn later_ledger(version: u32, adopts: bool) -> tempfile::TempDir {
    package("ledger-2", "ledger.wasm", |manifest| {
        let manifest = manifest.replacen("version = 2\n", &format!("version = {version}\n"), 1);
        if !adopts {
            return manifest;
        }
        let manifest = manifest.replace("shape = 2", "").replace("converts = [1]", "");
        format!("{manifest}\n[baseline]\ntables.accounts.shape = 2\n")
    })
}

#[track_caller]
fn assert_transferred(line: &CommandLine) {
    let row = line.json(&["get", "ledger", "accounts", "alan"]);
    assert_eq!(row["document"]["balance"]["amount"], BALANCE + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_names_the_ended_revert_targets() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.install("ledger-2");
    open_accounts(&at_blue);
    let releases = [3, 4, 5].map(|version| later_ledger(version, false));
    for release in &releases {
        at_blue.ok(&["app", "upgrade", "ledger", release.path().to_str().unwrap()]);
    }
    at_blue.ok(&["change", "revert", "ledger"]);
    at_green.ok(&["app", "install", releases[1].path().to_str().unwrap()]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let checked = at_green.ok(&["migrate", "switch", "--from", from, "--dry-run"]);
    assert_mentions(&checked, &["version 2, 3,"]);
    at_green.ok(&["migrate", "switch", "--from", from]);
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    at_green.ok(&["migrate", "revert"]);
    at_blue.ok(&["change", "revert", "ledger", "--to", "2"]);
    assert_transferred(&at_blue);
}

#[tokio::test(flavor = "multi_thread")]
async fn target_can_adopt_a_history() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.install("ledger-2");
    open_accounts(&at_blue);
    at_green.ok(&["app", "install", later_ledger(3, true).path().to_str().unwrap()]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", from]);
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    at_green.ok(&["migrate", "revert"]);
    assert_transferred(&at_blue);
}
