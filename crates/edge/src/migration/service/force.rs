//! Makes this cluster serve although the source of its takeover is lost.

use client::wire::{Code, ForceRequest, StepTaken, TakeoverDryRun};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{
    Body, Catalog, ChangeId, ChangeStep, ClusterId, HandOver, HandoverStep, Index, Step, StepTakeover, Takeover,
    TakeoverStep,
};

use super::takeover::record;
use crate::codes::ApiError;
use crate::migration::handover;
use crate::routing::router::Routed;
use crate::service::{Api, Call, Written};

/// Returns the findings for serving without another cluster.
pub(crate) fn gaps(catalog: &Catalog, cluster: ClusterId) -> TakeoverDryRun {
    let mut findings = catalog.gaps(cluster);
    findings.sort_by_key(|finding| finding.status);
    let mut list = TakeoverDryRun::default();
    list.cluster = cluster.name();
    list.ready = findings.iter().all(|finding| finding.status != FindingStatus::Loss);
    list.findings = findings.into_iter().map(record).collect();
    list
}

/// Completes the takeover if its copies are exactly as of the fence. Otherwise, ends it and serves only the rows, events
/// and records, because the copied replies and offsets could refer to missing ones.
pub(crate) async fn force_takeover(
    api: &Api,
    change: ChangeId,
    call: Call<ForceRequest>,
) -> Result<Written<StepTaken>, ApiError> {
    let catalog = api.fresh_catalog().await?.1;
    let Some((_, takeover)) = catalog.takeover().filter(|(id, _)| *id == change) else {
        let message = format!("change {change} is not a takeover in progress; nothing was done");
        return Err(ApiError::new(Code::ChangeRefused, message));
    };
    let (source, addresses) = (takeover.plan.cluster, takeover.plan.from.clone());
    if let Some(address) = handover::find_reachable_node(api, &[(source, addresses)].into()).await {
        let message = format!(
            "the other cluster responds at {address}, and may still be serving: wait for it, or permanently stop \
                 its remaining nodes; nothing was done"
        );
        return Err(ApiError::new(Code::ChangeRefused, message));
    }
    require_accepted(&catalog.gaps(source), &call.input.accept)?;
    let mut bodies = match catalog.exact_fence(takeover) {
        Some(fence) => vec![step(change, TakeoverStep::Open { fence, forced: true })],
        None => abandonment(&catalog, change, takeover),
    };
    let taken = |index: Index| StepTaken {
        change: change.0,
        index: index.0,
    };
    let last = bodies.pop().unwrap_or(Body::Tick);
    for body in bodies {
        // The leader handles the whole request if it is forwarded.
        if let Routed::Remote(response) = api.propose(call.request.clone(), body, false).await? {
            return Ok(Written::Forwarded(response));
        }
    }
    api.commit(call.request, last, false, taken).await
}

fn step(change: ChangeId, step: TakeoverStep) -> Body {
    Body::StepTakeover(StepTakeover { change, step })
}

/// Returns the entries that end a takeover, and make this cluster serve without it.
fn abandonment(catalog: &Catalog, change: ChangeId, takeover: &Takeover) -> Vec<Body> {
    let cluster = takeover.plan.cluster;
    let reason = "an operator declared the source lost before the copies had reached its fence".to_owned();
    let mut bodies = vec![step(change, TakeoverStep::Fail { reason, lifted: true })];
    if takeover.is_reverse() {
        bodies.push(Body::HandOver(HandOver {
            to: ClusterId(0),
            change: ChangeId(0),
            step: HandoverStep::Reopen,
        }));
        return bodies;
    }
    bodies.extend(catalog.migrations_from(cluster).map(|(change, ..)| {
        Body::ChangeStep(ChangeStep {
            change,
            step: Step::Abort,
            reason: String::new(),
        })
    }));
    bodies
}

fn require_accepted(findings: &[Finding], accepted: &[String]) -> Result<(), ApiError> {
    let is_open =
        |it: &&Finding| it.status == FindingStatus::Loss && !accepted.iter().any(|name| it.is_covered_by(name));
    let open: Vec<_> = findings.iter().filter(is_open).collect();
    if open.is_empty() {
        return Ok(());
    }
    let messages = Vec::from_iter(open.iter().map(|it| it.message.as_str())).join("; ");
    let flags = Vec::from_iter(open.iter().map(|it| format!("--accept {}", it.name))).join(" ");
    let detail = format!(
        "the copy is incomplete, so nothing was done: {messages}. To serve it anyway, repeat the command with {flags}"
    );
    Err(ApiError::new(Code::ChangeRefused, detail))
}
