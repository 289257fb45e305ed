//! This version reads the files that each release wrote. `tests/formats/README.md` describes the fixtures.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::binary::{CommandLine, app, program, run};
use crate::releases::V0_2_0;
use crate::served::{NodeProcess, json_of};

/// The fixtures of one release, with their archives extracted.
struct Fixtures {
    committed: PathBuf,
    unpacked: tempfile::TempDir,
}

impl Fixtures {
    fn all() -> impl Iterator<Item = Fixtures> {
        [1, 2].into_iter().map(Fixtures::of_level)
    }

    fn of_level(level: u16) -> Fixtures {
        let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/formats/{level}"));
        let unpacked = tempfile::tempdir().unwrap();
        for entry in std::fs::read_dir(&committed).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "zst") {
                let archive = ruzstd::decoding::StreamingDecoder::new(std::fs::File::open(path).unwrap()).unwrap();
                tar::Archive::new(archive).unpack(unpacked.path()).unwrap();
            }
        }
        Fixtures { committed, unpacked }
    }

    fn directory(&self, name: &str) -> String {
        self.unpacked.path().join(name).display().to_string()
    }

    fn file(&self, name: &str) -> String {
        self.committed.join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap().trim_end().to_owned()
    }

    fn serve(&self, directory: &str) -> NodeProcess {
        NodeProcess::start(Path::new(&self.directory(directory)), "a", None)
    }

    /// Restores the backup with its tokens, checks its digest, and starts the node.
    fn restore(&self) -> NodeProcess {
        let (backup, data) = (self.directory("backup"), self.directory("from-backup"));
        let restore = ["restore", "--from", &backup, "--data", &data, "--keep-tokens", "--json"];
        assert_eq!(json_of(&ok(program(), &restore))["digest"], self.read("digest"));
        self.serve("from-backup")
    }
}

fn ok(binary: &Path, arguments: &[&str]) -> String {
    let provided = run(Command::new(binary).args(arguments));
    assert_eq!(provided.code, 0, "{arguments:?}: {provided:?}");
    provided.out
}

/// Replays a stopped node's log with `binary`, and returns the final digest.
fn replay(binary: &Path, data: &str) -> String {
    let output = ok(binary, &["replay", "--data", data, "--json"]);
    let end = output.lines().map(json_of).find(|line| line["what"] == "end").unwrap();
    assert_eq!(end["digests_unequal"], 0, "{end}");
    end["digest"].as_str().unwrap().to_owned()
}

/// Sends a transfer to the ledger of a fixture, and reverts its upgrade.
fn transfer_and_revert(node: &NodeProcess) {
    let transfer = json!({"from": "ada", "to": "alan", "amount": 50}).to_string();
    let reply = json_of(&node.run(&["send", "ledger", "transfer", &transfer]));
    assert_eq!(reply, json!({"from": 898, "to": 350, "fee": 1}));
    let upgrade = json_of(&node.run(&["app", "show", "ledger", "--json"]))["reversible"].to_string();
    node.run(&["change", "revert", &upgrade]);
    let ada = json_of(&node.run(&["get", "ledger", "accounts", "ada"]));
    assert_eq!(ada, json!({"owner": "Ada Lovelace", "balance": 898}));
}

