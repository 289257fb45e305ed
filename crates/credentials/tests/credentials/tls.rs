//! Tests of TLS connections with new, expired and replaced certificates.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use credentials::{
    Accepted, Authority, Certificate, Error, Files, Made, Plaintext, Purpose, SecureNetwork, TlsReloader,
};
use environment::{Clock, Environment, Security, real};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::manual_clock::{ManualClock, START_MS};

const DAY_MS: u64 = 24 * 3600 * 1000;

/// A directory of certificates, and a clock that both sides share.
pub struct Fixture {
    directory: tempfile::TempDir,
    pub clock: Arc<ManualClock>,
    environment: Environment,
}

impl Fixture {
    pub fn new() -> Fixture {
        let clock = Arc::new(ManualClock::default());
        let environment = Environment {
            clock: clock.clone(),
            ..real::environment()
        };
        let fixture = Fixture {
            directory: tempfile::tempdir().unwrap(),
            clock,
            environment,
        };
        fixture.write("ca", Authority::make("sea", 3650, START_MS).unwrap());
        fixture
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    pub fn write(&self, name: &str, created: Made) {
        std::fs::write(self.path(&format!("{name}.crt")), created.certificate).unwrap();
        std::fs::write(self.path(&format!("{name}.key")), created.key).unwrap();
    }

    pub fn authority(&self) -> Authority {
        Authority::open(&self.path("ca.crt"), &self.path("ca.key"), self.clock.wall_ms()).unwrap()
    }

    pub fn node(&self, name: &str, days: u32) {
        let hosts = ["127.0.0.1".to_owned(), "::1".to_owned()];
        self.write(name, self.authority().node(name, &hosts, days).unwrap());
    }

    pub fn open(&self, name: &str) -> Arc<TlsReloader> {
        let files = Files::in_directory(self.directory.path(), name);
        TlsReloader::open(&self.environment, files).unwrap()
    }

    pub fn anonymous(&self) -> Arc<TlsReloader> {
        let files = Files {
            authorities: Some(self.path("ca.crt")),
            ..Files::default()
        };
        TlsReloader::open(&self.environment, files).unwrap()
    }
}

/// Connects a client to a server at `address`, and echoes a message. Returns the client certificate that the server
/// saw, or the errors of the client and the server.
pub async fn connect(
    client: &TlsReloader,
    address: &str,
    server: &TlsReloader,
    purpose: Purpose,
) -> Result<Option<Certificate>, (String, String)> {
    let (client_end, server_end) = tokio::io::duplex(1 << 16);
    let client_side = async {
        let mut stream = client.connect(Box::new(client_end), address).await?;
        stream.write_all(b"word").await?;
        stream.flush().await?;
        let mut response = [0; 4];
        stream.read_exact(&mut response).await?;
        Ok::<_, std::io::Error>(response)
    };
    let server_side = async {
        let Accepted {
            mut stream,
            certificate,
            is_secure,
            ..
        } = server.take(Box::new(server_end), purpose).await?;
        assert!(is_secure);
        let mut word = [0; 4];
        stream.read_exact(&mut word).await?;
        stream.write_all(&word).await?;
        stream.flush().await?;
        Ok::<_, std::io::Error>(certificate)
    };
    match tokio::join!(client_side, server_side) {
        (Ok(response), Ok(certificate)) => {
            assert_eq!(&response, b"word");
            Ok(certificate)
        }
        (client_side, server_side) => {
            let text = |error: Option<std::io::Error>| error.map(|error| error.to_string()).unwrap_or_default();
            Err((text(client_side.err()), text(server_side.err())))
        }
    }
}

#[tokio::test]
async fn both_sides_authenticate_with_certificates() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    let groups = ["ops".to_owned(), "audit".to_owned()];
    fixture.write("ada", fixture.authority().client("ada", &groups, 90).unwrap());
    let (a, ada) = (fixture.open("a"), fixture.open("ada"));
    let shown = connect(&ada, "127.0.0.1:7070", &a, Purpose::Clients)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(shown.name, "ada");
    assert_eq!(shown.groups, groups.into());
    assert!(!shown.is_servers);
    let anonymous = connect(&fixture.anonymous(), "[::1]:7070", &a, Purpose::Clients).await;
    assert_eq!(anonymous, Ok(None));
    fixture.node("b", 365);
    let b = connect(&fixture.open("b"), "a:7071", &a, Purpose::Nodes)
        .await
        .unwrap()
        .unwrap();
    assert!(
        b.is_servers && b.is_for("b") && b.is_for("127.0.0.1") && !b.is_for("a"),
        "{b:?}"
    );
}

