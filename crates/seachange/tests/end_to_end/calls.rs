//! Calls to other systems. Every endpoint is a receiver on the loopback interface that the test has started.

use std::io::{Read, Write};
use std::sync::Arc;

use client::wire::Verdict;
use credentials::{Files, Purpose, TlsReloader};
use environment::Environment;
use parking_lot::Mutex;
use seachange::cli::connection::{admin_at, health_of, metrics_of};
use seachange::cli::exit::Exit;
use seachange::demo::local_cluster::LocalCluster;
use seachange::demo::receiver::{self, Request, response};
use serde_json::{Value, json};

use crate::binary::{CommandLine, app, assert_check, assert_mentions, program, start_cluster};
use crate::served::{NodeProcess, json_of};
use crate::signed::Certificates;
use crate::wait::{poll, until};

const SECRET: &str = "hunter2";

/// Returns the response to a request, given the number of earlier requests with the same request line. `None` closes the
/// connection, and an empty response never arrives.
type Respond = fn(&Request, usize) -> Option<Vec<u8>>;

pub struct Receiver {
    address: String,
    requests: Arc<Mutex<Vec<Request>>>,
    directory: tempfile::TempDir,
    environment: Environment,
}

impl Receiver {
    pub async fn start(respond: Respond) -> Receiver {
        let environment = environment::real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
        let (address, requests) = (listener.local_addr().to_string(), Arc::<Mutex<Vec<Request>>>::default());
        let recorded = requests.clone();
        let respond = move |request: Request| {
            let mut recorded = recorded.lock();
            let response = respond(&request, recorded.iter().filter(|it| it.line == request.line).count());
            recorded.push(request);
            async move {
                if response.as_ref().is_some_and(Vec::is_empty) {
                    std::future::pending::<()>().await;
                }
                response
            }
        };
        environment.spawn("receiver", receiver::serve(environment.clone(), listener, respond));
        Receiver {
            address,
            requests,
            directory: tempfile::tempdir().unwrap(),
            environment,
        }
    }

