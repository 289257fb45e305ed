//! Verifies JSON Web Tokens (RFC 7519) from an identity provider against the provider's public keys.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use environment::{Clock, Environment};
use jsonwebtoken::{Header, Validation};
use serde_json::{Map, Value};

use crate::Error;
use crate::jwt_keys::{Key, KeySource, RemoteKeys};

/// The maximum time by which the provider's clock may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// The settings that determine which JWTs are accepted and how their claims are interpreted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// The URL of a JWK set, or a file with a JWK set or with public keys in PEM.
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

/// The optional settings of a JWT verifier.
#[derive(Debug, Clone, Default)]
pub struct JwtOptions {
    /// The values of the claim `client_id` with which a JWT without an audience is accepted.
    pub client_ids: Vec<String>,
    /// The CAs that verify the URL of the keys. The default is the system's CAs.
    pub keys_authorities: Option<PathBuf>,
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
    client_ids: Vec<String>,
    source: KeySource,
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
        Jwts::open_with(environment, rules, JwtOptions::default())
    }

    /// Like [`Jwts::open`], with the optional settings. Keys at a URL are not loaded; see [`Jwts::remote_keys`].
    ///
    /// # Errors
    /// Fails if the key file is unusable, or if the URL is invalid or insecure.
    pub fn open_with(environment: &Environment, rules: JwtRules, options: JwtOptions) -> Result<Arc<Jwts>, Error> {
        Ok(Arc::new(Jwts {
            source: KeySource::open(environment, &rules.keys, options.keys_authorities.as_deref())?,
            client_ids: options.client_ids,
            clock: environment.clock.clone(),
            rules,
        }))
    }

    /// Returns the keys that the caller must download, if they are configured as a URL.
    #[must_use]
    pub fn remote_keys(&self) -> Option<Arc<RemoteKeys>> {
        match &self.source {
            KeySource::Url(remote) => Some(remote.clone()),
            KeySource::File(_) => None,
        }
    }

    /// Returns whether `token` claims to come from the configured issuer, but none of the current keys can verify it.
    #[must_use]
    pub fn lacks_key_for(&self, token: &str) -> bool {
        let keys = self.source.keys();
        // Without a key id, only the signature shows whether the provider has changed its key.
        let fits = |key: &Key, head: &Header| key.matches(head) && (head.kid.is_some() || key.signed(token, head));
        let is_unknown = |head| !keys.iter().any(|key| fits(key, &head));
        decode_header(token).is_some_and(is_unknown) && claims_issuer(token, &self.rules.issuer)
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
        // The library checks `aud` only if it has a value. `check_audience` handles the other cases.
        validation.set_required_spec_claims(&["exp", "iss"]);
        // Expiry is checked later, against the environment's clock.
        validation.validate_exp = false;
        let keys = self.source.keys();
        let mut reason = format!(
            "{} contains no key for a JWT that is signed with {:?} by key {:?}",
            self.rules.keys.display(),
            head.alg,
            head.kid.as_deref().unwrap_or_default()
        );
        for key in keys.iter().filter(|key| key.matches(&head)) {
            match jsonwebtoken::decode::<json::Object>(token, &key.key, &validation) {
                Ok(read) => return self.holder(&read.claims.0),
                Err(error) => reason = format!("the JWT is invalid: {error}"),
            }
        }
        Err(reason)
    }

    /// Accepts a JWT without an audience only if it was issued to one of the configured clients.
    fn check_audience(&self, claims: &Map<String, Value>) -> Result<(), String> {
        let client = claims.get("client_id").and_then(Value::as_str);
        match claims.get("aud") {
            Some(Value::Null) => Err("the audience (aud) of the JWT is null".to_owned()),
            Some(_) => Ok(()),
            None if self.client_ids.iter().any(|id| Some(id.as_str()) == client) => Ok(()),
            None => Err(format!(
                "the JWT has no audience (aud), and its client_id {:?} is not listed in --jwt-client-id",
                client.unwrap_or_default()
            )),
        }
    }

    fn holder(&self, claims: &Map<String, Value>) -> Result<JwtHolder, String> {
        self.check_audience(claims)?;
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
}

/// Returns whether the token's claims, which are not authenticated yet, name `issuer`.
fn claims_issuer(token: &str, issuer: &str) -> bool {
    let bytes = token
        .split('.')
        .nth(1)
        .and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims = bytes.and_then(|bytes| json::parse(bytes).ok());
    claims.is_some_and(|claims| claims["iss"] == issuer)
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

/// Returns the claim with this name. If there is no such claim, the name is a path into nested objects: a JSON Pointer
/// (RFC 6901) such as `/kubernetes.io/namespace`, or names separated by dots, such as `realm_access.roles`.
fn claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    dotted_claim(claims, name).or_else(|| {
        let pointer = name.strip_prefix('/')?;
        let (first, rest) = pointer.split_at(pointer.find('/').unwrap_or(pointer.len()));
        claims.get(&first.replace("~1", "/").replace("~0", "~"))?.pointer(rest)
    })
}

fn dotted_claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (first, rest) = name.split_once('.')?;
        dotted_claim(claims.get(first)?.as_object()?, rest)
    })
}
