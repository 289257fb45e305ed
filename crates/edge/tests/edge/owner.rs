//! Tests of the source addresses from which the owner secret is accepted.

use std::io;
use std::net::SocketAddr;

use edge::{AuthOptions, Edge, EdgeOptions};
use environment::{BoxFuture, Incoming, Listener, Stream};

use crate::fake::Fake;
use crate::http_client::HttpClient;

/// A loopback listener that reports the addresses of a node that listens on a wildcard address.
struct Wildcard {
    inner: Box<dyn Listener>,
    source: SocketAddr,
}

impl Listener for Wildcard {
    fn local_addr(&self) -> SocketAddr {
        "0.0.0.0:7070".parse().unwrap()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        self.inner.accept()
    }

    fn accept_with_local(&self) -> BoxFuture<'_, io::Result<Incoming>> {
        Box::pin(async {
            Ok((
                self.inner.accept().await?.0,
                self.source,
                "192.0.2.1:7070".parse().unwrap(),
            ))
        })
    }
}

#[tokio::test]
async fn owner_secret_is_accepted_from_own_address() {
    let environment = environment::real::environment();
    for (source, status) in [
        ("127.0.0.1:1", 200),
        ("192.0.2.1:1", 200),
        ("[::ffff:192.0.2.1]:1", 200),
        ("192.0.2.2:1", 401),
    ] {
        let inner = environment.network.bind("127.0.0.1:0").await.unwrap();
        let (address, source) = (inner.local_addr(), source.parse().unwrap());
        let auth = AuthOptions {
            owner: Some(credentials::hash(b"secret")),
            ..AuthOptions::default()
        };
        let options = EdgeOptions {
            auth,
            ..EdgeOptions::default()
        };
        let listener = Box::new(Wildcard { inner, source });
        let _edge = Edge::serve(environment.clone(), listener, Fake::leading(), options);
        let environment = environment.clone();
        let (http, headers) = (
            HttpClient { environment, address },
            [("authorization", "Seachange-Owner secret")],
        );
        assert_eq!(
            http.call("GET", "/v1/status", &headers, b"").await.status,
            status,
            "{source}"
        );
    }
}
