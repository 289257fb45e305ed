//! `POST /v1/apps/{app}/blobs` and `GET …/tables/{table}/rows/{key}/blobs/{field}`: large binary values, which are sent
//! to the application and read back in chunks.

pub(crate) mod upload;

use axum::Json;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::limits::BLOB_BYTES_MAX;
use client::wire::{Blob, Code, ConsistencyParameter, SEQUENCE_HEADER, SESSION_HEADER};
use machine::{Consistency, Index};
use serde::Deserialize;

use self::upload::Upload;
use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::{CALL, READ, WRITE, problems};
use crate::http::extract::{UrlPath, UrlQuery, path_bytes};
use crate::service::body::BodyOptions;
use crate::service::layouts::ClientVersion;
use crate::service::{Api, RequestContext, idempotency_key};
use crate::tables::{row_path, service};

/// The application table that stores the chunks.
pub(crate) const CHUNKS_TABLE: &str = "pieces";
/// The field of a collection's row that references the document's file.
const DOCUMENT_FILE: &str = "/value";

problems!(StoreProblems: WRITE, CALL, &[Code::UnknownApplication, Code::UnknownCommand, Code::ServedElsewhere]);
problems!(ReadProblems: READ, &[Code::UnknownTable, Code::RowNotFound, Code::MigrationFailed]);

/// Upload a blob
///
/// Stores up to 16 MiB of arbitrary bytes, and returns a reference that a command can use. The blob expires after an
/// hour unless the application retains it. The application's manifest must declare the command `piece` and the table
/// `pieces`.
#[utoipa::path(
    post, path = "/v1/apps/{app}/blobs", tag = "commands", operation_id = "store_blob",
    params(("app" = String, Path, description = "The application's name.", example = "resources")),
    request_body(content = Vec<u8>, description = "The blob's content.", content_type = "application/octet-stream"),
    responses((status = 200, description = "The reference to the blob.", body = Blob), StoreProblems),
)]
pub(crate) async fn store(
    api: Api,
    UrlPath(application): UrlPath<String>,
    context: RequestContext,
    mut request: Request,
) -> Result<Json<Blob>, ApiError> {
    crate::http::request_key::forbid(request.headers())?;
    // Ignore the session headers. Each upload is a separate blob, independent of the command that later references it.
    for name in [SESSION_HEADER, SEQUENCE_HEADER] {
        request.headers_mut().remove(name);
    }
    let _permit = admit(&api, request.headers()).await?;
    let upload = receive(&api, &application, None, request).await?;
    upload.store(&api, &context, &application).await?;
    Ok(Json(upload.blob))
}

