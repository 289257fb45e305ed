//! The credentials with which routes such as `GET /v1/health` query the members, and the data that they reveal.

use std::io::Read;
use std::net::TcpListener;
use std::time::Duration;

use client::wire::HealthReport;
use client::{Admin, Options};
use serde_json::{Value, json};

use super::{ADMIN, Secured, request, text};
use crate::binary::{app, cluster};
use crate::signed::Certificates;

async fn health(node: &Secured, principal: &str) -> HealthReport {
    let response = node
        .send(principal, request("GET", "/v1/health?sample_seconds=0", ""))
        .await;
    assert_eq!(response.status, 200, "{}", text(&response));
    response.json().unwrap()
}

fn assert_all_measured(report: &HealthReport, members: usize) {
    let measured = report.metrics.iter().filter(|member| member.disk_total_bytes.is_some());
    assert_eq!(measured.count(), members, "{:#?}", report.findings);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_queried_with_the_callers_token() {
    check_member_queries(Secured::secure(cluster(2).await.0).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn members_of_0_2_0_are_queried_with_the_callers_token() {
    check_member_queries(Secured::start_mixed(2).await).await;
}

async fn check_member_queries(mut node: Secured) {
    node.add("gateway", &[]).await;
    assert_all_measured(&health(&node, "gateway").await, 2);

    let tls = node.get("/v1/tls/members").await;
    assert_eq!(tls["members"][1]["tls"]["only"], false, "{tls}");

    let other = node.cluster.nodes()[1].http();
    let denied = node.send_to(other, "gateway", request("GET", "/v1/roles", "")).await;
    assert_eq!(denied.status, 403);
    let lists = node.get("/v1/access/refused/members").await;
    let has_denial = |member: usize| lists["members"][member]["refused"].to_string().contains("gateway");
    assert_eq!([has_denial(0), has_denial(1)], [false, true], "{lists}");
}

#[tokio::test(flavor = "multi_thread")]
async fn console_works_without_quorum() {
    let mut node = Secured::secure(cluster(2).await.0).await;
    node.add("reader", &[]).await;
    let page =
        request("PUT", "/v1/collections/files/documents/a", "alert(1)").header("content-type", "text/javascript");
    assert!(node.send(ADMIN, page).await.status < 300);
    let script = request("GET", "/v1/collections/files/documents/a", "").header("sec-fetch-dest", "script");
    let script = node.send("reader", script).await;
    assert_eq!(script.headers["content-type"], "application/octet-stream");

    let has_applied = |member: &Value| member["counters"]["commands"].as_u64() > Some(0);
    let have_applied = |activity: &Value| has_applied(&activity["members"][0]) && has_applied(&activity["members"][1]);
    node.wait_until("/v1/activity", have_applied).await;

    node.cluster.kill(1).unwrap();
    let get = async |path: &str| {
        let response = node.send("reader", request("GET", path, "")).await;
        assert_eq!(response.status, 200, "{path}: {}", text(&response));
        response.json::<Value>().unwrap()
    };
    get("/v1/status").await;
    let rejections = node.get("/v1/access/refused/members").await;
    assert_eq!(rejections["members"][1].get("refused"), Some(&Value::Null));
    assert_eq!(get("/v1/activity").await["members"][1]["counters"], Value::Null);
    assert_eq!(get("/v1/access/allowed?right=read+a+b").await["allowed"], true);
    assert_eq!(get("/v1/access/allowed?right=operate").await["allowed"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_accept_a_caller_with_a_certificate() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(2, &[]).await;
    let administrator = certificates.administrator(&cluster, 0, "admin");
    administrator.ok(&["role", "grant", "reader", "ada"]);
    let admin = Admin::new(certificates.environment(Some("ada")), Options::new(cluster.addresses())).unwrap();
    administrator.ok(&["access", "require"]);
    assert_all_measured(&admin.health_with_metrics(0).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn blockers_quote_rows_only_to_their_readers() {
    let mut node = Secured::start(&[], &["ledger-1"]).await;
    node.add("gateway", &[]).await;
    let account = json!({"id": "classified", "owner": "Ada", "balance": 1});
    node.admin("POST", "/v1/apps/ledger/commands/open", &account).await;
    // The module cannot convert rows to the new shape, so the row check and the verification both quote the key.
    let module = machine::Digest::of(&std::fs::read(app("ledger-1/ledger.wasm")).unwrap());
    let manifest = json!({
        "application": "ledger", "version": 2, "commands": [{"name": "open"}, {"name": "transfer"}],
        "queries": [{"name": "total"}], "tables": [{"name": "accounts", "shape": 2, "converts": [1]}],
        "streams": [{"name": "ledger.transfers"}]
    });
    let plan = json!({"manifest": manifest, "code": {"module": module.to_string()}, "verify_data": true});
    node.admin("POST", "/v1/changes", &plan).await;
    let quotes_row = |report: &Value| {
        let findings = report["findings"].as_array().into_iter().flatten();
        findings.filter(|it| it.to_string().contains("classified")).count() >= 2
    };
    node.wait_until("/v1/health", quotes_row).await;

    let redacted = json!(health(&node, "gateway").await);
    assert!(!redacted.to_string().contains("classified"), "{redacted}");
    assert_eq!(redacted["findings"][0]["code"], "change_blocked");
    assert_eq!(redacted["findings"][0]["application"], "ledger");
}

#[tokio::test(flavor = "multi_thread")]
async fn successor_receives_no_credentials() {
    let mut node = Secured::start(&[], &[]).await;
    node.add("cluster", &[]).await;
    let hand_over = async |step: &Value| {
        let response = node
            .send("cluster", request("POST", "/v1/handover", step.to_string()))
            .await;
        assert_eq!(response.status, 200, "{}", text(&response));
        response.json::<Value>().unwrap()
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "the test reads the raw bytes that the node sends"
    )]
    let successor = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, id) = (
        successor.local_addr().unwrap(),
        node.get("/v1/status").await["cluster"].take(),
    );
    let mut step =
        json!({"cluster": id, "to": "0000000000000001", "change": 1, "step": "fence", "addresses": [address]});
    step["fence"] = hand_over(&step).await["index"].take();
    step["step"] = json!("commit");
    hand_over(&step).await;

    let overview = health(&node, ADMIN).await.overview;
    assert_eq!(
        (json!(overview.cluster), overview.served_at),
        (id, vec![address.to_string()])
    );
    // The node polls its successor for the readiness check, so the listener may have connections.
    successor.set_nonblocking(true).unwrap();
    let connections: Vec<_> = successor.incoming().map_while(Result::ok).collect();
    for mut connection in connections {
        let mut received = Vec::new();
        connection.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        // The read ends with a timeout if the node still waits for a response.
        let _ = connection.read_to_end(&mut received);
        assert!(!String::from_utf8_lossy(&received).contains(&node.tokens[ADMIN]));
    }
}
