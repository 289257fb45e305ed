//! Calls that export and import rows with their shapes and expiry times.

use super::Admin;
use crate::Error;
use crate::http::{escape, query_string};
use crate::wire::{
    ExportParameters, ExportedRows, ImportBatch, ImportDryRun, ImportDryRunRequest, MigrationRows, MigrationRowsTaken,
};

impl Admin {
    /// Returns a page of rows in the form that [`Admin::import_rows`] accepts.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 responds with `not_found`.
    pub async fn export_rows(
        &self,
        application: &str,
        table: &str,
        parameters: &ExportParameters,
    ) -> Result<ExportedRows, Error> {
        let query = query_string(&[
            ("view", self.scans.view.clone()),
            ("prefix", parameters.prefix.clone()),
            ("cursor", parameters.cursor.clone()),
        ]);
        let (application, table) = (escape(application), escape(table));
        let path = format!("/v1/apps/{application}/tables/{table}/export{query}");
        self.http.get_json(&path).await
    }

    /// Sends the next rows of an import, which is a migration without a source cluster.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 responds with `malformed` if a row has an
    /// [extension](crate::wire::ImportRow::extension).
    pub async fn import_rows(&self, id: u64, rows: &ImportBatch) -> Result<MigrationRowsTaken, Error> {
        self.http.post_json(&format!("/v1/migrations/{id}/rows"), rows).await
    }

    /// Returns the reasons why an import would reject rows. It writes nothing.
    ///
    /// # Errors
    /// Fails with `not_found` if the node runs release 0.4.0 or earlier.
    pub async fn check_import(&self, request: &ImportDryRunRequest) -> Result<ImportDryRun, Error> {
        self.http.post_idempotent("/v1/imports/dry-run", request).await
    }
}

/// The calls of earlier releases.
impl Admin {
    /// Sends rows like [`Admin::import_rows`], in the type of release 0.2.0.
    ///
    /// # Errors
    /// See [`Admin::import_rows`].
    pub async fn send_rows(&self, id: u64, rows: &MigrationRows) -> Result<MigrationRowsTaken, Error> {
        // An `ImportRow` would encode a document with control characters in base64, which release 0.2.0 rejects.
        self.http.post_json(&format!("/v1/migrations/{id}/rows"), rows).await
    }

    /// Calls [`Admin::import_rows`].
    ///
    /// # Errors
    /// See [`Admin::import_rows`].
    pub async fn send_extended_rows(&self, id: u64, rows: &ImportBatch) -> Result<MigrationRowsTaken, Error> {
        self.import_rows(id, rows).await
    }
}
