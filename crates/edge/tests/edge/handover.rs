//! Tests of a cluster from which another cluster has taken over.

use std::sync::Arc;

use client::wire::frames::FromClient;
use client::{Client, Options};
use edge::limits::CLUSTER_HOPS_MAX;
use machine::{
    Body, Change, ChangeId, ClusterId, Decision, Fence, Index, PlanTakeover, ReadError, Serving, Stage, Subject,
    SubmitError, Takeover, TimeMs,
};
use serde_json::json;

use crate::fake::Fake;
use crate::framer::{FrameClient, submit};
use crate::{TestEdge, serve};

fn fence(successor: &TestEdge) -> Fence {
    Fence {
        index: Index(9),
        to: ClusterId(2),
        change: ChangeId(7),
        addresses: vec![successor.edge.address().to_string()],
        until: TimeMs(0),
    }
}

fn set(fake: &Arc<Fake>, serving: Serving) {
    fake.change_with(|state| state.catalog.cluster.service.serving = serving);
}

/// Returns blue, and green, to which it has handed over under change 7 at fence 9.
pub async fn both_edges() -> (TestEdge, TestEdge) {
    let (old, new) = (serve(Fake::leading()).await, serve(Fake::leading()).await);
    new.fake.change_with(|state| state.catalog.cluster.id = GREEN);
    new.fake.put_row("accounts", "ada", "1");
    let index = Index(10);
    let fence = fence(&new);
    set(&old.fake, Serving::HandedOver { fence, index });
    (old, new)
}

#[tokio::test]
async fn requests_are_forwarded_to_successor() {
    let (old, new) = both_edges().await;
    let row = "/v1/apps/ledger/tables/accounts/rows/ada";
    assert_eq!(old.http.get(row).await.json()["document"], 1);
    let sent = old.http.post("/v1/apps/ledger/commands/transfer", "{}").await;
    assert_eq!(sent.json()["outcome"], "applied");
    assert_eq!(new.fake.state.lock().requests.len(), 1);
    assert_eq!(old.fake.state.lock().requests.len(), 0);
    assert_eq!(old.http.get("/v1/handover").await.json()["served_by"], "another");

    let own = old.http.call("GET", row, &[("seachange-here", "1")], b"").await;
    assert_eq!(
        own.problem().1,
        "row_not_found",
        "the old cluster should not have the row"
    );

    let command = "/v1/apps/ledger/commands/transfer";
    let headers = [("seachange-here", "1"), ("content-type", "application/json")];
    let own = old.http.call("POST", command, &headers, b"{}").await;
    assert_eq!(own.problem().1, "served_elsewhere");

    // Each cluster now considers the other its successor.
    let (mut fence, index) = (fence(&old), Index(10));
    fence.to = BLUE;
    set(&new.fake, Serving::HandedOver { fence, index });
    for passed in [0, CLUSTER_HOPS_MAX] {
        let passed = passed.to_string();
        let response = old.http.call("GET", row, &[("seachange-passed", &passed)], b"").await;
        assert_eq!(response.problem(), (503, "unavailable".into()), "{passed}");
    }
}

/// Returns blue and green. Blue's node receives `decision` for its next entry, and learns of the handover only when it
/// catches up.
async fn lagging_edges(decision: Decision) -> (TestEdge, TestEdge) {
    let (old, new) = both_edges().await;
    old.fake.change_with(|state| {
        let mut current = state.catalog.clone();
        current.cluster.service.fences += 1;
        state.caught_up = Some(current);
        state.catalog.cluster.service.serving = Serving::Here;
        state.decisions.push_back(Ok(decision));
    });
    new.fake.change_with(|state| {
        let index = state.applied;
        state.decisions.push_back(Ok(Decision::Done { index }));
    });
    (old, new)
}

#[tokio::test]
async fn outdated_refusal_is_decided_by_successor() {
    for (path, code) in [
        ("/v1/roles/auditor", "unknown_role"),
        ("/v1/roles/author/holders/ada", "access_invalid"),
        ("/v1/topics/orders", "unknown_topic"),
    ] {
        let (old, new) = lagging_edges(machine::refused(code, "it does not exist")).await;
        let response = old.http.call("DELETE", path, &[], b"").await;
        assert_eq!(response.json()["code"], json!(null), "{path}");
        assert_eq!(new.fake.state.lock().bodies.len(), 1, "{path}");
    }
}

#[tokio::test]
async fn unconfirmed_refusal_is_retryable() {
    let (old, _new) = lagging_edges(machine::refused("unknown_role", "it does not exist")).await;
    let unconfirmed = Err(ReadError::Unconfirmed("no quorum".into()));
    old.fake.change_with(|state| state.confirmations.push_back(unconfirmed));
    let response = old.http.call("DELETE", "/v1/roles/auditor", &[], b"").await;
    assert_eq!(response.problem(), (503, "unavailable".into()));
}

