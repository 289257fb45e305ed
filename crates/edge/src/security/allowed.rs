//! `GET /v1/access/allowed`

use axum::Json;
use axum::http::HeaderMap;
use client::wire::AccessAllowed;
use machine::{AUDIT_STREAM, Action, Caller, Catalog, DOCUMENTS, Feature, Right};
use serde::Deserialize;

use crate::codes::ApiError;
use crate::http::error_sets::AnyProblems;
use crate::http::extract::{Parameters, UrlQuery};
use crate::principal::principal_of;
use crate::service::Api;

/// The commands of `documents` that can be granted for one collection, as in `send documents write.books`.
const COLLECTION_COMMANDS: [&str; 3] = ["write", "piece", "clear"];

#[derive(Deserialize)]
pub(crate) struct AllowedParameters {
    right: String,
}

impl Parameters for AllowedParameters {
    const NAMES: &'static [&'static str] = &["right"];
}

/// Check whether the caller has a permission
///
/// Evaluates the permission as the node would for a request, but records no denial. If credentials are not required,
/// every permission is allowed. The node uses its own copy of the roles, so it needs no quorum.
#[utoipa::path(
    get, path = "/v1/access/allowed", tag = "access", operation_id = "check_own_access",
    params((
        "right" = String, Query, example = "change ledger",
        description = "The permission, written as a grant. An omitted name means at least one resource, and `*` means all."
    )),
    responses((status = 200, description = "Whether the caller has the permission.", body = AccessAllowed), AnyProblems),
)]
pub(crate) async fn show(
    api: Api,
    UrlQuery(parameters): UrlQuery<AllowedParameters>,
    headers: HeaderMap,
) -> Result<Json<AccessAllowed>, ApiError> {
    let (action, caller) = (parse(&parameters.right)?, principal_of(&headers).caller);
    let allowed = is_allowed(&api.cluster.catalog(), caller.as_ref(), action);
    Ok(Json(AccessAllowed::new(allowed)))
}

/// Parses a right and its resource names. Unlike a grant's patterns, the names are not validated, because requests are
/// authorized for any name.
fn parse(text: &str) -> Result<Action<'_>, ApiError> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let right = words.first().and_then(|word| Right::read(word));
    let Some(right) = right.filter(|right| words.len() <= 1 + right.names()) else {
        return Err(ApiError::malformed(format!(
            "{text:?} is not a permission: write a right and its resource names, such as `change ledger`"
        )));
    };
    let (of, what) = (words.get(1).copied(), words.get(2).copied());
    Ok(Action {
        right,
        acl: machine::RequiredAcl::OfRight,
        of,
        what,
    })
}

fn is_allowed(catalog: &Catalog, caller: Option<&Caller>, action: Action<'_>) -> bool {
    let allows = |action: Action<'_>| !catalog.has(Feature::Access) || catalog.allows(caller, &action);
    if let Some((command, collection)) = collection_command(&action) {
        let missing = catalog.missing_for_collection(caller, command, collection);
        return missing.is_none_or(|permission| allows(permission.action()));
    }
    match (action.right, action.of) {
        // A plain topic can have a name like that of a table feed.
        (Right::Follow, Some(name)) if catalog.topics.contains_key(name) && !catalog.has_stream(name) => allows(action),
        // Table feeds and the audit stream are protected by other rights.
        (Right::Follow, Some(stream)) | (Right::Consume, Some(stream @ AUDIT_STREAM)) => {
            allows(Action::to_follow(stream))
        }
        _ => allows(action),
    }
}

/// Returns the command and the collection if the action is restricted to one collection.
fn collection_command<'a>(action: &Action<'a>) -> Option<(&'static str, &'a str)> {
    let is_for_documents = action.right == Right::Send && action.of == Some(DOCUMENTS);
    let (command, collection) = action.what.filter(|_| is_for_documents)?.split_once('.')?;
    let command = COLLECTION_COMMANDS.into_iter().find(|known| *known == command)?;
    Some((command, collection))
}
