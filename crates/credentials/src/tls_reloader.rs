//! Provides TLS from certificate files, and reloads them when they change, so that certificates can be replaced without
//! downtime.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use environment::{Clock, Environment, Instant, Security, Stream};
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ServerSessionMemoryCache, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::AsyncReadExt;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::client_facing::ClientFacing;
use crate::explain::{Explaining, Remote, explained};
use crate::files::{Error, unusable};
use crate::recent_clients::RecentClients;
use crate::revocation;
use crate::server_verifier::AnnouncingVerifier;
use crate::{Certificate, Files, Material, PeerNames, PrefixedStream, Proof, TLS_FIRST_BYTE};

/// The minimum interval between checks of the files for changes. The files are small, so a check is cheap.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for which a connection is drained after a failed handshake.
const LINGER_MAX: Duration = Duration::from_millis(500);
/// The maximum number of bytes that are drained after a failed handshake.
const LINGER_BYTES_MAX: u64 = 64 << 10;
/// The number of TLS sessions that are cached for resumption.
const SESSION_CACHE_SIZE: usize = 4096;
const OWN_CERTIFICATE_REJECTED: &str = "its own certificate would be rejected: it needs one that is currently valid, allows server and client \
     authentication, and was issued by a trusted certificate authority (--ca, seachange tls trust)";

/// The kind of caller that a port accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Clients, for which a certificate is optional.
    Clients,
    /// Other nodes, which must present a certificate.
    Nodes,
}

/// An accepted connection.
pub struct Accepted {
    /// The connection's data stream, decrypted if it uses TLS.
    pub stream: Box<dyn Stream>,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The remote side's certificate, if it presented one.
    pub certificate: Option<Certificate>,
    /// The data that is needed to verify the certificate again while the connection is open.
    pub proof: Option<Proof>,
}

/// The TLS configuration of a process, which reloads its files when they change. Create one per process and share it.
pub struct TlsReloader {
    files: Files,
    peer_names: PeerNames,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    only_secured: AtomicBool,
    /// Incremented whenever the files are reloaded or the cluster's security settings change.
    generation: AtomicU64,
    recent_clients: RecentClients,
    client_facing: OnceLock<ClientFacing>,
}

struct State {
    last_checked: Instant,
    bytes: [Vec<u8>; 3],
    /// The cluster-wide security settings.
    security: Security,
    /// The last reload error, which has already been logged.
    last_error: Option<Error>,
    current: Arc<TlsConfigs>,
}

/// The TLS configurations that were built from the files.
struct TlsConfigs {
    clients: Option<Arc<ServerConfig>>,
    nodes: Option<Arc<ServerConfig>>,
    outgoing: Arc<ClientConfig>,
    own: Option<Certificate>,
    authorities: Vec<Certificate>,
    intermediates: Vec<Certificate>,
}

