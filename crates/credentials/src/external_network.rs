//! Connections to services outside the cluster, such as a trace collector or an identity provider. They never carry the
//! node's certificate or a token, and do not trust the cluster's CA unless it is configured for the service.

use std::io;
use std::path::Path;
use std::sync::Arc;

use environment::{BoxFuture, Clock, Environment, Listener, Network, Stream};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::files::{certificates, unusable};
use crate::tls_reloader::{Time, roots, server_name};
use crate::watched::Watched;
use crate::{Error, ExternalUrl};

/// Returns the network through which `url` is reached. `environment` must not have been wrapped in a
/// [`SecureNetwork`](crate::SecureNetwork).
///
/// An `https` server is verified against the CAs in the file `authorities`, or else against the system's. `flag` is the
/// setting for that file, which error messages name.
///
/// # Errors
/// Fails if the URL uses `https`, and no CA certificate can be loaded.
pub fn external_network(
    environment: &Environment,
    url: &ExternalUrl,
    authorities: Option<&Path>,
    flag: &'static str,
) -> Result<Arc<dyn Network>, Error> {
    let (inner, clock) = (environment.network.clone(), environment.clock.clone());
    if !url.is_https {
        return Ok(inner);
    }
    let trust = match authorities.map(Path::to_path_buf) {
        Some(path) => {
            let paths = [path.clone()];
            let parse = move |[bytes]: &[Vec<u8>; 1]| config(roots(&certificates(&path, bytes)?)?, &clock);
            Trust::File(Watched::open(&environment.clock, flag, paths, parse)?)
        }
        None => Trust::System(config(system_roots(flag)?, &clock)?),
    };
    Ok(Arc::new(HttpsNetwork { inner, trust, flag }))
}

enum Trust {
    File(Watched<Arc<ClientConfig>, 1>),
    System(Arc<ClientConfig>),
}

struct HttpsNetwork {
    inner: Arc<dyn Network>,
    trust: Trust,
    flag: &'static str,
}

impl HttpsNetwork {
    fn explain(&self, error: io::Error) -> io::Error {
        use CertificateError::{BadSignature, UnknownIssuer};
        let reason = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature)) => format!(
                "the server's certificate was not issued by a trusted certificate authority: pass that authority's \
                 certificate with {}",
                self.flag
            ),
            Some(_) | None => format!("the TLS handshake failed: {error}"),
        };
        io::Error::new(error.kind(), reason)
    }
}

impl Network for HttpsNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let config = match &self.trust {
                Trust::File(watched) => watched.get(),
                Trust::System(config) => config.clone(),
            };
            let (name, stream) = (server_name(address)?, self.inner.connect(address).await?);
            match TlsConnector::from(config).connect(name, stream).await {
                Ok(stream) => Ok(Box::new(stream) as Box<dyn Stream>),
                Err(error) => Err(self.explain(error)),
            }
        })
    }
}

fn system_roots(flag: &str) -> Result<Arc<RootCertStore>, Error> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let cause = found.errors.first().map_or("it is empty".into(), ToString::to_string);
        return Err(Error::Unreadable {
            what: "the system's CA store",
            why: format!("{cause}; install the package ca-certificates, or pass a CA certificate with {flag}"),
        });
    }
    Ok(Arc::new(roots))
}

fn config(roots: Arc<RootCertStore>, clock: &Arc<dyn Clock>) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_details(provider, Arc::new(Time(clock.clone())));
    let builder = builder.with_safe_default_protocol_versions().map_err(unusable)?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}
