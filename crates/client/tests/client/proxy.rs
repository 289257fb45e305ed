//! Tests with a proxy that responds in place of an unreachable node.

use std::time::Duration;

use client::wire::{Code, SEQUENCE_HEADER, SESSION_HEADER};
use client::{Error, Http, HttpRequest, Options};
use environment::real::environment;

use crate::fake::{drive, drive_until};
use crate::fake_http::{FakeHttp, admin_of};

const PAGE: &str = "<html>no upstream</html>";

fn command() -> HttpRequest {
    HttpRequest::post("/v1/apps/ledger/commands/open", "{}")
}

fn in_session() -> HttpRequest {
    command().header(SESSION_HEADER, "7").header(SEQUENCE_HEADER, "1")
}

/// Responds to the probe that precedes a write, and then to the write.
async fn respond_after_probe(server: &FakeHttp, status: &str) {
    server.next_request().await.respond("200 OK", r#"{"ok":true}"#).await;
    let write = server.next_request().await;
    assert!(write.line.starts_with("POST"), "{}", write.line);
    write.respond(status, PAGE).await;
}

#[tokio::test]
async fn proxy_error_is_retried_only_if_safe() {
    let environment = environment();
    let (proxy, node) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    let send = async |request: HttpRequest| {
        let admin = admin_of(&environment, &[&proxy.address(), &node.address()]);
        admin.http().send(&request).await.map(|response| response.address)
    };
    for status in ["502 X", "503 X", "504 X"] {
        let read = drive(&environment, send(HttpRequest::get("/v1/apps")), async {
            proxy.next_request().await.respond(status, PAGE).await;
            node.next_request().await.respond("200 OK", "{}").await;
        });
        assert_eq!(read.await, Ok(node.address()));
        let protected = drive(&environment, send(in_session()), async {
            respond_after_probe(&proxy, status).await;
            respond_after_probe(&node, "200 OK").await;
        });
        assert_eq!(protected.await, Ok(node.address()));
        let unsent = drive(&environment, send(command()), async {
            proxy.next_request().await.respond(status, PAGE).await;
            respond_after_probe(&node, "200 OK").await;
        });
        assert_eq!(unsent.await, Ok(node.address()));
        let unprotected = drive(&environment, send(command()), respond_after_probe(&proxy, status)).await;
        assert!(matches!(unprotected, Err(Error::OutcomeUnknown(_))), "{unprotected:?}");
    }
}

#[tokio::test]
async fn retried_write_is_unknown_at_the_deadline() {
    let environment = environment();
    for request in [in_session(), HttpRequest::put("/v1/access", "{}")] {
        let proxy = FakeHttp::start(&environment).await;
        let options = Options::new([proxy.address()]).deadline(Duration::from_secs(1));
        let http = Http::new(environment.clone(), options).unwrap();
        let error = drive_until(&environment, http.send(&request), async {
            proxy.next_request().await.respond("504 X", PAGE).await;
            drop(proxy);
            std::future::pending().await
        });
        assert_eq!(error.await.unwrap_err().code(), Code::OutcomeUnknown);
    }
}

#[tokio::test]
async fn rejected_retry_leaves_the_outcome_unknown() {
    let environment = environment();
    let (proxy, node) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    for (rejection, expected) in [
        (Code::PermissionDenied, Code::OutcomeUnknown),
        (Code::UnknownHost, Code::OutcomeUnknown),
        (Code::DiskDamaged, Code::OutcomeUnknown),
        // The log recorded this failure, so it is the outcome of both attempts.
        (Code::ApplicationTrapped, Code::ApplicationTrapped),
    ] {
        let (admin, request) = (
            admin_of(&environment, &[&proxy.address(), &node.address()]),
            in_session(),
        );
        let error = drive(&environment, admin.http().send(&request), async {
            respond_after_probe(&proxy, "504 X").await;
            node.next_request().await.respond("200 OK", r#"{"ok":true}"#).await;
            let status = rejection.http_status();
            let problem = format!(r#"{{"status":{status},"code":"{rejection}"}}"#);
            node.next_request()
                .await
                .respond(&format!("{status} X"), &problem)
                .await;
        });
        assert_eq!(error.await.unwrap_err().code(), expected, "{rejection}");
    }
}

#[tokio::test]
async fn failed_health_check_is_not_a_proxy_error() {
    let environment = environment();
    let node = FakeHttp::start(&environment).await;
    let (admin, request) = (admin_of(&environment, &[&node.address()]), HttpRequest::get("/readyz"));
    let error = drive(&environment, admin.http().send(&request), async {
        node.next_request().await.respond("503 X", r#"{"ok":false}"#).await;
    });
    assert!(matches!(error.await, Err(Error::Problem(problem)) if problem.status == 503));
}
