//! The errors that each operation can return, grouped by HTTP status for the OpenAPI description.

use std::collections::BTreeMap;

use client::wire::{Code, PROBLEM_MEDIA_TYPE, Problem};
use utoipa::openapi::example::ExampleBuilder;
use utoipa::openapi::{ContentBuilder, Ref, RefOr, Response, ResponseBuilder};

/// Errors of every operation: an invalid path or parameter, a server bug, or overload.
pub(crate) const ANY: &[Code] = &[Code::Malformed, Code::Internal, Code::Overloaded];

/// Errors of the checks that run before every handler.
const GUARD: &[Code] = &[
    Code::ForeignSite,
    Code::UnknownHost,
    Code::Unauthenticated,
    Code::PermissionDenied,
];

/// Errors of every write, which is routed to the leader and whose response can be lost.
pub(crate) const WRITE: &[Code] = &[
    Code::Malformed,
    Code::Internal,
    Code::TooLarge,
    Code::UnsupportedMediaType,
    Code::NotLeader,
    Code::NoLeader,
    Code::OutcomeUnknown,
    Code::Overloaded,
    Code::DiskFull,
    Code::Unavailable,
];

/// Errors of every read of an application's state.
pub(crate) const READ: &[Code] = &[
    Code::Malformed,
    Code::Internal,
    Code::Overloaded,
    Code::ReadUnconfirmed,
    Code::Unavailable,
    Code::Timeout,
    Code::UnknownApplication,
];

/// Errors of every operation that runs application code. They match the failure codes in the log.
pub(crate) const CALL: &[Code] = &[
    Code::ApplicationTrapped,
    Code::FuelExhausted,
    Code::DepthExhausted,
    Code::ApplicationMisuse,
    Code::EffectsTooLarge,
    Code::MigrationFailed,
    Code::EntrySkipped,
    Code::CastFailed,
];

/// `problems!(Name: SET, SET, ...)` defines a type that lists those codes in an operation's `responses(...)`. The sets
/// contain [`Code`] values, so only existing codes can be documented.
macro_rules! problems {
    ($visible:vis $name:ident: $($set:expr),+ $(,)?) => {
        $visible struct $name;

        impl utoipa::IntoResponses for $name {
            fn responses() -> std::collections::BTreeMap<String, utoipa::openapi::RefOr<utoipa::openapi::Response>> {
                $crate::http::error_sets::describe(&[$($set),+])
            }
        }
    };
}

pub(crate) use problems;

// The errors that many operations share: those of any operation, of one that waits for a fresh catalog or for a read
// barrier, and of one that proposes a control entry.
problems!(pub(crate) AnyProblems: ANY);
problems!(pub(crate) CatalogProblems: ANY, &[Code::Unavailable]);
problems!(pub(crate) BarrierProblems: ANY, &[Code::ReadUnconfirmed, Code::Unavailable]);
problems!(pub(crate) ControlProblems: WRITE, &[Code::ChangeRefused]);

/// Builds one OpenAPI response per HTTP status, with an example for each code.
pub(crate) fn describe(sets: &[&[Code]]) -> BTreeMap<String, RefOr<Response>> {
    let mut by_status: BTreeMap<u16, Vec<Code>> = BTreeMap::new();
    for code in sets.iter().copied().chain([GUARD]).flatten() {
        let codes = by_status.entry(code.http_status()).or_default();
        if !codes.contains(code) {
            codes.push(*code);
        }
    }
    by_status
        .into_iter()
        .map(|(status, codes)| (status.to_string(), RefOr::T(response(&codes))))
        .collect()
}

fn response(codes: &[Code]) -> Response {
    let lines: Vec<String> = codes
        .iter()
        .map(|code| format!("- `{code}`: {}", code.meaning()))
        .collect();
    let examples = codes.iter().map(|code| {
        let example = ExampleBuilder::new()
            .summary(code.title())
            .value(serde_json::to_value(Problem::new(*code, code.meaning())).ok())
            .build();
        (code.name().to_owned(), example)
    });
    let content = ContentBuilder::new()
        .schema(Some(Ref::from_schema_name("Problem")))
        .examples_from_iter(examples)
        .build();
    ResponseBuilder::new()
        .description(lines.join("\n"))
        .content(PROBLEM_MEDIA_TYPE, content)
        .build()
}
