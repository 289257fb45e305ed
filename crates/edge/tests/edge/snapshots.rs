use machine::ReadError;
use serde_json::json;

use crate::fake::Fake;
use crate::serve;

#[tokio::test]
async fn snapshot_is_listed_and_read_in_chunks() {
    let served = serve(Fake::leading()).await;
    let response = served.http.post("/v1/snapshots", "").await.json();
    assert_eq!(response["index"], 10);
    assert_eq!(response["files"], json!([{"name": "snapshot", "bytes": 8}]));
    let mut whole = Vec::new();
    loop {
        let path = format!("/v1/snapshots/10/files/snapshot?from={}", whole.len());
        let chunk = served.http.get(&path).await;
        assert_eq!(chunk.status, 200);
        if chunk.body.is_empty() {
            break;
        }
        whole.extend_from_slice(&chunk.body);
    }
    assert_eq!(whole, b"all of i");
    for wrong in [
        "/v1/snapshots/9/files/snapshot",
        "/v1/snapshots/10/files/streams%2F..%2Fx",
    ] {
        let response = served.http.get(wrong).await;
        assert_eq!(response.problem(), (404, "unknown_snapshot".into()), "{wrong}");
    }
    let response = served.http.get("/v1/snapshots/10/files/snapshot?form=1").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
}

#[tokio::test]
async fn snapshot_waits_for_an_election() {
    let served = serve(Fake::leading()).await;
    let unconfirmed = |_| Err(ReadError::Unconfirmed("no leader is known".into()));
    served.fake.state.lock().confirmations.extend((0..3).map(unconfirmed));
    let response = served.http.post("/v1/snapshots", "").await;
    assert_eq!(response.status, 200, "{}", response.text());
    assert!(served.fake.state.lock().confirmations.is_empty());
}

#[tokio::test]
async fn verify_scans_the_disk() {
    let served = serve(Fake::leading()).await;
    let response = served.http.post("/v1/verify", "").await.json();
    assert_eq!((&response["index"], &response["rows"]), (&json!(10), &json!(7)));
}
