//! `POST /v1/snapshots`, `GET /v1/snapshots/{index}/files/{file}`, `POST /v1/verify`: operations on this node's own
//! disk.

use axum::Json;
use axum::http::HeaderMap;
use bytes::Bytes;
use client::wire::{ChunkParameters, Code, SnapshotFile, SnapshotRecord, VerifyReport};
use machine::ProblemKind;
use machine::{BackupKind, Index};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::security::audit::record_backup;
use crate::service::Api;

impl Parameters for ChunkParameters {
    const NAMES: &'static [&'static str] = &["from"];
    const NUMBERS: &'static [&'static str] = Self::NAMES;
}

problems!(CreateProblems: ANY, &[Code::ReadUnconfirmed, Code::DiskDamaged, Code::Unavailable]);
problems!(ChunkProblems: ANY, &[Code::UnknownSnapshot, Code::Unavailable]);
problems!(VerifyProblems: ANY, &[Code::DiskDamaged, Code::Unavailable]);

/// Create a snapshot
///
/// Writes the complete state at one index to files on the node that receives the request. The node continues to serve
/// meanwhile. The snapshot includes every command that was acknowledged before the request. This can take a long
/// time. From level 3, the request is recorded in the audit stream.
#[utoipa::path(
    post, path = "/v1/snapshots", tag = "cluster", operation_id = "make_snapshot",
    responses((status = 200, description = "The snapshot's files.", body = SnapshotRecord), CreateProblems),
)]
pub(crate) async fn create(api: Api, headers: HeaderMap) -> Result<Json<SnapshotRecord>, ApiError> {
    record_backup(&api, &headers, BackupKind::Snapshot).await?;
    let listing = match api.cluster.snapshot().await {
        // Like other reads, this one waits for an election.
        Err(machine::ReadError::Unconfirmed(_)) => {
            api.read_barrier(machine::Consistency::Linearizable).await?;
            api.cluster.snapshot().await?
        }
        listing => listing?,
    };
    let files = listing.files.into_iter().map(|file| SnapshotFile {
        name: file.name,
        bytes: file.bytes,
    });
    Ok(Json(SnapshotRecord {
        cluster: format!("{:016x}", listing.cluster.0),
        index: listing.index.0,
        digest: listing.digest.to_string(),
        files: files.collect(),
    }))
}

/// Read a snapshot file
///
/// Returns about 1 MiB, starting at the given byte offset. An empty response marks the end of the file.
#[utoipa::path(
    get, path = "/v1/snapshots/{index}/files/{file}", tag = "cluster", operation_id = "read_snapshot",
    params(
        ("index" = u64, Path, description = "The snapshot's index."),
        ("file" = String, Path, description = "The file's name, with slashes escaped as `%2F`."),
        ChunkParameters,
    ),
    responses(
        (status = 200, description = "A chunk of the file.", body = Vec<u8>, content_type = "application/octet-stream"),
        ChunkProblems,
    ),
)]
pub(crate) async fn chunk(
    api: Api,
    UrlPath((index, file)): UrlPath<(u64, String)>,
    UrlQuery(parameters): UrlQuery<ChunkParameters>,
) -> Result<Bytes, ApiError> {
    Ok(api.cluster.snapshot_chunk(Index(index), file, parameters.from).await?)
}

/// Verify a node's disk
///
/// Reads and checks all data on the disk of the node that receives the request, and then has all members report their
/// digests. The node shuts down if it finds corruption. This can take a long time.
#[utoipa::path(
    post, path = "/v1/verify", tag = "cluster", operation_id = "verify",
    responses((status = 200, description = "The data is intact.", body = VerifyReport), VerifyProblems),
)]
pub(crate) async fn verify(api: Api) -> Result<Json<VerifyReport>, ApiError> {
    let scanned = api.cluster.scan_disk().await?;
    let mut report = VerifyReport::default();
    report.name = api.cluster.catalog().node_name(api.cluster.status().node);
    (report.index, report.rows, report.repairs) = (scanned.index.0, scanned.rows, scanned.repairs);
    report.troubles = (api.cluster.status().problems.iter())
        // Calls say nothing about the integrity of the data.
        .filter(|problem| !matches!(problem.kind, ProblemKind::CallsFailed | ProblemKind::CallsDelayed))
        .map(ToString::to_string)
        .collect();
    Ok(Json(report))
}
