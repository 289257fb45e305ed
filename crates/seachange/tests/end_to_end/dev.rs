//! `seachange app dev`, which installs each build immediately.

use std::io::{BufRead, BufReader, PipeReader};
use std::path::Path;
use std::process::{Child, Command};

use serde_json::Value;

use crate::binary::{CommandLine, app, assert_mentions, cluster, program, run};
use crate::served::SMALL_SEGMENTS;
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

    let drafted = std::fs::read_to_string(&manifest).unwrap();
    std::fs::write(&manifest, drafted.replace(migration, "")).unwrap();
    let mut watching = line.follow(&["app", "dev", path, "--build", "grep -q _draft manifest.toml"]);
    watching.until_error("Fix the error");
    std::fs::write(&manifest, drafted).unwrap();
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

#[tokio::test(flavor = "multi_thread")]
async fn open_cutover_stays_revertible() {
    let ((source, _blue), (target, _green)) = (cluster(1).await, cluster(1).await);
    let (line, directory) = (CommandLine::of(&target), package("ledger-2", "ledger.wasm", |it| it));
    CommandLine::of(&source).install("ledger-1");
    line.install("ledger-1");
    let (from, path) = (source.nodes()[0].http(), directory.path().to_str().unwrap());
    line.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    line.ok(&["migrate", "switch", "--from", from]);
    let dry_run = line.run_json(&["app", "upgrade", "ledger", path, "--finalize", "--dry-run"]);
    assert_mentions(&dry_run.out, &["open cutover"]);
    line.fails(6, &["app", "dev", path, "--once"]);
    line.ok(&["migrate", "revert"]);
}

/// A project whose command `note` writes a row, and whose command and query log a word.
struct Notes(tempfile::TempDir);

impl Notes {
    fn new() -> Notes {
        let notes = Notes(tempfile::tempdir().unwrap());
        let manifest = "application = 'notes'\nversion = 1\nmodule = 'notes.wasm'\ncommands = [{ name = 'note' }]\n\
             queries = [{ name = 'ask' }]\n[[tables]]\nname = 'rows'\n\
             schema = { type = 'object', properties = { text = { type = 'string' } } }\n";
        std::fs::write(notes.path("manifest.toml"), manifest).unwrap();
        notes.edit("first");
        notes
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Replaces the module. Only its data depends on the word, which has five letters.
    fn edit(&self, word: &str) {
        let module = format!(
            r#"(module
            (import "app_1" "put" (func $put (param i32 i32 i32 i32 i32 i32)))
            (memory (export "memory") 1)
            (global (export "app_1_messages") i32 (i32.const 16))
            (data (i32.const 16) "\40\00\00\00\06") (data (i32.const 64) "{word}\n") (data (i32.const 80) "rowsk{{}}")
            (func (export "abi_version") (result i32) (i32.const 1))
            (func (export "buffer") (param i32) (result i32) (i32.const 1024))
            (func (export "apply") (param i32 i32) (result i64)
                (call $put (i32.const 80) (i32.const 4) (i32.const 84) (i32.const 1) (i32.const 85) (i32.const 2))
                (i64.const 1))
            (func (export "query") (export "migrate") (param i32 i32) (result i64) (i64.const 1)))"#
        );
        std::fs::write(self.path(".new"), wat::parse_str(module).unwrap()).unwrap();
        std::fs::rename(self.path(".new"), self.path("notes.wasm")).unwrap();
    }

    /// Runs `app dev` without a configured address.
    fn dev(&self, flags: &[&str]) -> Dev {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut command = Command::new(program());
        command.args(["app", "dev"]).args(flags).current_dir(self.0.path());
        command.env_remove("SEACHANGE_AT").env_remove("SEACHANGE_CONTEXT");
        command.env("XDG_CONFIG_HOME", self.0.path());
        Dev {
            process: command
                .stdout(writer.try_clone().unwrap())
                .stderr(writer)
                .spawn()
                .unwrap(),
            output: BufReader::new(reader),
        }
    }

