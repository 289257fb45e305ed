//! Authentication and authorization of client connections and requests.
//!
//! A client whose credentials are rejected receives only a generic error. The cause is recorded in the node's log and
//! in the list of rejected clients.

mod catch_up;
mod forwarded;
mod jwks;
mod quotas;
mod rejections;
mod sasl;
mod transport;

use std::sync::Arc;

use client::wire::Code;
use credentials::{Jwts, TlsReloader, TokenText};
use environment::Environment;
use machine::{Action, Caller, Catalog, Cluster, Digest, Feature, OWNER, Requester, TimeMs, Token, TokenId, Verdict};

use crate::codes::ApiError;
use crate::principal::encode_principal;
use crate::telemetry::SignInFailure;
use jwks::KeyFetcher;
pub(crate) use quotas::{QuotaPermit, Quotas};
pub(crate) use sasl::{MECHANISMS, Sasl, SaslStep};
use transport::invalid_credentials;
pub(crate) use transport::{AuthenticatedClient, TransportInfo, TransportSecurity};

/// The `Authorization` scheme for tokens.
const BEARER: &str = "bearer";
/// The `Authorization` scheme for the owner secret in a member's data directory.
const OWNER_SCHEME: &str = "seachange-owner";
/// The prefix of an encoded principal that a relay sends in place of a token when it forwards a connection.
const RELAYED_PREFIX: &str = "for:";

/// A node's TLS and authentication options.
#[derive(Debug, Clone, Default)]
pub struct AuthOptions {
    /// The TLS configuration, or `None` if this port does not support TLS.
    pub tls: Option<Arc<TlsReloader>>,
    /// Whether TLS and credentials are always required, regardless of the cluster's settings.
    pub is_strict: bool,
    /// The SHA-256 hash of the owner secret in the node's data directory.
    pub owner: Option<[u8; 32]>,
    /// The validator for an identity provider's JWTs, or `None` if JWTs are not accepted.
    pub jwts: Option<Arc<Jwts>>,
}

/// Authenticates and authorizes each connection and request.
pub(crate) struct Authenticator {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    options: AuthOptions,
    /// Present if the identity provider's keys are configured as a URL.
    key_fetcher: Option<KeyFetcher>,
    pub transport: Arc<TransportSecurity>,
    pub quotas: Arc<Quotas>,
}

/// The reason that credentials were rejected. It is logged, but never sent to the client.
pub(crate) struct Cause {
    reason: SignInFailure,
    detail: String,
}

impl Cause {
    fn new(reason: SignInFailure, detail: impl Into<String>) -> Cause {
        Cause {
            reason,
            detail: detail.into(),
        }
    }

    fn invalid_principal(detail: String) -> Cause {
        Cause::new(SignInFailure::InvalidPrincipal, detail)
    }
}

impl Authenticator {
    pub fn new(
        environment: Environment,
        cluster: Arc<dyn Cluster>,
        options: AuthOptions,
        transport: Arc<TransportSecurity>,
    ) -> Authenticator {
        let remote_keys = options.jwts.as_ref().and_then(|jwts| jwts.remote_keys());
        Authenticator {
            key_fetcher: remote_keys.map(KeyFetcher::start),
            quotas: Quotas::new(environment.clone()),
            environment,
            cluster,
            options,
            transport,
        }
    }

    pub fn tls(&self) -> Option<&Arc<TlsReloader>> {
        self.options.tls.as_ref()
    }

    /// Authenticates a client from its `Authorization` header or certificate. Invalid credentials are rejected instead
    /// of being treated as anonymous, unless authentication is optional and they are not a cluster token or owner
    /// secret.
    pub fn authenticate(
        &self,
        transport: &TransportInfo,
        authorization: Option<&str>,
    ) -> Result<AuthenticatedClient, ApiError> {
        let Some(text) = authorization.map(str::trim).filter(|text| !text.is_empty()) else {
            return self.transport.authenticate(transport, || self.requires_credentials());
        };
        self.transport
            .require_secured(transport.is_secure, transport.peer.ip())?;
        let now = TimeMs(self.environment.clock.wall_ms());
        let known = self.by_authorization(transport, text, now);
        let known = known.and_then(
            |(caller, expires)| match caller.as_ref().and_then(Caller::validation_error) {
                Some(problem) if !is_owner(caller.as_ref()) => Err(Cause::invalid_principal(problem)),
                _ => Ok((caller, expires)),
            },
        );
        match known {
            Ok((caller, expires)) => Ok(transport.client(caller, expires)),
            // Authentication is optional, and a proxy may have forwarded credentials that were meant for the proxy.
            // Ignore them.
            Err(cause) if !self.requires_credentials() && !is_seachange_credential(text) => {
                self.transport.record_ignored_credentials(transport.peer, &cause.detail);
                self.authenticate(transport, None)
            }
            Err(cause) => Err(self.transport.reject_credentials(transport, &cause)),
        }
    }

