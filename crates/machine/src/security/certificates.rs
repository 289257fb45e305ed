//! Revocation of individual certificates. Apply only maintains the list: each node enforces it on its connections.

use crate::{
    Catalog, CertificateId, ChangeRevocation, Decision, Index, NodeId, RemovedCertificate, ReportCertificate,
    RevokedCertificate, TimeMs, limits, refused,
};

/// Revokes or reinstates a certificate, or rejects the request.
pub(crate) fn change(catalog: &mut Catalog, index: Index, time: TimeMs, request: ChangeRevocation) -> Decision {
    match request {
        ChangeRevocation::Revoke { certificate, reason } => {
            if catalog.cluster.certificates.revoked.contains_key(&certificate.key) {
                return Decision::Done { index };
            }
            if let Some(refusal) = revocation_refusal(catalog, &certificate, &reason) {
                return refusal;
            }
            let key = certificate.key;
            let record = RevokedCertificate {
                certificate,
                time,
                reason,
            };
            catalog.cluster.certificates.revoked.insert(key, record);
        }
        ChangeRevocation::Reinstate { fingerprint } => {
            let mut certificates = catalog.cluster.certificates.revoked.values();
            let Some(record) = certificates.find(|record| record.certificate.fingerprint == fingerprint) else {
                let reason = format!(
                    "certificate {fingerprint} is not revoked: `seachange tls revoked` lists the revoked certificates"
                );
                return refused("security_invalid", reason);
            };
            let key = record.certificate.key;
            catalog.cluster.certificates.revoked.remove(&key);
        }
    }
    Decision::Done { index }
}

fn revocation_refusal(catalog: &Catalog, certificate: &CertificateId, reason: &str) -> Option<Decision> {
    if reason.len() > limits::REASON_BYTES_MAX {
        let message = format!("the reason exceeds the limit of {} bytes", limits::REASON_BYTES_MAX);
        return Some(refused("reason_too_long", message));
    }
    let known = &catalog.cluster.certificates;
    if let Some((node, _)) = known.members.iter().find(|(_, own)| own.key == certificate.key) {
        let name = catalog.node_name(*node);
        let message = format!(
            "the certificate cannot be revoked, because member {name} uses its key: remove that member (seachange \
             members remove), or give it a certificate with a new key first"
        );
        return Some(refused("security_invalid", message));
    }
    if known.revoked.len() >= limits::REVOKED_CERTIFICATES_MAX {
        let message = format!(
            "the cluster is limited to {} revoked certificates: reinstate those that have expired, or replace the \
             certificate authority",
            limits::REVOKED_CERTIFICATES_MAX
        );
        return Some(refused("security_invalid", message));
    }
    None
}

/// Records the certificate that a node presents to its peers.
pub(crate) fn report(catalog: &mut Catalog, index: Index, report: ReportCertificate) -> Decision {
    let ReportCertificate { node, certificate } = report;
    if !catalog.cluster.nodes.contains_key(&node) {
        return refused("unknown_node", format!("node {node} is not registered"));
    }
    catalog.cluster.certificates.members.insert(node, certificate);
    Decision::Done { index }
}

impl Catalog {
    /// Returns the revoked certificates, in an unspecified but stable order.
    pub fn revoked_certificates(&self) -> impl Iterator<Item = &RevokedCertificate> {
        self.cluster.certificates.revoked.values()
    }

    /// Retains the certificate of a member that has been removed, so that it can be revoked without the file.
    pub(crate) fn retire_certificate(&mut self, node: NodeId, member: String) {
        let Some(certificate) = self.cluster.certificates.members.get(&node).cloned() else {
            return;
        };
        let certificates = &mut *self.cluster.certificates;
        certificates.members.remove(&node);
        certificates.removed.push(RemovedCertificate {
            node,
            member,
            certificate,
        });
        let excess = certificates.removed.len().saturating_sub(limits::NODES_MAX);
        certificates.removed.drain(..excess);
    }
}
