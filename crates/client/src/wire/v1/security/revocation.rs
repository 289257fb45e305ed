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

/// The request body of `POST /v1/tls/revocations`. Set exactly one of `certificate` and `member`.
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
}
