//! Authentication and authorization of client connections and requests.
//!
//! A client whose credentials are rejected receives only a generic error. The cause is recorded in the node's log and
//! in the list of rejected clients.

mod catch_up;
mod forwarded;
mod refused;
mod sasl;
mod shares;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::wire::Code;
use credentials::{Certificate, Jwts, Keeper, Proof, TokenText};
use environment::measure::Rarely;
use environment::{Environment, HostLimit, HostPermit};
use machine::codec::Codec;
use machine::{
    ANONYMOUS, Asker, Caller, Catalog, Cluster, Digest, Feature, OWNER, Right, TimeMs, Token, TokenId, Verdict, Wish,
};
use parking_lot::Mutex;

use crate::codes::Refusal;
use crate::limits::UNSIGNED_SHARE;
pub(crate) use refused::Refused;
pub(crate) use sasl::{MECHANISMS, Sasl, SaslStep};
pub(crate) use shares::{Held, Shares};

/// The `Authorization` scheme for tokens.
const BEARER: &str = "bearer";
/// The `Authorization` scheme for the owner secret in a member's data directory.
const OWNERS: &str = "seachange-owner";
/// The prefix of an encoded principal that a relay sends in place of a token when it forwards a connection.
const FOR: &str = "for:";
/// The minimum interval between log messages about rejected credentials.
const TOLD_EVERY: Duration = Duration::from_secs(1);

/// A node's TLS and authentication options.
#[derive(Debug, Clone, Default)]
pub struct Entrance {
    /// The TLS configuration, or `None` if this port does not support TLS.
    pub keeper: Option<Arc<Keeper>>,
    /// Whether TLS and credentials are always required, regardless of the cluster's settings.
    pub is_closed: bool,
    /// The SHA-256 hash of the owner secret in the node's data directory.
    pub owner: Option<[u8; 32]>,
    /// The validator for an identity provider's JWTs, or `None` if JWTs are not accepted.
    pub jwts: Option<Arc<Jwts>>,
}

/// Transport-level information about a connection's peer.
#[derive(Debug, Clone)]
pub(crate) struct Shown {
    pub peer: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The client certificate, if the peer presented one.
    pub certificate: Option<Arc<Certificate>>,
    /// The data needed to check later that the certificate is still trusted.
    pub proof: Option<Arc<Proof>>,
    /// The connection's permit in its principal's connection quota. It is set once the principal is known.
    pub held: Arc<OnceLock<Option<Held>>>,
    /// The connection's permit in its host's limit of unauthenticated connections.
    unsigned: Arc<Mutex<Option<HostPermit>>>,
}

impl Shown {
    /// Returns the information for a plaintext connection from `peer`.
    fn of(peer: SocketAddr) -> Shown {
        Shown {
            peer,
            is_secure: false,
            certificate: None,
            proof: None,
            held: Arc::default(),
            unsigned: Arc::default(),
        }
    }

    /// Releases the connection's permit in the limit of unauthenticated connections.
    pub fn has_signed_in(&self) {
        self.unsigned.lock().take();
    }

    /// Returns a client on this connection whose identity does not depend on the connection's certificate.
    fn guest(&self, caller: Option<Caller>, expires: Option<TimeMs>) -> Guest {
        let from = self.peer.to_string();
        Guest {
            host: self.peer.ip().to_canonical(),
            is_secure: self.is_secure,
            asker: Asker { caller, from },
            expires,
            proof: None,
        }
    }
}

/// A client whose identity has been established. The identity may be anonymous.
#[derive(Debug, Clone)]
pub(crate) struct Guest {
    pub host: IpAddr,
    pub is_secure: bool,
    pub asker: Asker,
    /// The expiry time of the client's credentials, which is compared with this node's clock.
    pub expires: Option<TimeMs>,
    /// The certificate that authenticated the client, if it did not use a token.
    pub proof: Option<Arc<Proof>>,
}

/// Authenticates and authorizes each connection and request.
pub(crate) struct Doorkeeper {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    entrance: Entrance,
    /// The node's listening address.
    address: SocketAddr,
    told: Rarely,
    unsigned: HostLimit,
    pub refused: Refused,
    pub shares: Arc<Shares>,
}

/// The reason that credentials were rejected. It is logged, but never sent to the client.
type Cause = String;

