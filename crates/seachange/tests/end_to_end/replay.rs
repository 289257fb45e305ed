//! `seachange replay` on a node's log, with the real binary and real modules.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{self, CommandLine, CommandOutput, app, assert_mentions, caught_up, cluster, program};
use crate::served::failed_start;

fn objects(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect()
}

fn of<'a>(objects: &'a [Value], what: &str) -> Vec<&'a Value> {
    objects.iter().filter(|object| object["what"] == what).collect()
}

/// Returns the contents of every file under a directory, by path.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    found
}

/// Copies a data directory without its lock file, as an operator would.
fn copy(from: &Path, to: &Path) {
    for (path, bytes) in files(from) {
        let name = path.strip_prefix(from).unwrap();
        if name != Path::new("lock") {
            let target = to.join(name);
            std::fs::create_dir_all(target.parent().unwrap()).unwrap();
            std::fs::write(target, bytes).unwrap();
        }
    }
}

struct Replays<'a> {
    line: &'a CommandLine,
    data: String,
}

impl Replays<'_> {
    fn run(&self, arguments: &[&str]) -> CommandOutput {
        let provided: Vec<&str> = [&["replay", "--data", &self.data], arguments].concat();
        self.line.run(&provided)
    }

    fn json(&self, arguments: &[&str]) -> Vec<Value> {
        let provided = self.run(&[arguments, &["--json"]].concat());
        assert_eq!(provided.code, 0, "{arguments:?}: {provided:?}");
        objects(&provided.out)
    }

    fn fails(&self, code: i32, arguments: &[&str]) -> String {
        let provided = self.run(arguments);
        assert_eq!(provided.code, code, "{arguments:?}: {provided:?}");
        provided.err
    }
}

