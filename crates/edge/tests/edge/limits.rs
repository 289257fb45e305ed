//! Tests of the request and connection limits, at each limit and just above it.

use std::time::Duration;

use bytes::Bytes;
use client::wire;
use client::wire::frames::{FromClient, FromServer, MAGIC, decode};
use edge::limits::{
    DOCUMENT_BODY_BYTES_MAX, HEAD_BYTES_MAX, OPERATORS_MAX, READY_LAG_MAX, SCAN_ROWS_DEFAULT, WAITING_MAX,
};
use edge::{Drained, EdgeOptions, Limits};
use futures::poll;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::fake::Fake;
use crate::framer::{FrameClient, submit};
use crate::http_client::StreamingResponse;
use crate::{TestEdge, limits, serve, serve_with};

async fn serve_within(limits: Limits) -> TestEdge {
    let options = EdgeOptions {
        limits,
        ..EdgeOptions::default()
    };
    serve_with(Fake::leading(), options).await
}

#[tokio::test]
async fn head_size_is_limited() {
    let served = serve(Fake::leading()).await;
    let head = |bytes: usize| {
        let (begin, end) = ("GET /v1/status HTTP/1.1\r\nhost: localhost\r\nx-long: ", "\r\n\r\n");
        format!("{begin}{}{end}", "x".repeat(bytes - begin.len() - end.len()))
    };
    let ask = async |bytes: usize| {
        let mut stream = served.http.connect().await;
        let _ = stream.write_all(head(bytes).as_bytes()).await;
        StreamingResponse::read(stream).await.status
    };
    // The parser checks the size when its buffer is full, and the buffer holds one byte less than the limit.
    assert_eq!(ask(HEAD_BYTES_MAX - 1).await, 200);
    assert_eq!(ask(HEAD_BYTES_MAX + 1).await, 431);
}

#[tokio::test]
async fn body_size_is_limited() {
    let served = serve(Fake::leading()).await;
    let plan = r#"{"manifest":{"application":"ledger","version":2},"code":{"native":true}}"#;
    let padded = |bytes: usize| format!("{plan}{}", " ".repeat(bytes - plan.len()));
    let response = served.http.post("/v1/changes", &padded(DOCUMENT_BODY_BYTES_MAX)).await;
    assert_eq!(response.status, 200, "{}", response.text());
    let response = served
        .http
        .post("/v1/changes", &padded(DOCUMENT_BODY_BYTES_MAX + 1))
        .await;
    assert_eq!(response.problem(), (413, "too_large".into()));
}

#[tokio::test]
async fn scan_has_default_limit() {
    let served = serve(Fake::leading()).await;
    let scanned = async |rows: usize| {
        let all = (0..rows).map(|nth| (Bytes::from(format!("{nth:06}")), Bytes::from_static(b"1")));
        let all = all.collect();
        served.fake.state.lock().rows.insert("accounts".into(), all);
        let json = served.http.get("/v1/apps/ledger/tables/accounts/rows").await.json();
        (json["rows"].as_array().unwrap().len(), json["more"].as_bool().unwrap())
    };
    assert_eq!(scanned(SCAN_ROWS_DEFAULT).await, (SCAN_ROWS_DEFAULT, false));
    assert_eq!(scanned(SCAN_ROWS_DEFAULT + 1).await, (SCAN_ROWS_DEFAULT, true));
}

#[tokio::test]
async fn readiness_tolerates_lag_up_to_limit() {
    let served = serve(Fake::leading()).await;
    let ready = async |lag: u64| {
        served
            .fake
            .change_with(|state| state.committed.0 = state.applied.0 + lag);
        served.http.get("/readyz").await.status
    };
    assert_eq!(ready(READY_LAG_MAX).await, 200);
    assert_eq!(ready(READY_LAG_MAX + 1).await, 503);
}

#[tokio::test]
async fn connection_over_limit_waits_for_slot() {
    let served = serve_within(Limits {
        connections_max: 2,
        hold_max: Duration::from_secs(60),
        ..limits()
    })
    .await;
    let (mut first, _) = FrameClient::connect(&served.http).await;
    let (second, _) = FrameClient::connect(&served.http).await;
    served.fake.put_row("accounts", "ada", "1");
    let mut third = served.http.connect().await;
    let request =
        b"GET /v1/apps/ledger/tables/accounts/rows/ada HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    third.write_all(request).await.unwrap();
    for correlation in 1..20 {
        let response = first
            .request(correlation, FromClient::Submit(submit("transfer", "{}")))
            .await;
        assert!(
            matches!(response, FromServer::Reply(_)),
            "admitted connections should be served"
        );
    }
    let mut byte = [0; 1];
    assert!(
        poll!(Box::pin(third.read(&mut byte))).is_pending(),
        "the third connection should still be waiting"
    );
    drop(second);
    assert_eq!(StreamingResponse::read(third).await.status, 200);
}

