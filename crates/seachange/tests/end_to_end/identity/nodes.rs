//! Wildcard certificates, SPIFFE IDs and the client-facing certificate.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use client::{Admin, HttpRequest, Options};
use environment::{BoxFuture, Environment, Listener, Network, Stream, real};
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType};
use seachange::Running;
use seachange::config::{Config, Flags};
use serde_json::Value;

use super::flags;
use crate::signed::Certificates;
use crate::wait::poll;

/// Creates the CA `authority`, and a certificate `name` that it issues.
fn issue(certificates: &Certificates, authority: &str, name: &str, parameters: &CertificateParams) {
    let (mut root, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    root.distinguished_name.push(DnType::CommonName, authority);
    certificates.file(&format!("{authority}.crt"), &root.self_signed(&key).unwrap().pem());
    let (issuer, key) = (Issuer::new(root, key), KeyPair::generate().unwrap());
    certificates.file(
        &format!("{name}.crt"),
        &parameters.signed_by(&key, &issuer).unwrap().pem(),
    );
    certificates.file(&format!("{name}.key"), &key.serialize_pem());
}

/// A network that maps the advertised addresses to loopback addresses, and resolves no other names.
struct Hosts {
    inner: Arc<dyn Network>,
    addresses: Mutex<BTreeMap<String, String>>,
}

impl Network for Hosts {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let known = self.addresses.lock().get(address).cloned();
            let direct = address.starts_with("127.0.0.1:").then(|| address.to_owned());
            self.inner
                .connect(&known.or(direct).ok_or(io::ErrorKind::NotFound)?)
                .await
        })
    }
}

/// A listener that is bound in advance, so that its address is known before the node starts.
struct Bound {
    hosts: Arc<Hosts>,
    peer: Mutex<Option<Box<dyn Listener>>>,
}

/// The peer address that [`Bound`] replaces with its listener.
const PLACEHOLDER: &str = "127.0.0.2:0";

impl Network for Bound {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        match self.peer.lock().take_if(|_| address == PLACEHOLDER) {
            Some(listener) => Box::pin(async { Ok(listener) }),
            None => self.hosts.bind(address),
        }
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        self.hosts.connect(address)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_share_a_wildcard_spiffe_certificate() {
    let (certificates, environment) = (Certificates::new(), real::environment());
    let mut parameters = CertificateParams::new(["*.sea.test".into(), "127.0.0.1".into()]).unwrap();
    let id = "spiffe://example.org/sea/node".try_into().unwrap();
    parameters.subject_alt_names.push(SanType::URI(id));
    issue(&certificates, "ca", "node", &parameters);
    let hosts = Arc::new(Hosts {
        inner: environment.network.clone(),
        addresses: Mutex::default(),
    });
    let start = async |name: &str, advertised: &str, join: Option<&Running>| {
        let peer = hosts.bind("127.0.0.1:0").await.unwrap();
        hosts
            .addresses
            .lock()
            .insert(advertised.into(), peer.local_addr().to_string());
        let flags = Flags {
            peer: Some(PLACEHOLDER.into()),
            advertise_peer: Some(advertised.into()),
            peer_names: Some("spiffe://example.org/sea/*".into()),
            join: join.map(|member| member.peer_address().to_string()),
            ..flags(&certificates, name)
        };
        let (hosts, peer) = (hosts.clone(), Mutex::new(Some(peer)));
        let environment = Environment {
            network: Arc::new(Bound { hosts, peer }),
            ..environment.clone()
        };
        Running::start(Config::load(&flags).unwrap(), environment, Vec::new()).await
    };
    let a = start("a", "a.sea.test:1", None).await.unwrap();
    let b = start("b", "b.sea.test:1", Some(&a)).await.unwrap();
    let options = Options::new([b.http_address().to_string()]);
    let admin = Admin::new(certificates.environment(None), options).unwrap();
    // A node that has just joined has no log yet. It becomes ready once it votes, which needs both directions to work.
    poll(&environment, async || {
        admin.ready().await.map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(admin.members().await.unwrap().members.len(), 2);
    let error = start("c", "c.other.sea.test:1", Some(&a))
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("certificate"), "{error}");
    b.shutdown().await;
    a.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_nodes_get_different_certificates() {
    let certificates = Certificates::new();
    let mut parameters = CertificateParams::new(["127.0.0.1".into()]).unwrap();
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    issue(&certificates, "public", "facing", &parameters);
    let facing = certificates.text("facing.crt");
    let more = ["--client-facing-certificate", &facing, "--kafka", "127.0.0.1:0"];
    let cluster = certificates.cluster(2, &more).await;
    let public = certificates.trusting("public.crt", Some("ada"));
    let admin = Admin::new(public.clone(), Options::new(cluster.addresses())).unwrap();
    let get = async |path: &str| {
        admin
            .http()
            .send(&HttpRequest::get(path))
            .await
            .unwrap()
            .json::<Value>()
            .unwrap()
    };
    assert_eq!(get("/v1/access").await["you"], "ada");
    // The node gets each member's report from that member's HTTP port.
    let report = get("/v1/tls/members").await;
    let members = report["members"].as_array().unwrap();
    assert_eq!(
        members.iter().filter(|member| member["tls"].is_object()).count(),
        2,
        "{report}"
    );
    let node = &cluster.nodes()[0];
    assert!(public.network.connect(node.kafka().unwrap()).await.is_ok());
    assert!(public.network.connect(node.peer()).await.is_err());
    cluster.stop().await;
}