#[tokio::test]
async fn deletion_after_a_fence_is_not_acknowledged() {
    for (method, path) in [("DELETE", "/v1/topics/orders"), ("POST", "/v1/apps/ledger/remove")] {
        let index = Index(1000);
        let (old, _new) = lagging_edges(Decision::Done { index }).await;
        old.fake.change_with(|state| {
            state.catalog.cluster.service.successors.insert(GREEN, Vec::new());
        });
        let apply_fence = async {
            old.fake.waits_for(index).await;
            old.fake.change_with(|state| {
                state.catalog.cluster.service.fences += 1;
                state.applied = index;
            });
        };
        let (response, ()) = tokio::join!(old.http.call(method, path, &[], b""), apply_fence);
        assert_eq!(response.problem().1, "outcome_unknown", "{path}");
    }
}

#[tokio::test]
async fn only_intended_cluster_accepts_forwarded_requests() {
    let (old, new) = both_edges().await;
    new.fake.change_with(|state| state.catalog.cluster.id = ClusterId(3));
    let (row, command) = (
        "/v1/apps/ledger/tables/accounts/rows/ada",
        "/v1/apps/ledger/commands/transfer",
    );
    let unavailable = (503, "unavailable".to_owned());
    assert_eq!(old.http.post(command, "{}").await.problem(), unavailable);
    let headers = [("seachange-cluster", "3"), ("connection", "seachange-cluster")];
    assert_eq!(old.http.call("GET", row, &headers, b"").await.problem(), unavailable);
    let (mut framer, _) = FrameClient::connect(&old.http).await;
    framer.send(&[(1, FromClient::Submit(submit("transfer", "{}")))]).await;
    framer.next().await;
    assert!(new.fake.state.lock().requests.is_empty());

    // The cluster at that address has taken over from the successor.
    new.fake
        .change_with(|state| state.catalog.cluster.service.predecessors.insert(GREEN));
    assert_eq!(old.http.get(row).await.json()["document"], 1);
}

#[tokio::test]
async fn held_request_goes_to_serving_cluster() {
    let (old, new) = (serve(Fake::leading()).await, serve(Fake::leading()).await);
    new.fake.change_with(|state| state.catalog.cluster.id = GREEN);
    for goes_over in [false, true] {
        let fence = fence(&new);
        set(&old.fake, Serving::Fenced { fence: fence.clone() });
        old.fake.change_with(|state| {
            state.submits.push_back(Err(SubmitError::NotLeader { leader: None }));
        });
        let decided = async {
            old.fake.seen(if goes_over { 3 } else { 1 }).await;
            let index = Index(11);
            set(
                &old.fake,
                if goes_over {
                    Serving::HandedOver { fence, index }
                } else {
                    Serving::Here
                },
            );
        };
        let held = old.http.post("/v1/apps/ledger/commands/transfer", "{}");
        let (response, ()) = tokio::join!(held, decided);
        assert_eq!(response.json()["outcome"], "applied");
    }
    assert_eq!(new.fake.state.lock().requests.len(), 1);
}

#[tokio::test]
async fn client_follows_handover_to_new_cluster() {
    let old = serve(Fake::leading()).await;
    let new = serve(Fake::leading()).await;
    new.fake.change_with(|state| {
        state.catalog.cluster.id = ClusterId(2);
        state.catalog.cluster.service.predecessors.insert(ClusterId(0xc1));
    });
    let options = Options::new([old.edge.address().to_string()]);
    let client = Client::connect(old.environment.clone(), options).unwrap();
    let send = || client.submit("ledger", "transfer", 1, json!({}).to_string());
    send().await.unwrap();
    let (fence, index) = (fence(&new), Index(10));
    set(&old.fake, Serving::HandedOver { fence, index });
    send().await.unwrap();
    assert_eq!(
        (
            old.fake.state.lock().requests.len(),
            new.fake.state.lock().requests.len()
        ),
        (1, 1)
    );
}

#[tokio::test]
async fn reverted_handover_does_not_forward_connection() {
    for is_reverted in [false, true] {
        let (old, new) = both_edges().await;
        let (mut framer, _) = FrameClient::connect(&old.http).await;
        if is_reverted {
            old.fake.change_with(|state| {
                let mut reverted = state.catalog.clone();
                reverted.cluster.service.serving = Serving::Here;
                state.caught_up = Some(reverted);
            });
        }
        framer.send(&[(1, FromClient::Submit(submit("transfer", "{}")))]).await;
        assert_eq!(framer.next().await.is_none(), is_reverted, "the connection is closed");
        assert_eq!(new.fake.state.lock().requests.is_empty(), is_reverted);
    }
}

