//! Steps over groups of rows.

mod app_test;
mod history;
mod model;

use client::wire::Verdict;
use serde_json::json;

use crate::binary::{CommandLine, app, assert_check, assert_mentions, cluster};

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
