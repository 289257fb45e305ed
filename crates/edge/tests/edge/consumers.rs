use machine::{Body, CommitConsumer, Decision, Index, Offset, ReadError, RemoveConsumer};
use serde_json::{Value, json};

use crate::fake::{Fake, ME, OTHER, node};
use crate::{TestEdge, serve};

const AUDIT: &str = "/v1/streams/ledger.transfers/consumers/audit";

async fn with_events(count: usize) -> TestEdge {
    let served = serve(Fake::leading()).await;
    for _ in 0..count {
        served.fake.emit("ledger.transfers", b"1");
    }
    served
}

async fn put(served: &TestEdge, body: Value) -> (u16, Value) {
    let response = served.http.call("PUT", AUDIT, &[], body.to_string().as_bytes()).await;
    (response.status, response.json())
}

#[tokio::test]
async fn consumer_is_committed_listed_and_removed() {
    let served = with_events(10).await;
    let response = served.http.get(AUDIT).await;
    assert_eq!(response.problem(), (404, "unknown_consumer".into()));
    let committed = put(&served, json!({"offset": 4})).await;
    assert_eq!(
        committed,
        (
            200,
            json!({"stream": "ledger.transfers", "name": "audit", "offset": 4, "index": 11})
        )
    );
    let record = json!({
        "stream": "ledger.transfers", "name": "audit",
        "offset": 4, "start": 0, "end": 10, "lag": 6, "missed": 0, "committed_ms": 5,
    });
    assert_eq!(served.http.get(AUDIT).await.json(), record);
    let list = served.http.get("/v1/consumers").await.json();
    assert_eq!(list, json!({"index": 11, "consumers": [record]}));
    let removed = served.http.call("DELETE", AUDIT, &[], b"").await.json();
    assert_eq!(
        removed,
        json!({"stream": "ledger.transfers", "name": "audit", "index": 12})
    );
    assert_eq!(served.http.get("/v1/consumers").await.json()["consumers"], json!([]));
    let bodies = served.fake.state.lock().bodies.clone();
    let commit = CommitConsumer {
        stream: "ledger.transfers".into(),
        consumer: "audit".into(),
        offset: Offset(4),
        expected: None,
        reset: false,
    };
    let remove = RemoveConsumer {
        stream: "ledger.transfers".into(),
        consumer: "audit".into(),
    };
    assert_eq!(bodies, [Body::CommitConsumer(commit), Body::RemoveConsumer(remove)]);
}

#[tokio::test]
async fn commit_options_reach_the_log() {
    let served = with_events(10).await;
    put(&served, json!({"offset": 4, "expected": 7, "reset": true})).await;
    let Some(Body::CommitConsumer(commit)) = served.fake.state.lock().bodies.pop() else {
        panic!("no commit")
    };
    assert_eq!((commit.expected, commit.reset), (Some(Offset(7)), true));
    for body in [
        json!({}),
        json!({"offset": -1}),
        json!({"offset": 1, "ofset": 2}),
        json!(7),
    ] {
        let response = served.http.call("PUT", AUDIT, &[], body.to_string().as_bytes()).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{body}");
    }
}

#[tokio::test]
async fn state_machine_error_codes_are_preserved() {
    let served = with_events(10).await;
    for (code, status) in [
        ("consumer_moved", 409),
        ("consumer_goes_back", 409),
        ("too_many_consumers", 409),
        ("consumer_invalid", 422),
        ("offset_past_end", 422),
        ("events_trimmed", 410),
        ("unknown_stream", 404),
    ] {
        let refused = Decision::Refused {
            code,
            reason: "because of that".into(),
        };
        served.fake.state.lock().decisions.push_back(Ok(refused));
        let response = served.http.call("PUT", AUDIT, &[], br#"{"offset":1}"#).await;
        assert_eq!(response.problem(), (status, code.to_owned()));
    }
}

#[tokio::test]
async fn stream_read_starts_at_consumer_offset() {
    let served = with_events(10).await;
    put(&served, json!({"offset": 7})).await;
    let offsets = |text: String| -> Vec<u64> {
        let offset = |line: &str| serde_json::from_str::<Value>(line).unwrap()["offset"].as_u64().unwrap();
        text.lines().map(offset).collect()
    };
    let stream = "/v1/streams/ledger.transfers";
    let text = served.http.get(&format!("{stream}?consumer=audit")).await.text();
    assert_eq!(offsets(text), [7, 8, 9]);
    // A server-sent events client that lost its connection resumes after the last event that it received.
    let resumed = [("Last-Event-ID", "8")];
    let response = served
        .http
        .call("GET", &format!("{stream}?consumer=audit"), &resumed, b"")
        .await;
    assert_eq!(offsets(response.text()), [9]);
    let response = served.http.get(&format!("{stream}?consumer=other")).await;
    assert_eq!(response.problem(), (404, "unknown_consumer".into()));
    let response = served.http.get("/v1/streams/no.such?consumer=audit").await;
    assert_eq!(response.problem(), (404, "unknown_stream".into()));
    let from = served.http.get(&format!("{stream}?consumer=audit&from=8")).await;
    assert_eq!(offsets(from.text()), [8, 9], "`from` should take precedence");
}

#[tokio::test]
async fn consumer_offset_requires_confirmed_read() {
    let served = with_events(10).await;
    put(&served, json!({"offset": 7})).await;
    let unconfirmed = || Err(ReadError::Unconfirmed("no leader is known".into()));
    // A single failed confirmation is retried, but not indefinitely.
    served.fake.state.lock().confirmations.push_back(unconfirmed());
    assert_eq!(served.http.get(AUDIT).await.json()["offset"], 7);
    for _ in 0..1000 {
        served.fake.state.lock().confirmations.push_back(unconfirmed());
    }
    let response = served.http.get(AUDIT).await;
    assert_eq!(response.problem(), (503, "read_unconfirmed".into()));
    let stale = served.http.get(&format!("{AUDIT}?consistency=stale")).await;
    assert_eq!(stale.json()["offset"], 7);
}

#[tokio::test]
async fn follower_forwards_commit_to_leader() {
    let leader = with_events(10).await;
    let follower = serve(Fake::following(Some(OTHER))).await;
    let address = leader.edge.address().to_string();
    follower.fake.change_with(|state| {
        state.applied = Index(100);
        state.catalog.cluster.nodes.insert(OTHER, node("two", address));
    });
    let committed = put(&follower, json!({"offset": 3})).await;
    assert_eq!((committed.0, &committed.1["index"]), (200, &json!(11)));
    let removed = follower.http.call("DELETE", AUDIT, &[], b"").await.json();
    assert_eq!(removed["index"], 12);
    assert_eq!(leader.fake.state.lock().bodies.len(), 2);
    assert_eq!(leader.fake.state.lock().leader, Some(ME));
}
