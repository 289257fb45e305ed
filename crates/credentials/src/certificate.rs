//! Parses X.509 certificates.

use std::collections::BTreeSet;
use std::net::IpAddr;

use data_encoding::HEXLOWER;
use environment::matches_host;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::Error;
use crate::distinguished_name::{common_name, organisations};

/// The number of days before its expiry from which a certificate should be replaced.
pub const EXPIRES_SOON_DAYS: u64 = 30;

/// The prefix of the URI that names a group in the certificates that Seachange issues. Groups are not stored as
/// organizations, because these certificates can have only one organization.
pub(crate) const GROUP_URI: &str = "urn:seachange:group:";
/// The group of every node certificate that Seachange issues. The peer port recognizes nodes by it, and other clusters
/// can grant it a role.
pub(crate) const NODES_GROUP: &str = "nodes";
/// The prefix of a SPIFFE ID.
pub(crate) const SPIFFE_SCHEME: &str = "spiffe://";

/// The fields of a certificate that operators and nodes use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The most specific common name, or else the first subject alternative name: a client's principal, or a node's
    /// name.
    pub name: String,
    /// The subject's organizations, and the groups that its subject alternative names list.
    pub groups: BTreeSet<String>,
    /// The host names and IP addresses for which the certificate is valid.
    pub hosts: Vec<String>,
    /// The SPIFFE ID, if the certificate has an unambiguous one. It can identify a node, and does not affect `name`.
    pub spiffe_id: Option<String>,
    /// The issuer's common name.
    pub issuer: String,
    /// The start of the validity period, in milliseconds since the Unix epoch.
    pub begins_ms: u64,
    /// The end of the validity period, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Whether this is a CA certificate, which may issue others.
    pub is_authority: bool,
    /// Whether the certificate may be used for server authentication.
    pub is_servers: bool,
    /// The SHA-256 fingerprint, in hexadecimal.
    pub fingerprint: String,
    /// The SHA-256 hash of the public key.
    pub key_hash: [u8; 32],
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    ///
    /// # Errors
    /// Fails if the input is not a valid certificate.
    pub fn read(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
        let unreadable = |error: &dyn std::fmt::Display| Error::Unreadable {
            what: "a certificate",
            why: error.to_string(),
        };
        let (_, parsed) = X509Certificate::from_der(der).map_err(|error| unreadable(&error))?;
        let purposes = parsed.extended_key_usage().map_err(|error| unreadable(&error))?;
        let names = parsed.subject_alternative_name().map_err(|error| unreadable(&error))?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let validity = parsed.validity();
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or_default().saturating_mul(1000);
        let common = common_name(parsed.subject());
        let alternative = names.clone().find_map(other_name).filter(|_| common.is_empty());
        let spiffe_id = spiffe_id(names.clone(), alternative.as_deref());
        Ok(Certificate {
            name: alternative.unwrap_or(common),
            groups: organisations(parsed.subject())
                .chain(names.clone().filter_map(group))
                .collect(),
            spiffe_id,
            hosts: names.filter_map(host).collect(),
            issuer: common_name(parsed.issuer()),
            begins_ms: ms(validity.not_before.timestamp()),
            expires_ms: ms(validity.not_after.timestamp()),
            is_authority: parsed.is_ca(),
            is_servers: purposes.is_none_or(|purposes| purposes.value.server_auth || purposes.value.any),
            key_hash: crate::hash(parsed.public_key().raw),
            fingerprint: HEXLOWER.encode(&crate::hash(der)),
        })
    }

    /// Returns the certificate's hosts, followed by its name.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.hosts.iter().chain([&self.name])
    }

    /// Returns whether the certificate is for the given host or node name, ignoring ASCII case.
    #[must_use]
    pub fn is_for(&self, name: &str) -> bool {
        self.names().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Returns whether one of the certificate's names is `host`, or is a wildcard that matches it.
    #[must_use]
    pub fn is_for_host(&self, host: &str) -> bool {
        self.names().any(|name| matches_host(name, host))
    }

    /// Returns whether the certificate belongs to the `nodes` group, which marks it as a node certificate.
    #[must_use]
    pub fn is_in_nodes_group(&self) -> bool {
        self.groups.contains(NODES_GROUP)
    }
}

/// Returns a subject alternative name that can identify a principal, such as a service mesh URI, an email address or a
/// host.
fn other_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::URI(name) if !name.starts_with(GROUP_URI) => Some((*name).to_owned()),
        GeneralName::RFC822Name(name) => Some((*name).to_owned()),
        name => host(name),
    }
}

/// Returns the SPIFFE ID of an X.509-SVID, which must have exactly one URI. URIs of other schemes are tolerated if the ID
/// is also the certificate's `principal`, because release 0.2.0 identified such nodes by it.
fn spiffe_id<'a, 'der: 'a>(
    names: impl Iterator<Item = &'a GeneralName<'der>>,
    principal: Option<&str>,
) -> Option<String> {
    let is_spiffe = |uri: &str| uri.to_ascii_lowercase().starts_with(SPIFFE_SCHEME);
    let mut uris = names.filter_map(|name| match name {
        GeneralName::URI(uri) if is_spiffe(uri) || !principal.is_some_and(is_spiffe) => Some(*uri),
        _ => None,
    });
    let uri = uris.next().filter(|_| uris.next().is_none())?;
    let (trust_domain, path) = uri.strip_prefix(SPIFFE_SCHEME)?.split_once('/')?;
    // Dot segments and percent-encoding could make an ID match the pattern of an unrelated path.
    let is_segment = |segment: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        !matches!(segment, "" | "." | "..") && segment.bytes().all(is_allowed)
    };
    (is_segment(trust_domain) && path.split('/').all(is_segment)).then(|| uri.to_owned())
}

fn group(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::URI(uri) => uri.strip_prefix(GROUP_URI).map(str::to_owned),
        _ => None,
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
