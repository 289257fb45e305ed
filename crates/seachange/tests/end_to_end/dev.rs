//! `seachange app dev`, which installs each build immediately.

use serde_json::Value;

use crate::binary::{CommandLine, app, assert_mentions, cluster};
use crate::tables::package;

#[tokio::test(flavor = "multi_thread")]
async fn each_build_replaces_the_previous_one() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().display().to_string();
    let copy = |from: &str| {
        let manifest = std::fs::read_to_string(app(from).join("manifest.toml")).unwrap();
        std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
        // This file simulates the output of the build.
        std::fs::copy(app(from).join("ledger.wasm"), directory.path().join("built")).unwrap();
    };
    let dev = |build: &str| line.run(&["app", "dev", &path, "--once", "--build", build]);
    copy("ledger-1");
    let failed = dev("exit 3");
    assert!(failed.code == 1 && failed.err.contains("exit status: 3"), "{failed:?}");
    for version in 1..3 {
        let result = dev("cp built ledger.wasm");
        assert_eq!(result.code, 0, "{result:?}");
        assert!(result.out.contains(&format!("as version {version}")), "{result:?}");
    }
    line.ok(&[
        "send",
        "ledger",
        "open",
        r#"{"id":"ada","owner":"Ada Lovelace","balance":5}"#,
    ]);
    copy("ledger-2");
    assert_eq!(dev("cp built ledger.wasm").code, 0);
    let ada: Value = serde_json::from_str(&line.ok(&["get", "ledger", "accounts", "ada"])).unwrap();
    assert_eq!(ada["last"], "Lovelace");
    // This address reaches the same node, but is not a loopback address.
    let remote = cluster.nodes()[0].http().replace("127.0.0.1", "0.0.0.0");
    let error = CommandLine::at(remote.clone()).error(2, "usage", &["app", "dev", &path, "--once"]);
    assert!(
        error.contains(&remote) && error.contains("seachange app upgrade"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_migration_waits_for_a_restart() {
    let (cluster, _environment) = cluster(1).await;
    let (line, directory) = (CommandLine::of(&cluster), package("ledger-1", "ledger.wasm", |it| it));
    let (path, manifest) = (
        directory.path().to_str().unwrap(),
        directory.path().join("manifest.toml"),
    );
    let mut watching = line.follow(&["app", "dev", path]);
    watching.until("as version 1");
    let migration = "[[migrations]]\nname = '20270105120000_draft'\nrows = ['accounts']\n";
    std::fs::write(&manifest, std::fs::read_to_string(&manifest).unwrap() + migration).unwrap();
    watching.until_error("20270105120000_draft");
    watching.kill();
    assert_eq!(line.json(&["app", "show", "ledger"])["in_force"], 1);
    assert_mentions(&line.ok(&["app", "dev", path, "--once"]), &["as version 2"]);
    assert_mentions(&line.ok(&["app", "show", "ledger"]), &["20270105120000_draft"]);
    assert!(!line.ok(&["app", "convert", "ledger"]).contains("shape"));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_upgrade_stays_revertible() {
    let (cluster, _environment) = cluster(1).await;
    let (line, directory) = (CommandLine::of(&cluster), package("ledger-2", "ledger.wasm", |it| it));
    line.install("ledger-1");
    line.ok(&["app", "upgrade", "ledger", app("ledger-2").to_str().unwrap()]);
    line.fails(6, &["app", "dev", directory.path().to_str().unwrap(), "--once"]);
    line.ok(&["change", "revert", "ledger"]);
}
