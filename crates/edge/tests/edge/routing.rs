use std::sync::Arc;
use std::time::Duration;

use edge::{EdgeOptions, Limits};
use machine::{Decision, Index, Level, Module, SubmitError, TimeMs};
use serde_json::{Value, json};

use crate::fake::{Fake, ME, OTHER, node};
use crate::{TestEdge, limits, serve, serve_with};

const TRANSFER: &str = "/v1/apps/ledger/commands/transfer";
const SESSION_HEADERS: [(&str, &str); 2] = [("Seachange-Session", "7"), ("Seachange-Sequence", "1")];

/// Returns options with a long hold time, for tests that act while a request is held.
pub fn long_hold_options() -> EdgeOptions {
    EdgeOptions {
        limits: Limits {
            hold_max: Duration::from_secs(60),
            ..limits()
        },
        ..EdgeOptions::default()
    }
}

/// Returns a follower and its leader.
pub async fn pair() -> (TestEdge, TestEdge) {
    let leader = serve(Fake::leading()).await;
    let follower = serve_with(Fake::following(Some(OTHER)), long_hold_options()).await;
    set_leader(&follower.fake, &leader);
    (follower, leader)
}

fn set_leader(follower: &Arc<Fake>, leader: &TestEdge) {
    let address = leader.edge.address().to_string();
    follower.change_with(|state| {
        state.leader = Some(OTHER);
        state.catalog.cluster.nodes.insert(OTHER, node("two", address));
    });
}

#[tokio::test]
async fn follower_forwards_writes_to_leader() {
    let (follower, leader) = pair().await;
    follower.fake.change_with(|state| state.applied = Index(100));
    let response = follower
        .http
        .call("POST", &format!("{TRANSFER}?version=4"), &SESSION_HEADERS, b"[1]")
        .await;
    assert_eq!(
        response.json(),
        json!({"index": 11, "outcome": "applied", "reply": [1]})
    );
    let request = leader.fake.state.lock().requests[0].clone();
    assert_eq!((request.version, &request.payload[..]), (4, &b"[1]"[..]));
    assert_eq!(request.idempotency_key.unwrap().session.0, 7);

    let response = follower.http.post("/v1/apps/ledger/commands/trap", "{}").await;
    assert_eq!(response.problem(), (422, "application_trapped".into()));
    assert_eq!(
        follower.http.post("/v1/sessions", "").await.json(),
        json!({"session": 13})
    );
    let response = follower.http.post("/v1/changes/9/revert", "{\"reason\":\"x\"}").await;
    assert_eq!(response.json(), json!({"change": 9, "index": 14}));
    let response = follower.http.get("/v1/changes/8").await;
    assert_eq!(
        response.problem(),
        (404, "unknown_change".into()),
        "reads should not be forwarded"
    );
    let bytes = b"module";
    let target = format!("/v1/modules/{}", machine::Digest::of(bytes));
    assert_eq!(follower.http.call("PUT", &target, &[], bytes).await.status, 200);
    assert_eq!(leader.fake.state.lock().bodies.len(), 3);
}

