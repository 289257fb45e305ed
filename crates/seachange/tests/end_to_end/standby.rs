//! The loss of a region, from the disaster to the switch back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Options};
use credentials::{Files, Plaintext, SecureNetwork, TlsReloader};
use environment::{Environment, real};
use parking_lot::Mutex;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::Value;

use crate::binary::{app, program};
use crate::served::{SMALL_SEGMENTS, json_of};
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::{poll, until};

const EAST: [usize; 3] = [0, 1, 2];
const WEST: [usize; 3] = [3, 4, 5];

/// The accounts that a client has tried to open.
#[derive(Default)]
struct Accounts {
    acknowledged: BTreeSet<String>,
    failed: BTreeSet<String>,
    is_stopping: bool,
    has_stopped: bool,
}

/// One client that knows both regions, and runs throughout the test.
struct Load(Arc<Mutex<Accounts>>);

impl Load {
    fn start(cluster: &LocalCluster, environment: Environment) -> Load {
        let client = Client::connect(environment.clone(), Options::new(cluster.addresses())).unwrap();
        let accounts = Arc::new(Mutex::new(Accounts::default()));
        let shared = accounts.clone();
        environment.clone().spawn("load", async move {
            for id in (0..).map(|number| format!("account-{number}")) {
                let payload = format!(r#"{{"id":"{id}","owner":"x","balance":1}}"#);
                let result = client.submit("ledger", "open", 1, payload).await;
                environment.sleep(Duration::from_millis(10)).await;
                let mut accounts = shared.lock();
                match result {
                    Ok(_) => accounts.acknowledged.insert(id),
                    Err(_) => accounts.failed.insert(id),
                };
                if accounts.is_stopping {
                    accounts.has_stopped = true;
                    return;
                }
            }
        });
        Load(accounts)
    }

    async fn progress(&self) {
        let goal = self.0.lock().acknowledged.len() + 20;
        until(&real::environment(), "commands", || {
            self.0.lock().acknowledged.len() >= goal
        })
        .await;
    }

    async fn stop(self) -> Accounts {
        self.0.lock().is_stopping = true;
        until(&real::environment(), "the client", || self.0.lock().has_stopped).await;
        std::mem::take(&mut self.0.lock())
    }
}

fn with_token(certificates: &Certificates, token: &str) -> Environment {
    let environment = real::environment();
    let files = Files {
        authorities: Some(certificates.path("ca.crt")),
        ..Files::default()
    };
    let tls = TlsReloader::open(&environment, files).unwrap();
    SecureNetwork::around(environment, Some(tls), Plaintext::Refused, Some(token.into()))
}

async fn await_standbys(admin: &AuthenticatedCli, names: [&str; 3]) {
    poll(&real::environment(), async || {
        let result = admin.run(&["standby", "status", "--json"]);
        let status: Value = serde_json::from_str(&result.out).map_err(|_| format!("{result:?}"))?;
        let standbys = status["standbys"].as_array().into_iter().flatten();
        let is_ready =
            |it: &&Value| it["counted"] == true && it["reachable"] == true && it["obstacles"] == json_of("[]");
        let ready: BTreeSet<_> = standbys.filter(is_ready).filter_map(|it| it["name"].as_str()).collect();
        (ready == names.into()).then_some(()).ok_or(result.out.clone())
    })
    .await;
}

/// Starts three voters and three standbys that require TLS and tokens. Returns the administrator's command line.
async fn start(certificates: &Certificates) -> (LocalCluster, AuthenticatedCli) {
    let mut cluster = certificates.cluster(3, &["--zone", "east"]).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    admin.ok(&["tls", "require", "--finalize"]);
    admin.ok(&["access", "require"]);
    let ca = certificates.text("ca.crt");
    for name in ["d", "e", "f"] {
        certificates.make(&["create-node", name, "--host", "127.0.0.1"]);
        let certificate = certificates.text(&format!("{name}.crt"));
        let flags = [
            "--ca",
            &ca,
            "--certificate",
            &certificate,
            "--standby",
            "--zone",
            "west",
        ];
        cluster
            .add(program(), &[&flags[..], &SMALL_SEGMENTS].concat())
            .await
            .unwrap();
    }
    let (ca, token) = (certificates.path("ca.crt"), certificates.path("admin"));
    let admin = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--token-file", &token)]);
    await_standbys(&admin, ["d", "e", "f"]).await;
    (cluster, admin)
}

/// Returns the accounts that the lost commands of the old voters have opened.
fn lost_accounts(cluster: &LocalCluster, admin: &AuthenticatedCli) -> BTreeSet<String> {
    let mut accounts = BTreeSet::new();
    for node in EAST {
        let data = cluster.nodes()[node].data().display().to_string();
        for record in admin.ok(&["standby", "lost", "--data", &data]).lines().map(json_of) {
            if record["type"] == "command" && record["outcome"] == "applied" {
                assert_eq!(
                    (&record["principal"], &record["reply"]["balance"]),
                    (&"shop".into(), &1.into())
                );
                accounts.insert(record["payload"]["id"].as_str().unwrap().to_owned());
            }
        }
    }
    accounts
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_region_is_replaced_and_returns() {
    let certificates = Certificates::new();
    let (mut cluster, admin) = start(&certificates).await;
    let token = admin.ok(&["token", "create", "shop", "--role", "client"]);
    let load = Load::start(&cluster, with_token(&certificates, &token));
    load.progress().await;
    let operator = admin.ok(&["token", "create", "olga", "--role", "operator"]);
    let (ca, operator) = (certificates.path("ca.crt"), certificates.file("olga", &operator));
    let operator = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--token-file", &operator)]);
    let promote = ["standby", "promote", "--destroyed", "east"];
    operator.fails(&promote, "permission_denied");
    admin.fails(&promote, "change_refused");

    // The standbys miss some acknowledged commands, and then the voters are lost.
    WEST.into_iter().for_each(|node| cluster.kill(node).unwrap());
    load.progress().await;
    EAST.into_iter().for_each(|node| cluster.kill(node).unwrap());
    for node in WEST {
        cluster.restart(node).await.unwrap();
    }
    // Without a leader, a standby cannot tell whether the caller has since been granted the right.
    operator.fails(&promote, "unavailable");
    admin.fails(&promote[..2], "--destroyed east");
    let preview = admin.json(&[&promote[..], &["--dry-run"]].concat());
    let report = admin.json(&promote);
    assert_eq!(
        (&report["epoch"], &report["voters"]),
        (&2.into(), &json_of(r#"["d","e","f"]"#))
    );
    assert_eq!(report["complete_index"], preview["complete_index"]);
    load.progress().await;
    assert!(admin.ok(&["audit"]).contains("PromoteStandbys"));

    // One old voter is started as it was, and stops. All of them then rejoin.
    if cluster.restart(0).await.is_ok() {
        assert!(cluster.ended(0).await.unwrap().success());
    }
    for node in EAST {
        cluster.kill(node).ok();
        cluster.add_flags(node, vec!["--rejoin".to_owned()]);
        cluster.restart(node).await.unwrap();
    }
    await_standbys(&admin, ["a", "b", "c"]).await;
    let failures = load.0.lock().failed.len();
    admin.ok(&["standby", "switch", "--zone", "east"]);
    admin.fails(&["standby", "switch", "--zone", "east"], "change_refused");
    await_standbys(&admin, ["d", "e", "f"]).await;
    load.progress().await;

    let accounts = load.stop().await;
    assert_eq!(accounts.failed.len(), failures, "a switchover fails no request");
    let rows = admin.ok(&["scan", "ledger", "accounts", "--all", "--json"]);
    let key = |row: Value| row["key"].as_str().unwrap().to_owned();
    let kept: BTreeSet<String> = rows.lines().map(json_of).map(key).collect();
    let lost = lost_accounts(&cluster, &admin);
    let missing = &accounts.acknowledged - &kept;
    assert!(missing.len() >= 19 && missing.is_subset(&lost), "{missing:?} {lost:?}");
    // Only the command that was in flight at the disaster can have run in both epochs.
    assert!((&lost & &kept).len() <= 1, "{lost:?}");
    assert!(kept.is_subset(&(&accounts.acknowledged | &accounts.failed)));
    cluster.stop().await;
}
