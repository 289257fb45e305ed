//! The dry run of a revert. The previous cluster computes the findings, because it is the one that would take over.
//!
//! As for the revert itself, the caller needs permissions only in the serving cluster, whose node asks the previous one.

use axum::Json;
use axum::extract::Request;
use client::wire::{
    Code, RemainderCounts, RevertRequest, TakeBackDryRunRequest, TakeoverDryRun, TakeoverFinding,
    TakeoverFindingStatus, TakeoverRequest,
};
use machine::migration::model::assessment::Finding;
use machine::{Catalog, ChangeId, ClusterId, Feature, Level, Stage};

use super::{parse_cluster, peers, take_back};
use crate::codes::ApiError;
use crate::http::error_sets::{ControlProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::limits::REVERT_DRY_RUN_TIME_MAX;
use crate::migration::remote::{identified, other_cluster_within, remote_error};
use crate::migration::{remainders, service};
use crate::service::Api;

problems!(Problems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// Check a revert without starting it
///
/// Lists what `POST /v1/takeovers/{takeover}/revert` would leave behind, change or refuse. Send this request to the cluster
/// that is serving. Its node asks the source cluster, which must run release 0.3.0 or later, and does not pass on the
/// caller's credentials. Neither cluster is modified.
#[utoipa::path(
    post, path = "/v1/takeovers/{takeover}/revert/dry-run", tag = "migrations", operation_id = "dry_run_revert",
    params(("takeover" = u64, Path, description = "The change's id.", example = 12)),
    request_body(content = Option<RevertRequest>, description = "Optional.", example = json!({"leave_behind": []})),
    responses((status = 200, description = "The findings.", body = TakeoverDryRun), Problems),
)]
pub(crate) async fn at_successor(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Json<TakeoverDryRun>, ApiError> {
    let request = api.buffer_json(request, "a revert").await?;
    let mut requested = TakeBackDryRunRequest::default();
    requested.revert = request.parse_optional_json("{\"hold_ms\", \"leave_behind\"}")?;
    let catalog = api.fresh_catalog().await?.1;
    let Some((stage, takeover)) = catalog.takeover_by_id(ChangeId(id)) else {
        return Err(ApiError::new(Code::UnknownChange, format!("there is no takeover {id}")));
    };
    let source = takeover.plan.cluster;
    let Some(addresses) = peers::find(&catalog, source).filter(|_| stage == Stage::Switched) else {
        let detail = format!("takeover {id} cannot be reverted, because it has not switched or has already ended");
        return Err(ApiError::new(Code::ChangeRefused, detail));
    };
    identified(&api, source, &addresses).await.map_err(remote_error)?;
    requested.cluster = catalog.cluster.id.name();
    let source = other_cluster_within(&api, &addresses, REVERT_DRY_RUN_TIME_MAX).map_err(remote_error)?;
    match source.dry_run_take_back(&requested).await {
        Err(error) if error.code() == Code::NotFound => {
            let detail = "the other cluster's release has no dry run: use `seachange migrate revert --dry-run`";
            Err(ApiError::new(Code::ChangeRefused, detail))
        }
        Ok(mut dry_run) => {
            let level = Level(source.level().await.map_err(remote_error)?.level);
            if level < Feature::Remainders.level() && catalog.has(Feature::Remainders) {
                let counts = remainders::counts(&api, &catalog).await?;
                let warnings = unreported(&dry_run, &counts, level);
                dry_run.findings.extend(warnings);
            } else if !has_sent_values(&catalog, takeover.plan.cluster) {
                let reason =
                    "The source was below level 4 after a cutover, so the destination may not have received them";
                let warnings = later_versions(&dry_run, reason);
                dry_run.findings.extend(warnings);
            }
            Ok(Json(dry_run))
        }
        Err(error) => Err(remote_error(error)),
    }
}

/// Returns whether this cluster has been at level 4 since it first took over from `source`. Release 0.3.0 sends no values.
fn has_sent_values(catalog: &Catalog, source: ClusterId) -> bool {
    catalog.changes.iter().all(|(id, change)| {
        let is_from_source = catalog
            .takeover_by_id(*id)
            .is_some_and(|(_, it)| it.plan.cluster == source);
        !is_from_source || catalog.has_had_since(Feature::Remainders, change.switch_index)
    })
}

fn warning(code: &str, name: String, message: String) -> TakeoverFinding {
    let mut finding = TakeoverFinding::default();
    (finding.code, finding.status) = (code.to_owned(), TakeoverFindingStatus::Warning);
    (finding.name, finding.message) = (name, message);
    finding
}

fn is_reported(dry_run: &TakeoverDryRun, codes: &[&str], name: &str) -> bool {
    let mut findings = dry_run.findings.iter();
    findings.any(|it| it.name == name && codes.contains(&it.code.as_str()))
}

/// Returns the warnings about values that stay in this cluster. A destination of release 0.3.0 does not know of them.
fn unreported(dry_run: &TakeoverDryRun, counts: &[RemainderCounts], level: Level) -> Vec<TakeoverFinding> {
    let mut warnings = Vec::new();
    for counts in counts.iter().filter(|it| it.displaced > 0) {
        let (table, count) = (format!("{}.{}", counts.application, counts.table), counts.displaced);
        let name = format!("{table}:remainders");
        if !is_reported(dry_run, &[Finding::REMAINDERS], &name) {
            let message = format!(
                "displaced values of table {table} stay behind, because the destination is at level {level} \
                 (remainders: {count})"
            );
            warnings.push(warning(Finding::REMAINDERS, name, message));
        }
    }
    let reason = format!("The destination is at level {level}, so its writes can also replace them there");
    warnings.extend(later_versions(dry_run, &reason));
    warnings
}

/// Returns a warning for each application that returns to an earlier version, unless the dry run has one.
fn later_versions(dry_run: &TakeoverDryRun, reason: &str) -> Vec<TakeoverFinding> {
    let earlier = dry_run.findings.iter().filter(|it| it.code == Finding::EARLIER_VERSION);
    let earlier =
        earlier.filter(|it| !is_reported(dry_run, &[Finding::LATER_VALUES, Finding::LOSSY_LAYOUTS], &it.name));
    let warnings = earlier.map(|TakeoverFinding { name, .. }| {
        let message =
            format!("any values of {name} that only the later version can represent stay in the source. {reason}");
        warning(Finding::LOSSY_LAYOUTS, name.clone(), message)
    });
    warnings.collect()
}

/// Check a takeover from the successor
///
/// A node of the successor sends this request for the dry run of a revert. This cluster contacts the successor only at the
/// addresses that it recorded during the switch. Neither cluster is modified.
#[utoipa::path(
    post, path = "/v1/handover/take-back/dry-run", tag = "migrations", operation_id = "dry_run_take_back",
    request_body(content = TakeBackDryRunRequest, description = "The successor, and the revert's options.", example = json!({"cluster": "5a1b5c0742b2b1ad"})),
    responses((status = 200, description = "The findings.", body = TakeoverDryRun), ControlProblems),
)]
pub(crate) async fn at_predecessor(api: Api, request: Request) -> Result<Json<TakeoverDryRun>, ApiError> {
    let request = api.buffer_json(request, "a revert").await?;
    let requested: TakeBackDryRunRequest = request.parse_json("{\"cluster\", \"revert\"}")?;
    let successor = parse_cluster(&requested.cluster)?;
    let catalog = api.fresh_catalog().await?.1;
    let Some(fence) = catalog.cluster.service.successor().filter(|it| it.to == successor) else {
        let detail = format!("cluster {} is not the successor", successor.name());
        return Err(ApiError::new(Code::ChangeRefused, detail));
    };
    take_back::wait_for_reverse_migrations(&api, catalog.cluster.id, fence).await?;
    let takeover = TakeoverRequest {
        from: fence.addresses.clone(),
        hold_ms: requested.revert.hold_ms,
        leave_behind: requested.revert.leave_behind,
    };
    Ok(Json(service::dry_run_takeover(&api, takeover).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_destination_gets_each_warning_once() {
        let (mut earlier, mut counts) = (TakeoverFinding::default(), RemainderCounts::default());
        (earlier.code, earlier.name) = (Finding::EARLIER_VERSION.into(), "shop".into());
        (counts.application, counts.table, counts.displaced) = ("shop".into(), "orders".into(), 2);
        let (mut dry_run, counts) = (TakeoverDryRun::default(), [counts]);
        dry_run.findings.push(earlier);
        let warnings = unreported(&dry_run, &counts, Level(3));
        let names: Vec<_> = warnings.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["shop.orders:remainders", "shop"]);
        dry_run.findings.extend(warnings);
        assert_eq!(unreported(&dry_run, &counts, Level(3)), []);
    }
}
