use serde::{Deserialize, Serialize};

/// `GET /v1/tls`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TlsInfo {
    /// The index that the answer shows.
    pub index: u64,
    /// Whether the cluster takes nothing but TLS.
    pub only: bool,
    /// The certificate of the node that answers; none: it does not speak TLS.
    pub certificate: Option<CertificateRecord>,
    /// The authorities that it trusts.
    pub authorities: Vec<CertificateRecord>,
    /// Why this node could not do without plaintext yet, or who could not that has come to it lately; none: all could.
    pub against_only: Option<String>,
    /// Who has come to this node without TLS in the last minute.
    #[serde(default)]
    pub plaintext: Vec<PlaintextClient>,
}

/// A host that does not speak TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlaintextClient {
    /// Its address.
    pub host: String,
    /// How long ago it asked last.
    pub ago_ms: u64,
}

/// A certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CertificateRecord {
    /// Its common name.
    pub name: String,
    /// Host names and addresses that it is good for.
    pub hosts: Vec<String>,
    /// Who issued it.
    pub issuer: String,
    /// Until when it is good, milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// SHA-256 of it.
    pub fingerprint: String,
}

/// `POST /v1/tls`. Give one of the first three.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
pub struct TlsRequest {
    /// Whether nothing but TLS is to be taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<bool>,
    /// The certificate of an authority that every node is to trust, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<String>,
    /// SHA-256 of that of one that none is to trust any more, whatever its files say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distrust: Option<String>,
    /// Finalize by itself once it is so; else it can be taken back.
    pub finalize: bool,
}
