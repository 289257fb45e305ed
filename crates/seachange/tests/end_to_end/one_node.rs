//! The lifecycle of an application on a single-node cluster.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use client::wire::{Stage, Verdict};
use serde_json::{Value, json};

use crate::binary::{CommandLine, app, assert_check, assert_mentions, checks_with, cluster, run};
use crate::wait::until;

fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn with_two_accounts(line: &CommandLine) {
    with_two_accounts_of(line, [1050, 200]);
}

fn with_two_accounts_of(line: &CommandLine, [ada, alan]: [i64; 2]) {
    line.install("ledger-1");
    for (id, owner, balance) in [("ada", "Ada Lovelace", ada), ("alan", "Alan Turing", alan)] {
        let open = json!({"id": id, "owner": owner, "balance": balance}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
}

fn transfer(line: &CommandLine, amount: i64) -> Value {
    let transfer = json!({"from": "ada", "to": "alan", "amount": amount}).to_string();
    json_of(&line.ok(&["send", "ledger", "transfer", &transfer]))
}

fn account(line: &CommandLine, id: &str) -> Value {
    json_of(&line.ok(&["get", "ledger", "accounts", id]))
}

#[tokio::test(flavor = "multi_thread")]
async fn application_is_installed_upgraded_and_reverted() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts(&line);
    assert_eq!(transfer(&line, 50), json!({"from": 1000, "to": 250}));
    assert_eq!(account(&line, "ada"), json!({"owner": "Ada Lovelace", "balance": 1000}));

    let usage = line.ok(&["app", "show", "ledger", "--usage"]);
    let sent: Vec<&str> = usage.lines().map(str::trim_end).collect();
    assert!(
        sent[1].starts_with("open      1        2     ") && sent[2].starts_with("transfer  1        1     "),
        "{usage}"
    );
    let next = app("ledger-2").display().to_string();
    let upgrade = ["app", "upgrade", "ledger", &next];
    let dry_run = line.dry_run(0, &upgrade);
    assert_eq!((dry_run.from, dry_run.to), (Some(1), 2));
    assert_eq!(checks_with(&dry_run, Verdict::Pending), ["module"]);
    for name in ["module_runs", "node"] {
        assert_check(&dry_run, name, Verdict::Met, &[]);
    }
    let switch = dry_run.steps.iter().find(|step| step.name == "switch").unwrap();
    assert_mentions(&switch.what, &["accounts", "1 to 2"]);
    // The text form shows the same checks and steps.
    let text = line.ok(&[&upgrade[..], &["--dry-run"]].concat());
    for check in &dry_run.checks {
        assert_mentions(&text, &[&format!("{:<7}  {}", check.verdict, check.what)]);
    }
    for step in &dry_run.steps {
        assert_mentions(&text, &[&step.what, &step.undo]);
    }
    let warned = line.dry_run(5, &[&upgrade[..], &["--finalize"]].concat());
    assert_eq!(checks_with(&warned, Verdict::Warning), ["way_back"]);
    let shown = json_of(&line.ok(&["app", "show", "ledger", "--json"]));
    assert_eq!(shown["in_force"], 1, "a dry run changes nothing");

    let switched = line.json(&upgrade);
    assert_eq!((&switched["to"], &switched["stage"]), (&json!(2), &json!("switched")));
    assert_eq!(
        account(&line, "ada"),
        json!({"first": "Ada", "last": "Lovelace", "balance": {"amount": 1000, "currency": "USD"}})
    );
    assert_eq!(transfer(&line, 50), json!({"from": 949, "to": 300, "fee": 1}));

    let shown = json_of(&line.ok(&["app", "show", "ledger", "--json"]));
    assert_eq!(shown["in_force"], 2);
    let change = shown["reversible"].to_string();
    line.ok(&["change", "revert", &change]);
    assert_eq!(account(&line, "ada"), json!({"owner": "Ada Lovelace", "balance": 949}));
    assert_eq!(
        transfer(&line, 50),
        json!({"from": 899, "to": 350}),
        "version 1 again, without a fee"
    );

    let events = line.ok(&["tail", "ledger.transfers", "--json"]);
    let since = |time| line.ok(&["tail", "ledger.transfers", "--json", "--stale", "--since", time]);
    assert_eq!(since("2001-01-01T00:00:00Z"), events);
    assert_eq!(since("9001-01-01T00:00:00Z"), "");
    let fees: Vec<Value> = events
        .lines()
        .map(|line| json_of(line)["value"]["fee"].clone())
        .collect();
    assert_eq!(fees, [Value::Null, json!(1), Value::Null]);
    let total = json_of(&line.ok(&["query", "ledger", "total"]));
    assert_eq!(total["balance"], 1250);
    let list = line.ok(&["change", "list"]);
    assert!(list.contains("reverted"), "{list}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_application_keeps_data_until_purged() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts(&line);
    let package = app("ledger-1").display().to_string();
    let early = line.fails(1, &["app", "purge", "ledger", "--permanent"]);
    assert!(
        early.contains("(not_removed)") && early.contains("in service"),
        "{early}"
    );
    line.ok(&["app", "remove", "ledger", "--reason", "moved away"]);
    let refused = line.fails(1, &["get", "ledger", "accounts", "ada"]);
    assert!(refused.contains("unknown_application"), "{refused}");
    let removed = &line.json(&["app", "show", "ledger"])["removed"];
    assert_eq!(removed["reason"], "moved away");
    assert_mentions(
        &line.ok(&["app", "show", "ledger"]),
        &[&format!("entry {}", removed["index"]), "moved away"],
    );

    line.ok(&["app", "install", &package]);
    assert_eq!(account(&line, "ada"), json!({"owner": "Ada Lovelace", "balance": 1050}));
    line.ok(&["app", "remove", "ledger"]);
    line.fails(2, &["app", "purge", "ledger"]);
    let purged = line.json(&["app", "purge", "ledger", "--permanent"]);
    assert_eq!(
        (&purged["application"], &purged["gone"]),
        (&json!("ledger"), &json!(true))
    );
    let list = line.ok(&["app", "list", "--json"]);
    assert!(!list.contains("ledger"), "{list}");
    line.ok(&["app", "install", &package]);
    let missing = line.fails(1, &["get", "ledger", "accounts", "ada"]);
    assert!(missing.contains("row_not_found"), "{missing}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_table_is_listed_until_purged() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("flights-2");
    line.ok(&[
        "send",
        "flights",
        "flight",
        r#"{"date":"2001","origin":"AAA","destination":"BBB","delay":1}"#,
    ]);
    let next = tempfile::tempdir().unwrap();
    let manifest = std::fs::read_to_string(app("flights-2").join("manifest.toml")).unwrap();
    let manifest = manifest.replace("version = 2", "version = 3");
    let manifest = manifest.replace("[[tables]]\nname = \"routes\"\n", "");
    std::fs::write(next.path().join("manifest.toml"), manifest).unwrap();
    std::fs::copy(app("flights-2").join("flights.wasm"), next.path().join("flights.wasm")).unwrap();
    let next = next.path().display().to_string();
    line.ok(&["app", "upgrade", "flights", &next, "--finalize"]);
    let shown = line.ok(&["app", "show", "flights"]);
    let purge = "seachange app purge flights --table routes --permanent";
    assert!(shown.contains(purge), "{shown}");
    line.fails(2, &["app", "purge", "flights", "--table", "routes"]);
    let used = line.fails(1, &["app", "purge", "flights", "--table", "airports", "--permanent"]);
    assert!(
        used.contains("(table_not_kept)") && used.contains("uses table"),
        "{used}"
    );
    let arguments: Vec<&str> = purge.split(' ').skip(1).collect();
    let purged = line.json(&arguments);
    assert_eq!((&purged["table"], &purged["gone"]), (&json!("routes"), &json!(true)));
    let shown = line.ok(&["app", "show", "flights"]);
    assert!(!shown.contains("purge"), "{shown}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commands_survive_kill() {
    let (mut cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts(&line);
    transfer(&line, 50);
    let before = json_of(&line.ok(&["status", "--json"]));
    cluster.kill(0).unwrap();
    cluster.restart(0).await.unwrap();
    let after = json_of(&line.ok(&["status", "--json"]));
    assert_eq!(after["cluster"], before["cluster"]);
    assert_eq!(account(&line, "ada")["balance"], 1000);
    assert_eq!(line.ok(&["tail", "ledger.transfers"]).lines().count(), 1);
    transfer(&line, 50);
    assert_eq!(line.ok(&["tail", "ledger.transfers", "--from", "1"]).lines().count(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_lines_are_sent_and_counted() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("flights-1");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/flights-2k.ndjson");
    let sent = json_of(&line.ok(&[
        "send",
        "flights",
        "flight",
        "--file",
        file,
        "--from-line",
        "1001",
        "--json",
    ]));
    assert_eq!(
        (&sent["sent"], &sent["applied"]),
        (&json!(1000), &json!(1000)),
        "{sent}"
    );
    let rows = line.ok(&["scan", "flights", "airports", "--limit", "1000"]);
    let counted: u64 = rows
        .lines()
        .map(|row| json_of(row.split('\t').nth(1).unwrap())["flights"].as_u64().unwrap())
        .sum();
    assert_eq!(counted, 1000);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_drains_and_exits_with_zero() {
    let (mut cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts(&line);
    let pid = cluster.nodes()[0].pid().unwrap();
    let request = run(Command::new("sh").args(["-c", &format!("kill -TERM {pid}")]));
    assert_eq!(request.code, 0, "{request:?}");
    assert!(cluster.stop_node(0).await.unwrap().success());
    cluster.restart(0).await.unwrap();
    assert_eq!(account(&line, "ada")["balance"], 1050);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_waits_for_port_in_use() {
    let (mut cluster, environment) = cluster(1).await;
    let node = &cluster.nodes()[0];
    let (http, log) = (node.http().to_owned(), node.log_path());
    cluster.kill(0).unwrap();
    let occupier = environment.network.bind(&http).await.unwrap();
    let until_missed = async {
        let is_logged = || {
            std::fs::read_to_string(&log)
                .unwrap()
                .contains("Address already in use")
        };
        until(&environment, "the failed start", is_logged).await;
        drop(occupier);
    };
    let both = futures::future::join(cluster.restart(0), until_missed);
    let (started, ()) = environment::timeout(&environment, Duration::from_secs(60), both)
        .await
        .unwrap();
    started.unwrap();
    cluster.stop().await;
}

/// Checks that rehearsal samples, which quote rows and replies, are shown only to principals who may read the data.
fn only_readers_see_samples(line: &CommandLine, data: &std::path::Path, change: &str) {
    let token = data.with_file_name("admin.token").display().to_string();
    line.ok(&[
        "access",
        "begin",
        "--data",
        &data.display().to_string(),
        "--write",
        &token,
    ]);
    let admin = |arguments: &[&str]| line.ok(&[arguments, &["--token-file", &token]].concat());
    admin(&["access", "require"]);
    for (grant, sees) in [("read ledger other", false), ("read ledger", true)] {
        admin(&["role", "set", "some", "--grant", grant]);
        admin(&["role", "grant", "some", "anonymous"]);
        for request in [&["change", "show", change, "--json"][..], &["change", "list", "--json"]] {
            let shown = line.ok(request);
            assert_eq!(shown.contains("events:ledger.transfers/fee"), sees, "{shown}");
        }
    }
    admin(&["access", "open"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn version_is_rehearsed_before_switch() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts_of(&line, LARGE_BALANCES);
    let next = app("ledger-2").display().to_string();
    let request = ["app", "upgrade", "ledger", &next, "--rehearse", "3"];
    let dry_run = line.dry_run(0, &request);
    let rehearse = dry_run.steps.iter().find(|step| step.name == "rehearse").unwrap();
    assert_mentions(&rehearse.what, &["version 2", "version 1", "leader"]);
    let invalid = line.run(&[&request[..], &["--expect-difference", "replies"]].concat());
    assert!(
        invalid.code == 2 && invalid.err.contains("--expect-difference"),
        "{invalid:?}"
    );

    // The new version charges a fee, which was not declared as an expected difference.
    let stuck = while_transferring(&line, || line.error(1, "change_stuck", &request));
    assert_mentions(&stuck, &["reply:transfer/fee: none → 1"]);
    let change = line.last_change();
    assert_eq!(change.blockers[0].code, "approval_of_differences");
    let id = change.id.to_string();
    let shown = line.ok(&["change", "show", &id]);
    assert!(
        shown.contains("rehearsal: ") && shown.contains("events:ledger.transfers/fee"),
        "{shown}"
    );
    assert_eq!(transfer(&line, 1)["fee"], Value::Null, "version 1 is still active");
    only_readers_see_samples(&line, &cluster.nodes()[0].data(), &id);
    line.ok(&["change", "abort", &id]);

    let only = [&request[..], &["--only-rehearse"]].concat();
    let tried = while_transferring(&line, || line.error(5, "warnings", &only));
    assert_mentions(&tried, &["--expect-difference"]);
    let change = line.last_change();
    assert_eq!(change.stage, Stage::Aborted);
    assert_eq!(transfer(&line, 1)["fee"], Value::Null, "version 1 is still active");

    // Some expected differences are given with the plan. Others are declared, with conditions, in the manifest.
    let declaring = with_differences(
        r#"
        [[expected_differences]]
        at = "reply:transfer"
        when = '.command == "transfer" and .new.fee == 1 and .old.fee == null'
        [[expected_differences]]
        at = "events:ledger.transfers/fee"
        when = 'has("old") == false and .new == 1'
        "#,
    );
    let declaring = declaring.path().display().to_string();
    let expecting = [
        "app",
        "upgrade",
        "ledger",
        &declaring,
        "--rehearse",
        "3",
        "--expect-difference",
        "rows:accounts",
    ];
    let dry_run = line.dry_run(0, &expecting);
    assert_check(&dry_run, "program", Verdict::Met, &["events:ledger.transfers/fee"]);
    while_transferring(&line, || line.ok(&expecting));
    let change = line.last_change();
    assert_eq!((change.to, change.stage), (2, Stage::Switched));
    let mut history = change.history.iter();
    assert!(
        history.any(|event| event.code == "rehearsed" && event.what.contains("0 of ")),
        "{change:?}"
    );
    let shown = line.ok(&["app", "show", "ledger", "--json"]);
    assert!(shown.contains("has(\\\"old\\\") == false"), "{shown}");
    let invalid = with_differences("[[expected_differences]]\nat = \"replies\"");
    let refused = line.fails(6, &["app", "upgrade", "ledger", &invalid.path().display().to_string()]);
    assert_mentions(&refused, &["\"replies\""]);
    assert_eq!(transfer(&line, 1)["fee"], 1);
    cluster.stop().await;
}

/// Ledger 3 cannot read version 1 accounts whose balance is a multiple of 13, and traps on transfers of such an amount.
#[tokio::test(flavor = "multi_thread")]
async fn failing_version_is_blocked_or_reverted_with_reason() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts_of(&line, LARGE_BALANCES);
    let broken = app("ledger-3").display().to_string();
    let mut request = vec!["app", "upgrade", "ledger", &broken, "--rehearse", "30"];
    request.extend(["--differences-max", "1000000", "--skip-scan"]);
    for expected in [
        "reply:transfer",
        "events:ledger.transfers",
        "rows:accounts",
        "way-back:accounts",
    ] {
        request.extend(["--expect-difference", expected]);
    }
    let stuck = while_transferring(&line, || line.error(1, "change_stuck", &request));
    assert_mentions(
        &stuck,
        &["failure:migration_failed: ", "shape 1", "shape 2", "version 3"],
    );
    assert!(line.last_change().rehearsal.unwrap().trapped > 0);
    let last = |line: &CommandLine| {
        let changes = line.ok(&["change", "list", "--json"]);
        json_of(changes.lines().last().unwrap_or_default())
    };
    line.ok(&["change", "abort", &last(&line)["id"].to_string()]);

    line.ok(&["app", "upgrade", "ledger", &broken, "--skip-scan"]);
    transfer(&line, 13);
    let change = last(&line);
    let cause = &change["reverted"]["cause"];
    assert_eq!(cause["command"], "transfer", "{change}");
    let shown = line.ok(&["change", "show", &change["id"].to_string()]);
    for field in ["code", "detail"] {
        assert!(shown.contains(cause[field].as_str().unwrap()), "{shown}");
    }
    cluster.stop().await;
}

/// Returns a ledger 2 package with the given expected differences appended to its manifest.
fn with_differences(declared: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let manifest = std::fs::read_to_string(app("ledger-2").join("manifest.toml")).unwrap();
    std::fs::write(directory.path().join("manifest.toml"), manifest + declared).unwrap();
    let module = |directory: &Path| directory.join("ledger.wasm");
    std::fs::copy(module(&app("ledger-2")), module(directory.path())).unwrap();
    directory
}

/// Balances that [`while_transferring`] cannot exhaust, however long a node takes to compile a module.
const LARGE_BALANCES: [i64; 2] = [1_000_000_000, 200];

/// Sends transfers until `action` returns.
fn while_transferring(line: &CommandLine, action: impl FnOnce() -> String + Send) -> String {
    std::thread::scope(|scope| {
        let acting = scope.spawn(action);
        while !acting.is_finished() {
            transfer(line, 1);
        }
        acting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_converted_after_finalize() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    with_two_accounts(&line);
    let none = line.fails(1, &["app", "convert", "ledger", "--pause"]);
    assert!(none.contains("(no_conversion)") && none.contains("ledger"), "{none}");
    line.ok(&[
        "app",
        "upgrade",
        "ledger",
        &app("ledger-2").display().to_string(),
        "--verify-data",
    ]);
    let change = line.last_change();
    let verified: Vec<_> = change.verified.iter().map(|it| (it.rows, it.failed)).collect();
    assert_eq!(verified, [(2, 0)]);
    assert!(
        change.history.iter().any(|event| event.code == "rows_verified"),
        "{change:?}"
    );
    let id = change.id.to_string();
    assert_mentions(&line.ok(&["change", "show", &id]), &["2 stored rows"]);
    assert_eq!(
        line.ok(&["app", "convert", "ledger", "--json"]),
        "",
        "the conversion has not started"
    );
    assert_mentions(
        &line.ok(&["app", "convert", "ledger"]),
        &["accounts", "shape 2", &format!("change {id}")],
    );
    line.ok(&["change", "finalize", &id]);
    let conversion = loop {
        let conversion = json_of(&line.ok(&["app", "convert", "ledger", "--json"]));
        if conversion.get("done_ms").is_some() {
            break conversion;
        }
    };
    assert_eq!(
        (&conversion["looked"], &conversion["converted"]),
        (&json!(2), &json!(2)),
        "{conversion}"
    );
    let shown = line.ok(&["app", "convert", "ledger", "--rows-per-second", "500"]);
    assert_mentions(&shown, &["accounts", "shape 2", "2 converted", "500"]);
    assert_eq!(line.json(&["app", "convert", "ledger"])["rows_per_second"], 500);
    assert_eq!(account(&line, "alan")["last"], "Turing");
    cluster.stop().await;
}
