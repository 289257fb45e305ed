//! `POST /v1/handover/reports`: the leaders of two clusters exchange their health findings.

use axum::extract::Request;
use client::wire::ClusterReport;
use machine::migration::model::journal::JournalCursor;
use machine::migration::model::lineage::LineageStep;
use machine::{Action, Body, Index, Offset, PeerReport, Problem, Right};

use super::parse_cluster;
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::service::{Api, Written};

problems!(Problems: WRITE);

/// Exchange health reports with another cluster
///
/// The leader of a cluster that migrates from this one sends this request every second, so that the problems of a
/// migration show in the health of both clusters. A report expires after 15 seconds. Only a change of the sender's
/// members is written to the log.
#[utoipa::path(
    post, path = "/v1/handover/reports", tag = "migrations", operation_id = "exchange_reports",
    request_body(content = ClusterReport, description = "The sender's report.", example = json!({"cluster": "5a1b5c0742b2b1ad", "applications": ["ledger"], "problems": []})),
    responses((status = 200, description = "This cluster's report for the sender.", body = ClusterReport), Problems),
)]
pub(crate) async fn exchange(api: Api, request: Request) -> Result<Written<ClusterReport>, ApiError> {
    let request = api.buffer_json(request, "a report").await?;
    let received: ClusterReport = request.parse_json("{\"cluster\", \"applications\", \"problems\"}")?;
    let sender = parse_cluster(&received.cluster)?;
    if let Some(response) = api.forward_to_leader(request.clone()).await? {
        return Ok(Written::Forwarded(response));
    }
    let problems = received.problems.into_iter().map(|it| (it.code, it.cause));
    let mut report = PeerReport::from_codes(received.applications, problems);
    let catalog = api.cluster.catalog();
    for position in received.journals {
        let (history, since, offset) = (position.history, Index(position.since), Offset(position.offset));
        if catalog.journals.contains_key(&position.application) {
            let cursor = JournalCursor { history, since, offset };
            report.journals.insert(position.application, cursor);
        }
    }
    let own = api.cluster.exchange_reports(sender, report);
    let problems = own.problems.into_iter();
    let problems = problems.filter_map(|Problem { kind, message }| Some((kind.shared_code()?, message)));
    let mut response = ClusterReport::new(catalog.cluster.id.name(), own.applications, problems);
    response.addresses = catalog.member_addresses();
    // Clients' credentials are forwarded to these addresses, so only a request with this right can change them.
    let may_vouch = catalog.allows(request.principal().caller.as_ref(), &Action::to(Right::Vouch));
    if !may_vouch || !catalog.has_new_members(sender, &received.addresses) {
        return Ok(Written::Unchanged(response));
    }
    let (cluster, addresses) = (sender, received.addresses);
    let body = Body::StepLineage(LineageStep::RecordMembers { cluster, addresses });
    api.commit(request, body, true, |_| response).await
}
