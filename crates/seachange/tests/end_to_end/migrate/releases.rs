//! Migrations from and to earlier releases. Those before 0.3.0 lack the journal engine.

use super::import;
use crate::binary::{CommandLine, assert_mentions, cluster, start_cluster};
use crate::releases::{V0_1_0, V0_2_0, V0_4_0};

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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn converted_timers_stay_at_level_5() {
    let ((blue, environment), package) = (cluster(1).await, tempfile::tempdir().unwrap());
    let green = start_cluster(&V0_4_0.program(), 1, &[], &environment).await;
    let (source, target, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    let write = |name: &str, contents: &[u8]| std::fs::write(package.path().join(name), contents).unwrap();
    write("rows.wasm", &wat::parse_str(include_str!("../steps/rows.wat")).unwrap());
    let manifest = "application = 'heat'\nversion = 1\nmodule = 'rows.wasm'\ncommands = [{ name = 'w' }]\n\
                    tables = [{ name = 'rows' }]\nconfig = { on = true }\n";
    let history = "migrations = [{ name = '20270105120000_payloads', timers = ['w'] }]\n";
    for (line, history) in [(&source, history), (&target, "")] {
        write("manifest.toml", [manifest, history].concat().as_bytes());
        line.ok(&["app", "install", package.path().to_str().unwrap()]);
    }
    let set_timer = |document: &str| {
        let strings = ["on", "/timers", "t", document];
        write(
            "payload",
            &strings
                .map(|it| [&(it.len() as u16).to_le_bytes(), it.as_bytes()].concat())
                .concat(),
        );
        source.ok(&[
            "send",
            "heat",
            "w",
            "--bytes",
            package.path().join("payload").to_str().unwrap(),
        ]);
    };
    set_timer(r#"{"at_ms": 9000000000000, "command": "w", "payload": 1}"#);
    target.ok(&["migrate", "start", "--from", from, "--app", "heat", "--follow"]);
    let switch = ["migrate", "switch", "--from", from];
    assert_mentions(&target.fails(1, &switch), &["level 4", "heat"]);
    set_timer("");
    target.ok(&switch);
}