impl Doorkeeper {
    pub fn new(
        environment: Environment,
        cluster: Arc<dyn Cluster>,
        entrance: Entrance,
        address: SocketAddr,
        connections_max: u32,
    ) -> Doorkeeper {
        Doorkeeper {
            shares: Shares::new(environment.clone()),
            environment,
            cluster,
            entrance,
            address,
            told: Rarely::every(TOLD_EVERY),
            unsigned: HostLimit::new(connections_max.div_ceil(UNSIGNED_SHARE) as usize),
            refused: Refused::default(),
        }
    }

    /// Registers a new connection. Returns `None` if its host has too many unauthenticated connections, in which case
    /// the caller must close it.
    pub fn arrive(&self, peer: SocketAddr) -> Option<Shown> {
        let shown = Shown::of(peer);
        if self.requires() {
            let Some(permit) = self.unsigned.take(peer.ip()) else {
                self.refused_connection(peer, "its host has too many unauthenticated connections");
                return None;
            };
            *shown.unsigned.lock() = Some(permit);
        }
        Some(shown)
    }

    pub fn keeper(&self) -> Option<&Arc<Keeper>> {
        self.entrance.keeper.as_ref()
    }

    /// Returns whether this node requires TLS.
    pub fn takes_tls_only(&self) -> bool {
        self.entrance.is_closed || self.keeper().is_some_and(|keeper| keeper.takes_tls_only())
    }

    /// Rejects a plaintext client if TLS is required. Otherwise records it as a recent plaintext client.
    pub fn require_secured(&self, is_secure: bool, from: IpAddr) -> Result<(), Refusal> {
        if is_secure {
            return Ok(());
        }
        if self.takes_tls_only() {
            let why = "this node now requires TLS, so the request had no effect: reconnect with TLS (--ca, or an https \
                 address)";
            return Err(Refusal::new(Code::Unauthenticated, why));
        }
        if let Some(keeper) = self.keeper() {
            keeper.saw_plaintext(from);
        }
        Ok(())
    }

    /// Authenticates a client from its `Authorization` header or certificate. Invalid credentials are rejected instead
    /// of being treated as anonymous, unless authentication is optional and they are not a cluster token or owner
    /// secret.
    pub fn know(&self, shown: &Shown, authorization: Option<&str>) -> Result<Guest, Refusal> {
        self.require_secured(shown.is_secure, shown.peer.ip())?;
        let now = TimeMs(self.environment.clock.wall_ms());
        let authorization = authorization.map(str::trim).filter(|text| !text.is_empty());
        let known = match authorization {
            Some(text) => self.by_authorization(shown, text, now),
            None => Ok(by_certificate(shown)),
        };
        let known = known.and_then(|(caller, expires)| match caller.as_ref().and_then(Caller::trouble) {
            Some(trouble) if !is_owner(caller.as_ref()) => Err(trouble),
            _ => Ok((caller, expires)),
        });
        match known {
            Ok((caller, expires)) => Ok(Guest {
                proof: shown.proof.clone().filter(|_| authorization.is_none()),
                ..shown.guest(caller, expires)
            }),
            // Authentication is optional, and a proxy may have forwarded credentials that were meant for the proxy.
            // Ignore them.
            Err(cause) if !self.requires() && !authorization.is_some_and(is_for_clusters) => {
                self.refused.credentials(shown.peer, &cause, false, now);
                match authorization {
                    Some(_) => self.know(shown, None),
                    None => self.know(&bare(shown), None),
                }
            }
            Err(cause) => Err(self.turn_away(shown, &cause)),
        }
    }

    /// Records why credentials were rejected, and returns an error that does not reveal the cause.
    fn turn_away(&self, shown: &Shown, cause: &str) -> Refusal {
        let peer = shown.peer;
        self.refused
            .credentials(peer, cause, true, TimeMs(self.environment.clock.wall_ms()));
        if let Some(also) = self.told.happened(self.environment.clock.now()) {
            tracing::warn!(%peer, cause, also_since_the_last_line = also, "credentials were rejected");
        }
        not_taken()
    }

    fn by_authorization(
        &self,
        shown: &Shown,
        text: &str,
        now: TimeMs,
    ) -> Result<(Option<Caller>, Option<TimeMs>), Cause> {
        let (scheme, secret) = text.split_once(' ').unwrap_or((text, ""));
        let secret = secret.trim();
        if scheme.eq_ignore_ascii_case(BEARER) {
            let catalog = self.cluster.catalog();
            let known = match (TokenText::read(secret), &self.entrance.jwts) {
                (Some(token), _) => by_token(&catalog, &token, now),
                (None, Some(jwts)) => by_jwt(jwts, secret),
                (None, None) => Err("the bearer token is not a cluster token".to_owned()),
            };
            return known.map(|(caller, expires)| (Some(caller), expires));
        }
        if scheme.eq_ignore_ascii_case(OWNERS) {
            return self.by_ownership(shown, secret).map(|caller| (Some(caller), None));
        }
        // Do not log the header's value: it may be a token without a scheme.
        Err("the Authorization header is not of the form `Bearer TOKEN`".to_owned())
    }

