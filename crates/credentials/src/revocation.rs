//! Rejects certificates whose keys the cluster has revoked.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use environment::{CertificateSummary, Security};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};

use crate::{Certificate, Error, files};

impl Certificate {
    /// Parses the first certificate in PEM text. In a chain, that is the holder's own certificate.
    ///
    /// # Errors
    /// Fails if the text has no certificate, or if the first one cannot be parsed.
    pub fn first_in_pem(pem: &str) -> Result<Certificate, Error> {
        let chain = files::certificates(Path::new("the request"), pem.as_bytes())?;
        let first = chain.first().map(Certificate::read);
        first.unwrap_or_else(|| Err(Error::Unusable("the request contains no certificate".to_owned())))
    }

    /// Returns the properties that the cluster stores about this certificate.
    #[must_use]
    pub fn summary(&self) -> CertificateSummary {
        CertificateSummary {
            name: self.name.clone(),
            fingerprint: self.fingerprint.clone(),
            key: self.key_hash,
            expires_ms: self.expires_ms,
        }
    }
}

/// Returns the first certificate of a PEM or DER file as PEM text, without any private key that the file contains.
///
/// # Errors
/// Fails if the file cannot be read, or has no certificate.
pub fn first_certificate_as_pem(path: &Path) -> Result<String, Error> {
    let chain = files::certificates(path, &files::read(path)?)?;
    let encoded = chain.first().map(|der| data_encoding::BASE64.encode(der));
    let encoded = encoded.unwrap_or_default();
    Ok(format!(
        "-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n"
    ))
}

/// Extends a verifier so that it also rejects the keys that `security` revokes.
pub(crate) fn enforce(inner: Arc<dyn ClientCertVerifier>, security: &Security) -> Arc<dyn ClientCertVerifier> {
    let revoked = security.revoked_keys.clone();
    Arc::new(RevocationVerifier { inner, revoked })
}

/// Fails if a server has presented a certificate with a revoked key.
pub(crate) fn check_server(security: &Security, chain: Option<&[CertificateDer<'_>]>) -> io::Result<()> {
    let own = chain.and_then(<[_]>::first);
    if own.is_some_and(|own| is_revoked(&security.revoked_keys, own)) {
        let reason = "the server's certificate was rejected: it has been revoked";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
    }
    Ok(())
}

/// A certificate that cannot be parsed counts as revoked, unless no key is revoked.
fn is_revoked(revoked: &BTreeSet<[u8; 32]>, der: &CertificateDer<'_>) -> bool {
    !revoked.is_empty() && !Certificate::read(der).is_ok_and(|certificate| !revoked.contains(&certificate.key_hash))
}

#[derive(Debug)]
struct RevocationVerifier {
    inner: Arc<dyn ClientCertVerifier>,
    revoked: BTreeSet<[u8; 32]>,
}

impl ClientCertVerifier for RevocationVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now)?;
        if is_revoked(&self.revoked, end_entity) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(verified)
    }

    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    #[test]
    fn revocation_covers_every_certificate_of_a_key() {
        let issue = |name: &str, key: &KeyPair| {
            let parameters = CertificateParams::new([name.to_owned()]).unwrap();
            parameters.self_signed(key).unwrap().der().clone()
        };
        let (key, other_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let revoked = issue("a", &key);
        let security = Security {
            revoked_keys: [Certificate::read(&revoked).unwrap().key_hash].into(),
            ..Security::default()
        };
        let passes = |der| check_server(&security, Some(&[der])).is_ok();
        assert!(!passes(revoked));
        assert!(!passes(issue("b", &key)));
        assert!(passes(issue("a", &other_key)));
    }
}
