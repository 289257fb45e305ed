//! `/v1/collections`: document collections, which can be used without writing an application.
//!
//! Collections are tables of the `documents` application, whose module is embedded in this binary. Changing a
//! collection plans an ordinary upgrade of that application with a new manifest.

mod builtin;
mod check_error;
pub(crate) mod conversion;
pub(crate) mod dry_run;
mod exact_numbers;
mod expiry;
pub(crate) mod manifest;
pub(crate) mod migrated;
pub(crate) mod permanent_drop;
mod removed_index;
pub(crate) mod schema;
pub(crate) mod service;
pub(crate) mod takeover;
pub(super) mod unmatched_fields;
pub(crate) mod upgrade;

use axum::Json;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::{Code, Collection, CollectionList, CollectionRules};
use machine::{Catalog, Feature};
use serde::{Deserialize, Serialize};

pub(crate) use self::builtin::next_version;
use self::expiry::ExpiryImpact;
use self::manifest::{check_name, collections_of, rules_of, unknown};
use self::service::Changed;
use crate::blobs::CHUNKS_TABLE;
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, CatalogProblems, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::service::{Api, RequestContext};

/// The application that owns the collections.
pub(crate) const APPLICATION: &str = "documents";
/// The table that stores previous versions of documents.
pub(crate) const HISTORY: &str = "history";
/// The application's internal tables, which are not collections.
const INTERNAL_TABLES: [&str; 2] = [HISTORY, CHUNKS_TABLE];

problems!(ShowProblems: ANY, &[Code::UnknownTable, Code::Unavailable]);
problems!(ChangeProblems: WRITE, &[
    Code::UnknownTable, Code::NotFound, Code::ManifestInvalid, Code::ChangeRefused, Code::DocumentInvalid, Code::ModuleInvalid,
    Code::ModuleIncomplete, Code::ModuleDigestMismatch, Code::UnknownApplication, Code::Timeout, Code::ReadUnconfirmed,
    Code::DocumentDuplicate, Code::FuelExhausted,
]);

/// List collections
#[utoipa::path(
    get, path = "/v1/collections", tag = "documents", operation_id = "list_collections",
    responses((status = 200, description = "The collections, ordered by name.", body = CollectionList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<CollectionList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let manifest = api.collections_manifest(&catalog)?;
    Ok(Json(CollectionList {
        index: index.0,
        collections: manifest.iter().flat_map(collections_of).collect(),
    }))
}

/// Show a collection
#[utoipa::path(
    get, path = "/v1/collections/{collection}", tag = "documents", operation_id = "show_collection",
    params(("collection" = String, Path, description = "The collection's name.", example = "books")),
    responses((status = 200, description = "The collection and its rules.", body = Collection), ShowProblems),
)]
pub(crate) async fn show(api: Api, UrlPath(name): UrlPath<String>) -> Result<Json<Collection>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let rules = rules_of(&api, &catalog, &name)?.ok_or_else(|| unknown(&name))?;
    Ok(Json(Collection { name, rules }))
}

/// Create or update a collection
///
/// New indexes are built from the existing documents before they serve reads. A schema is rejected if any existing
/// document violates it. Writing a document to a collection that does not exist creates that collection without rules.
///
/// `warnings` lists the schema's keywords that are not enforced, such as `format`, and the fields of new indexes that no
/// document has.
///
/// A change of `expire_after_ms` recomputes the expiry times of existing documents. If any would expire earlier, the
/// request requires `shorten_expiry=true`.
///
/// The response includes ids, values and counts of documents only if the caller may read the collection.
#[utoipa::path(
    put, path = "/v1/collections/{collection}", tag = "documents", operation_id = "set_collection",
    params(("collection" = String, Path, description = "The collection's name.", example = "books"), SetParameters),
    request_body(content = Option<CollectionRules>, description = "The collection's rules. Without a body, a missing collection is created and an existing one is left \
         unchanged.", example = json!({
        "indexes": [{"name": "author", "fields": ["author"]}], "versions": 10
    })),
    responses(
        (status = 200, description = "The change is complete.", body = CollectionChanged),
        (status = 202, description = "The change was accepted and is still in progress.", body = CollectionChanged),
        ChangeProblems,
    ),
)]
pub(crate) async fn set(
    api: Api,
    UrlPath(name): UrlPath<String>,
    context: RequestContext,
    request: Request,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let parameters = SetParameters::of(request.uri())?;
    let Some((rules, body)) = read_rules(&api, request).await? else {
        service::require(&api, &context, &name).await?;
        return Ok(render(name, Changed::new(None, true)));
    };
    let rules = with_exact_numbers(&api, rules, &body).await?;
    let changed = service::set(&api, &context, &name, &rules, parameters.shorten_expiry).await?;
    Ok(render(name, changed))
}