#[tokio::test]
async fn rejected_handshakes_report_the_cause() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    fixture.write("ada", fixture.authority().client("ada", &[], 10).unwrap());
    let a = fixture.open("a");
    let reason = |refused: Result<_, (String, String)>| {
        let (client, server) = refused.unwrap_err();
        format!("{client}\n{server}")
    };

    let elsewhere = Fixture::new();
    elsewhere.node("a", 365);
    elsewhere.write("eve", elsewhere.authority().client("eve", &[], 10).unwrap());
    elsewhere.write("own", Authority::make("own", 10, START_MS).unwrap());
    std::fs::copy(fixture.path("ca.crt"), elsewhere.path("ca.crt")).unwrap();
    let foreign = reason(connect(&elsewhere.open("eve"), "127.0.0.1:1", &a, Purpose::Clients).await);
    assert!(foreign.contains("not issued by a trusted"), "{foreign}");
    let self_signed = reason(connect(&elsewhere.open("own"), "127.0.0.1:1", &a, Purpose::Clients).await);
    assert!(self_signed.contains("it is self-signed"), "{self_signed}");
    let impostor = reason(
        connect(
            &fixture.open("ada"),
            "127.0.0.1:1",
            &elsewhere.open("a"),
            Purpose::Clients,
        )
        .await,
    );
    assert!(
        impostor.contains("the server's certificate was rejected: it was not issued by a trusted"),
        "{impostor}"
    );

    let host = reason(connect(&fixture.open("ada"), "10.1.2.3:1", &a, Purpose::Clients).await);
    assert!(host.contains("it is valid for a, 127.0.0.1"), "{host}");
    let none = reason(connect(&fixture.anonymous(), "127.0.0.1:1", &a, Purpose::Nodes).await);
    assert!(none.contains("the client presented no certificate"), "{none}");

    let ada = fixture.open("ada");
    fixture.clock.0.store(11 * DAY_MS, Ordering::Relaxed);
    let expired = reason(connect(&ada, "127.0.0.1:1", &a, Purpose::Clients).await);
    assert!(
        expired.contains("the client's certificate was rejected: it has expired"),
        "{expired}"
    );
    let fixture = Fixture::new();
    fixture.node("a", 365);
    let a = fixture.open("a");
    let early = Fixture::new();
    early.clock.0.store(2 * DAY_MS, Ordering::Relaxed);
    for file in ["ca.crt", "ca.key"] {
        std::fs::copy(fixture.path(file), early.path(file)).unwrap();
    }
    early.write("ada", early.authority().client("ada", &[], 10).unwrap());
    let early = reason(connect(&early.open("ada"), "127.0.0.1:1", &a, Purpose::Clients).await);
    assert!(early.contains("it is not valid yet"), "{early}");
}

#[tokio::test]
async fn certificate_is_replaced_without_restart() {
    let fixture = Fixture::new();
    fixture.node("a", 10);
    let (a, client) = (fixture.open("a"), fixture.anonymous());
    fixture.clock.0.store(11 * DAY_MS, Ordering::Relaxed);
    let expired = connect(&client, "127.0.0.1:1", &a, Purpose::Clients).await;
    assert!(expired.unwrap_err().0.contains("it has expired"));
    std::fs::write(fixture.path("a.crt"), "half a file").unwrap();
    fixture.clock.0.fetch_add(2000, Ordering::Relaxed);
    assert_eq!(a.own().unwrap().name, "a", "the previous certificate stays in use");
    fixture.node("a", 10);
    fixture.clock.0.fetch_add(2000, Ordering::Relaxed);
    assert_eq!(connect(&client, "127.0.0.1:1", &a, Purpose::Clients).await, Ok(None));
}

#[tokio::test]
async fn common_file_formats_are_accepted() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    let (certificate, key) = (fixture.path("a.crt"), fixture.path("a.key"));
    let pem = std::fs::read_to_string(&certificate).unwrap();
    let opened = |text: &[u8]| {
        std::fs::write(&certificate, text).unwrap();
        let files = Files::in_directory(fixture.directory.path(), "a");
        TlsReloader::open(&fixture.environment, files).map(|tls| tls.own().unwrap().name.clone())
    };
    let around = format!(
        "\u{feff}Bag Attributes\r\n  friendlyName: a\r\n{}\r\n",
        pem.replace('\n', "\r\n")
    );
    assert_eq!(opened(around.as_bytes()).as_deref(), Ok("a"));
    let both = format!("{}{pem}", std::fs::read_to_string(&key).unwrap());
    assert_eq!(
        opened(both.as_bytes()).as_deref(),
        Ok("a"),
        "key and certificate in one file"
    );
    let hint = |text: &[u8]| match opened(text) {
        Err(Error::Holds {
            what: "certificate",
            hint,
            ..
        }) => hint,
        other => panic!("{other:?}"),
    };
    assert!(hint(&std::fs::read(&key).unwrap()).contains("private key"));
    assert_eq!(hint(b""), "");
    assert_eq!(hint(&vec![b' '; 1 << 20]), "");
    let too_large = opened(&vec![b' '; (1 << 20) + 1]);
    assert!(
        matches!(&too_large, Err(Error::File { why, .. }) if why.contains("1048577 bytes")),
        "{too_large:?}"
    );
    fixture.node("b", 365);
    std::fs::copy(fixture.path("b.crt"), &certificate).unwrap();
    assert!(
        matches!(
            opened(&std::fs::read(fixture.path("b.crt")).unwrap()),
            Err(Error::Unusable(_))
        ),
        "the key belongs to another certificate"
    );
}

