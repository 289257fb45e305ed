//! Applies the settings for the client-facing certificate, the identity provider and the trace collector.

use std::sync::Arc;

use credentials::{Error, JwtOptions, Jwts, TlsReloader, external_network};
use environment::{Environment, Network};

use super::config::{Config, Identity};

/// Adds the client-facing certificate, if one is configured, to the node's TLS configuration.
pub fn add_client_facing(identity: &Identity, tls: Option<&TlsReloader>) -> Result<(), Error> {
    let requires = |what: &str| Err(Error::Unusable(what.to_owned()));
    match (&identity.client_facing_certificate, &identity.client_facing_key, tls) {
        (None, None, _) => Ok(()),
        (None, Some(_), _) => requires("--client-facing-certificate-key requires --client-facing-certificate"),
        (Some(certificate), key, Some(tls)) if tls.own().is_some() => {
            let key = key.clone().unwrap_or_else(|| certificate.with_extension("key"));
            tls.add_client_facing(certificate, &key)
        }
        (Some(_), _, _) => requires("--client-facing-certificate requires a node certificate (--ca and --certificate)"),
    }
}

/// Returns the JWT verifier, if one is configured. `environment` must not present the node's certificate.
pub fn jwts(config: &Config, identity: &Identity, environment: &Environment) -> Result<Option<Arc<Jwts>>, Error> {
    let options = JwtOptions {
        client_ids: identity.jwt_client_ids.clone(),
        keys_authorities: identity.jwt_keys_ca.clone(),
    };
    let open = |rules| Jwts::open_with(environment, rules, options);
    config.jwt.clone().map(open).transpose()
}

/// Returns the network for trace export, if a collector is configured. `environment` must not present the node's
/// certificate.
pub fn collector_network(
    config: &Config,
    identity: &Identity,
    environment: &Environment,
) -> Result<Option<Arc<dyn Network>>, Error> {
    let url = config.observe.otlp_endpoint.as_ref().map(edge::Endpoint::url);
    url.map(|url| external_network(environment, url, identity.otlp_ca.as_deref(), "--otlp-ca"))
        .transpose()
}
