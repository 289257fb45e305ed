//! `POST /v1/handover/reports`: the leaders of two clusters exchange their health findings.

use axum::extract::Request;
use client::wire::ClusterReport;
use machine::{PeerReport, Problem};

use super::parse_cluster;
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::service::{Api, Written};

problems!(Problems: WRITE);

/// Exchange health reports with another cluster
///
/// The leader of a cluster that migrates from this one sends this request every second, so that the problems of a
/// migration show in the health of both clusters. A report is not written to the log, and expires after 15 seconds.
#[utoipa::path(
    post, path = "/v1/handover/reports", tag = "migrations", operation_id = "exchange_reports",
    request_body(content = ClusterReport, description = "The sender's report.", example = json!({"cluster": "5a1b5c0742b2b1ad", "applications": ["ledger"], "problems": []})),
    responses((status = 200, description = "This cluster's report for the sender.", body = ClusterReport), Problems),
)]
pub(crate) async fn exchange(api: Api, request: Request) -> Result<Written<ClusterReport>, ApiError> {
    let request = api.buffer_json(request, "a report").await?;
    let received: ClusterReport = request.parse_json("{\"cluster\", \"applications\", \"problems\"}")?;
    let sender = parse_cluster(&received.cluster)?;
    if let Some(response) = api.forward_to_leader(request).await? {
        return Ok(Written::Forwarded(response));
    }
    let problems = received.problems.into_iter().map(|it| (it.code, it.cause));
    let received = PeerReport::from_codes(received.applications, problems);
    let own = api.cluster.exchange_reports(sender, received);
    let problems = own.problems.into_iter();
    let problems = problems.filter_map(|Problem { kind, message }| Some((kind.shared_code()?, message)));
    let cluster = api.cluster.catalog().cluster.id.name();
    Ok(Written::Unchanged(ClusterReport::new(
        cluster,
        own.applications,
        problems,
    )))
}
