//! `GET /v1/apps/{app}/timers`, `GET …/timers/failed`, `POST …/timers/failed/retry|cancel`

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Request;
use client::wire::{
    Code, HoldResolved, PlanCheck, Rows, TimerKeys, TimerUsage, TimersParameters, TimersResolved, Verdict,
};
use machine::limits::SCAN_ROWS_MAX;
use machine::{
    Body, Consistency, Contract, FAILED_TIMERS, Feature, PlanApplication, ResolveTimers, Safeguards, TIMERS,
    TimerAction, change, timer_command,
};

use crate::codes::ApiError;
use crate::http::cursor::Range;
use crate::http::error_sets::{READ, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::{consistency, cursor};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::{Api, Scan, Written};

problems!(Problems: READ, &[Code::UnknownTable]);
problems!(ResolveProblems: WRITE, &[Code::UnknownApplication, Code::NotFound, Code::ChangeRefused]);

/// The number of timers per read while counting. Each read delays apply, so it is kept short.
const COUNT_PAGE_ROWS: usize = 2_000;
/// The number of reads after which counting stops and the counts are reported as lower bounds.
const COUNT_PAGES_MAX: usize = 500;

impl Parameters for TimersParameters {
    const NAMES: &'static [&'static str] = &["limit", "cursor", "consistency"];
}

/// List an application's timers
///
/// Returns pending timers in key order, including failed timers that are waiting for a retry. Each document has
/// `at_ms`, `command` and `payload`, and `version` unless the payload version is 1.
#[utoipa::path(
    get, path = "/v1/apps/{app}/timers", tag = "applications", operation_id = "list_timers",
    params(TimersParameters),
    responses((status = 200, description = "One page of timers.", body = Rows), Problems),
)]
pub(crate) async fn list(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<TimersParameters>,
) -> Result<Json<Rows>, ApiError> {
    page(&api, application, TIMERS, &parameters).await
}

/// List an application's failed timers
///
/// Returns the timers whose command failed, in key order. Each document has `attempts`, the error `code`, the
/// application's `panic` message if there is one, `failed_at_ms`, `retry_at_ms`, and the original `timer`. Below level
/// 3 the list is empty.
#[utoipa::path(
    get, path = "/v1/apps/{app}/timers/failed", tag = "applications", operation_id = "list_failed_timers",
    params(TimersParameters),
    responses((status = 200, description = "One page of failed timers.", body = Rows), Problems),
)]
pub(crate) async fn list_failed(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<TimersParameters>,
) -> Result<Json<Rows>, ApiError> {
    page(&api, application, FAILED_TIMERS, &parameters).await
}

/// Retry failed timers
///
/// Makes the timers due now. Keys without a failed timer are ignored; if that applies to all of them, the response is
/// `not_found`. Requires level 3.
#[utoipa::path(
    post, path = "/v1/apps/{app}/timers/failed/retry", tag = "applications", operation_id = "retry_failed_timers",
    request_body(content = TimerKeys, description = "Up to 64 timer keys.", example = json!({"keys": ["dunning/ada"]})),
    responses((status = 200, description = "The entry that rescheduled them.", body = TimersResolved), ResolveProblems),
)]
pub(crate) async fn retry(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<TimersResolved>, ApiError> {
    resolve(&api, application, TimerAction::Retry, request).await
}

/// Cancel failed timers
///
/// Deletes the timers and their payloads. Keys without a failed timer are ignored; if that applies to all of them, the
/// response is `not_found`. Requires level 3.
#[utoipa::path(
    post, path = "/v1/apps/{app}/timers/failed/cancel", tag = "applications", operation_id = "cancel_failed_timers",
    request_body(content = TimerKeys, description = "Up to 64 timer keys.", example = json!({"keys": ["dunning/ada"]})),
    responses((status = 200, description = "The entry that deleted them.", body = TimersResolved), ResolveProblems),
)]
pub(crate) async fn cancel(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<TimersResolved>, ApiError> {
    resolve(&api, application, TimerAction::Cancel, request).await
}

/// Resume held timers and calls
///
/// Ends the hold that a stopped migration or a reopening has caused. The response is `not_found` if there is none.
/// Requires level 5.
#[utoipa::path(
    post, path = "/v1/apps/{app}/timers/held/resume", tag = "applications", operation_id = "resume_held_timers",
    responses((status = 200, description = "The entry that resumed them.", body = HoldResolved), ResolveProblems),
)]
pub(crate) async fn resume_held(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<HoldResolved>, ApiError> {
    resolve_hold(&api, application, TimerAction::ResumeHeld, request).await
}

/// Cancel held timers and calls
///
/// Deletes a batch of the held timers and calls, but none that a command has created since the hold began. Repeat the
/// request until `done` is true. The response is `not_found` if there is no hold. Requires level 5.
#[utoipa::path(
    post, path = "/v1/apps/{app}/timers/held/cancel", tag = "applications", operation_id = "cancel_held_timers",
    responses((status = 200, description = "The entry that deleted the batch.", body = HoldResolved), ResolveProblems),
)]
pub(crate) async fn cancel_held(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<HoldResolved>, ApiError> {
    resolve_hold(&api, application, TimerAction::CancelHeld, request).await
}

async fn resolve_hold(
    api: &Api,
    application: String,
    action: TimerAction,
    request: Request,
) -> Result<Written<HoldResolved>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let body = Body::ResolveTimers(ResolveTimers {
        application: application.clone(),
        action,
        keys: Vec::new(),
    });
    api.commit(request, body, false, |index| {
        let mut resolved = HoldResolved::default();
        (resolved.index, resolved.done) = (
            index.0,
            api.cluster.catalog().held_schedules().all(|it| it != application),
        );
        resolved
    })
    .await
}

