//! `/v1/tls/revocations`: revokes individual certificates, and reinstates them.

use axum::Json;
use axum::extract::Request;
use client::wire::{
    AccessOutcome, CertificateIdentity, CertificateRevoked, Code, RevocationList, RevocationRecord, RevocationRequest,
};
use credentials::Certificate;
use machine::{Catalog, CertificateId, Digest, Index, RevokedCertificate, TimeMs};

use super::authenticate::authorization;
use super::propagation::{self, CredentialChange};
use crate::codes::{ApiError, from_rejection};
use crate::http::check_numbers;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::UrlPath;
use crate::routing::forward::Forward;
use crate::routing::proxy::HOPS_HEADER;
use crate::routing::successor;
use crate::service::handler::ClientCertificate;
use crate::service::{Api, Written};

/// List the revoked certificates
#[utoipa::path(
    get, path = "/v1/tls/revocations", tag = "access", operation_id = "list_revocations",
    responses((status = 200, description = "The revoked certificates, oldest revocation first.", body = RevocationList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<RevocationList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let mut list = RevocationList::default();
    list.index = index.0;
    list.revocations = catalog.revoked_certificates().map(record).collect();
    list.revocations.sort_by_key(|record| record.revoked_ms);
    Ok(Json(list))
}

fn record(revoked: &RevokedCertificate) -> RevocationRecord {
    let mut record = RevocationRecord::default();
    record.fingerprint = revoked.certificate.fingerprint.to_string();
    record.name.clone_from(&revoked.certificate.name);
    record.expires_ms = revoked.certificate.expires.0;
    record.revoked_ms = revoked.time.0;
    record.reason.clone_from(&revoked.reason);
    record
}

/// Revoke a certificate
///
/// Each node then rejects every certificate with the same key, on all of its ports and also on open connections. The
/// certificate of a current member or of the caller cannot be revoked. Requires level 3.
///
/// The request also applies to the other cluster of a migration, unless it has the header `Seachange-Here`. Check
/// `clusters` in the response for a cluster that did not apply it.
#[utoipa::path(
    post, path = "/v1/tls/revocations", tag = "access", operation_id = "revoke_certificate",
    request_body(content = RevocationRequest, description = "The certificate, or a removed member.", example = json!({"member": "c", "reason": "decommissioned"})),
    responses((status = 200, description = "The revoked certificate.", body = CertificateRevoked), ControlProblems),
)]
pub(crate) async fn revoke(
    api: Api,
    ClientCertificate(presented): ClientCertificate,
    request: Request,
) -> Result<Written<CertificateRevoked>, ApiError> {
    let request = api.buffer_json(request, "this body").await?;
    let input: RevocationRequest = request.parse_json("{\"certificate\"} or {\"member\"}")?;
    let certificate = match (&input.certificate, &input.member, &input.identity) {
        (Some(pem), None, None) => from_pem(pem)?,
        (None, Some(member), None) => match of_removed_member(&api.fresh_catalog().await?.1, member) {
            Ok(certificate) => certificate,
            // The name may be that of one of the successor's former members.
            Err(_) if api.router.successor(&request).is_some() => {
                let mut original = request.to_original_request()?;
                original.headers_mut().insert(HOPS_HEADER, request.cluster_hops.into());
                return successor::forward(&api.router, original).await.map(Written::Forwarded);
            }
            Err(error) => return Err(error),
        },
        (None, None, Some(identity)) => from_identity(identity)?,
        _ => {
            let message = "specify exactly one of {\"certificate\": a certificate in PEM} or {\"member\": a removed \
                           member}; nothing was done";
            return Err(ApiError::malformed(message));
        }
    };
    if may_lock_out(&request, presented.as_deref(), &certificate) {
        let reason = "this request may depend on that certificate, so revoking it could leave the cluster without an \
                      administrator: connect directly to a node with a token or another certificate, and try again";
        return Err(from_rejection("last_administrator", reason));
    }
    let change = CredentialChange::RevokeCertificate {
        certificate: certificate.clone(),
        reason: input.reason,
        is_member: input.member.is_some(),
    };
    let outcome = propagation::apply(&api, request, change).await?;
    // The key may have been revoked earlier, with another certificate.
    let catalog = api.cluster.catalog();
    let listed = catalog.cluster.certificates.revoked.get(&certificate.key);
    let listed = listed.map_or(&certificate, |revoked| &revoked.certificate);
    let mut response = CertificateRevoked::default();
    response.index = outcome.index;
    response.fingerprint = listed.fingerprint.to_string();
    response.name.clone_from(&listed.name);
    response.clusters = outcome.clusters;
    Ok(Written::Applied(Index(outcome.index), response))
}