    /// Authenticates an owner: a local user who can read the member's data directory.
    fn by_ownership(&self, shown: &Shown, secret: &str) -> Result<Caller, Cause> {
        let from = shown.peer.ip().to_canonical();
        if !from.is_loopback() && from != self.address.ip().to_canonical() {
            return Err("the owner secret of a data directory was presented from another machine".to_owned());
        }
        // The comparison need not be constant-time, because comparing hashes reveals nothing about the secret.
        match self.entrance.owner == Some(credentials::hash(secret.as_bytes())) {
            true => Ok(Caller {
                owner: Some(self.cluster.status().node),
                ..Caller::named(OWNER)
            }),
            false => Err("the presented secret is not the owner secret of this node's data directory".to_owned()),
        }
    }

    /// Checks that a client has a permission.
    ///
    /// # Errors
    /// Returns an error, and records the denial, if the credentials are no longer valid or the permission is missing
    /// while authentication is required.
    pub fn require(&self, guest: &Guest, wish: &Wish<'_>) -> Result<(), Refusal> {
        let caller = guest.asker.caller.as_ref();
        self.require_fresh(guest)?;
        if caller.is_none() && self.entrance.is_closed {
            return Err(self.refuse(guest, wish, true));
        }
        let catalog = self.cluster.catalog();
        if !catalog.has(Feature::Access) {
            return Ok(());
        }
        let access = &catalog.cluster.access;
        match access.judge(caller, wish) {
            Verdict::Granted { .. } | Verdict::Owner => Ok(()),
            Verdict::Denied | Verdict::Revoked if access.required => Err(self.refuse(guest, wish, true)),
            // Authentication is optional, so allow the request and record the would-be denial. Anonymous clients are
            // sampled to limit the overhead.
            Verdict::Denied | Verdict::Revoked => {
                if caller.is_some()
                    || self
                        .refused
                        .is_due(guest.host, wish.right, self.environment.clock.now())
                {
                    self.refuse(guest, wish, false);
                }
                Ok(())
            }
        }
    }

    /// Records a denial that apply will make, or would make if credentials were required. A route's own check cannot do
    /// this, because the permission depends on the request body. Returns whether apply will deny the request.
    pub fn note_lack(&self, asker: &Asker, wish: &Wish<'_>) -> bool {
        let (catalog, caller) = (self.cluster.catalog(), asker.caller.as_ref());
        let access = &catalog.cluster.access;
        // A client without any right was already recorded by the route's check.
        let lacks = access.judge(caller, &Wish::to(Right::See)).is_yes() && !access.judge(caller, wish).is_yes();
        if lacks {
            let now = TimeMs(self.environment.clock.wall_ms());
            self.refused.right(asker, wish, access.required, now);
        }
        lacks && access.required
    }

    /// Records a denial like `note_lack`, for a request that becomes its own log entry.
    ///
    /// # Errors
    /// Returns an error if apply will deny the request and the principal has used up its quota of logged denials. The
    /// quota keeps denied requests from filling the disk.
    pub fn foresee(&self, asker: &Asker, wish: &Wish<'_>) -> Result<(), Refusal> {
        match self.note_lack(asker, wish) && !self.refused.may_be_logged(asker.name(), self.environment.clock.now()) {
            true => Err(no_right(asker, wish)),
            false => Ok(()),
        }
    }

    /// Counts the connection against its principal's connection quota.
    ///
    /// # Errors
    /// Returns an error if the principal has reached its connection limit.
    pub fn seat(&self, shown: &Shown, guest: &Guest) -> Result<(), Refusal> {
        if shown.held.get().is_none() {
            let held = self.shares.connect(guest, &self.cluster.catalog())?;
            // The cell is still empty, because a connection's requests are processed one at a time.
            let _ = shown.held.set(held);
            shown.has_signed_in();
        }
        Ok(())
    }

    /// Checks that the client authenticated with the owner secret of this node's data directory.
    ///
    /// # Errors
    /// Returns `permission_denied` otherwise.
    pub fn require_owner(&self, guest: &Guest) -> Result<(), Refusal> {
        match is_owner(guest.asker.caller.as_ref()) {
            true => Ok(()),
            false => Err(Refusal::new(
                Code::PermissionDenied,
                "only a local user who can read a member's data directory may do this, so the request had no \
                     effect: on that member's machine, run seachange access recover --data DIRECTORY",
            )),
        }
    }

