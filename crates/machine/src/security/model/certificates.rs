//! The certificates that the cluster knows individually: those of its members, and those that are revoked.

use std::collections::BTreeMap;

use crate::{Digest, NodeId, TimeMs, record, variants};

/// The properties by which the cluster identifies and displays a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateId {
    /// The principal or node for which the certificate was issued.
    pub name: String,
    /// The SHA-256 hash of the certificate.
    pub fingerprint: Digest,
    /// The SHA-256 hash of the certificate's public key. Revocation compares keys, because anyone can derive a second
    /// valid ECDSA signature from the first, and thereby change the fingerprint.
    pub key: Digest,
    /// The end of the validity period.
    pub expires: TimeMs,
}
record!(CertificateId {
    name,
    fingerprint,
    key,
    expires
});

/// The record of a revocation. Nodes reject every certificate with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevokedCertificate {
    pub certificate: CertificateId,
    /// The log time of the revocation.
    pub time: TimeMs,
    /// The administrator's reason. It may be empty.
    pub reason: String,
}
record!(RevokedCertificate {
    certificate,
    time,
    reason
});

impl std::fmt::Display for RevokedCertificate {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let CertificateId { name, fingerprint, .. } = &self.certificate;
        write!(formatter, "certificate {fingerprint} of {name:?}")
    }
}

/// The last certificate that a node reported before it was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedCertificate {
    pub node: NodeId,
    /// The name of the member.
    pub member: String,
    pub certificate: CertificateId,
}
record!(RemovedCertificate {
    node,
    member,
    certificate
});

/// The cluster's record of individual certificates, available from level 3.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Certificates {
    /// The certificate that each registered node presents to its peers.
    pub members: BTreeMap<NodeId, CertificateId>,
    /// The certificates of the most recently removed members, oldest first.
    pub removed: Vec<RemovedCertificate>,
    /// The revoked certificates, by key.
    pub revoked: BTreeMap<Digest, RevokedCertificate>,
}
record!(Certificates {
    members,
    removed,
    revoked
});

/// An entry that revokes a certificate, or undoes a revocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeRevocation {
    /// Revokes a certificate. If its key is already revoked, the existing record remains.
    Revoke { certificate: CertificateId, reason: String },
    /// Deletes the revocation of the certificate with this fingerprint.
    Reinstate { fingerprint: Digest },
}
variants!(ChangeRevocation {
    1 Revoke { certificate, reason },
    2 Reinstate { fingerprint },
});

/// A node's report of the certificate that it presents to its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportCertificate {
    pub node: NodeId,
    pub certificate: CertificateId,
}
record!(ReportCertificate { node, certificate });
