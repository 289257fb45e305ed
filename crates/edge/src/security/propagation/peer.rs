//! Sends a credential change to another cluster on behalf of the caller.
//!
//! It uses only released routes, so the other cluster may run an earlier release. A token is a bearer secret, so the
//! caller's token goes only to a cluster that has exchanged tokens with this one in a cutover.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::{Method, header};
use bytes::Bytes;
use client::wire::{CertificateIdentity, Code, RevocationList, RevocationRequest, TokenList};
use client::{Admin, Error, Http, HttpRequest, Options};
use credentials::TokenText;
use machine::{Catalog, CertificateId, ClusterId, Fence, Serving, Stage, Subject};

use super::{Confirmation, CredentialChange, Propagation};
use crate::authenticator::bearer;
use crate::codes::ApiError;
use crate::limits::OTHER_CLUSTER_TIME_MAX;
use crate::routing::forward::Destination;
use crate::security::authenticate::authorization;

/// The timeout for the successor, which contacts further clusters. With the local change that follows, it is shorter
/// than the CLI's timeout, so that the caller learns which cluster failed.
const DECISION_TIME_MAX: Duration = Duration::from_secs(7);

/// Another cluster that has, or is receiving, this cluster's data.
pub(super) struct Peer {
    pub cluster: ClusterId,
    pub addresses: Vec<String>,
    relation: Relation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// One cluster copies the other's data, and neither has taken over.
    Copying,
    /// It may have this cluster's tokens, but no completed cutover vouches for its addresses.
    Undecided,
    Predecessor,
    /// It has taken over, and the cutover has been reverted.
    FormerSuccessor,
    Successor,
}

/// The part that the receiving cluster plays.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// It treats the request like a client's, and passes it on.
    Deciding,
    /// It changes only itself.
    Following,
}

impl Peer {
    pub fn successor(fence: &Fence) -> Peer {
        Peer {
            cluster: fence.to,
            addresses: fence.addresses.clone(),
            relation: Relation::Successor,
        }
    }

    /// Returns the other clusters, except those that an operator has told this cluster to forget.
    pub fn all(catalog: &Catalog) -> Vec<Peer> {
        let service = &catalog.cluster.service;
        let mut peers = BTreeMap::new();
        // A later record replaces an earlier one, so a relation never applies to addresses from a less trusted record.
        let mut add = |cluster: ClusterId, addresses: &[String], relation| {
            if cluster != catalog.cluster.id && !addresses.is_empty() {
                peers.insert(
                    cluster,
                    Peer {
                        cluster,
                        addresses: addresses.to_vec(),
                        relation,
                    },
                );
            }
        };
        for (cluster, addresses) in &service.successors {
            add(*cluster, addresses, Relation::Copying);
        }
        for (.., migration) in catalog.migrations() {
            add(migration.plan.cluster, &migration.plan.from, Relation::Copying);
        }
        for (cluster, addresses) in catalog.related_clusters() {
            add(cluster, &addresses, relation_after_cutover(catalog, cluster));
        }
        match &service.serving {
            Serving::HandedOver { fence, .. } => add(fence.to, &fence.addresses, Relation::Successor),
            Serving::Fenced { fence } => add(fence.to, &fence.addresses, Relation::Undecided),
            Serving::Unresolved { pending, .. } => {
                for (cluster, addresses) in pending {
                    add(*cluster, addresses, Relation::Undecided);
                }
            }
            Serving::Here | Serving::TakingOver { .. } => {}
        }
        peers.into_values().collect()
    }

    pub fn shares_tokens(&self) -> bool {
        self.relation != Relation::Copying
    }

    pub async fn send(&self, propagation: &Propagation<'_>, delivery: Delivery) -> Result<Confirmation, ApiError> {
        let request = self.request(propagation)?;
        let time_max = match delivery {
            Delivery::Deciding => DECISION_TIME_MAX,
            Delivery::Following => OTHER_CLUSTER_TIME_MAX,
        };
        let options = Options::new(&self.addresses)
            .named("another cluster")
            .deadline(time_max);
        let admin = Admin::new(propagation.api.environment.clone(), options).map_err(from_client_error)?;
        // The addresses of a retired cluster may have been reused.
        if matches!(self.relation, Relation::Predecessor | Relation::FormerSuccessor)
            && admin.status().await.map_err(from_client_error)?.cluster != self.cluster.name()
        {
            return Err(ApiError::new(
                Code::WrongCluster,
                "another cluster responded at its addresses",
            ));
        }
        let local = admin.http().here();
        let http = if delivery == Delivery::Deciding {
            admin.http()
        } else {
            &local
        };
        let failed = match http.send_explained(&request).await {
            Ok(response) => return response.json().map(Confirmation::Changed).map_err(from_client_error),
            Err(failed) => failed,
        };
        let mut error = from_client_error(failed.error);
        error.0.reason = failed.reason;
        if error.code() == Code::ChangeRefused
            && matches!(is_in_effect(&local, request, &propagation.change).await, Ok(true))
        {
            return Ok(Confirmation::Unchanged(Some(error)));
        }
        Err(error)
    }