impl fmt::Debug for TlsReloader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TlsReloader")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl TlsReloader {
    /// Loads the TLS files.
    ///
    /// # Errors
    /// Fails if the files cannot be read or used for TLS.
    pub fn open(environment: &Environment, files: Files) -> Result<Arc<TlsReloader>, Error> {
        TlsReloader::open_among(environment, files, PeerNames::default())
    }

    /// Loads the TLS files for a node. `peer_names` determines which certificates belong to its peers.
    ///
    /// # Errors
    /// Fails if the files cannot be read or used for TLS.
    pub fn open_among(
        environment: &Environment,
        files: Files,
        peer_names: PeerNames,
    ) -> Result<Arc<TlsReloader>, Error> {
        let bytes = files.bytes()?;
        let clock = environment.clock.clone();
        let security = Security::default();
        let now = TlsConfigs::of(&files.open(&bytes)?, &security, &clock)?;
        let state = State {
            last_checked: clock.now(),
            bytes,
            security,
            last_error: None,
            current: Arc::new(now),
        };
        Ok(Arc::new(TlsReloader {
            files,
            peer_names,
            clock,
            state: Mutex::new(state),
            only_secured: AtomicBool::new(false),
            generation: AtomicU64::new(0),
            recent_clients: RecentClients::default(),
            client_facing: OnceLock::new(),
        }))
    }

    /// Adds a server certificate for clients. Callers that need the node's own certificate still get that one.
    ///
    /// # Errors
    /// Fails if the files cannot be used for a server, or if such a certificate has already been added.
    pub fn add_client_facing(&self, certificate: &Path, key: &Path) -> Result<(), Error> {
        let added = self
            .client_facing
            .set(ClientFacing::open(&self.clock, certificate, key)?);
        added.map_err(|_| unusable("a client-facing certificate is already configured"))
    }

    /// Returns the client-facing certificate, if one was added.
    #[must_use]
    pub fn client_facing(&self) -> Option<Certificate> {
        self.client_facing.get().map(ClientFacing::certificate)
    }

    /// Returns the rule that identifies the certificates of nodes.
    #[must_use]
    pub fn peer_names(&self) -> &PeerNames {
        &self.peer_names
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Reloads the files if a check is due, and returns the resulting generation.
    pub(crate) fn reloaded_generation(&self) -> u64 {
        self.configs();
        self.generation()
    }

    /// Returns whether the cluster requires TLS.
    #[must_use]
    pub fn takes_tls_only(&self) -> bool {
        self.only_secured.load(Ordering::Relaxed)
    }

    /// Records a plaintext connection or request from a client.
    pub fn saw_plaintext(&self, from: IpAddr) {
        self.recent_clients
            .record_plaintext(from.to_canonical(), self.clock.now());
    }

    /// Returns the addresses that recently used plaintext, each with the time since it last did.
    #[must_use]
    pub fn without_tls(&self) -> Vec<(IpAddr, Duration)> {
        self.recent_clients.without_tls(self.clock.now())
    }

    /// Applies the cluster's security settings.
    pub fn secure(&self, security: &Security) {
        self.only_secured.store(security.only_secured, Ordering::Relaxed);
        let mut state = self.state.lock();
        if state.security == *security {
            return;
        }
        let ready = self.files.open(&state.bytes);
        match ready.and_then(|material| TlsConfigs::of(&material, security, &self.clock)) {
            Ok(ready) => {
                (state.security, state.current) = (security.clone(), Arc::new(ready));
                self.generation.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => tracing::warn!(%error, "cannot apply the cluster's TLS settings"),
        }
    }

    /// Returns the reason why the given settings would lock out this node or a recent client, or `None` if they are
    /// safe to apply.
    #[must_use]
    pub fn stands_against(&self, security: &Security) -> Option<String> {
        let now = self.clock.now();
        let own = self.own();
        let Some(own) = own.filter(|own| own.is_servers) else {
            return Some("it has no server certificate (--certificate)".to_owned());
        };
        if let Err(reason) = self.peer_names.admit(&own) {
            return Some(reason);
        }
        if own.expires_ms <= self.clock.wall_ms() {
            return Some("its certificate has expired: create a new one (seachange cert create-node)".to_owned());
        }
        if security.only_secured
            && !self.takes_tls_only()
            && let Some((client, _)) = self.without_tls().first()
        {
            return Some(format!(
                "{client} uses plaintext: configure that client with --ca and an https address"
            ));
        }
        let bytes = self.state.lock().bytes.clone();
        let material = match self.files.open(&bytes) {
            Ok(material) => material,
            Err(error) => return Some(error.to_string()),
        };
        let Ok(passes) = chain_verifier(&material, security, &self.clock) else {
            return Some("it would have no trusted certificate authority left: add one first".to_owned());
        };
        if !passes(&material.chain) {
            return Some(OWN_CERTIFICATE_REJECTED.to_owned());
        }
        let client = self.recent_clients.first_rejected(now, passes)?;
        Some(format!(
            "the certificate of {client} would be rejected: replace it with one from another certificate authority"
        ))
    }

    /// Returns the local certificate.
    #[must_use]
    pub fn own(&self) -> Option<Certificate> {
        self.configs().own.clone()
    }

    /// Returns the time until no recent client stands against requiring TLS (if `only_secured` is set) and distrusting the
    /// given CAs, provided that none connects again. Returns `None` if no recent client does.
    #[must_use]
    pub fn quiet_period_left(&self, only_secured: bool, distrusted: Vec<[u8; 32]>) -> Option<Duration> {
        let (bytes, mut security) = {
            let state = self.state.lock();
            (state.bytes.clone(), state.security.clone())
        };
        security.distrusted = distrusted;
        let passes = chain_verifier(&self.files.open(&bytes).ok()?, &security, &self.clock).ok()?;
        let plaintext = only_secured && !self.takes_tls_only();
        self.recent_clients.quiet_in(self.clock.now(), plaintext, passes)
    }

    /// Returns the intermediate CAs that are presented with the local certificate.
    #[must_use]
    pub fn intermediates(&self) -> Vec<Certificate> {
        self.configs().intermediates.clone()
    }

    /// Returns the trusted certificate authorities.
    #[must_use]
    pub fn authorities(&self) -> Vec<Certificate> {
        self.configs().authorities.clone()
    }

    /// Accepts a connection with TLS if its first byte begins a handshake, and as plaintext otherwise.
    ///
    /// # Errors
    /// Fails if the connection closes or the handshake fails. The error has a human-readable explanation.
    pub async fn take(&self, mut stream: Box<dyn Stream>, purpose: Purpose) -> io::Result<Accepted> {
        let first = stream.read_u8().await?;
        let stream = Box::new(PrefixedStream::new([first], stream));
        match first {
            TLS_FIRST_BYTE => self.accept(stream, purpose).await,
            _ => Ok(Accepted {
                stream,
                is_secure: false,
                certificate: None,
                proof: None,
            }),
        }
    }

    /// Accepts a connection that begins with a TLS handshake.
    ///
    /// # Errors
    /// Fails if the handshake does. The error has a human-readable explanation.
    pub async fn accept(&self, stream: Box<dyn Stream>, purpose: Purpose) -> io::Result<Accepted> {
        let generation = self.generation();
        let ready = self.configs();
        let config = match purpose {
            Purpose::Clients => match self.client_facing.get() {
                Some(client_facing) => ready.clients.as_ref().map(|config| client_facing.added_to(config)),
                None => ready.clients.clone(),
            },
            Purpose::Nodes => ready.nodes.clone(),
        };
        let config = config.ok_or_else(|| io::Error::other("no server certificate is configured"))?;
        let stream = match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) => stream,
            Err((error, stream)) => {
                self.linger(stream).await;
                return Err(explained(Remote::Client, error));
            }
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = chain
            .first()
            .map(Certificate::read)
            .transpose()
            .map_err(io::Error::other)?;
        let now = self.clock.now();
        let proof = certificate.as_ref().map(|certificate| {
            self.recent_clients.record_certificate(&certificate.name, chain, now);
            let chain = chain.iter().map(|one| one.clone().into_owned());
            Proof::new(certificate.name.clone(), chain.collect(), generation, now)
        });
        Ok(Accepted {
            proof,
            stream: Box::new(stream),
            is_secure: true,
            certificate,
        })
    }

    /// Drains a rejected connection so that the remote side can read the TLS alert. Closing a socket with unread data
    /// resets it, which would discard the alert.
    async fn linger(&self, stream: Box<dyn Stream>) {
        let (mut rest, mut nowhere) = (stream.take(LINGER_BYTES_MAX), tokio::io::sink());
        let read = std::pin::pin!(tokio::io::copy(&mut rest, &mut nowhere));
        futures::future::select(read, self.clock.sleep_until(self.clock.now() + LINGER_MAX)).await;
    }

    /// Returns whether a client's previously accepted certificate is still accepted. Also records the client as
    /// recently active.
    #[must_use]
    pub fn still_takes(&self, proof: &Proof) -> bool {
        let now = self.clock.now();
        if proof.is_due(now) {
            self.recent_clients.record_certificate(&proof.name, &proof.chain, now);
        }
        self.accepts(proof)
    }

    /// Returns whether a previously accepted certificate is still accepted, without recording its holder as a recent
    /// client. Members need no such record, because they reconnect when they have a new certificate.
    pub(crate) fn accepts(&self, proof: &Proof) -> bool {
        let generation = self.generation();
        if proof.verified_generation.load(Ordering::Relaxed) == generation {
            return true;
        }
        let (bytes, security) = {
            let state = self.state.lock();
            (state.bytes.clone(), state.security.clone())
        };
        let material = self.files.open(&bytes);
        let passes = material.and_then(|material| chain_verifier(&material, &security, &self.clock));
        let is_accepted = passes.is_ok_and(|passes| passes(&proof.chain));
        if is_accepted {
            proof.verified_generation.store(generation, Ordering::Relaxed);
        }
        is_accepted
    }

    /// Performs the client side of a TLS handshake on a connection to `address` (`HOST:PORT`). The server's certificate
    /// must be valid for that host.
    ///
    /// # Errors
    /// Fails if the handshake does. The error has a human-readable explanation.
    pub async fn connect(&self, stream: Box<dyn Stream>, address: &str) -> io::Result<Box<dyn Stream>> {
        let name = server_name(address)?;
        // The previous connection may have been closed because its certificate expired, just after it was renewed.
        let connector = TlsConnector::from(self.configs_within(Duration::ZERO).outgoing.clone());
        match connector.connect(name, stream).await {
            Ok(stream) => {
                revocation::check_server(&self.state.lock().security, stream.get_ref().1.peer_certificates())?;
                Ok(Box::new(Explaining(stream)))
            }
            Err(error) => Err(explained(Remote::Server, error)),
        }
    }

    /// Returns whether the local certificate belongs to a node, as opposed to a gateway or a client.
    fn has_node_certificate(&self, ready: &TlsConfigs) -> bool {
        ready.own.as_ref().is_some_and(|own| self.peer_names.admit(own).is_ok())
    }

    /// Returns the current configurations, reloading the files if they have changed. If the files are unusable, the
    /// previous configurations stay in use and the error is logged once.
    fn configs(&self) -> Arc<TlsConfigs> {
        self.configs_within(RELOAD_INTERVAL)
    }

    /// Like [`TlsReloader::configs`], but checks the files unless they were checked less than `age_max` ago.
    fn configs_within(&self, age_max: Duration) -> Arc<TlsConfigs> {
        let mut state = self.state.lock();
        let now = self.clock.now();
        if now - state.last_checked < age_max {
            return state.current.clone();
        }
        state.last_checked = now;
        let read = self.files.bytes().and_then(|bytes| {
            if bytes == state.bytes {
                Ok(None)
            } else {
                let material = self.files.open(&bytes)?;
                if !material.chain.is_empty()
                    && chain_verifier(&material, &state.security, &self.clock)
                        .is_ok_and(|passes| !passes(&material.chain))
                {
                    tracing::warn!(
                        reason = OWN_CERTIFICATE_REJECTED,
                        "new connections to members will be refused"
                    );
                }
                let ready = TlsConfigs::of(&material, &state.security, &self.clock);
                ready.map(|ready| Some((bytes, ready)))
            }
        });
        match read {
            Ok(Some((bytes, ready))) => {
                let own = ready.own.as_ref().filter(|_| self.has_node_certificate(&state.current));
                if let Some(Err(reason)) = own.map(|own| self.peer_names.admit(own)) {
                    tracing::warn!(reason, "new connections to members will be refused");
                }
                let expires = ready.own.as_ref().map_or(0, |own| own.expires_ms);
                tracing::info!(
                    expires_ms = expires,
                    "reloaded the certificates; new connections use them"
                );
                (state.bytes, state.current, state.last_error) = (bytes, Arc::new(ready), None);
                self.generation.fetch_add(1, Ordering::Relaxed);
            }
            Ok(None) => state.last_error = None,
            Err(error) if state.last_error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot reload the certificate files; continuing with the previous certificates");
                state.last_error = Some(error);
            }
        }
        state.current.clone()
    }
}

