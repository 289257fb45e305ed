use serde::{Deserialize, Serialize};

/// The response to `GET /v1/tls`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TlsInfo {
    /// The log index that the response reflects.
    pub index: u64,
    /// Whether the cluster requires TLS.
    pub only: bool,
    /// The responding node's certificate, or null if TLS is not enabled on the node.
    pub certificate: Option<CertificateRecord>,
    /// The certificate authorities (CAs) that the node trusts.
    pub authorities: Vec<CertificateRecord>,
    /// The reason that TLS cannot be required yet: this node or one of its recent clients still depends on plaintext.
    /// Null if there is no such dependency.
    pub against_only: Option<String>,
    /// The clients that sent requests to this node without TLS in the last minute.
    #[serde(default)]
    pub plaintext: Vec<PlaintextClient>,
}

/// A client host that connected without TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlaintextClient {
    /// The host's address.
    pub host: String,
    /// The time since the host's last request, in milliseconds.
    pub ago_ms: u64,
}

/// A summary of an X.509 certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CertificateRecord {
    /// The subject's common name.
    pub name: String,
    /// The host names and IP addresses for which the certificate is valid.
    pub hosts: Vec<String>,
    /// The certificate's issuer.
    pub issuer: String,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The certificate's SHA-256 fingerprint.
    pub fingerprint: String,
}

/// The request body of `POST /v1/tls`. Set exactly one of `only`, `trust` and `distrust`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
pub struct TlsRequest {
    /// Whether to require TLS for all connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<bool>,
    /// A CA certificate that every node should trust, in PEM format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<String>,
    /// The SHA-256 fingerprint of a CA certificate that nodes should stop trusting, even if it is in their configured
    /// files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distrust: Option<String>,
    /// Finalize the change automatically once it takes effect. Otherwise, the change can be reverted.
    pub finalize: bool,
}

impl TlsRequest {
    /// The `reason` of the error if the cluster already has the requested setting.
    pub const UNCHANGED: &'static str = "security_unchanged";
}