async fn with_exact_numbers(api: &Api, rules: CollectionRules, text: &[u8]) -> Result<CollectionRules, ApiError> {
    // The module of 0.2.0 rounds every number, and rejects unknown keywords.
    if rules.schema.is_some() && api.initialized_catalog().await?.has(Feature::DocumentsUpgrade) {
        return Ok(exact_numbers::preserve(rules, text));
    }
    Ok(rules)
}

/// Reads the body of a `PUT`, and returns its rules and its text. Returns `None` if it is empty.
async fn read_rules(api: &Api, request: Request) -> Result<Option<(CollectionRules, Bytes)>, ApiError> {
    let request = api.buffer_json(request, "a collection's rules").await?;
    if request.body.is_empty() {
        return Ok(None);
    }
    let form =
        "a collection's rules, {\"indexes\", \"schema\", \"versions\", \"versions_for_ms\", \"expire_after_ms\"}";
    Ok(Some((request.parse_json(form)?, request.body)))
}

/// Returns the response to a `PUT` that would leave the collection unchanged, or `None` for any other request.
///
/// Clients use such a request to ensure that a collection exists. It reads only the rules, which every role may see.
pub(crate) async fn confirm_unchanged(api: &Api, catalog: &Catalog, name: &str, request: Request) -> Option<Response> {
    if SetParameters::of(request.uri()).ok()?.shorten_expiry {
        return None;
    }
    let active = rules_of(api, catalog, name).ok()??;
    let rules = read_rules(api, request).await.ok()?;
    let is_unchanged =
        rules.is_none_or(|(rules, body)| rules == active || exact_numbers::preserve(rules, &body) == active);
    is_unchanged.then(|| render(name.to_owned(), Changed::new(None, true)))
}

/// The query string of a change of rules.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SetParameters {
    /// Confirms that existing documents may expire earlier than before.
    #[serde(default)]
    shorten_expiry: bool,
}

impl SetParameters {
    /// Parses the query string. It ignores unknown parameters, because 0.2.0 did on this route.
    fn of(uri: &Uri) -> Result<SetParameters, ApiError> {
        let shorten_expiry = match parameter_bytes(uri, "shorten_expiry").as_deref() {
            None | Some(b"false") => false,
            Some(b"true") => true,
            Some(_) => {
                return Err(ApiError::malformed(
                    "shorten_expiry must be true or false; the request had no effect",
                ));
            }
        };
        Ok(SetParameters { shorten_expiry })
    }
}

/// Drop a collection
///
/// The documents are retained until the table is purged (`POST /v1/apps/documents/tables/{collection}/purge`), and a
/// purge does not delete their earlier versions and files. With `for_good`, all of this data is deleted permanently. A
/// rejected request deletes nothing.
#[utoipa::path(
    delete, path = "/v1/collections/{collection}", tag = "documents", operation_id = "drop_collection",
    params(("collection" = String, Path, description = "The collection's name.", example = "books"), DropParameters),
    responses(
        (status = 200, description = "The collection has been dropped.", body = CollectionChanged),
        (status = 202, description = "The drop was accepted and is still in progress.", body = CollectionChanged),
        ChangeProblems,
    ),
)]
pub(crate) async fn drop_one(
    api: Api,
    UrlPath(name): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<DropParameters>,
    context: RequestContext,
) -> Result<Response, ApiError> {
    check_name(&name)?;
    let mut changed = service::drop_collection(&api, &context, &name, parameters.for_good).await?;
    if parameters.for_good {
        let warning = crate::apps::removal::replies_warning(&api.cluster.catalog(), APPLICATION, Some(&name));
        changed.warnings.extend(warning);
    }
    Ok(render(name, changed))
}

/// The query string of a request to drop a collection.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DropParameters {
    /// Permanently delete the documents, including their versions and files.
    #[serde(default)]
    for_good: bool,
}

impl Parameters for DropParameters {
    const NAMES: &'static [&'static str] = &["for_good"];
}

/// Returns whether `table` is an internal table that all collections share.
pub(crate) fn is_internal_table(table: &str) -> bool {
    INTERNAL_TABLES.contains(&table)
}

/// The response to a change of a collection.
// This type extends the released `client::wire::CollectionChanged`, which cannot gain fields.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct CollectionChanged {
    /// The collection's name.
    name: String,
    /// The id of the change of the application `documents`. Absent if the collection already had these rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<u64>,
    /// Whether the change is complete, including the filling of indexes, the recomputation of expiry times and the
    /// deletion of documents.
    done: bool,
    /// The effect on existing documents, if `expire_after_ms` changed and the caller may read the collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry: Option<ExpiryImpact>,
    /// The indexes and rules that the change removes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removes: Vec<String>,
    /// The rules that may not have the intended effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

fn render(name: String, changed: Changed) -> Response {
    let status = if changed.done {
        StatusCode::OK
    } else {
        StatusCode::ACCEPTED
    };
    let body = CollectionChanged {
        name,
        change: changed.change,
        done: changed.done,
        expiry: changed.expiry,
        removes: changed.removes,
        warnings: changed.warnings,
    };
    (status, Json(body)).into_response()
}
