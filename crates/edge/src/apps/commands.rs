//! `POST /v1/apps/{app}/commands/{command}`

use axum::extract::Request;
use bytes::Bytes;
use client::wire::{Code, CommandReply};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::service::{self, Command};
use crate::codes::ApiError;
use crate::http::error_sets::{CALL, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::media::{self, Media};
use crate::http::request_key;
use crate::service::body::BodyOptions;
use crate::service::{Api, Call, Written, idempotency_key};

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
/// `application/octet-stream`. With an `Idempotency-Key`, or with a session and a sequence number, the request is safe to
/// retry, and a retry returns the original reply.
#[utoipa::path(
    post, path = "/v1/apps/{app}/commands/{command}", tag = "commands", operation_id = "submit_command",
    params(
        ("command" = String, Path, description = "The command's name.", example = "open"),
        CommandParameters,
        ("Seachange-Session" = Option<u64>, Header, description = "The session that the command belongs to."),
        ("Seachange-Sequence" = Option<u64>, Header, description = "The command's sequence number in the session, starting at 1."),
        request_key::KeyHeader,
    ),
    request_body(content = serde_json::Value, description = "The command's payload, at most 1 MiB.",
        content_type = "application/json", example = json!({"id": "ada", "owner": "Ada Lovelace", "balance": 1050})),
    responses((status = 200, description = "The command was applied, or the application refused it.", body = CommandReply), Problems),
)]
pub(crate) async fn submit(
    api: Api,
    UrlPath((application, command)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<CommandParameters>,
    request: Request,
) -> Result<Written<CommandReply>, ApiError> {
    service::check_names(&application, &command)?;
    let is_bytes = media::is_bytes(request.headers());
    if !is_bytes {
        media::check_media(request.headers(), Media::Json)?;
    }
    let key = idempotency_key(request.headers())?;
    let request_key = request_key::parse(request.headers())?;
    let expected = BodyOptions {
        bytes_max: machine::limits::COMMAND_BYTES_MAX,
        what: "a command's payload",
        as_is: is_bytes,
    };
    let request = api.buffer_with(request, expected).await?;
    if !is_bytes {
        check_json(&request.body)?;
    }
    let input = Command {
        application,
        name: command,
        version: parameters.version,
        payload: request.body.clone(),
        is_json: !is_bytes,
        idempotency_key: key,
        request_key,
    };
    service::submit(&api, Call { input, request }).await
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
