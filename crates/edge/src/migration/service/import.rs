//! Imports rows that a client sends, from files or etcd. Documents become collection rows, which carry a version counter.

use bytes::Bytes;
use client::wire::{Code, ImportBatch, MigrationRowsTaken};
use machine::{Body, ChangeId, Consistency, ImportRows, ImportedRow, Index, Shape, Subject, TableProgress, TimeMs};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::codes::ApiError;
use crate::documents::collections;
use crate::documents::service::Stored;
use crate::http::check_numbers;
use crate::service::{Api, Call, Written};

/// Writes the next rows of a table for the migration `id`.
pub(crate) async fn send_rows(
    api: &Api,
    id: u64,
    call: Call<ImportBatch>,
) -> Result<Written<MigrationRowsTaken>, ApiError> {
    let (requested, request) = (call.input, call.request);
    check_numbers(requested.rows.iter().map(|row| row.expires_at_ms))?;
    let catalog = api.fresh_catalog().await?.1;
    let table = &requested.table;
    let unknown = || {
        let detail = format!("there is no migration {id} that accepts rows for table {table:?}");
        ApiError::new(Code::UnknownChange, detail)
    };
    let mut migrations = catalog.migrations();
    let (.., migration) = migrations.find(|(one, ..)| one.0 == id).ok_or_else(unknown)?;
    let plan = &migration.plan;
    let position = plan.tables.iter().position(|planned| planned.to == *table);
    let position = position.filter(|_| plan.from.is_empty()).ok_or_else(unknown)?;
    let before = migration.tables[position].clone();
    let application = catalog.active_version(&plan.application);
    let spec = application.and_then(|version| version.manifest.table(table));
    let shape = spec.map_or(Shape(1), |spec| spec.shape);
    let is_documents = plan.application == collections::APPLICATION && !collections::is_internal_table(table);
    let mut rows = Vec::with_capacity(requested.rows.len());
    for (number, row) in (before.read + 1..).zip(requested.rows) {
        let document = match row.document {
            Some(document) if is_documents => Some(as_row(api, table, &row.key, document).await?),
            document => document,
        };
        let stored = document.as_deref().filter(|_| is_documents);
        let until = row.expires_at_ms.map(TimeMs).or_else(|| explicit_expiry(stored?));
        rows.push(ImportedRow {
            cursor: number.to_string(),
            key: row.key,
            // A collection accepts any JSON document, whatever its shape was in the table that it came from.
            shape: row.shape.filter(|_| !is_documents).map_or(shape, Shape),
            document,
            until,
        });
    }
    let next = rows
        .last()
        .map_or_else(|| before.cursor.clone(), |row| row.cursor.clone());
    let body = Body::ImportRows(ImportRows {
        change: ChangeId(id),
        table: position as u64,
        after: before.cursor.clone(),
        rows,
        next,
        reached: requested.all.then_some(Index(0)),
    });
    api.commit(request, body, false, |index| {
        let now = table_progress(&api.cluster.catalog(), ChangeId(id), position);
        MigrationRowsTaken {
            index: index.0,
            taken: now.read.saturating_sub(before.read),
            stuck: now.stuck.map(|row| row.message()),
        }
    })
    .await
}

/// Returns the progress of the migration's table at `position`, or no progress if the migration no longer exists.
fn table_progress(catalog: &machine::Catalog, id: ChangeId, position: usize) -> TableProgress {
    match catalog.changes.get(&id).map(|change| &change.subject) {
        Some(Subject::Migration(migration)) => migration.tables.get(position).cloned().unwrap_or_default(),
        _ => TableProgress::default(),
    }
}

/// The row for a document that is new or differs from the stored one.
#[derive(Serialize)]
struct NewRow<'d> {
    version: u64,
    etag: String,
    changed_ms: u64,
    document: &'d RawValue,
}

/// Converts a document into a collection row. Input that is already a row, as written by `seachange migrate export`, is
/// returned unchanged. If the same document is already stored, its existing row is returned.
async fn as_row(api: &Api, collection: &str, key: &Bytes, document: Bytes) -> Result<Bytes, ApiError> {
    let name = String::from_utf8_lossy(key);
    if std::str::from_utf8(key).is_err() {
        let message = format!("document id {name:?} is not valid UTF-8; the request had no effect");
        return Err(ApiError::new(Code::Malformed, message));
    }
    if serde_json::from_slice::<Stored>(&document).is_ok() {
        return Ok(document);
    }
    let document: &RawValue = serde_json::from_slice(&document).map_err(|error| {
        let message = format!("document {name:?} is not valid JSON: {error}; the request had no effect");
        ApiError::new(Code::Malformed, message)
    })?;
    let (_, before) = api
        .get(collections::APPLICATION, collection, key.clone(), Consistency::Stale)
        .await?;
    let known = before.as_ref().and_then(|row| Stored::read(row).ok());
    if let (Some(row), Some(known)) = (&before, &known)
        && known.has_document(document)
    {
        return Ok(row.clone());
    }
    let new = NewRow {
        version: known.map_or(1, |known| known.version + 1),
        etag: format!("{:016x}", api.environment.chance.next_u64()),
        changed_ms: api.now().log.0,
        document,
    };
    let row = serde_json::to_vec(&new).map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
    Ok(row.into())
}

/// Returns the expiry time that a client set for the document in a row. It applies if the row was exported without its
/// expiry time, as release 0.2.0 does.
fn explicit_expiry(row: &[u8]) -> Option<TimeMs> {
    #[derive(Deserialize)]
    struct Origin {
        explicit_expiry_ms: Option<u64>,
    }
    serde_json::from_slice::<Origin>(row)
        .ok()?
        .explicit_expiry_ms
        .map(TimeMs)
}