    /// Writes an endpoints file that lets `application` call this receiver, and returns its path.
    pub fn endpoints_file(&self, application: &str) -> String {
        let (path, address) = (self.directory.path().join(format!("{application}.toml")), &self.address);
        std::fs::write(
            path.with_file_name("headers"),
            format!("Authorization: Bearer {SECRET}\n"),
        )
        .unwrap();
        let url = format!("url = 'http://{address}/{SECRET}/'");
        let text = format!("[receiver]\n{url}\napplications = ['{application}']\nheaders_file = 'headers'");
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Starts a cluster with the application `caller`.
    async fn cluster(&self, nodes: usize) -> (LocalCluster, CommandLine) {
        let flags = ["--endpoints-file", &self.endpoints_file("caller")];
        let cluster = start_cluster(program(), nodes, &flags, &self.environment).await;
        let line = CommandLine::of(&cluster);
        line.install("caller-wat");
        (cluster, line)
    }

    /// Returns the requests of the call with this key.
    fn requests(&self, key: &str) -> Vec<Request> {
        let mut requests = self.requests.lock().clone();
        requests.retain(|request| request.line.ends_with(&format!("/{key}")));
        requests
    }

    async fn wait_for(&self, key: &str, count: usize) {
        until(&self.environment, key, || self.requests(key).len() >= count).await;
    }
}

/// Requests a call whose path is its key. `members` replace the defaults.
pub fn call(line: &CommandLine, key: &str, members: Value) {
    let mut call = json!({"endpoint": "receiver", "path": format!("/{key}"), "then": "record"});
    let all = call.as_object_mut().unwrap();
    all.extend(members.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    line.ok(&["send", "caller", "call", &json!([key, call]).to_string()]);
}

/// Waits until a command's JSON output has a value at `pointer`, and returns the output.
async fn wait_for_output(line: &CommandLine, arguments: &[&str], pointer: &str) -> Value {
    let mut output = Value::Null;
    until(
        &environment::real::environment(),
        &format!("{pointer} in {arguments:?}"),
        || {
            output = serde_json::from_str(&line.run_json(arguments).out).unwrap_or_default();
            output.pointer(pointer).is_some()
        },
    )
    .await;
    output
}

async fn result_of(line: &CommandLine, key: &str) -> Value {
    wait_for_output(line, &["get", "caller", "results", key], "/document").await["document"].take()
}

/// Returns the health findings of the node at `address`, as JSON.
async fn findings(address: &str) -> String {
    let admin = admin_at(&[address.to_owned()], &environment::real::environment()).unwrap();
    json!(admin.health().await.unwrap().findings).to_string()
}

fn files_contain(directory: &std::path::Path, text: &str) -> bool {
    std::fs::read_dir(directory).unwrap().flatten().any(|entry| {
        let contains = |bytes: Vec<u8>| memchr::memmem::find(&bytes, text.as_bytes()).is_some();
        let path = entry.path();
        if path.is_dir() {
            files_contain(&path, text)
        } else {
            std::fs::read(path).is_ok_and(contains)
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn call_is_retried_with_one_key_and_secrets_stay_out_of_the_log() {
    let receiver = Receiver::start(|request, earlier| match (request.line.rsplit('/').next()?, earlier) {
        ("charge", 0) => None,
        ("charge", 1) => Some(response(503, &["retry-after: 3600"], b"")),
        ("charge", _) => Some(response(
            201,
            &["location: /7", "set-cookie: a", "content-type: text/plain"],
            b"paid",
        )),
        ("moved", _) => Some(response(307, &["location: /elsewhere"], b"")),
        ("large", _) => Some(response(200, &["set-cookie: a=b"; 200], &[b'x'; (1 << 20) + 1])),
        _ => Some(response(429, &[], b"")),
    })
    .await;
    let (cluster, line) = receiver.cluster(1).await;
    let headers = json!({"Authorization": "forged", "X-Shop": "7"});
    let members =
        json!({"json": {"cents": 700}, "headers": headers, "response_headers": ["Location"], "context": [42]});
    call(&line, "charge", members);
    let show = ["call", "show", "caller", "charge"];
    until(&receiver.environment, "the backoff", || {
        line.json(&show)["failed_attempts"] == 2
    })
    .await;
    let pending = line.json(&show);
    assert!(pending["next_attempt_in_ms"].as_u64() > Some(3_000_000), "{pending}");
    assert_mentions(&line.ok(&["call", "list", "caller"]), &["charge", "503"]);
    wait_for_output(&line, &["call", "list"], "/counts/0/oldest_ms").await;
    let metrics = metrics_of(cluster.nodes()[0].http(), &receiver.environment).await;
    let oldest = r#"seachange_calls_oldest_seconds{application="caller",endpoint="receiver"}"#;
    assert_mentions(&metrics.unwrap(), &[oldest]);
    line.ok(&["call", "retry", "caller", "charge"]);
    let response = json!({"status": 201, "headers": {"content-type": "text/plain", "location": "/7"}, "body": "paid"});
    let expected = json!({"key": "charge", "id": pending["id"], "context": [42], "response": response});
    assert_eq!(result_of(&line, "charge").await, expected);
    assert_eq!(receiver.requests("charge").len(), 3);
    for Request { line, headers, body } in receiver.requests("charge") {
        assert_eq!(
            (line, &body[..]),
            (format!("POST /{SECRET}/charge"), &br#"{"cents":700}"#[..])
        );
        let sent = ["idempotency-key", "authorization", "host", "x-shop"].map(|name| headers[name].as_str());
        assert_eq!(
            sent,
            [
                pending["id"].as_str().unwrap(),
                "Bearer hunter2",
                &receiver.address,
                "7"
            ]
        );
    }

    call(&line, "moved", json!({}));
    call(&line, "busy", json!({"within_ms": 500}));
    call(&line, "large", json!({"then": "trap"}));
    assert_eq!(result_of(&line, "moved").await["response"]["status"], 307);
    assert_eq!(result_of(&line, "busy").await["gave_up"], "deadline");
    let large = wait_for_output(&line, &["call", "show", "caller", "large"], "/failure").await;
    let large = &large["failure"]["result"]["response"];
    assert_eq!(
        (large["body"].as_str().map(str::len), &large["truncated"]),
        (Some(1 << 20), &json!(true))
    );
    assert!(receiver.requests("elsewhere").is_empty());

    let forged = json!({"key": "forged"}).to_string();
    line.error(1, "permission_denied", &["send", "caller", "record", &forged]);
    let escape = json!(["escape", {"endpoint": "receiver", "path": "/../escape"}]).to_string();
    line.error(1, "application_misuse", &["send", "caller", "call", &escape]);
    let (node, sent) = (&cluster.nodes()[0], receiver.requests("charge").len());
    line.ok(&["replay", "--from", node.http()]);
    assert_eq!(receiver.requests("charge").len(), sent, "a replay has sent a call");
    let home = node.log_path().with_file_name("");
    assert!(files_contain(&home, "cents") && !files_contain(&home, SECRET) && !pending.to_string().contains(SECRET));
}

/// Returns a copy of `caller` with another version number, in which `edit` has changed the manifest.
fn caller_version(version: u32, edit: fn(String) -> String) -> tempfile::TempDir {
    let (directory, source) = (tempfile::tempdir().unwrap(), app("caller-wat"));
    let manifest = std::fs::read_to_string(source.join("manifest.toml")).unwrap();
    let manifest = edit(manifest.replace("version = 1", &format!("version = {version}")));
    std::fs::write(directory.path().join("manifest.toml"), manifest).unwrap();
    // In this module, the command `trap` acts like `record`.
    let text = std::fs::read_to_string(source.join("caller.wat")).unwrap();
    let module = wat::parse_str(text.replace("(unreachable)", "(nop)")).unwrap();
    std::fs::write(directory.path().join("caller.wasm"), module).unwrap();
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_calls_are_reported_and_delivered_after_an_upgrade() {
    let receiver = Receiver::start(|_, earlier| Some(response(if earlier == 0 { 404 } else { 200 }, &[], b""))).await;
    let (cluster, line) = receiver.cluster(1).await;
    line.install("caller-wat");
    call(&line, "trapped", json!({"then": "trap"}));
    call(&line, "hook", json!({"then": null}));
    for (key, code) in [("trapped", "application_trapped"), ("hook", "no_handler")] {
        let failed = wait_for_output(&line, &["call", "show", "caller", key], "/failure").await;
        assert_eq!(failed["failure"]["code"], code);
    }
    assert_mentions(
        &line.ok(&["app", "show", "caller"]),
        &["calls to receiver: 0 pending, 2 failed"],
    );
    assert_mentions(&findings(cluster.nodes()[0].http()).await, &["calls_failed"]);
    line.ok(&["verify"]);
    let export = line.run(&["migrate", "export", "--app", "caller"]);
    assert_mentions(&export.err, &["calls: 2"]);
    assert_eq!(line.json(&["call", "retry", "caller", "--failed"])["calls"], 2);
    receiver.wait_for("hook", 2).await;

    let dropping = caller_version(2, |manifest| manifest.replace("\"trap\"", "\"renamed\""));
    let upgrade = [
        "app",
        "upgrade",
        "caller",
        dropping.path().to_str().unwrap(),
        "--allow-breaking",
        "unused",
    ];
    assert_check(&line.dry_run(6, &upgrade), "calls", Verdict::Refused, &["trap"]);
    line.fails(6, &upgrade);
    line.ok(&[
        "app",
        "upgrade",
        "caller",
        caller_version(2, |same| same).path().to_str().unwrap(),
    ]);
    assert_eq!(result_of(&line, "trapped").await["response"]["status"], 404);
    assert_eq!(receiver.requests("trapped").len(), 1);
    line.error(1, "not_found", &["call", "cancel", "caller", "trapped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_warns_about_calls_and_health_reports_them_as_held() {
    let receiver = Receiver::start(|_, _| Some(response(200, &[], b""))).await;
    let (cluster, line) = receiver.cluster(1).await;
    let address = cluster.nodes()[0].http();
    let upgrade = |version| {
        let next = caller_version(version, |manifest| {
            manifest + "\n[[commands]]\nname = \"receipt\"\ninternal = true\n"
        });
        line.ok(&["app", "upgrade", "caller", next.path().to_str().unwrap()]);
    };
    upgrade(2);
    let change = line.last_change().id.to_string();
    let dry_run = ["change", "revert", &change, "--dry-run"];
    line.ok(&["call", "pause", "receiver"]);
    call(&line, "accepted", json!({}));
    line.ok(&dry_run);

    call(&line, "held", json!({"then": "receipt"}));
    let checked = line.run_json(&dry_run);
    assert_eq!(checked.code, Exit::Warnings as i32, "{checked:?}");
    let warning = checked.json()["warnings"][0].to_string();
    assert_mentions(&warning, &["version 1", "held", "seachange call list caller"]);

    line.ok(&["change", "revert", &change]);
    line.ok(&["call", "resume", "receiver"]);
    result_of(&line, "accepted").await;
    let held = ["calls_delayed", "are held", "receipt", "1 pending"];
    assert_mentions(&findings(address).await, &held);
    assert!(receiver.requests("held").is_empty());

    upgrade(3);
    receiver.wait_for("held", 1).await;
    let findings = findings(address).await;
    assert!(!findings.contains("calls_delayed"), "{findings}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_sends_again_unless_the_call_is_at_most_once() {
    let receiver = Receiver::start(|_, earlier| {
        Some(if earlier == 0 {
            Vec::new()
        } else {
            response(200, &[], b"")
        })
    })
    .await;
    let (mut cluster, line) = receiver.cluster(3).await;
    call(&line, "again", json!({}));
    call(&line, "once", json!({"at_most_once": true}));
    receiver.wait_for("again", 1).await;
    receiver.wait_for("once", 1).await;
    let leader = cluster.leader().await.unwrap();
    let follower = CommandLine::at(cluster.addresses().remove((leader + 1) % 3));
    wait_for_output(&follower, &["call", "list"], "/counts/0/oldest_ms").await;
    cluster.kill(leader).unwrap();
    let again = result_of(&line, "again").await;
    assert_eq!(again["response"]["status"], 200);
    assert!(
        receiver
            .requests("again")
            .iter()
            .all(|request| again["id"] == request.headers["idempotency-key"])
    );
    assert_eq!(result_of(&line, "once").await["gave_up"], "interrupted");
    assert_eq!(receiver.requests("once").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn late_member_without_endpoints_enforces_deadlines() {
    let receiver = Receiver::start(|_, _| Some(response(200, &[], b""))).await;
    let (cluster, line) = receiver.cluster(1).await;
    let flags = ["--join", cluster.nodes()[0].peer(), "--log-segment-bytes", "8388608"];
    let node = NodeProcess::start_with(&receiver.directory.path().join("data"), "late", &flags);
    // A node that has joined becomes ready once it votes.
    poll(&receiver.environment, async || {
        let health = health_of(node.http(), &receiver.environment).await;
        let is_ready = health.as_ref().is_some_and(|health| health.ok);
        is_ready.then_some(()).ok_or_else(|| format!("{health:?}"))
    })
    .await;
    line.ok(&["members", "transfer-leadership", "late"]);
    let line = CommandLine::at(node.http().to_owned());
    call(&line, "late", json!({"within_ms": 200}));
    assert_eq!(result_of(&line, "late").await["gave_up"], "deadline");
    assert_eq!(receiver.requests.lock().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_cluster_starts_with_calls_paused() {
    let receiver = Receiver::start(|_, earlier| {
        Some(response(
            if earlier == 0 { 503 } else { 200 },
            &["retry-after: 3600"],
            b"",
        ))
    })
    .await;
    let (cluster, line) = receiver.cluster(1).await;
    call(&line, "old", json!({}));
    receiver.wait_for("old", 1).await;
    let [backup, data] = ["backup", "data"].map(|name| receiver.directory.path().join(name));
    line.ok(&["backup", "--to", backup.to_str().unwrap()]);
    cluster.stop().await;
    line.ok(&[
        "restore",
        "--from",
        backup.to_str().unwrap(),
        "--data",
        data.to_str().unwrap(),
    ]);
    let flags = [
        "--endpoints-file",
        &receiver.endpoints_file("caller"),
        "--log-segment-bytes",
        "8388608",
    ];
    let node = NodeProcess::start_with(&data, "a", &flags);
    let line = CommandLine::at(node.http().to_owned());
    call(&line, "cancelled", json!({}));
    // The executor publishes this age after it has found the calls.
    assert_eq!(
        wait_for_output(&line, &["call", "list"], "/counts/0/oldest_ms").await["paused"],
        true
    );
    assert_mentions(&findings(node.http()).await, &["calls_delayed"]);
    assert_mentions(&line.ok(&["resume"]), &["call resume"]);
    line.ok(&["call", "cancel", "caller", "cancelled"]);
    assert_eq!(result_of(&line, "cancelled").await["gave_up"], "cancelled");
    assert_eq!(receiver.requests.lock().len(), 1);
    line.ok(&["call", "resume"]);
    assert_eq!(
        result_of(&line, "old").await["id"],
        receiver.requests("old")[0].headers["idempotency-key"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn application_must_be_listed_by_the_endpoint() {
    let receiver = Receiver::start(|_, _| Some(response(200, &[], b""))).await;
    let (mut cluster, line) = receiver.cluster(1).await;
    line.ok(&["call", "pause", "receiver"]);
    call(&line, "denied", json!({}));
    cluster.stop_node(0).await.unwrap();
    std::fs::rename(receiver.endpoints_file("other"), receiver.endpoints_file("caller")).unwrap();
    cluster.restart(0).await.unwrap();
    line.ok(&["call", "resume", "receiver"]);
    call(&line, "late", json!({"within_ms": 200}));
    assert_eq!(result_of(&line, "late").await["gave_up"], "deadline");
    assert_mentions(
        &findings(cluster.nodes()[0].http()).await,
        &["calls_delayed", "does not list caller"],
    );
    assert_eq!(receiver.requests.lock().len(), 0);
    let file = receiver.directory.path().join("caller.toml");
    let valid = std::fs::read(&file).unwrap();
    for (contents, expected) in [(&b"[receiver"[..], "cannot reload"), (&valid, "does not list caller")] {
        std::fs::write(&file, contents).unwrap();
        poll(&receiver.environment, async || {
            let found = findings(cluster.nodes()[0].http()).await;
            found.contains(expected).then_some(()).ok_or(found)
        })
        .await;
    }

    let next = caller_version(2, |same| same);
    let upgrade = line.follow(&["app", "upgrade", "caller", next.path().to_str().unwrap()]);
    let is_blocked = || {
        line.last_change()
            .blockers
            .iter()
            .any(|it| it.what.contains("does not list caller"))
    };
    until(&receiver.environment, "the blocker", is_blocked).await;
    upgrade.kill();
    assert_eq!(line.last_change().switch_index, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn https_uses_neither_the_certificate_nor_the_ca_of_the_cluster() {
    let (environment, of_cluster, own) = (
        environment::real::environment(),
        Certificates::new(),
        Certificates::new(),
    );
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let (address, ca) = (listener.local_addr(), own.text("ca.crt"));
    let text = format!("[receiver]\nurl = 'https://{address}'\napplications = ['caller']\nca_file = '{ca}'");
    let file = own.file("endpoints.toml", &text).display().to_string();
    let cluster = of_cluster.cluster(1, &["--endpoints-file", &file]).await;
    let line = CommandLine::of(&cluster);
    line.install("caller-wat");
    call(&line, "secure", json!({}));
    let accept = async |issuer: &Certificates| {
        // The server would accept the node's certificate.
        let files = Files {
            authorities: Some(of_cluster.path("ca.crt")),
            certificate: Some(issuer.path("front.crt")),
            key: Some(issuer.path("front.key")),
        };
        let stream = environment::timeout(&environment, std::time::Duration::from_secs(60), listener.accept()).await;
        let tls = TlsReloader::open(&environment, files).unwrap();
        tls.accept(stream.unwrap().unwrap().0, Purpose::Clients).await
    };
    assert!(accept(&of_cluster).await.is_err());
    let accepted = accept(&own).await.unwrap();
    assert_eq!(accepted.certificate, None);
    let respond = |_| std::future::ready(Some(response(200, &[], b"[]")));
    environment.spawn("receiver", async move {
        receiver::converse(accepted.stream, respond).await;
    });
    assert_eq!(
        json_of(result_of(&line, "secure").await["response"]["body"].as_str().unwrap()),
        json!([])
    );
}

#[test]
fn benchmark_completes_every_call() {
    let arguments = ["bench", "calls", "--nodes", "1", "--seconds", "1"];
    let report = CommandLine::at(String::new()).json(&arguments);
    assert!(
        report["calls"].as_u64() > Some(0) && report["requests"].as_u64() >= report["calls"].as_u64(),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_is_retried_only_after_an_attempt() {
    let receiver = Receiver::start(|request, earlier| match (request.line.rsplit('/').next()?, earlier) {
        ("lost", 0) => None,
        ("restarted", 0) => Some(Vec::new()),
        (_, 0 | 1) => Some(response(409, &[], b"")),
        _ => Some(response(201, &[], b"")),
    })
    .await;
    let (mut cluster, line) = receiver.cluster(1).await;
    for (key, attempts) in [("first", 1), ("lost", 3), ("restarted", 3)] {
        call(&line, key, json!({}));
        if key == "restarted" {
            receiver.wait_for(key, 1).await;
            cluster.stop_node(0).await.unwrap();
            cluster.restart(0).await.unwrap();
        }
        result_of(&CommandLine::of(&cluster), key).await;
        assert_eq!(receiver.requests(key).len(), attempts, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_call_follows_a_reloaded_endpoint() {
    let old = Receiver::start(|_, _| Some(response(503, &[], b""))).await;
    let new = Receiver::start(|_, _| Some(response(200, &[], b""))).await;
    let (_cluster, line) = old.cluster(1).await;
    call(&line, "moved", json!({}));
    old.wait_for("moved", 1).await;
    std::fs::rename(new.endpoints_file("caller"), old.directory.path().join("caller.toml")).unwrap();
    new.wait_for("moved", 1).await;
    assert_eq!(
        ["receiver", "reciever"].map(|name| line.json(&["call", "pause", name])["warning"].is_string()),
        [false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_stop_waits_for_an_attempt() {
    let mut receiver = Receiver::start(|_, _| None).await;
    #[expect(
        clippy::disallowed_methods,
        reason = "the test controls when the connection responds"
    )]
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    receiver.address = listener.local_addr().unwrap().to_string();
    let (mut cluster, line) = receiver.cluster(1).await;
    call(&line, "charge", json!({"at_most_once": true}));
    let (mut connection, log) = (listener.accept().unwrap().0, cluster.nodes()[0].log_path());
    connection.read_exact(&mut [0]).unwrap();
    let respond = async {
        until(&receiver.environment, "the stop", || {
            std::fs::read_to_string(&log).unwrap().contains("stopping: ")
        })
        .await;
        connection.write_all(&response(201, &[], b"")).unwrap();
    };
    assert!(tokio::join!(cluster.stop_node(0), respond).0.unwrap().success());
    cluster.restart(0).await.unwrap();
    assert_eq!(
        result_of(&CommandLine::of(&cluster), "charge").await["response"]["status"],
        201
    );
}
