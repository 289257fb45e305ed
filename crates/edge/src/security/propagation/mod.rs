//! Applies a revocation or a reinstatement in every cluster of a migration.
//!
//! Each cluster authenticates clients itself, so a credential that only one of them has revoked still gives access to
//! the other's copy of the data. The serving cluster decides whether the request succeeds. The other clusters follow,
//! each with its own authorization, and the response names those that did not. Repeating a request completes it.

mod peer;

use client::wire::{AccessOutcome, ClusterOutcome, Code, Retry};
use environment::timeout;
use futures::future::join_all;
use machine::{Body, Catalog, CertificateId, ChangeAccess, ChangeRevocation, ClusterId, Consistency, Digest, TokenId};

use self::peer::{Delivery, Peer};
use crate::codes::ApiError;
use crate::limits::{CLUSTER_HOPS_MAX, OTHER_CLUSTER_TIME_MAX};
use crate::routing::forward::Forward;
use crate::routing::proxy;
use crate::service::Api;

/// A change to the validity of one credential.
pub(super) enum CredentialChange {
    RevokeToken(TokenId),
    RevokeCertificate {
        certificate: CertificateId,
        reason: String,
        /// Whether the request names a removed member. Only this cluster knows that name, so it decides.
        is_member: bool,
    },
    /// The reinstatement of the certificate with this fingerprint.
    Reinstate(Digest),
}

impl CredentialChange {
    fn entry(&self) -> Body {
        match self {
            Self::RevokeToken(token) => Body::ChangeAccess(ChangeAccess::RevokeToken { token: *token }),
            Self::RevokeCertificate {
                certificate, reason, ..
            } => Body::ChangeRevocation(ChangeRevocation::Revoke {
                certificate: certificate.clone(),
                reason: reason.clone(),
            }),
            Self::Reinstate(fingerprint) => Body::ChangeRevocation(ChangeRevocation::Reinstate {
                fingerprint: *fingerprint,
            }),
        }
    }

    fn is_in_effect(&self, catalog: &Catalog) -> bool {
        match self {
            Self::RevokeToken(token) => !catalog.cluster.access.tokens.contains_key(token),
            Self::RevokeCertificate { certificate, .. } => {
                catalog.cluster.certificates.revoked.contains_key(&certificate.key)
            }
            Self::Reinstate(fingerprint) => catalog
                .revoked_certificates()
                .all(|revoked| revoked.certificate.fingerprint != *fingerprint),
        }
    }

    /// Describes a cluster that has not confirmed the change.
    fn warning(&self, cluster: &str, addresses: &[String]) -> String {
        let consequence = match self {
            Self::RevokeToken(_) => "accept the token",
            Self::RevokeCertificate { .. } => "accept the certificate",
            Self::Reinstate(_) => "reject the certificate",
        };
        format!("cluster {cluster} at {} may still {consequence}", addresses.join(","))
    }
}

/// The response of a cluster in which the change is now in effect.
enum Confirmation {
    Changed(AccessOutcome),
    /// The cluster had nothing to change. The error is its refusal, if it received the request.
    Unchanged(Option<ApiError>),
}

/// Applies `change` in this cluster and in the other clusters of its migrations.
///
/// # Errors
/// The deciding cluster rejected the request or did not respond, or no cluster had anything to change.
pub(super) async fn apply(api: &Api, request: Forward, change: CredentialChange) -> Result<AccessOutcome, ApiError> {
    let propagation = Propagation { api, request, change };
    if propagation.request.from_peer {
        // The follower that received the request contacts the other clusters.
        return propagation.commit(false).await;
    }
    let mut report = Report::default();
    let is_member = matches!(
        propagation.change,
        CredentialChange::RevokeCertificate { is_member: true, .. }
    );
    if let Some(fence) = api.router.successor(&propagation.request).filter(|_| !is_member) {
        let successor = Peer::successor(&fence);
        let confirmation = propagation.decide_in_successor(&successor).await?;
        report.add(successor.cluster, successor.addresses, Ok(confirmation));
    } else {
        report.confirm(propagation.decide_locally(is_member).await?);
    }
    // The router forwards a request that it held during a cutover, so even `decide_locally` may not have changed this cluster.
    let local = propagation.follow_locally().await;
    let catalog = api.cluster.catalog();
    report.add(catalog.cluster.id, catalog.http_addresses(), local);
    propagation.follow_in_peers(&catalog, &mut report).await;
    report.finish(&propagation)
}

struct Propagation<'a> {
    api: &'a Api,
    request: Forward,
    change: CredentialChange,
}