async fn resolve(
    api: &Api,
    application: String,
    action: TimerAction,
    request: Request,
) -> Result<Written<TimersResolved>, ApiError> {
    let request = api.buffer_json(request, "a list of timer keys").await?;
    let keys: TimerKeys = request.parse_json("a list of timer keys, {\"keys\", \"keys_base64\"}")?;
    let body = Body::ResolveTimers(ResolveTimers {
        application: application.clone(),
        action,
        keys: keys.decode().map_err(ApiError::malformed)?,
    });
    api.commit(request, body, false, |index| TimersResolved::new(application, index.0))
        .await
}

async fn page(
    api: &Api,
    application: String,
    table: &str,
    parameters: &TimersParameters,
) -> Result<Json<Rows>, ApiError> {
    let cursor = parameters.cursor.as_ref().filter(|cursor| !cursor.is_empty());
    let range = match cursor {
        Some(cursor) => Range::after(&cursor::last_key(cursor, false).ok_or_else(|| cursor::invalid_cursor(cursor))?),
        None => Range::default(),
    };
    let level = Feature::Timers.level();
    if api.cluster.catalog().cluster.level < level {
        let message = format!("timers require cluster level {level} or higher: see seachange level show");
        return Err(ApiError::new(Code::UnknownTable, message));
    }
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT).clamp(1, SCAN_ROWS_MAX);
    let scan = Scan::new(&application, table, range, limit);
    let page = api.scan(scan, consistency(parameters.consistency)).await?;
    Ok(Json(page.into_rows()))
}

/// An application's pending timers, counted by command and payload version.
#[derive(Default)]
pub(crate) struct PendingTimers {
    pub counts: Vec<TimerUsage>,
    /// Whether counting stopped before the last timer.
    pub is_truncated: bool,
}

/// Counts pending timers in this node's state. The caller must have made a read of the required consistency first.
pub(crate) async fn count(api: &Api, application: &str) -> Result<PendingTimers, ApiError> {
    if !api.cluster.catalog().has(Feature::Timers) {
        return Ok(PendingTimers::default());
    }
    let mut counts = BTreeMap::<(String, u16), u64>::new();
    let mut next = Some(Range::default());
    for _ in 0..COUNT_PAGES_MAX {
        let Some(range) = next.take() else { break };
        let scan = Scan::new(application, TIMERS, range, COUNT_PAGE_ROWS);
        let page = api.scan(scan, Consistency::Stale).await?;
        for (command, version) in page.pairs.iter().filter_map(|(_, document)| timer_command(document)) {
            *counts.entry((command.to_owned(), version)).or_default() += 1;
        }
        next = page.continues_after().map(|key| Range::after(key));
    }
    let counts = counts.into_iter();
    Ok(PendingTimers {
        counts: counts
            .map(|((command, version), count)| TimerUsage::new(command, version, count))
            .collect(),
        is_truncated: next.is_some(),
    })
}

/// Returns a warning for each command and payload version that a plan drops although timers are waiting to run it.
pub(crate) async fn check_dropped_commands(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Vec<PlanCheck>, ApiError> {
    let catalog = api.cluster.catalog();
    let nothing = Contract::default();
    let contract = safeguards.contract.as_deref().unwrap_or(&nothing);
    let mut dropped = change::dropped(&catalog, plan, safeguards);
    // A command that becomes internal is unavailable only to clients. Timers can still run it.
    dropped.retain(|(command, version)| contract.upcasts_of(&plan.manifest, command, *version).is_none());
    if dropped.is_empty() {
        return Ok(Vec::new());
    }
    let pending = count(api, &plan.manifest.application).await?;
    let consequence = if catalog.has(Feature::FailedTimers) {
        "They will fail when they are due, and be kept until a version accepts them or they are cancelled"
    } else {
        "They will be lost when they are due, unless the cluster's level is raised to 3 first"
    };
    let mut warnings = Vec::new();
    for usage in &pending.counts {
        let (command, version, pending) = (&usage.command, usage.version, usage.pending);
        if dropped.contains(&(command.as_str(), version)) {
            warnings.push(format!(
                "version {version} of command {command} is dropped, but has pending timers: {pending}. {consequence}"
            ));
        }
    }
    if pending.is_truncated {
        warnings.push("there are too many timers to count them all, so more may need a dropped command".to_owned());
    }
    let check = |what| PlanCheck::new("timers", Verdict::Warning, what);
    Ok(warnings.into_iter().map(check).collect())
}