#[tokio::test]
async fn level_2_forwards_over_peer_connection() {
    let leader = Fake::leading();
    let follower = serve(Fake::following(Some(OTHER))).await;
    follower.fake.change_with(|state| {
        state.catalog.cluster.level = Level(2);
        // No HTTP server listens at this address.
        state
            .catalog
            .cluster
            .nodes
            .insert(OTHER, node("two", "127.0.0.1:1".into()));
        state.applied = Index(100);
        state.committed = Index(100);
    });
    *follower.fake.connected.lock() = Some(leader.clone());
    let response = follower.http.call("POST", TRANSFER, &SESSION_HEADERS, b"[1]").await;
    assert_eq!(
        response.json(),
        json!({"index": 11, "outcome": "applied", "reply": [1]})
    );
    let session = follower.http.post("/v1/sessions", "").await;
    assert_eq!(session.json(), json!({"session": 12}));
    // The leader also reports its stage times over the peer connection.
    let traced = follower
        .http
        .call("POST", TRANSFER, &[("Seachange-Trace", "1")], b"[1]")
        .await;
    let trace: Value = serde_json::from_str(&traced.headers["seachange-trace"]).unwrap();
    let stages = trace["stages"].as_array().unwrap();
    let of_leader = stages.iter().filter(|stage| stage["node"] == json!(OTHER.0));
    let names: Vec<&str> = of_leader.map(|stage| stage["stage"].as_str().unwrap()).collect();
    assert_eq!(
        names,
        ["queued", "appended", "committed", "waited", "applied", "answered"]
    );
    let lines = ("Content-Type", "application/x-ndjson");
    let batch = b"{\"command\":\"transfer\",\"payload\":7}\n{\"command\":\"trap\",\"payload\":8}\n";
    let target = "/v1/apps/ledger/commands";
    let responses = follower.http.call("POST", target, &[lines], batch).await.text();
    let responses: Vec<Value> = responses
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(
        responses[0],
        json!({"line": 1, "outcome": "applied", "index": 14, "reply": 7})
    );
    assert_eq!(
        (&responses[1]["line"], &responses[1]["outcome"]),
        (&json!(2), &json!("failed"))
    );
    let refusal = Decision::Refused {
        code: "unknown_change",
        reason: "there is no change 8".into(),
    };
    leader.state.lock().decisions.push_back(Ok(refusal));
    let refused = follower.http.post("/v1/changes/8/finalize", "").await;
    assert_eq!(refused.problem(), (404, "unknown_change".into()));
    // The leader may have deleted a module that this node still lists, so the upload starts from the first chunk.
    let bytes = vec![7; 300 << 10];
    let digest = machine::Digest::of(&bytes);
    let shown = Module {
        bytes_total: bytes.len() as u64,
        local_bytes: bytes.len() as u64,
        since: TimeMs(1),
    };
    follower
        .fake
        .change_with(|state| state.catalog.modules.insert(digest, shown));
    let stored = follower
        .http
        .call("PUT", &format!("/v1/modules/{digest}"), &[], &bytes)
        .await;
    assert_eq!(stored.status, 200, "{}", stored.text());
    let here = leader.state.lock().catalog.modules[&digest].local_bytes;
    assert_eq!(here, bytes.len() as u64);
    // A parked node cannot report the result of a decision, so it forwards the whole HTTP request to the leader.
    follower
        .fake
        .change_with(|state| state.parked = Some("it lacks a module".into()));
    let before = leader.state.lock().bodies.len();
    let in_vain = follower.http.post("/v1/sessions", "").await;
    assert_eq!(in_vain.problem(), (503, "no_leader".into()));
    assert_eq!(leader.state.lock().bodies.len(), before);
}

#[tokio::test]
async fn follower_applies_decision_before_responding() {
    let (follower, _leader) = pair().await;
    let plan = json!({"manifest": {"application": "ledger", "version": 2}, "code": {"native": true}}).to_string();
    let planned = follower.http.post("/v1/changes", &plan);
    let applies = async {
        // The follower has applied index 10, and the leader commits the plan at index 11.
        follower.fake.waits_for(Index(11)).await;
        follower.fake.change_with(|state| state.applied = Index(11));
    };
    let (planned, ()) = futures::future::join(planned, applies).await;
    assert_eq!(planned.json(), json!({"change": 11}));
}

#[tokio::test]
async fn write_is_held_until_leader_exists() {
    let leader = serve(Fake::leading()).await;
    let follower = serve_with(Fake::following(None), long_hold_options()).await;
    let held = follower.http.post(TRANSFER, "{}");
    let elected = async {
        follower.fake.seen(1).await;
        set_leader(&follower.fake, &leader);
    };
    let (response, ()) = futures::future::join(held, elected).await;
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(leader.fake.state.lock().requests.len(), 1);

    let alone = serve(Fake::following(None)).await;
    let held = alone.http.post(TRANSFER, "{}");
    let elected = async {
        alone.fake.seen(1).await;
        alone.fake.change_with(|state| state.leader = Some(ME));
    };
    let (response, ()) = futures::future::join(held, elected).await;
    assert_eq!(
        response.status,
        200,
        "this node itself became the leader: {}",
        response.text()
    );
}

#[tokio::test]
async fn held_write_times_out() {
    let served = serve(Fake::following(None)).await;
    let response = served.http.post(TRANSFER, "{}").await;
    assert_eq!(response.problem(), (503, "no_leader".into()));
}

