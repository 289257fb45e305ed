use serde::{Deserialize, Serialize};

/// The response to `GET /v1/tls/revocations`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RevocationList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The revoked certificates, oldest revocation first.
    pub revocations: Vec<RevocationRecord>,
}

/// A revoked certificate. Nodes reject every certificate with the same key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RevocationRecord {
    /// The certificate's SHA-256 fingerprint.
    pub fingerprint: String,
    /// The principal or node for which the certificate was issued.
    pub name: String,
    /// The certificate's expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The time of the revocation, in milliseconds since the Unix epoch.
    pub revoked_ms: u64,
    /// The administrator's reason, or an empty string.
    pub reason: String,
}

/// The request body of `POST /v1/tls/revocations`. Set exactly one of `certificate`, `member` and `identity`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct RevocationRequest {
    /// The certificate in PEM format. Of a chain, only the first certificate is revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// The name or id of a removed member, whose last certificate is revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The certificate's identifying data. A cluster passes on the revocation of a removed member in this form.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<CertificateIdentity>,
    /// The reason, which is stored with the revocation and in the audit stream.
    pub reason: String,
}

impl RevocationRequest {
    /// Returns a request to revoke a certificate in PEM format.
    #[must_use]
    pub fn of_certificate(pem: impl Into<String>) -> RevocationRequest {
        RevocationRequest {
            certificate: Some(pem.into()),
            ..RevocationRequest::default()
        }
    }

    /// Returns a request to revoke the last certificate of the removed member with this name or id.
    #[must_use]
    pub fn of_removed_member(member: impl Into<String>) -> RevocationRequest {
        RevocationRequest {
            member: Some(member.into()),
            ..RevocationRequest::default()
        }
    }

    /// Sets the reason.
    #[must_use]
    pub fn with_reason(self, reason: impl Into<String>) -> RevocationRequest {
        let reason = reason.into();
        RevocationRequest { reason, ..self }
    }
}

/// The response to `POST /v1/tls/revocations`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CertificateRevoked {
    /// The index of the log entry that revoked the certificate.
    pub index: u64,
    /// The SHA-256 fingerprint under which the revocation is listed.
    pub fingerprint: String,
    /// The principal or node for which that certificate was issued.
    pub name: String,
    /// The result in this cluster and in the other clusters of its migrations. Release 0.3.0 omits it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterOutcome>,
}

/// The data that identifies a certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CertificateIdentity {
    /// The certificate's SHA-256 fingerprint.
    pub fingerprint: String,
    /// The SHA-256 hash of its public key, in hexadecimal.
    pub key_hash: String,
    /// The principal or node for which it was issued.
    pub name: String,
    /// Its expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
}

/// The response to a request that changes access control.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AccessChanged))]
#[non_exhaustive]
pub struct AccessOutcome {
    /// The log index at which the change takes effect.
    pub index: u64,
    /// For a revoked token or a reinstated certificate, the result in this cluster and in the other clusters of its
    /// migrations. Releases up to 0.3.0 omit it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterOutcome>,
}

impl AccessOutcome {
    /// Returns the outcome of the log entry at `index`.
    #[must_use]
    pub fn at(index: u64) -> AccessOutcome {
        AccessOutcome {
            index,
            clusters: Vec::new(),
        }
    }
}

/// The result of a revocation or a reinstatement in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterOutcome {
    /// The cluster's id.
    pub cluster: String,
    /// The HTTP addresses of its nodes.
    pub addresses: Vec<String>,
    /// Whether the change is known to be in effect there. If not, repeat the request at that cluster.
    pub applied: bool,
    /// The reason that the change was not applied, or an empty string.
    pub reason: String,
}