/// Download a blob
///
/// Returns the content of the blob that a field of a row references.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/rows/{key}/blobs/{field}", tag = "reads", operation_id = "get_blob",
    params(
        ("app" = String, Path, description = "The application's name.", example = "resources"),
        ("table" = String, Path, description = "The table's name.", example = "files"),
        ("key" = String, Path, description = "The row's key.", example = "db"),
        ("field" = String, Path, description = "The field's name, or a JSON pointer to it.", example = "file"),
        ConsistencyParameter, ClientVersion,
    ),
    responses(
        (status = 200, description = "The blob's content.", body = Vec<u8>, content_type = "application/octet-stream"),
        ReadProblems,
    ),
)]
pub(crate) async fn read_field(
    api: Api,
    client: ClientVersion,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Response, ApiError> {
    let (application, table, key) = row_path(&uri);
    let field = String::from_utf8_lossy(&path_bytes(&uri, 8)).into_owned();
    let result = service::row(
        &api,
        &client,
        &application,
        &table,
        key,
        consistency(parameters.consistency),
    )
    .await?;
    let pointer = if field.starts_with('/') {
        field.clone()
    } else {
        format!("/{}", field.replace('~', "~0"))
    };
    let document = json::parse(&result.row.document).ok();
    let found = document.as_ref().and_then(|document| document.pointer(&pointer));
    // In a collection, accept only `DOCUMENT_FILE`. The rest of the row is user-written JSON, which could reference any
    // file.
    let found = found.filter(|_| pointer == DOCUMENT_FILE || !api.cluster.catalog().is_builtin_documents(&application));
    let Some(blob) = found.and_then(|found| Blob::deserialize(found).ok()) else {
        let detail = format!("the field {field:?} of the row's document does not reference a blob");
        return Err(ApiError::new(Code::RowNotFound, detail).at(Index(result.index)));
    };
    // Read the first chunk now, so that a missing blob is reported before the response starts.
    read(&api, &application, &blob, 0)
        .await
        .map_err(|error| ApiError::new(Code::RowNotFound, error.to_string()).at(Index(result.index)))?;
    Ok(download(api, &application, blob).into_response())
}

/// Rejects a multipart form, which would otherwise be stored together with its boundaries and part headers.
fn check_media(headers: &HeaderMap) -> Result<(), ApiError> {
    let media = headers
        .get(header::CONTENT_TYPE)
        .map_or(&b""[..], HeaderValue::as_bytes);
    if media.to_ascii_lowercase().starts_with(b"multipart/") {
        Err(ApiError::new(
            Code::UnsupportedMediaType,
            "multipart forms are not supported, so the request had no effect: send the file as the request body, \
                 with its own content type (curl --data-binary @FILE -H 'content-type: image/png')",
        ))
    } else {
        Ok(())
    }
}

/// Checks an upload's content type and waits for a permit. Hold the permit for as long as the [`Upload`] is in memory.
pub(crate) async fn admit<'a>(api: &'a Api, headers: &HeaderMap) -> Result<impl Sized + use<'a>, ApiError> {
    check_media(headers)?;
    api.acquire(&api.blobs, "too many uploads are in progress").await
}

/// Reads the request body as an upload. It stores nothing.
pub(crate) async fn receive(
    api: &Api,
    application: &str,
    collection: Option<&str>,
    request: Request,
) -> Result<Upload, ApiError> {
    let expected = BodyOptions {
        bytes_max: BLOB_BYTES_MAX,
        what: "a blob",
        as_is: true,
    };
    let key = idempotency_key(request.headers());
    let media = request
        .headers()
        .get(header::CONTENT_TYPE)
        .and_then(|media| media.to_str().ok());
    // Ignore the content type that curl sends by default.
    let media = media.filter(|media| *media != "application/x-www-form-urlencoded");
    let media = media.unwrap_or("application/octet-stream").to_owned();
    let request = api.buffer_with(request, expected).await?;
    Upload::new(api, application, collection, media, key?, request).await
}

/// Builds a response that streams a blob. A browser downloads it instead of displaying it.
pub(crate) fn download(api: Api, application: &str, value: Blob) -> impl IntoResponse {
    let media = HeaderValue::from_bytes(value.media.as_bytes());
    let media = media.unwrap_or(HeaderValue::from_static("application/octet-stream"));
    let headers = [
        (header::CONTENT_TYPE, media),
        (header::CONTENT_LENGTH, HeaderValue::from(value.bytes)),
        (header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment")),
    ];
    let application = application.to_owned();
    let chunks = futures::stream::unfold((api, value, 0), move |(api, value, position)| {
        let application = application.clone();
        async move {
            if position >= value.pieces {
                return None;
            }
            let chunk = read(&api, &application, &value, position).await;
            Some((chunk, (api, value, position + 1)))
        }
    });
    (headers, Body::from_stream(chunks))
}

async fn read(api: &Api, application: &str, value: &Blob, position: u32) -> Result<Bytes, ApiError> {
    let key = format!("{}/{position:08x}", value.upload);
    // A stale read is sufficient, because the row that references the chunks was read on this node.
    let (_, chunk) = api.get(application, CHUNKS_TABLE, key, Consistency::Stale).await?;
    let missing = "part of the blob is missing: it has expired, or was deleted or replaced during the read";
    chunk.ok_or_else(|| ApiError::new(Code::RowNotFound, missing))
}
