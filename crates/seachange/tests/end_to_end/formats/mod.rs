//! This version reads the files that each release wrote. `tests/formats/README.md` describes the fixtures.

mod level_3;
mod level_4;
mod recorded;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::binary::{CommandLine, app, program, run};
use crate::releases::V0_2_0;
use crate::served::{NodeProcess, json_of};

/// The fixtures of one release, with their archives extracted.
struct Fixtures {
    level: u16,
    committed: PathBuf,
    unpacked: tempfile::TempDir,
}

impl Fixtures {
    fn all() -> impl Iterator<Item = Fixtures> {
        [1, 2, 3, 4].into_iter().map(Fixtures::of_level)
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
        Fixtures {
            level,
            committed,
            unpacked,
        }
    }

    /// Returns the path of an extracted file or directory.
    fn path(&self, name: &str) -> String {
        self.unpacked.path().join(name).display().to_string()
    }

    fn url(&self, directory: &str) -> String {
        format!("file://{}", self.path(directory))
    }

    fn file(&self, name: &str) -> String {
        self.committed.join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap().trim_end().to_owned()
    }

    fn serve(&self, directory: &str) -> NodeProcess {
        NodeProcess::start(Path::new(&self.path(directory)), "a", None)
    }

    fn restore(&self) -> NodeProcess {
        // From level 4, `data` has an entry that the backup lacks.
        let digest = if self.level < 4 { "digest" } else { "backup-digest" };
        self.restore_from(&self.path("backup"), digest)
    }

    /// Restores a backup of `data` with its tokens, compares its digest with the file `digest`, and starts the node.
    fn restore_from(&self, backup: &str, digest: &str) -> NodeProcess {
        let data = self.path("from-backup");
        let restore = ["restore", "--from", backup, "--data", &data, "--keep-tokens", "--json"];
        assert_eq!(json_of(&ok(program(), &restore))["digest"], self.read(digest));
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

/// Raises the level to `level`, once the node has registered its new binary.
async fn raise(node: &NodeProcess, level: u16) {
    let is_next = || json_of(&node.run(&["level", "show", "--json"]))["next"]["level"] == level;
    crate::wait::until(&environment::real::environment(), "the registration", is_next).await;
    assert_eq!(json_of(&node.run(&["level", "raise", "--json"]))["level"], level);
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
        (&["audit"], "create orders"),
    ];
    for (arguments, expected) in checks {
        let output = node.run(arguments);
        assert!(output.contains(expected), "{arguments:?}: {output}");
    }
    assert_blob_and_tokens(fixtures, node);
}

fn assert_blob_and_tokens(fixtures: &Fixtures, node: &NodeProcess) {
    let cover = node.run(&["get", "documents", "covers", "dune", "--blob", "value"]);
    assert!(cover == "x".repeat(600_000), "the blob has {} bytes", cover.len());
    let valid = [
        "access",
        "show",
        "--json",
        "--token-file",
        &fixtures.file("clerk.token"),
    ];
    assert_eq!(json_of(&node.run(&valid))["you"], "clerk");
    let revoked = ["access", "show", "--token-file", &fixtures.file("revoked.token")];
    let error = CommandLine::at(node.http().to_owned()).fails(1, &revoked);
    assert!(error.contains("unauthenticated"), "{error}");
}

#[test]
fn released_data_directories_open_and_accept_writes() {
    for fixtures in Fixtures::all() {
        let data = fixtures.path("data");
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

#[tokio::test]
async fn level_2_data_survives_restore_and_raise() {
    let fixtures = Fixtures::of_level(2);
    let restored = fixtures.restore();
    assert_level_2_data(&fixtures, &restored);
    restored.stop();

    let node = fixtures.serve("data");
    assert_level_2_data(&fixtures, &node);
    for level in 3..=machine::LEVEL_MAX.0 {
        raise(&node, level).await;
    }
    node.stop();
    let node = fixtures.serve("data");
    assert_level_2_data(&fixtures, &node);
    node.run(&["verify"]);
    node.stop();
}

#[test]
fn released_logs_replay_to_their_digests() {
    for (level, directories) in [(2, 6), (3, 8), (4, 15)] {
        let fixtures = Fixtures::of_level(level);
        let digests = fixtures.read("other-digests");
        assert_eq!(digests.lines().count(), directories);
        for (name, digest) in digests.lines().map(|line| line.split_once(' ').unwrap()) {
            assert_eq!(replay(program(), &fixtures.path(name)), digest, "{level}/{name}");
        }
    }
}

#[test]
#[ignore = "requires release 0.2.0"]
fn release_0_2_0_replays_what_this_version_appends() {
    let old = V0_2_0.program();
    let fixtures = Fixtures::of_level(2);
    for name in ["data", "recovered", "restored"] {
        let node = fixtures.serve(name);
        node.run(&["send", "ledger", "open", r#"{"id":"bob","owner":"Bob","balance":1}"#]);
        node.stop();
        let data = fixtures.path(name);
        assert_eq!(replay(&old, &data), replay(program(), &data), "{name}");
    }
}

#[test]
fn released_exports_are_imported() {
    for fixtures in [2, 3, 4].map(Fixtures::of_level) {
        let export = fixtures.file("ledger.ndjson");
        let node = fixtures.serve("empty");
        node.run(&["app", "install", &app("ledger-1").display().to_string()]);
        node.run(&["migrate", "start", "--from", &export, "--app", "ledger"]);
        let alan = json_of(&node.run(&["get", "ledger", "accounts", "alan"]));
        assert_eq!(alan, json!({"owner": "Alan Turing", "balance": 250}));
        node.stop();
    }
}
