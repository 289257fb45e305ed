//! `/v1/collections`: document collections, which can be used without writing an application.
//!
//! Collections are tables of the `documents` application, whose module is embedded in this binary. Changing a
//! collection plans an ordinary upgrade of that application with a new manifest.

mod builtin;
mod expiry;
pub(crate) mod permanent_drop;
pub(crate) mod schema;
pub(crate) mod takeover;
pub(crate) mod upgrade;

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use client::wire::{
    Code, Collection, CollectionList, CollectionRules, IndexSpec, Manifest, ModuleStored, Planned, StepTaken, TableSpec,
};
use machine::{Action, Catalog, ChangeId, Consistency, Level, Read, ReadValue, Right, Stage};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::builtin::Documents;
pub(crate) use self::builtin::next_version;
use self::expiry::ExpiryImpact;
use super::{input, preconditions};
use crate::apps::{changes, modules};
use crate::codes::{self, ApiError};
use crate::documents;
use crate::http::body;
use crate::http::body::Media;
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::http::json::parse;
use crate::http::openapi::problems::{ANY, WRITE, problems};
use crate::http::{Api, inner};
use crate::limits::{DOCUMENT_BODY_BYTES_MAX, REROUTE_PAUSE};
use crate::security::authenticate::principal_of;
use crate::tables::blobs::CHUNKS_TABLE;

/// The application that owns the collections.
pub(crate) const APPLICATION: &str = "documents";
/// The table that stores previous versions of documents.
pub(crate) const HISTORY: &str = "history";
/// The application's internal tables, which are not collections.
const INTERNAL_TABLES: [&str; 2] = [HISTORY, CHUNKS_TABLE];
/// The JSON pointer to the user's document within a row.
const DOCUMENT_POINTER: &str = "/document";
/// The shape of every collection's table.
const SHAPE: u16 = 1;

problems!(ListProblems: ANY, &[Code::Unavailable]);
problems!(ShowProblems: ANY, &[Code::UnknownTable, Code::Unavailable]);
problems!(ChangeProblems: WRITE, &[
    Code::UnknownTable, Code::NotFound, Code::ManifestInvalid, Code::ChangeRefused, Code::DocumentInvalid, Code::ModuleInvalid,
    Code::ModuleIncomplete, Code::ModuleDigestMismatch, Code::UnknownApplication, Code::Timeout, Code::ReadUnconfirmed,
    Code::DocumentDuplicate, Code::FuelExhausted,
]);

/// List collections
#[utoipa::path(
    get, path = "/v1/collections", tag = "documents", operation_id = "list_collections",
    responses((status = 200, description = "The collections, ordered by name.", body = CollectionList), ListProblems),
)]
pub(crate) async fn list(State(api): State<Arc<Api>>) -> Result<Json<CollectionList>, ApiError> {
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
pub(crate) async fn show(
    State(api): State<Arc<Api>>,
    UrlPath(name): UrlPath<String>,
) -> Result<Json<Collection>, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let rules = rules_of(&api, &catalog, &name)?.ok_or_else(|| unknown(&name))?;
    Ok(Json(Collection { name, rules }))
}

/// Create or update a collection
///
/// New indexes are built from the existing documents before they serve reads. A schema is rejected if any existing
/// document violates it. Writing a document to a collection that does not exist creates that collection without rules.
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
    State(api): State<Arc<Api>>,
    UrlPath(name): UrlPath<String>,
    request: Request,
) -> Result<Response, ApiError> {
    check(&name)?;
    let parameters = SetParameters::of(request.uri())?;
    let headers = request.headers().clone();
    let Some(rules) = read_rules(&api, request).await? else {
        require(&api, &headers, &name).await?;
        return Ok(Changed::new(None, true).into_response(name));
    };
    let active = rules_of(&api, &api.fresh_catalog().await?.1, &name)?.unwrap_or_default();
    input::check_rules(&rules, &active)?;
    permanent_drop::require_finished(&api, &headers, &name).await?;
    if let Some(schema) = rules.schema.as_ref().filter(|_| rules.schema != active.schema) {
        require_module(&api, &headers).await?;
        schema::check(&api, &headers, &name, schema).await?;
    }
    let (before, confirmed) = (active.expire_after_ms, parameters.shorten_expiry);
    let changed = expiry::set_rules(&api, &headers, &name, &rules, before, confirmed).await?;
    Ok(changed.into_response(name))
}

