//! The certificates that `--peer-names` identifies as nodes.

use credentials::{Certificate, PeerNames};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};

const ID: &str = "spiffe://example.org/sea/a";

fn certificate(common_name: Option<&str>, uris: &[&str], host: &str) -> Certificate {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    if let Some(name) = common_name {
        parameters.distinguished_name.push(DnType::CommonName, name);
    }
    let uris = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap()));
    parameters.subject_alt_names = uris.chain([SanType::DnsName(host.try_into().unwrap())]).collect();
    Certificate::read(parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().der()).unwrap()
}

#[test]
fn spiffe_id_must_be_unambiguous() {
    let names = PeerNames::read("spiffe://example.org/sea/*");
    for (common_name, uris, is_node) in [
        (Some("a.example"), &[ID][..], true),
        (None, &[ID], true),
        (None, &[ID, "urn:seachange:group:nodes", "https://a.example"], true),
        (None, &["spiffe://Example.org/sea/a"], true),
        (None, &["https://a.example", ID], false),
        (None, &[ID, "SPIFFE://example.org/web"], false),
        (None, &[ID, "spiffe://example.org/web"], false),
        (Some("a.example"), &["https://a.example", ID], false),
        (Some(ID), &[], false),
        (None, &["spiffe://example.org/Sea/a"], false),
        (None, &["spiffe://example.org/sea/../web"], false),
        (None, &["spiffe://other.org/sea/a"], false),
    ] {
        let certificate = certificate(common_name, uris, "a.example");
        assert_eq!(names.admit(&certificate).is_ok(), is_node, "{certificate:?}");
        assert_eq!(certificate.name, common_name.unwrap_or_else(|| uris[0]));
    }
}

#[test]
fn only_the_spiffe_path_is_case_sensitive() {
    let certificate = certificate(None, &[ID], "a.example");
    assert!(
        PeerNames::read("SPIFFE://Example.ORG/sea/*")
            .admit(&certificate)
            .is_ok()
    );
    assert!(
        PeerNames::read("spiffe://example.org/SEA/*")
            .admit(&certificate)
            .is_err()
    );
}

#[test]
fn host_pattern_ignores_the_spiffe_id() {
    let certificate = certificate(Some("web"), &["spiffe://example.org/a.sea.example"], "web.example");
    assert!(PeerNames::read("*.sea.example").admit(&certificate).is_err());
}

#[test]
fn wildcard_certificate_must_be_listed_as_such() {
    let certificate = certificate(Some("sea"), &[], "*.sea.example");
    assert!(certificate.is_for_host("a.sea.example"));
    assert!(PeerNames::read("*.Sea.example").admit(&certificate).is_ok());
    assert!(PeerNames::read("a.sea.example").admit(&certificate).is_err());
}
