//! Submits the writes of a request as one command.
//!
//! Creating the collection and storing a file's chunks take earlier log entries, which a rejected command does not
//! undo. Both steps are therefore skipped if the command is expected to fail. In a session or with a key, the command is always
//! submitted, because only apply can return the response to an earlier attempt and record the response to this attempt.

use client::wire::{Blob, Code, CommandOutcome, DocumentWritten, ErrorBody};
use machine::limits::COMMAND_BYTES_MAX;
use machine::{Consistency, Index, Read, ReadValue};
use serde::Serialize;
use serde_json::Value;

use super::{as_unknown_collection, first_write, read_row};
use crate::apps::service::{Command, require_request_keys, submit};
use crate::blobs::upload::Upload;
use crate::codes::{self, ApiError};
use crate::compat;
use crate::documents::collections::{self, APPLICATION, manifest, schema};
use crate::documents::input;
use crate::documents::write_request::{DocumentHow, DocumentWrite};
use crate::service::{Api, RequestContext};

/// Applies the writes atomically, and creates the collection if necessary. A `file` is the content of the only write.
pub(crate) async fn write(
    api: &Api,
    context: &RequestContext,
    collection: &str,
    writes: &[DocumentWrite],
    file: Option<&Upload>,
) -> Result<(Index, Vec<DocumentWritten>), ApiError> {
    input::check_documents(api, collection, writes.iter())?;
    check_module(api, writes).await?;
    let (idempotency_key, request_key) = (context.idempotency_key()?, context.request_key()?);
    if request_key.is_some() {
        require_request_keys(api).await?;
    }
    let payload = encode(collection, writes, file.map(|file| &file.blob))?;
    let check_first = || first_write::check(collection, writes, file.is_some());
    let exists = collections::service::find(api, collection).await?;
    let mut may_succeed = exists && file.is_none() || !is_retry(api, context).await?;
    if !exists && may_succeed {
        match check_first() {
            Ok(()) => collections::service::require(api, context, collection).await?,
            Err(_) if (idempotency_key.is_some() || request_key.is_some()) && !writes.is_empty() => may_succeed = false,
            Err(error) => return Err(error),
        }
    }
    if let (Some(file), [write]) = (file, writes)
        && may_succeed
        && !violates_precondition(api, collection, write).await
    {
        file.store(api, context, APPLICATION).await?;
    }
    let command = Command {
        idempotency_key,
        request_key,
        ..Command::new(APPLICATION, "write", payload)
    };
    let reply = async { submit(api, context.call(command)?).await?.into_result().await };
    let reply = match reply.await {
        Ok(reply) => reply,
        // A session may have recorded this failure, so the response must not depend on whether the collection exists now.
        Err(error) if is_missing_collection(&error, collection) => {
            return Err(check_first().err().unwrap_or_else(|| manifest::unknown(collection)));
        }
        Err(error) => return Err(explain_failure(api, collection, writes, error)),
    };
    match reply.outcome {
        CommandOutcome::Applied => {
            let written = serde_json::from_slice(&reply.reply).map_err(|_| codes::wrong_value())?;
            Ok((Index(reply.index), written))
        }
        CommandOutcome::Refused => Err(explain_refusal(&reply.reply, writes).at(Index(reply.index))),
    }
}

/// Returns whether the request's `Idempotency-Key` is stored, so that its command will not run.
async fn is_retry(api: &Api, context: &RequestContext) -> Result<bool, ApiError> {
    let Some(key) = context.request_key()? else {
        return Ok(false);
    };
    let caller = context.requester.caller.as_ref();
    let (id, holder) = (
        machine::request_keys::key_id(caller, &key),
        machine::request_keys::key_holder(caller),
    );
    let found = api
        .read(Read::RequestKey { id, holder }, Consistency::Linearizable)
        .await?;
    Ok(matches!(found.value, ReadValue::Document(Some(_))))
}

/// Rejects the writes that the module of 0.2.0 does not implement, if the cluster runs that module or would install it.
async fn check_module(api: &Api, writes: &[DocumentWrite]) -> Result<(), ApiError> {
    let is_null = |write: &DocumentWrite| write.document.as_ref().is_some_and(|document| document.get() == "null");
    if writes.iter().any(|write| write.how == DocumentHow::Patch) {
        return collections::service::require_current_module(api, "JSON Patch", Code::UnsupportedMediaType).await;
    }
    if writes.iter().any(is_null) {
        return collections::service::require_current_module(api, "the document null", Code::DocumentInvalid).await;
    }
    Ok(())
}