/// Reads the body of a `PUT`. Returns `None` if it is empty.
async fn read_rules(api: &Api, request: Request) -> Result<Option<CollectionRules>, ApiError> {
    preconditions::reject_others(request.headers(), &[])?;
    body::check_media(request.headers(), Media::Json)?;
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a collection's rules")
        .await?;
    if request.body.is_empty() {
        return Ok(None);
    }
    let form =
        "a collection's rules, {\"indexes\", \"schema\", \"versions\", \"versions_for_ms\", \"expire_after_ms\"}";
    parse(&request.body, form).map(Some)
}

/// Returns the response to a `PUT` that asks for the state that the collection already has, and `None` for any other.
///
/// Clients use such a request to ensure that a collection exists. It reads only the rules, which every role may see.
pub(crate) async fn confirm_unchanged(api: &Api, catalog: &Catalog, name: &str, request: Request) -> Option<Response> {
    if SetParameters::of(request.uri()).ok()?.shorten_expiry {
        return None;
    }
    let active = rules_of(api, catalog, name).ok()??;
    let rules = read_rules(api, request).await.ok()?;
    let is_unchanged = rules.is_none_or(|rules| rules == active);
    is_unchanged.then(|| Changed::new(None, true).into_response(name.to_owned()))
}

/// Returns whether a response to the caller may include ids, values and counts of the collection's documents.
fn may_read(api: &Api, headers: &HeaderMap, name: &str) -> bool {
    let permission = Action::within(Right::Read, APPLICATION, name);
    api.cluster
        .catalog()
        .allows(principal_of(headers).caller.as_ref(), &permission)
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
    State(api): State<Arc<Api>>,
    UrlPath(name): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<DropParameters>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    check(&name)?;
    preconditions::reject_others(&headers, &[])?;
    let (_, catalog) = api.fresh_catalog().await?;
    let is_repeated = parameters.for_good && permanent_drop::is_pending(&catalog, &name);
    if !exists(&catalog, &name) && !is_repeated {
        return Err(unknown(&name));
    }
    let changed = if parameters.for_good {
        permanent_drop::run(&api, &headers, &name).await?
    } else {
        change(&api, &headers, &|manifest| remove_collection(manifest, &name)).await?
    };
    Ok(changed.into_response(name))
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

/// Returns whether a collection exists in `catalog`. Fails if the name is invalid, or if the application is a user's own.
fn find_in(api: &Api, catalog: &Catalog, name: &str) -> Result<bool, ApiError> {
    check(name)?;
    if catalog.active_version(APPLICATION).is_some() {
        api.builtin()?.check_origin(catalog)?;
    }
    Ok(exists(catalog, name))
}

/// Returns whether a collection exists, even if this node has not applied its creation yet.
pub(crate) async fn find(api: &Api, name: &str) -> Result<bool, ApiError> {
    if find_in(api, &api.cluster.catalog(), name)? {
        return Ok(true);
    }
    find_in(api, &api.fresh_catalog().await?.1, name)
}

/// Creates a collection without rules if it does not exist.
pub(crate) async fn require(api: &Arc<Api>, headers: &HeaderMap, name: &str) -> Result<(), ApiError> {
    require_with(api, headers, name, &CollectionRules::default()).await
}

/// Creates a collection with these rules if it does not exist.
pub(crate) async fn require_with(
    api: &Arc<Api>,
    headers: &HeaderMap,
    name: &str,
    rules: &CollectionRules,
) -> Result<(), ApiError> {
    if find_in(api, &api.cluster.catalog(), name)? {
        return Ok(());
    }
    permanent_drop::require_finished(api, headers, name).await?;
    let add = |manifest: &mut Manifest| {
        if !has(manifest, name) {
            put_collection(manifest, name, rules);
        }
    };
    let changed = change(api, headers, &add).await?;
    if changed.done {
        Ok(())
    } else {
        Err(ApiError::new(
            Code::Unavailable,
            format!("collection {name} is still being created, so nothing was written: retry after a delay"),
        ))
    }
}

pub(crate) fn unknown(name: &str) -> ApiError {
    let detail = format!("collection {name:?} does not exist: `GET /v1/collections` lists the collections");
    ApiError::new(Code::UnknownTable, detail)
}

/// Rejects an invalid or reserved collection name.
fn check(name: &str) -> Result<(), ApiError> {
    if !machine::apps::manifest::is_name(name) {
        let detail = format!(
            "{name:?} is not a valid collection name: start with a letter, and use only a-z 0-9 - _; the request had \
             no effect"
        );
        return Err(ApiError::new(Code::UnknownTable, detail));
    }
    if INTERNAL_TABLES.contains(&name) {
        Err(ApiError::new(
            Code::UnknownTable,
            format!(
                "{name:?} is reserved for an internal table: choose another collection name; the request had no \
                     effect"
            ),
        ))
    } else {
        Ok(())
    }
}

fn has(manifest: &Manifest, name: &str) -> bool {
    manifest.tables.iter().any(|table| table.name == name)
}

/// Returns whether the active version has a table for the collection, and is not deleting it.
pub(crate) fn exists(catalog: &Catalog, name: &str) -> bool {
    let active = catalog.active_version(APPLICATION);
    active.is_some_and(|version| version.manifest.table(name).is_some()) && !permanent_drop::is_pending(catalog, name)
}

/// Returns a collection's rules, or `None` if it does not exist.
pub(crate) fn rules_of(api: &Api, catalog: &Catalog, name: &str) -> Result<Option<CollectionRules>, ApiError> {
    let Some(mut manifest) = api.collections_manifest(catalog)? else {
        return Ok(None);
    };
    manifest.tables.retain(|table| table.name == name);
    Ok(collections_of(&manifest).pop().map(|collection| collection.rules))
}

fn collections_of(manifest: &Manifest) -> Vec<Collection> {
    let collections = manifest.tables.iter().filter(|table| {
        !is_internal_table(&table.name) && !manifest.config.get(&table.name).is_some_and(permanent_drop::is_marker)
    });
    let show = |table: &TableSpec| {
        let rules = manifest.config.get(&table.name).cloned().unwrap_or_default();
        let outside = |index: &IndexSpec| IndexSpec {
            fields: index.fields.iter().map(|field| outer_field(field)).collect(),
            ..index.clone()
        };
        Collection {
            name: table.name.clone(),
            rules: CollectionRules {
                indexes: table.indexes.iter().map(outside).collect(),
                ..serde_json::from_value(rules).unwrap_or_default()
            },
        }
    };
    collections.map(show).collect()
}

/// Converts a field path within the row to the corresponding path within the user's document.
fn outer_field(field: &str) -> String {
    let field = field.strip_prefix('/').unwrap_or(field);
    let within = DOCUMENT_POINTER.trim_start_matches('/');
    let field = field.strip_prefix(within).and_then(|field| field.strip_prefix('/'));
    field.unwrap_or_default().to_owned()
}

/// Adds a collection with these rules to the manifest, replacing any collection of the same name.
fn put_collection(manifest: &mut Manifest, name: &str, rules: &CollectionRules) {
    let inside = |index: &IndexSpec| IndexSpec {
        fields: index
            .fields
            .iter()
            .map(|field| format!("{DOCUMENT_POINTER}/{}", field.strip_prefix('/').unwrap_or(field)))
            .collect(),
        ..index.clone()
    };
    let table = TableSpec {
        name: name.to_owned(),
        shape: SHAPE,
        converts: Vec::new(),
        indexes: rules.indexes.iter().map(inside).collect(),
    };
    match manifest.tables.iter_mut().find(|table| table.name == name) {
        Some(known) => *known = table,
        None => manifest.tables.push(table),
    }
    let rules = CollectionRules {
        indexes: Vec::new(),
        ..rules.clone()
    };
    if rules == CollectionRules::default() {
        drop(manifest.config.remove(name))
    } else {
        drop(manifest.config.insert(name.to_owned(), json!(rules)))
    }
}

fn remove_collection(manifest: &mut Manifest, name: &str) {
    manifest.tables.retain(|table| table.name != name);
    manifest.config.remove(name);
}

/// The result of a change of a collection.
struct Changed {
    change: Option<u64>,
    done: bool,
    expiry: Option<ExpiryImpact>,
    warning: Option<String>,
}

/// The response to a change of a collection.
// It extends the released `client::wire::CollectionChanged`, which cannot gain fields.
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
    /// The reason that `expire_after_ms` was not applied to existing documents.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl Changed {
    fn new(change: Option<u64>, done: bool) -> Changed {
        Changed {
            change,
            done,
            expiry: None,
            warning: None,
        }
    }

    fn into_response(self, name: String) -> Response {
        let status = if self.done {
            StatusCode::OK
        } else {
            StatusCode::ACCEPTED
        };
        let body = CollectionChanged {
            name,
            change: self.change,
            done: self.done,
            expiry: self.expiry,
            warning: self.warning,
        };
        (status, Json(body)).into_response()
    }
}