/// Opens two accounts, and sends one transfer under version 1, one under version 2, and one after the revert.
fn run_workload(line: &CommandLine) {
    line.install("ledger-1");
    for (id, owner, balance) in [("ada", "Ada Lovelace", 1050), ("alan", "Alan Turing", 200)] {
        let open = json!({"id": id, "owner": owner, "balance": balance}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
    let transfer = json!({"from": "ada", "to": "alan", "amount": 50}).to_string();
    line.ok(&["send", "ledger", "transfer", &transfer]);
    line.ok(&["app", "upgrade", "ledger", &app("ledger-2").display().to_string()]);
    line.ok(&["send", "ledger", "transfer", &transfer]);
    let shown: Value = serde_json::from_str(&line.ok(&["app", "show", "ledger", "--json"])).unwrap();
    line.ok(&["change", "revert", &shown["reversible"].to_string()]);
    line.ok(&["send", "ledger", "transfer", &transfer]);
}

async fn stopped() -> (LocalCluster, CommandLine, tempfile::TempDir) {
    stopped_after(run_workload).await
}

async fn stopped_after(live: impl FnOnce(&CommandLine)) -> (LocalCluster, CommandLine, tempfile::TempDir) {
    let (mut cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    live(&line);
    let data = cluster.nodes()[0].data();
    line.error(1, "data_in_use", &["replay", "--data", &data.display().to_string()]);
    assert!(cluster.stop_node(0).await.unwrap().success());
    let directory = tempfile::tempdir().unwrap();
    copy(&data, directory.path());
    (cluster, line, directory)
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_verifies_digests_and_shows_past_state() {
    let (cluster, line, directory) = stopped().await;
    let replays = Replays {
        line: &line,
        data: directory.path().display().to_string(),
    };
    let before = files(directory.path());
    let all = replays.json(&[]);
    let digests = of(&all, "digest");
    let checkpoint = |digest: &&Value| digest["witness"] == "checkpoint";
    assert!(digests.iter().any(checkpoint), "{all:#?}");
    assert!(digests.iter().all(|digest| digest["equal"] == true), "{digests:?}");
    let end = of(&all, "end")[0];
    assert_eq!((&end["commands"], &end["digests_unequal"]), (&json!(5), &json!(0)));

    let switch = |rule: &&&Value| rule["version_before"] != rule["version_after"];
    let rules = of(&all, "rule");
    let switches: Vec<&Value> = rules.iter().filter(switch).copied().collect();
    let versions: Vec<_> = switches
        .iter()
        .map(|rule| (rule["version_before"].as_u64(), rule["version_after"].as_u64()))
        .collect();
    assert_eq!(versions, [(None, Some(1)), (Some(1), Some(2)), (Some(2), Some(1))]);
    let firsts = of(&all, "first_command");
    let replies: Vec<_> = firsts.iter().map(|first| first["answer"]["reply"].clone()).collect();
    assert_eq!(
        replies[1..],
        [
            json!({"from": 949, "to": 300, "fee": 1}),
            json!({"from": 899, "to": 350})
        ]
    );

    // Show the state at the upgrade, which is one entry before its first command.
    let upgraded = switches[1]["index"].to_string();
    let then = replays.json(&["--at-index", &upgraded, "--table", "ledger/accounts"]);
    let rows: Vec<_> = of(&then, "row").iter().map(|row| row["row"].clone()).collect();
    assert_eq!(rows.len(), 2);
    assert_eq!(rows[0]["key"], "ada");
    assert_eq!(
        rows[0]["document"],
        json!({"first": "Ada", "last": "Lovelace", "balance": {"amount": 1000, "currency": "USD"}}),
        "as version 2 reads it"
    );
    let last = end["index"].to_string();
    let events = replays.json(&["--at-index", &last, "--events", "ledger.transfers", "--limit", "2"]);
    let offsets: Vec<_> = of(&events, "event")
        .iter()
        .map(|event| event["event"]["offset"].clone())
        .collect();
    assert_eq!(offsets, [json!(1), json!(2)]);
    let one = replays.run(&["--at-index", &last, "--table", "ledger/accounts", "--limit", "1"]);
    assert!(one.out.contains("ada\t") && !one.out.contains("alan\t"), "{one:?}");
    assert!(one.err.contains("--limit"), "{one:?}");

    // Entries outside the log, and invalid combinations of flags.
    let past_end = (end["index"].as_u64().unwrap() + 1000).to_string();
    replays
        .run(&["--to-index", &past_end, "--json"])
        .error(1, "not_committed");
    assert!(
        replays
            .fails(1, &["--at-index", &last, "--table", "ledger/no"])
            .contains("no")
    );
    replays.fails(2, &["--at-index", &last, "--table", "ledger"]);
    replays.fails(2, &["--from-index", "9", "--to-index", "8"]);
    replays.fails(2, &["--from-index", "0"]);
    replays.fails(2, &["--table", "ledger/accounts"]);
    let elsewhere = tempfile::tempdir().unwrap();
    line.error(
        1,
        "no_node",
        &["replay", "--data", &elsewhere.path().display().to_string()],
    );
    assert_eq!(files(elsewhere.path()).len(), 0);
    assert!(
        files(directory.path()) == before,
        "replay must not modify the directory"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn candidate_version_is_compared_on_past_commands() {
    let (cluster, line, directory) = stopped().await;
    let replays = Replays {
        line: &line,
        data: directory.path().display().to_string(),
    };
    let all = replays.json(&[]);
    let opened = of(&all, "first_command")[0]["index"].to_string();
    let package = app("ledger-2").display().to_string();
    let compared = replays.json(&["--at-index", &opened, "--use", &package, "--diff", "--limit", "1"]);
    let responses = of(&compared, "answer_differs");
    assert_eq!(responses.len(), 1, "--limit caps the number of samples");
    assert_eq!(responses[0]["would_be"]["reply"]["last"], "Turing");
    assert_eq!(of(&compared, "compared")[0]["answers_different"], 4);

    // At this index, both accounts are open and no transfer has been made.
    let at = responses[0]["index"].to_string();
    let compared = replays.json(&["--at-index", &at, "--use", &package, "--diff"]);
    let responses = of(&compared, "answer_differs");
    assert_eq!(responses.len(), 3, "{compared:#?}");
    assert_eq!(responses[0]["was"]["reply"], json!({"from": 1000, "to": 250}));
    assert_eq!(
        responses[0]["would_be"]["reply"],
        json!({"from": 999, "to": 250, "fee": 1})
    );
    assert_eq!(of(&compared, "events_differ").len(), 2, "version 2 ran one of them");
    let end = of(&compared, "compared")[0];
    assert_eq!(end["answers_different"], 3);
    assert!(of(&compared, "digest").iter().all(|digest| digest["equal"] == true));
    let rows = of(&compared, "row_differs");
    assert!(!rows.is_empty(), "{compared:#?}");

    let text = replays.run(&["--at-index", &at, "--use", &package]);
    assert_eq!(text.code, 0, "{text:?}");
    assert_mentions(&text.out, &["3 commands", "3 replies"]);
    let old = app("ledger-1").display().to_string();
    let warned = replays.json(&["--at-index", &at, "--use", &old]);
    assert_eq!(of(&warned, "upgrade_refused")[0]["code"], "version_not_newer");
    let upgraded = of(&all, "first_command")[1]["index"].to_string();
    // Simulate a revert at that entry. Version 2 is available to convert its rows back to the old shape.
    let back = replays.json(&["--at-index", &upgraded, "--use", &old, "--diff"]);
    let refused: Vec<_> = of(&back, "upgrade_refused")
        .iter()
        .map(|it| it["code"].clone())
        .collect();
    assert_eq!(refused, ["version_not_newer", "shape_not_converted"]);
    assert_eq!(of(&back, "compared")[0]["tables"][0]["unread"], 0);
    replays.fails(2, &["--use", &package]);
    replays.fails(2, &["--at-index", &at, "--to-index", &at, "--use", &package]);
    cluster.stop().await;
}

/// Ledger 3 traps on a version 1 account whose balance is a multiple of 13. The original run ends with 988, which never
/// occurs under ledger 3.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_row_counts_as_difference() {
    let (cluster, line, directory) = stopped_after(|line| {
        line.install("ledger-1");
        for (id, owner, balance) in [("ada", "Ada Lovelace", 1050), ("alan", "Alan Turing", 200)] {
            let open = json!({"id": id, "owner": owner, "balance": balance}).to_string();
            line.ok(&["send", "ledger", "open", &open]);
        }
        for amount in [50, 12] {
            let transfer = json!({"from": "ada", "to": "alan", "amount": amount}).to_string();
            line.ok(&["send", "ledger", "transfer", &transfer]);
        }
    })
    .await;
    let replays = Replays {
        line: &line,
        data: directory.path().display().to_string(),
    };
    let opened = of(&replays.json(&[]), "first_command")[0]["index"].to_string();
    let package = app("ledger-3").display().to_string();
    let compared = replays.json(&["--at-index", &opened, "--use", &package, "--diff"]);
    let rows = of(&compared, "row_differs");
    let ada = rows
        .iter()
        .find(|row| row["was"]["key"] == "ada")
        .expect("ada's row differs");
    assert_eq!(ada["was"]["code"], "migration_failed", "{ada}");
    let detail = ada["was"]["detail"].as_str().unwrap();
    assert_mentions(detail, &["version 3", "trapped"]);
    assert_eq!(ada["would_be"]["document"]["balance"]["amount"], 986, "two fees");
    assert_eq!(of(&compared, "compared").len(), 1, "{compared:#?}");
    let text = replays.run(&["--at-index", &opened, "--use", &package, "--diff"]);
    assert!(
        text.code == 0 && text.out.contains("was       failed migration_failed: row \"ada\""),
        "{text:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recording_is_tested_without_cluster() {
    let (cluster, line, directory) = stopped().await;
    let replays = Replays {
        line: &line,
        data: directory.path().display().to_string(),
    };
    let all = replays.json(&[]);
    let firsts = of(&all, "first_command");
    let (first, upgraded) = (firsts[0]["index"].to_string(), firsts[1]["index"].as_u64().unwrap());
    let elsewhere = tempfile::tempdir().unwrap();
    let file = elsewhere.path().join("monday.recording").display().to_string();
    let before = (upgraded - 1).to_string();
    let recorded = replays.json(&["--from-index", &first, "--to-index", &before, "--record", &file]);
    assert_eq!(of(&recorded, "recorded")[0]["commands"], 3);
    let again = replays.fails(1, &["--from-index", &first, "--record", &file]);
    assert!(again.contains("already exists"), "{again}");
    replays.fails(2, &["--record", &file]);
    cluster.stop().await;

    let packages = ["ledger-1", "ledger-2", "flights-1"].map(|name| app(name).display().to_string());
    let same = objects(&line.ok(&["app", "test", &packages[0], &file, "--json"]));
    let compared = of(&same, "compared")[0];
    assert_eq!([&compared["commands"], &compared["answers_different"]], [3, 0]);
    let other = line.run(&["app", "test", &packages[1], &file, "--json"]);
    assert!(other.code == 1 && other.err.contains("recording_differs"), "{other:?}");
    let differences = objects(&other.out);
    let transfer = of(&differences, "answer_differs");
    let transfer = transfer.last().unwrap();
    assert_eq!(transfer["would_be"]["reply"], json!({"from": 999, "to": 250, "fee": 1}));
    assert_eq!(of(&differences, "events_differ").len(), 1);
    // Test the same version with a manifest that declares the expected differences and a downcast for its events.
    let meant = elsewhere.path().join("meant");
    std::fs::create_dir(&meant).unwrap();
    std::fs::copy(app("ledger-2").join("ledger.wasm"), meant.join("ledger.wasm")).unwrap();
    let manifest = std::fs::read_to_string(app("ledger-2").join("manifest.toml")).unwrap();
    let test_with = |differences: &str| {
        let text = format!(
            "{manifest}event_version = 2\n[[streams.downcasts]]\nfrom = 2\nto = 1\nprogram = 'del(.fee)'\n{differences}"
        );
        std::fs::write(meant.join("manifest.toml"), text).unwrap();
        line.run(&["app", "test", &meant.display().to_string(), &file, "--json"])
    };
    let events_alone = test_with("");
    assert_eq!(events_alone.code, 1, "{events_alone:?}");
    let differences = objects(&events_alone.out);
    assert!(of(&differences, "events_differ").is_empty() && !of(&differences, "answer_differs").is_empty());
    let all = test_with(
        "[[expected_differences]]\nat = \"reply:transfer\"\nwhen = '.new.fee == 1'\n\
         [[expected_differences]]\nat = \"reply:open\"\n\
         [[expected_differences]]\nat = \"rows:accounts\"\n",
    );
    assert_eq!(all.code, 0, "{all:?}");
    let foreign = line.error(1, "version_refused", &["app", "test", &packages[2], &file]);
    assert_mentions(&foreign, &["flights", "ledger"]);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let damaged = line.fails(1, &["app", "test", &packages[0], &file]);
    assert!(damaged.contains(&file) && damaged.contains("checksum"), "{damaged}");
    assert!(
        damaged.contains("--record FILE") && !damaged.contains("join"),
        "{damaged}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_is_reported_and_shown_in_replay() {
    let (cluster, line, directory) = stopped_after(|line| {
        line.install("ledger-1");
        let rows = tempfile::NamedTempFile::new().unwrap();
        // There are more rows than a purge deletes in one entry.
        let account = |id| json!({"id": format!("a{id}"), "owner": "Ada Lovelace", "balance": 1}).to_string() + "\n";
        std::fs::write(rows.path(), (0..1001).map(account).collect::<String>()).unwrap();
        line.ok(&["send", "ledger", "open", "--file", &rows.path().display().to_string()]);
        line.fails(1, &["send", "nothing", "open", "{}"]);
        line.ok(&["app", "remove", "ledger", "--reason", "moved"]);
        for request in [
            &["get", "ledger", "accounts", "a1"][..],
            &["scan", "ledger", "accounts"],
            &["query", "ledger", "total"],
            &["send", "ledger", "open", "{}"],
        ] {
            let error = line.fails(1, request);
            assert_mentions(&error, &["(unknown_application)", "(moved)", "entry "]);
            assert!(error.contains("(unknown_application)"), "{request:?}: {error}");
        }
        assert!(
            line.ok(&["app", "purge", "ledger", "--permanent"])
                .contains("in 2 steps")
        );
        assert!(
            line.fails(1, &["get", "ledger", "accounts", "a1"])
                .contains("unknown_application")
        );
    })
    .await;
    let replays = Replays {
        line: &line,
        data: directory.path().display().to_string(),
    };
    let all = replays.json(&[]);
    let rules = of(&all, "rule");
    let shown: Vec<_> = rules
        .iter()
        .filter(|rule| rule["change"].is_null() && rule["application"] == "ledger")
        .map(|rule| {
            let what = rule["detail"].as_str().unwrap().split(':').next().unwrap();
            (what, rule["version_before"].as_u64(), rule["version_after"].as_u64())
        })
        .collect();
    assert_eq!(
        shown,
        [
            ("removed", Some(1), None),
            ("purge started", None, None),
            ("purged", None, None)
        ]
    );
    let end = of(&all, "end")[0];
    let failed = &end["first_failed"];
    assert_eq!(
        (&end["failed"], &failed["application"]),
        (&json!(2), &json!("nothing")),
        "{end}"
    );
    assert_eq!(failed["code"], "unknown_application");
    let text = replays.run(&[]).out;
    assert_mentions(&text, &["[version 1 → none]", &format!("entry {}", failed["index"])]);
    cluster.stop().await;
}

/// Returns the number of entries in a directory.
fn entry_count(directory: &Path) -> usize {
    std::fs::read_dir(directory).unwrap().count()
}

#[tokio::test(flavor = "multi_thread")]
async fn running_follower_is_copied_and_replayed() {
    let (cluster, _environment) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    run_workload(&line);
    let leader = cluster.leader().await.unwrap();
    let index = caught_up(&cluster).await[0].applied;
    let address = cluster.nodes()[(leader + 1) % 3].http().to_owned();
    let directory = tempfile::tempdir().unwrap();
    let (scratch, retained) = (directory.path().join("scratch"), directory.path().join("kept"));
    std::fs::create_dir(&scratch).unwrap();
    let replay = |arguments: &[&str]| {
        let mut command = Command::new(program());
        command.arg("replay").args(arguments).env("TMPDIR", &scratch);
        binary::run(&mut command)
    };

    let url = format!("http://{address}");
    let provided = replay(&["--from", &url, "--json"]);
    assert_eq!(provided.code, 0, "{provided:?}");
    let all = objects(&provided.out);
    let switches: Vec<_> = of(&all, "rule")
        .iter()
        .map(|rule| (rule["version_before"].as_u64(), rule["version_after"].as_u64()))
        .filter(|(before, after)| before != after)
        .collect();
    assert_eq!(switches, [(None, Some(1)), (Some(1), Some(2)), (Some(2), Some(1))]);
    let request: Vec<_> = of(&all, "digest")
        .into_iter()
        .filter(|it| it["witness"] == "asked")
        .collect();
    assert_eq!(request.len(), 1, "{all:#?}");
    assert_eq!(request[0]["equal"], true);
    // The follower reports the digest of its applied index, and its log can already contain later entries.
    assert!(request[0]["index"].as_u64() >= Some(index), "{all:#?}");
    let (copied, end) = (of(&all, "copied")[0], of(&all, "end")[0]);
    assert_eq!((&copied["from"], &copied["start"]), (&json!(address), &json!(0)));
    assert_eq!((&end["digests_unequal"], &end["commands"]), (&json!(0), &json!(5)));
    assert_eq!(entry_count(&scratch), 0, "the copy was removed");

    // A retained copy can be replayed without the node, but cannot be used to serve.
    let keep = retained.display().to_string();
    let text = replay(&["--from", &url, "--keep", &keep]);
    assert!(text.code == 0 && text.out.contains(&keep), "{text:?}");

    let again = replay(&["--from", &url, "--keep", &keep]);
    assert!(again.code == 1 && again.err.contains(&keep), "{again:?}");
    cluster.stop().await;
    let offline = replay(&["--data", &keep, "--json"]);
    assert_eq!(offline.code, 0, "{offline:?}");
    let offline = objects(&offline.out);
    assert_eq!(of(&offline, "end")[0]["digests_unequal"], 0);
    assert!(
        of(&offline, "digest")
            .iter()
            .any(|it| it["witness"] == "asked" && it["equal"] == true),
        "{offline:#?}"
    );
    let log = std::path::Path::new(&keep).join("log/00000000000000000001.log");
    let whole = std::fs::read(&log).unwrap();
    let mut damaged = whole.clone();
    damaged[5000] ^= 1;
    std::fs::write(&log, damaged).unwrap();
    let error = replay(&["--data", &keep, "--json"]).error(1, "unreadable");
    assert_mentions(&error, &[&log.display().to_string(), "seachange replay --from"]);
    std::fs::write(&log, whole).unwrap();
    let served = failed_start(&keep, &[]);
    assert!(served.code != 0 && served.err.contains("cannot serve"), "{served:?}");

    // The node is no longer running.
    assert_mentions(
        &replay(&["--from", &url, "--json"]).error(3, "unavailable"),
        &[&address],
    );
    assert_eq!(entry_count(&scratch), 0, "a failed copy must be removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_copy_is_reported_and_cleaned_up() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("ledger-1");
    let address = cluster.addresses()[0].clone();
    let admin = client::Admin::new(environment.clone(), client::Options::new([address.clone()])).unwrap();
    let other = admin.begin_copy().await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let keep = directory.path().join("kept").display().to_string();
    line.error(1, "copy_under_way", &["replay", "--from", &address, "--keep", &keep]);
    assert_eq!(entry_count(directory.path().join("kept").as_path()), 0);
    admin.end_copy(&other.copy).await.unwrap();
    line.ok(&["replay", "--from", &address, "--keep", &keep]);

    line.error(
        1,
        "not_committed",
        &["replay", "--from", &address, "--to-index", "100000"],
    );
    // A socket that is bound but does not listen refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let [http, https] = ["http", "https"].map(|scheme| format!("{scheme}://{}", socket.local_addr().unwrap()));
    for (wrong, code) in [(&*http, 3), (&*https, 2), ("127.0.0.1", 2)] {
        assert_eq!(line.run(&["replay", "--from", wrong]).code, code, "{wrong}");
    }
    for wrong in [
        &["replay"][..],
        &["replay", "--from", &address, "--data", &keep],
        &["replay", "--data", "x", "--keep", "y"],
    ] {
        assert_eq!(line.run(wrong).code, 2, "{wrong:?}");
    }
    cluster.stop().await;
}

/// Returns a package whose command replies with a random number. Version 2 selects the keyed generator.
fn lottery(version: u32) -> tempfile::TempDir {
    let (directory, marker) = (
        tempfile::tempdir().unwrap(),
        if version == 2 {
            "seachange_keyed_random"
        } else {
            "unused"
        },
    );
    let text = format!(
        r#"(module (import "app_1" "random" (func $random (result i64))) (memory (export "memory") 1)
            (func (export "{marker}"))
            (func (export "abi_version") (result i32) (i32.const 1))
            (func (export "buffer") (param i32) (result i32) (i32.const 64))
            (func (export "apply") (export "query") (export "migrate") (param i32 i32) (result i64)
              (i64.store (i32.const 1)
                (i64.or (i64.and (call $random) (i64.const 0x0707070707070707)) (i64.const 0x3030303030303031)))
              (i64.const 9)))"#
    );
    let manifest =
        format!("application = 'lottery'\nversion = {version}\nmodule = 'm.wasm'\ncommands = [{{ name = 'draw' }}]");
    std::fs::write(directory.path().join("m.wasm"), wat::parse_str(text).unwrap()).unwrap();
    std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilt_module_is_compared_with_equal_numbers() {
    let ((cluster, _), packages) = (cluster(1).await, [1, 2].map(lottery));
    let (line, [old, new]) = (
        CommandLine::of(&cluster),
        packages.each_ref().map(|it| it.path().to_str().unwrap()),
    );
    line.ok(&["app", "install", old]);
    let draw = || line.json(&["send", "lottery", "draw", "null"])["index"].to_string();
    let first = draw();
    std::thread::scope(|scope| {
        let rehearsal =
            scope.spawn(|| line.ok(&["app", "upgrade", "lottery", new, "--rehearse", "3", "--only-rehearse"]));
        while !rehearsal.is_finished() {
            draw();
        }
    });
    let found = objects(&line.ok(&[
        "replay",
        "--from",
        cluster.nodes()[0].http(),
        "--at-index",
        &first,
        "--use",
        new,
        "--json",
    ]));
    let compared = of(&found, "compared")[0];
    assert!(
        compared["commands"].as_u64() >= Some(3) && compared["answers_different"] == 0,
        "{compared}"
    );
}
