//! An identity provider and a trace collector that use HTTPS.

use std::sync::Arc;
use std::time::Duration;

use client::wire::Code;
use client::{Http, HttpRequest, Options};
use credentials::{Files, Purpose, TlsReloader};
use environment::{Listener, Stream, real, timeout};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::signed::{AuthenticatedCli, Certificates};

const TEST_MAX: Duration = Duration::from_secs(30);

/// An HTTPS server with its own CA. It would accept the node's certificate.
struct Service {
    own: Certificates,
    listener: Box<dyn Listener>,
    tls: Arc<TlsReloader>,
}

impl Service {
    async fn start(cluster: &Certificates) -> Service {
        let (own, environment) = (Certificates::new(), real::environment());
        let files = Files {
            authorities: Some(cluster.path("ca.crt")),
            certificate: Some(own.path("front.crt")),
            key: Some(own.path("front.key")),
        };
        Service {
            tls: TlsReloader::open(&environment, files).unwrap(),
            listener: environment.network.bind("127.0.0.1:0").await.unwrap(),
            own,
        }
    }

    fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.listener.local_addr())
    }

    async fn accept(&self) -> std::io::Result<Box<dyn Stream>> {
        let (stream, _) = timeout(&real::environment(), TEST_MAX, self.listener.accept())
            .await
            .unwrap()?;
        let accepted = self.tls.accept(stream, Purpose::Clients).await?;
        assert_eq!(accepted.certificate, None);
        Ok(accepted.stream)
    }

    /// Responds to one request, and returns its request line.
    async fn respond(&self, status: u16, body: &Value) -> String {
        let (mut stream, mut head, body) = (self.accept().await.unwrap(), String::new(), body.to_string());
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap().into());
        }
        assert!(!head.contains("authorization"), "{head}");
        let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.ok();
        head.lines().next().unwrap().to_owned()
    }
}

/// Returns a JWK set with a new key, and a JWT without an audience that is signed with it.
fn key_and_jwt(id: &str) -> (Value, String) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let key = EncodingKey::from_ec_pem(key.serialize_pem().as_bytes()).unwrap();
    let (mut jwk, mut head) = (
        Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap(),
        Header::new(Algorithm::ES256),
    );
    (jwk.common.key_id, head.kid) = (Some(id.into()), Some(id.into()));
    let expires = real::environment().clock.wall_ms() / 1000 + 600;
    let claims = json!({"iss": "https://id.example", "client_id": "till", "sub": id, "exp": expires});
    (
        json!({"keys": [jwk]}),
        jsonwebtoken::encode(&head, &claims, &key).unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn jwt_keys_are_downloaded_when_needed() {
    let certificates = Certificates::new();
    let provider = Service::start(&certificates).await;
    let (url, ca) = (provider.url("/keys?tenant=1"), provider.own.text("ca.crt"));
    let flags = [
        ["--jwt-keys", &url],
        ["--jwt-keys-ca", &ca],
        ["--jwt-issuer", "https://id.example"],
        ["--jwt-audience", "seachange"],
        ["--jwt-client-id", "web, till"],
    ];
    let [(old_keys, old), (new_keys, new)] = ["old", "new"].map(key_and_jwt);
    let starting = certificates.cluster(1, flags.as_flattened());
    let (cluster, line) = tokio::join!(starting, provider.respond(200, &old_keys));
    assert_eq!(line, "GET /keys?tenant=1 HTTP/1.1");
    let http = Http::new(certificates.environment(None), Options::new(cluster.addresses())).unwrap();
    let principal = async |jwt: &str| {
        let request = HttpRequest::get("/v1/access").header("authorization", format!("Bearer {jwt}"));
        let response = http.send_once(&request).await.map_err(|error| error.code())?;
        Ok::<_, Code>(response.json::<Value>().unwrap()["you"].clone())
    };
    assert_eq!(principal(&old).await, Ok("old".into()));
    let (during_outage, _) = tokio::join!(principal(&new), provider.respond(500, &new_keys));
    assert_eq!(during_outage, Err(Code::Unavailable));
    assert_eq!(principal(&old).await, Ok("old".into()));
    // The provider responds only once, so all these requests must share one download.
    let requests = futures::future::join_all([&new; 10].map(|jwt| principal(jwt)));
    let (principals, _) = tokio::join!(requests, provider.respond(200, &new_keys));
    assert_eq!(principals, vec![Ok("new".into()); 10]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_jwt_keys_is_reported() {
    let certificates = Certificates::new();
    let provider = Service::start(&certificates).await;
    let (url, ca) = (provider.url("/keys"), provider.own.text("ca.crt"));
    let flags = [
        ["--jwt-keys", &url],
        ["--jwt-keys-ca", &ca],
        ["--jwt-issuer", "https://id.example"],
        ["--jwt-audience", "seachange"],
    ];
    let (starting, nothing) = (certificates.cluster(1, flags.as_flattened()), json!({}));
    let (cluster, _) = tokio::join!(starting, provider.respond(500, &nothing));
    let cli = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    let is_reported = || cli.ok(&["status"]).contains("accepts no JWTs");
    crate::wait::until(&real::environment(), "the finding", is_reported).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_reach_only_a_trusted_collector() {
    let certificates = Certificates::new();
    let collector = Service::start(&certificates).await;
    let (url, ca) = (collector.url(""), certificates.path("collector.crt"));
    std::fs::copy(certificates.path("ca.crt"), &ca).unwrap();
    let flags = [
        "--otlp-endpoint",
        &url,
        "--otlp-ca",
        ca.to_str().unwrap(),
        "--trace-one-in",
        "1",
    ];
    let cluster = certificates.cluster(1, &flags).await;
    let cli = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    cli.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    let send = |id: &str| {
        cli.ok(&[
            "send",
            "ledger",
            "open",
            &json!({"id": id, "owner": "A", "balance": 1}).to_string(),
        ])
    };
    send("ada");
    assert!(collector.accept().await.is_err());
    std::fs::copy(collector.own.path("ca.crt"), &ca).unwrap();
    // The next export is at least a second later, so the node reloads the file.
    send("alan");
    assert_eq!(collector.respond(200, &json!({})).await, "POST /v1/traces HTTP/1.1");
    cluster.stop().await;
}
