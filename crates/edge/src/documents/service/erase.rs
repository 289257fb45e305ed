//! Deletes a document with its earlier versions and their files.

use client::wire::{Code, CommandOutcome};
use machine::erasure::ERASE_COMMAND;
use machine::{Feature, Index};
use serde::{Deserialize, Serialize};

use super::as_unknown_collection;
use crate::apps::service::{Command, submit};
use crate::codes::{self, ApiError};
use crate::documents::collections::{APPLICATION, manifest};
use crate::documents::versions::History;
use crate::service::{Api, RequestContext};

#[derive(Serialize)]
struct Erase<'a> {
    collection: &'a str,
    id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    if_match: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Erased {
    more: bool,
    until_ms: u64,
}

/// Returns whether a permanent deletion must use [`erase`]. If the level or the caller's permissions do not allow that, an ordinary
/// deletion is sufficient unless it would leave a version. Released nodes performed one in any case.
pub(crate) async fn needs_erase(
    api: &Api,
    context: &RequestContext,
    (collection, id): (&str, &str),
) -> Result<bool, ApiError> {
    let (principal, command) = (&context.requester, Erase::of(collection, id, None).command()?);
    let (catalog, caller) = (api.cluster.catalog(), principal.caller.as_ref());
    let permission = catalog.permission_to_send(caller, APPLICATION, ERASE_COMMAND, &command.payload);
    if catalog.has(Feature::Erasure) && catalog.allows(caller, &permission.action()) {
        return Ok(true);
    }
    let Some(rules) = manifest::rules_of(api, &api.fresh_catalog().await?.1, collection)? else {
        return Ok(false);
    };
    if rules.versions.is_some_and(|count| count > 0) || rules.versions_for_ms.is_some() {
        return Ok(true);
    }
    let earlier = History::new(collection, id, None).read_page(api, None, Some(1)).await?;
    Ok(!earlier.documents.is_empty())
}

/// Returns the index of the last deletion. Only the first command has the request's session or key. Its stored reply lets a
/// retry continue with the remaining versions.
pub(crate) async fn erase(
    api: &Api,
    context: &RequestContext,
    (collection, id): (&str, &str),
    if_match: Option<Vec<String>>,
) -> Result<Index, ApiError> {
    if !api.cluster.catalog().has(Feature::Erasure) && !api.initialized_catalog().await?.has(Feature::Erasure) {
        let detail = format!(
            "a document's history cannot be deleted below cluster level {}, so the request had no effect: raise the level, \
             or omit for_good to delete only the document",
            Feature::Erasure.level()
        );
        return Err(ApiError::new(Code::ChangeRefused, detail));
    }
    manifest::check_name(collection)?;
    let mut erase = Erase::of(collection, id, if_match);
    let first = Command {
        idempotency_key: context.idempotency_key()?,
        request_key: context.request_key()?,
        ..erase.command()?
    };
    let result = send(api, context, first).await;
    let (mut index, mut erased) = result.map_err(|error| as_unknown_collection(error, collection))?;
    while erased.more {
        (erase.if_match, erase.until_ms) = (None, Some(erased.until_ms));
        (index, erased) = send(api, context, erase.command()?).await.map_err(interrupted)?;
    }
    Ok(index)
}

impl<'a> Erase<'a> {
    fn of(collection: &'a str, id: &'a str, if_match: Option<Vec<String>>) -> Erase<'a> {
        Erase {
            collection,
            id,
            if_match,
            until_ms: None,
        }
    }

    fn command(&self) -> Result<Command, ApiError> {
        let payload = serde_json::to_vec(self).map_err(|error| ApiError::malformed(error.to_string()))?;
        Ok(Command::new(APPLICATION, ERASE_COMMAND, payload))
    }
}

async fn send(api: &Api, context: &RequestContext, command: Command) -> Result<(Index, Erased), ApiError> {
    let reply = submit(api, context.call(command)?).await?.into_result().await?;
    let index = Index(reply.index);
    match reply.outcome {
        CommandOutcome::Applied => Ok((
            index,
            serde_json::from_slice(&reply.reply).map_err(|_| codes::wrong_value())?,
        )),
        CommandOutcome::Refused => Err(codes::from_documents_refusal(&reply.reply).at(index)),
    }
}

/// Replaces an error that would suggest that the request had no effect.
fn interrupted(error: ApiError) -> ApiError {
    let detail = format!(
        "the document was deleted, but the deletion of its versions was interrupted by the error {}: repeat the request, \
         without If-Match, to complete it",
        error.code()
    );
    ApiError::new(Code::OutcomeUnknown, detail)
}
