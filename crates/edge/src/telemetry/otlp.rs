//! Encodes traces in the JSON form of OTLP/HTTP (<https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding>).
//! Ids are hexadecimal, times and other 64-bit numbers are decimal strings, and kinds and codes are numbers.

use std::sync::Arc;

use client::wire::{Trace, TraceStage};
use serde_json::{Value, json};

/// `SPAN_KIND_INTERNAL` and `SPAN_KIND_SERVER`.
const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
/// `STATUS_CODE_UNSET` and `STATUS_CODE_ERROR`.
const STATUS_UNSET: u8 = 0;
const STATUS_ERROR: u8 = 2;

/// The OTLP resource, which identifies the node that exports the traces.
pub(super) struct Resource {
    pub node: String,
    pub cluster: String,
    pub binary: String,
}

/// Returns the number of spans that are exported for a trace.
pub(super) fn span_count(trace: &Trace) -> u64 {
    own_stages(trace).count() as u64 + 1
}

/// Returns the stages that ran on this node. Other nodes export their own.
fn own_stages(trace: &Trace) -> impl Iterator<Item = (usize, &TraceStage)> {
    trace
        .stages
        .iter()
        .enumerate()
        .filter(|(_, stage)| stage.node.is_none())
}

/// Builds the body of an export request.
pub(super) fn request(resource: &Resource, traces: &[Arc<Trace>]) -> Value {
    let spans: Vec<Value> = traces.iter().flat_map(|trace| spans(trace)).collect();
    json!({
        "resourceSpans": [{
            "resource": {"attributes": [
                text("service.name", "seachange"),
                text("service.version", &resource.binary),
                text("service.instance.id", &resource.node),
                text("seachange.cluster", &resource.cluster),
            ]},
            "scopeSpans": [{
                "scope": {"name": "seachange", "version": resource.binary},
                "spans": spans,
            }],
        }],
    })
}

/// Parses a 200 response for a partial success. Returns the number of rejected spans and the collector's message, or
/// `None` if it reports neither.
pub(super) fn parse_partial_success(response: &[u8]) -> Option<(u64, String)> {
    let response = json::parse(response).ok()?;
    let partial = response.get("partialSuccess")?;
    let rejected = partial.get("rejectedSpans");
    let rejected = rejected.and_then(|count| count.as_u64().or_else(|| count.as_str()?.parse().ok()));
    let message = partial.get("errorMessage").and_then(Value::as_str).unwrap_or_default();
    let refused = (rejected.unwrap_or_default(), message.to_owned());
    (refused.0 > 0 || !message.is_empty()).then_some(refused)
}

fn spans(trace: &Trace) -> Vec<Value> {
    let begin = u128::from(trace.received_ms) * 1_000_000;
    let at = |microseconds: u64| (begin + u128::from(microseconds) * 1000).to_string();
    let mut attributes = vec![
        text("http.route", &trace.route),
        text("seachange.application", &trace.application),
        text("seachange.command", &trace.command),
        number("http.response.status_code", trace.status.into()),
        json!({"key": "seachange.repeated", "value": {"boolValue": trace.repeated}}),
    ];
    attributes.extend(trace.index.map(|index| number("seachange.index", index)));
    let code = if trace.status >= 500 {
        STATUS_ERROR
    } else {
        STATUS_UNSET
    };
    let mut root = json!({
        "traceId": trace.trace_id,
        "spanId": trace.span_id,
        "name": format!("command {} {}", trace.application, trace.command).trim_end(),
        "kind": KIND_SERVER,
        "startTimeUnixNano": at(0),
        "endTimeUnixNano": at(trace.total_us),
        "attributes": attributes,
        "status": {"code": code},
    });
    if let Some(parent) = &trace.parent_span_id {
        root["parentSpanId"] = json!(parent);
    }
    let stages = own_stages(trace).map(|(position, stage)| {
        json!({
            "traceId": trace.trace_id,
            "spanId": stage_span(&trace.span_id, position),
            "parentSpanId": trace.span_id,
            "name": stage.stage.name(),
            "kind": KIND_INTERNAL,
            "startTimeUnixNano": at(stage.at_us),
            "endTimeUnixNano": at(stage.at_us.saturating_add(stage.us)),
            "attributes": [],
            "status": {"code": STATUS_UNSET},
        })
    });
    [root].into_iter().chain(stages).collect()
}

/// Derives a stage's span id from the request's span id and the stage's position. It only has to be unique within the
/// trace.
fn stage_span(span: &str, position: usize) -> String {
    let number = u64::from_str_radix(span, 16).unwrap_or_default();
    let moved = number ^ (position as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("{:016x}", moved.max(1))
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

fn number(key: &str, value: u64) -> Value {
    json!({"key": key, "value": {"intValue": value.to_string()}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_success_is_parsed() {
        let check = |response: &str, expected: Option<(u64, &str)>| {
            let expected = expected.map(|(count, reason)| (count, reason.to_owned()));
            assert_eq!(parse_partial_success(response.as_bytes()), expected, "{response}");
        };
        check("", None);
        check("{}", None);
        check(r#"{"partialSuccess":{}}"#, None);
        check(
            r#"{"partialSuccess":{"rejectedSpans":"3","errorMessage":"too old"}}"#,
            Some((3, "too old")),
        );
        check(r#"{"partialSuccess":{"rejectedSpans":3}}"#, Some((3, "")));
        check(r#"{"partialSuccess":{"errorMessage":"use v2"}}"#, Some((0, "use v2")));
    }
}