/// Installs or upgrades the module if necessary, so that its commands and queries can be used.
async fn require_module(api: &Arc<Api>, headers: &HeaderMap) -> Result<(), ApiError> {
    if change(api, headers, &|_| ()).await?.done {
        return Ok(());
    }
    let detail = "the documents module is still being installed: retry later; the collection was not changed";
    Err(ApiError::new(Code::Unavailable, detail))
}

/// Applies `alter` to the active manifest and plans the result, after any running change of the application has ended.
/// Installs the application if necessary. Does nothing if the manifest and module would be unchanged.
async fn change(
    api: &Arc<Api>,
    headers: &HeaderMap,
    alter: &(dyn Fn(&mut Manifest) + Send + Sync),
) -> Result<Changed, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    loop {
        let (_, catalog) = api.fresh_catalog().await?;
        if catalog.cluster.level == Level(0) {
            // A new cluster briefly has a leader but not yet its first entry, which sets the level.
            if api.environment.clock.now() > deadline {
                let detail = "the cluster is still initializing, so the request had no effect: retry after a delay";
                return Err(ApiError::new(Code::Unavailable, detail));
            }
            api.environment.sleep(REROUTE_PAUSE).await;
            continue;
        }
        if let Some((id, ..)) = catalog.running_change(APPLICATION) {
            if unique_violation(api, headers, &catalog, id).is_some() {
                // The change is blocked by duplicates, and the request that planned it is no longer waiting to abort
                // it.
                abort(api, headers, id).await?;
                continue;
            }
            if api.environment.clock.now() > deadline {
                let detail = format!(
                    "change {id} of the collections is still in progress, so the request had no effect: `GET \
                         /v1/changes/{id}` shows its blockers"
                );
                return Err(ApiError::new(Code::ChangeRefused, detail));
            }
            api.environment.sleep(REROUTE_PAUSE).await;
            continue;
        }
        let Some(manifest) = api.builtin()?.next_manifest(&catalog, alter)? else {
            return Ok(Changed::new(None, true));
        };
        permanent_drop::check_preserved(&catalog, &manifest)?;
        let version = manifest.version;
        let refused = match plan(api, headers, &catalog, manifest).await {
            Ok(change) => return wait_for_change(api, headers, change).await,
            Err(refusal) => refusal,
        };
        // Retry if the plan lost a race with a concurrent change.
        let (_, now) = api.fresh_catalog().await?;
        let lost_race = now.running_change(APPLICATION).is_some() || next_version(&now) != version;
        if refused.code() != Code::ChangeRefused || !lost_race {
            return Err(refused);
        }
    }
}