    /// Runs `app dev` with its own node, until the build is active as `version`.
    fn dev_with_node(&self, flags: &[&str], version: u32) -> (Dev, CommandLine) {
        let node = format!("--http 127.0.0.1:0 {}", SMALL_SEGMENTS.join(" "));
        let mut dev = self.dev(&[flags, &["--node-flags", &node]].concat());
        let started = dev.until("127.0.0.1:");
        let address = started.split([' ', ',']).find(|word| word.starts_with("127.0.0.1:"));
        let output = dev.until(&format!("as version {version}"));
        assert!(!output.contains("[notes"), "{output}");
        (dev, CommandLine::at(address.unwrap().to_owned()))
    }
}

/// A running `app dev`, with both of its output streams.
struct Dev {
    process: Child,
    output: BufReader<PipeReader>,
}

impl Dev {
    fn until(&mut self, expected: &str) -> String {
        let mut read = String::new();
        while !read.contains(expected) {
            assert!(self.output.read_line(&mut read).unwrap() > 0, "no {expected:?}: {read}");
        }
        read
    }

    fn stop(mut self) {
        run(Command::new("kill").args(["-TERM", &self.process.id().to_string()]));
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn own_node_keeps_data_until_reset() {
    let notes = Notes::new();
    let (mut dev, line) = notes.dev_with_node(&["--client", "notes.ts", "--library", "library"], 1);
    line.ok(&["send", "notes", "note", "{}"]);
    dev.until("] first");
    notes.edit("other");
    dev.until("as version 2");
    let client = std::fs::read_to_string(notes.path("notes.ts")).unwrap();
    assert_mentions(&client, &["{ version: 2 }", "Table<RowsRow>"]);
    line.ok(&["query", "notes", "ask"]);
    dev.until("] other");
    let manifest = std::fs::read_to_string(notes.path("manifest.toml")).unwrap();
    let stricter = manifest.replace("properties", "required = ['text'], properties");
    std::fs::write(notes.path("manifest.toml"), stricter).unwrap();
    dev.until("--reset");
    std::fs::write(notes.path("manifest.toml"), manifest).unwrap();
    dev.until("as version 3");

    let mut second = notes.dev(&["--reset", "--node-flags", "--http 127.0.0.1:0"]);
    second.until(".seachange-node");
    assert_eq!(second.process.wait().unwrap().code(), Some(1));
    dev.stop();

    let mut mistyped = notes.dev(&["--reset", "--node-flags", "--http 127.0.0.1:0 --no-such-flag"]);
    mistyped.until("--no-such-flag");
    assert_eq!(mistyped.process.wait().unwrap().code(), Some(1));

    let (dev, line) = notes.dev_with_node(&[], 4);
    assert_eq!(line.ok(&["get", "notes", "rows", "k"]), "{}");
    dev.stop();
    let (dev, line) = notes.dev_with_node(&["--reset"], 1);
    line.error(1, "row_not_found", &["get", "notes", "rows", "k"]);
    dev.stop();
}

#[tokio::test]
async fn failed_start_quotes_the_node() {
    let environment = environment::real::environment();
    let taken = environment.network.bind("127.0.0.1:0").await.unwrap();
    let (notes, address) = (Notes::new(), taken.local_addr().to_string());
    let mut dev = notes.dev(&["--node-flags", &format!("--http={address}")]);
    dev.until(&address);
    assert_eq!(dev.process.wait().unwrap().code(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_node_is_followed_but_never_reset() {
    let (cluster, _environment) = cluster(1).await;
    let (line, notes) = (CommandLine::of(&cluster), Notes::new());
    let mut dev = notes.dev(&["--at", cluster.nodes()[0].http()]);
    dev.until("as version 1");
    line.ok(&["send", "notes", "note", "{}"]);
    dev.until("] first");
    drop(dev);
    line.error(2, "usage", &["app", "dev", &notes.path(""), "--reset"]);
    assert!(!Path::new(&notes.path(".seachange-node")).exists());
    assert_eq!(line.ok(&["get", "notes", "rows", "k"]), "{}");

    let library = notes.path("library");
    let client = line.ok(&["app", "client", "notes", "--lang", "typescript", "--library", &library]);
    assert_mentions(&client, &["Table<RowsRow>", "\"text\"?: string"]);
}
