//! Copies the source's revoked certificates, so that a cutover or a revert readmits none of them.
//!
//! The driver proposes ordinary revocations, which level 3 supports. It never reinstates a certificate.

use client::wire::Code;
use client::{Admin, Error, HttpRequest};
use machine::log::codec::Codec;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Body, Catalog, ChangeRevocation, Decision, Feature, Level, RevokedCertificate, limits};
use tracing::warn;

use super::{StepOutcome, TakeoverDriver};

/// The code of a finding about revocations that the takeover does not copy.
const NOT_COPIED: &str = "revocation_not_copied";

/// Returns the source's revocations that `catalog` lacks, or `None` if the source's release does not report their keys.
async fn missing(catalog: &Catalog, source: &Admin) -> Result<Option<Vec<RevokedCertificate>>, Error> {
    let response = match source.http().send(&HttpRequest::get("/v1/handover/revocations")).await {
        Err(error) if error.code() == Code::NotFound => return Ok(None),
        response => response?,
    };
    let mut revoked = Vec::<RevokedCertificate>::from_bytes(&response.body)
        .map_err(|error| Error::Unavailable(format!("cannot decode the source's revocations: {error}")))?;
    revoked.retain(|it| !catalog.cluster.certificates.revoked.contains_key(&it.certificate.key));
    Ok(Some(revoked))
}

/// Returns the dry run's findings about revocations. `level` is the source's level.
pub(super) async fn assess(catalog: &Catalog, source: &Admin, level: Level) -> Result<Vec<Finding>, Error> {
    let (missing, status) = futures::try_join!(missing(catalog, source), source.status())?;
    // During a rolling upgrade, the driver may reach another node than the dry run does.
    let is_upgraded = status.members.iter().all(|member| !member.binary.starts_with("0.3."));
    Ok(findings(catalog, level, missing.as_deref().filter(|_| is_upgraded)))
}

/// Describes the effect of a takeover on the result of [`missing`]. `source` is the source's level.
fn findings(catalog: &Catalog, source: Level, missing: Option<&[RevokedCertificate]>) -> Vec<Finding> {
    let own = &catalog.cluster.certificates;
    let Some(missing) = missing else {
        let may_use_tls = !own.members.is_empty() || !catalog.has(Feature::Revocation);
        let message = "revoked certificates may not be copied, because the source has nodes of release 0.3.0: compare \
                       `seachange tls revoked` in both clusters, and revoke the missing certificates at the destination";
        let finding = Finding::new(NOT_COPIED, FindingStatus::Warning, "", message.to_owned());
        return Vec::from_iter((may_use_tls && source >= Feature::Revocation.level()).then_some(finding));
    };
    let finding = |(revoked, obstacle): (&RevokedCertificate, Option<&str>)| {
        let name = &revoked.certificate.name;
        let Some(obstacle) = obstacle else {
            let message = format!("{revoked} is revoked at the source, and will be revoked at the destination");
            return Finding::new("revocation_copied", FindingStatus::Note, name, message);
        };
        let message = format!("{revoked} is revoked at the source, but the destination accepts it, because {obstacle}");
        Finding::new(NOT_COPIED, FindingStatus::Warning, name, message)
    };
    missing.iter().zip(obstacles(catalog, missing)).map(finding).collect()
}

/// Returns, for each certificate, the reason why this cluster cannot revoke it.
fn obstacles(catalog: &Catalog, missing: &[RevokedCertificate]) -> Vec<Option<&'static str>> {
    let own = &catalog.cluster.certificates;
    let mut capacity = limits::REVOKED_CERTIFICATES_MAX.saturating_sub(own.revoked.len());
    let obstacle = |revoked: &RevokedCertificate| {
        if !catalog.has(Feature::Revocation) {
            Some("its level does not support revocations")
        } else if own.members.values().any(|it| it.key == revoked.certificate.key) {
            Some("one of its members uses that key")
        } else if capacity == 0 {
            Some("its list of revoked certificates is full")
        } else {
            capacity -= 1;
            None
        }
    };
    missing.iter().map(obstacle).collect()
}

impl TakeoverDriver {
    /// Revokes the certificates that only the source has revoked. A refusal does not prevent the takeover.
    pub(super) async fn copy_revocations(&self, catalog: &Catalog, source: &Admin) -> StepOutcome {
        if !catalog.has(Feature::Revocation) {
            return Ok(());
        }
        let missing = missing(catalog, source).await?.unwrap_or_default();
        let mut uncopied = 0_usize;
        for (obstacle, revoked) in obstacles(catalog, &missing).into_iter().zip(missing) {
            let body = Body::ChangeRevocation(ChangeRevocation::Revoke {
                certificate: revoked.certificate,
                reason: revoked.reason,
            });
            // Proposals that are certain to be refused would use up the hold time.
            if obstacle.is_some() || matches!(self.commands.propose(body).await?, Decision::Refused { .. }) {
                uncopied += 1;
            }
        }
        if uncopied > 0 {
            warn!(
                uncopied,
                "this cluster accepts certificates that the source has revoked: compare `seachange tls revoked`"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use machine::{CertificateId, Digest, NodeId, TimeMs};

    use super::*;

    #[test]
    fn uncopied_revocation_is_a_warning() {
        let revoked = [RevokedCertificate {
            certificate: CertificateId {
                name: "guest".into(),
                fingerprint: Digest([1; 32]),
                key: Digest([2; 32]),
                expires: TimeMs(0),
            },
            time: TimeMs(0),
            reason: String::new(),
        }];
        let warns = |catalog: &Catalog, missing| {
            findings(catalog, Level(3), missing)
                .iter()
                .any(|it| it.code == NOT_COPIED)
        };
        let mut catalog = Catalog::default();
        catalog.cluster.level = Level(2);
        assert!(warns(&catalog, Some(&revoked[..])));
        catalog.cluster.level = Level(3);
        assert!(!warns(&catalog, Some(&revoked[..])) && !warns(&catalog, None));
        catalog
            .cluster
            .certificates
            .members
            .insert(NodeId(1), revoked[0].certificate.clone());
        assert!(warns(&catalog, Some(&revoked[..])) && warns(&catalog, None));
    }
}