/// Uploads the module unless it is already active, and plans the change.
async fn plan(
    api: &Arc<Api>,
    headers: &HeaderMap,
    catalog: &Catalog,
    manifest: Manifest,
) -> Result<ChangeId, ApiError> {
    let release = api.builtin()?.release(catalog);
    if !release.is_active(catalog) {
        let (module, digest) = (&release.module, release.digest);
        let path = format!("/v1/modules/{digest}");
        let body = ("application/octet-stream", module.clone());
        let upload = inner::request(headers, (Method::PUT, &path), body)?;
        let stored = modules::store(State(api.clone()), UrlPath(digest.to_string()), upload).await?;
        inner::parse_response::<ModuleStored>(stored).await?;
    }
    let plan = serde_json::to_vec(&release.plan(manifest)).unwrap_or_default();
    let plan = inner::request(headers, (Method::POST, "/v1/changes"), ("application/json", plan))?;
    let planned = changes::plan(State(api.clone()), plan).await?;
    let Planned { change } = inner::parse_response(planned).await?;
    Ok(ChangeId(change))
}

/// Waits until a change ends or the request's hold time expires.
async fn wait_for_change(api: &Arc<Api>, headers: &HeaderMap, id: ChangeId) -> Result<Changed, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    loop {
        let catalog = api.cluster.catalog();
        takeover::require_serving(&catalog, headers)?;
        let stage = catalog.changes.get(&id).map(|change| change.stage);
        let done = match stage {
            Some(Stage::Finalized) => true,
            Some(Stage::Aborted | Stage::Reverted) => {
                let detail = format!("change {id} was aborted or reverted, so the request had no effect");
                return Err(ApiError::new(Code::ChangeRefused, detail));
            }
            Some(Stage::Preparing | Stage::Ready | Stage::Switched) | None => false,
        };
        if !done && let Some(detail) = unique_violation(api, headers, &catalog, id) {
            // Abort the change, which would otherwise block all other changes until the duplicates are fixed.
            abort(api, headers, id).await?;
            return Err(ApiError::new(
                Code::DocumentDuplicate,
                format!("{detail}; the request had no effect"),
            ));
        }
        if done || api.environment.clock.now() > deadline {
            return Ok(Changed::new(Some(id.0), done));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
}

async fn abort(api: &Arc<Api>, headers: &HeaderMap, id: ChangeId) -> Result<(), ApiError> {
    let path = format!("/v1/changes/{id}/abort");
    let request = inner::request(headers, (Method::POST, &path), ("application/json", "{}"))?;
    let aborted = changes::step(State(api.clone()), UrlPath((id.0, "abort".to_owned())), request).await?;
    inner::parse_response::<StepTaken>(aborted).await.map(drop)
}

/// Describes the duplicates that violate a unique index added by change `id`, once that index is fully built.
fn unique_violation(api: &Api, headers: &HeaderMap, catalog: &Catalog, id: ChangeId) -> Option<String> {
    let mut indexes = catalog.indexes.get(APPLICATION)?.stored.values();
    let index =
        indexes.find(|index| index.pending_change == Some(id) && index.done.is_some() && index.duplicates > 0)?;
    let (count, name, table) = (index.duplicates, &index.spec.name, &index.spec.table);
    if !may_read(api, headers, table) {
        return Some(format!(
            "some documents have the same values in the unique index {name} (listing them requires `read documents {table}`)"
        ));
    }
    let sample = index
        .samples
        .first()
        .map_or_else(String::new, |sample| format!(" ({sample})"));
    Some(format!(
        "{count} documents have the same values as others in the unique index {name}{sample}"
    ))
}

/// Runs a query of the module. It checks no permission, so the caller must decide what the client may see of the reply.
async fn read_query<T: DeserializeOwned>(api: &Api, query: Read) -> Result<T, ApiError> {
    match api.read(query, Consistency::Linearizable).await?.value {
        ReadValue::Answer(reply) => serde_json::from_slice(&reply)
            .map_err(|error| ApiError::new(Code::Internal, format!("cannot read the reply to a query: {error}"))),
        ReadValue::Refused(reason) => Err(documents::error_from_refusal(&reason)),
        ReadValue::Document(_) | ReadValue::Pairs { .. } | ReadValue::Usage(_) => Err(codes::wrong_value()),
    }
}