#[tokio::test]
async fn held_bytes_are_limited() {
    let options = EdgeOptions {
        limits: Limits {
            held_bytes_max: 100,
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::following(None), options).await;
    let response = served.http.post(TRANSFER, &format!("[{}1]", "1,".repeat(100))).await;
    assert_eq!(response.problem(), (503, "overloaded".into()));
}

#[tokio::test]
async fn write_is_retried_when_leader_is_unreachable() {
    let (follower, gone) = pair().await;
    gone.edge.drain(Duration::from_secs(60)).await;
    let held = follower.http.post(TRANSFER, "{}");
    let elected = async {
        follower.fake.seen(2).await;
        follower.fake.change_with(|state| state.leader = Some(ME));
    };
    let (response, ()) = futures::future::join(held, elected).await;
    assert_eq!(
        response.status,
        200,
        "an unsent write should be retried: {}",
        response.text()
    );
}

#[tokio::test]
async fn conflicting_leader_views_do_not_loop() {
    let one = serve(Fake::following(Some(OTHER))).await;
    let two = serve(Fake::following(Some(OTHER))).await;
    set_leader(&one.fake, &two);
    set_leader(&two.fake, &one);
    let response = one.http.post(TRANSFER, "{}").await;
    assert_eq!(response.problem(), (503, "no_leader".into()));
    let (asked_one, asked_two) = (
        one.fake.state.lock().requests.len(),
        two.fake.state.lock().requests.len(),
    );
    assert!(asked_two <= asked_one, "{asked_two} > {asked_one}");
}

#[tokio::test]
async fn unknown_outcome_is_retried_only_with_session() {
    let served = serve(Fake::leading()).await;
    let lost = || Err(SubmitError::OutcomeUnknown("leadership was lost".into()));
    served.fake.state.lock().submits.push_back(lost());
    let response = served.http.call("POST", TRANSFER, &SESSION_HEADERS, b"{}").await;
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(served.fake.state.lock().requests.len(), 2);

    served.fake.state.lock().submits.push_back(lost());
    let response = served.http.post(TRANSFER, "{}").await;
    assert_eq!(response.problem(), (504, "outcome_unknown".into()));
    assert_eq!(served.fake.state.lock().requests.len(), 3);
}

#[tokio::test]
async fn later_rejection_keeps_outcome_unknown() {
    let served = serve(Fake::leading()).await;
    served.fake.state.lock().submits.extend([
        Err(SubmitError::OutcomeUnknown("leadership was lost".into())),
        Err(SubmitError::Overloaded("full".into())),
    ]);
    let response = served.http.call("POST", TRANSFER, &SESSION_HEADERS, b"{}").await;
    assert_eq!(response.problem(), (504, "outcome_unknown".into()));
}

#[tokio::test]
async fn forwarded_unknown_outcome_retries_only_with_session() {
    let (follower, leader) = pair().await;
    let lost = || Err(SubmitError::OutcomeUnknown("leadership was lost".into()));
    leader.fake.state.lock().submits.push_back(lost());
    let response = follower.http.post(TRANSFER, "{}").await;
    assert_eq!(response.problem(), (504, "outcome_unknown".into()));
    assert_eq!(leader.fake.state.lock().requests.len(), 1);

    leader.fake.state.lock().submits.push_back(lost());
    let response = follower.http.call("POST", TRANSFER, &SESSION_HEADERS, b"{}").await;
    assert_eq!(response.status, 200, "{}", response.text());
}

/// A suspended or partitioned leader keeps its connection open, but never responds.
#[tokio::test]
async fn hung_leader_is_abandoned_after_election() {
    for (idempotency_key, status, code) in [(&SESSION_HEADERS[..], 200, None), (&[], 504, Some("outcome_unknown"))] {
        let (follower, leader) = pair().await;
        let former = follower.fake.state.lock().leader.unwrap();
        let waits = "/v1/apps/ledger/commands/wait";
        let requested = follower.http.call("POST", waits, idempotency_key, b"{}");
        let elected = async {
            leader.fake.seen(1).await;
            follower.fake.gate.add_permits(1);
            follower.fake.change_with(|state| state.leader = Some(ME));
        };
        let (response, ()) = futures::future::join(requested, elected).await;
        assert_eq!(response.status, status, "{}", response.text());
        if let Some(code) = code {
            assert_eq!(response.problem().1, code);
            assert!(
                response.text().contains(&format!("node {former}")),
                "{}",
                response.text()
            );
        }
    }
}

#[tokio::test]
async fn leader_failure_retries_or_reports_unknown() {
    for (idempotency_key, status, code) in [(&SESSION_HEADERS[..], 200, None), (&[], 504, Some("outcome_unknown"))] {
        let (follower, leader) = pair().await;
        let waits = "/v1/apps/ledger/commands/wait";
        let requested = follower.http.call("POST", waits, idempotency_key, b"{}");
        let dies = async {
            leader.fake.seen(1).await;
            follower.fake.change_with(|state| state.leader = Some(ME));
            follower.fake.gate.add_permits(1);
            leader.edge.drain(Duration::ZERO).await;
        };
        let (response, ()) = futures::future::join(requested, dies).await;
        assert_eq!(response.status, status, "{}", response.text());
        if let Some(code) = code {
            assert_eq!(response.problem().1, code);
        }
    }
}

#[tokio::test]
async fn leader_lists_members_on_request() {
    const FROM_LEADER: &str = "/v1/members?from_leader=true";
    let (follower, leader) = pair().await;
    leader.fake.change_with(|state| state.applied = Index(1234));
    assert_ne!(follower.http.get("/v1/members").await.json()["index"], 1234);
    let response = follower.http.get(FROM_LEADER).await;
    assert_eq!(response.json()["index"], 1234);
    let head = follower.http.open("HEAD", FROM_LEADER, &[], b"").await;
    assert_eq!(head.headers["content-length"], response.body.len().to_string());
}
