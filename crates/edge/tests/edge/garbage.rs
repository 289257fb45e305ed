use std::time::Duration;

use client::wire::frames::MAGIC;
use edge::{EdgeOptions, Limits};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::fake::Fake;
use crate::{TestEdge, limits, serve, serve_with};

async fn send_raw(served: &TestEdge, bytes: &[u8]) -> String {
    let mut stream = served.http.connect().await;
    stream.write_all(bytes).await.unwrap();
    let mut response = Vec::new();
    // After the response, unread request bytes may cause a connection reset.
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn unknown_protocol_receives_400() {
    let served = serve(Fake::leading()).await;
    for (garbage, reason) in [
        (&b"\x16\x03\x01\x02\x00\x01\x00\x01"[..], "TLS"),
        (b"\0\0\0\0\0\0\0\0", "does not begin with"),
        (b"SEACHNG9", "does not support"),
        (b"{\"a\":1}\n", "does not begin with"),
        (b"\xff", "does not begin with"),
    ] {
        let response = send_raw(&served, garbage).await;
        assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
        assert!(
            response.contains(reason) && response.contains("application/problem+json"),
            "{response}"
        );
    }
    let response = send_raw(&served, b"GET /v1/status NONSENSE\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    let long = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(200_000));
    let response = send_raw(&served, long.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 4"), "{response}");
    assert_eq!(served.http.get("/healthz").await.status, 200);
}

#[tokio::test]
async fn incomplete_request_times_out() {
    let options = EdgeOptions {
        limits: Limits {
            head_time_max: Duration::from_millis(50),
            body_time_max: Duration::from_millis(50),
            frame_time_max: Duration::from_millis(50),
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let response = send_raw(&served, b"GE").await;
    assert!(response.contains(r#""code":"malformed""#), "{response}");
    send_raw(&served, b"GET /v1/status HTTP/1.1\r\nhost:").await;
    assert_eq!(send_raw(&served, MAGIC).await, "");
    let head = b"POST /v1/apps/ledger/commands/transfer HTTP/1.1\r\ncontent-length: 9\r\n\r\n{";
    let response = send_raw(&served, head).await;
    assert!(
        response.starts_with("HTTP/1.1 400 ")
            && response.contains(r#""code":"malformed""#)
            && response.contains("arrive"),
        "{response}"
    );
    assert!(served.fake.state.lock().requests.is_empty());
}

#[tokio::test]
async fn oversized_expect_continue_is_rejected_early() {
    let served = serve(Fake::leading()).await;
    let head = b"PUT /v1/modules/0000000000000000000000000000000000000000000000000000000000000000 HTTP/1.1\r\n\
        expect: 100-continue\r\ncontent-length: 999999999\r\n\r\n";
    let response = send_raw(&served, head).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}