    /// Records a denied permission and returns the error. `counts` is whether the denial is enforced.
    fn refuse(&self, guest: &Guest, wish: &Wish<'_>, counts: bool) -> Refusal {
        let now = TimeMs(self.environment.clock.wall_ms());
        self.refused.right(&guest.asker, wish, counts, now);
        match self
            .cluster
            .catalog()
            .cluster
            .access
            .judge(guest.asker.caller.as_ref(), wish)
        {
            Verdict::Revoked => not_taken(),
            Verdict::Denied | Verdict::Granted { .. } | Verdict::Owner => no_right(&guest.asker, wish),
        }
    }

    /// Records a connection that was rejected before its first request.
    pub fn refused_connection(&self, peer: SocketAddr, reason: &str) {
        self.refused
            .credentials(peer, reason, true, TimeMs(self.environment.clock.wall_ms()));
        if let Some(also) = self.told.happened(self.environment.clock.now()) {
            tracing::warn!(%peer, reason, also_since_the_last_line = also, "a connection was rejected");
        }
    }

    /// Checks that the client's credentials are still valid.
    ///
    /// # Errors
    /// Returns an error if they have expired, the certificate is no longer trusted, or the connection lacks TLS that is
    /// now required.
    pub fn require_fresh(&self, guest: &Guest) -> Result<(), Refusal> {
        self.require_secured(guest.is_secure, guest.host)?;
        let has_expired = guest
            .expires
            .is_some_and(|expires| expires.0 <= self.environment.clock.wall_ms());
        let is_taken = match (&guest.proof, self.keeper()) {
            (Some(proof), Some(keeper)) => keeper.still_takes(proof),
            (None, _) | (_, None) => true,
        };
        match has_expired || !is_taken {
            true => Err(not_taken()),
            false => Ok(()),
        }
    }

    /// Returns whether the client's credentials are still valid and still grant the permission.
    pub fn may_still(&self, guest: &Guest, wish: &Wish<'_>) -> bool {
        let access = &self.cluster.catalog().cluster.access;
        self.require_fresh(guest).is_ok() && access.allows(guest.asker.caller.as_ref(), wish)
    }

    /// Rechecks a permission before the result of a read is sent. The node may have caught up for the read, and applied
    /// an entry that revokes the permission.
    ///
    /// # Errors
    /// Returns an error if the permission was revoked.
    pub fn require_still(&self, guest: &Guest, wish: &Wish<'_>) -> Result<(), Refusal> {
        match self.cluster.catalog().allows(guest.asker.caller.as_ref(), wish) {
            true => Ok(()),
            false => Err(self.refuse(guest, wish, true)),
        }
    }

    /// Returns whether the client has authenticated, or can proceed anonymously.
    pub fn lets_in(&self, guest: &Guest) -> bool {
        guest.asker.caller.is_some()
            || (!self.entrance.is_closed && self.cluster.catalog().allows(None, &Wish::to(Right::See)))
    }

    /// Returns whether every request requires credentials.
    fn requires(&self) -> bool {
        self.entrance.is_closed || self.cluster.catalog().cluster.access.required
    }

    /// Authenticates the handshake of a binary protocol connection.
    pub fn greeted(&self, shown: &Shown, token: Option<&str>) -> Result<Guest, Refusal> {
        match token {
            Some(token) => match relayed_caller(token) {
                Some(said) => self.know_relayed(shown, said, None),
                None => self.know(shown, Some(&format!("Bearer {token}"))),
            },
            None => self.know(shown, None),
        }
    }
}

/// Returns a copy of `shown` without the client certificate, which may belong to a proxy or relay.
fn bare(shown: &Shown) -> Shown {
    Shown {
        certificate: None,
        proof: None,
        ..shown.clone()
    }
}

/// Returns the identity in the client certificate, if any, and its expiry time.
fn by_certificate(shown: &Shown) -> (Option<Caller>, Option<TimeMs>) {
    let Some(certificate) = &shown.certificate else {
        return (None, None);
    };
    let caller = Caller {
        groups: certificate.groups.clone(),
        ..Caller::named(certificate.name.clone())
    };
    (Some(caller), Some(TimeMs(certificate.expires_ms)))
}

/// Returns whether the credentials are specific to Seachange: a cluster token or an owner secret.
fn is_for_clusters(authorization: &str) -> bool {
    let (scheme, secret) = authorization.trim().split_once(' ').unwrap_or_default();
    scheme.eq_ignore_ascii_case(OWNERS) || TokenText::read(secret.trim()).is_some()
}

