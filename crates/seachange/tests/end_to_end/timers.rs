//! Payload versions of timers, failed timers and internal commands, through the command line and the client protocols.

use client::wire::{AppManifest, Code, Verdict};
use client::{Admin, Client, HttpRequest, Options};
use environment::Environment;
use serde_json::json;

use crate::binary::{CommandLine, assert_check, cluster};
use crate::served::json_of;
use crate::wait::poll;

/// A version of the application in `formats/alarm`. Command `set` stores its payload as a timer, under the digit of its
/// payload version. Every other command writes its payload to table `rung`, under the digit of its own payload version.
pub struct Alarm(tempfile::TempDir);

impl Alarm {
    /// `commands` are inline TOML tables for the commands other than `set`.
    pub fn new(version: u32, commands: &str) -> Alarm {
        let directory = tempfile::tempdir().unwrap();
        let module = wat::parse_str(include_str!("../formats/alarm/alarm.wat")).unwrap();
        std::fs::write(directory.path().join("alarm.wasm"), module).unwrap();
        let manifest = format!(
            "application = 'alarm'\nversion = {version}\nmodule = 'alarm.wasm'\ntables = [{{ name = 'rung' }}]\n\
             commands = [{{ name = 'set', versions = [1, 2] }}, {commands}]"
        );
        std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
        Alarm(directory)
    }

    fn with(self, declarations: &str) -> Alarm {
        let path = self.0.path().join("manifest.toml");
        let manifest = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, format!("{manifest}\n{declarations}")).unwrap();
        self
    }

    pub fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }
}

fn schedule(line: &CommandLine, key: &str, at_ms: u64, command: &str) {
    let timer = json!({"at_ms": at_ms, "command": command, "payload": {"amount": 700}}).to_string();
    line.ok(&["send", "alarm", "set", &timer, "--payload-version", key]);
}

