//! `/v1/handover`: the source cluster's side of a takeover.

pub(crate) mod lineage;
mod lower_level;
pub(crate) mod peers;
pub(crate) mod reports;
pub(crate) mod revert_dry_run;
mod stale;
pub(crate) mod take_back;

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use client::wire::{
    COPY_OF_HEADER, CarriedParameters, Code, ConfirmedReopenRequest, HandoverDecided, HandoverRecord, HandoverRequest,
    HandoverStepName, RESTORED_FROM_HEADER, SUCCESSORS_HEADER, ServedBy,
};
use machine::log::codec::Codec;
use machine::{
    Body, Catalog, ChangeId, ClusterId, Consistency, Decision, HandOver, HandoverStep, Index, Serving, Stage, Subject,
    Successors,
};

use super::remote::other_cluster;
use crate::codes::{self, ApiError};
use crate::http::error_sets::{BarrierProblems, READ, WRITE, problems};
use crate::http::extract::{Parameters, UrlQuery};
use crate::http::{check_numbers, cursor};
use crate::routing::forward::Forward;
use crate::routing::router::Routed;
use crate::service::{Api, Written};

problems!(StepProblems: WRITE, &[Code::ChangeRefused, Code::WrongCluster]);
problems!(ClientStateProblems: READ);

impl Parameters for CarriedParameters {
    const NAMES: &'static [&'static str] = &["behind"];
}

/// Show which cluster serves this cluster's clients
///
/// Either this cluster serves them, or another cluster has taken over. After a takeover, this cluster forwards all
/// requests for applications and their data to the other cluster. With the header `Seachange-Here: 1`, it serves such a
/// request from its own data instead.
#[utoipa::path(
    get, path = "/v1/handover", tag = "migrations", operation_id = "show_handover",
    responses((status = 200, description = "The serving cluster.", body = HandoverRecord), BarrierProblems),
)]
pub(crate) async fn show(api: Api) -> Result<Response, ApiError> {
    let index = api.read_barrier(Consistency::Linearizable).await?;
    let catalog = api.cluster.catalog();
    let (served_by, fence) = match &catalog.cluster.service.serving {
        Serving::Here => (ServedBy::Itself, None),
        Serving::Fenced { fence } => (ServedBy::Undecided, Some(fence)),
        Serving::TakingOver { .. } | Serving::Unresolved { .. } => (ServedBy::Undecided, None),
        Serving::HandedOver { fence, .. } => (ServedBy::Another, Some(fence)),
    };
    let record = HandoverRecord {
        index: index.0,
        cluster: catalog.cluster.id.name(),
        served_by,
        other: fence.map(|fence| fence.to.name()),
        addresses: fence.map(|fence| fence.addresses.clone()).unwrap_or_default(),
        predecessors: catalog
            .cluster
            .service
            .predecessors
            .iter()
            .map(|one| one.name())
            .collect(),
    };
    let restored_from = Vec::from_iter(catalog.lineage.restored_from.iter().map(|one| one.name()));
    let origin = (!restored_from.is_empty()).then(|| [(RESTORED_FROM_HEADER, restored_from.join(","))]);
    let source = catalog.copied_cluster().map(|source| [(COPY_OF_HEADER, source.name())]);
    Ok((
        [(SUCCESSORS_HEADER, successors(&catalog))],
        origin,
        source,
        Json(record),
    )
        .into_response())
}

pub(super) fn parse_cluster(id: &str) -> Result<ClusterId, ApiError> {
    let invalid = |_| ApiError::malformed(format!("{id:?} is not a valid cluster id; the request had no effect"));
    u64::from_str_radix(id, 16).map(ClusterId).map_err(invalid)
}

/// Lists the clusters that have taken over from this one, as far as the retained changes show.
fn successors(catalog: &Catalog) -> String {
    let earlier = catalog.changes.values().filter_map(|change| {
        let Subject::Takeover(takeover) = &change.subject else {
            return None;
        };
        (takeover.is_reverse() || change.stage == Stage::Reverted).then_some(takeover.plan.cluster)
    });
    let current = catalog.cluster.service.successor().map(|fence| fence.to);
    let names: BTreeSet<String> = earlier.chain(current).map(|cluster| cluster.name()).collect();
    Vec::from_iter(names).join(",")
}

