//! Steps over groups of rows.

mod app_test;
mod history;
mod model;

use client::wire::Verdict;
use serde_json::json;

use crate::binary::{CommandLine, app, assert_check, assert_mentions, cluster};
use crate::tables::package;

#[tokio::test(flavor = "multi_thread")]
async fn resources_share_their_properties() {
    let (source, _) = cluster(1).await;
    let (line, package) = (CommandLine::of(&source), app("resources-3").display().to_string());
    line.install("resources-2");
    let resources = ["a", "b"].map(|id| json!({"id": id, "kind": "server", "properties": {"zone": "east"}}));
    line.ok(&["send", "resources", "import", &json!(resources).to_string()]);
    assert_check(
        &line.dry_run(0, &["app", "upgrade", "resources", &package]),
        "steps",
        Verdict::Met,
        &["share-properties", "4 rows"],
    );
    line.ok(&["app", "upgrade", "resources", &package, "--verify-data"]);
    let sets = || line.ok(&["scan", "resources", "property_sets", "--json"]);
    assert_eq!(sets().lines().count(), 1);
    for zone in ["north", "west"] {
        line.ok(&[
            "send",
            "resources",
            "set",
            &json!({"id": "a", "name": "zone", "value": zone}).to_string(),
        ]);
    }
    let written = sets();
    line.ok(&["change", "revert", &line.last_change().id.to_string()]);
    assert_mentions(&line.ok(&["get", "resources", "properties", "a"]), &["west"]);

    let (target, _) = cluster(1).await;
    CommandLine::of(&target).install("resources-3");
    let migrate = [
        "migrate",
        "start",
        "--app",
        "resources",
        "--from",
        &source.addresses()[0],
    ];
    assert_mentions(
        &CommandLine::of(&target).error(1, "change_refused", &migrate),
        &["share-properties"],
    );

    // Only an event refers to the set with the zone `north`.
    line.ok(&["app", "upgrade", "resources", &package]);
    assert_eq!(sets(), written);
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_the_old_table_are_listed() {
    let (cluster, _) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    line.ok(&[
        "send",
        "ledger",
        "open",
        r#"{"id":"ada","owner":"Lovelace","balance":5}"#,
    ]);
    let anonymous = package("ledger-1", "ledger.wasm", |manifest| {
        let step = "name = 'drop'\nfrom = { accounts = 'key' }\nto = { accounts = 'key' }\n\
                    up = '.rows[] | .document.owner = \"\"'\ndown = '.rows[]'\n";
        format!(
            "{}[[steps]]\n{step}",
            manifest.replacen("version = 1", "version = 2", 1)
        )
    });
    line.ok(&["app", "upgrade", "ledger", anonymous.path().to_str().unwrap()]);
    let listed = || line.ok(&["app", "remainders", "ledger", "accounts"]);
    assert_mentions(&listed(), &["ada", "/owner", "Lovelace", "previous"]);
    assert_mentions(&line.run(&["app", "remainders", "ledger"]).err, &["--dry-run"]);
    line.ok(&["change", "finalize", "ledger"]);
    assert_eq!(listed(), "");
}