/// Repeats a command until its output contains `expected`, and returns that output.
async fn until(line: &CommandLine, environment: &Environment, arguments: &[&str], expected: &str) -> String {
    poll(environment, async || match line.run(arguments) {
        result if result.out.contains(expected) => Ok(result.out),
        result => Err(format!("{arguments:?} did not print {expected:?}: {result:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_timers_are_listed_retried_and_cancelled() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let alarm = Alarm::new(1, "");
    let install = ["app", "install", alarm.path()];
    // An installation prints the dry run's warning about timers without a payload version.
    let dry_run = line.dry_run(5, &install);
    let warning = dry_run
        .checks
        .iter()
        .find(|check| check.name == "timer_versions")
        .unwrap();
    assert!(
        warning.verdict == Verdict::Warning && warning.what.contains("set"),
        "{warning:?}"
    );
    let installed = line.run(&install);
    assert!(installed.err.contains(&warning.what), "{installed:?}");
    schedule(&line, "1", 1, "ring");
    schedule(&line, "2", 1, "ring");
    let failed = ["app", "timers", "failed", "alarm", "--json"];
    let listed = until(&line, &environment, &failed, r#""key":"2""#).await;
    let first = &json_of(listed.lines().next().unwrap())["document"];
    assert_eq!(first["code"], "unknown_command");
    assert_eq!(first["timer"]["payload"], json!({"amount": 700}));

    let retried = line.ok(&["app", "timers", "retry", "alarm", "--all", "--json"]);
    assert_eq!(json_of(&retried)["timers"], 2);
    // The timers need not run in the same entry.
    poll(&environment, async || {
        let listed = line.ok(&failed);
        let have_failed = listed.matches(r#""attempts":2"#).count() == 2;
        have_failed.then_some(()).ok_or(listed)
    })
    .await;
    line.ok(&["app", "timers", "cancel", "alarm", "2"]);
    let again = line.run(&["app", "timers", "cancel", "alarm", "2", "--json"]);
    assert_eq!(json_of(&again.err)["code"], "not_found", "{again:?}");
    assert!(!again.err.contains("--at"), "the node is not at fault: {again:?}");
    assert_eq!(line.ok(&failed).lines().count(), 1);

    line.ok(&["app", "upgrade", "alarm", Alarm::new(2, "{ name = 'ring' }").path()]);
    until(&line, &environment, &["get", "alarm", "rung", "1"], "700").await;
    assert_eq!(line.ok(&failed), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_command_runs_only_from_timers() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let internal = Alarm::new(1, "{ name = 'ring', versions = [2], internal = true }");
    line.ok(&["app", "install", internal.path()]);

    let options = Options::new(cluster.addresses());
    let admin = Admin::new(environment.clone(), options.clone()).unwrap();
    let http = admin.submit_traced("alarm", "ring", 2, "{}").await;
    assert_eq!(http.unwrap_err().code(), Code::PermissionDenied);
    let batch = HttpRequest::post(
        "/v1/apps/alarm/commands",
        r#"{"command":"ring","version":2,"payload":{}}"#,
    );
    let batch = batch.header("content-type", "application/x-ndjson");
    let batch = admin.http().send(&batch).await.unwrap().body;
    assert_eq!(json_of(&String::from_utf8_lossy(&batch))["code"], "permission_denied");
    let client = Client::connect(environment.clone(), options).unwrap();
    let framed = client.submit("alarm", "ring", 2, "{}").await;
    assert_eq!(framed.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(line.ok(&["scan", "alarm", "rung", "--json"]), "");

    // The row's key is the payload version that the timer recorded.
    schedule(&line, "1", 1, "ring");
    until(&line, &environment, &["get", "alarm", "rung", "2"], "700").await;

    let generated = line.ok(&["app", "client", "alarm", "--lang", "python"]);
    assert!(
        generated.contains("\"set\"") && !generated.contains("\"ring\""),
        "{generated}"
    );
    line.ok(&["app", "install", internal.path()]);
    let public = Alarm::new(1, "{ name = 'ring', versions = [2] }");
    line.fails(6, &["app", "install", public.path()]);

    schedule(&line, "1", u64::MAX / 4, "ring");
    let usage = json_of(&line.ok(&["app", "show", "alarm", "--usage", "--json"]));
    assert_eq!(
        usage["timers"],
        json!([{"command": "ring", "version": 2, "pending": 1}])
    );
    assert!(line.ok(&["app", "show", "alarm", "--usage"]).contains("pending timers"));
    let next = Alarm::new(2, "");
    let dry_run = line.dry_run(
        5,
        &["app", "upgrade", "alarm", next.path(), "--allow-breaking", "unused"],
    );
    assert_check(&dry_run, "timers", Verdict::Warning, &["version 2", "ring", ": 1"]);
}

const FAILED: [&str; 5] = ["app", "timers", "failed", "alarm", "--json"];

#[tokio::test(flavor = "multi_thread")]
async fn failed_timer_fails_status_but_not_roll() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.ok(&["app", "install", Alarm::new(1, "").path()]);
    schedule(&line, "1", 1, "ring");
    until(&line, &environment, &FAILED, "unknown_command").await;

    let status = json_of(&line.ok(&["status", "--json"]));
    let expected = json!([{"application": "alarm", "count": 1, "truncated": false}]);
    assert_eq!((&status["ok"], &status["failed_timers"]), (&json!(false), &expected));
    let problem = line.fails(1, &["status", "--check"]);
    assert!(problem.contains("seachange app timers failed alarm"), "{problem}");
    let roll = line.run(&["roll", "--dry-run", "--allow-outage"]);
    assert!(roll.code == 0 && !format!("{roll:?}").contains("timer"), "{roll:?}");

    line.ok(&["app", "timers", "cancel", "alarm", "1"]);
    assert_eq!(line.json(&["status", "--check"])["ok"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_failure_during_migration_is_copied() {
    let ((blue, environment), (green, _)) = (cluster(1).await, cluster(1).await);
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    for line in [&at_blue, &at_green] {
        line.ok(&["app", "install", Alarm::new(1, "").path()]);
    }
    let from = &blue.addresses()[0];
    let started = at_green.ok(&[
        "migrate", "start", "--from", from, "--app", "alarm", "--follow", "--json",
    ]);
    assert!(started.contains("alarm.commands.out"), "{started}");
    schedule(&at_blue, "1", 1, "ring");
    until(&at_blue, &environment, &FAILED, "unknown_command").await;

    at_green.ok(&["migrate", "switch", "--from", from]);
    assert!(
        at_green
            .ok(&["tail", "alarm.timers.failed"])
            .contains(r#""attempts":1"#)
    );
    // The takeover retries the timer, so the stream has events that blue must receive too.
    until(&at_green, &environment, &FAILED, r#""attempts":2"#).await;
    // The successor has the timer now, and the copy that remains at blue never runs.
    let failed = |line: &CommandLine| json_of(&line.ok(&["status", "--json"]))["failed_timers"].clone();
    assert_eq!(
        (failed(&at_blue), &failed(&at_green)[0]["count"]),
        (json!([]), &json!(1))
    );
    at_green.ok(&["migrate", "revert"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_warns_about_unconverted_timers() {
    let (cluster, _) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let alarm = |version, declarations: &str| Alarm::new(version, "{ name = 'ring' }").with(declarations);
    let warns = |name, alarm: Alarm| {
        let report = line.dry_run(5, &["app", "upgrade", "alarm", alarm.path()]);
        assert_check(&report, name, Verdict::Warning, &["timers of command ring: 1"]);
    };
    line.ok(&["app", "install", alarm(1, "").path()]);
    schedule(&line, "1", 1 << 50, "ring");
    let migration = "[[migrations]]\nname = '20270101000000_ring'";
    let rekeying = "groups = [{ from = { rung = 'key' }, to = { rung = 'key' }, changes_keys = true }]";
    warns("changed_keys", alarm(2, &format!("{migration}\n{rekeying}")));

    let converting = alarm(2, &format!("{migration}\ntimers = ['ring']"));
    line.ok(&["app", "upgrade", "alarm", converting.path(), "--finalize"]);
    let manifest = std::fs::read_to_string(converting.0.path().join("manifest.toml")).unwrap();
    let baseline = edge::baseline_of(&AppManifest::from_toml(&manifest).unwrap(), 1).unwrap();
    let declared = toml::to_string(&std::collections::BTreeMap::from([("baseline", baseline)])).unwrap();
    warns("baseline", alarm(3, &declared));
}
