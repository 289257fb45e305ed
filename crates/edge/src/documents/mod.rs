//! `/v1/collections/{collection}/documents`

pub(crate) mod collections;

pub(super) mod input;
pub(crate) mod listing;

mod preconditions;
pub(crate) mod service;
mod versions;
mod write_request;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Json, RequestExt};
use client::wire::{Code, Consistency, DocumentParameters, DocumentReadParameters, DocumentWritten};
use machine::Index;
use serde::Deserialize;
use serde_json::value::RawValue;

use self::collections::APPLICATION;
use self::service::{DocumentList, Stored, expires_at, missing, read_row};
use self::write_request::{DocumentHow, DocumentWrite, DocumentWrites};
use crate::blobs;
use crate::codes::{self, ApiError};
use crate::http::error_sets::{CALL, READ, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::http::headers::JSON_PATCH;
use crate::http::media::Media;
use crate::http::request_key::KeyHeader;
use crate::http::{INDEX_HEADER, consistency, media};
use crate::service::{Api, RequestContext, Written};

/// The expiry time of the document that was read, in milliseconds since the Unix epoch.
const EXPIRES_HEADER: HeaderName = HeaderName::from_static("seachange-expires-at-ms");

problems!(ReadProblems: READ, &[Code::UnknownTable, Code::RowNotFound, Code::PreconditionFailed, Code::MigrationFailed]);
problems!(WriteProblems: WRITE, CALL, &[
    Code::UnknownApplication, Code::UnknownCommand, Code::UnknownCommandVersion, Code::SessionExpired, Code::SequenceReused,
    Code::UnknownTable, Code::NotFound, Code::RowNotFound, Code::PreconditionFailed, Code::DocumentInvalid,
    Code::DocumentDuplicate, Code::ManifestInvalid, Code::ChangeRefused, Code::ModuleInvalid, Code::ModuleIncomplete,
    Code::ModuleDigestMismatch, Code::ServedElsewhere,
]);

impl Parameters for DocumentReadParameters {
    const NAMES: &'static [&'static str] = &["version", "consistency"];
    const NUMBERS: &'static [&'static str] = &["version"];
}

impl Parameters for DocumentParameters {
    const NAMES: &'static [&'static str] = &["expires_at_ms"];
    const NUMBERS: &'static [&'static str] = &["expires_at_ms"];
}

/// The query string of a list of versions.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct VersionsParameters {
    /// Requests a page with at most this many earlier versions. The first page also has the current one.
    limit: Option<usize>,
    /// The `next` of the previous page.
    cursor: Option<String>,
    /// The consistency level of the read.
    #[serde(default)]
    consistency: Consistency,
}

impl Parameters for VersionsParameters {
    const NAMES: &'static [&'static str] = &["limit", "cursor", "consistency"];
    const NUMBERS: &'static [&'static str] = &["limit"];
}

