//! Takeovers between clusters, and their reverts, under client load.

mod collections;
mod conclusion;
mod contracts;
mod lost_source;
mod members;
mod open_upgrades;
mod peers;
mod revocation;
pub mod verification;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use client::{Client, Http, HttpRequest, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{CommandLine, caught_up, cluster};
use crate::served::NodeProcess;
use crate::wait::{until, until_some};

const BALANCE: u64 = 1_000_000;
const TRANSFER: &str = r#"{"from":"ada","to":"alan","amount":1}"#;

/// Clients that repeatedly transfer an amount of 1, and count the acknowledgements.
#[derive(Clone, Default)]
struct Load {
    done: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    running: Arc<AtomicU64>,
    failed: Arc<parking_lot::Mutex<Vec<String>>>,
}

impl Load {
    fn start(addresses: &[String], environment: &Environment) -> Load {
        let load = Load::over_frames(addresses, environment);
        for _ in 0..2 {
            let http = Http::new(environment.clone(), Options::new(addresses.to_vec())).unwrap();
            load.run(environment, move || {
                let http = http.clone();
                let request = HttpRequest::post("/v1/apps/ledger/commands/transfer", TRANSFER);
                let request = request.header("content-type", "application/json");
                async move { http.send(&request).await.map(drop) }
            });
        }
        load
    }

    /// Starts only clients of the binary protocol. They use sessions, so no transfer has an unknown outcome, even if a
    /// node is killed.
    fn over_frames(addresses: &[String], environment: &Environment) -> Load {
        let load = Load::default();
        for _ in 0..8 {
            let client = Client::connect(environment.clone(), Options::new(addresses.to_vec())).unwrap();
            load.run(environment, move || {
                let client = client.clone();
                async move { client.submit("ledger", "transfer", 1, TRANSFER).await.map(drop) }
            });
        }
        load
    }

    fn run<F>(&self, environment: &Environment, send: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = Result<(), client::Error>> + Send,
    {
        let load = self.clone();
        load.running.fetch_add(1, Ordering::Relaxed);
        environment.spawn("load", async move {
            while !load.stop.load(Ordering::Relaxed) {
                load.record(send().await);
            }
            load.running.fetch_sub(1, Ordering::Relaxed);
        });
    }

    /// Stops the clients, checks that no transfer failed, and returns the number of acknowledged transfers.
    async fn stop(&self, environment: &Environment) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        until(environment, "the clients to stop", || {
            self.running.load(Ordering::Relaxed) == 0
        })
        .await;
        assert_eq!(*self.failed.lock(), Vec::<String>::new());
        self.done.load(Ordering::Relaxed)
    }

    fn record(&self, outcome: Result<(), client::Error>) {
        match outcome {
            Ok(()) => drop(self.done.fetch_add(1, Ordering::Relaxed)),
            Err(error) => self.failed.lock().push(error.to_string()),
        }
    }

