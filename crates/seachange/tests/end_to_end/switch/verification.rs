//! The dry run of a switch, the acceptance of losses, and `migrate compare`.

use client::wire::{TakeoverDryRun, TakeoverFindingStatus as Status};
use client::{Admin, Options};
use serde_json::{Value, json};

use super::collections::clusters;
use super::{TRANSFER, open_accounts, put};
use crate::binary::{CommandLine, assert_mentions, cluster};

/// Runs a command as a dry run that must exit with `exit`.
#[track_caller]
pub fn dry_run(line: &CommandLine, exit: i32, arguments: &[&str]) -> TakeoverDryRun {
    let result = line.run_json(&[arguments, &["--dry-run"]].concat());
    assert_eq!(result.code, exit, "{result:?}");
    serde_json::from_value(result.json()).unwrap()
}

/// Returns the code, name and count of each finding with this status.
pub fn findings(dry_run: &TakeoverDryRun, status: Status) -> Vec<(&str, &str, Option<u64>)> {
    let findings = dry_run.findings.iter().filter(|finding| finding.status == status);
    findings.map(|it| (&*it.code, &*it.name, it.count)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_loss_is_accepted_by_name() {
    let ((blue, _), (green, _)) = tokio::join!(cluster(1), cluster(1));
    let (there, here, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    there.install("ledger-1");
    here.install("ledger-1");
    open_accounts(&there);
    there.ok(&["send", "ledger", "transfer", TRANSFER]);
    there.ok(&["tail", "ledger.transfers", "--consumer", "audit", "--limit", "1"]);
    there.ok(&["settings", "set", "stream-retain-hours", "48"]);
    here.ok(&["send", "ledger", "open", r#"{"id":"own","owner":"Own","balance":1}"#]);
    let start = ["migrate", "start", "--from", from, "--app", "ledger", "--follow"];
    let program = r#"if .key == "grace" then null else .document end"#;
    let started = here.json(&[&start[..], &["--table", "accounts", "--transform", program]].concat());

    let switch = ["migrate", "switch", "--from", from];
    let report = dry_run(&here, 1, &[&switch[..], &["--exclude", "ledger.typo"]].concat());
    assert_eq!(
        findings(&report, Status::Loss),
        [("stream", "ledger.transfers", Some(1))]
    );
    let warnings = [
        ("target_only_rows", "ledger.accounts", Some(1)),
        ("unmatched_name", "ledger.typo", None),
        ("reset_consumer", "ledger.transfers", Some(0)),
        ("different_setting", "stream-retain-hours", None),
        ("no_revert", "ledger", None),
    ];
    assert_eq!(findings(&report, Status::Warning), warnings);
    assert!(!report.ready && !report.can_revert);

    // The switch must notice this row, whether it arrives before or after the first check.
    let switch = [&switch[..], &["--exclude", "ledger.transfers"]].concat();
    there.ok(&[
        "send",
        "ledger",
        "open",
        r#"{"id":"grace","owner":"Grace","balance":1}"#,
    ]);
    assert_mentions(&here.fails(1, &switch), &["--exclude ledger.accounts:filtered"]);
    let compared = here.ok(&["migrate", "compare", &started["id"].to_string()]);
    assert_mentions(&compared, &["2 rows", "1 filtered", "1 only"]);
    let filtered = ("filtered_rows", "ledger.accounts:filtered", Some(1));
    assert_eq!(findings(&dry_run(&here, 1, &switch), Status::Loss), [filtered]);

    let switch = [&switch[..], &["--accept", "ledger.accounts:filtered"]].concat();
    assert_eq!(findings(&dry_run(&here, 0, &switch), Status::Accepted).len(), 2);
    assert_eq!(here.json(&switch)["stage"], "switched");
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_switch_changes_nothing() {
    let [(blue, old), (green, new)] = clusters().await;
    let (line, from) = (CommandLine::of(&green), &blue.addresses()[0]);
    let unique = json!({"indexes": [{"name": "title", "fields": ["title"], "unique": true}]});
    put(&new, "books", unique).await.unwrap();
    line.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    put(&old, "covers/documents/x", json!({})).await.unwrap();
    CommandLine::of(&blue).ok(&["topic", "create", "orders"]);
    let state = async || {
        let collections: Value = new.get_json("/v1/collections").await.unwrap();
        (
            collections["collections"].clone(),
            line.ok(&["change", "list", "--json"]).lines().count(),
        )
    };
    let before = state().await;

    let switch = ["migrate", "switch", "--from", from];
    let report = dry_run(&line, 1, &switch);
    assert_eq!(findings(&report, Status::Loss), [("topic", "orders", None)]);
    let changes = [
        ("collection_rules", "documents.books", None),
        ("new_table", "documents.covers", None),
    ];
    assert_eq!(findings(&report, Status::Change), changes);
    line.error(1, "change_refused", &switch);
    assert_eq!(state().await, before);

    line.ok(&[&switch[..], &["--exclude", "orders"]].concat());
    assert_ne!(state().await.0, before.0);
    assert!(dry_run(&line, 0, &["migrate", "revert"]).can_revert);

    let (third, _) = cluster(1).await;
    let report = dry_run(&CommandLine::of(&third), 1, &switch);
    assert_eq!(findings(&report, Status::Blocked), [("not_ready", "", None)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_shape_is_compared_until_finalize() {
    let ((blue, _), (green, _)) = tokio::join!(cluster(1), cluster(1));
    let (there, here, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    there.install("ledger-1");
    here.install("ledger-2");
    open_accounts(&there);
    let started = here.json(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let compare = ["migrate", "compare", &started["id"].to_string()];
    // An entry that changes no row must not keep the command waiting.
    there.ok(&["settings", "set", "stream-retain-hours", "48"]);
    assert_mentions(&here.ok(&compare), &["2 rows"]);

    here.ok(&["migrate", "switch", "--from", from]);
    let grace = r#"{"id":"grace","owner":"Grace Hopper","balance":1}"#;
    here.ok(&["send", "ledger", "open", grace]);
    assert_mentions(&here.ok(&compare), &["3 rows"]);
    here.ok(&["migrate", "revert"]);
    there.ok(&["get", "ledger", "accounts", "grace", "--here"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_leaves_only_empty_tables_unnamed() {
    let ((blue, _), (green, environment)) = tokio::join!(cluster(1), cluster(1));
    let (there, here, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    there.install("resources-1");
    here.install("resources-2");
    here.ok(&["migrate", "start", "--from", from, "--app", "resources", "--follow"]);
    let switch = ["migrate", "switch", "--from", from];
    let one_way = ["resources.files", "resources.pieces"].map(|name| ("one_way_table", name, None));
    assert_eq!(findings(&dry_run(&here, 0, &switch), Status::Warning), one_way);
    here.ok(&switch);

    let admin = Admin::new(environment, Options::new(green.addresses())).unwrap();
    admin.store_blob("resources", "image/png", "bytes").await.unwrap();
    let report = dry_run(&here, 1, &["migrate", "revert"]);
    assert_eq!(findings(&report, Status::Loss), [("table", "resources.pieces", None)]);
    here.ok(&["migrate", "revert", "--exclude", "resources.pieces"]);
}
