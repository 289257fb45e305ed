//! `/v1/collections/{collection}/conversion`: a revertible change of a collection's documents and rules.

mod programs;
mod service;

use axum::Json;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use client::wire::{Code, CollectionRules, DroppedValues};
use machine::StepAction;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub(super) use self::service::{blocked_switch, check_preserved};
use super::manifest::check_name;
use super::service::may_read;
use super::{APPLICATION, ChangeProblems, CollectionChanged, render, with_exact_numbers};
use crate::apps::step_preview;
use crate::codes::ApiError;
use crate::http::error_sets::{CALL, READ, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, RequestContext};

problems!(ShowProblems: READ, CALL, &[Code::NotFound, Code::UnknownTable]);

/// A conversion of a collection.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CollectionConversion {
    /// All rules of the converted collection.
    #[schema(value_type = CollectionRules)]
    rules: Box<RawValue>,
    /// A jq program that converts an existing document.
    up: String,
    /// A jq program that converts a document back. It need not be an exact inverse.
    down: String,
    /// Whether to convert and validate a copy of the documents, without activating it.
    #[serde(default)]
    prepare_only: bool,
}

/// The state of an open conversion.
#[derive(Default, Serialize, utoipa::ToSchema)]
pub(crate) struct OpenConversion {
    /// The program that converts a document.
    up: String,
    /// The program that converts a document back.
    down: String,
    /// Whether clients use the converted documents.
    switched: bool,
    /// The number of documents that the backfill has converted, if the caller may read the collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    converted: Option<u64>,
    /// The documents that cannot be converted, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    /// The values that finalizing would discard from at most 10,000 documents, if the caller may read the collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    discards: Option<DroppedValues>,
}

/// Convert a collection
///
/// Converts a copy of the documents in the background, and then activates the copy and the rules at one log entry. While
/// the status is 202, repeat the request. The conversion stays open until it is reverted or finalized. It requires level 4
/// and the application `transform`.
#[utoipa::path(
    put, path = "/v1/collections/{collection}/conversion", tag = "documents", operation_id = "convert_collection",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    request_body(content = CollectionConversion, description = "The programs and the new rules.", example = json!({
        "rules": {}, "up": ".writer = .author | del(.author)", "down": ".author = .writer | del(.writer)"
    })),
    responses(
        (status = 200, description = "The conversion has switched, or is prepared.", body = CollectionChanged),
        (status = 202, description = "The conversion is in progress. Repeat the request.", body = CollectionChanged),
        ChangeProblems,
    ),
)]
pub(crate) async fn convert(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
    request: Request,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let mut body = api.buffer_json(request, "a conversion").await?;
    let request: CollectionConversion = body.parse_json("a conversion, {\"rules\", \"up\", \"down\"}")?;
    body.body = request.rules.get().to_owned().into();
    let rules: CollectionRules = body.parse_json("a collection's rules")?;
    let rules = with_exact_numbers(&api, rules, &body.body).await?;
    let changed = service::convert(&api, &context, &name, &request, &rules).await?;
    Ok(render(name, changed))
}

/// Show a collection's open conversion
#[utoipa::path(
    get, path = "/v1/collections/{collection}/conversion", tag = "documents", operation_id = "show_conversion",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    responses((status = 200, description = "The conversion.", body = OpenConversion), ShowProblems),
)]
pub(crate) async fn show(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
) -> Result<Json<OpenConversion>, ApiError> {
    check_name(&name)?;
    let (_, catalog) = api.fresh_catalog().await?;
    let (running, may_read) = (service::find(&catalog, &name)?, may_read(&api, &context, &name));
    let mut shown = OpenConversion {
        switched: running.switched,
        problem: service::failures(&api, &context, running),
        ..OpenConversion::default()
    };
    if let Some(step) = running.steps.first() {
        ([shown.up, shown.down], shown.converted) = (programs::of(&step.bound.spec), may_read.then_some(step.scanned));
    }
    if running.switched && may_read {
        let found = shown.discards.insert(DroppedValues::default());
        found.table = name;
        found.is_complete = step_preview::scan(
            &api,
            APPLICATION,
            None,
            Bytes::new(),
            step_preview::PAGE_ROWS_MAX,
            found,
        )
        .await?
        .is_none();
    }
    Ok(Json(shown))
}

/// Revert a collection's conversion
///
/// Restores the earlier rules and form of the documents, with every write since the switch. Other collections are unaffected.
#[utoipa::path(
    post, path = "/v1/collections/{collection}/conversion/revert", tag = "documents", operation_id = "revert_conversion",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    responses(
        (status = 200, description = "The conversion has ended.", body = CollectionChanged),
        (status = 202, description = "The change was accepted and is still in progress.", body = CollectionChanged),
        ChangeProblems,
    ),
)]
pub(crate) async fn revert(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let changed = service::end(&api, &context, &name, StepAction::Revert).await?;
    Ok(render(name, changed))
}

/// Finalize a collection's conversion
///
/// Deletes the earlier form of the documents, including the fields that the conversion has dropped.
#[utoipa::path(
    post, path = "/v1/collections/{collection}/conversion/finalize", tag = "documents", operation_id = "finalize_conversion",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    responses(
        (status = 200, description = "The conversion has ended.", body = CollectionChanged),
        (status = 202, description = "The change was accepted and is still in progress.", body = CollectionChanged),
        ChangeProblems,
    ),
)]
pub(crate) async fn finalize(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let changed = service::end(&api, &context, &name, StepAction::Finalize).await?;
    Ok(render(name, changed))
}
