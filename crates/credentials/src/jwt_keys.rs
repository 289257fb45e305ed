//! The public keys of an identity provider, from a file or from a JWKS URL.

use std::path::Path;
use std::sync::Arc;

use environment::Environment;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header};
use parking_lot::Mutex;
use serde_json::Value;

use crate::files::FILE_BYTES_MAX;
use crate::watched::Watched;
use crate::{Error, ExternalUrl, external_network};

pub(crate) struct Key {
    id: Option<String>,
    pub key: DecodingKey,
}

impl Key {
    /// Returns whether this key may have signed a token with this header.
    pub fn matches(&self, head: &Header) -> bool {
        let is_named = self.id.is_none() || head.kid.is_none() || self.id == head.kid;
        is_named && self.key.family() == head.alg.family()
    }

    /// Returns whether the signature of `token` was made with this key.
    pub fn signed(&self, token: &str, head: &Header) -> bool {
        token.rsplit_once('.').is_some_and(|(message, signature)| {
            jsonwebtoken::crypto::verify(signature, message.as_bytes(), &self.key, head.alg).unwrap_or(false)
        })
    }
}

pub(crate) enum KeySource {
    File(Watched<Arc<Vec<Key>>, 1>),
    Url(Arc<RemoteKeys>),
}

/// The keys that a provider publishes at a URL. This crate has no HTTP client, so the caller downloads them.
pub struct RemoteKeys {
    /// The location of the JWK set.
    pub url: ExternalUrl,
    /// An environment whose network reaches the URL, without any credentials.
    pub environment: Environment,
    keys: Mutex<Arc<Vec<Key>>>,
}

impl RemoteKeys {
    /// Returns whether there is no key, so that no JWT can be verified.
    pub fn is_empty(&self) -> bool {
        self.keys.lock().is_empty()
    }

    /// Replaces the keys with those in a downloaded JWK set.
    ///
    /// # Errors
    /// Fails if the document is too large or contains no usable key. The previous keys are then retained, unless the
    /// document is a JWK set, which means that the provider has withdrawn them.
    pub fn replace(&self, document: &[u8]) -> Result<(), &'static str> {
        if document.len() as u64 > FILE_BYTES_MAX {
            return Err("the response is too large for a JWK set");
        }
        let keys = jwks(&String::from_utf8_lossy(document));
        if keys.is_empty() {
            if json::parse(document).is_ok_and(|value| value["keys"].is_array()) {
                *self.keys.lock() = Arc::default();
            }
            return Err(
                "the response is not a JWK set with an RSA, P-256, P-384 or Ed25519 key: use the jwks_uri \
                        from the provider's /.well-known/openid-configuration",
            );
        }
        *self.keys.lock() = Arc::new(keys);
        Ok(())
    }
}

impl KeySource {
    /// Loads the key file at `location`. If `location` is a URL, the source has no keys until they are downloaded.
    pub fn open(environment: &Environment, location: &Path, authorities: Option<&Path>) -> Result<KeySource, Error> {
        let Some(url) = location.to_str().filter(|text| text.contains("://")) else {
            let path = location.to_path_buf();
            let paths = [path.clone()];
            let parse = move |[bytes]: &[Vec<u8>; 1]| keys_in(&path, bytes).map(Arc::new);
            return Watched::open(&environment.clock, "the JWT keys", paths, parse).map(KeySource::File);
        };
        let invalid = |why: &str| Error::Unreadable {
            what: "the URL in --jwt-keys",
            why: why.to_owned(),
        };
        let url: ExternalUrl = url.parse().map_err(invalid)?;
        if !url.is_https && !url.is_loopback() {
            return Err(invalid(
                "anyone on the network could replace keys that are fetched over http://, so use https:// unless the \
                 host is a loopback address",
            ));
        }
        let environment = Environment {
            network: external_network(environment, &url, authorities, "--jwt-keys-ca")?,
            ..environment.clone()
        };
        let keys = Mutex::default();
        Ok(KeySource::Url(Arc::new(RemoteKeys { url, environment, keys })))
    }

    pub fn keys(&self) -> Arc<Vec<Key>> {
        match self {
            KeySource::File(watched) => watched.get(),
            KeySource::Url(remote) => remote.keys.lock().clone(),
        }
    }
}

/// Parses the key file. Only public keys are accepted, because a shared secret would let any node issue tokens.
fn keys_in(path: &Path, bytes: &[u8]) -> Result<Vec<Key>, Error> {
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim();
    let keys = if text.starts_with('{') { jwks(text) } else { pem(text) };
    if !keys.is_empty() {
        return Ok(keys);
    }
    let hint = if text.contains("PRIVATE KEY") {
        "; this is a private key, which only the identity provider should have"
    } else if text.contains("BEGIN CERTIFICATE") {
        "; this is a certificate: extract its public key (openssl x509 -pubkey -noout)"
    } else {
        "; most providers publish their keys at the jwks_uri in /.well-known/openid-configuration"
    };
    Err(Error::Holds {
        path: path.to_path_buf(),
        what: "RSA, P-256, P-384 or Ed25519 public key for verifying JWTs",
        hint,
    })
}

/// Parses a JWK set or a single JWK. Keys of unsupported types are ignored.
fn jwks(text: &str) -> Vec<Key> {
    let Ok(Value::Object(mut object)) = json::parse(text) else {
        return Vec::new();
    };
    let all = match object.remove("keys") {
        Some(Value::Array(keys)) => keys,
        _ => vec![Value::Object(object)],
    };
    let all = all
        .into_iter()
        .filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
    let signing = all.filter(|key| key.common.public_key_use != Some(PublicKeyUse::Encryption));
    let read = signing.filter_map(|jwk| {
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let id = jwk.common.key_id;
        (key.family() != AlgorithmFamily::Hmac).then_some(Key { id, key })
    });
    read.collect()
}

fn pem(text: &str) -> Vec<Key> {
    let blocks = text.split_inclusive("-----END PUBLIC KEY-----");
    let keys = blocks.filter_map(|block| {
        let block = &block[block.find("-----BEGIN PUBLIC KEY-----")?..];
        let read = [
            DecodingKey::from_rsa_pem,
            DecodingKey::from_ec_pem,
            DecodingKey::from_ed_pem,
        ];
        let key = read.into_iter().find_map(|read| read(block.as_bytes()).ok())?;
        Some(Key { id: None, key })
    });
    keys.collect()
}