    fn by_authorization(
        &self,
        transport: &TransportInfo,
        text: &str,
        now: TimeMs,
    ) -> Result<(Option<Caller>, Option<TimeMs>), Cause> {
        let (scheme, secret) = text.split_once(' ').unwrap_or((text, ""));
        let secret = secret.trim();
        if scheme.eq_ignore_ascii_case(BEARER) {
            let catalog = self.cluster.catalog();
            let known = match (TokenText::read(secret), &self.options.jwts) {
                (Some(token), _) => by_token(&catalog, &token, now),
                (None, Some(jwts)) => by_jwt(jwts, secret),
                (None, None) => Err(Cause::new(
                    SignInFailure::Malformed,
                    "the bearer token is not a cluster token",
                )),
            };
            return known.map(|(caller, expires)| (Some(caller), expires));
        }
        if scheme.eq_ignore_ascii_case(OWNER_SCHEME) {
            return self.by_ownership(transport, secret).map(|caller| (Some(caller), None));
        }
        // Do not log the header's value: it may be a token without a scheme.
        let detail = "the Authorization header is not of the form `Bearer TOKEN`";
        Err(Cause::new(SignInFailure::Malformed, detail))
    }

    /// Authenticates an owner: a local user who can read the member's data directory.
    fn by_ownership(&self, transport: &TransportInfo, secret: &str) -> Result<Caller, Cause> {
        if !transport.is_from_this_machine() {
            let detail = "the owner secret of a data directory was presented from another machine";
            return Err(Cause::new(SignInFailure::InvalidOwnerSecret, detail));
        }
        // The comparison need not be constant-time, because comparing hashes reveals nothing about the secret.
        if self.options.owner == Some(credentials::hash(secret.as_bytes())) {
            Ok(Caller {
                owner: Some(self.cluster.status().node),
                ..Caller::named(OWNER)
            })
        } else {
            let detail = "the presented secret is not the owner secret of this node's data directory";
            Err(Cause::new(SignInFailure::InvalidOwnerSecret, detail))
        }
    }

    /// Checks that a client has a permission.
    ///
    /// # Errors
    /// Returns an error, and records the denial, if the credentials are no longer valid or the permission is missing
    /// while authentication is required.
    pub fn require(&self, client: &AuthenticatedClient, permission: &Action<'_>) -> Result<(), ApiError> {
        let caller = client.principal.caller.as_ref();
        self.transport.require_valid_credentials(client)?;
        if caller.is_none() && self.options.is_strict {
            return Err(self.deny(client, permission, true));
        }
        let catalog = self.cluster.catalog();
        if !catalog.has(Feature::Access) {
            return Ok(());
        }
        let access = &catalog.cluster.access;
        match access.evaluate(caller, permission) {
            Verdict::Granted { .. } | Verdict::Acl { .. } | Verdict::Owner => Ok(()),
            Verdict::Denied | Verdict::Revoked if access.required => Err(self.deny(client, permission, true)),
            // Authentication is optional, so allow the request and record the would-be denial. Anonymous clients are
            // sampled to limit the overhead.
            Verdict::Denied | Verdict::Revoked => {
                let (rejections, clock) = (&self.transport.rejections, &self.environment.clock);
                if caller.is_some() || rejections.is_due(client.host, permission.right, clock.now()) {
                    self.deny(client, permission, false);
                }
                Ok(())
            }
        }
    }

