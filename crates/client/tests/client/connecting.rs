//! Tests of slow connection setup, and of credentials that change while a client runs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use client::limits::CONNECT;
use client::wire::Code;
use client::{Client, HttpRequest};
use environment::real::environment;
use environment::{BoxFuture, Environment, Listener, Network, Stream};
use parking_lot::Mutex;

use crate::fake::{Fake, client_of, drive, unused_address};
use crate::fake_http::{FakeHttp, admin_of};

/// A network with a delay before each connection, and a replaceable token.
struct TestNetwork {
    inner: Environment,
    delay: Duration,
    token: Mutex<Arc<str>>,
}

impl Network for TestNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.network.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            self.inner.sleep(self.delay).await;
            self.inner.network.connect(address).await
        })
    }

    fn token(&self) -> Option<Arc<str>> {
        Some(self.token.lock().clone())
    }
}

fn with_delay(delay: Duration) -> (Environment, Arc<TestNetwork>) {
    let (inner, token) = (environment(), Mutex::new("old".into()));
    let network = Arc::new(TestNetwork { inner, delay, token });
    let environment = Environment {
        network: network.clone(),
        ..network.inner.clone()
    };
    (environment, network)
}

#[tokio::test]
async fn slow_setup_succeeds_within_the_deadline() {
    let (environment, _) = with_delay(CONNECT + CONNECT / 5);
    let (http, frames) = (FakeHttp::start(&environment).await, Fake::start(&environment).await);
    let (address, request) = (http.address(), HttpRequest::get("/v1/apps"));
    let admin = admin_of(&environment, &[&address, &unused_address(&environment).await]);
    let client = client_of(&environment, &[&frames]);
    let callers = async {
        let (retried, once) = (admin.http().send(&request), admin.http().send_to(&address, &request));
        let (retried, once, session) = tokio::join!(retried, once, client.open_session());
        (retried.unwrap().status, once.unwrap().status, session.unwrap())
    };
    let servers = async {
        let _connection = frames.accept_session(7).await;
        for _ in 0..2 {
            http.next_request().await.respond("200 OK", "{}").await;
        }
    };
    assert_eq!(drive(&environment, callers, servers).await, (200, 200, 7));
}

#[tokio::test]
async fn read_gets_past_a_region_that_hangs() {
    let environment = environment();
    let mut nodes = Vec::new();
    for _ in 0..5 {
        nodes.push(FakeHttp::start(&environment).await);
    }
    let options = client::Options::new(nodes.iter().map(FakeHttp::address)).deadline(Duration::from_secs(7));
    let http = client::Http::new(environment.clone(), options).unwrap();
    let standby = async {
        for path in ["/healthz", "/v1/apps"] {
            let pending = nodes[4].next_request().await;
            assert_eq!(pending.line, format!("GET {path} HTTP/1.1"));
            pending.respond("200 OK", "{}").await;
        }
    };
    let response = drive(&environment, http.send(&HttpRequest::get("/v1/apps")), standby).await;
    assert_eq!(response.unwrap().address, nodes[4].address());
}

async fn open_session(client: &Client) -> Result<u64, Code> {
    client.open_session().await.map_err(|error| error.code())
}

#[tokio::test]
async fn rejected_request_is_retried_with_new_token() {
    let (environment, network) = with_delay(Duration::ZERO);
    let server = Fake::start(&environment).await;
    let client = client_of(&environment, &[&server]);
    let node = async {
        for token in ["old", "new"] {
            let (mut connection, hello) = server.accept_hello().await;
            assert_eq!(hello.token.unwrap().0, token);
            let (correlation, _) = connection.receive().await.unwrap();
            *network.token.lock() = "new".into();
            connection.error(correlation, Code::Unauthenticated, None).await;
        }
    };
    // The second rejection is final, because there is no newer token.
    assert_eq!(
        drive(&environment, open_session(&client), node).await,
        Err(Code::Unauthenticated)
    );
}

#[tokio::test]
async fn connection_is_replaced_between_requests() {
    let (environment, network) = with_delay(Duration::ZERO);
    let server = Fake::start(&environment).await;
    let client = client_of(&environment, &[&server]);
    let caller = async {
        while open_session(&client).await.unwrap() == 1 {
            environment.sleep(Duration::from_millis(50)).await;
        }
    };
    let node = async {
        let mut old = server.accept().await;
        *network.token.lock() = "new".into();
        while let Some((correlation, _)) = old.receive().await {
            old.send(correlation, client::wire::frames::FromServer::SessionOpened(1))
                .await;
        }
        let (mut new, hello) = server.accept_hello().await;
        assert_eq!(hello.token.unwrap().0, "new");
        new.open_session(2).await;
    };
    drive(&environment, caller, node).await;
}
