//! Tests with a server that rejects the client after the connection is established, as happens when a TLS 1.3 server
//! rejects a client certificate.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use client::{Http, HttpRequest, Options};
use environment::{BoxFuture, Environment, Listener, Network, Stream};
use tokio::io::{AsyncRead, ReadBuf};

const REJECTION_REASON: &str = "the server does not like this certificate";

/// A network whose first connection accepts writes and fails on the first read. Later connection attempts never
/// complete.
#[derive(Default)]
struct Refusing {
    has_connected: AtomicBool,
}

struct Refusal;

impl Network for Refusing {
    fn bind<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        if self.has_connected.swap(true, Ordering::Relaxed) {
            return Box::pin(std::future::pending());
        }
        Box::pin(async { Ok(Box::new(tokio::io::join(Refusal, tokio::io::sink())) as Box<dyn Stream>) })
    }
}

impl AsyncRead for Refusal {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Err(io::Error::new(io::ErrorKind::PermissionDenied, REJECTION_REASON)))
    }
}

/// The runtime is single-threaded, so the request is already queued when the connection first reads.
#[tokio::test]
async fn rejection_reason_survives_later_timeouts() {
    let environment = Environment {
        network: Arc::new(Refusing::default()),
        ..environment::real::environment()
    };
    let options = Options::new(["node:1"]).deadline(Duration::from_secs(3));
    let http = Http::new(environment, options).unwrap();
    let error = http.send(&HttpRequest::get("/v1/status")).await.unwrap_err();
    assert!(error.to_string().contains(REJECTION_REASON), "{error}");
}
