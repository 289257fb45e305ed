//! Tests of the list of revoked certificates.

use super::admission::node;
use super::*;
use crate::limits::{REASON_BYTES_MAX, REVOKED_CERTIFICATES_MAX};
use crate::state::system::CATALOG_KEY;

fn certificate(serial: usize, key: usize) -> CertificateId {
    CertificateId {
        name: "b".into(),
        fingerprint: Digest::of(format!("certificate {serial}").as_bytes()),
        key: Digest::of(format!("key {key}").as_bytes()),
        expires: TimeMs(9000),
    }
}

impl Run {
    fn revoke(&mut self, certificate: CertificateId, reason: &str) -> &'static str {
        let reason = reason.to_owned();
        self.outcome_of(Body::ChangeRevocation(ChangeRevocation::Revoke { certificate, reason }))
    }

    fn report_certificate(&mut self, node: u64, certificate: CertificateId) -> &'static str {
        let node = NodeId(node);
        self.outcome_of(Body::ReportCertificate(ReportCertificate { node, certificate }))
    }
}

#[test]
fn key_of_a_member_cannot_be_revoked() {
    let mut run = Run::of_two();
    assert_eq!(run.report_certificate(9, certificate(1, 1)), "unknown_node");
    run.report_certificate(2, certificate(1, 1));
    assert_eq!(run.revoke(certificate(2, 1), ""), "security_invalid");
    run.report_certificate(2, certificate(3, 2));
    assert_eq!(run.revoke(certificate(1, 1), ""), "done");
    run.keep_voters(&[1]);
    let removed = run.machine.catalog().cluster.certificates.removed.clone();
    assert_eq!((removed.len(), &removed[0].certificate), (1, &certificate(3, 2)));
    assert_eq!(run.revoke(certificate(3, 2), ""), "done");
}

#[test]
fn revocation_is_idempotent_and_reversible() {
    let mut run = Run::of_two();
    assert_eq!(run.revoke(certificate(1, 1), "stolen"), "done");
    assert_eq!(run.revoke(certificate(2, 1), "again"), "done");
    let revoked = run.machine.catalog().revoked_certificates();
    let reasons: Vec<&str> = revoked.map(|revoked| revoked.reason.as_str()).collect();
    assert_eq!(reasons, ["stolen"]);
    let fingerprint = certificate(1, 1).fingerprint;
    let reinstate = Body::ChangeRevocation(ChangeRevocation::Reinstate { fingerprint });
    assert_eq!(run.outcome_of(reinstate.clone()), "done");
    assert_eq!(run.outcome_of(reinstate), "security_invalid");
    assert_eq!(run.machine.catalog().revoked_certificates().count(), 0);
}

#[test]
fn revocations_are_bounded() {
    let mut run = Run::of_two();
    let reason = "x".repeat(REASON_BYTES_MAX + 1);
    assert_eq!(run.revoke(certificate(0, 0), &reason), "reason_too_long");
    for number in 1..=REVOKED_CERTIFICATES_MAX {
        assert_eq!(run.revoke(certificate(number, number), ""), "done");
    }
    assert_eq!(run.revoke(certificate(0, 0), ""), "security_invalid");
}

#[test]
fn restore_retains_revocations_and_admissions() {
    let mut run = Run::of_two();
    run.report_certificate(2, certificate(2, 2));
    run.revoke(certificate(1, 1), "");
    run.control(Body::ChangeAdmission(ChangeAdmission::Restrict));
    let row = Row::system(run.machine.catalog().to_bytes());
    let (row, _) = restore_row(SYSTEM_TABLE, CATALOG_KEY, row, ClusterId(8), false, &node(1, "z")).unwrap();
    let restored = Catalog::from_bytes(&row.document).unwrap();
    assert_eq!(restored.revoked_certificates().count(), 1);
    assert!(restored.cluster.certificates.members.is_empty());
    assert!(restored.cluster.admission.restricted);
    assert!(restored.cluster.admission.names.iter().eq(["a", "b", "z"]));
}