/// Get a document
///
/// Returns the document as it was written, with its content type. The `ETag` identifies this version of the document.
/// Send it as `If-Match` to make a write succeed only if the document has not changed since.
#[utoipa::path(
    get, path = "/v1/collections/{collection}/documents/{id}", tag = "documents", operation_id = "get_document",
    params(DocumentReadParameters),
    responses(
        (status = 200, description = "The document.", body = serde_json::Value, headers(
            ("Seachange-Expires-At-Ms" = u64, description = "The expiry time in milliseconds since the Unix epoch, if the document expires."),
        )),
        (status = 304, description = "The document's ETag matches `If-None-Match`."),
        ReadProblems,
    ),
)]
pub(super) async fn get_one(
    api: Api,
    UrlPath((collection, id)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<DocumentReadParameters>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (index, current) = read_row(&api, &collection, &id, consistency(parameters.consistency)).await?;
    let is_current = |version: &u64| current.as_ref().is_some_and(|current| current.version == *version);
    if let Some(version) = parameters.version.filter(|version| !is_current(version)) {
        let stored = versions::read_earlier(&api, &collection, &id, version).await?;
        let stored = stored.ok_or_else(|| {
            let detail = format!("version {version} of document {id:?} in {collection} is not retained");
            ApiError::new(Code::RowNotFound, detail).at(index)
        })?;
        return show_one(api, index, stored, &headers);
    }
    let stored = current.ok_or_else(|| missing(&collection, &id).at(index))?;
    let expires = expires_at(&api, &collection, &id).await?;
    let expires = expires.map(|at_ms| [(EXPIRES_HEADER, HeaderValue::from(at_ms))]);
    Ok((expires, show_one(api, index, stored, &headers)?).into_response())
}

fn show_one(api: Api, index: Index, stored: Stored, headers: &HeaderMap) -> Result<Response, ApiError> {
    let matches = |tags: Vec<String>| {
        tags.iter()
            .any(|entity_tag| *entity_tag == "*" || *entity_tag == stored.etag)
    };
    if !entity_tags(headers, &header::IF_MATCH)?.is_none_or(matches) {
        let detail = "the document's ETag does not match If-Match: read the document without that header";
        return Err(ApiError::new(Code::PreconditionFailed, detail).at(index));
    }
    let is_known = entity_tags(headers, &header::IF_NONE_MATCH)?.is_some_and(matches);
    let headers = [
        (INDEX_HEADER, HeaderValue::from(index.0)),
        (header::ETAG, etag(&stored.etag)),
    ];
    if is_known {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    if let Some(value) = stored.value {
        return Ok((headers, blobs::download(api, APPLICATION, value)).into_response());
    }
    let body = stored.document.get().to_owned();
    let media = [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
    Ok((headers, media, body).into_response())
}

/// List the versions of a document
///
/// Returns the current document followed by its retained earlier versions, newest first. Without `limit` and `cursor`,
/// the response contains all of them. With either, it is one page of at most about 4 MiB: while `more` is true, repeat
/// the request with `cursor` set to `next`.
#[utoipa::path(
    get, path = "/v1/collections/{collection}/documents/{id}/versions", tag = "documents", operation_id = "list_document_versions",
    params(VersionsParameters),
    responses((status = 200, description = "All versions, or the requested page.", body = DocumentList), ReadProblems),
)]
pub(super) async fn versions(
    api: Api,
    UrlPath((collection, id)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<VersionsParameters>,
) -> Result<Response, ApiError> {
    if parameters.limit == Some(0) {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let is_paged = parameters.limit.is_some() || parameters.cursor.is_some();
    let cursor = parameters.cursor.as_deref().filter(|cursor| !cursor.is_empty());
    let (index, current) = read_row(&api, &collection, &id, consistency(parameters.consistency)).await?;
    let history = versions::History::new(&collection, &id, current.as_ref());
    let page = history.read_page(&api, cursor, parameters.limit).await?;
    let mut documents = Vec::new();
    if let Some(current) = current.filter(|_| cursor.is_none()) {
        documents.push(current.show(id.clone(), expires_at(&api, &collection, &id).await?));
    }
    documents.extend(page.documents);
    if documents.is_empty() && cursor.is_none() && page.next.is_none() {
        return Err(missing(&collection, &id).at(index));
    }
    let first = DocumentList {
        index: index.0,
        documents,
        more: page.next.is_some(),
        next: page.next,
        warnings: Vec::new(),
    };
    if is_paged || !first.more {
        return Ok(Json(first).into_response());
    }
    Ok(history.stream_all(api, first))
}

/// Create a document with a generated id
///
/// The response body and the `Location` header contain the id.
#[utoipa::path(
    post, path = "/v1/collections/{collection}/documents", tag = "documents", operation_id = "create_document",
    params(DocumentParameters, KeyHeader),
    request_body(content = serde_json::Value, description = "The document.", content_type = "application/json",
        example = json!({"title": "Dune", "author": "Frank Herbert"})),
    responses((status = 201, description = "The document was created.", body = DocumentWritten), WriteProblems),
)]
pub(super) async fn create(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<DocumentParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    // A generated id is new, so `If-None-Match` always holds.
    write_one(&api, &collection, None, DocumentHow::Create, parameters, request).await
}

/// Create or replace a document
///
/// The body is JSON of up to 1 MiB or, with any other content type, a file of up to 16 MiB. It replaces any existing
/// document. With `If-Match`, the write succeeds only if the document's ETag matches. With `If-None-Match: *`, it
/// succeeds only if the document does not exist.
#[utoipa::path(
    put, path = "/v1/collections/{collection}/documents/{id}", tag = "documents", operation_id = "put_document",
    params(
        DocumentParameters,
        ("If-Match" = Option<String>, Header, description = "Write only if the document has one of these ETags."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: write only if the document does not exist."),
        KeyHeader,
    ),
    request_body(content = serde_json::Value, description = "The document.", content_type = "application/json",
        example = json!({"title": "Dune", "author": "Frank Herbert"})),
    responses(
        (status = 200, description = "An existing document was replaced.", body = DocumentWritten),
        (status = 201, description = "The document was created.", body = DocumentWritten),
        WriteProblems,
    ),
)]
pub(super) async fn put_one(
    api: Api,
    UrlPath((collection, id)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<DocumentParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let how = match entity_tags(request.headers(), &header::IF_NONE_MATCH)? {
        None => DocumentHow::Replace,
        Some(tags) if tags == ["*"] => DocumentHow::Create,
        Some(_) => {
            let detail = "this route supports only `*` in If-None-Match, which writes the document if it does not \
                          exist; the request had no effect";
            return Err(ApiError::malformed(detail));
        }
    };
    write_one(&api, &collection, Some(id), how, parameters, request).await
}

/// Patch a document
///
/// With the content type `application/json-patch+json`, applies all operations of a JSON Patch (RFC 6902), or none of
/// them. A failed `test` is a failed precondition.
///
/// Otherwise, applies a JSON merge patch (RFC 7396). The patch's members replace those of the document, and null removes
/// a member.
#[utoipa::path(
    patch, path = "/v1/collections/{collection}/documents/{id}", tag = "documents", operation_id = "patch_document",
    params(
        DocumentParameters,
        ("If-Match" = Option<String>, Header, description = "Write only if the document has one of these ETags."),
        KeyHeader,
    ),
    request_body(description = "The patch.", content(
        (serde_json::Value = "application/merge-patch+json", example = json!({"year": 1965})),
        (serde_json::Value = "application/json-patch+json", example = json!([{"op": "add", "path": "/year", "value": 1965}])),
    )),
    responses((status = 200, description = "The document was updated.", body = DocumentWritten), WriteProblems),
)]
pub(super) async fn patch_one(
    api: Api,
    UrlPath((collection, id)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<DocumentParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let mut declared = request.headers().get_all(header::CONTENT_TYPE).iter();
    let how = if declared.any(|declared| media::media_type(declared) == JSON_PATCH) {
        DocumentHow::Patch
    } else {
        DocumentHow::Merge
    };
    write_one(&api, &collection, Some(id), how, parameters, request).await
}

/// Delete a document
///
/// With `for_good`, the request also deletes the document's earlier versions and their files, even if the document itself
/// is already deleted.
#[utoipa::path(
    delete, path = "/v1/collections/{collection}/documents/{id}", tag = "documents", operation_id = "delete_document",
    params(
        ("If-Match" = Option<String>, Header, description = "Delete only if the document has one of these ETags."),
        KeyHeader,
        ("for_good" = Option<bool>, Query, description = "Also deletes the earlier versions and their files. Requires level 5."),
    ),
    responses((status = 204, description = "The document was deleted."), WriteProblems),
)]
pub(super) async fn delete_one(
    api: Api,
    UrlPath((collection, id)): UrlPath<(String, String)>,
    mut request: Request,
) -> Result<Response, ApiError> {
    // Released nodes ignore all parameters of this route, so neither others nor other values are rejected.
    let is_true = |value: &[u8]| {
        ["true", "yes", "1"]
            .iter()
            .any(|it| value.eq_ignore_ascii_case(it.as_bytes()))
    };
    if parameter_bytes(request.uri(), "for_good")
        .as_deref()
        .is_some_and(is_true)
    {
        let Ok(context) = request.extract_parts::<RequestContext>().await;
        if service::needs_erase(&api, &context, (&collection, &id)).await? {
            preconditions::reject_others(request.headers(), &[header::IF_MATCH])?;
            let if_match = entity_tags(request.headers(), &header::IF_MATCH)?;
            let index = service::erase(&api, &context, (&collection, &id), if_match).await?;
            return Ok((StatusCode::NO_CONTENT, [(INDEX_HEADER, HeaderValue::from(index.0))]).into_response());
        }
    }
    let parameters = DocumentParameters::default();
    write_one(&api, &collection, Some(id), DocumentHow::Delete, parameters, request).await
}

