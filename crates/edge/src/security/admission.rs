//! `/v1/admission`: the names under which nodes may join.

use axum::Json;
use axum::extract::Request;
use client::wire::{AccessOutcome, AdmissionInfo, AdmissionRequest, MemberCertificate};
use machine::{Body, CertificateId, ChangeAdmission, Index, NodeId};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::UrlPath;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

/// Get the admitted names
///
/// Also returns the certificates of the current members and of the most recently removed ones.
#[utoipa::path(
    get, path = "/v1/admission", tag = "access", operation_id = "show_admission",
    responses((status = 200, description = "The admitted names and the members' certificates.", body = AdmissionInfo), CatalogProblems),
)]
pub(crate) async fn show(api: Api) -> Result<Json<AdmissionInfo>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let (admission, certificates) = (&catalog.cluster.admission, &catalog.cluster.certificates);
    let record = |node: NodeId, name: String, certificate: &CertificateId| {
        let mut record = MemberCertificate::default();
        record.node = node.0;
        record.name = name;
        record.fingerprint = certificate.fingerprint.to_string();
        record.revoked = certificates.revoked.contains_key(&certificate.key);
        record
    };
    let members = certificates.members.iter();
    let members = members.map(|(node, certificate)| record(*node, catalog.node_name(*node), certificate));
    let removed = certificates.removed.iter();
    let removed = removed.map(|former| record(former.node, former.member.clone(), &former.certificate));
    let mut info = AdmissionInfo::default();
    info.index = index.0;
    info.restricted = admission.restricted;
    info.names = admission.names.iter().cloned().collect();
    info.members = members.collect();
    info.removed = removed.collect();
    Ok(Json(info))
}

/// Restrict joining to admitted names, or end the restriction
///
/// Starting the restriction admits the names of the current members. A new node then requires an admitted name, and a
/// certificate for that name. Requires level 3.
#[utoipa::path(
    put, path = "/v1/admission", tag = "access", operation_id = "restrict_joining",
    request_body(content = AdmissionRequest, description = "Whether to restrict joining.", example = json!({"restricted": true})),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn set(api: Api, request: Request) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer_json(request, "this body").await?;
    let input: AdmissionRequest = request.parse_json("{\"restricted\"}")?;
    let requested = if input.restricted {
        ChangeAdmission::Restrict
    } else {
        ChangeAdmission::Open
    };
    change(&api, request, requested).await
}

/// Admit a node name
#[utoipa::path(
    put, path = "/v1/admission/names/{name}", tag = "access", operation_id = "admit_node",
    params(("name" = String, Path, description = "The node's name.", example = "d")),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn admit(
    api: Api,
    UrlPath(name): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    change(&api, request, ChangeAdmission::Admit { name }).await
}

/// Withdraw the admission of a node name
///
/// A member with that name remains a member, but cannot rejoin if it loses its data.
#[utoipa::path(
    delete, path = "/v1/admission/names/{name}", tag = "access", operation_id = "withdraw_admission",
    params(("name" = String, Path, description = "The node's name.", example = "d")),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn withdraw(
    api: Api,
    UrlPath(name): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    change(&api, request, ChangeAdmission::Withdraw { name }).await
}

async fn change(api: &Api, request: Forward, requested: ChangeAdmission) -> Result<Written<AccessOutcome>, ApiError> {
    let response = |index: Index| AccessOutcome::at(index.0);
    api.commit(request, Body::ChangeAdmission(requested), true, response)
        .await
}
