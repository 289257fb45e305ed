//! A node that presents a second certificate to clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use credentials::{Purpose, TlsReloader};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};

use crate::tls::{Fixture, connect};

/// Issues a certificate from the CA of `public`.
fn issue(public: &Fixture, hosts: &[&str]) {
    let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
    public.write("front", public.authority().gateway("front", &hosts, 90).unwrap());
}

/// Returns the cluster's CA, another CA, and a node `a` with a certificate from each.
fn node(hosts: &[&str]) -> (Fixture, Fixture, Arc<TlsReloader>) {
    let (cluster, public) = (Fixture::new(), Fixture::new());
    let authority = credentials::Authority::make("public", 3650, crate::manual_clock::START_MS);
    public.write("ca", authority.unwrap());
    cluster.node("a", 365);
    issue(&public, hosts);
    let a = cluster.open("a");
    a.add_client_facing(&public.path("front.crt"), &public.path("front.key"))
        .unwrap();
    (cluster, public, a)
}

/// Returns whether a client that trusts the CA of `fixture`, and does not announce it, can connect to `host`.
async fn is_verified(fixture: &Fixture, host: &str, server: &TlsReloader) -> bool {
    #[derive(Debug)]
    struct Start;
    impl rustls::time_provider::TimeProvider for Start {
        fn current_time(&self) -> Option<rustls::pki_types::UnixTime> {
            let since_epoch = std::time::Duration::from_millis(crate::manual_clock::START_MS);
            Some(rustls::pki_types::UnixTime::since_unix_epoch(since_epoch))
        }
    }
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(fixture.path("ca.crt")).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_details(provider, Arc::new(Start));
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config.with_no_client_auth()));
    let (client_end, server_end) = tokio::io::duplex(1 << 16);
    let connecting = connector.connect(ServerName::try_from(host.to_owned()).unwrap(), client_end);
    tokio::join!(connecting, server.take(Box::new(server_end), Purpose::Clients))
        .0
        .is_ok()
}

#[tokio::test]
async fn each_caller_gets_a_certificate_that_it_trusts() {
    let (cluster, public, a) = node(&["a", "127.0.0.1"]);
    cluster.node("b", 365);
    for address in ["a:1", "127.0.0.1:1"] {
        let b = connect(&cluster.open("b"), address, &a, Purpose::Clients).await;
        assert_eq!(b.unwrap().unwrap().name, "b");
        assert_eq!(
            connect(&public.anonymous(), address, &a, Purpose::Clients).await,
            Ok(None)
        );
    }
    for host in ["a", "front", "127.0.0.1"] {
        assert!(is_verified(&public, host, &a).await, "{host}");
    }
}

#[tokio::test]
async fn internal_name_gets_the_node_certificate() {
    let (cluster, _public, a) = node(&[]);
    assert!(is_verified(&cluster, "a", &a).await);
}

#[tokio::test]
async fn second_certificate_changes_no_trust() {
    let (cluster, public, a) = node(&["a"]);
    let on_peer_port = connect(&public.anonymous(), "a:1", &a, Purpose::Nodes).await;
    assert!(on_peer_port.unwrap_err().0.contains("--ca"));
    public.write("eve", public.authority().client("eve", &[], 10).unwrap());
    let foreign = connect(&public.open("eve"), "a:1", &a, Purpose::Clients).await;
    assert!(foreign.unwrap_err().1.contains("--ca"));
    cluster.write("ada", cluster.authority().client("ada", &[], 10).unwrap());
    let error = cluster
        .open("a")
        .add_client_facing(&cluster.path("ada.crt"), &cluster.path("ada.key"));
    assert!(error.unwrap_err().to_string().contains("server authentication"));
}

#[tokio::test]
async fn second_certificate_is_reloaded() {
    let (cluster, public, a) = node(&[]);
    std::fs::write(public.path("front.key"), "half a file").unwrap();
    cluster.clock.0.fetch_add(2000, Ordering::Relaxed);
    assert!(is_verified(&public, "front", &a).await);
    assert!(!is_verified(&public, "new.example", &a).await);
    issue(&public, &["new.example"]);
    cluster.clock.0.fetch_add(2000, Ordering::Relaxed);
    assert!(is_verified(&public, "new.example", &a).await);
}
