//! Identifies the caller of a request that arrives through a follower, a gateway or a cluster that has handed over.
//!
//! The intermediary names the caller in a header, and its own certificate authenticates that header. If the receiver cannot verify
//! the header, it rejects the request instead of running it as `anonymous`.

use client::wire::Code;
use machine::{Asker, Caller, Feature, Node, Right, Wish};

use super::{Doorkeeper, Guest, Shown, bare, bearer, by_certificate, read_asker};
use crate::codes::Refusal;

impl Doorkeeper {
    /// Returns the caller that `header` names, if the connection has a member's certificate.
    ///
    /// As on the peer port, the certificate may name the member or its host. A gateway or another cluster can run on the same host,
    /// so the host counts only if the request `is_forwarded` by a follower.
    pub fn passed_on(&self, shown: &Shown, header: &str, is_forwarded: bool) -> Option<Asker> {
        let certificate = shown.certificate.as_ref()?;
        self.keeper()?.peer_names().admit(certificate).ok()?;
        let names =
            |node: &Node| certificate.is_for(&node.name) || (is_forwarded && certificate.is_for(peer_host(node)));
        let is_member = self.cluster.catalog().cluster.nodes.values().any(names);
        read_asker(header).filter(|_| is_member)
    }

    /// Authenticates a forwarded request whose connection has no member's certificate.
    ///
    /// # Errors
    /// The credentials are invalid, or the follower identified a caller that this node cannot identify.
    pub fn know_forwarded(&self, shown: &Shown, header: &str, authorization: Option<&str>) -> Result<Guest, Refusal> {
        if let Some(guest) = self.identify(shown, header, authorization)? {
            return Ok(guest);
        }
        let reason = "a forwarded request names a caller, but its connection has no member's certificate";
        self.refused_connection(shown.peer, reason);
        // With this code the follower retries, normally over the peer connection, which carries the caller.
        Err(Refusal::new(
            Code::Unavailable,
            format!("{reason}. The request had no effect. Send it to the leader, or give every node a certificate"),
        ))
    }

    /// Authenticates a request that a gateway or a predecessor cluster relays.
    ///
    /// # Errors
    /// The credentials are invalid, or the relay identified a caller but lacks the `vouch` right.
    pub fn know_relayed(&self, shown: &Shown, header: &str, authorization: Option<&str>) -> Result<Guest, Refusal> {
        self.identify(shown, header, authorization)?.ok_or_else(|| {
            let (reason, remedy) = match &shown.certificate {
                Some(relay) => (
                    format!("{:?}, which forwarded this request, may not vouch for its caller", relay.name),
                    "Give it the role `gateway`, or `cluster` if it is a node of another cluster (seachange role give)",
                ),
                None => (
                    "the gateway or cluster that forwarded this request presented no certificate, so its caller cannot be verified"
                        .to_owned(),
                    "Give certificates to it and to every node of this cluster",
                ),
            };
            self.reject_relayed(shown, &reason, remedy)
        })
    }

    /// Identifies a gateway's client by its certificate. `header` names a caller if that client is itself a relay.
    ///
    /// # Errors
    /// The client relays a caller who has no token. A gateway stores no roles, so it cannot check the client's `vouch` right.
    pub fn at_gateway(
        &self,
        shown: &Shown,
        header: Option<&str>,
        authorization: Option<&str>,
    ) -> Result<Guest, Refusal> {
        let Some(header) = header else {
            return self.know(shown, None);
        };
        if !is_anonymous(header) && authorization.and_then(bearer).is_none() {
            let reason = "a gateway cannot verify a caller that another gateway or cluster has identified";
            return Err(self.reject_relayed(shown, reason, "Forward to the cluster's nodes instead"));
        }
        self.know(&bare(shown), None)
    }

    /// Returns the caller of a request from an intermediary that is not a member, or `None` if the caller would become anonymous.
    /// The intermediary's own certificate never identifies the caller.
    fn identify(&self, shown: &Shown, header: &str, authorization: Option<&str>) -> Result<Option<Guest>, Refusal> {
        let mut guest = self.know(&bare(shown), authorization)?;
        // The request is valid only as long as the intermediary's certificate is.
        guest.proof.clone_from(&shown.proof);
        let catalog = self.cluster.catalog();
        let (relay, _) = by_certificate(shown);
        let may_vouch = catalog
            .cluster
            .access
            .judge(relay.as_ref(), &Wish::to(Right::Vouch))
            .is_yes();
        if let Some(named) = read_asker(header).filter(|_| may_vouch) {
            guest.asker.from = named.from;
            // Tokens and data directories belong to one cluster.
            let is_portable =
                |caller: &Caller| caller.token.is_none() && caller.owner.is_none() && caller.trouble().is_none();
            guest.asker.caller = guest.asker.caller.or(named.caller.filter(is_portable));
        }
        // Level 1 has no roles and records no callers.
        let loses_caller = guest.asker.caller.is_none() && !is_anonymous(header) && catalog.has(Feature::Access);
        Ok((!loses_caller).then_some(guest))
    }

    fn reject_relayed(&self, shown: &Shown, reason: &str, remedy: &str) -> Refusal {
        self.refused_connection(shown.peer, reason);
        let detail =
            format!("{reason}. The request had no effect. {remedy}, connect to the cluster directly, or use a token");
        Refusal::new(Code::Unauthenticated, detail)
    }
}

/// Returns whether `header` is readable and names no caller.
fn is_anonymous(header: &str) -> bool {
    read_asker(header).is_some_and(|asker| asker.caller.is_none())
}

fn peer_host(node: &Node) -> &str {
    let address = node.peer_address.as_str();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}
