use serde::{Deserialize, Serialize};

/// The response to `GET /v1/admission`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AdmissionInfo {
    /// The log index that the response reflects.
    pub index: u64,
    /// Whether a new node requires an admitted name, and a certificate for that name.
    pub restricted: bool,
    /// The admitted names, in ascending order.
    pub names: Vec<String>,
    /// The certificates that the members have reported. A member without a certificate is omitted.
    pub members: Vec<MemberCertificate>,
    /// The last certificates of the most recently removed members, oldest first.
    pub removed: Vec<MemberCertificate>,
}

/// The certificate that a current or former member presents to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberCertificate {
    /// The member's id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The certificate's SHA-256 fingerprint.
    pub fingerprint: String,
    /// Whether the certificate's key is revoked.
    pub revoked: bool,
}

/// The request body of `PUT /v1/admission`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AdmissionRequest {
    /// Whether to restrict joining to the admitted names.
    pub restricted: bool,
}

impl AdmissionRequest {
    /// Returns a request to start or end the restriction.
    #[must_use]
    pub fn new(restricted: bool) -> AdmissionRequest {
        AdmissionRequest { restricted }
    }
}