impl Propagation<'_> {
    async fn commit(&self, only_here: bool) -> Result<AccessOutcome, ApiError> {
        let mut request = self.request.clone();
        request.targets_this_cluster |= only_here;
        let written = self
            .api
            .commit(request, self.change.entry(), true, |index| AccessOutcome::at(index.0));
        Box::pin(written).await?.into_result().await
    }

    async fn is_in_effect_locally(&self) -> bool {
        let barrier = self.api.read_barrier(Consistency::Linearizable);
        let fresh = timeout(&self.api.environment, OTHER_CLUSTER_TIME_MAX, barrier).await;
        matches!(fresh, Ok(Ok(_))) && self.change.is_in_effect(&self.api.cluster.catalog())
    }

    async fn decide_locally(&self, only_here: bool) -> Result<Confirmation, ApiError> {
        match self.commit(only_here).await {
            Ok(outcome) => Ok(Confirmation::Changed(outcome)),
            Err(error) if error.code() == Code::ChangeRefused && self.is_in_effect_locally().await => {
                Ok(Confirmation::Unchanged(Some(error)))
            }
            Err(error) => Err(error),
        }
    }

    async fn decide_in_successor(&self, successor: &Peer) -> Result<Confirmation, ApiError> {
        if self.request.cluster_hops >= CLUSTER_HOPS_MAX {
            return Err(proxy::forwarding_loop());
        }
        let mut error = match successor.send(self, Delivery::Deciding).await {
            Ok(confirmation) => return Ok(confirmation),
            Err(error) => error,
        };
        let warning = self.change.warning(&successor.cluster.name(), &successor.addresses);
        if error.code().retry() == Retry::No {
            error.0.detail = format!(
                "{warning}, and this cluster was not changed either (use --here or Seachange-Here to change only this \
                 one): {error}"
            );
            return Err(error);
        }
        // This cluster still has the data, and serves again if the successor is lost.
        let local = match self.follow_locally().await {
            Ok(_) => "The change is in effect in this cluster".to_owned(),
            Err(error) => format!("This cluster did not confirm the change either ({error})"),
        };
        let detail = format!("{warning}: {error}. {local}. Repeat the request when both clusters are available");
        Err(ApiError::new(Code::OutcomeUnknown, detail))
    }

    async fn follow_locally(&self) -> Result<Confirmation, ApiError> {
        let follow = async {
            if self.is_in_effect_locally().await {
                return Ok(Confirmation::Unchanged(None));
            }
            self.decide_locally(true).await
        };
        let followed = timeout(&self.api.environment, OTHER_CLUSTER_TIME_MAX, follow).await;
        followed.unwrap_or_else(|_| Err(ApiError::new(Code::Timeout, "it did not confirm the change in time")))
    }

    async fn follow_in_peers(&self, catalog: &Catalog, report: &mut Report) {
        let is_token = matches!(self.change, CredentialChange::RevokeToken(_));
        let mut peers = Peer::all(catalog);
        peers.retain(|peer| !report.is_confirmed_by(peer.cluster));
        // A token of this cluster reaches another one only in a cutover.
        peers.retain(|peer| !is_token || peer.shares_tokens() || report.index.is_none());
        let skipped = |reason: &str| Err(ApiError::new(Code::ChangeRefused, reason));
        let results = peers.iter().map(|peer| async move {
            if self.request.targets_this_cluster {
                skipped("the request was not sent to it")
            } else if is_token && !peer.shares_tokens() {
                skipped("it has its own tokens until the cutover")
            } else {
                peer.send(self, Delivery::Following).await
            }
        });
        let results = join_all(results).await;
        for (peer, result) in peers.into_iter().zip(results) {
            report.add(peer.cluster, peer.addresses, result);
        }
    }
}

/// The results that have been collected so far.
#[derive(Default)]
struct Report {
    /// The index of the entry in the first cluster that changed.
    index: Option<u64>,
    /// The first refusal by a cluster that had nothing to change.
    refusal: Option<ApiError>,
    clusters: Vec<ClusterOutcome>,
}

impl Report {
    fn add(&mut self, cluster: ClusterId, addresses: Vec<String>, result: Result<Confirmation, ApiError>) {
        let mut outcome = ClusterOutcome::default();
        outcome.cluster = cluster.name();
        outcome.addresses = addresses;
        outcome.applied = result.is_ok();
        match result {
            Ok(confirmation) => self.confirm(confirmation),
            Err(error) => outcome.reason = error.to_string(),
        }
        self.merge(outcome);
    }

    fn confirm(&mut self, confirmation: Confirmation) {
        match confirmation {
            Confirmation::Changed(outcome) => {
                self.index.get_or_insert(outcome.index);
                // The other cluster may know clusters that this one does not.
                outcome.clusters.into_iter().for_each(|cluster| self.merge(cluster));
            }
            Confirmation::Unchanged(refusal) => self.refusal = self.refusal.take().or(refusal),
        }
    }

    fn merge(&mut self, outcome: ClusterOutcome) {
        match self.clusters.iter_mut().find(|known| known.cluster == outcome.cluster) {
            Some(known) if known.applied => {}
            Some(known) => *known = outcome,
            None => self.clusters.push(outcome),
        }
    }

    fn is_confirmed_by(&self, cluster: ClusterId) -> bool {
        self.clusters
            .iter()
            .any(|known| known.applied && known.cluster == cluster.name())
    }

    fn finish(self, propagation: &Propagation<'_>) -> Result<AccessOutcome, ApiError> {
        let unconfirmed = self.clusters.iter().filter(|cluster| !cluster.applied);
        let warnings: Vec<String> = unconfirmed
            .map(|it| {
                format!(
                    "{}: {}",
                    propagation.change.warning(&it.cluster, &it.addresses),
                    it.reason
                )
            })
            .collect();
        if let (None, Some(mut refusal)) = (self.index, self.refusal) {
            if !warnings.is_empty() {
                // Released clients expect the refusal's code at the end of the message.
                refusal.0.detail = format!("{}. In the remaining clusters, {refusal}", warnings.join("; "));
            }
            return Err(refusal);
        }
        if !warnings.is_empty() && !propagation.request.targets_this_cluster {
            // Released clients do not show the list of clusters.
            tracing::warn!(?warnings, "a credential was not changed in every cluster");
        }
        let mut outcome = AccessOutcome::at(self.index.unwrap_or_default());
        outcome.clusters = self.clusters;
        Ok(outcome)
    }
}