/// Reads every kind of data that level 2 introduced. Sessions, Kafka producers and Kafka groups expire, so only the
/// digests cover them.
fn assert_level_2_data(fixtures: &Fixtures, node: &NodeProcess) {
    let clerk = fixtures.file("clerk.token");
    let checks: &[(&[&str], &str)] = &[
        (&["get", "alarm", "rung", "1"], r#""past""#),
        (
            &["app", "show", "alarm", "--timers", "--json"],
            r#""at_ms":4102444800000"#,
        ),
        (&["get", "documents", "books", "dune"], r#""title":"Dune""#),
        (&["scan", "documents", "history"], r#""title":"Dun""#),
        (
            &["scan", "documents", "books", "--index", "isbn", "--limit", "1"],
            "Emma",
        ),
        (&["get", "resources", "properties", "vm"], r#""cores":"2""#),
        (
            &["topic", "list", "--json"],
            r#""bytes":115,"configs":{"retention.ms":"-1"}"#,
        ),
        (
            &["consumer", "show", "ledger.transfers", "audit", "--json"],
            r#""offset":1,"#,
        ),
        (
            &["watch", "ledger", "accounts", "--once", "--from", "88"],
            r#""amount":949"#,
        ),
        (&["settings", "list", "--json"], r#""value":10737418240"#),
        (&["role", "check", "clerk", "read", "ledger", "accounts"], "clerk"),
        (
            &["access", "show", "--json", "--token-file", &clerk],
            r#""you":"clerk""#,
        ),
        (&["audit"], "create orders"),
    ];
    for (arguments, expected) in checks {
        let output = node.run(arguments);
        assert!(output.contains(expected), "{arguments:?}: {output}");
    }
    let cover = node.run(&["get", "documents", "covers", "dune", "--blob", "value"]);
    assert!(cover == "x".repeat(600_000), "the blob has {} bytes", cover.len());
    let revoked = ["access", "show", "--token-file", &fixtures.file("revoked.token")];
    let error = CommandLine::at(node.http().to_owned()).fails(1, &revoked);
    assert!(error.contains("unauthenticated"), "{error}");
}

#[test]
fn released_data_directories_open_and_accept_writes() {
    for fixtures in Fixtures::all() {
        let data = fixtures.directory("data");
        assert_eq!(replay(program(), &data), fixtures.read("digest"));
        let node = fixtures.serve("data");
        assert_eq!(node.run(&["get", "counter", "counters", "sheep"]).trim(), "1");
        transfer_and_revert(&node);
        node.stop();
        assert_ne!(replay(program(), &data), fixtures.read("digest"));
    }
}

#[test]
fn released_backups_and_recordings_are_read() {
    for fixtures in Fixtures::all() {
        let node = fixtures.restore();
        let alan = json_of(&node.run(&["get", "ledger", "accounts", "alan"]));
        assert_eq!(alan["balance"], json!({"amount": 300, "currency": "USD"}));
        node.stop();

        let (package, recording) = (app("ledger-1").display().to_string(), fixtures.file("ledger.recording"));
        let tested = ok(program(), &["app", "test", &package, &recording, "--json"]);
        let mut records = tested.lines().map(crate::served::json_of);
        let compared = records.find(|record| record["what"] == "compared").expect(&tested);
        assert_eq!(compared["answers_different"], 0, "{tested}");
    }
}

#[test]
fn level_2_data_survives_restore_and_raise() {
    let fixtures = Fixtures::of_level(2);
    let restored = fixtures.restore();
    assert_level_2_data(&fixtures, &restored);
    restored.stop();

    let node = fixtures.serve("data");
    assert_level_2_data(&fixtures, &node);
    assert_eq!(json_of(&node.run(&["level", "raise", "--json"]))["level"], 3);
    node.stop();
    let node = fixtures.serve("data");
    assert_level_2_data(&fixtures, &node);
    node.run(&["verify"]);
    node.stop();
}

#[test]
fn level_2_logs_replay_to_the_released_digests() {
    let fixtures = Fixtures::of_level(2);
    let digests = fixtures.read("other-digests");
    assert_eq!(digests.lines().count(), 6);
    for (name, digest) in digests.lines().map(|line| line.split_once(' ').unwrap()) {
        assert_eq!(replay(program(), &fixtures.directory(name)), digest, "{name}");
    }
}

#[test]
fn release_0_2_0_replays_what_this_version_appends() {
    let Some(old) = V0_2_0.binary() else { return };
    let fixtures = Fixtures::of_level(2);
    for name in ["data", "recovered", "restored"] {
        let node = fixtures.serve(name);
        node.run(&["send", "ledger", "open", r#"{"id":"bob","owner":"Bob","balance":1}"#]);
        node.stop();
        let data = fixtures.directory(name);
        assert_eq!(replay(&old, &data), replay(program(), &data), "{name}");
    }
}

#[test]
fn released_export_is_imported() {
    let export = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/2/ledger.ndjson");
    let data = tempfile::tempdir().unwrap();
    let node = NodeProcess::start(data.path(), "a", None);
    node.run(&["app", "install", &app("ledger-1").display().to_string()]);
    node.run(&["migrate", "start", "--from", export, "--app", "ledger"]);
    let alan = json_of(&node.run(&["get", "ledger", "accounts", "alan"]));
    assert_eq!(alan, json!({"owner": "Alan Turing", "balance": 250}));
    node.stop();
}