    /// Records that apply will deny the request, or would deny it if credentials were required. The route's permission
    /// check cannot record this, because the permission depends on the request body. Returns whether apply will deny
    /// the request.
    pub fn record_denial(&self, principal: &Requester, permission: &Action<'_>) -> bool {
        let (catalog, caller) = (self.cluster.catalog(), principal.caller.as_ref());
        let access = &catalog.cluster.access;
        // A client without any right was already recorded by the route's check.
        let lacks = access.evaluate(caller, &Action::to_connect()).is_allowed()
            && !access.evaluate(caller, permission).is_allowed();
        if lacks {
            let now = TimeMs(self.environment.clock.wall_ms());
            self.transport
                .rejections
                .record_missing_permission(principal, permission, access.required, now);
        }
        lacks && access.required
    }

    /// Records a denial like `record_denial`, for a request that becomes its own log entry.
    ///
    /// # Errors
    /// Returns an error if apply will deny the request and the principal has used up its quota of logged denials. The
    /// quota keeps denied requests from filling the disk.
    pub fn precheck_entry(&self, principal: &Requester, permission: &Action<'_>) -> Result<(), ApiError> {
        let rejections = &self.transport.rejections;
        if self.record_denial(principal, permission)
            && !rejections.may_be_logged(principal.name(), self.environment.clock.now())
        {
            return Err(permission_error(principal, permission));
        }
        Ok(())
    }

    /// Counts the connection against its principal's connection quota.
    ///
    /// # Errors
    /// Returns an error if the principal has reached its connection limit.
    pub fn count_connection(&self, transport: &TransportInfo, client: &AuthenticatedClient) -> Result<(), ApiError> {
        if transport.quota_permit.get().is_none() {
            let permit = self.quotas.connect(client, &self.cluster.catalog())?;
            // The cell is still empty, because a connection's requests are processed one at a time.
            let _ = transport.quota_permit.set(permit);
            transport.mark_authenticated();
        }
        Ok(())
    }

    /// Checks that the client authenticated with the owner secret of this node's data directory.
    ///
    /// # Errors
    /// Returns `permission_denied` otherwise.
    pub fn require_owner(&self, client: &AuthenticatedClient) -> Result<(), ApiError> {
        if is_owner(client.principal.caller.as_ref()) {
            return Ok(());
        }
        let detail = "only a local user who can read a member's data directory may do this, so the request had no \
             effect: on that member's machine, run seachange access recover --data DIRECTORY";
        Err(ApiError::new(Code::PermissionDenied, detail))
    }

    /// Records a denied permission and returns the error. `is_enforced` is whether the denial is enforced.
    fn deny(&self, client: &AuthenticatedClient, permission: &Action<'_>, is_enforced: bool) -> ApiError {
        let now = TimeMs(self.environment.clock.wall_ms());
        self.transport
            .rejections
            .record_missing_permission(&client.principal, permission, is_enforced, now);
        let access = &self.cluster.catalog().cluster.access;
        match access.evaluate(client.principal.caller.as_ref(), permission) {
            Verdict::Revoked => invalid_credentials(),
            Verdict::Denied | Verdict::Granted { .. } | Verdict::Acl { .. } | Verdict::Owner => {
                permission_error(&client.principal, permission)
            }
        }
    }

    /// Returns whether the client's credentials are still valid and still grant the permission.
    pub fn is_still_allowed(&self, client: &AuthenticatedClient, permission: &Action<'_>) -> bool {
        let access = &self.cluster.catalog().cluster.access;
        self.transport.require_valid_credentials(client).is_ok()
            && access.allows(client.principal.caller.as_ref(), permission)
    }

    /// Rechecks a permission before the result of a read is sent. The node may have caught up for the read, and applied
    /// an entry that revokes the permission.
    ///
    /// # Errors
    /// Returns an error if the permission was revoked.
    pub fn recheck(&self, client: &AuthenticatedClient, permission: &Action<'_>) -> Result<(), ApiError> {
        let caller = client.principal.caller.as_ref();
        if self.cluster.catalog().allows(caller, permission) {
            return Ok(());
        }
        Err(self.deny(client, permission, true))
    }

    /// Returns whether the client has authenticated, or can proceed anonymously.
    pub fn is_admitted(&self, client: &AuthenticatedClient) -> bool {
        client.principal.caller.is_some()
            || (!self.options.is_strict && self.cluster.catalog().allows(None, &Action::to_connect()))
    }

