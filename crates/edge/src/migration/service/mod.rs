//! The workflows that start migrations and takeovers.

mod import;
mod migrations;
mod sync_schema;

use client::wire::{Code, Planned, TakeoverRequest};
use machine::{Body, PlanTakeover};

pub(super) use self::import::send_rows;
pub(super) use self::migrations::plan_migration;
use super::remote::{announce, cluster_of, other_cluster};
use crate::codes::ApiError;
use crate::http::check_numbers;
use crate::service::{Api, Call, RequestContext, Written};

/// The default time for which the source cluster may hold requests, in milliseconds.
pub(crate) const HOLD_MS: u64 = 5000;

/// Copies the source cluster's new tables and rules, and then plans the takeover.
pub(super) async fn plan_takeover(
    api: &Api,
    context: &RequestContext,
    call: Call<TakeoverRequest>,
) -> Result<Written<Planned>, ApiError> {
    let Call { input, request } = call;
    check_numbers([input.hold_ms])?;
    let source = other_cluster(api, &input.from)?;
    let cluster = cluster_of(&source).await?;
    if cluster == api.cluster.catalog().cluster.id {
        let message =
            "a cluster cannot take over from itself: specify the addresses of the other cluster; nothing was done";
        return Err(ApiError::new(Code::ChangeRefused, message));
    }
    announce(api, &source, cluster).await?;
    sync_schema::sync(api, context, &source, cluster, &input.leave_behind).await?;
    let plan = PlanTakeover {
        from: input.from,
        cluster,
        hold_ms: input.hold_ms.unwrap_or(HOLD_MS),
        excluded: input.leave_behind,
    };
    api.propose_plan(request, Body::PlanTakeover(plan)).await
}
