//! Imports rows that a client sends, from files or etcd. Documents become collection rows, which carry a version counter.

use client::wire::{Code, MigrationRows, MigrationRowsTaken};
use machine::{Body, ChangeId, Consistency, ImportRows, ImportedRow, Index, Shape, Subject, TableProgress, TimeMs};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::codes::ApiError;
use crate::documents::collections;
use crate::documents::service::Stored;
use crate::service::{Api, Call, Written};

/// Writes the next rows of a table for the migration `id`.
pub(crate) async fn send_rows(
    api: &Api,
    id: u64,
    call: Call<MigrationRows>,
) -> Result<Written<MigrationRowsTaken>, ApiError> {
    let (requested, request) = (call.input, call.request);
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
        let until = stored.and_then(explicit_expiry);
        rows.push(ImportedRow {
            cursor: number.to_string(),
            key: row.key.into(),
            shape,
            document: document.map(Into::into),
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
async fn as_row(api: &Api, collection: &str, key: &str, document: String) -> Result<String, ApiError> {
    if serde_json::from_str::<Stored>(&document).is_ok() {
        return Ok(document);
    }
    let document = RawValue::from_string(document).map_err(|error| {
        let message = format!("document {key:?} is not valid JSON: {error}; nothing was done");
        ApiError::new(Code::Malformed, message)
    })?;
    let (_, before) = api
        .get(collections::APPLICATION, collection, key.to_owned(), Consistency::Stale)
        .await?;
    let known = before.as_ref().and_then(|row| Stored::read(row).ok());
    if let (Some(row), Some(known)) = (&before, &known)
        && known.has_document(&document)
    {
        return Ok(String::from_utf8_lossy(row).into_owned());
    }
    let new = NewRow {
        version: known.map_or(1, |known| known.version + 1),
        etag: format!("{:016x}", api.environment.chance.next_u64()),
        changed_ms: api.now().log.0,
        document: &document,
    };
    serde_json::to_string(&new).map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}

/// Returns the expiry time that a client set for the document in a row. The host enforces only the expiry time in the
/// row's metadata.
fn explicit_expiry(row: &str) -> Option<TimeMs> {
    #[derive(Deserialize)]
    struct Origin {
        explicit_expiry_ms: Option<u64>,
    }
    serde_json::from_str::<Origin>(row).ok()?.explicit_expiry_ms.map(TimeMs)
}
