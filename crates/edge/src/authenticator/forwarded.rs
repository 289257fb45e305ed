//! Identifies the caller of a request that arrives through a follower, a gateway or a cluster that has handed over.
//!
//! The intermediary names the caller in a header, and its own certificate authenticates that header. If the receiver cannot verify
//! the header, it rejects the request instead of running it as `anonymous`.

use client::wire::Code;
use machine::{Action, Caller, Feature, Node, Requester, Right};

use super::{AuthenticatedClient, Authenticator, TransportInfo, TransportSecurity, bearer};
use crate::codes::ApiError;
use crate::principal::decode_principal;
use crate::telemetry::SignInFailure;

impl Authenticator {
    /// Returns the caller that `header` names, if the connection has a member's certificate.
    ///
    /// As on the peer port, the certificate may name the member or its host. A gateway or another cluster can run on the same host,
    /// so the host counts only if the request `is_forwarded` by a follower.
    pub fn principal_from_member(
        &self,
        transport: &TransportInfo,
        header: &str,
        is_forwarded: bool,
    ) -> Option<Requester> {
        let certificate = transport.certificate.as_ref()?;
        self.tls()?.peer_names().admit(certificate).ok()?;
        let names =
            |node: &Node| certificate.is_for(&node.name) || (is_forwarded && certificate.is_for_host(peer_host(node)));
        let is_member = self.cluster.catalog().cluster.nodes.values().any(names);
        decode_principal(header).filter(|_| is_member)
    }

    /// Authenticates a forwarded request whose connection has no member's certificate.
    ///
    /// # Errors
    /// The credentials are invalid, or the follower identified a caller that this node cannot identify.
    pub fn authenticate_forwarded(
        &self,
        transport: &TransportInfo,
        header: &str,
        authorization: Option<&str>,
    ) -> Result<AuthenticatedClient, ApiError> {
        if let Some(client) = self.identify(transport, header, authorization)? {
            return Ok(client);
        }
        let reason = "a forwarded request names a caller, but its connection has no member's certificate";
        self.transport.record_rejected_connection(transport.peer, reason);
        // With this code the follower retries, normally over the peer connection, which carries the caller.
        Err(ApiError::new(
            Code::Unavailable,
            format!("{reason}. The request had no effect. Send it to the leader, or give every node a certificate"),
        ))
    }

    /// Authenticates a request that a gateway or a predecessor cluster relays.
    ///
    /// # Errors
    /// The credentials are invalid, or the relay identified a caller but lacks the `vouch` right.
    pub fn authenticate_relayed(
        &self,
        transport: &TransportInfo,
        header: &str,
        authorization: Option<&str>,
    ) -> Result<AuthenticatedClient, ApiError> {
        self.identify(transport, header, authorization)?.ok_or_else(|| {
            let (reason, remedy) = match &transport.certificate {
                Some(relay) => (
                    format!("{:?}, which forwarded this request, may not vouch for its caller", relay.name),
                    "Give it the role `gateway`, or `cluster` if it is a node of another cluster (seachange role grant)",
                ),
                None => (
                    "the gateway or cluster that forwarded this request presented no certificate, so its caller cannot be verified"
                        .to_owned(),
                    "Give certificates to it and to every node of this cluster",
                ),
            };
            self.transport.reject_relayed(transport, &reason, remedy)
        })
    }

    /// Returns the caller of a request from an intermediary that is not a member, or `None` if the caller would become anonymous.
    /// The intermediary's own certificate never identifies the caller.
    fn identify(
        &self,
        transport: &TransportInfo,
        header: &str,
        authorization: Option<&str>,
    ) -> Result<Option<AuthenticatedClient>, ApiError> {
        let mut client = self.authenticate(&transport.without_certificate(), authorization)?;
        // The request is valid only as long as the intermediary's certificate is.
        client.proof.clone_from(&transport.proof);
        let catalog = self.cluster.catalog();
        let (relay, _) = transport.identity();
        let may_vouch = catalog
            .cluster
            .access
            .evaluate(relay.as_ref(), &Action::to(Right::Vouch))
            .is_allowed();
        if let Some(named) = decode_principal(header).filter(|_| may_vouch) {
            client.principal.from = named.from;
            // Do not accept a caller that a token or an owner secret identified, because those are valid in only one
            // cluster.
            let is_portable = |caller: &Caller| {
                caller.token.is_none() && caller.owner.is_none() && caller.validation_error().is_none()
            };
            client.principal.caller = client.principal.caller.or(named.caller.filter(is_portable));
        }
        // Level 1 has no roles and records no callers.
        let loses_caller = client.principal.caller.is_none() && !is_anonymous(header) && catalog.has(Feature::Access);
        Ok((!loses_caller).then_some(client))
    }
}

impl TransportSecurity {
    /// Identifies a gateway's client by its certificate. `header` names a caller if that client is itself a relay.
    ///
    /// # Errors
    /// The client relays a caller who has no token. A gateway stores no roles, so it cannot check the client's `vouch` right.
    pub fn authenticate_at_gateway(
        &self,
        transport: &TransportInfo,
        header: Option<&str>,
        authorization: Option<&str>,
    ) -> Result<AuthenticatedClient, ApiError> {
        let Some(header) = header else {
            return self.authenticate(transport, || self.is_strict);
        };
        if !is_anonymous(header) && authorization.and_then(bearer).is_none() {
            let reason = "a gateway cannot verify a caller that another gateway or cluster has identified";
            return Err(self.reject_relayed(transport, reason, "Forward to the cluster's nodes instead"));
        }
        self.authenticate(&transport.without_certificate(), || self.is_strict)
    }

    fn reject_relayed(&self, transport: &TransportInfo, reason: &str, remedy: &str) -> ApiError {
        self.count_failure(SignInFailure::UntrustedRelay);
        self.record_rejected_connection(transport.peer, reason);
        let detail =
            format!("{reason}. The request had no effect. {remedy}, connect to the cluster directly, or use a token");
        ApiError::new(Code::Unauthenticated, detail)
    }
}

/// Returns whether `header` is readable and names no caller.
fn is_anonymous(header: &str) -> bool {
    decode_principal(header).is_some_and(|principal| principal.caller.is_none())
}

fn peer_host(node: &Node) -> &str {
    let address = node.peer_address.as_str();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}
