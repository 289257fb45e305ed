//! Takeovers between a cluster of a release and a cluster of this version, at different levels.

use std::path::Path;

use client::wire::TakeoverFindingStatus;
use client::{Admin, Http, HttpRequest, Options};
use serde_json::{Value, json};

use super::{V0_2_0, V0_3_0, V0_4_0, install, ok, open_account, replace};
use crate::binary::{CommandLine, assert_mentions, program, start_cluster};
use crate::load::Load;
use crate::switch::verification::{dry_run, findings};
use crate::timers::Alarm;
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn takeover_from_0_2_0_and_revert_lose_no_command() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(&old, 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    install(&old, &blue, "ledger-1");
    install(program(), &green, "ledger-1");
    let from = blue.nodes()[0].http();
    let load = Load::start(&blue, environment.clone(), "blue");
    load.wait_for_progress().await;
    let follow = ["migrate", "start", "--from", from, "--app", "ledger", "--follow"];
    ok(program(), &green, &follow);

    // Each cluster is once the source and once the target, and both command lines take part.
    ok(&old, &green, &["migrate", "switch", "--from", from]);
    load.wait_for_progress().await;
    // This client's session is opened at the highest level, and must survive the revert.
    let later_load = Load::start(&green, environment, "green");
    later_load.wait_for_progress().await;
    ok(program(), &green, &["migrate", "revert"]);
    load.wait_for_progress().await;
    later_load.wait_for_progress().await;

    let opened = load.end().await + later_load.end().await;
    let accounts = ok(&old, &blue, &["scan", "ledger", "accounts", "--all", "--here"]);
    assert_eq!(accounts.lines().count() as u64, opened);
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn takeover_from_0_3_0_is_verified() {
    check_verified_takeover(&V0_3_0.program(), program()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.4.0"]
async fn takeover_from_0_4_0_is_verified() {
    check_verified_takeover(&V0_4_0.program(), program()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn takeover_by_0_3_0_is_verified() {
    check_verified_takeover(program(), &V0_3_0.program()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.4.0"]
async fn takeover_by_0_4_0_is_verified() {
    check_verified_takeover(program(), &V0_4_0.program()).await;
}

/// Returns the command that starts to follow an application. The target may first have to compile a built-in module,
/// which a release does without the shared module cache.
fn follow<'a>(from: &'a str, application: &'a str) -> Vec<&'a str> {
    let start = ["migrate", "start", "--from", from, "--app", application];
    [&start[..], &["--follow", "--timeout", "120"]].concat()
}

/// Switches under load and reverts, with state that clusters below level 3 cannot exchange.
async fn check_verified_takeover(source_binary: &Path, target_binary: &Path) {
    let environment = environment::real::environment();
    let blue = start_cluster(source_binary, 1, &[], &environment).await;
    let green = start_cluster(target_binary, 1, &[], &environment).await;
    let source = CommandLine::of(&blue);
    let target = CommandLine::of(&green);
    let alarm = Alarm::new(1, "");
    for line in [&source, &target] {
        line.install("ledger-1");
        line.ok(&["app", "install", alarm.path()]);
    }
    source.ok(&["send", "alarm", "set", r#"{"at_ms":1,"command":"missing"}"#]);
    let has_failed_timer = |line: &CommandLine| line.ok(&["app", "timers", "failed", "alarm"]).contains("missing");
    until(&environment, "the failure", || has_failed_timer(&source)).await;
    source.ok(&["collection", "put", "books", "dune", "{}", "--timeout", "120"]);
    source.ok(&["topic", "create", "orders"]);
    let load = Load::start(&blue, environment.clone(), "blue");
    let from = blue.nodes()[0].http();
    for application in ["ledger", "alarm", "documents"] {
        let started = target.json(&follow(from, application));
        assert_eq!(started["engine"], "journal", "{started}");
    }
    target.ok(&["migrate", "start", "--from", from, "--topics", "--follow"]);

    let switch = ["migrate", "switch", "--from", from];
    let report = dry_run(&target, 0, &switch);
    assert!(report.can_revert, "{report:#?}");
    assert_eq!(findings(&report, TakeoverFindingStatus::Unverified), []);
    ok(source_binary, &green, &switch);
    load.wait_for_progress().await;
    assert!(has_failed_timer(&target));
    assert_mentions(&target.ok(&["topic", "list"]), &["orders"]);
    target.ok(&["collection", "put", "books", "emma", "{}"]);
    ok(target_binary, &green, &["migrate", "revert"]);
    load.wait_for_progress().await;

    let opened = load.end().await;
    let rows = |application, table| {
        source
            .ok(&["scan", application, table, "--all", "--here"])
            .lines()
            .count() as u64
    };
    assert_eq!([rows("ledger", "accounts"), rows("documents", "books")], [opened, 2]);
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn takeover_from_0_2_0_recomputes_expiry_times() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(&old, 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    let http = Http::new(environment.clone(), Options::new(blue.addresses())).unwrap();
    let put = async |path: &str, body: Value| {
        let request = HttpRequest::put(format!("/v1/collections/{path}"), body.to_string());
        http.send(&request.header("content-type", "application/json"))
            .await
            .unwrap();
    };
    // The rule is removed before the migration starts, while it follows, and from a collection that only the switch copies.
    let write = async |name: &str| {
        put(name, json!({"expire_after_ms": 3_600_000})).await;
        put(&format!("{name}/documents/rule"), json!({})).await;
        put(&format!("{name}/documents/own?expires_at_ms=4102444800000"), json!({})).await;
    };
    write("before").await;
    write("during").await;
    put("before", json!({})).await;
    let (line, from) = (CommandLine::of(&green), blue.nodes()[0].http());
    line.ok(&follow(from, "documents"));
    write("late").await;
    put("during", json!({})).await;
    put("late", json!({})).await;
    line.ok(&["migrate", "switch", "--from", from]);

    let is_done = || !line.ok(&["app", "show", "documents", "--timers"]).contains("expiry/");
    until(&environment, "the expiry times", is_done).await;
    for name in ["before", "during", "late"] {
        let list: Value = http
            .get_json(&format!("/v1/collections/{name}/documents"))
            .await
            .unwrap();
        let times = list["documents"].as_array().unwrap().iter();
        let times: Vec<_> = times.map(|document| document["expires_at_ms"].as_u64()).collect();
        assert_eq!(times, [Some(4_102_444_800_000), None], "{name}");
    }
    line.ok(&["migrate", "revert"]);
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn failed_timers_block_takeover_by_0_2_0() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(program(), 1, &[], &environment).await;
    let green = start_cluster(&old, 1, &[], &environment).await;
    let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
    let alarm = Alarm::new(1, "");
    ok(program(), &blue, &["app", "install", alarm.path()]);
    ok(&old, &green, &["app", "install", alarm.path()]);
    source.ok(&["send", "alarm", "set", r#"{"at_ms":1,"command":"missing"}"#]);
    let has_failed = || source.ok(&["app", "timers", "failed", "alarm"]).contains("missing");
    until(&environment, "the failure", has_failed).await;
    let from = blue.nodes()[0].http();
    target.ok(&["migrate", "start", "--from", from, "--app", "alarm", "--follow"]);

    let switch = ["migrate", "switch", "--from", from];
    let report = dry_run(&target, 1, &switch);
    assert_eq!(
        findings(&report, TakeoverFindingStatus::Blocked),
        [("unportable_timers", "alarm", None)]
    );
    // The list of the checks that 0.2.0 lacks precedes the error.
    let refusal = target.run(&switch);
    assert_eq!(refusal.code, 1, "{refusal:?}");
    let lines = refusal.err.lines();
    let error: Vec<_> = lines.skip_while(|line| line.starts_with("unverified: ")).collect();
    assert!(error.len() == 2 && error[0].starts_with("seachange: "), "{refusal:?}");
    assert!(error[0].contains("seachange app timers failed alarm"), "{refusal:?}");
    source.ok(&["app", "timers", "cancel", "alarm", "1"]);
    target.ok(&switch);
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn dry_run_lists_losses_for_0_2_0() {
    use TakeoverFindingStatus::{Accepted, Blocked, Loss, Unverified, Warning};
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(program(), 1, &[], &environment).await;
    let green = start_cluster(&old, 1, &[], &environment).await;
    let (source, target, from) = (CommandLine::of(&blue), CommandLine::of(&green), blue.nodes()[0].http());
    source.install("ledger-1");
    source.install("counter-wat");
    install(&old, &green, "ledger-1");
    open_account(program(), &blue, "ada");
    open_account(program(), &blue, "bob");
    source.ok(&["send", "ledger", "transfer", r#"{"from":"ada","to":"bob","amount":1}"#]);
    source.ok(&["tail", "ledger.transfers", "--consumer", "audit", "--limit", "1"]);
    source.ok(&["topic", "create", "orders"]);
    source.ok(&["settings", "set", "stream-retain-hours", "48"]);
    let start = ["migrate", "start", "--from", from, "--app", "ledger", "--follow"];
    let filter = r#"if .key == "bob" then null else .document end"#;
    ok(
        &old,
        &green,
        &[&start[..], &["--table", "accounts", "--transform", filter]].concat(),
    );

    let mut switch = vec!["migrate", "switch", "--from", from];
    let report = dry_run(&target, 1, &[&switch[..], &["--exclude", "typo"]].concat());
    let losses = [
        ("table", "counter.counters", None),
        ("stream", "ledger.transfers", Some(1)),
        ("topic", "orders", None),
    ];
    assert_eq!(findings(&report, Loss), losses);
    let warnings = [
        ("filtered_rows", "ledger.accounts:filtered", Some(1)),
        ("missing_application", "counter", None),
        ("reset_consumer", "ledger.transfers", Some(0)),
        ("different_setting", "stream-retain-hours", None),
        ("no_revert", "ledger", None),
        ("unmatched_name", "typo", None),
    ];
    assert_eq!(findings(&report, Warning), warnings);
    assert!(!report.ready && !report.can_revert);
    let missing = findings(&report, Unverified);
    let is_missing = |check| missing.iter().any(|(code, ..)| *code == check);
    assert!(is_missing("unverified_rows") && !is_missing("unverified_expiry"));

    let report = dry_run(
        &target,
        1,
        &[&switch[..], &["--exclude", "ledger.accounts:skipped"]].concat(),
    );
    assert_eq!(
        findings(&report, Accepted),
        [("filtered_rows", "ledger.accounts:skipped", Some(1))]
    );

    // The destination requires exactly the names that the dry run lists.
    for (_, name, _) in losses {
        assert_eq!(target.run(&switch).code, 1, "{switch:?}");
        switch.extend(["--exclude", name]);
    }
    assert_eq!(findings(&dry_run(&target, 0, &switch), Accepted), losses);
    let switched = target.run(&switch);
    assert_eq!(switched.code, 0, "{switched:?}");
    assert_mentions(&switched.err, &["ledger.accounts"]);
    assert_eq!(
        findings(&dry_run(&target, 1, &switch), Blocked),
        [("not_ready", "", None)]
    );
    let third = start_cluster(&old, 1, &[], &environment).await;
    let report = dry_run(&CommandLine::of(&third), 1, &switch);
    assert_eq!(findings(&report, Blocked), [("not_ready", "", None)]);
    third.stop().await;
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn unverified_reverse_migration_can_be_replaced() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let mut blue = start_cluster(&old, 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    install(&old, &blue, "ledger-1");
    install(program(), &green, "ledger-1");
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let (from, back) = (blue.nodes()[0].http().to_owned(), green.nodes()[0].http());
    let transfer = ["send", "ledger", "transfer", r#"{"from":"ada","to":"bob","amount":1}"#];
    open_account(&old, &blue, "ada");
    open_account(&old, &blue, "bob");
    at_blue.ok(&transfer);
    let forward = at_green.json(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", &from]);
    let revert = ["migrate", "revert"];
    let is_unverified = || {
        let report = dry_run(&at_green, 0, &revert);
        report.findings.into_iter().find(|it| it.code == "unverified_rows")
    };
    assert!(is_unverified().is_some());
    replace(&mut blue, 0, program()).await;
    until(&environment, "the level to rise", || {
        at_blue.run(&["level", "raise"]).code == 0
    })
    .await;
    at_green.ok(&transfer);

    let id = at_blue.json(&["migrate", "show"])["id"].to_string();
    let stop = ["migrate", "stop", &id];
    let start = [
        "migrate",
        "start",
        "--from",
        back,
        "--app",
        "ledger",
        "--follow",
        "--overwrite",
    ];
    let compare = ["migrate", "compare", &forward["id"].to_string()];
    let is_replicated = || at_green.run(&compare).code == 0;
    until(&environment, "the replication", is_replicated).await;
    for advice in [is_unverified().unwrap().message, at_green.run(&compare).err] {
        assert_mentions(&advice, &[&stop.join(" "), &start.join(" ")]);
    }
    at_blue.ok(&stop);
    at_green.ok(&transfer);
    assert_eq!(at_blue.json(&start)["verdict"]["state"], "equal");
    assert_eq!(is_unverified(), None);
    at_green.ok(&transfer);
    at_green.ok(&revert);
    assert_eq!(
        at_blue.json(&["get", "ledger", "accounts", "bob"])["document"]["balance"],
        1004
    );
    assert_eq!(at_blue.ok(&["tail", "ledger.transfers"]).lines().count(), 4);
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn takeover_from_0_2_0_keeps_files() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(&old, 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    install(&old, &blue, "resources-2");
    install(program(), &green, "resources-2");
    let (source, target, from) = (CommandLine::of(&blue), CommandLine::of(&green), blue.nodes()[0].http());
    source.ok(&["send", "resources", "import", r#"[{"id":"db","kind":"server"}]"#]);
    let admin = Admin::new(environment, Options::new(blue.addresses())).unwrap();
    let file = admin.store_blob("resources", "image/png", "attached").await.unwrap();
    admin.store_blob("resources", "image/png", "abandoned").await.unwrap();
    target.ok(&["migrate", "start", "--from", from, "--app", "resources", "--follow"]);
    // This clears the expiry time of the file's chunk, without a record in the feed.
    source.ok(&[
        "send",
        "resources",
        "attach",
        &json!({"id": "db", "file": file}).to_string(),
    ]);

    let switch = ["migrate", "switch", "--from", from];
    let report = dry_run(&target, 0, &switch);
    let unverified = findings(&report, TakeoverFindingStatus::Unverified);
    let codes: Vec<_> = unverified.iter().map(|(code, ..)| *code).collect();
    assert_eq!(
        codes,
        ["unverified_rows", "unverified_expiry", "index_order", "kafka_clients"]
    );
    target.ok(&switch);
    let chunks = target.ok(&["watch", "resources", "pieces", "--once", "--json"]);
    let counts = ["\"key", "\"expires_at_ms\""].map(|field| chunks.matches(field).count());
    assert_eq!(counts, [2, 1], "{chunks}");
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn takeover_by_0_2_0_keeps_files() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(program(), 1, &[], &environment).await;
    let green = start_cluster(&old, 1, &[], &environment).await;
    install(program(), &blue, "resources-2");
    install(&old, &green, "resources-2");
    let (source, target, from) = (CommandLine::of(&blue), CommandLine::of(&green), blue.nodes()[0].http());
    source.ok(&["send", "resources", "import", r#"[{"id":"db","kind":"server"}]"#]);
    let start = ["migrate", "start", "--from", from, "--app", "resources", "--follow"];
    let id = target.json(&start)["id"].to_string();
    // During the pause, the chunk's expiry time is set and cleared, so both changes arrive in one batch.
    target.ok(&["migrate", "pause", &id]);
    let admin = Admin::new(environment, Options::new(blue.addresses())).unwrap();
    let file = admin.store_blob("resources", "image/png", "attached").await.unwrap();
    admin.store_blob("resources", "image/png", "abandoned").await.unwrap();
    source.ok(&[
        "send",
        "resources",
        "attach",
        &json!({"id": "db", "file": file}).to_string(),
    ]);
    target.ok(&["migrate", "resume", &id]);

    target.ok(&["migrate", "switch", "--from", from]);
    let chunks = target.ok(&["watch", "resources", "pieces", "--once", "--json"]);
    let counts = ["\"key", "\"expires_at_ms\""].map(|field| chunks.matches(field).count());
    assert_eq!(counts, [2, 1], "{chunks}");
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn dry_run_names_moves_that_0_2_0_omits() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let blue = start_cluster(program(), 1, &[], &environment).await;
    let green = start_cluster(&old, 1, &[], &environment).await;
    install(program(), &blue, "resources-1");
    install(&old, &green, "resources-2");
    let (target, from) = (CommandLine::of(&green), blue.nodes()[0].http());
    let started = target.run(&["migrate", "start", "--from", from, "--app", "resources", "--follow"]);
    assert_eq!(started.code, 0, "{started:?}");
    assert_mentions(&started.err, &["warning", "moves"]);

    let report = dry_run(&target, 0, &["migrate", "switch", "--from", from]);
    let warnings = findings(&report, TakeoverFindingStatus::Warning);
    assert!(
        warnings.contains(&("omitted_moves", "resources.resources", None)),
        "{warnings:?}"
    );
    green.stop().await;
    blue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn takeover_from_0_4_0_keeps_reverted_downcasts() {
    let environment = environment::real::environment();
    let blue = start_cluster(&V0_4_0.program(), 1, &[], &environment).await;
    let green = start_cluster(program(), 1, &[], &environment).await;
    crate::kafka::cut_over_after_revert(&blue, &green);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn copy_to_level_4_protects_compacted_keys() {
    let environment = environment::real::environment();
    let blue = start_cluster(program(), 1, &[], &environment).await;
    let mut green = start_cluster(&V0_4_0.program(), 1, &[], &environment).await;
    replace(&mut green, 0, program()).await;
    let (source, target, from) = (CommandLine::of(&blue), CommandLine::of(&green), blue.nodes()[0].http());
    let configs = [
        "--config",
        "cleanup.policy=compact,delete",
        "--config",
        "retention.bytes=500000",
    ];
    source.ok(&[&["topic", "create", "limited"][..], &configs].concat());
    let start = ["migrate", "start", "--from", from, "--topics", "--follow"];
    assert_mentions(&target.error(1, "change_refused", &start), &["limited"]);
    target.ok(&[&start[..], &["--exclude-topic", "limited"]].concat());
    let switch = ["migrate", "switch", "--from", from, "--exclude", "limited"];
    let report = dry_run(&target, 0, &switch);
    assert!(findings(&report, TakeoverFindingStatus::Warning).contains(&("lower_level", "", None)));
}
