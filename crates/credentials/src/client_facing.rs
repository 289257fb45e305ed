//! The optional second certificate of a node, which it presents on its HTTP and Kafka ports.
//!
//! Nodes and gateways connect to the HTTP port too, often under the same host name as clients, and trust only the
//! cluster's CA. The server therefore selects a certificate for each handshake.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use environment::Clock;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, ServerConfig};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::files::{self, unusable};
use crate::watched::Watched;
use crate::{Certificate, Error};

/// A server-only certificate and its key, which are reloaded when their files change.
pub(crate) struct ClientFacing(Watched<Arc<Loaded>, 2>);

struct Loaded {
    key: Arc<CertifiedKey>,
    certificate: Certificate,
}

impl ClientFacing {
    pub fn open(clock: &Arc<dyn Clock>, certificate: &Path, key: &Path) -> Result<ClientFacing, Error> {
        let paths = [certificate.to_path_buf(), key.to_path_buf()];
        let what = "the client-facing certificate";
        let watched = Watched::open(clock, what, paths.clone(), move |[certificate, key]| {
            let chain = files::chain(&paths[0], certificate)?;
            Loaded::new(&paths[0], chain, files::private_key(&paths[1], key)?).map(Arc::new)
        });
        watched.map(ClientFacing)
    }

    pub fn certificate(&self) -> Certificate {
        self.0.get().certificate.clone()
    }

    /// Returns a copy of `config` that selects between its own certificate and this one.
    pub fn added_to(&self, config: &ServerConfig) -> Arc<ServerConfig> {
        let mut config = config.clone();
        config.cert_resolver = Arc::new(Selector {
            node: config.cert_resolver.clone(),
            client_facing: self.0.get(),
        });
        Arc::new(config)
    }
}

impl Loaded {
    fn new(path: &Path, chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Result<Loaded, Error> {
        let in_file = |reason: &dyn fmt::Display| unusable(format!("{}: {reason}", path.display()));
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let key = CertifiedKey::from_der(chain, key, &provider).map_err(|error| in_file(&error))?;
        let certificate = Certificate::read(key.end_entity_cert().map_err(unusable)?)?;
        if !certificate.is_servers {
            return Err(in_file(&"the certificate does not allow server authentication"));
        }
        let key = Arc::new(key);
        Ok(Loaded { key, certificate })
    }
}

struct Selector {
    node: Arc<dyn ResolvesServerCert>,
    client_facing: Arc<Loaded>,
}

impl fmt::Debug for Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Selector")
    }
}

impl ResolvesServerCert for Selector {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().map(str::to_owned);
        let trusted = hello.certificate_authorities().unwrap_or_default().to_vec();
        let node = self.node.resolve(hello)?;
        let trusts_node = is_issued_by_any(&node.cert, &trusted);
        let prefers_node = match &host {
            // A client sends no server name if it connects to an IP address.
            None => trusts_node,
            Some(host) => {
                let own = Certificate::read(node.cert.first()?).ok()?;
                own.is_for_host(host) && (trusts_node || !self.client_facing.certificate.is_for_host(host))
            }
        };
        Some(if prefers_node {
            node
        } else {
            self.client_facing.key.clone()
        })
    }
}

/// Returns whether one of `authorities` is the issuer of a certificate in `chain`.
fn is_issued_by_any(chain: &[CertificateDer<'_>], authorities: &[DistinguishedName]) -> bool {
    let mut parsed = chain.iter().filter_map(|der| X509Certificate::from_der(der).ok());
    parsed.any(|(_, one)| authorities.iter().any(|name| name.as_ref() == one.issuer().as_raw()))
}