/// Extracts the bearer token from an `Authorization` header.
pub(crate) fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case(BEARER).then_some(token)
}

/// Returns whether `token` is an encoded principal that a relay sent in place of a token.
pub(crate) fn is_passed_on(token: &str) -> bool {
    token.starts_with(FOR)
}

/// Returns the encoded caller, if a relay has sent one in place of a token.
pub(crate) fn relayed_caller(token: &str) -> Option<&str> {
    token.strip_prefix(FOR)
}

fn is_owner(caller: Option<&Caller>) -> bool {
    caller.is_some_and(|caller| caller.owner.is_some())
}

fn by_jwt(jwts: &Jwts, text: &str) -> Result<(Caller, Option<TimeMs>), Cause> {
    let holder = jwts.read(text)?;
    let caller = Caller {
        groups: holder.groups,
        ..Caller::named(holder.name)
    };
    Ok((caller, Some(TimeMs(holder.expires_ms))))
}

fn known_token<'a>(catalog: &'a Catalog, token: &TokenText) -> Option<&'a Token> {
    let hash = Digest(token.hash());
    let known = catalog.cluster.access.tokens.get(&TokenId::of(&hash));
    known.filter(|known| known.hash == hash)
}

fn by_token(catalog: &Catalog, token: &TokenText, now: TimeMs) -> Result<(Caller, Option<TimeMs>), Cause> {
    let id = TokenId::of(&Digest(token.hash()));
    let Some(known) = known_token(catalog, token) else {
        let own = catalog.cluster.id;
        return Err(match token.cluster == own.0 {
            true => format!("token {id} was revoked or never existed"),
            false => format!(
                "token {id} belongs to cluster {:016x}, but this is cluster {}",
                token.cluster,
                own.name()
            ),
        });
    };
    holder_of(id, known, now)
}

fn holder_of(id: TokenId, known: &Token, now: TimeMs) -> Result<(Caller, Option<TimeMs>), Cause> {
    if let Some(expires) = known.expires.filter(|expires| *expires <= now) {
        return Err(format!(
            "token {id} of {} expired {} s ago, according to this node's clock",
            known.principal,
            (now.0 - expires.0) / 1000
        ));
    }
    let caller = Caller {
        token: Some(id),
        ..Caller::named(known.principal.clone())
    };
    Ok((caller, known.expires))
}

pub(crate) fn no_right(asker: &Asker, wish: &Wish<'_>) -> Refusal {
    let Some(Caller { name, .. }) = &asker.caller else {
        let why = "this request requires credentials, but none were provided, so it had no effect: send a token \
             (Authorization: Bearer TOKEN, or --token-file on the command line), or connect with a client certificate";
        return Refusal::new(Code::Unauthenticated, why);
    };
    let why = format!(
        "{name} does not have the right `{wish}`, so the request had no effect: ask a cluster administrator to \
             grant it"
    );
    Refusal::new(Code::PermissionDenied, why)
}

/// Returns the error for rejected credentials. The message is the same for every cause, so that it does not help an
/// attacker.
fn not_taken() -> Refusal {
    Refusal::new(
        Code::Unauthenticated,
        "the credentials were rejected, so the request had no effect; the node's log has the reason: create a \
             new token (seachange token create), or check that the credentials belong to this cluster and a trusted \
             CA",
    )
}

/// Encodes a principal in hexadecimal, for a header that only nodes read.
pub(crate) fn write_asker(asker: &Asker) -> String {
    let bytes = asker.to_bytes();
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Encodes a principal for a relay to send in place of a token.
pub(crate) fn in_place_of_token(asker: &Asker) -> String {
    format!("{FOR}{}", write_asker(asker))
}

pub(crate) fn read_asker(text: &str) -> Option<Asker> {
    let digits = text.as_bytes().chunks(2).map(|pair| {
        let pair = std::str::from_utf8(pair).ok()?;
        u8::from_str_radix(pair, 16).ok()
    });
    let bytes: Option<Vec<u8>> = digits.collect();
    Asker::from_bytes(&bytes?).ok()
}

/// Returns the anonymous principal.
pub(crate) fn nobody(from: String) -> Asker {
    Asker { caller: None, from }
}

/// Returns the principal's name, or `ANONYMOUS` if it has no credentials.
pub(crate) fn name_of(asker: &Asker) -> &str {
    asker.caller.as_ref().map_or(ANONYMOUS, |caller| &caller.name)
}
