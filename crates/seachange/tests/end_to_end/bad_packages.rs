//! Invalid modules and manifests, and upgrades that are not allowed.

use std::path::Path;

use client::wire::Verdict;
use machine::Digest;
use serde_json::Value;

use crate::bad_input::{BadInputFixture, http};
use crate::binary::{app, assert_mentions, checks_with};

/// Returns the source of a WAT application, which each case corrupts.
fn counter() -> String {
    std::fs::read_to_string(app("counter-wat").join("counter.wat")).unwrap()
}

fn wasm(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap()
}

fn corrupted(from: &str, to: &str) -> Vec<u8> {
    let text = counter();
    assert!(text.contains(from), "{from}");
    wasm(&text.replacen(from, to, 1))
}

fn with_start_function(start: &str) -> Vec<u8> {
    let memory = r#"(memory (export "memory") 32)"#;
    corrupted(memory, &format!("{memory} {start}"))
}

const COUNTER: &str = r#"
application = "counter"
version = 1
module = "counter.wasm"
commands = [{ name = "count" }]
tables = [{ name = "counters" }]
streams = [{ name = "counter.counted" }]
"#;

fn package(manifest: &str, module: &[u8]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
    std::fs::write(directory.path().join("counter.wasm"), module).unwrap();
    directory
}

