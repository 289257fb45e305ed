//! The Rust client on a secured cluster, using only the crate `client`. `cargo xtask clients` tests the other languages.

use client::Connector;
use client::wire::{Code, CommandOutcome, Consistency};

use crate::signed::Certificates;
use crate::wait::poll;

/// More than 2^53, so that rounding would change it.
const BALANCE: i64 = 9_007_199_254_740_993;
const TRANSFERS: i64 = 200;

#[tokio::test(flavor = "multi_thread")]
async fn secured_client_survives_killed_leader() {
    let certificates = Certificates::new();
    let mut cluster = certificates.cluster(3, &[]).await;
    let operator = certificates.administrator(&cluster, 0, "admin");
    operator.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    operator.ok(&["role", "grant", "client", "ada"]);
    operator.ok(&["access", "require"]);
    let token = operator.ok(&["token", "create", "till", "--role", "client"]);

    let urls = cluster
        .addresses()
        .into_iter()
        .map(|address| format!("https://{address}/"));
    let anonymous = Connector::new(urls).ca_file(certificates.path("ca.crt"));
    let client = anonymous.clone().token_file(certificates.file("till", &token));
    let client = client.client().unwrap();
    let admin = anonymous.clone().token(token).admin().unwrap();
    let rejected = anonymous.admin().unwrap().status().await.unwrap_err();
    assert_eq!(rejected.code(), Code::Unauthenticated);
    for (id, balance) in [("ada", BALANCE), ("alan", 0)] {
        let account = format!(r#"{{"id":"{id}","owner":"","balance":{balance}}}"#);
        client.submit("ledger", "open", 1, account).await.unwrap();
    }

    // A node's status has no leader during an election.
    let leader = poll(&environment::real::environment(), async || {
        let status = admin.status().await.unwrap();
        let mut nodes = cluster.nodes().iter();
        let leader = nodes.position(|node| Some(node.http()) == status.leader_http.as_deref());
        leader.ok_or_else(|| format!("{status:?}"))
    })
    .await;
    let transfer = || client.submit("ledger", "transfer", 1, r#"{"from":"ada","to":"alan","amount":1}"#);
    // The kill follows the first reply, while other commands are in flight.
    let kill = async {
        transfer().await.unwrap();
        cluster.kill(leader).unwrap();
    };
    let senders = (0..10).map(|_| async {
        for _ in 0..TRANSFERS / 10 {
            assert_eq!(transfer().await.unwrap().outcome, CommandOutcome::Applied);
        }
    });
    futures::join!(kill, futures::future::join_all(senders));

    let ada = anonymous.certificate_files(certificates.path("ada.crt"), certificates.path("ada.key"));
    let ada = ada.client().unwrap();
    let (_, row) = ada
        .get("ledger", "accounts", "ada", Consistency::Linearizable)
        .await
        .unwrap();
    let row: serde_json::Value = serde_json::from_slice(&row.unwrap()).unwrap();
    assert_eq!(row["balance"], BALANCE - TRANSFERS - 1);
    cluster.stop().await;
}
