//! Planning of a takeover, and its dry run.

use client::Admin;
use client::wire::{Code, Planned, TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus, TakeoverRequest};
use machine::migration::model::assessment::{Finding, FindingStatus, refusal};
use machine::{Body, PlanTakeover};

use super::{HOLD_MS, sync_schema};
use crate::codes::{self, ApiError};
use crate::http::check_numbers;
use crate::migration::remainders;
use crate::migration::remote::{announce, cluster_of, other_cluster};
use crate::service::{Api, Call, RequestContext, Written};

/// A takeover that has been checked, but not planned.
struct Assessed {
    source: Admin,
    plan: PlanTakeover,
    findings: Vec<Finding>,
    /// The changes to this cluster that the findings announce.
    preparation: sync_schema::Preparation,
}

/// Checks a takeover, copies the source cluster's new tables and rules, and then plans it. If the check fails, neither
/// cluster is modified.
pub(crate) async fn plan_takeover(
    api: &Api,
    context: &RequestContext,
    call: Call<TakeoverRequest>,
) -> Result<Written<Planned>, ApiError> {
    let Call { input, request } = call;
    let assessed = assess(api, input).await?;
    if let Some(reason) = refusal(&assessed.findings) {
        let reason = format!("{reason}; nothing was changed");
        return Err(codes::from_rejection("takeover_invalid", &reason));
    }
    if let Some(wait) = assessed.findings.iter().find(|it| it.code == Finding::REVERSE_PENDING) {
        let detail = format!(
            "{}: try again when that has finished; nothing was changed",
            wait.message
        );
        return Err(codes::from_rejection(Finding::REVERSE_PENDING, &detail));
    }
    announce(api, &assessed.source, assessed.plan.cluster).await?;
    sync_schema::sync(api, context, &assessed.source, &assessed.plan, assessed.preparation).await?;
    api.propose_plan(request, Body::PlanTakeover(assessed.plan)).await
}

/// Lists what [`plan_takeover`] would leave behind, change or refuse.
pub(crate) async fn dry_run_takeover(api: &Api, input: TakeoverRequest) -> Result<TakeoverDryRun, ApiError> {
    let Assessed { plan, findings, .. } = assess(api, input).await?;
    let mut dry_run = TakeoverDryRun::default();
    dry_run.cluster = plan.cluster.name();
    dry_run.ready = refusal(&findings).is_none();
    dry_run.can_revert = findings.iter().all(|finding| finding.code != Finding::NO_REVERT);
    dry_run.findings = findings.into_iter().map(record).collect();
    Ok(dry_run)
}

async fn assess(api: &Api, input: TakeoverRequest) -> Result<Assessed, ApiError> {
    check_numbers([input.hold_ms])?;
    let source = other_cluster(api, &input.from)?;
    let cluster = cluster_of(&source).await?;
    let catalog = api.fresh_catalog().await?.1;
    if cluster == catalog.cluster.id {
        let message =
            "a cluster cannot take over from itself: specify the addresses of the other cluster; nothing was done";
        return Err(ApiError::new(Code::ChangeRefused, message));
    }
    let plan = PlanTakeover {
        from: input.from,
        cluster,
        hold_ms: input.hold_ms.unwrap_or(HOLD_MS),
        excluded: input.leave_behind,
    };
    let mut findings = api.cluster.assess_takeover(plan.clone()).await.map_err(|reason| {
        let detail = format!("the request to the other cluster failed: {reason}; this request had no effect");
        // The code is not retryable, because another node of this cluster would get the same result.
        ApiError::new(Code::ChangeRefused, detail)
    })?;
    let preparation = sync_schema::Preparation::of(&catalog, &source, cluster, &mut findings).await?;
    findings.extend(remainders::partial_rows(api, &catalog, cluster).await?);
    findings.sort_by_key(|finding| finding.status);
    Ok(Assessed {
        source,
        plan,
        findings,
        preparation,
    })
}

pub(super) fn record(finding: Finding) -> TakeoverFinding {
    let mut record = TakeoverFinding::default();
    record.code = finding.code.to_owned();
    record.status = match finding.status {
        FindingStatus::Blocked => TakeoverFindingStatus::Blocked,
        FindingStatus::Loss => TakeoverFindingStatus::Loss,
        FindingStatus::Accepted => TakeoverFindingStatus::Accepted,
        FindingStatus::Waiting => TakeoverFindingStatus::Waiting,
        FindingStatus::Change => TakeoverFindingStatus::Change,
        FindingStatus::Warning => TakeoverFindingStatus::Warning,
        FindingStatus::Unverified => TakeoverFindingStatus::Unverified,
        FindingStatus::Note => TakeoverFindingStatus::Note,
    };
    record.name = finding.name;
    record.count = finding.count;
    record.message = finding.message;
    record
}
