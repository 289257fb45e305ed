//! Reads the calls in this node's state.

use std::collections::BTreeSet;

use client::wire::{CallCount, CallFailure, CallList, CallRecord, CallSummary, CallsParameters, PlanCheck, Verdict};
use machine::calls::{ListRequest, StoredCall};
use machine::{Catalog, PlanApplication, ReadError, Safeguards};
use serde_json::Value;

use crate::codes::ApiError;
use crate::http::cursor::{self, Range};
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::service::Api;

pub(super) async fn summary(api: &Api) -> Result<CallSummary, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let (overview, mut summary) = (api.cluster.call_overview(), CallSummary::default());
    summary.paused = catalog.cluster.calls.is_paused;
    summary.paused_endpoints = catalog.cluster.calls.paused_endpoints.iter().cloned().collect();
    for ((application, endpoint), counts) in overview.state.by_endpoint() {
        let (key, mut count) = ((application.to_owned(), endpoint.to_owned()), CallCount::default());
        (count.pending, count.failed) = (counts.pending, counts.failed);
        count.oldest_ms = overview.oldest.get(&key).map(|oldest| oldest.age_ms);
        (count.application, count.endpoint) = key;
        summary.counts.push(count);
    }
    Ok(summary)
}

pub(super) async fn list(api: &Api, application: String, parameters: CallsParameters) -> Result<CallList, ApiError> {
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT).max(1);
    let (start, limit) = match (&parameters.key, parameters.cursor.as_ref().filter(|it| !it.is_empty())) {
        (Some(key), _) => (key.clone().into(), 1),
        (None, Some(cursor)) => {
            let last = cursor::last_key(cursor, false).ok_or_else(|| cursor::invalid_cursor(cursor))?;
            (Range::after(&last).start, limit)
        }
        (None, None) => (Default::default(), limit),
    };
    let (_, catalog) = api.fresh_catalog().await?;
    // A takeover can bring the calls of an application that this cluster does not have.
    if !catalog.applications.contains_key(&application) && api.cluster.call_overview().state.of(&application).bytes == 0
    {
        return Err(ReadError::UnknownApplication(application).into());
    }
    let request = ListRequest {
        application,
        start,
        only_failed: parameters.failed,
        limit,
    };
    let (mut page, mut list) = (api.cluster.list_calls(request).await?, CallList::default());
    if let Some(wanted) = &parameters.key {
        page.calls.retain(|(key, _)| key == wanted);
    } else if let Some((last, _)) = page.calls.last().filter(|_| page.more) {
        list.next = Some(cursor::at(last.as_bytes(), false));
    }
    list.calls = page.calls.into_iter().map(|(key, call)| show(api, key, call)).collect();
    Ok(list)
}

fn show(api: &Api, key: String, call: StoredCall) -> CallRecord {
    let (mut record, request) = (CallRecord::default(), call.request());
    let id = call.idempotency_key();
    record.failure = call.failure.map(|stored| {
        let context = request.as_ref().map_or(&b"null"[..], |request| &request.context);
        let mut failure = CallFailure::default();
        failure.result = value_of(&stored.result.payload(&key, id, context));
        (failure.code, failure.message, failure.failed_at_ms) = (stored.code, stored.message, stored.time.0);
        failure
    });
    if let Some(attempts) = api.cluster.call_attempts(call.id).filter(|_| record.failure.is_none()) {
        (record.failed_attempts, record.last_error) = (attempts.failures, attempts.last_error);
        record.next_attempt_in_ms = attempts.next_in_ms;
    }
    if let Some(request) = request {
        (record.method, record.path) = (request.method.to_owned(), request.path);
    }
    (record.key, record.id, record.endpoint) = (key, id.to_string(), call.route.endpoint);
    (record.requested_at_ms, record.deadline_ms) = (call.requested.0, call.deadline.0);
    record.request = value_of(&call.document);
    record
}

/// Parses a document, or returns it as a string if it is invalid or too deep for a client to parse within a response.
fn value_of(document: &[u8]) -> Value {
    const RESPONSE_DEPTH: usize = 8;
    let nested = [&[b'['; RESPONSE_DEPTH], document, &[b']'; RESPONSE_DEPTH]].concat();
    let value = json::parse(&nested).and_then(|_| json::parse(document));
    value.unwrap_or_else(|_| String::from_utf8_lossy(document).into())
}

/// Returns a failed check if a plan drops a command that the results of existing calls need.
pub(crate) fn check_plan(api: &Api, plan: &PlanApplication, safeguards: &Safeguards) -> Option<PlanCheck> {
    let (state, contract) = (api.cluster.call_overview().state, safeguards.contract.as_deref());
    Some(PlanCheck::new(
        "calls",
        Verdict::Refused,
        state.obstacle(&api.cluster.catalog(), &plan.manifest, contract)?,
    ))
}

/// Returns a warning if no version of any application declares an endpoint.
pub(super) fn unknown_endpoint(catalog: &Catalog, name: &String) -> Option<String> {
    let contracts = catalog.contracts.values().flat_map(|versions| versions.values());
    let known: BTreeSet<_> = contracts.flat_map(|contract| &contract.endpoints).collect();
    (!known.contains(name)).then(|| {
        format!(
            "no application declares the endpoint {name:?}. Check its spelling; the declared endpoints are {:?}",
            Vec::from_iter(known)
        )
    })
}