/// Hand over to another cluster
///
/// The leader of the target cluster sends this request. After a `fence`, this cluster holds client requests for at most
/// a few seconds. `commit` makes the target cluster serve. After `lift`, or if neither step arrives in time, this
/// cluster resumes serving. A `fence` for a takeover that has ended is rejected.
#[utoipa::path(
    post, path = "/v1/handover", tag = "migrations", operation_id = "hand_over",
    request_body(content = HandoverRequest, description = "The target cluster and the step.", example = json!({
        "cluster": "850f34d3569e2d1d", "to": "5a1b5c0742b2b1ad", "change": 12, "step": "fence", "addresses": ["127.0.0.1:8001"], "hold_ms": 5000
    })),
    responses((status = 200, description = "The index of the log entry that applied the step.", body = HandoverDecided), StepProblems),
)]
pub(crate) async fn step(api: Api, request: Request) -> Result<Written<HandoverDecided>, ApiError> {
    let request = api.buffer_json(request, "a step").await?;
    let form = "{\"cluster\", \"to\", \"change\", \"step\", \"fence\", \"addresses\", \"hold_ms\"}";
    let requested: HandoverRequest = request.parse_json(form)?;
    check_numbers([Some(requested.change), requested.fence, requested.hold_ms])?;
    let to = parse_cluster(&requested.to)?;
    let own = api.cluster.catalog().cluster.id.name();
    if requested.cluster != own {
        let detail = format!(
            "this is cluster {own}, but the request is for cluster {}; the request had no effect",
            requested.cluster
        );
        return Err(ApiError::new(Code::WrongCluster, detail));
    }
    let fence = requested.fence.map(Index);
    let missing = || ApiError::malformed("`commit` requires the `fence` field; the request had no effect");
    let step = match requested.step {
        HandoverStepName::Fence => HandoverStep::Fence {
            addresses: requested.addresses,
            hold_ms: requested.hold_ms.unwrap_or(super::service::HOLD_MS),
        },
        HandoverStepName::Commit => HandoverStep::Commit {
            fence: fence.ok_or_else(missing)?,
        },
        HandoverStepName::Lift => HandoverStep::Lift { fence },
        HandoverStepName::Announce => HandoverStep::Announce {
            addresses: requested.addresses,
        },
    };
    let change = ChangeId(requested.change);
    propose_unless_stale(&api, request, HandOver { to, change, step }, fence).await
}

/// Routes the request to the leader, which checks it before every attempt: a request that was held may have become stale.
async fn propose_unless_stale(
    api: &Api,
    request: Forward,
    requested: HandOver,
    known_fence: Option<Index>,
) -> Result<Written<HandoverDecided>, ApiError> {
    let (body, catalog) = (Body::HandOver(requested.clone()), api.cluster.catalog());
    api.authenticator
        .precheck_entry(&request.principal(), &body.required_action(&catalog))?;
    let bytes = request.body.len();
    let work = api.pending_write(request, bytes, true);
    let propose = |step| {
        let body = work.request.attribute(Body::HandOver(step), &api.cluster.catalog());
        api.cluster.propose(body)
    };
    let attempt = || async {
        match stale::check(api, &requested, known_fence).await? {
            Ok(checked) => lower_level::propose_unless_lossy(api, checked, &propose).await,
            Err(error) => Ok(error),
        }
    };
    match api.router.route(&work, attempt).await? {
        Routed::Local(Decision::Done { index }) => Ok(Written::Applied(index, HandoverDecided { index: index.0 })),
        Routed::Local(Decision::Refused { code, reason }) => Err(codes::from_rejection(code, &reason)),
        Routed::Local(decision) => Err(codes::unexpected(&decision)),
        Routed::Remote(response) => {
            api.wait_for_forwarded(response.headers()).await;
            Ok(Written::Forwarded(response))
        }
    }
}

/// Resume serving after losing the successor
///
/// Use this if the cluster that took over is lost. This cluster resumes with all data from before the takeover, and
/// with the later writes that were replicated back to it. Any other write that the successor acknowledges is lost, so
/// the successor must be down permanently. A cluster that does not respond may only be paused or cut off, so the request
/// must name it in `destroyed`, and is rejected while it is reachable. `force` skips both checks.
#[utoipa::path(
    post, path = "/v1/handover/reopen", tag = "migrations", operation_id = "reopen",
    request_body(content = Option<ConfirmedReopenRequest>, description = "The confirmation.", example = json!({"destroyed": ["5a1b5c0742b2b1ad"]})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = HandoverDecided), StepProblems),
)]
pub(crate) async fn reopen(api: Api, request: Request) -> Result<Written<HandoverDecided>, ApiError> {
    let request = api.buffer(request, "a step").await?;
    let requested: ConfirmedReopenRequest = request.parse_optional_json("{\"destroyed\", \"force\"}")?;
    if !requested.force {
        require_destroyed(&api, &requested.destroyed).await?;
    }
    let body = Body::HandOver(HandOver {
        to: ClusterId(0),
        change: ChangeId(0),
        step: HandoverStep::Reopen,
    });
    api.commit(request, body, true, |index| HandoverDecided { index: index.0 })
        .await
}