fn text_of(path: &Path) -> String {
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_module_is_rejected_with_reason() {
    let fixture = BadInputFixture::new().await;
    let line = &fixture.line;
    let too_large = [wasm("(module)"), vec![0; 8 << 20]].concat();
    let trapping = with_start_function("(func $start unreachable) (start $start)");
    // The CLI rejects an unreadable module locally, without contacting the cluster.
    let (unread, refused) = (1, 6);
    for (code, module, expected) in [
        (unread, b"#!/bin/sh".to_vec(), "not a WASM module"),
        (unread, too_large, "exceeds the limit"),
        (refused, b"\0asm\x01\0\0\0garbage".to_vec(), "not valid WebAssembly"),
        (refused, wasm("(module)"), "does not export its memory"),
        (
            refused,
            corrupted(r#"(export "apply")"#, r#"(export "apples")"#),
            "apply",
        ),
        (
            refused,
            corrupted(r#""app_1" "emit""#, r#""wasi_snapshot_preview1" "fd_write""#),
            "wasi_snapshot_preview1",
        ),
        (
            refused,
            corrupted("(result i32) (i32.const 1))", "(result i32) (i32.const 2))"),
            "abi_version returns 2",
        ),
        (refused, trapping.clone(), "starting it trapped"),
        (
            refused,
            with_start_function("(func $start (loop (br 0))) (start $start)"),
            "used up its fuel",
        ),
    ] {
        let directory = package(COUNTER, &module);
        let error = line.fails(code, &["app", "install", &text_of(directory.path())]);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let changes = line.ok(&["change", "list", "--json"]);
    assert_eq!(
        changes.lines().count(),
        1,
        "only ledger should have been planned: {changes}"
    );

    // If a client plans over HTTP without validating the module first, the nodes report the problem before the switch.
    let digest = Digest::of(&trapping);
    let (status, response) = http(&fixture, "PUT", &format!("/v1/modules/{digest}"), &trapping).await;
    assert_eq!(status, 200, "{response}");
    let plan = format!(r#"{{"manifest":{{"application":"counter","version":1}},"code":{{"module":"{digest}"}}}}"#);
    let (status, response) = http(&fixture, "POST", "/v1/changes", plan.as_bytes()).await;
    assert_eq!(status, 200, "{response}");
    let planned: Value = serde_json::from_str(&response).unwrap();
    let change = planned["change"].to_string();
    let mut watch = line.follow(&["change", "watch", &change, "--json"]);
    let blocker = loop {
        let mut blocker = watch.json()["blockers"][0].take();
        if blocker["code"] == "mending" {
            break blocker["what"].take();
        }
    };
    assert_mentions(blocker.as_str().unwrap(), &["trapped"]);
    line.ok(&["change", "abort", &change]);
    assert_eq!(watch.ended().code, 0, "the watch should have ended");
    fixture.check_ignoring_modules().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn module_with_wrong_digest_is_rejected() {
    let fixture = BadInputFixture::new().await;
    let module = wasm(&counter());
    let digest = Digest::of(b"something else");
    let (status, response) = http(&fixture, "PUT", &format!("/v1/modules/{digest}"), &module).await;
    let problem: Value = serde_json::from_str(&response).unwrap();
    assert_eq!(
        (status, problem["code"].as_str()),
        (422, Some("module_digest_mismatch")),
        "{response}"
    );
    for path in ["/v1/modules/none", "/v1/modules/zz"] {
        let (status, response) = http(&fixture, "PUT", path, &module).await;
        assert_eq!(status, 400, "{path}: {response}");
    }
    let plan = format!(r#"{{"manifest":{{"application":"counter","version":1}},"code":{{"module":"{digest}"}}}}"#);
    let (status, response) = http(&fixture, "POST", "/v1/changes", plan.as_bytes()).await;
    assert_eq!(status, 409, "{response}");
    assert!(response.contains("module_incomplete"), "{response}");
    fixture.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_manifest_is_rejected_with_reason() {
    let fixture = BadInputFixture::new().await;
    let module = wasm(&counter());
    let names = |count: usize| {
        let names: Vec<String> = (0..count).map(|n| format!("{{ name = \"q{n}\" }}")).collect();
        names.join(",")
    };
    let with = |lines: &str| format!("{COUNTER}\n{lines}");
    let replaced = |from: &str, to: &str| {
        assert!(COUNTER.contains(from));
        COUNTER.replacen(from, to, 1)
    };
    for (manifest, expected) in [
        ("application = ".to_owned(), "manifest"),
        (replaced("version = 1", "version = 0"), "version must be at least 1"),
        (replaced("version = 1", "version = -1"), "manifest"),
        (replaced("\"counter\"", "\"Counter\""), "invalid application name"),
        (
            replaced("\"counter\"", &format!("\"{}\"", "c".repeat(65))),
            "invalid application name",
        ),
        (replaced("counter.counted", "ledger.transfers"), "counter.NAME"),
        (
            replaced("{ name = \"count\" }", "{ name = \"count\" }, { name = \"count\" }"),
            "twice",
        ),
        (
            replaced(
                "{ name = \"counters\" }",
                "{ name = \"counters\" }, { name = \"counters\" }",
            ),
            "twice",
        ),
        (
            replaced(
                "{ name = \"counter.counted\" }",
                "{ name = \"counter.a\" }, { name = \"counter.a\" }",
            ),
            "twice",
        ),
        (with("queries = [{ name = \"a\" }, { name = \"a\" }]"), "twice"),
        (
            replaced("{ name = \"count\" }", "{ name = \"count\", versions = [] }"),
            "at least one payload version",
        ),
        (
            replaced("{ name = \"count\" }", "{ name = \"count\", versions = [0] }"),
            "versions start at 1",
        ),
        (
            replaced("{ name = \"counters\" }", "{ name = \"counters\", shape = 0 }"),
            "shapes start at 1",
        ),
        (
            replaced(
                "{ name = \"counters\" }",
                "{ name = \"counters\", shape = 2, converts = [2] }",
            ),
            "`converts`",
        ),
        (with("tabels = []"), "tabels"),
        (with(&format!("queries = [{}]", names(257))), "257 queries"),
        (
            with(&format!("about = \"{}\"", "x".repeat(64 << 10))),
            &format!("{} bytes", machine::limits::MANIFEST_BYTES_MAX),
        ),
    ] {
        let directory = package(&manifest, &module);
        // The CLI rejects an unparsable manifest locally, without contacting the cluster.
        let code = if ["manifest", "tabels"].contains(&expected) {
            1
        } else {
            6
        };
        let error = fixture
            .line
            .fails(code, &["app", "install", &text_of(directory.path())]);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let apps = fixture.line.ok(&["app", "list"]);
    assert!(!apps.contains("counter"), "{apps}");
    fixture.check_ignoring_modules().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn manifest_error_names_its_line() {
    let fixture = BadInputFixture::new().await;
    let module = wasm(&counter());
    let valid = "application = 'counter'; version = 1; module = 'counter.wasm'; endpoints = ['bank']; \
         [[commands]]; name = 'first'; internal = true; schemas = [{ schema = true }]; \
         [[commands]]; name = 'count'; versions = [3]; [[tables]]; name = 'a'; [[tables]]; name = 'b'; \
         [[moves]]; from = 'a'; to = 'b'; fields = ['x']";
    // A semicolon separates lines, and a comment marks the line with the mistake.
    for (exit, mistake) in [
        (1, "[[tables]]; nmae = 'c' #"),
        (1, "[[commands.schemas]]; file = 'missing.json' #"),
        (6, "[[tables]]; name = 'a' #"),
        (6, "[[queries]]; name = 'Total' #"),
        (6, "[[tables]]; name = 'c'; converts = [1] #"),
        (6, "[[tables]]; name = 'c'; chain = [1] #"),
        (
            6,
            "[[tables.indexes]]; name = 'i'; fields = ['x']; [[tables.indexes]] #; name = 'j'; fields = []",
        ),
        (6, "[[commands.schemas]] #; version = 9; schema = true"),
        (6, "[[commands.schemas]] #; schema = 1"),
        (6, "[[commands.upcasts]] #; from = 1; to = 2; program = '.'"),
        (6, "[[streams]]; name = 'counter.a'; event_version = 0 #"),
        (
            6,
            "[[streams]]; name = 'counter.a'; downcasts = [; { from = 2, to = 2, program = '.' } #; ]",
        ),
        (6, "[[expected_differences]]; at = 'nowhere' #"),
        (6, "[[moves]] #; from = 'c'; to = 'd'"),
        (6, "[[moves]] #; from = 'c'; to = 'b'; fields = ['y']; document = '.'"),
        (6, "[[moves]]; from = 'c'; to = 'b'; document = '.'; back = '.[' #"),
    ] {
        let manifest = format!("{valid}; {mistake}").replace("; ", "\n");
        let line = manifest.lines().position(|line| line.ends_with('#')).unwrap() + 1;
        let directory = package(&manifest, &module);
        let error = fixture
            .line
            .fails(exit, &["app", "install", &text_of(directory.path())]);
        assert!(
            error.contains(&format!("line {line}")),
            "line {line} of {mistake}: {error}"
        );
    }
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_plan_identifies_its_cause() {
    let fixture = BadInputFixture::new().await;
    for (declarations, field, expected) in [
        (
            r#""tables":[{"name":"a"},{"n/me":"b"}]"#,
            "pointer",
            "/manifest/tables/1/n~1me",
        ),
        (
            r#""tables":[{"name":"a","shape":0}]"#,
            "pointer",
            "/manifest/tables/0/shape",
        ),
        (r#""endpoints":["http://bank"]"#, "pointer", "/manifest/endpoints"),
        (r#""about":"other""#, "reason", "version_not_newer"),
        (r#""about":"other""#, "pointer", "/manifest/version"),
    ] {
        let manifest = format!(r#"{{"application":"ledger","version":1,{declarations}}}"#);
        let plan = format!(r#"{{"manifest":{manifest},"code":{{"native":true}}}}"#);
        let (_, response) = http(&fixture, "POST", "/v1/changes", plan.as_bytes()).await;
        let problem: Value = serde_json::from_str(&response).unwrap();
        assert_eq!(problem[field], expected, "{response}");
    }
    fixture.cluster.stop().await;
}

/// Returns a package of the example ledger with a modified manifest.
fn ledger(version: u32, change: impl Fn(String) -> String) -> tempfile::TempDir {
    let from = app("ledger-2");
    let manifest = std::fs::read_to_string(from.join("manifest.toml")).unwrap();
    let manifest = change(manifest.replacen("version = 2", &format!("version = {version}"), 1));
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
    std::fs::copy(from.join("ledger.wasm"), directory.path().join("ledger.wasm")).unwrap();
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicts_and_limits_name_their_line() {
    let fixture = BadInputFixture::new().await;
    let large = format!("[config] #\ntext = '{}'\n[[queries]]", "x".repeat(64 << 10));
    // A comment marks the line with the mistake.
    for (from, to) in [
        ("shape = 2\nconverts = [1]", "shape = 2 #"),
        ("name = \"transfer\"", "name = 'transfer'\nversions = [2] #"),
        ("[[commands]]\nname = \"open\"", "[[commands]] #\nname = 'other'"),
        (
            "[[queries]]",
            "[[moves]] #\nfrom = 'absent'\nto = 'accounts'\n[[queries]]",
        ),
        ("[[queries]]", large.as_str()),
    ] {
        let directory = ledger(2, |manifest| manifest.replacen(from, to, 1));
        let manifest = std::fs::read_to_string(directory.path().join("manifest.toml")).unwrap();
        let line = manifest.lines().position(|line| line.ends_with('#')).unwrap() + 1;
        let error = fixture
            .line
            .fails(6, &["app", "upgrade", "ledger", &text_of(directory.path())]);
        assert!(error.contains(&format!("line {line}:")), "line {line}: {error}");
    }
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disallowed_upgrade_is_rejected_with_reason() {
    let fixture = BadInputFixture::new().await;
    let line = &fixture.line;
    let upgrade = |directory: &Path| line.fails(6, &["app", "upgrade", "ledger", &text_of(directory)]);
    let other_first = ledger(1, |manifest| manifest);
    let install = line.fails(6, &["app", "install", &text_of(other_first.path())]);
    assert!(
        install.contains("already installed") && install.contains("version above 1"),
        "{install}"
    );
    let install = line.fails(6, &["app", "install", &text_of(&app("ledger-2"))]);
    assert!(install.contains("seachange app upgrade"), "{install}");
    let nothing = line.fails(6, &["app", "upgrade", "flights", &text_of(&app("flights-1"))]);
    assert!(nothing.contains("not installed"), "{nothing}");
    let other = line.fails(2, &["app", "upgrade", "flights", &text_of(&app("ledger-2"))]);
    assert_mentions(&other, &[&text_of(&app("ledger-2")), "flights"]);

    let same = upgrade(other_first.path());
    assert!(same.contains("version_not_newer"), "{same}");
    let without_convert = ledger(2, |manifest| manifest.replacen("converts = [1]", "", 1));
    let refused = upgrade(without_convert.path());
    assert!(refused.contains("shape_not_converted"), "{refused}");
    let dry_run = line.dry_run(6, &["app", "upgrade", "ledger", &text_of(without_convert.path())]);
    assert_eq!(checks_with(&dry_run, Verdict::Refused), ["shapes"]);
    for (what, change) in [
        (
            "transfer (payload version 1)",
            ("name = \"transfer\"", "name = \"move\""),
        ),
        (
            "open (payload version 1)",
            ("name = \"open\"", "name = \"open\"\nversions = [2]"),
        ),
    ] {
        let dropping = ledger(2, |manifest| manifest.replacen(change.0, change.1, 1));
        let refused = upgrade(dropping.path());
        assert!(
            refused.contains("commands_dropped") && refused.contains(what),
            "{refused}"
        );
    }

    let dropping = ledger(2, |manifest| {
        manifest.replacen("name = \"transfer\"", "name = \"move\"", 1)
    });
    let dropping = text_of(dropping.path());
    let allowed = [
        "app",
        "upgrade",
        "ledger",
        &dropping,
        "--allow-breaking",
        "nobody sends it",
    ];
    assert_eq!(checks_with(&line.dry_run(5, &allowed), Verdict::Warning), ["breaking"]);

    // Repeating an installation or upgrade succeeds without effect.
    let ledger_2 = text_of(&app("ledger-2"));
    line.ok(&["app", "install", &text_of(&app("ledger-1"))]);
    line.ok(&["app", "upgrade", "ledger", &ledger_2]);
    let again = line.ok(&["app", "upgrade", "ledger", &ledger_2]);
    assert!(again.contains("seachange change revert"), "{again}");
    let second = line.fails(
        6,
        &["app", "upgrade", "ledger", &text_of(&app("ledger-3")), "--finalize"],
    );
    let running = format!("change {}", line.last_change().id);
    assert_mentions(&second, &["(change_running)", &running, "still open"]);
    let shown: Value = serde_json::from_str(&line.ok(&["app", "show", "ledger", "--json"])).unwrap();
    line.ok(&["change", "finalize", &shown["reversible"].to_string()]);
    let refused = upgrade(&app("ledger-1"));
    assert!(refused.contains("version_not_newer"), "{refused}");
    let again = line.ok(&["app", "upgrade", "ledger", &ledger_2]);
    assert!(again.contains("already active"), "{again}");
    let account: Value = serde_json::from_str(&line.ok(&["get", "ledger", "accounts", "ada"])).unwrap();
    assert_eq!(account["balance"]["amount"], 1000);
    fixture.cluster.stop().await;
}