fn from_identity(identity: &CertificateIdentity) -> Result<CertificateId, ApiError> {
    let bytes_max = machine::limits::PRINCIPAL_BYTES_MAX;
    let key = Digest::parse(&identity.key_hash).filter(|_| identity.name.len() <= bytes_max);
    let key = key.ok_or_else(|| {
        ApiError::malformed(format!(
            "`identity` requires a SHA-256 `key_hash` and a `name` of at most {bytes_max} bytes; nothing was done"
        ))
    })?;
    check_numbers([Some(identity.expires_ms)])?;
    Ok(CertificateId {
        fingerprint: parse_fingerprint(&identity.fingerprint)?,
        name: identity.name.clone(),
        key,
        expires: TimeMs(identity.expires_ms),
    })
}

fn from_pem(pem: &str) -> Result<CertificateId, ApiError> {
    let certificate = Certificate::first_in_pem(pem);
    let certificate = certificate.map_err(|error| ApiError::malformed(format!("{error}; nothing was done")))?;
    if certificate.is_authority {
        return Err(ApiError::malformed(format!(
            "{:?} is a certificate authority, which cannot be revoked: use `seachange tls distrust`; nothing was done",
            certificate.name
        )));
    }
    Ok(CertificateId {
        fingerprint: parse_fingerprint(&certificate.fingerprint)?,
        name: certificate.name,
        key: Digest(certificate.key_hash),
        expires: TimeMs(certificate.expires_ms),
    })
}

/// Returns the certificate of the most recently removed member with this name or id.
fn of_removed_member(catalog: &Catalog, member: &str) -> Result<CertificateId, ApiError> {
    let mut removed = catalog.cluster.certificates.removed.iter();
    let found = removed.rfind(|former| former.member == member || former.node.to_string() == member);
    found.map(|former| former.certificate.clone()).ok_or_else(|| {
        let detail = format!(
            "the cluster has no certificate of a removed member {member:?}: remove the member first (seachange \
             members remove), or specify the certificate's file; nothing was done"
        );
        ApiError::new(Code::ChangeRefused, detail)
    })
}

/// Returns whether the caller might be unable to repeat this request after the revocation. If not, the cluster retains
/// at least one administrator: the caller.
fn may_lock_out(request: &Forward, presented: Option<&Certificate>, revoked: &CertificateId) -> bool {
    if presented.is_some_and(|presented| presented.key_hash == revoked.key.0) {
        return true;
    }
    // A follower has made this check before it forwarded the request.
    if request.from_peer || authorization(&request.headers).is_some() {
        return false;
    }
    // A relay passes on only the name in its client's certificate.
    let caller = request.principal().caller;
    caller.is_some_and(|caller| caller.name == revoked.name && presented.is_none_or(|own| own.name != caller.name))
}

/// Reinstate a revoked certificate
///
/// The request also applies to the other cluster of a migration, unless it has the header `Seachange-Here`. Check
/// `clusters` in the response for a cluster that did not apply it.
#[utoipa::path(
    delete, path = "/v1/tls/revocations/{fingerprint}", tag = "access", operation_id = "reinstate_certificate",
    params(("fingerprint" = String, Path, description = "The SHA-256 fingerprint, as listed by `GET /v1/tls/revocations`.")),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn reinstate(
    api: Api,
    UrlPath(fingerprint): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let fingerprint = parse_fingerprint(&fingerprint)?;
    let outcome = propagation::apply(&api, request, CredentialChange::Reinstate(fingerprint)).await?;
    Ok(Written::Applied(Index(outcome.index), outcome))
}

fn parse_fingerprint(text: &str) -> Result<Digest, ApiError> {
    Digest::parse(&text.replace(':', "")).ok_or_else(|| {
        ApiError::malformed(format!(
            "{text:?} is not a SHA-256 certificate fingerprint: `seachange tls revoked` lists them; nothing was done"
        ))
    })
}
