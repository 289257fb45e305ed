//! `POST /v1/copies` and related routes, which download a node's snapshots and log in bounded chunks for offline
//! replay.

use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use client::wire::{ChunkParameters, Code, CopiedSnapshot, CopyRecord, EntriesParameters};
use machine::{BackupKind, CopyId, Index, ReadError};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::security::audit::record_backup;
use crate::service::Api;

impl Parameters for EntriesParameters {
    const NAMES: &'static [&'static str] = &["from"];
    const NUMBERS: &'static [&'static str] = Self::NAMES;
}

problems!(BeginProblems: ANY, &[Code::CopyUnderWay, Code::Unavailable]);
problems!(SnapshotProblems: ANY, &[Code::UnknownCopy, Code::UnknownSnapshot, Code::Unavailable]);
problems!(EntriesProblems: ANY, &[Code::UnknownCopy, Code::EntriesPurged, Code::Unavailable]);
problems!(EndProblems: ANY, &[Code::UnknownCopy]);

/// Start a copy for replay
///
/// Returns the responding node's current snapshots, log range and digest, and a copy id for the subsequent requests. A
/// node serves one copy at a time. A copy expires after 30 seconds without a request. `seachange replay --from`
/// performs the entire procedure. From level 3, the request is recorded in the audit stream if there is a leader.
#[utoipa::path(
    post, path = "/v1/copies", tag = "cluster", operation_id = "begin_copy",
    responses((status = 200, description = "The copy's id, and the available snapshots and log range.", body = CopyRecord), BeginProblems),
)]
pub(crate) async fn begin(api: Api, headers: HeaderMap) -> Result<Json<CopyRecord>, ApiError> {
    record_backup(&api, &headers, BackupKind::Copy).await?;
    let listing = api.cluster.begin_copy().await?;
    let snapshots = listing.snapshots.iter().map(|snapshot| CopiedSnapshot {
        index: snapshot.index.0,
        digest: snapshot.digest.to_string(),
        bytes: snapshot.bytes,
    });
    Ok(Json(CopyRecord {
        copy: format!("{:016x}", listing.copy.0),
        cluster: format!("{:016x}", listing.cluster.0),
        node: listing.node.0,
        name: api.cluster.catalog().node_name(listing.node),
        first: listing.first.0,
        last: listing.last.0,
        applied: listing.applied.0,
        digest: listing.digest.to_string(),
        snapshot_format: listing.snapshot_format,
        snapshots: snapshots.collect(),
    }))
}

/// Download part of a snapshot
///
/// Returns about 1 MiB of the snapshot file, starting at a byte offset. An empty response marks the end of the file.
#[utoipa::path(
    get, path = "/v1/copies/{copy}/snapshots/{index}", tag = "cluster", operation_id = "copy_snapshot",
    params(
        ("copy" = String, Path, description = "The copy's id, as returned by `POST /v1/copies`."),
        ("index" = u64, Path, description = "The snapshot's index."),
        ChunkParameters,
    ),
    responses(
        (status = 200, description = "A chunk of the snapshot file.", body = Vec<u8>, content_type = "application/octet-stream"),
        SnapshotProblems,
    ),
)]
pub(crate) async fn snapshot(
    api: Api,
    UrlPath((copy, index)): UrlPath<(String, u64)>,
    UrlQuery(parameters): UrlQuery<ChunkParameters>,
) -> Result<Bytes, ApiError> {
    let copy = parse(&copy)?;
    Ok(api.cluster.copy_snapshot(copy, Index(index), parameters.from).await?)
}

/// Download log entries
///
/// Returns about 1 MiB of entries, and at least one, starting at an index. An empty response marks the end. Each entry
/// is a frame in the log's on-disk format: a 32-byte little-endian header (payload length u32, CRC-32C u32, index u64,
/// term u64, zero u32, 1 u8, kind u8, zero u16), the payload, and zero padding to a multiple of 8 bytes. The checksum
/// covers the frame's offset in the response (u32), the length, and everything after the checksum.
#[utoipa::path(
    get, path = "/v1/copies/{copy}/log", tag = "cluster", operation_id = "copy_log",
    params(("copy" = String, Path, description = "The copy's id, as returned by `POST /v1/copies`."), EntriesParameters),
    responses(
        (status = 200, description = "The log frames.", body = Vec<u8>, content_type = "application/octet-stream"),
        EntriesProblems,
    ),
)]
pub(crate) async fn entries(
    api: Api,
    UrlPath(copy): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<EntriesParameters>,
) -> Result<Bytes, ApiError> {
    let copy = parse(&copy)?;
    Ok(api.cluster.copy_entries(copy, Index(parameters.from)).await?)
}

/// End a copy
///
/// Ending a copy allows another one to start. Ending a copy that has already ended is not an error.
#[utoipa::path(
    delete, path = "/v1/copies/{copy}", tag = "cluster", operation_id = "end_copy",
    params(("copy" = String, Path, description = "The copy's id, as returned by `POST /v1/copies`.")),
    responses((status = 204, description = "The copy has ended."), EndProblems),
)]
pub(crate) async fn end(api: Api, UrlPath(copy): UrlPath<String>) -> Result<StatusCode, ApiError> {
    api.cluster.end_copy(parse(&copy)?);
    Ok(StatusCode::NO_CONTENT)
}

/// Parses a copy id. A malformed id is reported as an unknown copy.
fn parse(copy: &str) -> Result<CopyId, ApiError> {
    let id = u64::from_str_radix(copy, 16).ok().map(CopyId);
    id.ok_or_else(|| ApiError::from(ReadError::UnknownCopy))
}