fn encode(collection: &str, writes: &[DocumentWrite], value: Option<&Blob>) -> Result<Vec<u8>, ApiError> {
    #[derive(Serialize)]
    struct Writes<'a> {
        writes: Vec<InCollection<'a>>,
    }
    #[derive(Serialize)]
    struct InCollection<'a> {
        collection: &'a str,
        #[serde(flatten)]
        write: &'a DocumentWrite,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<&'a Blob>,
    }
    let writes = writes.iter().map(|write| InCollection {
        collection,
        write,
        value,
    });
    // Serialize directly instead of through a `Value`, so that documents retain their original formatting.
    let payload = serde_json::to_vec(&Writes {
        writes: writes.collect(),
    });
    let payload = payload.map_err(|error| ApiError::malformed(error.to_string()))?;
    if payload.len() > COMMAND_BYTES_MAX {
        let detail = format!(
            "the request has {} bytes with its metadata, but the limit is {COMMAND_BYTES_MAX}: split a bulk \
                 request, or store a large document as a file; the request had no effect",
            payload.len()
        );
        return Err(ApiError::new(Code::TooLarge, detail));
    }
    Ok(payload)
}

fn has_precondition(write: &DocumentWrite) -> bool {
    write.if_match.is_some() || (write.how == DocumentHow::Create && write.id.is_some())
}

/// Returns whether a linearizable read shows that the precondition is false. If the read fails, the check is left to
/// apply.
async fn violates_precondition(api: &Api, collection: &str, write: &DocumentWrite) -> bool {
    if !has_precondition(write) {
        return false;
    }
    // A document with a generated id does not exist yet, so `If-Match` cannot match.
    let Some(id) = &write.id else { return true };
    let Ok((_, current)) = read_row(api, collection, id, Consistency::Linearizable).await else {
        return false;
    };
    let Some(current) = current else {
        return write.if_match.is_some();
    };
    let matches = |tags: &Vec<String>| tags.iter().any(|tag| tag == "*" || *tag == current.etag);
    write.how == DocumentHow::Create || !write.if_match.as_ref().is_none_or(matches)
}

fn is_missing_collection(error: &ApiError, collection: &str) -> bool {
    match &error.0.reason {
        Some(reason) => reason == ErrorBody::UNDECLARED_TABLE,
        None => error.code() == Code::UnknownApplication || compat::is_undeclared_table(error, collection),
    }
}

fn explain_failure(api: &Api, collection: &str, writes: &[DocumentWrite], error: ApiError) -> ApiError {
    let catalog = api.cluster.catalog();
    if !manifest::exists(&catalog, collection) {
        return as_unknown_collection(error, collection);
    }
    let has_schema =
        || matches!(manifest::rules_of(api, &catalog, collection), Ok(Some(rules)) if rules.schema.is_some());
    if !schema::is_exhausted(&error) || writes.iter().all(|write| write.document.is_none()) || !has_schema() {
        return error;
    }
    // The caller supplied the id, so naming it reveals nothing.
    let problem = match writes {
        [write] => schema::too_expensive(collection, write.id.as_deref()),
        _ => format!(
            "the writes exceed the fuel or memory limit of one command, which includes validation against the \
                 schema of {collection}: split the request"
        ),
    };
    let explained = ApiError::new(Code::FuelExhausted, format!("{problem}; the request had no effect"));
    match error.0.index {
        Some(index) => explained.at(Index(index)),
        None => explained,
    }
}

fn explain_refusal(reply: &[u8], writes: &[DocumentWrite]) -> ApiError {
    // The chunks were skipped because the precondition was false, and a concurrent write then made it true.
    let lacks_chunks = serde_json::from_slice::<Value>(reply).is_ok_and(|reply| reply["code"] == "incomplete");
    if lacks_chunks && writes.iter().any(has_precondition) {
        let detail = "the document changed during the upload: read it again; the request had no effect";
        return ApiError::new(Code::PreconditionFailed, detail);
    }
    codes::from_documents_refusal(reply)
}

#[cfg(test)]
mod tests {
    use machine::{Cause, Failure};

    use super::*;

    #[test]
    fn missing_table_is_recognized_from_any_release() {
        let failure = Failure::from(Cause::UndeclaredTable { name: "books".into() });
        let released = ApiError::new(Code::ApplicationMisuse, failure.to_string());
        assert!(is_missing_collection(&released, "books"));
        assert!(!is_missing_collection(&released, "films"));
        let mut current = codes::from_failure(&failure, Index(1));
        current.0.detail = "reworded".into();
        assert!(is_missing_collection(&current, "books"));
    }

    #[test]
    fn skipped_chunks_fail_the_precondition() {
        let code = |write: &str| {
            let reply = br#"{"code":"incomplete","reason":""}"#;
            explain_refusal(reply, &[serde_json::from_str(write).unwrap()]).code()
        };
        assert_eq!(code(r#"{"how":"create","id":"a"}"#), Code::PreconditionFailed);
        assert_eq!(code(r#"{"how":"replace","id":"a"}"#), Code::DocumentInvalid);
    }
}
