//! `POST /v1/apps/{app}/commands/{command}`

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use client::wire::{Code, CommandOutcome, CommandReply, SEQUENCE_HEADER, SESSION_HEADER};
use machine::apps::manifest::is_name;
use machine::{DOCUMENTS, IdempotencyKey, Outcome, Reply, Sequence, SessionId};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::codes::{self, ApiError};
use crate::http::body;
use crate::http::body::Media;
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::openapi::problems::{CALL, WRITE, problems};
use crate::http::{Api, NUMBER_MAX, write_response};
use crate::routing::router::{PendingWrite, Routed};

/// A header that is reserved for future use. It is rejected, because ignoring it would imply an idempotency guarantee
/// that does not exist.
const IDEMPOTENCY_HEADER: HeaderName = HeaderName::from_static("idempotency-key");

problems!(Problems: WRITE, CALL, &[
    Code::UnknownApplication, Code::UnknownCommand, Code::UnknownCommandVersion, Code::SessionExpired,
    Code::SequenceReused, Code::ServedElsewhere,
]);

/// The query string of a command.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CommandParameters {
    /// The version of the command's payload.
    #[serde(default = "first")]
    version: u16,
}

fn first() -> u16 {
    1
}

impl Parameters for CommandParameters {
    const NAMES: &'static [&'static str] = &["version"];
}

/// Submit a command
///
/// Responds with the application's reply after the command has been applied. Send a non-JSON payload as
/// `application/octet-stream`. With a session, the request is safe to retry: the same session and sequence number
/// return the original reply.
#[utoipa::path(
    post, path = "/v1/apps/{app}/commands/{command}", tag = "commands", operation_id = "submit_command",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("command" = String, Path, description = "The command's name.", example = "open"),
        CommandParameters,
        ("Seachange-Session" = Option<u64>, Header, description = "The session that the command belongs to."),
        ("Seachange-Sequence" = Option<u64>, Header, description = "The command's sequence number in the session, starting at 1."),
    ),
    request_body(content = serde_json::Value, description = "The command's payload, at most 1 MiB.",
        content_type = "application/json", example = json!({"id": "ada", "owner": "Ada Lovelace", "balance": 1050})),
    responses((status = 200, description = "The command was applied, or the application refused it.", body = CommandReply), Problems),
)]
pub(crate) async fn submit(
    State(api): State<Arc<Api>>,
    UrlPath((application, command)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<CommandParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    run(&api, (application, command), parameters.version, request).await
}

/// Submits a command with payload version 1 on behalf of another handler.
pub(crate) async fn submit_v1(
    State(api): State<Arc<Api>>,
    names: (String, String),
    request: Request,
) -> Result<Response, ApiError> {
    run(&api, names, 1, request).await
}

async fn run(
    api: &Api,
    (application, command): (String, String),
    version: u16,
    request: Request,
) -> Result<Response, ApiError> {
    check_name(Code::UnknownApplication, "an application", &application)?;
    check_name(Code::UnknownCommand, "a command", &command)?;
    let is_bytes = body::is_bytes(request.headers());
    if !is_bytes {
        body::check_media(request.headers(), Media::Json)?;
    }
    let claim = idempotency_key(request.headers())?;
    let expected = body::BodyOptions {
        bytes_max: machine::limits::COMMAND_BYTES_MAX,
        what: "a command's payload",
        as_is: is_bytes,
    };
    let forward = api.buffer_request_with(request, expected).await?;
    if !is_bytes {
        check_json(&forward.body)?;
    }
    if application == DOCUMENTS {
        api.require_to_send(&forward.principal(), &command, &forward.body)
            .await?;
    }
    let request = machine::Request {
        caller: forward.caller(&api.cluster.catalog()),
        claim,
        application,
        command,
        version,
        payload: forward.body.clone(),
    };
    let work = PendingWrite {
        bytes: request.encoded_bytes_max(),
        repeatable: claim.is_some(),
        time_max: api.limits.request_time_max,
        request: forward,
    };
    match api.router.route(&work, || api.router.submit(&work, &request)).await? {
        Routed::Local(reply) => to_response(reply),
        Routed::Remote(response) => Ok(response),
    }
}

fn to_response(reply: Reply) -> Result<Response, ApiError> {
    let (outcome, bytes) = match reply.outcome {
        Outcome::Applied(bytes) => (CommandOutcome::Applied, bytes),
        Outcome::Refused(bytes) => (CommandOutcome::Refused, bytes),
        Outcome::Failed(failure) => return Err(codes::from_failure(&failure, reply.index)),
        Outcome::SessionExpired => return Err(codes::session_expired()),
    };
    let answer = CommandReply {
        index: reply.index.0,
        outcome,
        reply: bytes,
    };
    Ok(write_response(reply.index, answer))
}

/// Parses the idempotency key from the session and sequence headers.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<IdempotencyKey>, ApiError> {
    if headers.contains_key(IDEMPOTENCY_HEADER) {
        return Err(ApiError::malformed(format!(
            "{IDEMPOTENCY_HEADER} is not supported, so the request had no effect: remove the header; for \
                 idempotent retries, open a session (POST /v1/sessions) and send {SESSION_HEADER} and \
                 {SEQUENCE_HEADER}"
        )));
    }
    match (headers.get(SESSION_HEADER), headers.get(SEQUENCE_HEADER)) {
        (None, None) => Ok(None),
        (Some(session), Some(sequence)) => Ok(Some(IdempotencyKey {
            session: SessionId(number(SESSION_HEADER, session)?),
            sequence: Sequence(number(SEQUENCE_HEADER, sequence)?),
            // HTTP clients cannot report settled requests, so their replies are retained for the session's entire
            // window.
            settled: Sequence(0),
        })),
        (Some(_), None) | (None, Some(_)) => Err(ApiError::malformed(format!(
            "{SESSION_HEADER} and {SEQUENCE_HEADER} must be sent together; the request had no effect"
        ))),
    }
}

fn number(header: &str, value: &HeaderValue) -> Result<u64, ApiError> {
    let parsed = value.to_str().ok().and_then(|text| text.parse().ok());
    parsed
        .filter(|number| (1..=NUMBER_MAX).contains(number))
        .ok_or_else(|| {
            ApiError::malformed(format!(
                "{header} {value:?} is not a positive integer; the request had no effect"
            ))
        })
}

/// Rejects a syntactically invalid name. Apply checks whether the name exists.
pub(crate) fn check_name(code: Code, what: &str, name: &str) -> Result<(), ApiError> {
    if is_name(name) {
        Ok(())
    } else {
        Err(ApiError::new(
            code,
            format!(
                "{name:?} is not a valid name for {what}: `GET /v1/apps` lists the existing names; the request had \
                 no effect"
            ),
        ))
    }
}

/// Rejects invalid JSON before it reaches the log.
fn check_json(payload: &Bytes) -> Result<(), ApiError> {
    match serde_json::from_slice::<&RawValue>(payload) {
        Ok(_) => Ok(()),
        Err(error) if payload.is_empty() => Err(ApiError::malformed(format!(
            "the payload is empty ({error}): send the command's JSON, or {{}} if it has no fields; the request \
                 had no effect"
        ))),
        Err(error) => Err(ApiError::malformed(format!(
            "the payload is not valid JSON: {error}; the request had no effect"
        ))),
    }
}