/// The id of every fake cluster, unless a test changes it.
const BLUE: ClusterId = ClusterId(0xc1);
const GREEN: ClusterId = ClusterId(2);

fn takeover(from: ClusterId, stage: Stage, before: Serving) -> Change {
    let plan = PlanTakeover {
        from: Vec::new(),
        cluster: from,
        hold_ms: 1,
        excluded: Vec::new(),
    };
    Change {
        subject: Subject::Takeover(Takeover {
            plan,
            fence: None,
            last: Default::default(),
            has_client_state: false,
            giving_up: None,
            decided: false,
            cleared: false,
            before,
            predecessors: Default::default(),
        }),
        ..crate::fake::change(stage)
    }
}

/// Sends green's request to blue. Returns the change id that blue proposed, or the error code.
async fn request(
    blue: &TestEdge,
    green: &TestEdge,
    step: &str,
    change: u64,
    fence: Option<u64>,
) -> Result<u64, String> {
    let body = json!({
        "cluster": BLUE.name(), "to": GREEN.name(), "change": change, "step": step, "fence": fence,
        "addresses": [green.edge.address().to_string()],
    });
    let response = blue.http.post("/v1/handover", &body.to_string()).await;
    let proposed = blue.fake.state.lock().bodies.pop();
    match proposed {
        Some(Body::HandOver(proposed)) => Ok(proposed.change.0),
        Some(other) => panic!("{other:?}"),
        None => Err(response.problem().1),
    }
}

#[tokio::test]
async fn stale_fence_does_not_replace_handover() {
    let (blue, green) = both_edges().await;
    let refused = Err("change_refused".to_owned());
    assert_eq!(request(&blue, &green, "fence", 3, Some(4)).await, refused);
    assert_eq!(request(&blue, &green, "fence", 3, None).await, refused);
    assert_eq!(request(&blue, &green, "fence", 7, Some(9)).await, Ok(7), "addresses");
    assert_eq!(request(&blue, &green, "fence", 7, None).await, Ok(7), "retry");
}

#[tokio::test]
async fn stale_fence_does_not_stop_serving_cluster() {
    let (blue, green) = both_edges().await;
    // The node has not applied the revert yet when the request arrives.
    blue.fake.change_with(|state| {
        let mut reverted = state.catalog.clone();
        let before = std::mem::take(&mut reverted.cluster.service.serving);
        let back = takeover(GREEN, Stage::Switched, before);
        reverted.changes.insert(ChangeId(20), back);
        state.caught_up = Some(reverted);
    });
    let refused = Err("change_refused".to_owned());
    assert_eq!(request(&blue, &green, "fence", 7, Some(9)).await, refused);
    assert_eq!(request(&blue, &green, "fence", 7, None).await, refused);
    assert_eq!(request(&blue, &green, "fence", 8, None).await, Ok(8), "new takeover");
}

#[tokio::test]
async fn recovered_sender_may_reuse_change_id() {
    let (blue, green) = both_edges().await;
    let again = takeover(BLUE, Stage::Preparing, Serving::Here);
    green
        .fake
        .change_with(|state| state.catalog.changes.insert(ChangeId(3), again));
    assert_eq!(request(&blue, &green, "fence", 3, None).await, Ok(3));

    // The same state on a node that is replaying proves nothing.
    green.fake.change_with(|state| {
        state.parked = Some("compiling".to_owned());
        state.confirmations.push_back(Ok(Index(50)));
    });
    let unverified = request(&blue, &green, "fence", 3, None).await;
    assert_eq!(unverified, Err("unavailable".to_owned()));
}

#[tokio::test]
async fn commit_is_matched_by_its_fence() {
    let (blue, green) = both_edges().await;
    for step in ["commit", "lift"] {
        assert_eq!(request(&blue, &green, step, 12, Some(9)).await, Ok(7));
        assert_eq!(request(&blue, &green, step, 12, Some(8)).await, Ok(12));
    }
}

#[tokio::test]
async fn withdrawal_requires_current_state() {
    let served = serve(Fake::leading()).await;
    let stopping = Err(machine::ReadError::Unavailable("the node is stopping".into()));
    served.fake.change_with(|state| state.confirmations = [stopping].into());
    for code in ["unavailable", "unknown_change"] {
        let response = served.http.post("/v1/migrations/9/withdraw", "").await;
        assert_eq!(response.problem().1, code);
    }
}
