//! Reports this node's certificate to the log, so that apply can refuse to revoke a certificate that a member uses.

use environment::CertificateSummary;
use machine::{Body, CertificateId, Digest, Feature, ReportCertificate, TimeMs};
use tracing::debug;

use crate::background::{Proposer, StateWatch};
use crate::limits::ANNOUNCE_RETRY;

/// Starts the task, unless the node has no certificate.
pub fn start(watch: StateWatch, proposer: Proposer) {
    let environment = watch.environment.clone();
    if environment.network.own_certificate().is_some() {
        environment.spawn_restarting("certificate report", move || run(watch.clone(), proposer.clone()));
    }
}

async fn run(mut watch: StateWatch, proposer: Proposer) {
    let node = proposer.node();
    while watch.changed().await {
        let Some(certificate) = watch.environment.network.own_certificate().and_then(id_of) else {
            continue;
        };
        let is_due = || {
            let catalog = watch.catalog();
            catalog.has(Feature::Revocation)
                && catalog.cluster.nodes.contains_key(&node)
                && catalog.cluster.certificates.members.get(&node) != Some(&certificate)
        };
        // A node that is replaying its log sees its earlier certificates.
        if !is_due() || proposer.catch_up().await.is_err() || !is_due() {
            continue;
        }
        let certificate = certificate.clone();
        let report = Body::ReportCertificate(ReportCertificate { node, certificate });
        if let Err(error) = proposer.propose(report).await {
            debug!(%error, "cannot report this node's certificate yet");
        }
        watch.until(ANNOUNCE_RETRY, || !is_due()).await;
    }
}

fn id_of(summary: CertificateSummary) -> Option<CertificateId> {
    Some(CertificateId {
        fingerprint: Digest::parse(&summary.fingerprint)?,
        name: summary.name,
        key: Digest(summary.key),
        expires: TimeMs(summary.expires_ms),
    })
}