/// Write multiple documents
///
/// The writes are atomic: either all are applied in one log entry, or none is.
#[utoipa::path(
    post, path = "/v1/collections/{collection}/bulk", tag = "documents", operation_id = "write_documents",
    params(KeyHeader),
    request_body(content = DocumentWrites, description = "The writes. At most 1 MiB. More than 5,000 writes may exceed the fuel of one command.", example = json!({"writes": [
        {"how": "replace", "id": "dune", "document": {"title": "Dune"}}, {"how": "delete", "id": "draft"}
    ]})),
    responses((status = 200, description = "All writes were applied.", body = Vec<DocumentWritten>), WriteProblems),
)]
pub(super) async fn bulk(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    context: RequestContext,
    request: Request,
) -> Result<Written<Vec<DocumentWritten>>, ApiError> {
    preconditions::reject_others(request.headers(), &[])?;
    let has_expiry_parameter = parameter_bytes(request.uri(), "expires_at_ms").is_some();
    media::check_media(request.headers(), Media::Json)?;
    let request = api
        .buffer_up_to(request, machine::limits::COMMAND_BYTES_MAX, "documents")
        .await?;
    let form = "{\"writes\": [{\"how\", \"id\", \"document\", \"if_match\", \"expires_at_ms\"}]}";
    let writes = request.parse_json::<DocumentWrites>(form)?.into_writes();
    input::check_bulk(&writes, has_expiry_parameter)?;
    let result = service::write(&api, &context, &collection, &writes, None).await;
    let (index, written) = result.map_err(|error| input::explain_bulk_failure(writes.len(), error))?;
    Ok(Written::Applied(index, written))
}

