use std::io::Read;

use machine::limits::COMMAND_BYTES_MAX;
use machine::{Body, Decision, IdempotencyKey, Sequence, SessionId, SubmitError};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::fake::Fake;
use crate::http_client::StreamingResponse;
use crate::serve;

const TRANSFER: &str = "/v1/apps/ledger/commands/transfer";

#[tokio::test]
async fn response_has_index_outcome_and_reply() {
    let served = serve(Fake::leading()).await;
    let response = served
        .http
        .post(TRANSFER, "{\"amount\": 12345678901234567890123}")
        .await;
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(response.headers["content-type"], "application/json");
    assert_eq!(
        response.text(),
        "{\"index\":11,\"outcome\":\"applied\",\"reply\":{\"amount\": 12345678901234567890123}}"
    );

    let response = served
        .http
        .post("/v1/apps/ledger/commands/refuse?version=3", "{}")
        .await;
    assert_eq!(
        response.json(),
        json!({"index": 12, "outcome": "refused", "reply": {"why": "poor"}})
    );
    let response = served.http.post("/v1/apps/ledger/commands/opaque", "{}").await;
    assert_eq!(
        response.json(),
        json!({"index": 13, "outcome": "applied", "reply_base64": "/wA="})
    );
    let response = served.http.post("/v1/apps/ledger/commands/silent", "{}").await;
    assert_eq!(response.json(), json!({"index": 14, "outcome": "applied"}));

    let requests = served.fake.state.lock().requests.clone();
    assert_eq!((requests[0].version, requests[1].version), (1, 3));
    assert_eq!(requests[0].idempotency_key, None);
}

#[tokio::test]
async fn gzip_body_is_accepted() {
    let served = serve(Fake::leading()).await;
    let packed = gzip(b"{\"amount\":5}");
    for headers in [&[("Content-Encoding", "gzip")][..], &[]] {
        let response = served.http.call("POST", TRANSFER, headers, &packed).await;
        assert_eq!(response.json()["reply"], json!({"amount": 5}));
    }
    for (encoding, body, problem) in [
        ("gzip", &b"{}"[..], (400, "malformed")),
        ("gzip", &packed[..20], (400, "malformed")),
        ("br", b"{}", (415, "unsupported_media_type")),
    ] {
        let headers = [("Content-Encoding", encoding)];
        let (status, code) = served.http.call("POST", TRANSFER, &headers, body).await.problem();
        assert_eq!((status, code.as_str()), problem);
    }
    // A small compressed body can expand beyond the limit.
    let bomb = gzip(&vec![b' '; COMMAND_BYTES_MAX + 1]);
    let response = served.http.call("POST", TRANSFER, &[], &bomb).await;
    assert_eq!(response.problem(), (413, "too_large".into()));
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut packing = flate2::read::GzEncoder::new(plain, flate2::Compression::fast());
    let mut packed = Vec::new();
    packing.read_to_end(&mut packed).unwrap();
    packed
}

#[tokio::test]
async fn session_is_read_from_headers() {
    let served = serve(Fake::leading()).await;
    let response = served.http.post("/v1/sessions", "").await;
    assert_eq!(response.json(), json!({"session": 11}));
    assert_eq!(served.fake.state.lock().bodies, [Body::OpenSession]);

    let headers = [("Seachange-Session", "11"), ("Seachange-Sequence", "7")];
    let response = served.http.call("POST", TRANSFER, &headers, b"{}").await;
    assert_eq!(response.status, 200);
    let idempotency_key = served.fake.state.lock().requests[0].idempotency_key;
    assert_eq!(
        idempotency_key,
        Some(IdempotencyKey {
            session: SessionId(11),
            sequence: Sequence(7),
            settled: Sequence(0)
        })
    );

    for headers in [
        &[("Seachange-Session", "11")][..],
        &[("Seachange-Sequence", "11")],
        &[("Seachange-Session", "11"), ("Seachange-Sequence", "0")],
        &[("Seachange-Session", "x"), ("Seachange-Sequence", "1")],
        &[("Idempotency-Key", "")],
        &[
            ("Idempotency-Key", "x"),
            ("Seachange-Session", "11"),
            ("Seachange-Sequence", "1"),
        ],
    ] {
        let response = served.http.call("POST", TRANSFER, headers, b"{}").await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{headers:?}");
    }
    assert_eq!(
        served.fake.state.lock().requests.len(),
        1,
        "no invalid request should be submitted"
    );
}