    /// Returns whether every request requires credentials.
    pub fn requires_credentials(&self) -> bool {
        self.options.is_strict || self.cluster.catalog().cluster.access.required
    }

    /// Authenticates the handshake of a binary protocol connection.
    pub fn authenticate_hello(
        &self,
        transport: &TransportInfo,
        token: Option<&str>,
    ) -> Result<AuthenticatedClient, ApiError> {
        match token.and_then(relayed_caller) {
            Some(encoded) => self.authenticate_relayed(transport, encoded, None),
            None => self.authenticate(transport, token.map(|token| format!("Bearer {token}")).as_deref()),
        }
    }
}

/// Returns whether the credentials are specific to Seachange: a cluster token or an owner secret.
fn is_seachange_credential(authorization: &str) -> bool {
    let (scheme, secret) = authorization.trim().split_once(' ').unwrap_or_default();
    scheme.eq_ignore_ascii_case(OWNER_SCHEME) || TokenText::read(secret.trim()).is_some()
}

/// Extracts the bearer token from an `Authorization` header.
pub(crate) fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case(BEARER).then_some(token)
}

/// Returns the encoded caller, if a relay has sent one in place of a token.
pub(crate) fn relayed_caller(token: &str) -> Option<&str> {
    token.strip_prefix(RELAYED_PREFIX)
}

fn is_owner(caller: Option<&Caller>) -> bool {
    caller.is_some_and(|caller| caller.owner.is_some())
}

fn by_jwt(jwts: &Jwts, text: &str) -> Result<(Caller, Option<TimeMs>), Cause> {
    let holder = jwts
        .read(text)
        .map_err(|detail| Cause::new(SignInFailure::InvalidJwt, detail))?;
    let caller = Caller {
        groups: holder.groups,
        ..Caller::named(holder.name)
    };
    Ok((caller, Some(TimeMs(holder.expires_ms))))
}

fn known_token(catalog: &Catalog, hash: Digest) -> Option<&Token> {
    let known = catalog.cluster.access.tokens.get(&TokenId::of(&hash));
    known.filter(|known| known.hash == hash)
}

fn by_token(catalog: &Catalog, token: &TokenText, now: TimeMs) -> Result<(Caller, Option<TimeMs>), Cause> {
    let hash = Digest(token.hash());
    let id = TokenId::of(&hash);
    let Some(known) = known_token(catalog, hash) else {
        let own = catalog.cluster.id;
        let detail = if token.cluster == own.0 {
            format!("token {id} was revoked or never existed")
        } else {
            format!(
                "token {id} belongs to cluster {:016x}, but this is cluster {}",
                token.cluster,
                own.name()
            )
        };
        return Err(Cause::new(SignInFailure::UnknownToken, detail));
    };
    holder_of(id, known, now)
}

fn holder_of(id: TokenId, known: &Token, now: TimeMs) -> Result<(Caller, Option<TimeMs>), Cause> {
    if let Some(expires) = known.expires.filter(|expires| *expires <= now) {
        let detail = format!(
            "token {id} of {} expired {} s ago, according to this node's clock",
            known.principal,
            (now.0 - expires.0) / 1000
        );
        return Err(Cause::new(SignInFailure::ExpiredToken, detail));
    }
    let caller = Caller {
        token: Some(id),
        ..Caller::named(known.principal.clone())
    };
    Ok((caller, known.expires))
}

pub(crate) fn permission_error(principal: &Requester, permission: &Action<'_>) -> ApiError {
    let Some(Caller { name, .. }) = &principal.caller else {
        let detail = "this request requires credentials, but none were provided, so it had no effect: send a token \
             (Authorization: Bearer TOKEN, or --token-file on the command line), or connect with a client certificate";
        return ApiError::new(Code::Unauthenticated, detail);
    };
    let detail = format!(
        "{name} lacks the permission `{permission}`, so the request had no effect: ask a cluster administrator to \
             grant it"
    );
    ApiError::new(Code::PermissionDenied, detail)
}

/// Encodes a principal for a relay to send in place of a token.
pub(crate) fn relay_token(principal: &Requester) -> String {
    format!("{RELAYED_PREFIX}{}", encode_principal(principal))
}
