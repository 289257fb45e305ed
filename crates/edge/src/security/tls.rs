//! `/v1/tls`: shows and changes the cluster's TLS settings.

use axum::Json;
use axum::extract::Request;
use client::wire::{CertificateRecord, PlaintextClient, Planned, TlsInfo, TlsRequest};
use credentials::Certificate;
use machine::{Body, Digest, PlanSecurity, Security};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::service::{Api, Written};

/// Get the TLS settings
///
/// Returns the cluster's TLS settings, and this node's certificate and trusted certificate authorities.
#[utoipa::path(
    get, path = "/v1/tls", tag = "access", operation_id = "show_tls",
    responses((status = 200, description = "The settings and the node's certificate.", body = TlsInfo), CatalogProblems),
)]
pub(crate) async fn show(api: Api) -> Result<Json<TlsInfo>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let reloader = api.authenticator.tls();
    let only = environment::Security {
        only_secured: true,
        ..environment::Security::default()
    };
    let authorities = reloader.map(|reloader| reloader.authorities()).unwrap_or_default();
    let plaintext = reloader.map(|reloader| reloader.without_tls()).unwrap_or_default();
    let plaintext = plaintext.into_iter().map(|(host, ago)| PlaintextClient {
        host: host.to_string(),
        ago_ms: ago.as_millis() as u64,
    });
    Ok(Json(TlsInfo {
        index: index.0,
        only: catalog.cluster.security.tls_only,
        certificate: reloader.and_then(|reloader| reloader.own()).as_ref().map(record),
        authorities: authorities.iter().map(record).collect(),
        against_only: api.environment.network.stands_against(&only),
        plaintext: plaintext.collect(),
    }))
}

fn record(certificate: &Certificate) -> CertificateRecord {
    CertificateRecord {
        name: certificate.name.clone(),
        hosts: certificate.hosts.clone(),
        issuer: certificate.issuer.clone(),
        expires_ms: certificate.expires_ms,
        fingerprint: certificate.fingerprint.clone(),
    }
}

/// Change the TLS settings
///
/// The change takes effect once every voter and every recently connected client is compatible with it. `GET
/// /v1/changes/all` shows what it is waiting for. It can be reverted (`POST /v1/changes/{change}/revert`) until it is
/// finalized.
#[utoipa::path(
    post, path = "/v1/tls", tag = "access", operation_id = "plan_tls",
    request_body(content = TlsRequest, description = "The setting to change.", example = json!({"only": true})),
    responses((status = 200, description = "The change's id.", body = Planned), ControlProblems),
)]
pub(crate) async fn plan(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let request = api.buffer_json(request, "this body").await?;
    let input: TlsRequest = request.parse_json("{\"only\"}, {\"trust\"} or {\"distrust\"}")?;
    let (_, catalog) = api.fresh_catalog().await?;
    let finalize = input.finalize;
    let security = updated_security(catalog.cluster.security.clone(), input)?;
    let is_unchanged = security == catalog.cluster.security;
    let plan = Body::PlanSecurity(PlanSecurity { security, finalize });
    api.propose_plan(request, plan).await.map_err(|error| {
        // Apply has one code for every invalid plan, and the audit stream stores it.
        if is_unchanged && error.0.reason.as_deref() == Some("security_invalid") {
            error.with_reason(TlsRequest::UNCHANGED)
        } else {
            error
        }
    })
}

/// Returns the settings that result from applying the request to the current ones.
pub(crate) fn updated_security(mut security: Security, input: TlsRequest) -> Result<Security, ApiError> {
    match input {
        TlsRequest {
            only: Some(only),
            trust: None,
            distrust: None,
            ..
        } => security.tls_only = only,
        TlsRequest {
            only: None,
            trust: Some(pem),
            distrust: None,
            ..
        } => {
            let authorities = credentials::authorities_in(pem.as_bytes());
            for der in authorities.map_err(|error| ApiError::malformed(format!("{error}; nothing was done")))? {
                let digest = Digest(credentials::hash(&der));
                security.distrusted.remove(&digest);
                security.trusted.insert(digest, der.into());
            }
        }
        TlsRequest {
            only: None,
            trust: None,
            distrust: Some(fingerprint),
            ..
        } => {
            let digest = Digest::parse(&fingerprint.replace(':', "").to_ascii_lowercase()).ok_or_else(|| {
                let message = format!(
                    "{fingerprint:?} is not a SHA-256 certificate fingerprint: seachange cert show prints it; \
                         nothing was done"
                );
                ApiError::malformed(message)
            })?;
            security.trusted.remove(&digest);
            security.distrusted.insert(digest);
        }
        _ => {
            let message = "specify exactly one of {\"only\": true or false}, {\"trust\": a certificate in PEM} or \
                 {\"distrust\": its SHA-256}; nothing was done";
            return Err(ApiError::malformed(message));
        }
    }
    Ok(security)
}
