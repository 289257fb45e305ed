//! Verification of a node's certificate by the side that connects.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};

use crate::Error;
use crate::files::unusable;

/// The maximum total size of the CA names in a handshake. A larger trust store, such as a system bundle, is not announced.
const ANNOUNCED_BYTES_MAX: usize = 4096;

/// The standard verifier, which also announces the trusted CAs in the `certificate_authorities` extension (RFC 8446,
/// section 4.2.4). A node that has two certificates uses the announcement to select one.
#[derive(Debug)]
pub(crate) struct AnnouncingVerifier {
    inner: Arc<WebPkiServerVerifier>,
    authorities: Vec<DistinguishedName>,
}

impl AnnouncingVerifier {
    pub fn new(roots: &Arc<RootCertStore>, provider: &Arc<CryptoProvider>) -> Result<Arc<Self>, Error> {
        let builder = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        Ok(Arc::new(AnnouncingVerifier {
            inner: builder.build().map_err(unusable)?,
            authorities: roots.subjects(),
        }))
    }
}

impl ServerCertVerifier for AnnouncingVerifier {
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        let bytes: usize = self.authorities.iter().map(|name| name.as_ref().len()).sum();
        (bytes <= ANNOUNCED_BYTES_MAX).then_some(&self.authorities)
    }

    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.inner
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
