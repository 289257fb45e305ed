//! `POST /v1/apps/{app}/commands`: a batch of commands in one request, with one result line per command.
//!
//! The entire batch is parsed before anything is submitted, so one invalid line rejects all of it. The commands are
//! then submitted together and in order, so they need few log entries. A batch is not a transaction: each command has
//! its own outcome.
//!
//! Invariant: the applied commands are always a prefix of the batch ([`machine::Commands::submit_in_order`]). After a
//! leader failure, the remaining commands are retried only if no earlier outcome is unknown, or if the batch has a
//! session that makes retries idempotent.

mod parse;
mod results;
mod submission;

use axum::extract::Request;
use axum::response::Response;
use client::wire::{BATCH_MEDIA_TYPE, BatchAnswer, BatchCommand, Code};
use environment::channel::mpsc;
use machine::{Action, Feature, Right};

use super::service::check_name;
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::http::media::{self, Media};
use crate::limits;
use crate::service::{Api, idempotency_key};
use results::ResultStream;
use submission::Submission;

problems!(BatchProblems: WRITE, &[Code::UnknownApplication]);

/// Submit a batch of commands
///
/// Each line is one command. The results are streamed as lines in the same order, as soon as they are known. If any
/// line is invalid, the entire batch is rejected and has no effect. Otherwise, each command has its own outcome:
/// `applied`, `refused` (the application declined it), `failed` (it could not be run; `code` gives the reason) or
/// `unknown` (it may have been applied). A refused or failed command does not stop later commands.
///
/// Commands are applied in line order and without gaps: after any failure, the applied commands are a prefix of the
/// batch. With a session, the n-th command (counted from 1) has the sequence number `Seachange-Sequence` + n - 1. The
/// entire batch can then be retried, and commands that were already applied return their original replies.
#[utoipa::path(
    post, path = "/v1/apps/{app}/commands", tag = "commands", operation_id = "submit_batch",
    params(
        ("Seachange-Session" = Option<u64>, Header, description = "The session that the commands belong to."),
        ("Seachange-Sequence" = Option<u64>, Header, description = "The sequence number of the first command."),
    ),
    request_body(
        content = BatchCommand, content_type = BATCH_MEDIA_TYPE,
        description = "One command per line. At most 4,096 lines and 8 MiB.",
        example = "{\"command\":\"open\",\"payload\":{\"id\":\"ada\",\"owner\":\"Ada\",\"balance\":100}}\n{\"command\":\"open\",\"payload\":{\"id\":\"bob\",\"owner\":\"Bob\",\"balance\":0}}\n{\"command\":\"transfer\",\"payload\":{\"from\":\"ada\",\"to\":\"bob\",\"amount\":5}}\n",
    ),
    responses(
        (status = 200, description = "One result per line, in the order of the commands.", body = BatchAnswer,
         content_type = BATCH_MEDIA_TYPE),
        BatchProblems,
    ),
)]
pub(crate) async fn submit(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Response, ApiError> {
    check_name(Code::UnknownApplication, "an application", &application)?;
    crate::http::request_key::forbid(request.headers())?;
    let first_key = idempotency_key(request.headers())?;
    media::check_media(request.headers(), Media::Lines)?;
    let request = api.buffer_up_to(request, limits::BATCH_BYTES_MAX, "a batch").await?;
    let catalog = api.cluster.catalog();
    let caller = request.caller(&catalog);
    let (name, sender, lines) = (application.clone(), caller.clone(), request.body.clone());
    let parsing = move || parse::batch(&name, first_key, sender.as_ref(), &lines);
    let batch = api.workers.run_if_large(request.body.len(), parsing).await?;
    let principal = request.principal();
    for group in batch
        .commands
        .chunk_by(|a, b| a.request.needs_same_permission(&b.request))
    {
        let first = &group[0].request;
        let permission = catalog.permission_to_send(caller.as_deref(), &application, &first.command, &first.payload);
        let action = permission.action();
        let whole_command = Action::within(Right::Send, &application, &first.command);
        if !catalog.has(Feature::CollectionGrants) && catalog.allows(caller.as_deref(), &whole_command) {
            // Reject the request here. At this level, apply checks only the command's name, and would accept a line
            // that uses another principal's file.
            api.require(&catalog, &principal, &action)?;
        } else {
            // Apply rejects each line separately, and does not record these rejections in the audit stream.
            api.authenticator.record_denial(&principal, &action);
        }
    }
    let (results, waiting) = mpsc::channel(limits::BATCH_REPLIES_WAITING_MAX);
    let holder = (request.body.len() > limits::BODY_BYTES_MIN).then(|| api.clone());
    let submission = Submission::new(api, batch, request, results);
    ResultStream::new(submission.run(), waiting).response(holder).await
}