impl TlsConfigs {
    fn of(material: &Material, security: &Security, clock: &Arc<dyn Clock>) -> Result<TlsConfigs, Error> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let time = Arc::new(Time(clock.clone()));
        let authorities = trusted(material, security);
        let roots = roots(&authorities)?;
        let out = ClientConfig::builder_with_details(provider.clone(), time.clone())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(AnnouncingVerifier::new(&roots, &provider)?);
        let (mut out, own, clients, nodes) = match &material.key {
            None => (out.with_no_client_auth(), None, None, None),
            Some(key) => {
                let with_own = out.with_client_auth_cert(material.chain.clone(), key.clone_key());
                let server = |purpose| server(material, &provider, &time, &roots, security, purpose);
                (
                    with_own.map_err(unusable)?,
                    material.chain.first().map(Certificate::read).transpose()?,
                    Some(server(Purpose::Clients)?),
                    Some(server(Purpose::Nodes)?),
                )
            }
        };
        out.resumption = Resumption::in_memory_sessions(SESSION_CACHE_SIZE);
        // A client certificate cannot be used to accept connections.
        let can_accept = own.as_ref().is_none_or(|own: &Certificate| own.is_servers);
        Ok(TlsConfigs {
            clients: clients.filter(|_| can_accept),
            nodes: nodes.filter(|_| can_accept),
            outgoing: Arc::new(out),
            own,
            intermediates: read_all(material.chain.get(1..).unwrap_or_default())?,
            authorities: read_all(&authorities)?,
        })
    }
}

