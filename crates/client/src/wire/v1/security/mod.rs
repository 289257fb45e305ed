//! Roles, tokens, TLS settings, admission and revocation.

mod access;
mod admission;
mod revocation;
mod tls;

pub use access::{
    AccessAllowed, AccessChanged, AccessCheck, AccessCheckParameters, AccessInfo, AccessRecovery, AccessRequest,
    RefusedList, RefusedRecord, RoleList, RoleRecord, RoleRequest, TokenCreated, TokenList, TokenRecord, TokenRequest,
};
pub use admission::{AdmissionInfo, AdmissionRequest, MemberCertificate};
pub use revocation::{
    AccessOutcome, CertificateIdentity, CertificateRevoked, ClusterOutcome, RevocationList, RevocationRecord,
    RevocationRequest,
};
pub use tls::{CertificateRecord, PlaintextClient, TlsInfo, TlsRequest};