#[test]
fn only_a_ca_can_issue_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, created: &Made| {
        let path = |end: &str| -> PathBuf { Path::join(directory.path(), format!("{name}.{end}")) };
        std::fs::write(path("crt"), &created.certificate).unwrap();
        std::fs::write(path("key"), &created.key).unwrap();
        (path("crt"), path("key"))
    };
    let (certificate, key) = write("ca", &Authority::make("sea", 10, START_MS).unwrap());
    let authority = Authority::open(&certificate, &key, START_MS).unwrap();
    let (certificate, key) = write("a", &authority.node("a", &[], 10).unwrap());
    let refused = Authority::open(&certificate, &key, START_MS).err().unwrap();
    assert!(refused.to_string().contains("is not a CA certificate"), "{refused}");
    let about = Certificate::all_in(&certificate).unwrap();
    assert_eq!(
        (about[0].issuer.as_str(), about[0].expires_ms),
        ("sea", START_MS + 10 * DAY_MS)
    );
}

#[tokio::test]
async fn distrusting_ca_invalidates_open_connections() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    fixture.write("ada", fixture.authority().client("ada", &[], 90).unwrap());
    let (a, ada) = (fixture.open("a"), fixture.open("ada"));
    let (client_end, server_end) = tokio::io::duplex(1 << 16);
    let connecting = ada.connect(Box::new(client_end), "127.0.0.1:1");
    let (_connected, accepted) = tokio::join!(connecting, a.take(Box::new(server_end), Purpose::Clients));
    let proof = accepted.unwrap().proof.unwrap();
    assert!(a.still_takes(&proof));
    let own = credentials::authorities_in(&std::fs::read(fixture.path("ca.crt")).unwrap()).unwrap();
    let next = Authority::make("next", 3650, START_MS).unwrap();
    let mut security = environment::Security {
        trusted: credentials::authorities_in(next.certificate.as_bytes()).unwrap(),
        ..environment::Security::default()
    };
    a.secure(&security);
    assert!(a.still_takes(&proof));
    security.distrusted = vec![credentials::hash(&own[0])];
    a.secure(&security);
    assert!(!a.still_takes(&proof));
}

#[tokio::test]
async fn crash_during_handshake_keeps_tls() {
    const TLS_HANDSHAKE: u8 = 0x16;
    let fixture = Fixture::new();
    fixture.node("a", 365);
    let (plain, tls) = (&fixture.environment.network, Some(fixture.open("a")));
    let network = SecureNetwork::around(fixture.environment.clone(), tls, Plaintext::Accepted, None).network;
    let mut address = "127.0.0.1:0".to_owned();
    for _ in 0..2 {
        let listener = plain.bind(&address).await.unwrap();
        address = listener.local_addr().to_string();
        let crash = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            drop(listener);
            stream.read_u8().await.ok()
        };
        let (is_refused, first_byte) = tokio::join!(async { network.connect(&address).await.is_err() }, crash);
        assert_eq!((is_refused, first_byte), (true, Some(TLS_HANDSHAKE)));
    }
}

#[tokio::test]
async fn distrusting_ca_disconnects_peers() {
    let (fixture, next) = (Fixture::new(), Fixture::new());
    fixture.node("a", 365);
    let tls = fixture.open("a");
    let network =
        SecureNetwork::around(fixture.environment.clone(), Some(tls.clone()), Plaintext::Refused, None).network;
    let (client_end, server_end) = tokio::io::duplex(1 << 16);
    let (caller, called) = tokio::join!(
        tls.connect(Box::new(client_end), "a:1"),
        network.welcome(Box::new(server_end))
    );
    let (mut caller, (mut called, _)) = (caller.unwrap(), called.unwrap());
    let der = |fixture: &Fixture| {
        credentials::authorities_in(&std::fs::read(fixture.path("ca.crt")).unwrap())
            .unwrap()
            .remove(0)
    };
    for distrusted in [vec![], vec![credentials::hash(&der(&fixture))]] {
        let is_trusted = distrusted.is_empty();
        network.secure(&Security {
            trusted: vec![der(&next)],
            distrusted,
            only_secured: true,
            ..Security::default()
        });
        caller.write_u8(7).await.unwrap();
        caller.flush().await.unwrap();
        assert_eq!(called.read_u8().await.is_ok(), is_trusted);
    }
}

#[tokio::test]
async fn non_node_certificate_blocks_tls_change() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    let a = fixture.open("a");
    assert_eq!(a.stands_against(&Security::default()), None);
    fixture.write("a", fixture.authority().gateway("a", &[], 365).unwrap());
    fixture.clock.0.fetch_add(2000, Ordering::Relaxed);
    assert!(a.stands_against(&Security::default()).unwrap().contains("--peer-names"));
}

#[tokio::test]
async fn version_1_certificate_gets_a_remedy() {
    let fixture = Fixture::new();
    fixture.node("a", 365);
    std::fs::write(fixture.path("a.crt"), include_str!("version_1.crt")).unwrap();
    let files = Files::in_directory(fixture.directory.path(), "a");
    let error = TlsReloader::open(&fixture.environment, files).unwrap_err().to_string();
    assert!(error.contains("a.crt") && error.contains("-extfile"), "{error}");
}
