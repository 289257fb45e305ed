//! Submission of a single command.

use axum::http::Method;
use bytes::Bytes;
use client::wire::{Code, CommandOutcome, CommandReply, REPLAYED_HEADER};
use machine::manifest::is_name;
use machine::{DOCUMENTS, Feature, IdempotencyKey, Outcome, Reply};

use crate::codes::{self, ApiError};
use crate::http::request_key;
use crate::routing::router::Routed;
use crate::service::{Api, Call, Encoded, Operation, Written};

/// A command for an application.
pub(crate) struct Command {
    pub application: String,
    pub name: String,
    /// The version of the payload.
    pub version: u16,
    pub payload: Bytes,
    /// Whether the payload is JSON, as opposed to arbitrary bytes.
    pub is_json: bool,
    pub idempotency_key: Option<IdempotencyKey>,
    pub request_key: Option<Box<str>>,
}

impl Command {
    /// Returns a command outside a session, with a JSON payload of version 1.
    pub fn new(application: &str, name: &str, payload: impl Into<Bytes>) -> Command {
        Command {
            application: application.to_owned(),
            name: name.to_owned(),
            version: 1,
            payload: payload.into(),
            is_json: true,
            idempotency_key: None,
            request_key: None,
        }
    }
}

impl Operation for Command {
    fn encode(&self) -> Result<Encoded, ApiError> {
        // Valid names need no escaping.
        check_names(&self.application, &self.name)?;
        Ok(Encoded {
            method: Method::POST,
            target: format!(
                "/v1/apps/{}/commands/{}?version={}",
                self.application, self.name, self.version
            ),
            media_type: if self.is_json {
                "application/json"
            } else {
                "application/octet-stream"
            },
            body: self.payload.clone(),
            idempotency_key: self.idempotency_key,
            request_key: self.request_key.clone(),
        })
    }
}

/// Submits a command, and returns the application's reply or refusal.
pub(crate) async fn submit(api: &Api, call: Call<Command>) -> Result<Written<CommandReply>, ApiError> {
    let Call { input, request } = call;
    if input.request_key.is_some() {
        require_request_keys(api).await?;
    }
    if input.application == DOCUMENTS {
        api.require_to_send(&request.principal(), &input.name, &input.payload)
            .await?;
    }
    let command = machine::Request {
        caller: request.caller(&api.cluster.catalog()),
        request_key: input.request_key,
        idempotency_key: input.idempotency_key,
        application: input.application,
        command: input.name,
        version: input.version,
        payload: input.payload,
    };
    let is_repeatable = command.idempotency_key.is_some() || command.request_key.is_some();
    let work = api.pending_write(request, command.encoded_bytes_max(), is_repeatable);
    let routed = api.router.route(&work, || api.router.submit(&work, &command)).await?;
    let is_repeat = match &routed {
        Routed::Local(reply) => reply.is_repeat,
        Routed::Remote(response) => response.headers().contains_key(REPLAYED_HEADER),
    };
    if is_repeat {
        api.mark_repeat();
    }
    match routed {
        Routed::Local(reply) => Ok(Written::Applied(reply.index, show_reply(reply)?)),
        Routed::Remote(response) => Ok(Written::Forwarded(response)),
    }
}

/// Rejects an `Idempotency-Key` that the cluster's level cannot record.
pub(crate) async fn require_request_keys(api: &Api) -> Result<(), ApiError> {
    if api.cluster.catalog().has(Feature::RequestKeys) || api.initialized_catalog().await?.has(Feature::RequestKeys) {
        return Ok(());
    }
    Err(request_key::invalid(
        "requires cluster level 4: raise the level, or use a session (POST /v1/sessions)",
    ))
}

fn show_reply(reply: Reply) -> Result<CommandReply, ApiError> {
    let (outcome, bytes) = match reply.outcome {
        Outcome::Applied(bytes) => (CommandOutcome::Applied, bytes),
        Outcome::Refused(bytes) => (CommandOutcome::Refused, bytes),
        Outcome::Failed(failure) => return Err(codes::from_failure(&failure, reply.index)),
        Outcome::SessionExpired => return Err(codes::session_expired()),
    };
    Ok(CommandReply {
        index: reply.index.0,
        outcome,
        reply: bytes,
    })
}

pub(crate) fn check_names(application: &str, command: &str) -> Result<(), ApiError> {
    check_name(Code::UnknownApplication, "an application", application)?;
    check_name(Code::UnknownCommand, "a command", command)
}

/// Rejects a syntactically invalid name. Apply checks whether the name exists.
pub(crate) fn check_name(code: Code, what: &str, name: &str) -> Result<(), ApiError> {
    if is_name(name) {
        return Ok(());
    }
    let detail = format!(
        "{name:?} is not a valid name for {what}: `GET /v1/apps` lists the existing names; the request had no effect"
    );
    Err(ApiError::new(code, detail))
}
