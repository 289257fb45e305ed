//! A takeover by a version that is incompatible with the source's clients.

use super::open_accounts;
use crate::binary::{CommandLine, app, assert_mentions, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn breaking_changes_need_acceptance_by_name() {
    let ((blue, _), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green, from) = (CommandLine::of(&blue), CommandLine::of(&green), &blue.addresses()[0]);
    at_blue.install("ledger-1");
    open_accounts(&at_blue);
    let package = tempfile::tempdir().unwrap();
    let manifest = "application = 'ledger'\nversion = 2\nmodule = 'ledger.wasm'\ntables = [{ name = 'accounts' }]
        commands = [{ name = 'open', internal = true }, { name = 'close' }]\nstreams = [{ name = 'ledger.transfers' }]";
    std::fs::write(package.path().join("manifest.toml"), manifest).unwrap();
    std::fs::copy(app("ledger-1").join("ledger.wasm"), package.path().join("ledger.wasm")).unwrap();
    at_green.ok(&["app", "install", &package.path().display().to_string()]);
    at_green.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);

    let mut switch = vec!["migrate", "switch", "--from", from];
    for name in ["ledger.open:command", "ledger.transfer:command"] {
        assert_mentions(&at_green.fails(1, &switch), &[name]);
        switch.extend(["--exclude", name]);
    }
    at_green.ok(&switch);
    assert_mentions(&at_green.ok(&["migrate", "revert", "--dry-run"]), &["close"]);
    at_green.ok(&["migrate", "revert"]);
}
