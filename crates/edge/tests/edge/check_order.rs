//! Tests of the order of the checks that precede a handler, and of requests that reach no handler.

use credentials::TokenText;
use machine::Level;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::access::with_bob;
use crate::fake::Fake;
use crate::handover::both_edges;
use crate::{TestEdge, serve};

/// Requires credentials, and returns the `Authorization` line of a principal with the given role.
fn require_token(served: &TestEdge, role: &str) -> String {
    let token = TokenText::make(1, &*served.environment.chance);
    served.fake.change_with(|state| {
        state.catalog = with_bob(state.catalog.clone(), &token, &[role]);
        let cluster = &mut state.catalog.cluster;
        (cluster.level, cluster.access.required) = (Level(2), true);
    });
    format!("authorization: Bearer {}\r\n", token.reveal())
}

/// Sends a request with an empty body, and returns the response as text.
async fn exchange(served: &TestEdge, line: &str, headers: &str) -> String {
    let body = if headers.contains("chunked") { "0\r\n\r\n" } else { "" };
    let request = format!("{line} HTTP/1.1\r\nconnection: close\r\n{headers}\r\n{body}");
    let (mut stream, mut response) = (served.http.connect().await, String::new());
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[track_caller]
fn assert_has(response: &str, parts: &[&str]) {
    for part in parts {
        assert!(response.contains(part), "{part:?} is not in {response}");
    }
}

#[tokio::test]
async fn earliest_failed_check_determines_error() {
    let served = serve(Fake::leading()).await;
    let reader = require_token(&served, "reader");
    let faults = [
        ("host: page.example\r\n", "unknown_host"),
        ("origin: http://page.example\r\n", "foreign_site"),
        ("authorization: Bearer wrong\r\n", "unauthenticated"),
        ("transfer-encoding: gzip, chunked\r\n", "malformed"),
        ("seachange-cluster: ff\r\n", "unavailable"),
        ("content-range: bytes 0-1/2\r\n", "permission_denied"),
    ];
    for (first, (_, code)) in faults.iter().enumerate() {
        let headers: String = faults[first..].iter().map(|(header, _)| *header).collect();
        let response = exchange(&served, "PUT /v1/settings/nothing", &(headers + &reader)).await;
        assert_has(&response, &[code, "\ndate: ", "nosniff", "sandbox"]);
    }
    // A permission that follows from the path is checked earlier than that of an audited route.
    let response = exchange(&served, "POST /v1/tokens", &(reader + faults[3].0)).await;
    assert_has(&response, &["permission_denied"]);
}

#[tokio::test]
async fn successor_checks_local_permissions() {
    let (old, _new) = both_edges().await;
    let reader = require_token(&old, "reader");
    let response = exchange(&old, "POST /v1/calls/pause", &reader).await;
    // Only the successor, which does not know the token, rejects the credentials.
    assert_has(&response, &["unauthenticated"]);
}

#[tokio::test]
async fn unknown_routes_are_checked_first() {
    let served = serve(Fake::leading()).await;
    let reader = require_token(&served, "reader");
    let partial = format!("{reader}content-range: bytes 0-1/2\r\n");
    for (headers, of_method, of_path) in [
        ("", "unauthenticated", "unauthenticated"),
        (&partial, "malformed", "not_found"),
        (&reader, "method_not_allowed", "not_found"),
    ] {
        let response = exchange(&served, "PUT /v1/members", headers).await;
        assert_has(&response, &[of_method, "\nallow: GET,HEAD,POST\r"]);
        let response = exchange(&served, "PUT /v1/nothing", headers).await;
        assert_has(&response, &[of_path]);
        assert!(!response.contains("\nallow:"), "{response}");
    }
}

#[tokio::test]
async fn head_has_length_without_body() {
    let served = serve(Fake::leading()).await;
    for path in ["/healthz", "/ui", "/v1/nothing"] {
        let length = format!("content-length: {}\r", served.http.get(path).await.body.len());
        let response = exchange(&served, &format!("HEAD {path}"), "").await;
        assert_has(&response, &[&length]);
        assert!(response.ends_with("\r\n\r\n"), "{response}");
    }
}

#[tokio::test]
async fn each_request_is_authenticated_again() {
    let served = serve(Fake::leading()).await;
    let tokens = [(); 2].map(|()| require_token(&served, "client"));
    let mut stream = served.http.connect().await;
    let mut send = async |token: &str| {
        let request = format!("POST /v1/apps/ledger/commands/transfer HTTP/1.1\r\ncontent-length: 1\r\n{token}\r\n1");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        while !response.ends_with('}') {
            response.push(stream.read_u8().await.unwrap().into());
        }
        response
    };
    for token in &tokens {
        assert_has(&send(token).await, &["200 OK"]);
    }
    served.fake.change_with(|state| {
        assert_ne!(state.requests[0].caller, state.requests[1].caller);
        state.catalog.cluster.access.assignments = Default::default();
    });
    assert_has(&send(&tokens[1]).await, &["permission_denied"]);
    served
        .fake
        .change_with(|state| state.catalog.cluster.access.tokens = Default::default());
    assert_has(&send(&tokens[1]).await, &["unauthenticated"]);
}