#[tokio::test]
async fn command_failures_are_problems_with_index() {
    let served = serve(Fake::leading()).await;
    for (target, status, code) in [
        ("/v1/apps/ledger/commands/nothing", 404, "unknown_command"),
        ("/v1/apps/nothing/commands/x", 404, "unknown_application"),
        ("/v1/apps/No!/commands/x", 404, "unknown_application"),
        ("/v1/apps/ledger/commands/No%20name", 404, "unknown_command"),
        ("/v1/apps/ledger/commands/trap", 422, "application_trapped"),
        ("/v1/apps/ledger/commands/expired", 410, "session_expired"),
    ] {
        let response = served.http.post(target, "{}").await;
        assert_eq!(response.problem(), (status, code.into()), "{target}");
    }
    let response = served.http.post("/v1/apps/ledger/commands/trap", "{}").await;
    assert_eq!(response.json()["index"], 15, "invalid names should not use a log entry");
    assert_eq!(response.json()["type"], "/v1/errors/application_trapped");
}

#[tokio::test]
async fn malformed_command_is_not_submitted() {
    let served = serve(Fake::leading()).await;
    for body in [&b""[..], b"{", b"{} {}", b"\xff", b"{\"a\":nan}"] {
        let response = served.http.call("POST", TRANSFER, &[], body).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{body:?}");
    }
    let response = served.http.post(&format!("{TRANSFER}?version=x"), "{}").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    let response = served.http.post(&format!("{TRANSFER}?versoin=1"), "{}").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    assert!(response.text().contains("versoin"), "{}", response.text());
    assert!(served.fake.state.lock().requests.is_empty());
}

#[tokio::test]
async fn oversized_body_receives_413() {
    let served = serve(Fake::leading()).await;
    let most = COMMAND_BYTES_MAX;
    let fits = format!("\"{}\"", "x".repeat(most - 2));
    let response = served.http.post(TRANSFER, &fits).await;
    assert_eq!(response.status, 200);
    // Far more than the socket buffers hold. Many clients read the response only after they have sent the whole body.
    let large = vec![b' '; 16 * most];
    let mut stream = served.http.connect().await;
    let head = format!("POST {TRANSFER} HTTP/1.1\r\ncontent-length: {}\r\n\r\n", large.len());
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&large).await.unwrap();
    let response = StreamingResponse::read(stream).await.read_to_end().await;
    assert_eq!(response.problem(), (413, "too_large".into()));
    assert_eq!(served.fake.state.lock().requests.len(), 1);
}

#[tokio::test]
async fn submit_errors_map_to_codes() {
    let served = serve(Fake::leading()).await;
    let unknown = |text: &str| SubmitError::OutcomeUnknown(text.into());
    for (error, status, code) in [
        (unknown("lost"), 504, "outcome_unknown"),
        (SubmitError::Overloaded("full".into()), 503, "overloaded"),
        (SubmitError::TooLarge("it is too large".into()), 413, "too_large"),
        (SubmitError::Unavailable("stopping".into()), 503, "unavailable"),
    ] {
        served.fake.state.lock().submits.push_back(Err(error));
        let response = served.http.post(TRANSFER, "{}").await;
        assert_eq!(response.problem(), (status, code.into()));
        assert_eq!(response.headers.contains_key("retry-after"), code == "overloaded");
    }
    let refused = Decision::Refused {
        code: "no_cluster",
        reason: "the cluster has not begun".into(),
    };
    served.fake.state.lock().decisions.push_back(Ok(refused));
    let response = served.http.post("/v1/sessions", "").await;
    assert_eq!(response.problem(), (503, "unavailable".into()));
}

#[tokio::test]
async fn unknown_paths_and_wrong_methods_are_problems() {
    let served = serve(Fake::leading()).await;
    for target in ["/v2/apps", "/v1", "/favicon.ico", "/v1/changes/1/jump"] {
        let method = if target.ends_with("jump") { "POST" } else { "GET" };
        let response = served.http.call(method, target, &[], b"").await;
        assert_eq!(response.problem(), (404, "not_found".into()), "{target}");
    }
    for (method, target) in [
        ("GET", TRANSFER),
        ("GET", "/v1/apps/ledger/commands"),
        ("DELETE", "/v1/apps"),
        ("POST", "/v1/status"),
        ("POST", "/v1/changes/1/watch"),
        ("NONSENSE", "/v1/status"),
    ] {
        let response = served.http.call(method, target, &[], b"").await;
        assert_eq!(
            response.problem(),
            (405, "method_not_allowed".into()),
            "{method} {target}"
        );
        assert!(response.headers.contains_key("allow"), "{method} {target}");
    }
}