/// Returns the trusted CAs: those in the files and those that the cluster trusts, except for those that the cluster
/// distrusts.
fn trusted(material: &Material, security: &Security) -> Vec<CertificateDer<'static>> {
    let clusters = security.trusted.iter().map(|der| CertificateDer::from(der.clone()));
    let all = material.authorities.iter().cloned().chain(clusters);
    all.filter(|authority| !security.distrusted.contains(&crate::hash(authority)))
        .collect()
}

pub(crate) fn roots(authorities: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(unusable)?;
    }
    Ok(Arc::new(roots))
}

/// Returns a function that checks whether a certificate chain would be accepted under the given settings.
fn chain_verifier(
    material: &Material,
    security: &Security,
    clock: &Arc<dyn Clock>,
) -> Result<impl Fn(&[CertificateDer<'static>]) -> bool + use<>, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(&trusted(material, security))?, provider);
    let verifier = revocation::enforce(verifier.build().map_err(unusable)?, security);
    let now = UnixTime::since_unix_epoch(Duration::from_millis(clock.wall_ms()));
    Ok(move |chain: &[CertificateDer<'static>]| {
        let parts = chain.split_first();
        parts.is_some_and(|(own, intermediates)| verifier.verify_client_cert(own, intermediates, now).is_ok())
    })
}

fn server(
    material: &Material,
    provider: &Arc<CryptoProvider>,
    time: &Arc<Time>,
    roots: &Arc<RootCertStore>,
    security: &Security,
    purpose: Purpose,
) -> Result<Arc<ServerConfig>, Error> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
    let verifier = match purpose {
        Purpose::Clients => verifier.allow_unauthenticated(),
        Purpose::Nodes => verifier,
    };
    let key = material.key.as_ref().ok_or(Error::Half)?;
    let mut config = ServerConfig::builder_with_details(provider.clone(), time.clone())
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_client_cert_verifier(revocation::enforce(verifier.build().map_err(unusable)?, security))
        .with_single_cert(material.chain.clone(), key.clone_key())
        .map_err(unusable)?;
    config.session_storage = ServerSessionMemoryCache::new(SESSION_CACHE_SIZE);
    Ok(Arc::new(config))
}

/// Returns the name for which the certificate of the server at `address` (`HOST:PORT`) must be valid.
pub(crate) fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = host_of(address);
    ServerName::try_from(host.to_owned()).map_err(|_| {
        let reason = format!("{host:?} is not a valid host name for a certificate");
        io::Error::new(io::ErrorKind::InvalidInput, reason)
    })
}

/// Returns the host of `HOST:PORT`, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host)
}

/// Adapts the environment's clock to rustls's `TimeProvider`.
pub(crate) struct Time(pub Arc<dyn Clock>);

impl fmt::Debug for Time {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Time")
    }
}

impl TimeProvider for Time {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.wall_ms())))
    }
}

/// Parses a list of DER certificates.
pub(crate) fn read_all(certificates: &[CertificateDer<'static>]) -> Result<Vec<Certificate>, Error> {
    certificates.iter().map(Certificate::read).collect()
}
