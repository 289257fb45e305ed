//! The certificates that the peer port accepts as a node's.

use client::{Http, HttpRequest, Options};
use environment::Environment;
use machine::ClusterId;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use seachange::demo::local_cluster::LocalCluster;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bad_input::peer_hello;
use crate::binary::{log_line, program, start_cluster};
use crate::served::failed_start;
use crate::signed::{AuthenticatedCli, Certificates};

async fn is_accepted(environment: Environment, cluster: &LocalCluster) -> bool {
    let mut stream = environment.network.connect(cluster.nodes()[0].peer()).await.unwrap();
    let (hello, mut response) = (peer_hello((1, 1), ClusterId(0)), [0; 9]);
    stream.write_all(&hello).await.is_ok() && stream.read_exact(&mut response).await.is_ok() && response[8] == 2
}

/// Starts a node with the certificate `own`, which must fail. Returns its standard error.
fn cannot_serve(certificates: &Certificates, own: &str, more: &[&str]) -> String {
    let [ca, own, data] = ["ca.crt", own, "data"].map(|file| certificates.text(file));
    let result = failed_start(data, &[&["--ca", &ca, "--certificate", &own], more].concat());
    assert_ne!(result.code, 0, "{result:?}");
    result.err
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_port_accepts_only_matching_node_certificates() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    for (name, is_node) in [("node", true), ("front", false), ("ada", false)] {
        assert_eq!(
            is_accepted(certificates.environment(Some(name)), &cluster).await,
            is_node,
            "{name}"
        );
    }
    let error = cannot_serve(
        &certificates,
        "node.crt",
        &["--name", "d", "--join", cluster.nodes()[0].peer()],
    );
    assert!(error.contains("rejected the caller's certificate"), "{error}");
    log_line(&cluster.nodes()[0], &["--peer-names"]).await;
    log_line(&cluster.nodes()[0], &["\"d\"", "seachange cert create-node"]).await;
    assert_eq!(cluster.statuses().await[0].as_ref().unwrap().members.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_names_restrict_node_certificates() {
    let certificates = Certificates::new();
    let (mut authority, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    certificates.file("ca.crt", &authority.self_signed(&key).unwrap().pem());
    let issuer = Issuer::new(authority, key);
    for (file, name) in [("node", "one.Sea.example"), ("wiki", "wiki.example")] {
        let mut parameters = CertificateParams::new([name.into(), "127.0.0.1".into()]).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        certificates.file(
            &format!("{file}.crt"),
            &parameters.signed_by(&key, &issuer).unwrap().pem(),
        );
        certificates.file(&format!("{file}.key"), &key.serialize_pem());
    }
    let error = cannot_serve(&certificates, "node.crt", &[]);
    assert!(error.contains("--peer-names"), "{error}");
    let flags = certificates.flags();
    let flags: Vec<&str> = flags
        .iter()
        .map(String::as_str)
        .chain(["--peer-names", "other, *.sea.example"])
        .collect();
    let cluster = start_cluster(program(), 2, &flags, &certificates.environment(None)).await;
    assert!(is_accepted(certificates.environment(Some("node")), &cluster).await);
    assert!(!is_accepted(certificates.environment(Some("wiki")), &cluster).await);

    // A plaintext health check would fail once TLS is required, so the dry run must report it.
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    line.ok(&["tls", "require", "--dry-run"]);
    let plain = Http::new(environment::real::environment(), Options::new(cluster.addresses())).unwrap();
    plain.send(&HttpRequest::get("/healthz")).await.unwrap();
    let refused = line.run(&["tls", "require", "--dry-run"]);
    assert!(
        refused.code == 6 && refused.err.contains("client 127.0.0.1"),
        "{refused:?}"
    );
}
