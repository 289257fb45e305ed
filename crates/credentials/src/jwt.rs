//! Verifies JSON Web Tokens (RFC 7519) from an identity provider against a file with the provider's public keys.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use environment::{Clock, Environment, Instant};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation};
use parking_lot::Mutex;
use serde_json::{Map, Value};

use crate::Error;
use crate::files::read;

/// The minimum interval between checks of the key file for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum time by which the provider's clock may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// The settings that determine which JWTs are accepted and how their claims are interpreted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// The key file: a JWK set, or public keys in PEM.
    pub keys: PathBuf,
    /// The required issuer (`iss`).
    pub issuer: String,
    /// The required audience (`aud`).
    pub audience: String,
    /// The claim that names the principal.
    pub principal: String,
    /// The claim that lists the principal's groups.
    pub groups: String,
}

/// The identity that a verified JWT establishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtHolder {
    /// The principal's name.
    pub name: String,
    /// The principal's groups.
    pub groups: BTreeSet<String>,
    /// The expiry time of the token, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
}

/// A JWT verifier. It reloads its keys when the key file changes.
pub struct Jwts {
    rules: JwtRules,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

struct State {
    last_checked: Instant,
    bytes: Vec<u8>,
    last_error: Option<Error>,
    keys: Arc<Vec<Key>>,
}

struct Key {
    id: Option<String>,
    key: DecodingKey,
}

impl std::fmt::Debug for Jwts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Jwts")
            .field("rules", &self.rules)
            .finish_non_exhaustive()
    }
}

impl Jwts {
    /// Loads the keys.
    ///
    /// # Errors
    /// Fails if the file cannot be read or contains no usable key.
    pub fn open(environment: &Environment, rules: JwtRules) -> Result<Arc<Jwts>, Error> {
        let bytes = read(&rules.keys)?;
        let clock = environment.clock.clone();
        let state = State {
            last_checked: clock.now(),
            keys: Arc::new(keys_in(&rules.keys, &bytes)?),
            bytes,
            last_error: None,
        };
        Ok(Arc::new(Jwts {
            rules,
            clock,
            state: Mutex::new(state),
        }))
    }

    /// Verifies a token at the current time, and returns its holder.
    ///
    /// # Errors
    /// Returns the reason for the rejection, which is meant for the log. It never contains the token.
    pub fn read(&self, token: &str) -> Result<JwtHolder, String> {
        let head = decode_header(token).ok_or("it is neither a cluster token nor a JWT")?;
        let mut validation = Validation::new(head.alg);
        validation.set_issuer(&[&self.rules.issuer]);
        validation.set_audience(&[&self.rules.audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        // Expiry is checked later, against the environment's clock.
        validation.validate_exp = false;
        let keys = self.keys();
        let candidates = keys.iter().filter(|key| {
            let is_named = key.id.is_none() || head.kid.is_none() || key.id == head.kid;
            is_named && key.key.family() == head.alg.family()
        });
        let mut reason = format!(
            "{} contains no key for a JWT that is signed with {:?} by key {:?}",
            self.rules.keys.display(),
            head.alg,
            head.kid.as_deref().unwrap_or_default()
        );
        for key in candidates {
            match jsonwebtoken::decode::<json::Object>(token, &key.key, &validation) {
                Ok(read) => return self.holder(&read.claims.0),
                Err(error) => reason = format!("the JWT is invalid: {error}"),
            }
        }
        Err(reason)
    }

    fn holder(&self, claims: &Map<String, Value>) -> Result<JwtHolder, String> {
        let JwtRules { principal, groups, .. } = &self.rules;
        let name = claim(claims, principal).and_then(Value::as_str).unwrap_or_default();
        if name.is_empty() {
            return Err(format!(
                "the JWT has no claim {principal:?} that names a principal (--jwt-principal)"
            ));
        }
        if is_unverified(claims, principal, name) {
            return Err(format!(
                "the identity provider has not verified the claim {principal:?} of {name:?}: verify it there, or use --jwt-principal sub"
            ));
        }
        let now = self.clock.wall_ms();
        let ms = |claim: &str| {
            let seconds = claims.get(claim).and_then(Value::as_f64);
            // The cast saturates if the value is out of range.
            seconds.map(|seconds| (seconds * 1000.0) as u64)
        };
        let expires_ms = ms("exp").unwrap_or_default();
        if expires_ms <= now {
            return Err(format!("the JWT of {name} expired at {expires_ms} ms since the epoch"));
        }
        if ms("nbf").is_some_and(|begins| begins > now + CLOCK_SKEW_MAX.as_millis() as u64) {
            return Err(format!("the JWT of {name} is not valid yet"));
        }
        let groups = match claim(claims, groups) {
            Some(Value::String(group)) => BTreeSet::from([group.clone()]),
            Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            _ => BTreeSet::new(),
        };
        Ok(JwtHolder {
            name: name.to_owned(),
            groups,
            expires_ms,
        })
    }

    /// Returns the current keys, reloading them if the file has changed. If the file is unusable, the previous keys
    /// stay in use and the error is logged once.
    fn keys(&self) -> Arc<Vec<Key>> {
        let mut state = self.state.lock();
        let now = self.clock.now();
        if now - state.last_checked < RELOAD_INTERVAL {
            return state.keys.clone();
        }
        state.last_checked = now;
        let path = &self.rules.keys;
        let read = read(path).and_then(|bytes| {
            if bytes == state.bytes {
                Ok(None)
            } else {
                keys_in(path, &bytes).map(|keys| Some((bytes, keys)))
            }
        });
        match read {
            Ok(Some((bytes, keys))) => {
                tracing::info!(keys = keys.len(), "reloaded the JWT keys");
                (state.bytes, state.keys, state.last_error) = (bytes, Arc::new(keys), None);
            }
            Ok(None) => state.last_error = None,
            Err(error) if state.last_error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot reload the JWT keys; continuing with the previous keys");
                state.last_error = Some(error);
            }
        }
        state.keys.clone()
    }
}

/// Decodes the header, which is not authenticated yet. `jsonwebtoken` parses unknown header fields into a `Value`, so
/// input that could overflow the stack is rejected first.
fn decode_header(token: &str) -> Option<Header> {
    let text = URL_SAFE_NO_PAD.decode(token.split('.').next()?).ok()?;
    if !json::is_free_of_reserved_key(&text) {
        return None;
    }
    jsonwebtoken::decode_header(token).ok()
}

/// Returns whether the provider marks `name`, the value of the claim `principal`, as unverified (OpenID Connect Core,
/// section 5.1).
///
/// A missing `…_verified` claim is accepted, because some providers never send one.
fn is_unverified(claims: &Map<String, Value>, principal: &str, name: &str) -> bool {
    // Amazon Cognito sends the flag as a string.
    let is_denied = |flag: &str| claim(claims, flag).is_some_and(|value| *value != true && *value != "true");
    // Providers copy the email address into claims such as `preferred_username`. `sub` is the only claim that the user
    // can never choose.
    let email = claim(claims, "email").and_then(Value::as_str);
    let is_email = principal != "sub" && email.is_some_and(|email| email.eq_ignore_ascii_case(name));
    // Microsoft Entra ID sends `xms_edov` instead of the standard claim.
    let is_email_denied = is_denied("email_verified") || is_denied("xms_edov");
    is_denied(&format!("{principal}_verified")) || (is_email && is_email_denied)
}

/// Returns the claim with this name. If there is no such claim, dots in the name select nested objects, as in
/// `realm_access.roles`.
fn claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    })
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
