//! Creates the certificates that a cluster needs: its own certificate authority, and the node and client certificates
//! that it issues.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};
use time::{Duration, OffsetDateTime};

use crate::certificate::{GROUP_URI, NODES_GROUP};
use crate::files::{self, Error, unusable};
use crate::tls_reloader::read_all;
use crate::{Certificate, Files};

/// The time by which certificates are backdated, to allow for machines whose clocks lag.
const BACKDATE: Duration = Duration::hours(1);

/// Returns the longest validity period of a certificate, in days.
#[must_use]
pub fn days_max() -> u32 {
    100 * 366
}

/// A certificate with its key, both in PEM.
pub struct Made {
    /// The certificate, in PEM.
    pub certificate: String,
    /// The private key, in PEM. It must be kept secret.
    pub key: String,
}

/// A certificate authority that can issue certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    now_ms: u64,
}

impl Authority {
    /// Creates a self-signed CA certificate with the given name, valid for `days` days.
    ///
    /// # Errors
    /// Fails if the name cannot be encoded in a certificate.
    pub fn make(name: &str, days: u32, now_ms: u64) -> Result<Made, Error> {
        let mut parameters = parameters(name, days, now_ms)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(unusable)?;
        let certificate = parameters.self_signed(&key).map_err(unusable)?;
        Ok(Made {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Loads a certificate authority from its certificate and key files.
    ///
    /// # Errors
    /// Fails if the files cannot be read, or if the certificate is not a CA certificate.
    pub fn open(certificate: &Path, key: &Path, now_ms: u64) -> Result<Authority, Error> {
        let found = files::certificates(certificate, &files::read(certificate)?)?;
        let about = read_all(&found)?;
        if !about.first().is_some_and(|about| about.is_authority) {
            let reason = format!(
                "{} is not a CA certificate, so it cannot issue certificates",
                certificate.display()
            );
            return Err(Error::Unusable(reason));
        }
        let key = files::private_key(key, &files::read(key)?)?;
        let key = KeyPair::try_from(&key).map_err(unusable)?;
        let issuer = Issuer::from_ca_cert_der(&found[0], key).map_err(unusable)?;
        Ok(Authority { issuer, now_ms })
    }

    /// Issues a certificate for a node that is reachable at `hosts`.
    ///
    /// # Errors
    /// Fails if a name cannot be encoded in a certificate.
    pub fn node(&self, name: &str, hosts: &[String], days: u32) -> Result<Made, Error> {
        let mut parameters = self.server(name, hosts, days)?;
        parameters.subject_alt_names.push(group(NODES_GROUP)?);
        self.issue(parameters)
    }

    /// Issues a certificate for a gateway. Clients trust it as they trust a node's, but the peer port rejects it.
    ///
    /// # Errors
    /// Fails if a name cannot be encoded in a certificate.
    pub fn gateway(&self, name: &str, hosts: &[String], days: u32) -> Result<Made, Error> {
        self.issue(self.server(name, hosts, days)?)
    }

    fn server(&self, name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, Error> {
        let names = std::iter::once(name.to_owned()).chain(hosts.iter().cloned());
        let names: Vec<String> = names.collect();
        let mut parameters = parameters(name, days, self.now_ms)?;
        parameters.subject_alt_names = CertificateParams::new(names).map_err(unusable)?.subject_alt_names;
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        Ok(parameters)
    }

    /// Issues a client certificate for the principal `name`, as a member of `groups`.
    ///
    /// # Errors
    /// Fails if a name cannot be encoded in a certificate, or if `groups` contains the group of the nodes.
    pub fn client(&self, name: &str, groups: &[String], days: u32) -> Result<Made, Error> {
        let mut parameters = parameters(name, days, self.now_ms)?;
        for name in groups {
            if name == NODES_GROUP {
                let reason = format!("the group {NODES_GROUP} is reserved for nodes, so a client cannot belong to it");
                return Err(Error::Unusable(reason));
            }
            parameters.subject_alt_names.push(group(name)?);
        }
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(parameters)
    }

    fn issue(&self, mut parameters: CertificateParams) -> Result<Made, Error> {
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(unusable)?;
        let certificate = parameters.signed_by(&key, &self.issuer).map_err(unusable)?;
        Ok(Made {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }
}

impl Certificate {
    /// Reads all certificates in a file.
    ///
    /// # Errors
    /// Fails if the file has no certificate, or if one of them cannot be parsed.
    pub fn all_in(path: &Path) -> Result<Vec<Certificate>, Error> {
        read_all(&files::certificates(path, &files::read(path)?)?)
    }
}

impl Files {
    /// Returns the conventional paths for a node or client in a directory: `ca.crt`, `NAME.crt` and `NAME.key`.
    #[must_use]
    pub fn in_directory(directory: &Path, name: &str) -> Files {
        Files {
            authorities: Some(directory.join("ca.crt")),
            certificate: Some(directory.join(format!("{name}.crt"))),
            key: Some(directory.join(format!("{name}.key"))),
        }
    }
}

fn parameters(name: &str, days: u32, now_ms: u64) -> Result<CertificateParams, Error> {
    let seconds = i64::try_from(now_ms / 1000).unwrap_or(i64::MAX);
    let now = OffsetDateTime::from_unix_timestamp(seconds).map_err(unusable)?;
    let mut parameters = CertificateParams::default();
    parameters.not_before = now - BACKDATE;
    parameters.not_after = now + Duration::days(i64::from(days.min(days_max())));
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    Ok(parameters)
}

fn group(name: &str) -> Result<SanType, Error> {
    let uri = format!("{GROUP_URI}{name}").try_into();
    let uri = uri.map_err(|_| Error::Unusable(format!("{name:?} is not a valid group name: use ASCII characters")))?;
    Ok(SanType::URI(uri))
}
