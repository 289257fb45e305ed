//! Connections to services outside the cluster, such as a trace collector or an identity provider. They never carry the
//! node's certificate or a token, and do not trust the cluster's CA unless it is configured for the service.

use std::io;
use std::path::Path;
use std::sync::Arc;

use environment::{BoxFuture, Clock, Environment, Listener, Network, Stream};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::files::{certificates, chain, private_key, read, unusable};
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
        None => Trust::Fixed(config(system_roots(flag)?, &clock)?),
    };
    Ok(Arc::new(HttpsNetwork { inner, trust, flag }))
}

/// Returns a TLS network that reads its files once, and can present a client certificate, given as its chain and key.
pub(crate) fn tls_network(
    environment: &Environment,
    authorities: Option<&Path>,
    identity: Option<(&Path, &Path)>,
    flag: &'static str,
) -> Result<Arc<dyn Network>, Error> {
    let trusted = match authorities {
        Some(path) => roots(&certificates(path, &read(path)?)?)?,
        None => system_roots(flag)?,
    };
    let builder = builder(trusted, &environment.clock)?;
    let config = match identity {
        Some((certificate, key)) => builder
            .with_client_auth_cert(chain(certificate, &read(certificate)?)?, private_key(key, &read(key)?)?)
            .map_err(unusable)?,
        None => builder.with_no_client_auth(),
    };
    Ok(Arc::new(HttpsNetwork {
        inner: environment.network.clone(),
        trust: Trust::Fixed(Arc::new(config)),
        flag,
    }))
}

enum Trust {
    File(Watched<Arc<ClientConfig>, 1>),
    Fixed(Arc<ClientConfig>),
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
                Trust::Fixed(config) => config.clone(),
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
    Ok(Arc::new(builder(roots, clock)?.with_no_client_auth()))
}

fn builder(
    roots: Arc<RootCertStore>,
    clock: &Arc<dyn Clock>,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_details(provider, Arc::new(Time(clock.clone())));
    let builder = builder.with_safe_default_protocol_versions().map_err(unusable)?;
    Ok(builder.with_root_certificates(roots))
}