#[tokio::test]
async fn operator_requests_bypass_connection_limit() {
    let served = serve_within(Limits {
        connections_max: 2,
        ..limits()
    })
    .await;
    let mut idle = Vec::new();
    for _ in 0..2 * WAITING_MAX {
        idle.push(served.http.connect().await);
    }
    for path in ["/healthz", "/readyz", "/v1/status"] {
        let response = served.http.get(path).await;
        assert_eq!(
            (response.status, response.headers["connection"].as_str()),
            (200, "close"),
            "{path}"
        );
    }
    let page = served.http.get("/metrics").await.text();
    let late = page
        .lines()
        .find_map(|line| line.strip_prefix("seachange_connections_late_total "));
    assert!(late.unwrap().parse::<u32>().unwrap() > WAITING_MAX, "{page}");
    // All other requests are rejected as overloaded.
    let response = served.http.get("/v1/apps/ledger/tables/accounts/rows/ada").await;
    assert_eq!(response.problem(), (503, "overloaded".into()));
    let mut framer = served.http.connect().await;
    let mut response = Vec::new();
    framer.write_all(MAGIC).await.unwrap();
    framer.read_to_end(&mut response).await.unwrap();
    let frame = decode(&mut response.as_slice().into()).unwrap().unwrap();
    match FromServer::decode(&frame).unwrap() {
        FromServer::Error(error) => assert_eq!(error.code, wire::Code::Overloaded),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn slow_bodies_hold_no_reserved_slots() {
    let served = serve_within(Limits {
        connections_max: 1,
        hold_max: Duration::from_secs(60),
        ..limits()
    })
    .await;
    let mut held = vec![served.http.connect().await];
    let head = b"POST /v1/changes HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\nexpect: 100-continue\r\n\r\n";
    for _ in 0..OPERATORS_MAX {
        let mut stream = served.http.connect().await;
        stream.write_all(head).await.unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        held.push(stream);
    }
    assert_eq!(served.http.get("/healthz").await.status, 200);
}

#[tokio::test]
async fn stalled_client_is_disconnected() {
    let served = serve_within(Limits {
        stall_time_max: Duration::from_millis(30),
        ..limits()
    })
    .await;
    // More data than all the buffers between the server and the client can hold.
    let value: &'static [u8] = Vec::leak(vec![b' '; 200_000]);
    for _ in 0..200 {
        served.fake.emit("ledger.transfers", value);
    }
    let mut stream = served.http.connect().await;
    let request = b"GET /v1/streams/ledger.transfers HTTP/1.1\r\nhost: localhost\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let response = StreamingResponse::read(stream).await;
    assert_eq!(response.status, 200);
    let all_gone = served.edge.drain(Duration::from_secs(60)).await;
    assert_eq!(
        all_gone,
        Drained::Clean,
        "the stall timeout should close the connection"
    );
}

#[tokio::test]
async fn request_timeout_returns_504() {
    let served = serve_within(Limits {
        request_time_max: Duration::from_millis(30),
        ..limits()
    })
    .await;
    // The command is never released, so its outcome is unknown.
    let response = served.http.post("/v1/apps/ledger/commands/wait", "{}").await;
    assert_eq!(response.status, 504, "{}", response.text());
}

#[tokio::test]
async fn idle_connection_times_out() {
    let served = serve_within(Limits {
        frame_time_max: Duration::from_millis(10),
        idle_time_max: Duration::from_millis(40),
        ..limits()
    })
    .await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let (correlation, response) = framer.next().await.unwrap();
    assert!(
        correlation == 0 && matches!(&response, FromServer::Error(error) if error.detail.contains("idle")),
        "{response:?}"
    );
    assert_eq!(framer.next().await, None);
}

/// The client crate does not depend on the machine crate, so it has its own copies of these limits.
#[test]
fn client_and_machine_limits_agree() {
    assert_eq!(wire::limits::COMMAND_BYTES_MAX, machine::limits::COMMAND_BYTES_MAX);
    assert_eq!(wire::limits::SESSION_WINDOW, machine::limits::SESSION_WINDOW);
    const { assert!(wire::limits::NAME_BYTES_MAX >= machine::limits::NAME_BYTES_MAX) };
    const { assert!(wire::limits::NAME_BYTES_MAX >= machine::limits::ADDRESS_BYTES_MAX) };
    const { assert!(wire::limits::HELLO_ADDRESSES_MAX >= machine::limits::NODES_MAX) };
}
