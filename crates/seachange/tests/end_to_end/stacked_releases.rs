//! Releases on top of open ones and during a backfill, with the command line.

use std::path::Path;

use crate::binary::{CommandLine, app, assert_mentions, cluster};

/// Writes a project with the code and the manifest of an example, under another version number.
fn declare(root: &Path, example: &str, version: u32, rollout: &str) {
    std::fs::copy(app(example).join("ledger.wasm"), root.join("ledger.wasm")).unwrap();
    let manifest = std::fs::read_to_string(app(example).join("manifest.toml")).unwrap();
    let own = format!("version = {}", &example["ledger-".len()..]);
    std::fs::write(
        root.join("manifest.toml"),
        manifest.replacen(&own, &format!("version = {version}"), 1),
    )
    .unwrap();
    std::fs::write(
        root.join("seachange.project.toml"),
        format!("[applications.ledger]\n{rollout}"),
    )
    .unwrap();
}

fn open_account(line: &CommandLine, id: &str) {
    let account = format!(r#"{{"id":"{id}","owner":"Ada Lovelace","balance":5}}"#);
    line.ok(&["send", "ledger", "open", &account]);
}

fn active(line: &CommandLine) -> serde_json::Value {
    line.json(&["app", "show", "ledger"])["in_force"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_recent_release_can_be_restored() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, root) = (CommandLine::of(&cluster), directory.path());
    let apply = ["apply", root.to_str().unwrap()];
    let changes = [
        ("ledger-1", 1),
        ("ledger-1", 2),
        ("ledger-2", 3),
        ("ledger-2", 4),
        ("ledger-2", 5),
    ]
    .map(|(example, version)| {
        declare(root, example, version, "");
        line.ok(&apply);
        open_account(&line, &format!("a{version}"));
        line.last_change().id.to_string()
    });
    for command in [
        &["app", "show", "ledger"][..],
        &["status"],
        &["change", "show", "ledger"],
    ] {
        assert_mentions(&line.ok(command), &["versions 4, 3, 2, 1"]);
    }
    assert_mentions(
        &line.error(6, "blocked", &["change", "revert", &changes[2]]),
        &["--to 2"],
    );
    line.error(6, "blocked", &["change", "revert", "ledger", "--to", "5"]);
    assert_mentions(
        &line.run(&["change", "finalize", "ledger", "--dry-run"]).out,
        &["accounts"],
    );

    line.ok(&["change", "revert", "ledger"]);
    assert_eq!(active(&line), 4);
    assert_mentions(
        &line.ok(&["change", "revert", "ledger", "--to", "2", "--dry-run"]),
        &["version 2"],
    );
    line.ok(&["change", "revert", "ledger", "--to", "2"]);
    assert_eq!(active(&line), 2);
    assert_mentions(&line.ok(&["get", "ledger", "accounts", "a5"]), &["Ada Lovelace"]);

    declare(root, "ledger-1", 6, "");
    line.ok(&apply);
    line.ok(&["change", "finalize", "ledger"]);
    assert_eq!(line.json(&["change", "show", &changes[1]])["stage"], "finalized");
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_finalizes_only_an_open_migration() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, root) = (CommandLine::of(&cluster), directory.path());
    let (path, finalizing) = (root.to_str().unwrap(), "finalize_previous_after = '0s'");
    let changes = [("ledger-1", 1), ("ledger-2", 2), ("ledger-2", 3)].map(|(example, version)| {
        declare(root, example, version, finalizing);
        line.ok(&["apply", path]);
        line.last_change().id.to_string()
    });
    let stages = || [1, 2].map(|at| line.json(&["change", "show", &changes[at]])["stage"].take());
    let declare_migration = |rollout| {
        declare(root, "ledger-2", 4, rollout);
        let manifest = std::fs::read_to_string(root.join("manifest.toml")).unwrap();
        let manifest = manifest
            .replace("shape = 2", "shape = 3")
            .replace("converts = [1]", "converts = [1, 2]");
        std::fs::write(root.join("manifest.toml"), manifest).unwrap();
    };
    for (rollout, cause) in [
        ("", "finalize_previous_after"),
        ("finalize_previous_after = '1d'", "revertible"),
    ] {
        declare_migration(rollout);
        assert_mentions(&line.error(6, "blocked", &["apply", path]), &[cause, &changes[1]]);
    }
    declare_migration(finalizing);
    assert_mentions(&line.fails(6, &["app", "upgrade", "ledger", path]), &["change_running"]);
    line.error(6, "destructive", &["apply", path]);
    line.error(6, "destructive", &["apply", "--allow-destructive=other", path]);
    line.error(5, "differs", &["diff", "--allow-destructive", path]);
    assert_eq!(stages(), ["switched", "switched"]);
    line.ok(&["apply", "--allow-destructive=other,ledger", path]);
    assert_eq!(
        (active(&line), stages()),
        (4.into(), ["finalized".into(), "switched".into()])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hotfix_passes_a_backfill() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, root) = (CommandLine::of(&cluster), directory.path());
    let apply = ["apply", root.to_str().unwrap()];
    declare(root, "ledger-1", 1, "");
    line.ok(&apply);
    open_account(&line, "ada");
    // The rehearsal receives no command, so the change does not switch.
    declare(root, "ledger-2", 2, "rehearse = 1000");
    let mut waiting = line.follow(&apply);
    waiting.until("ready");
    let passed = line.last_change().id.to_string();

    declare(root, "ledger-1", 3, "");
    assert_mentions(&line.ok(&apply), &["continues its backfill"]);
    assert_eq!(waiting.ended().code, 6);
    line.ok(&["diff", apply[1]]);
    assert_eq!(
        line.json(&["change", "show", "ledger"])["blockers"][0]["code"],
        "passed"
    );

    declare(root, "ledger-2", 4, "");
    assert_mentions(&line.ok(&apply), &["No row is converted again"]);
    assert_eq!(line.json(&["change", "show", &passed])["stage"], "aborted");
    assert_mentions(&line.ok(&["get", "ledger", "accounts", "ada"]), &["first"]);
}