/// Checks that every cluster that may be serving is unreachable, and that the operator has named it as destroyed.
async fn require_destroyed(api: &Api, named: &[String]) -> Result<(), ApiError> {
    let named = named.iter().map(|id| parse_cluster(id));
    let named = named.collect::<Result<BTreeSet<ClusterId>, ApiError>>()?;
    let others = api.fresh_catalog().await?.1.cluster.service.others();
    let detail = if let Some(address) = find_reachable_node(api, &others).await {
        format!(
            "the other cluster is reachable at {address}, and the writes that it has accepted since the takeover \
             would be lost: revert the takeover (seachange migrate revert), stop the other cluster permanently, or \
             set `force`; the request had no effect"
        )
    } else if let Some(other) = others.keys().find(|other| !named.contains(other)) {
        let other = other.name();
        format!(
            "cluster {other} does not respond, but it may still be serving clients: destroy it, and confirm that by \
             naming it in `destroyed` (seachange migrate reopen --destroyed {other}); the request had no effect"
        )
    } else {
        return Ok(());
    };
    Err(ApiError::new(Code::ChangeRefused, detail))
}

/// Returns the address of a reachable node of any of these clusters.
pub(crate) async fn find_reachable_node(api: &Api, clusters: &Successors) -> Option<String> {
    let probe = async |(cluster, address): (&ClusterId, &String)| {
        let remote = other_cluster(api, std::slice::from_ref(address)).ok()?;
        let status = remote.status().await.ok()?;
        (status.cluster == cluster.name()).then(|| address.clone())
    };
    let nodes = clusters
        .iter()
        .flat_map(|(cluster, addresses)| addresses.iter().map(move |address| (cluster, address)));
    let requested = futures::future::join_all(nodes.map(probe));
    requested.await.into_iter().flatten().next()
}

/// Read the client state for a takeover
///
/// Returns sessions, consumers and timers in the binary format that the target cluster reads, in pages of about 1 MiB.
#[utoipa::path(
    get, path = "/v1/handover/carried", tag = "migrations", operation_id = "read_carried",
    params(CarriedParameters),
    responses(
        (status = 200, description = "One page of client state.", body = Vec<u8>, content_type = "application/octet-stream"),
        ClientStateProblems,
    ),
)]
pub(crate) async fn client_state(
    api: Api,
    UrlQuery(parameters): UrlQuery<CarriedParameters>,
) -> Result<Vec<u8>, ApiError> {
    let behind =
        cursor::from_hex(&parameters.behind).ok_or_else(|| ApiError::malformed("`behind` is not a valid cursor"))?;
    api.read_barrier(Consistency::Linearizable).await?;
    let needs_fence = machine::migration::model::precopy::follows_fence(&behind);
    let page = api.cluster.client_state(behind).await?;
    // The page could otherwise have replies to commands whose rows the target lacks.
    if needs_fence && api.cluster.catalog().serves() {
        return Err(ApiError::new(
            Code::ChangeRefused,
            "the fence has been lifted, and this cluster serves again",
        ));
    }
    Ok(page.to_bytes())
}

/// Read the revoked certificates for a takeover
///
/// Returns them with the hashes of their keys, in the binary format that the target cluster reads.
#[utoipa::path(
    get, path = "/v1/handover/revocations", tag = "migrations", operation_id = "read_handover_revocations",
    responses(
        (status = 200, description = "All revoked certificates.", body = Vec<u8>, content_type = "application/octet-stream"),
        BarrierProblems,
    ),
)]
pub(crate) async fn revocations(api: Api) -> Result<Vec<u8>, ApiError> {
    api.read_barrier(Consistency::Linearizable).await?;
    Ok(Vec::from_iter(api.cluster.catalog().revoked_certificates().cloned()).to_bytes())
}