    /// Waits until `count` more transfers have been acknowledged.
    async fn wait_for(&self, count: u64, environment: &Environment) {
        let total = self.done.load(Ordering::Relaxed) + count;
        until(environment, "more transfers", || {
            self.done.load(Ordering::Relaxed) >= total
        })
        .await;
    }
}

/// Opens the two accounts that the transfers use.
fn open_accounts(line: &CommandLine) {
    for id in ["ada", "alan"] {
        let open = json!({"id": id, "owner": id, "balance": BALANCE}).to_string();
        line.ok(&["send", "ledger", "open", &open]);
    }
}

/// Starts two clusters of the given sizes with the ledger installed. Only the first has accounts.
async fn ledgers(blue: usize, green: usize) -> (LocalCluster, LocalCluster, Environment) {
    let (blue, environment) = cluster(blue).await;
    let (green, _) = cluster(green).await;
    for one in [&blue, &green] {
        CommandLine::of(one).install("ledger-1");
    }
    open_accounts(&CommandLine::of(&blue));
    (blue, green, environment)
}

fn balance(line: &CommandLine, of: &str) -> u64 {
    let row: Value = serde_json::from_str(&line.ok(&["get", "ledger", "accounts", of, "--json"])).unwrap();
    row["document"]["balance"].as_u64().unwrap()
}

/// Asserts that the cluster of `line` forwards its clients to `successor`.
#[track_caller]
fn assert_served_by(line: &CommandLine, successor: &LocalCluster) {
    let status = line.json(&["status"]);
    let address = status["served_at"][0].as_str().unwrap_or_default().to_owned();
    assert!(successor.addresses().contains(&address), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_and_revert_fail_no_request() {
    let (blue, green, environment) = ledgers(3, 3).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses().join(",");
    let unready = at_green.fails(1, &["migrate", "switch", "--from", &from]);
    assert!(unready.contains("ledger.accounts"), "{unready}");
    let load = Load::start(&blue.addresses(), &environment);
    // Some clients know only the address of a gateway.
    let both = format!("{from},{}", green.addresses().join(","));
    let mut gateway = at_green.follow(&["gateway", "--to", &both, "--http", "127.0.0.1:0"]);
    let address = gateway.line().trim().rsplit(' ').next().unwrap().to_owned();
    let via_gateway = Load::start(&[address], &environment);
    load.wait_for(100, &environment).await;
    let tail = ["tail", "ledger.transfers", "--consumer", "audit", "--limit", "50"];
    at_blue.ok(&tail);
    at_green.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    load.wait_for(100, &environment).await;

    assert_eq!(
        at_green.json(&["migrate", "switch", "--from", &from])["stage"],
        "switched"
    );
    load.wait_for(100, &environment).await;
    let position = at_blue.ok(&["consumer", "show", "ledger.transfers", "audit", "--json"]);
    assert!(position.contains("\"offset\":50"), "{position}");

    at_green.ok(&["migrate", "revert"]);
    assert_served_by(&at_green, &blue);
    load.wait_for(100, &environment).await;
    via_gateway.wait_for(100, &environment).await;
    let done = load.stop(&environment).await + via_gateway.stop(&environment).await;
    gateway.kill();
    for line in [&at_blue, &at_green] {
        assert_eq!(
            balance(line, "alan"),
            BALANCE + done,
            "no transfer may be lost or applied twice"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_survives_leader_kill_on_either_side() {
    let (mut one, mut other, environment) = ledgers(3, 3).await;
    let from = one.addresses().join(",");
    let follow = ["migrate", "start", "--from", &from, "--app", "ledger", "--follow"];
    CommandLine::of(&other).ok(&follow);
    let load = Load::over_frames(&one.addresses(), &environment);
    // The serving cluster, and the cluster that takes over next.
    let mut sides = (&mut one, &mut other);
    for (round, delay_ms) in (0..).zip([0, 40, 80, 120, 200, 300]) {
        load.wait_for(50, &environment).await;
        let from = sides.0.addresses().join(",");
        let line = CommandLine::of(sides.1);
        let switch = line.follow(&["migrate", "switch", "--from", &from]);
        environment.sleep(Duration::from_millis(delay_ms)).await;
        let killed = if round % 2 == 0 { &mut *sides.0 } else { &mut *sides.1 };
        let leader = killed.leader().await.unwrap();
        killed.kill(leader).unwrap();
        load.wait_for(50, &environment).await;
        killed.restart(leader).await.unwrap();
        // Clients have continued, whether or not the takeover was aborted.
        if switch.ended().code == 0 {
            sides = (sides.1, sides.0);
        }
    }
    let done = load.stop(&environment).await;
    assert_eq!(balance(&CommandLine::of(sides.0), "alan"), BALANCE + done);
}

/// Writes a document, or a collection's rules if `path` names a collection.
async fn put(http: &Http, path: &str, body: Value) -> Result<(), client::Error> {
    let request = HttpRequest::put(format!("/v1/collections/{path}"), body.to_string());
    http.send(&request.header("content-type", "application/json"))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_collections_are_migrated_in_both_directions() {
    let (blue, environment) = cluster(1).await;
    let (green, _environment) = cluster(1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let http = |cluster: &LocalCluster| Http::new(environment.clone(), Options::new(cluster.addresses())).unwrap();
    let (old, new) = (http(&blue), http(&green));
    put(&old, "books/documents/dune", json!({"title": "Dune"}))
        .await
        .unwrap();
    let from = &blue.addresses()[0];
    at_green.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    let refused = put(&new, "books/documents/own", json!({})).await.unwrap_err();
    assert!(refused.to_string().contains("another cluster"), "{refused}");

    let by_title = json!({"indexes": [{"name": "title", "fields": ["title"]}]});
    put(&old, "books", by_title).await.unwrap();
    put(&old, "covers/documents/dune", json!({"of": "Dune"})).await.unwrap();
    at_green.ok(&["migrate", "switch", "--from", from]);
    let by_title = ["scan", "documents", "books", "--index", "title", "--equals", "Dune"];
    assert!(at_green.ok(&by_title).starts_with("dune\t"));
    assert!(at_green.ok(&["get", "documents", "covers", "dune"]).contains("Dune"));
    assert_served_by(&at_blue, &green);

    put(&new, "notes/documents/first", json!({"text": "made there"}))
        .await
        .unwrap();
    let responses = at_blue.fails(1, &["migrate", "reopen"]);
    assert!(
        responses.contains("seachange migrate revert")
            && green.addresses().iter().any(|address| responses.contains(address)),
        "{responses}"
    );
    at_green.ok(&["migrate", "revert"]);
    let note = at_blue.ok(&["get", "documents", "notes", "first", "--here"]);
    assert!(note.contains("made there"), "{note}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_survivor_learns_of_missed_takeover() {
    let (mut blue, green, _environment) = ledgers(3, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses().join(",");
    at_green.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    caught_up(&blue).await;
    blue.kill(2).unwrap();
    at_green.ok(&["migrate", "switch", "--from", &from]);
    blue.kill(0).unwrap();
    blue.kill(1).unwrap();

    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let data = blue.nodes()[2].data().display().to_string();
    let survivor = file("c.json", at_blue.ok(&["recover", "collect", "--data", &data]));
    let dead = ["--destroyed", "a", "--destroyed", "b"];
    let plan = at_blue.ok(&[&["recover", "plan", &survivor][..], &dead].concat());
    at_blue.ok(&["recover", "apply", &file("plan.json", plan), "--data", &data]);
    blue.restart(2).await.unwrap();
    at_blue.ok(&["send", "ledger", "transfer", TRANSFER]);
    assert_eq!(balance(&at_green, "alan"), BALANCE + 1);
    assert_served_by(&at_blue, &green);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_before_takeover_needs_forced_reopen() {
    let (blue, green, environment) = ledgers(1, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses()[0].clone();
    at_green.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    let position = tempfile::tempdir().unwrap();
    let path = |name: &str| position.path().join(name).display().to_string();
    at_blue.ok(&["backup", "--to", &path("backup")]);
    at_green.ok(&["migrate", "switch", "--from", &from]);
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    blue.stop().await;

    at_green.ok(&["restore", "--from", &path("backup"), "--data", &path("restored")]);
    let restored = NodeProcess::start(&position.path().join("restored"), "r", None);
    let line = CommandLine::at(restored.http().to_owned());
    until_some(&environment, "green's response", async || {
        let wrong = line.error(1, "not_well", &["status", "--check"]);
        assert!(!wrong.contains("--force"), "{wrong}");
        (wrong.contains(&green.addresses()[0]) && !wrong.contains("reopen")).then_some(())
    })
    .await;
    let row = ["get", "ledger", "accounts", "alan"];
    let stale = line.ok(&[&row[..], &["--stale"]].concat());
    assert!(stale.contains("1000000"), "from before the switch: {stale}");
    line.ok(&["migrate", "reopen", "--force"]);
    line.ok(&["send", "ledger", "transfer", TRANSFER]);
    assert_eq!(
        (balance(&line, "alan"), balance(&at_green, "alan")),
        (BALANCE + 1, BALANCE + 1)
    );
    // The rows are copied, regardless of which cluster originally wrote them.
    let from = restored.http();
    let start = [
        "migrate", "start", "--from", from, "--app", "ledger", "--table", "accounts",
    ];
    assert!(at_green.ok(&start).contains("accounts: 2 read"));
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_undoes_row_transform() {
    let (blue, green, _environment) = ledgers(1, 1).await;
    let (at_blue, at_green) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses().join(",");
    let from = from.as_str();
    let start = [
        "migrate", "start", "--from", from, "--app", "ledger", "--table", "accounts", "--follow",
    ];
    let programs = [
        "--transform",
        ".document | .since = 2026",
        "--reverse-transform",
        ".document | del(.since)",
    ];
    at_green.ok(&[&start[..], &programs].concat());
    at_green.ok(&["migrate", "switch", "--from", from, "--exclude", "ledger.transfers"]);
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    let row = ["get", "ledger", "accounts", "alan"];
    assert!(at_green.ok(&row).contains("2026"));
    at_green.ok(&["migrate", "revert", "--exclude", "ledger.transfers"]);
    assert_eq!(balance(&at_blue, "alan"), BALANCE + 1);
    assert!(!at_blue.ok(&row).contains("2026"), "the transform was not undone");
}