async fn write_one(
    api: &Api,
    collection: &str,
    id: Option<String>,
    how: DocumentHow,
    parameters: DocumentParameters,
    mut request: Request,
) -> Result<Response, ApiError> {
    let Ok(context) = request.extract_parts::<RequestContext>().await;
    let headers = request.headers().clone();
    match how {
        DocumentHow::Create => preconditions::reject_others(&headers, &[header::IF_MATCH, header::IF_NONE_MATCH])?,
        DocumentHow::Replace | DocumentHow::Merge | DocumentHow::Patch | DocumentHow::Delete => {
            preconditions::reject_others(&headers, &[header::IF_MATCH])?;
        }
    }
    if how != DocumentHow::Delete {
        input::check_target(id.as_deref(), parameters.expires_at_ms)?;
    }
    let if_match = entity_tags(&headers, &header::IF_MATCH)?;
    let (document, file) = match how {
        DocumentHow::Delete => (None, None),
        DocumentHow::Create | DocumentHow::Replace if media::check_media(&headers, Media::Json).is_err() => {
            let permit = blobs::admit(api, &headers).await?;
            let upload = blobs::receive(api, APPLICATION, Some(collection), request).await?;
            (None, Some((upload, permit)))
        }
        DocumentHow::Create | DocumentHow::Replace | DocumentHow::Merge | DocumentHow::Patch => {
            (Some(read_json(api, request).await?), None)
        }
    };
    let write_of_one = DocumentWrite {
        id,
        how,
        document,
        if_match,
        expires_at_ms: parameters.expires_at_ms,
    };
    let upload = file.as_ref().map(|(upload, _)| upload);
    let (index, written) = service::write(api, &context, collection, &[write_of_one], upload).await?;
    let written = written.into_iter().next().ok_or_else(codes::wrong_value)?;
    let index = [(INDEX_HEADER, HeaderValue::from(index.0))];
    let Some(entity_tag) = &written.etag else {
        return Ok((StatusCode::NO_CONTENT, index).into_response());
    };
    let entity_tag = [(header::ETAG, etag(entity_tag))];
    if !written.created {
        return Ok((index, entity_tag, Json(written)).into_response());
    }
    let path = format!("/v1/collections/{collection}/documents/{}", client::escape(&written.id));
    let location = HeaderValue::try_from(path).map(|path| [(header::LOCATION, path)]);
    let location = location.map_err(|_| codes::wrong_value())?;
    Ok((StatusCode::CREATED, index, entity_tag, location, Json(written)).into_response())
}

