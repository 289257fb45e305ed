//! Open connections whose credentials expire.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use client::{Client, Options};
use credentials::{Authority, Certificate};
use environment::{BoxFuture, Clock, Environment, Instant, Stream, real, timeout};
use seachange::Running;
use seachange::config::Config;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::flags;
use crate::signed::Certificates;

const TEST_MAX: Duration = Duration::from_secs(30);

/// A clock whose wall time changes only when the test sets it.
struct SetClock {
    inner: Arc<dyn Clock>,
    wall_ms: AtomicU64,
}

impl Clock for SetClock {
    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(deadline)
    }
}

/// A node at whose time ada's certificate is about to expire.
struct Fixture {
    certificates: Certificates,
    clock: Arc<SetClock>,
    node: Running,
    expires_ms: u64,
}

impl Fixture {
    async fn start(left_ms: u64) -> Fixture {
        let (certificates, environment) = (Certificates::new(), real::environment());
        let expires_ms = Certificate::all_in(&certificates.path("ada.crt")).unwrap()[0].expires_ms;
        let clock = Arc::new(SetClock {
            inner: environment.clock.clone(),
            wall_ms: AtomicU64::new(expires_ms - left_ms),
        });
        let environment = Environment {
            clock: clock.clone(),
            ..environment
        };
        let config = Config::load(&flags(&certificates, "a")).unwrap();
        let node = Running::start(config, environment, Vec::new()).await.unwrap();
        Fixture {
            certificates,
            clock,
            node,
            expires_ms,
        }
    }

    fn expire(&self) {
        self.clock.wall_ms.store(self.expires_ms + 2000, Ordering::Relaxed);
    }

    /// Opens a keep-alive connection as ada, and completes one request.
    async fn connect(&self) -> Box<dyn Stream> {
        let network = self.certificates.environment(Some("ada")).network;
        let mut stream = network.connect(&self.node.http_address().to_string()).await.unwrap();
        assert!(request(&mut stream).await.starts_with("HTTP/1.1 200"));
        stream
    }
}

/// Sends a request whose response has no body, and returns the response.
async fn request(stream: &mut Box<dyn Stream>) -> String {
    let request = b"HEAD /v1/access HTTP/1.1\r\nhost: localhost\r\n\r\n";
    stream.write_all(request).await.unwrap();
    stream.flush().await.unwrap();
    let mut response = String::new();
    while !response.ends_with("\r\n\r\n") {
        response.push(stream.read_u8().await.unwrap().into());
    }
    response
}

async fn is_closed(stream: &mut Box<dyn Stream>, limit: Duration) -> bool {
    matches!(
        timeout(&real::environment(), limit, stream.read(&mut [0])).await,
        Ok(Ok(0))
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connection_closes_at_certificate_expiry() {
    let fixture = Fixture::start(50).await;
    let mut stream = fixture.connect().await;
    fixture.expire();
    // A longer wait would be satisfied by the keep-alive timeout.
    assert!(is_closed(&mut stream, edge::Limits::default().head_time_max / 2).await);
    fixture.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_continue_with_renewed_certificate() {
    // The clock jumps past the expiry, so the requests arrive before the node closes the connections.
    let fixture = Fixture::start(3_600_000).await;
    let (certificates, mut stream) = (&fixture.certificates, fixture.connect().await);
    let options = Options::new([fixture.node.http_address().to_string()]);
    let client = Client::connect(certificates.environment(Some("ada")), options).unwrap();
    let first = client.open_session().await.unwrap();
    let (ca, key) = (certificates.path("ca.crt"), certificates.path("ca.key"));
    let renewed = Authority::open(&ca, &key, fixture.expires_ms)
        .unwrap()
        .client("ada", &[], 1)
        .unwrap();
    certificates.file("ada.crt", &renewed.certificate);
    certificates.file("ada.key", &renewed.key);
    fixture.expire();
    assert_ne!(client.open_session().await.unwrap(), first);
    let response = request(&mut stream).await;
    assert!(
        response.starts_with("HTTP/1.1 503") && response.contains("connection: close"),
        "{response}"
    );
    assert!(is_closed(&mut stream, TEST_MAX).await);
    fixture.node.shutdown().await;
}