    fn request(&self, propagation: &Propagation<'_>) -> Result<HttpRequest, ApiError> {
        let Propagation { api, request, change } = propagation;
        let mut request = request.clone();
        let token = authorization(&request.headers).and_then(bearer);
        if !token.is_some_and(|token| self.may_receive(token, api.cluster.catalog().cluster.id)) {
            // This node can vouch only for a caller that a certificate or a JWT has identified.
            if request
                .principal()
                .caller
                .is_some_and(|caller| caller.token.is_some() || caller.owner.is_some())
            {
                let detail = "the caller's credentials are valid only in the cluster that issued them";
                return Err(ApiError::new(Code::Unauthenticated, detail));
            }
            request.headers.remove(header::AUTHORIZATION);
        }
        if let CredentialChange::RevokeCertificate {
            certificate,
            reason,
            is_member: true,
        } = change
        {
            request.body = by_identity(certificate, reason)?;
        }
        request.trace = None;
        Ok(request.to_request(&api.environment, Destination::Successor(self.cluster)))
    }

    fn may_receive(&self, token: &str, own: ClusterId) -> bool {
        match self.relation {
            Relation::Successor | Relation::FormerSuccessor => true,
            Relation::Predecessor => TokenText::read(token).is_some_and(|token| token.cluster != own.0),
            Relation::Copying | Relation::Undecided => false,
        }
    }
}

fn relation_after_cutover(catalog: &Catalog, cluster: ClusterId) -> Relation {
    let has_served = catalog.changes.values().any(|change| {
        matches!(&change.subject, Subject::Takeover(takeover)
            if takeover.plan.cluster == cluster && (takeover.is_reverse() || change.stage == Stage::Reverted))
    });
    if has_served {
        Relation::FormerSuccessor
    } else if catalog.cluster.service.predecessors.contains(&cluster) {
        Relation::Predecessor
    } else {
        Relation::Undecided
    }
}

/// Encodes a revocation that does not name a member, because the other cluster may have a member with the same name.
fn by_identity(certificate: &CertificateId, reason: &str) -> Result<Bytes, ApiError> {
    let mut identity = CertificateIdentity::default();
    identity.fingerprint = certificate.fingerprint.to_string();
    identity.key_hash = certificate.key.to_string();
    identity.name.clone_from(&certificate.name);
    identity.expires_ms = certificate.expires.0;
    let mut request = RevocationRequest::default().with_reason(reason);
    request.identity = Some(identity);
    let body = serde_json::to_vec(&request).map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
    Ok(body.into())
}

/// Returns whether a cluster refused `request` because it had nothing to change. Released nodes have no code for that.
async fn is_in_effect(http: &Http, mut request: HttpRequest, change: &CredentialChange) -> Result<bool, Error> {
    request.method = Method::GET;
    request.body.clear();
    match change {
        CredentialChange::RevokeToken(token) => {
            "/v1/tokens".clone_into(&mut request.path);
            let list: TokenList = http.send(&request).await?.json()?;
            Ok(list.tokens.iter().all(|known| known.id != token.to_string()))
        }
        CredentialChange::Reinstate(fingerprint) => {
            "/v1/tls/revocations".clone_into(&mut request.path);
            let list: RevocationList = http.send(&request).await?.json()?;
            Ok(list
                .revocations
                .iter()
                .all(|known| known.fingerprint != fingerprint.to_string()))
        }
        // Revoking a certificate again succeeds.
        CredentialChange::RevokeCertificate { .. } => Ok(false),
    }
}

fn from_client_error(error: Error) -> ApiError {
    match error {
        Error::Problem(problem) => ApiError::new(problem.code, problem.detail),
        Error::Unavailable(reason) | Error::Invalid(reason) => ApiError::new(Code::Unavailable, reason),
        Error::OutcomeUnknown(reason) | Error::Unreadable { what: reason, .. } => {
            ApiError::new(Code::OutcomeUnknown, reason)
        }
    }
}