async fn read_json(api: &Api, request: Request) -> Result<Box<RawValue>, ApiError> {
    media::check_media(request.headers(), Media::Json)?;
    let bytes_max = machine::limits::COMMAND_BYTES_MAX;
    let request = api.buffer_up_to(request, bytes_max, "a document").await?;
    serde_json::from_slice(&request.body).map_err(|error| {
        ApiError::malformed(format!(
            "the document is not valid JSON: {error}; the request had no effect: send a file with its own content \
             type, and plain text as application/octet-stream"
        ))
    })
}

fn etag(entity_tag: &str) -> HeaderValue {
    HeaderValue::try_from(format!("\"{entity_tag}\"")).unwrap_or(HeaderValue::from_static("\"\""))
}

/// Parses the entity tags in a header and removes their quotes (RFC 9110, section 13.1). Returns `None` if the header
/// is absent.
fn entity_tags(headers: &HeaderMap, name: &header::HeaderName) -> Result<Option<Vec<String>>, ApiError> {
    let mut tags = Vec::new();
    for value in headers.get_all(name) {
        for entity_tag in value.to_str().unwrap_or_default().split(',').map(str::trim) {
            let tag = entity_tag.strip_prefix("W/").unwrap_or(entity_tag);
            match tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')) {
                Some(tag) => tags.push(tag.to_owned()),
                None if tag == "*" => tags.push(tag.to_owned()),
                None => {
                    let detail = format!(
                        "{name} contains {entity_tag:?}, which is not a valid ETag: include the quotes, or use `*`; \
                         the request had no effect"
                    );
                    return Err(ApiError::malformed(detail));
                }
            }
        }
    }
    Ok((!tags.is_empty()).then_some(tags))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entity_tags_require_quotes() {
        let named = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::IF_MATCH, HeaderValue::from_static(value));
            entity_tags(&headers, &header::IF_MATCH)
        };
        let text = |tags: &[&str]| Ok(Some(tags.iter().map(|entity_tag| (*entity_tag).to_owned()).collect()));
        assert_eq!(named(r#""a", W/"b""#), text(&["a", "b"]));
        assert_eq!(named("*"), text(&["*"]));
        assert!(named("a").is_err());
        assert_eq!(entity_tags(&HeaderMap::new(), &header::IF_MATCH), Ok(None));
    }
}
