//! Migrations from and to releases before 0.3.0, which lack the journal engine.

use super::import;
use crate::binary::{CommandLine, assert_mentions, cluster, start_cluster};
use crate::releases::{V0_1_0, V0_2_0};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn feed_engine_refuses_what_it_cannot_do() {
    let old = V0_2_0.program();
    let (green, environment) = cluster(1).await;
    let blue = start_cluster(&old, 1, &[], &environment).await;
    let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
    let (from, to) = (&blue.addresses()[0], &green.addresses()[0]);
    source.install("resources-1");
    source.install("ledger-1");
    target.install("resources-2");
    target.install("ledger-1");
    import(&source, 0..1);
    let start = |app, flags: &[&'static str]| [&["migrate", "start", "--from", from, "--app", app], flags].concat();
    let refusal = |arguments: Vec<&str>| target.error(1, "change_refused", &arguments);
    assert_mentions(&refusal(start("resources", &[])), &["move", "level 3"]);
    assert_mentions(&refusal(start("ledger", &["--page-size", "5"])), &["--page-size"]);

    // This command line works with a server of 0.2.0, except for the new flags.
    let back = ["migrate", "start", "--from", to, "--app", "ledger"];
    source.error(1, "malformed", &[&back[..], &["--overwrite"]].concat());
    assert_eq!(source.json(&back)["engine"], "feed");

    assert_eq!(target.json(&start("ledger", &["--follow"]))["engine"], "feed");
    target.ok(&["migrate", "switch", "--from", from, "--exclude", "resources"]);
    assert_mentions(&refusal(start("ledger", &[])), &["--overwrite"]);
    target.ok(&start("ledger", &["--overwrite"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn source_at_level_1_is_refused() {
    let old = V0_1_0.program();
    let (green, environment) = cluster(1).await;
    let blue = start_cluster(&old, 1, &[], &environment).await;
    CommandLine::of(&blue).install("ledger-1");
    let start = ["migrate", "start", "--from", &blue.addresses()[0], "--app", "ledger"];
    let refusal = CommandLine::of(&green).error(1, "change_refused", &start);
    assert_mentions(&refusal, &["level 2"]);
}
